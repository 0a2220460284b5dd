//! A server with one thread, which serves one connection at a time.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use resp::strings::{LIMITS, Request};
use resp::{Connection, ConnectionError, Reply};
use tracing::warn;

use crate::{KvsEngine, KvsError, Result};

/// Time without input after which a connection is closed, because all other clients wait for it.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause after a failed accept. The usual cause is too many open files, and an immediate retry
/// would fail too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A server that executes requests on an engine.
pub struct Server<E> {
    engine: E,
    idle_timeout: Duration,
}

impl<E: KvsEngine> Server<E> {
    /// Creates a server over `engine`.
    pub fn new(engine: E) -> Self {
        Self {
            engine,
            idle_timeout: IDLE_TIMEOUT,
        }
    }

    /// Changes the time after which a silent connection is closed. It must not be zero.
    #[must_use]
    pub fn with_idle_timeout(self, idle_timeout: Duration) -> Self {
        Self {
            idle_timeout,
            ..self
        }
    }

    /// Serves one connection after another until the process ends.
    pub fn run(mut self, listener: &TcpListener) -> ! {
        loop {
            match listener.accept() {
                Ok((stream, peer)) => {
                    if let Err(error) = self.serve(stream) {
                        warn!(%peer, %error, "connection ended");
                    }
                }
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    std::thread::sleep(ACCEPT_PAUSE);
                }
            }
        }
    }

    /// Answers the requests of a connection in order until the client closes it.
    fn serve(&mut self, stream: TcpStream) -> std::result::Result<(), ConnectionError> {
        stream.set_read_timeout(Some(self.idle_timeout))?;
        stream.set_write_timeout(Some(self.idle_timeout))?;
        // Send small replies at once, instead of waiting for more bytes to fill a packet.
        stream.set_nodelay(true)?;

        let mut connection = Connection::new(stream, LIMITS);
        loop {
            match connection.read_request() {
                Ok(Some(request)) => connection.write_reply(&self.answer(&request.args))?,
                Ok(None) => return connection.flush(),
                Err(error) => {
                    // After malformed input, the start of the next request is unknown, so send an
                    // error and close the connection.
                    if let ConnectionError::Protocol(error) = &error {
                        connection.write_reply(&error.to_reply())?;
                        connection.flush()?;
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Executes a request and returns its reply, which can be an error.
    fn answer(&mut self, args: &[Bytes]) -> Reply {
        match Request::parse(args) {
            Ok(request) => self
                .execute(request)
                .unwrap_or_else(|error| Reply::error(format!("ERR {error}"))),
            Err(refusal) => refusal,
        }
    }

    fn execute(&mut self, request: Request) -> Result<Reply> {
        Ok(match request {
            Request::Ping(None) => Reply::Simple("PONG".into()),
            Request::Ping(Some(message)) => Reply::Bulk(message),
            Request::Set(key, value) => {
                self.engine.set(key, value)?;
                Reply::OK
            }
            Request::Get(key) => self.engine.get(key)?.map_or(Reply::Null, Reply::bulk),
            Request::Remove(keys) => {
                let mut removed = 0;
                for key in keys {
                    match self.engine.remove(key) {
                        Ok(()) => removed += 1,
                        Err(KvsError::KeyNotFound) => {}
                        Err(error) => return Err(error),
                    }
                }
                Reply::Integer(removed)
            }
            Request::Increment(_) => Reply::error("ERR this server has no INCR: use kvs-server-5"),
        })
    }
}
