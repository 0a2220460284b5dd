//! The output buffer of a connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use resp::{Protocol, Reply};
use tokio::io::AsyncWrite;

/// The encoded replies and messages that a connection sends next.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) buffer: Vec<u8>,
    /// Payloads that are sent without a copy, each with its position in `buffer`.
    shared: Vec<(usize, Bytes)>,
    /// The total length of these payloads.
    pub(crate) shared_bytes: usize,
}

impl Output {
    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.buffer.len() + self.shared_bytes
    }

    /// Removes the content, and keeps the memory of the buffer.
    pub(crate) fn clear(&mut self) {
        self.buffer.clear();
        self.shared = Vec::new();
        self.shared_bytes = 0;
    }

    /// Appends the push message of `parts` and `payload`, without copying the payload.
    pub(crate) fn push_shared(&mut self, mut parts: Vec<Reply>, payload: Bytes, to: Protocol) {
        // Encode an empty payload, and then replace its length.
        parts.push(Reply::bulk(""));
        Reply::Push(parts).encode(to, &mut self.buffer);
        self.buffer.truncate(self.buffer.len() - "0\r\n\r\n".len());
        self.buffer.extend(format!("{}\r\n", payload.len()).bytes());

        self.shared_bytes += payload.len();
        self.shared.push((self.buffer.len(), payload));
        self.buffer.extend(b"\r\n");
    }

    /// Writes the content from position `sent` on, and advances `sent`. Then flushes the stream,
    /// because TLS keeps bytes that the socket did not accept.
    pub(crate) fn poll_send<S: AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        sent: &mut usize,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while *sent < self.len() {
            let stream = Pin::new(&mut *stream);
            let written = if self.shared.is_empty() {
                stream.poll_write(context, &self.buffer[*sent..])
            } else {
                let mut slices = self.slices();
                let mut unsent = &mut slices[..];
                IoSlice::advance_slices(&mut unsent, *sent);
                stream.poll_write_vectored(context, unsent)
            };

            match ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => *sent += written,
            }
        }
        Pin::new(stream).poll_flush(context)
    }

    fn slices(&self) -> Vec<IoSlice<'_>> {
        let mut slices = Vec::new();
        let mut start = 0;
        for (position, payload) in &self.shared {
            slices.extend([&self.buffer[start..*position], payload].map(IoSlice::new));
            start = *position;
        }
        slices.push(IoSlice::new(&self.buffer[start..]));
        slices
    }
}
