//! Limits on the bytes that TLS receives from an unauthenticated program.
//!
//! Limits above TLS do not see all bytes. TLS keeps up to 64 KiB of an incomplete message, and
//! processes any number of key updates and empty records without returning a byte.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{Client, Memory};

/// Number of received bytes after which reads fail. A handshake with a certificate chain and a
/// login need far fewer.
const MAX_BYTES: usize = 64 << 10;
/// Number of received bytes after which the task lets other tasks run.
const TURN_BYTES: usize = 4 << 10;

/// The stream below TLS. It limits reads until the other side has authenticated.
#[derive(Debug)]
pub struct Throttled<S> {
    stream: S,
    received: usize,
    /// The values of `received` at which the task yields next, and at which reads fail; `None` if
    /// there are no limits.
    limits: Option<(usize, usize)>,
    client: Option<Arc<Client>>,
}

impl<S> Throttled<S> {
    /// Limits `stream` until [`Self::lift`] is called.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            received: 0,
            limits: Some((TURN_BYTES, MAX_BYTES)),
            client: None,
        }
    }

    /// Limits `stream` until `client` has authenticated. Until then, the received bytes count
    /// towards the memory budget.
    pub fn of_client(stream: S, client: &Arc<Client>) -> Self {
        client.throttle();
        Self {
            client: Some(Arc::clone(client)),
            ..Self::new(stream)
        }
    }

    /// Allows only `bytes` more bytes, until [`Self::lift`] is called.
    pub fn limit_to(&mut self, bytes: usize) {
        self.received = 0;
        self.limits = Some((TURN_BYTES, bytes));
    }

    /// Removes the limits.
    pub fn lift(&mut self) {
        self.limits = None;
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Throttled<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(client) = this.client.take_if(|client| !client.is_throttled()) {
            client.set_memory(Memory::Tls, 0);
            this.lift();
        }
        let Some((yield_at, max_bytes)) = &mut this.limits else {
            return Pin::new(&mut this.stream).poll_read(context, buffer);
        };
        if this.received >= *max_bytes {
            let why = "the other side has sent too much before authentication";
            return Poll::Ready(Err(io::Error::other(why)));
        }
        if this.received >= *yield_at {
            *yield_at = this.received + TURN_BYTES;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let capacity = buffer.remaining().min(*max_bytes - this.received);
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(capacity));
        ready!(Pin::new(&mut this.stream).poll_read(context, &mut part))?;
        let bytes = part.filled().len();
        buffer.advance(bytes);
        this.received += bytes;
        if let Some(client) = &this.client {
            client.set_memory(Memory::Tls, this.received);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Throttled<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::{Clients, Config};

    #[tokio::test]
    async fn reads_are_limited_and_counted_until_authentication() {
        let clients = Arc::new(Clients::new(Config::default(), Arc::default()));
        let addr = ([127, 0, 0, 1], 1).into();
        let client = Arc::new(Client::new(1, addr, addr, Arc::clone(&clients)));
        clients.insert(Arc::clone(&client), tokio::spawn(async {}).abort_handle());
        let input = vec![0; 1 << 20];
        let mut stream = Throttled::of_client(&input[..], &client);
        let mut read = || {
            let mut context = Context::from_waker(Waker::noop());
            Pin::new(&mut stream).poll_read(&mut context, &mut ReadBuf::new(&mut [0; TURN_BYTES]))
        };
        for _ in 1..MAX_BYTES / TURN_BYTES {
            assert!(matches!(
                [read(), read()],
                [Poll::Ready(Ok(())), Poll::Pending]
            ));
        }
        assert!(matches!(
            [read(), read()],
            [Poll::Ready(Ok(())), Poll::Ready(Err(_))]
        ));
        assert_eq!(client.memory_bytes(), MAX_BYTES);
        client.set_authenticated();
        assert!((0..100).all(|_| matches!(read(), Poll::Ready(Ok(())))));
        assert_eq!(client.memory_bytes(), 0);
    }
}
