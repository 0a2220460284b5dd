//! A client for `kvs-server-3`, and for any other server that speaks the Redis protocol.

use std::net::SocketAddr;
use std::net::TcpStream;
use std::time::Duration;

use resp::{Client, Reply};

/// Time limit for connecting to the server, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(30);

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
        source: resp::ClientError,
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
pub struct KvsClient {
    addr: SocketAddr,
    client: Client<TcpStream>,
}

impl KvsClient {
    /// Connects to the server at `addr`.
    ///
    /// # Errors
    /// [`ClientError::Connection`] if no server listens there.
    pub fn connect(addr: SocketAddr) -> Result<Self, ClientError> {
        let client = Client::connect(addr, TIMEOUT)
            .map_err(|source| ClientError::Connection { addr, source })?;
        Ok(Self { addr, client })
    }

    /// Sets `key` to `value` and replaces an earlier value.
    ///
    /// # Errors
    /// All of [`ClientError`] except [`ClientError::KeyNotFound`].
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ClientError> {
        match self.call(&[b"SET", key.as_bytes(), value.as_bytes()])? {
            Reply::Simple(_) => Ok(()),
            other => Err(ClientError::Unexpected(other)),
        }
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// All of [`ClientError`] except [`ClientError::KeyNotFound`].
    pub fn get(&mut self, key: &str) -> Result<Option<String>, ClientError> {
        match self.call(&[b"GET", key.as_bytes()])? {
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
    pub fn remove(&mut self, key: &str) -> Result<(), ClientError> {
        match self.call(&[b"DEL", key.as_bytes()])? {
            Reply::Integer(0) => Err(ClientError::KeyNotFound),
            Reply::Integer(_) => Ok(()),
            other => Err(ClientError::Unexpected(other)),
        }
    }

    /// Sends a request and waits for its reply. Turns an error reply into an `Err`.
    fn call(&mut self, args: &[&[u8]]) -> Result<Reply, ClientError> {
        match self.client.call(args) {
            Ok(Reply::Error(message)) => Err(ClientError::Refused(message.into_owned())),
            Ok(reply) => Ok(reply),
            Err(source) => Err(ClientError::Connection {
                addr: self.addr,
                source,
            }),
        }
    }
}
