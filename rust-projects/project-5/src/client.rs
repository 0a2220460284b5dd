//! An asynchronous client for any server that speaks the Redis protocol.

use std::io;
use std::net::SocketAddr;

use bytes::BytesMut;
use resp::{Reply, ReplyParser, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Reasons why a request of the client fails.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The key to remove does not exist. Nothing was changed.
    #[error("Key not found")]
    KeyNotFound,
    /// The client can't connect, or the connection failed. It is unknown whether the server
    /// executed the request.
    #[error("no reply from the server at {addr}: {source}")]
    Connection {
        /// Address of the server.
        addr: SocketAddr,
        /// The connection error.
        source: io::Error,
    },
    /// The server refused the request with this message.
    #[error("the server refused the request: {0}")]
    Refused(String),
    /// The value is not text. Read it with a client that accepts any bytes, such as `kvs-client`.
    #[error("the value is not UTF-8 text")]
    NotText,
    /// The reply does not match the request. The server may not be a key-value server.
    #[error("unexpected reply: {0:?}")]
    Unexpected(Reply),
}

/// A connection to a server.
///
/// To limit the time of a request, wrap it in [`tokio::time::timeout`]. A request that is cancelled
/// in this way closes the connection.
pub struct KvsClient {
    addr: SocketAddr,
    /// `None` during a request, and after a request that got no reply.
    stream: Option<TcpStream>,
}

impl KvsClient {
    /// Connects to the server at `addr`.
    ///
    /// # Errors
    /// [`ClientError::Connection`] if no server listens there.
    pub async fn connect(addr: SocketAddr) -> Result<Self, ClientError> {
        let stream = TcpStream::connect(addr)
            .await
            .map_err(|source| ClientError::Connection { addr, source })?;
        Ok(Self {
            addr,
            stream: Some(stream),
        })
    }

    /// Sets `key` to `value` and replaces an earlier value.
    ///
    /// # Errors
    /// All of [`ClientError`] except [`ClientError::KeyNotFound`].
    pub async fn set(&mut self, key: &str, value: &str) -> Result<(), ClientError> {
        let args = [b"SET", key.as_bytes(), value.as_bytes()];
        match self.call(&args).await? {
            Reply::Simple(_) => Ok(()),
            other => Err(ClientError::Unexpected(other)),
        }
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// All of [`ClientError`] except [`ClientError::KeyNotFound`].
    pub async fn get(&mut self, key: &str) -> Result<Option<String>, ClientError> {
        match self.call(&[b"GET", key.as_bytes()]).await? {
            Reply::Null => Ok(None),
            Reply::Bulk(value) => String::from_utf8(value.into())
                .map(Some)
                .map_err(|_| ClientError::NotText),
            other => Err(ClientError::Unexpected(other)),
        }
    }

    /// Removes `key`.
    ///
    /// # Errors
    /// All of [`ClientError`].
    pub async fn remove(&mut self, key: &str) -> Result<(), ClientError> {
        match self.call(&[b"DEL", key.as_bytes()]).await? {
            Reply::Integer(0) => Err(ClientError::KeyNotFound),
            Reply::Integer(_) => Ok(()),
            other => Err(ClientError::Unexpected(other)),
        }
    }

    /// Sends a request and waits for its reply. Turns an error reply into an `Err`.
    async fn call(&mut self, args: &[&[u8]]) -> Result<Reply, ClientError> {
        match self.exchange(args).await {
            Ok(Reply::Error(message)) => Err(ClientError::Refused(message.into_owned())),
            Ok(reply) => Ok(reply),
            Err(source) => Err(ClientError::Connection {
                addr: self.addr,
                source,
            }),
        }
    }

    /// Sends a request, and reads its reply.
    async fn exchange(&mut self, args: &[&[u8]]) -> io::Result<Reply> {
        // The caller can drop this future at any `await`. The stream is then dropped with it, so
        // the next request cannot mistake the late reply for its own.
        let mut stream = self.stream.take().ok_or(io::ErrorKind::NotConnected)?;

        let mut output = Vec::new();
        encode_request(args, &mut output);
        stream.write_all(&output).await?;

        let mut parser = ReplyParser::default();
        let mut input = BytesMut::new();
        loop {
            parser.reserve(&mut input);
            if stream.read_buf(&mut input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(reply) = parser.parse(&mut input).map_err(io::Error::other)? {
                self.stream = Some(stream);
                return Ok(reply);
            }
        }
    }
}
