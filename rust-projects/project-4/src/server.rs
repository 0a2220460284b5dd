//! A server with one thread that accepts connections. Each connection is a job of the thread pool.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use resp::strings::{LIMITS, Request};
use resp::{Connection, ConnectionError, Reply};
use tracing::{debug, warn};

use crate::{KvsEngine, KvsError, Result, ThreadPool};

/// Time without input after which a connection is closed, to release its thread.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Default limit on open connections, including those that wait in the pool's queue. It is needed
/// because the queues of the pools have no limit.
pub const MAX_CONNECTIONS: usize = 1024;

/// Interval at which an idle connection checks whether the server is stopping.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Pause after a failed accept. The usual cause is too many open files, and an immediate retry
/// would fail too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listening server.
pub struct Server<E, P> {
    engine: E,
    pool: P,
    listener: TcpListener,
    max_connections: usize,
    stop: StopHandle,
}

/// A handle to stop a server from another thread.
#[derive(Clone)]
pub struct StopHandle {
    addr: SocketAddr,
    stopping: Arc<AtomicBool>,
}

impl StopHandle {
    /// Stops the server. [`Server::run`] returns after each connection has received the replies to
    /// the requests that have arrived.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        // Connect once, so that the thread that waits for connections continues. An error means
        // that the server no longer listens.
        let _ = TcpStream::connect(self.addr);
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }
}

impl<E: KvsEngine, P: ThreadPool> Server<E, P> {
    /// Listens on `addr`; with port 0, the system chooses a port. Clients can connect from now on
    /// and are served by [`Server::run`].
    ///
    /// # Errors
    /// The address is in use, or does not belong to this machine.
    pub fn bind(addr: SocketAddr, engine: E, pool: P) -> io::Result<Self> {
        let listener = TcpListener::bind(addr)?;
        let stop = StopHandle {
            addr: listener.local_addr()?,
            stopping: Arc::default(),
        };

        Ok(Self {
            engine,
            pool,
            listener,
            max_connections: MAX_CONNECTIONS,
            stop,
        })
    }

    /// Changes the maximum number of open connections.
    #[must_use]
    pub fn with_max_connections(self, max_connections: usize) -> Self {
        Self {
            max_connections,
            ..self
        }
    }

    /// Returns the address on which the server listens.
    pub fn addr(&self) -> SocketAddr {
        self.stop.addr
    }

    /// Returns a handle to stop the server.
    pub fn stop_handle(&self) -> StopHandle {
        self.stop.clone()
    }

    /// Serves connections until the server is stopped, then waits until the open connections are
    /// closed.
    pub fn run(self) {
        let open_count = Arc::new(AtomicUsize::new(0));
        while !self.stop.is_stopping() {
            match self.listener.accept() {
                Ok((stream, _)) if open_count.load(Ordering::Relaxed) >= self.max_connections => {
                    refuse(stream);
                }
                Ok((stream, peer)) => self.spawn(stream, peer, OpenConnection::new(&open_count)),
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    std::thread::sleep(ACCEPT_PAUSE);
                }
            }
        }
        // The pool is dropped here, which waits for the open connections.
    }

    fn spawn(&self, stream: TcpStream, peer: SocketAddr, open: OpenConnection) {
        let job = Job {
            engine: self.engine.clone(),
            stop: self.stop.clone(),
        };

        self.pool.spawn(move || {
            // Count the connection as open until the job ends, even if it panics. `_open` is
            // dropped before `stream`, so a client that sees its connection close can
            // connect again at once.
            let _open = open;
            if let Err(error) = job.serve(&stream) {
                debug!(%peer, %error, "connection ended");
            }
        });
    }
}

/// A guard that counts a connection as open until it is dropped.
struct OpenConnection {
    open_count: Arc<AtomicUsize>,
}

impl OpenConnection {
    fn new(open_count: &Arc<AtomicUsize>) -> Self {
        open_count.fetch_add(1, Ordering::Relaxed);
        Self {
            open_count: Arc::clone(open_count),
        }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.open_count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Sends an error and closes the connection. Does not wait if the client does not read the error.
fn refuse(stream: TcpStream) {
    if let Err(error) = send_refusal(stream) {
        debug!(%error, "cannot send the error reply to a client whose connection is refused");
    }
}

fn send_refusal(stream: TcpStream) -> std::result::Result<(), ConnectionError> {
    stream.set_nonblocking(true)?;

    let mut connection = Connection::new(stream, LIMITS);
    connection.write_reply(&Reply::error("ERR max number of clients reached"))?;
    connection.flush()
}

/// The data that a thread needs to serve one connection.
struct Job<E> {
    engine: E,
    stop: StopHandle,
}

impl<E: KvsEngine> Job<E> {
    /// Answers the requests of a connection in order until the client closes it, the idle timeout
    /// is over, or the server stops.
    fn serve(&self, stream: &TcpStream) -> std::result::Result<(), ConnectionError> {
        stream.set_read_timeout(Some(STOP_CHECK_INTERVAL))?;
        stream.set_write_timeout(Some(IDLE_TIMEOUT))?;
        // Send small replies at once, instead of waiting for more bytes to fill a packet.
        stream.set_nodelay(true)?;

        let mut connection = Connection::new(stream, LIMITS);
        let mut silent_since = Instant::now();
        loop {
            match connection.read_request() {
                Ok(Some(request)) => {
                    connection.write_reply(&self.answer(&request.args))?;
                    silent_since = Instant::now();
                }
                Ok(None) => return connection.flush(),
                Err(ConnectionError::Io(error)) if is_timeout(&error) => {
                    if self.stop.is_stopping() || silent_since.elapsed() >= IDLE_TIMEOUT {
                        return Ok(());
                    }
                }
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
    fn answer(&self, args: &[Bytes]) -> Reply {
        match Request::parse(args) {
            Ok(request) => self
                .execute(request)
                .unwrap_or_else(|error| Reply::error(format!("ERR {error}"))),
            Err(refusal) => refusal,
        }
    }

    fn execute(&self, request: Request) -> Result<Reply> {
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

fn is_timeout(error: &io::Error) -> bool {
    // Some operating systems report a timeout as `WouldBlock`, others as `TimedOut`.
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
