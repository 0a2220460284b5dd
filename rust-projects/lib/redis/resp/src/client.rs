//! A blocking client.
//!
//! [`Client::call`] sends one request and waits for its reply. For a pipeline, call
//! [`Client::send`] several times, then [`Client::receive`] as often: replies come in the order of
//! their requests.
//!
//! Limitations. The client does not reconnect or retry: after a failure it is unknown whether the
//! server executed the request, and a late reply could be mistaken for the next one. So any failure
//! ends the connection, and later calls return [`ClientError::Closed`]. A pipeline is written
//! completely before a reply is read: limit its requests and its replies to what the socket buffers
//! can hold, a few hundred kilobytes.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::BytesMut;
use thiserror::Error;

use crate::request::encode_request;
use crate::stream;
use crate::{Reply, ReplyError, ReplyParser};

/// Reasons why a call has no reply.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The stream failed. Whether the server acted on the request is unknown.
    #[error("connection failed: {0}")]
    Io(#[source] io::Error),
    /// The server did not send or accept anything within the stream's timeout. Whether the server
    /// acted on the request is unknown.
    #[error("the server did not answer in time")]
    TimedOut,
    /// The server sent invalid RESP, or exceeded the limits.
    #[error("{0}")]
    Protocol(#[from] ReplyError),
    /// The server closed the connection, or it was closed after an earlier failure.
    #[error("connection closed")]
    Closed,
    /// [`Client::call`] was used while a pipeline still waited for this number of replies. Nothing
    /// was sent.
    #[error("a pipeline still waits for {0} replies: receive them before the next call")]
    Unreceived(usize),
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // A socket's read timeout gives the first error, a timeout while connecting the second.
            ErrorKind::WouldBlock | ErrorKind::TimedOut => Self::TimedOut,
            _ => Self::Io(error),
        }
    }
}

/// A connection to a server, over any blocking stream.
#[derive(Debug)]
pub struct Client<S> {
    stream: S,
    parser: ReplyParser,
    input: BytesMut,
    output: Vec<u8>,
    unreceived: usize,
    broken: bool,
}

impl Client<TcpStream> {
    /// Connects to the first address that answers. `timeout` bounds each attempt to connect, each
    /// read and each write.
    ///
    /// # Errors
    ///
    /// [`ClientError::Io`] or [`ClientError::TimedOut`] from the last address tried;
    /// [`ClientError::Io`] if `addr` has no address or `timeout` is zero.
    pub fn connect(addr: impl ToSocketAddrs, timeout: Duration) -> Result<Self, ClientError> {
        let mut failure = io::Error::new(io::ErrorKind::InvalidInput, "no address to connect to");
        for addr in addr.to_socket_addrs()? {
            match TcpStream::connect_timeout(&addr, timeout) {
                Ok(stream) => {
                    stream.set_read_timeout(Some(timeout))?;
                    stream.set_write_timeout(Some(timeout))?;
                    stream.set_nodelay(true)?;
                    return Ok(Self::new(stream));
                }
                Err(error) => failure = error,
            }
        }
        Err(failure.into())
    }
}

impl<S: Read + Write> Client<S> {
    /// Creates a client on a connected stream, with the default limits.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            parser: ReplyParser::default(),
            input: BytesMut::new(),
            output: Vec::new(),
            unreceived: 0,
            broken: false,
        }
    }

    /// Sends a request, which begins with the command's name, and waits for its reply. An error
    /// from the server is returned as [`Reply::Error`]. Push messages that arrive in the
    /// meantime are dropped.
    ///
    /// # Errors
    ///
    /// [`ClientError::Unreceived`] if replies of a pipeline are outstanding; any other error ends
    /// the connection.
    pub fn call(&mut self, args: &[&[u8]]) -> Result<Reply, ClientError> {
        self.check_open()?;
        if self.unreceived > 0 {
            return Err(ClientError::Unreceived(self.unreceived));
        }

        self.send(args)?;
        loop {
            match self.receive()? {
                Reply::Push(_) => {}
                reply => return Ok(reply),
            }
        }
    }

    /// Adds a request, which begins with the command's name, to the pipeline. [`Client::receive`]
    /// and [`Client::flush`] write it.
    ///
    /// # Errors
    ///
    /// [`ClientError::Closed`] after an earlier failure.
    pub fn send(&mut self, args: &[&[u8]]) -> Result<(), ClientError> {
        self.check_open()?;
        encode_request(args, &mut self.output);
        self.unreceived += 1;
        Ok(())
    }

    /// Writes all requests that were added with [`Client::send`].
    ///
    /// # Errors
    ///
    /// Any error ends the connection.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        self.check_open()?;
        let written = stream::write_out(&mut self.stream, &mut self.output);
        self.close_on_error(written.map_err(ClientError::from))
    }

    /// Waits for the next reply or push message. Writes pending requests first.
    ///
    /// # Errors
    ///
    /// Any error ends the connection.
    pub fn receive(&mut self) -> Result<Reply, ClientError> {
        self.check_open()?;
        match stream::write_out(&mut self.stream, &mut self.output) {
            // A server closes the connection if a request is too large. Its replies, which give the
            // reason, can still be read.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
                ) => {}
            written => self.close_on_error(written.map_err(ClientError::from))?,
        }

        let received = self.read_reply();
        let reply = self.close_on_error(received)?;
        if !matches!(reply, Reply::Push(_)) {
            self.unreceived = self.unreceived.saturating_sub(1);
        }
        Ok(reply)
    }

    /// Returns the stream, for example to change its timeouts.
    pub fn stream(&self) -> &S {
        &self.stream
    }

    fn read_reply(&mut self) -> Result<Reply, ClientError> {
        loop {
            if let Some(reply) = self.parser.parse(&mut self.input)? {
                return Ok(reply);
            }
            self.parser.reserve(&mut self.input);
            if stream::read_some(&mut self.stream, &mut self.input)? == 0 {
                return Err(ClientError::Closed);
            }
        }
    }

    fn check_open(&self) -> Result<(), ClientError> {
        if self.broken {
            return Err(ClientError::Closed);
        }
        Ok(())
    }

    fn close_on_error<T>(&mut self, result: Result<T, ClientError>) -> Result<T, ClientError> {
        self.broken |= result.is_err();
        result
    }
}
