//! The server's end of a connection over a blocking stream.
//!
//! Replies are collected, and written once all requests that have arrived are answered. So a
//! pipeline needs only a few writes. Call [`Connection::flush`] before dropping a connection.

use std::io::{self, Read, Write};

use bytes::BytesMut;
use thiserror::Error;

use crate::stream;
use crate::{Limits, Protocol, ProtocolError, Reply, Request, RequestParser};

/// Size of the collected replies, in bytes, at which they are written even if more requests have
/// arrived.
const MAX_OUTPUT_BYTES: usize = 64 * 1024;

/// Reasons why a connection must be closed.
#[derive(Debug, Error)]
pub enum ConnectionError {
    /// The stream failed. After a read timeout, the call may be repeated without losing data.
    #[error("connection failed: {0}")]
    Io(#[from] io::Error),
    /// The client sent invalid RESP, or exceeded the limits. Answer with
    /// [`ProtocolError::to_reply`] and close.
    #[error("{0}")]
    Protocol(#[from] ProtocolError),
    /// The client closed the connection in the middle of a request.
    #[error("connection closed in the middle of a request")]
    Closed,
}

/// A connection to a client, over any blocking stream.
#[derive(Debug)]
pub struct Connection<S> {
    stream: S,
    parser: RequestParser,
    input: BytesMut,
    output: Vec<u8>,
}

impl<S: Read + Write> Connection<S> {
    /// Creates a connection that sends its replies in RESP2.
    pub fn new(stream: S, limits: Limits) -> Self {
        Self {
            stream,
            parser: RequestParser::new(limits),
            input: BytesMut::new(),
            output: Vec::new(),
        }
    }

    /// Writes the collected replies and waits for the next request. Returns `None` if the client
    /// closed the connection between requests.
    ///
    /// # Errors
    ///
    /// [`ConnectionError`] if the stream fails, or if the client sends invalid RESP or disconnects
    /// within a request.
    pub fn read_request(&mut self) -> Result<Option<Request>, ConnectionError> {
        loop {
            if let Some(request) = self.parser.parse(&mut self.input)? {
                return Ok(Some(request));
            }

            self.flush()?;
            self.parser.reserve(&mut self.input);
            if stream::read_some(&mut self.stream, &mut self.input)? == 0 {
                return if self.parser.is_between_requests(&self.input) {
                    Ok(None)
                } else {
                    Err(ConnectionError::Closed)
                };
            }
        }
    }

    /// Adds a reply to the collected replies. Writes all collected replies once they take 64 KiB.
    ///
    /// # Errors
    ///
    /// [`ConnectionError::Io`] if writing fails. The connection can't be used any more.
    pub fn write_reply(&mut self, reply: &Reply) -> Result<(), ConnectionError> {
        reply.encode(Protocol::Resp2, &mut self.output);
        if self.output.len() >= MAX_OUTPUT_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Writes the collected replies.
    ///
    /// # Errors
    ///
    /// [`ConnectionError::Io`] if writing fails. The connection can't be used any more.
    pub fn flush(&mut self) -> Result<(), ConnectionError> {
        let written = stream::write_out(&mut self.stream, &mut self.output);
        self.output.shrink_to(MAX_OUTPUT_BYTES);
        Ok(written?)
    }

    /// Returns the stream, for example to change its timeouts.
    pub fn stream(&self) -> &S {
        &self.stream
    }
}
