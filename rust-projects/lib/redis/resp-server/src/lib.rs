//! Accepts connections of Redis clients and passes their requests to a [`Handler`].
//!
//! # What it is
//!
//! The part that `kvs-server` and `kvs-node` share: everything between the listening socket and the
//! execution of a request. This includes the check of the password, the commands about all
//! connections (CLIENT LIST, MONITOR, SLOWLOG), and the common fields of INFO and `/metrics`.
//!
//! # What it guarantees
//!
//! - The server keeps accepting after an error, for example when it has no file descriptor left for
//!   a new connection.
//! - Clients that write a whole pipeline before they read the first reply make progress.
//! - All connections share one memory budget, [`ClientOptions::client_memory_bytes`]. If they
//!   exceed it, the server closes the largest ones.
//! - Unsent replies never keep growing: a connection executes no further request until the replies
//!   to the previous ones are sent.
//! - Clients without the password cannot use up all connections: if there are too many, the server
//!   closes an old connection that has not authenticated.
//! - An idle connection holds at most 4 KiB of buffers, and a client that vanished is noticed after
//!   a few minutes.
//!
//! # How it works
//!
//! ```text
//!   accept -> handshake -> .-> Handler::handle -> send replies -> receive -.
//!                          '-----------------------------------------------'
//! ```

mod client_commands;
mod clients;
mod clock;
mod config;
mod connection;
mod info;
mod log;
mod log_limit;
mod monitor;
mod open_files;
pub mod overload;
mod passwords;
mod process;
pub mod prometheus;
mod slowlog;
mod stats;
mod throttled;
mod turns;
mod web_page;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, oneshot};
use tokio::time;

pub use clients::{Client, Clients, Memory, choose_to_close};
pub use clock::coarse_time;
pub use commands::REDIS_VERSION;
pub use config::{CONNECTION_BYTES, ClientOptions, Config, TLS_CONNECTION_BYTES};
pub use connection::Requests;
pub use info::Info;
pub use log::LogThread;
pub use open_files::{OpenFileLimitError, raise_open_file_limit};
pub use process::{ignore_hangup, stop_signal};
pub use stats::Stats;
pub use throttled::Throttled;
pub use turns::Turns;
pub use web_page::{WEB_PAGE_REFUSAL, is_from_web_page};

use connection::Connection;

/// Time that connections have to finish their current requests when the server stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed `accept`, so that a lack of file descriptors does not become a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Settings of TCP keepalive: the operating system closes a connection after about seven minutes
/// without a sign of the client.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(300);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEPALIVE_PROBES: u32 = 4;

/// Executes the requests of one connection.
pub trait Handler: Send + 'static {
    /// Takes complete requests from `requests`, in order, and appends their replies to `replies`.
    /// The replies are sent only after this method returns, so return [`Next::Again`] before
    /// they take much memory or time. Only then can the server notice that the client has gone.
    ///
    /// Report memory that the handler keeps with [`Client::set_memory`]. The server may close the
    /// connection at any `await`.
    fn handle(
        &mut self,
        requests: &mut Requests,
        replies: &mut Vec<u8>,
    ) -> impl Future<Output = Next> + Send;

    /// Returns an event if the client waits for messages. After the event, [`Handler::handle`] is
    /// called without a request. The idle timeout does not apply to such a client.
    fn next_message(&self) -> Option<Event> {
        None
    }
}

/// A future that completes when a handler has a message for its client.
pub type Event = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The connection's next action after sending the replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Wait for more input: all complete requests were executed.
    Read,
    /// Call the handler again: there may be more complete requests.
    Again,
    /// Close the connection.
    Close,
}

/// State shared by all connections.
struct Server {
    clients: Arc<Clients>,
    stopping: AtomicBool,
    stop: Notify,
    /// Notified when the last connection closes while the server stops.
    drained: Notify,
    /// The queue for connections that keep sending without the password.
    turns: Turns,
}

/// Binds `addr` without accepting connections yet. A restarted server can bind the same address at
/// once. If the address is in use, tries for half a second, because a killed process may still be
/// closing its sockets.
///
/// # Errors
/// The error of the operating system, for example if the address is in use.
pub fn bind(addr: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseaddr(true)?;
    for _ in 0..50 {
        match socket.bind(addr) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                std::thread::sleep(Duration::from_millis(10));
            }
            bound => return bound.map(|()| socket),
        }
    }
    socket.bind(addr)?;
    Ok(socket)
}

/// Serves clients until `shutdown` completes, then lets every connection finish the requests that
/// it is executing.
///
/// `handshake` turns an accepted socket into the stream to use, for example by TLS. `handler` makes
/// the handler of a new connection.
pub async fn serve<S, F, H>(
    listener: TcpListener,
    clients: Arc<Clients>,
    handshake: impl Fn(TcpStream, &Arc<Client>) -> F,
    handler: impl Fn(Arc<Client>) -> H,
    shutdown: impl Future<Output = ()>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = io::Result<S>> + Send + 'static,
    H: Handler,
{
    let server = Arc::new(Server {
        clients,
        stopping: AtomicBool::new(false),
        stop: Notify::new(),
        drained: Notify::new(),
        turns: Turns::default(),
    });
    let mut shutdown = pin!(shutdown);
    let mut measuring = pin!(server.clients.stats.measure_command_rate());
    let mut id = 0;
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.as_mut() => break,
            () = measuring.as_mut() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted.and_then(|(socket, peer)| Ok((socket.local_addr()?, socket, peer))) {
            Ok((local, socket, peer)) => {
                id += 1;
                let client = Arc::new(Client::new(id, peer, local, Arc::clone(&server.clients)));
                let Some(slot) = server.admit(&socket, &client) else {
                    continue;
                };
                let (handshake, handler) =
                    (handshake(socket, &client), handler(Arc::clone(&client)));
                let (listed, is_listed) = oneshot::channel::<()>();
                let task = tokio::spawn(async move {
                    // Wait until the task is in the list, because its end removes it from there.
                    let _ = is_listed.await;
                    match handshake.await {
                        Ok(stream) => Connection::new(stream, handler, &slot).run().await,
                        Err(error) => tracing::debug!(%peer, %error, "TLS handshake failed"),
                    }
                });
                server.clients.insert(client, task.abort_handle());
                // This fails only if the runtime is stopping.
                let _ = listed.send(());
                // A connection that was closed to make room keeps its file descriptor until its
                // task has ended.
                while server.clients.stats.connected.load(Ordering::Acquire)
                    > server.clients.config.max_connections
                {
                    tokio::task::yield_now().await;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    drop(listener);
    server.drain().await;
}

impl Server {
    /// Counts a new connection. If too many are open and all of them have authenticated, sends the
    /// client an error reply and returns `None`.
    fn admit(self: &Arc<Self>, socket: &TcpStream, client: &Arc<Client>) -> Option<Slot> {
        self.clients.stats.accepted.fetch_add(1, Ordering::Relaxed);
        let connected = self.clients.stats.connected.fetch_add(1, Ordering::AcqRel);
        let slot = Slot {
            server: Arc::clone(self),
            client: Arc::clone(client),
        };
        if connected >= self.clients.config.max_connections && !self.clients.close_unauthenticated()
        {
            self.clients.stats.rejected.fetch_add(1, Ordering::Relaxed);
            // The send buffer of a new connection always has room for this error message.
            let _ = socket.try_write(b"-ERR max number of clients reached\r\n");
            return None;
        }
        if let Err(error) = set_options(socket) {
            tracing::debug!(%error, "cannot set the socket options of a connection");
        }
        Some(slot)
    }

    /// Completes when the server stops.
    async fn stopped(&self) {
        // Create the future before reading the flag. Otherwise, a stop between these two steps
        // would be missed.
        let notified = self.stop.notified();
        if !self.stopping.load(Ordering::Acquire) {
            notified.await;
        }
    }

    /// Waits until all connections are closed, for at most [`DRAIN_TIMEOUT`].
    async fn drain(&self) {
        self.stopping.store(true, Ordering::Release);
        self.stop.notify_waiters();
        let connected = || self.clients.stats.connected.load(Ordering::Acquire);
        tracing::info!(
            connections = connected(),
            "stopping: waiting until all connections are closed"
        );
        let all_closed = async {
            let mut drained = pin!(self.drained.notified());
            while connected() > 0 {
                drained.as_mut().await;
                drained.set(self.drained.notified());
            }
        };
        if time::timeout(DRAIN_TIMEOUT, all_closed).await.is_err() {
            tracing::warn!(
                connections = connected(),
                "closing connections that did not finish in time"
            );
        }
    }
}

/// Counts an open connection until this value is dropped, which also happens if the connection's
/// task panics.
struct Slot {
    server: Arc<Server>,
    client: Arc<Client>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.client.set_monitoring(false);
        self.server.clients.remove(&self.client);
        let before = self
            .server
            .clients
            .stats
            .connected
            .fetch_sub(1, Ordering::AcqRel);
        if before == 1 && self.server.stopping.load(Ordering::Acquire) {
            self.server.drained.notify_one();
        }
    }
}

fn set_options(socket: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?;
    Ok(())
}

/// Locks a mutex, also after a panic of another connection: one connection must not stop all
/// others.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Parses an argument of a request.
fn parse<T: FromStr>(argument: &[u8]) -> Option<T> {
    std::str::from_utf8(argument).ok()?.parse().ok()
}

fn integer(number: impl TryInto<i64>) -> resp::Reply {
    resp::Reply::Integer(number.try_into().unwrap_or(i64::MAX))
}
