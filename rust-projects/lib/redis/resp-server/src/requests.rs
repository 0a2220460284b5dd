//! The input buffer of a connection.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::BytesMut;
use resp::{Limits, ProtocolError, Request, RequestParser};
use tokio::io::{AsyncRead, ReadBuf};

use crate::Client;
use crate::clients::MEMORY_UNIT_BYTES;
use crate::listener::Stream;

/// Maximum buffer space for one read, in bytes. A read has more space only while a large argument
/// arrives.
pub(crate) const MAX_READ_BYTES: usize = 64 << 10;
/// Maximum size of one read while a large argument arrives, so that backpressure can set in.
const MAX_ARGUMENT_READ_BYTES: usize = 1 << 20;
/// Maximum size of one read from a client without the password. Replies can be 30 times as large.
const UNAUTHENTICATED_READ_BYTES: usize = 512;

/// The requests that a client has sent and that the handler has not taken yet.
#[derive(Debug)]
pub(crate) struct Requests {
    pub(crate) parser: RequestParser,
    pub(crate) input: BytesMut,
    /// Largest amount of input since the buffer was last released, in bytes. Taking a request from
    /// the buffer does not free its memory.
    pub(crate) peak_bytes: usize,
    /// True while the client may send only small requests, because it has not authenticated.
    pub(crate) is_restricted: bool,
    client: Arc<Client>,
    pub(crate) error: Option<ProtocolError>,
}

impl Requests {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        let requires_password = client.clients.requires_password();
        let limits = if requires_password {
            Limits::UNAUTHENTICATED
        } else {
            client.clients.limits
        };
        Self {
            parser: RequestParser::new(limits),
            input: BytesMut::new(),
            peak_bytes: 0,
            is_restricted: requires_password,
            client,
            error: None,
        }
    }

    /// Returns the memory for received requests, in bytes.
    pub(crate) fn memory_bytes(&mut self) -> usize {
        self.peak_bytes = self.peak_bytes.max(self.needed_bytes());
        self.peak_bytes
    }

    /// Returns the maximum number of bytes for one read.
    pub(crate) fn read_limit(&self) -> usize {
        let clients = &self.client.clients;
        if self.is_restricted {
            UNAUTHENTICATED_READ_BYTES
        } else if clients.backpressure.is_congested() {
            // Read little of the next request, because it would keep its memory while it waits.
            let bytes = self.parser.missing_bytes(&self.input) + clients.buffer_unit_bytes();
            bytes.min(MAX_ARGUMENT_READ_BYTES)
        } else {
            MAX_ARGUMENT_READ_BYTES
        }
    }

    fn needed_bytes(&self) -> usize {
        self.input.len() + self.parser.incomplete_bytes()
    }

    /// Frees the memory of executed requests if they take most of a large buffer. Call it when the
    /// handler holds no request.
    pub(crate) fn shrink(&mut self) {
        if self.peak_bytes > 2 * MAX_READ_BYTES {
            self.release();
        }
    }

    /// Works like [`Requests::shrink`] for a buffer of any size.
    pub(crate) fn release(&mut self) {
        if self.needed_bytes() < self.peak_bytes / 2 {
            self.fit();
        }
    }

    /// Frees all spare memory of the buffer, by copying its content.
    pub(crate) fn fit(&mut self) {
        self.parser.release_buffer(&mut self.input);
        self.peak_bytes = self.needed_bytes();
    }

    /// Drops all received bytes.
    pub(crate) fn clear(&mut self) {
        self.parser = RequestParser::default();
        self.input = BytesMut::new();
        self.peak_bytes = 0;
    }

    /// Returns the size of the input once the current argument has arrived, in bytes.
    pub(crate) fn expected_bytes(&self) -> usize {
        self.needed_bytes() + self.parser.missing_bytes(&self.input)
    }

    /// Returns true if the next requests may arrive while earlier ones wait for their commit. Large
    /// ones must wait for their turn.
    pub(crate) fn can_read_on(&self) -> bool {
        let clients = &self.client.clients;
        self.error.is_none()
            && self.expected_bytes() < clients.buffer_unit_bytes()
            && !clients.backpressure.is_congested()
    }

    /// Waits for more bytes. After an error or the end of the stream it never completes: the
    /// connection finds these itself, when it has sent the replies.
    pub(crate) async fn read_on(&mut self, stream: &mut Box<dyn Stream>) {
        let clients = &self.client.clients;
        poll_fn(|context| {
            // Earlier requests still use the input buffer, and most clients send nothing now.
            let mut space = [MaybeUninit::uninit(); MEMORY_UNIT_BYTES];
            let mut buffer = ReadBuf::uninit(&mut space[..clients.buffer_unit_bytes()]);
            let result = ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer));
            if result.is_err() || buffer.filled().is_empty() {
                return Poll::Pending;
            }

            clients.stats.count_read(buffer.filled().len());
            self.input.extend_from_slice(buffer.filled());
            Poll::Ready(())
        })
        .await;
    }

    /// Returns the next request; `None` if it has not arrived completely.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<Request> {
        self.parser.parse(&mut self.input).unwrap_or_else(|error| {
            // The connection reports the error after the replies to the earlier requests.
            self.error = Some(error);
            None
        })
    }

    /// Allows large requests. Call it when the client has authenticated.
    pub(crate) fn lift_restrictions(&mut self) {
        if self.is_restricted {
            self.parser.set_limits(self.client.clients.limits);
            self.is_restricted = false;
        }
    }
}
