//! Accepts connections for the services over HTTP: other nodes, operators, TiKV's clients and monitoring.
//!
//! A new connection is *pending* until it has sent the headers of a request. Then it is *admitted*. Clients can be admitted to half of the
//! listener's connections, and a further quarter is reserved for the members of the cluster. Pending connections use all that is left. The
//! listener closes a pending connection after [`PENDING_TIMEOUT`], or earlier to make room for a new one. So a member can always connect,
//! however many connections other programs keep open.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::extract::Request;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{self, Instant, Sleep};
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::server::{Connected, Server, TlsConnectInfo};

use crate::base::handshake::{self, LogRateLimiter};

/// Maximum time for which a connection is pending.
const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection that receives nothing is closed after this time, or at the latest after twice this time. gRPC clients answer a ping every
/// [`PING_INTERVAL`], so their connections stay open.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// Interval of HTTP/2 pings; shorter than [`SILENCE_TIMEOUT`].
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Pause after a failed `accept`, so that a lack of file descriptors does not become a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Serves `routes` on at most `max_connections` simultaneous connections. The extensions of each request contain its [`Connection`].
///
/// # Errors
/// The error message of the HTTP server.
pub(crate) async fn serve(
    listener: TcpListener,
    max_connections: usize,
    acceptor: Option<TlsAcceptor>,
    routes: axum::Router,
) -> Result<(), String> {
    let table = Table::new(max_connections);
    let routes = routes.layer(axum::middleware::map_request(admit));
    let Some(acceptor) = acceptor else {
        return serve_with(listener, &table, routes, |socket| async { Some(socket) }).await;
    };
    serve_with(listener, &table, routes, |socket| {
        socket.start_tls(acceptor.clone())
    })
    .await
}

/// Accepts connections and serves them. `handshake` turns a socket into the stream to use.
async fn serve_with<S, F>(
    listener: TcpListener,
    table: &Arc<Table>,
    routes: axum::Router,
    handshake: impl Fn(Socket) -> F,
) -> Result<(), String>
where
    S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    F: Future<Output = Option<S>> + Send + 'static,
{
    let (sender, streams) = mpsc::unbounded_channel::<io::Result<S>>();
    let server = Server::builder()
        .accept_http1(true)
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .add_routes(routes.into())
        .serve_with_incoming(UnboundedReceiverStream::new(streams));
    let mut server = std::pin::pin!(server);
    let mut checks = time::interval(PENDING_TIMEOUT / 10);
    loop {
        tokio::select! {
            biased;
            served = &mut server => return served.map_err(|error| error.to_string()),
            now = checks.tick() => table.close_overdue(now),
            (stream, from) = accept(&listener) => {
                let handshake = handshake(table.open(stream, from, Instant::now()));
                let sender = sender.clone();
                // Sending fails only while the server stops.
                tokio::spawn(async move { sender.send(Ok(handshake.await?)).ok() });
            }
        }
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    // Let the earlier connections read their requests, before a burst of new connections replaces them.
    tokio::task::yield_now().await;
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::warn!(%error, "cannot accept a connection"),
        }
        time::sleep(ACCEPT_RETRY_DELAY).await;
    }
}

/// Admits the connection of a request as a client's connection.
async fn admit(mut request: Request) -> Request {
    let extensions = request.extensions_mut();
    if let Some(tls) = extensions.remove::<TlsConnectInfo<Arc<Connection>>>() {
        extensions.insert(Arc::clone(tls.get_ref()));
    }
    Connection::of(extensions).admit_client();
    request
}

/// Locks a mutex, even after a panic of another thread: no code that can panic holds a lock of this module.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The connections of one listener.
struct Table {
    max_connections: usize,
    open: Mutex<Open>,
    lines: LogRateLimiter,
}

#[derive(Default)]
struct Open {
    /// The pending connections, the oldest first.
    pending: Vec<Arc<Connection>>,
    admitted: usize,
}

impl Open {
    /// Closes the oldest pending connection of the IP address that has the most. So a flood from one machine closes only its own connections.
    fn make_room(&mut self) {
        let mut by_address = BTreeMap::<IpAddr, (usize, Reverse<usize>)>::new();
        for (index, connection) in self.pending.iter().enumerate() {
            let (count, _) = by_address
                .entry(connection.from.ip())
                .or_insert((0, Reverse(index)));
            *count += 1;
        }
        if let Some((_, Reverse(oldest))) = by_address.into_values().max() {
            self.pending.remove(oldest).close();
        }
    }

    /// Removes a connection from the pending ones. Returns false if it was not pending.
    fn remove_pending(&mut self, connection: &Connection) -> bool {
        let index = self
            .pending
            .iter()
            .rposition(|other| std::ptr::eq(&**other, connection));
        index.map(|index| self.pending.remove(index)).is_some()
    }
}

impl Table {
    fn new(max_connections: usize) -> Arc<Self> {
        Arc::new(Self {
            max_connections,
            open: Mutex::default(),
            lines: LogRateLimiter::default(),
        })
    }

    /// Adds a pending connection, and closes another one if the table is full.
    fn open(self: &Arc<Self>, stream: TcpStream, from: SocketAddr, now: Instant) -> Socket {
        // If this fails, replies are only slower.
        let _ = stream.set_nodelay(true);
        let connection = Arc::new(Connection {
            table: Arc::clone(self),
            from,
            opened: now,
            is_admitted: AtomicBool::new(false),
            stream: Mutex::new(Some((stream, Waker::noop().clone()))),
        });
        let mut open = lock(&self.open);
        open.pending.push(Arc::clone(&connection));
        if open.admitted + open.pending.len() > self.max_connections {
            open.make_room();
        }
        Socket {
            connection,
            silence: Box::pin(time::sleep(SILENCE_TIMEOUT)),
            has_received: false,
        }
    }

    /// Closes the connections that have been pending for too long.
    fn close_overdue(&self, now: Instant) {
        let pending = &mut lock(&self.open).pending;
        let overdue =
            pending.partition_point(|connection| connection.opened + PENDING_TIMEOUT <= now);
        for connection in pending.drain(..overdue) {
            connection.close();
        }
    }
}

/// A connection that any task can admit or close.
pub(crate) struct Connection {
    table: Arc<Table>,
    from: SocketAddr,
    opened: Instant,
    /// Changes only while the table is locked.
    is_admitted: AtomicBool,
    /// The stream, and the task that waits for it; `None` once the connection is closed.
    stream: Mutex<Option<(TcpStream, Waker)>>,
}

impl Connection {
    /// Returns the connection of the request with these extensions.
    pub(crate) fn of(extensions: &tonic::Extensions) -> &Arc<Self> {
        extensions
            .get()
            .expect("the listener adds the connection to each request")
    }

    fn admit_client(&self) {
        self.admit(self.table.max_connections / 2);
    }

    /// Admits the connection of a member, even if clients use all their connections.
    pub(crate) fn admit_member(&self) {
        self.admit(self.table.max_connections * 3 / 4);
    }

    fn admit(&self, max_admitted: usize) {
        if self.is_admitted.load(Ordering::Relaxed) {
            return;
        }
        let mut open = lock(&self.table.open);
        if open.admitted >= max_admitted {
            drop(open);
            if self.table.lines.lets_through("full") {
                tracing::warn!(from = %self.from, "too many connections are open: new connections of clients are closed after a few seconds");
            }
        } else if open.remove_pending(self) {
            open.admitted += 1;
            self.is_admitted.store(true, Ordering::Relaxed);
        }
    }

    /// Frees the file descriptor at once. The task of the connection gets an error.
    fn close(&self) {
        let closed = lock(&self.stream).take();
        if let Some((_, task)) = closed {
            task.wake();
        }
    }

    /// Polls an operation of the stream. Fails if the connection was closed.
    fn poll<T>(
        &self,
        context: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let Some((stream, task)) = &mut *lock(&self.stream) else {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        };
        task.clone_from(context.waker());
        operation(Pin::new(stream), context)
    }
}

/// The byte stream of a [`Connection`]. Dropping it closes the connection.
struct Socket {
    connection: Arc<Connection>,
    /// Timer of [`SILENCE_TIMEOUT`]. When the time is over, the connection is closed if it has received nothing; otherwise the timer starts
    /// again.
    silence: Pin<Box<Sleep>>,
    has_received: bool,
}

impl Socket {
    /// Performs the TLS handshake. Logs a failure, unless the client has sent nothing, like the health check of a load balancer.
    async fn start_tls(
        self,
        acceptor: TlsAcceptor,
    ) -> Option<tokio_rustls::server::TlsStream<Self>> {
        let connection = Arc::clone(&self.connection);
        let first_byte = std::future::poll_fn(|context| {
            connection.poll(context, |stream, context| {
                stream.poll_peek(context, &mut ReadBuf::new(&mut [0]))
            })
        });
        first_byte.await.ok().filter(|&bytes| bytes > 0)?;
        let stream = handshake::handshake(acceptor, self).await;
        stream
            .inspect_err(|error| {
                handshake::refused(connection.from, error, &connection.table.lines)
            })
            .ok()
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.connection.close();
        let mut open = lock(&self.connection.table.open);
        if self.connection.is_admitted.load(Ordering::Relaxed) {
            open.admitted -= 1;
        } else {
            open.remove_pending(&self.connection);
        }
    }
}

impl Connected for Socket {
    type ConnectInfo = Arc<Connection>;

    fn connect_info(&self) -> Arc<Connection> {
        Arc::clone(&self.connection)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self
            .connection
            .poll(context, |stream, context| stream.poll_read(context, buffer));
        if read.is_ready() {
            self.has_received = true;
            return read;
        }
        loop {
            ready!(self.silence.as_mut().poll(context));
            if !std::mem::take(&mut self.has_received) {
                let why = "the client has sent nothing for too long";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
            }
            self.silence
                .as_mut()
                .reset(Instant::now() + SILENCE_TIMEOUT);
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.connection.poll(context, |stream, context| {
            stream.poll_write_vectored(context, slices)
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A TCP stream has no buffer in the process.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.poll(context, TcpStream::poll_shutdown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds `count` connections from the machine 10.0.0.`host` to the table.
    async fn connect(table: &Arc<Table>, host: u8, count: usize) -> Vec<Socket> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut sockets = Vec::new();
        for _ in 0..count {
            let stream = TcpStream::connect(listener.local_addr().unwrap()).await;
            sockets.push(table.open(
                stream.unwrap(),
                ([10, 0, 0, host], 1).into(),
                Instant::now(),
            ));
        }
        sockets
    }

    fn still_open(sockets: &[Socket]) -> Vec<usize> {
        let is_open = |&index: &usize| lock(&sockets[index].connection.stream).is_some();
        (0..sockets.len()).filter(is_open).collect()
    }

    #[tokio::test]
    async fn connection_without_a_request_is_closed_after_the_timeout() {
        let table = Table::new(8);
        let sockets = connect(&table, 1, 2).await;
        sockets[1].connection.admit_client();
        table.close_overdue(sockets[0].connection.opened + PENDING_TIMEOUT / 2);
        assert_eq!(still_open(&sockets), [0, 1]);
        table.close_overdue(Instant::now() + PENDING_TIMEOUT);
        assert_eq!(still_open(&sockets), [1]);
    }

    #[tokio::test]
    async fn flood_from_one_machine_closes_only_its_own_connections() {
        let table = Table::new(4);
        let slow = connect(&table, 1, 1).await;
        let flood = connect(&table, 2, 40).await;
        assert_eq!(still_open(&slow), [0]);
        assert_eq!(still_open(&flood), [37, 38, 39]);
    }

    #[tokio::test]
    async fn member_is_admitted_when_clients_use_all_connections() {
        let table = Table::new(4);
        let clients = connect(&table, 1, 4).await;
        for client in &clients {
            client.connection.admit_client();
        }
        let member = connect(&table, 1, 1).await;
        member[0].connection.admit_member();
        table.close_overdue(Instant::now() + PENDING_TIMEOUT);
        assert_eq!(still_open(&clients), [0, 1]);
        assert_eq!(still_open(&member), [0]);
        drop((clients, member));
        assert_eq!(lock(&table.open).admitted, 0);
    }
}
