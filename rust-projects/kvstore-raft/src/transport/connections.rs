//! The connections of an HTTP listener, and the limits on their number and their memory.
//!
//! A new connection is *pending* until it has sent the headers of a request. Then it is *admitted*.
//! Clients can be admitted to half of the listener's connections, and a further quarter is reserved
//! for the members of the cluster. Pending connections use all that is left. The listener closes a
//! pending connection after [`PENDING_TIMEOUT`], or earlier to make room for a new one. So a member
//! can always connect, however many connections other programs keep open.
//!
//! Admitted clients may use three quarters of the memory for buffers. If all of it is used, the
//! listener closes pending connections. The buffers of members are not counted.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{self, Instant, Sleep};

use crate::auth::handshake::LogRateLimiter;

/// Maximum time for which a connection may stay pending, that is, without sending the headers of a
/// request.
const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a connection that receives nothing. The connection is closed after one to two times
/// this duration. gRPC clients answer pings, so their connections stay open.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
/// Size of each socket buffer of a connection that can only request HTTP pages such as `/metrics`.
/// Linux doubles the value.
const SMALL_BUFFER_BYTES: usize = 32 << 10;
/// Maximum length of the first TLS message of a member.
const PEEK_BYTES: usize = 1024;

/// Maximum number of long reads of one connection that run, or wait for those of other connections.
const MAX_LONG_READS: usize = 8;

tokio::task_local! {
    /// The connection whose request the current task executes.
    static CURRENT: Arc<Connection>;
}

/// Returns true if the current task executes a request of a client, and the client's connection is
/// closed.
pub(crate) fn client_has_gone() -> bool {
    let is_closed = CURRENT.try_with(|connection| connection.is_closed.load(Ordering::Relaxed));
    is_closed.unwrap_or(false)
}

/// Waits until few enough long reads of the current task's connection run or wait, so that they do
/// not fill the queue of all connections.
pub(crate) async fn long_read_of_connection() -> Option<OwnedSemaphorePermit> {
    let permits = CURRENT.try_with(|connection| Arc::clone(&connection.long_reads));
    permits.ok()?.acquire_owned().await.ok()
}

/// Locks a mutex, even after a panic of another thread: no code that can panic holds a lock of this
/// module.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The connections of one listener.
pub(super) struct Table {
    max_connections: usize,
    max_buffer_bytes: usize,
    /// Bytes that the open connections have reserved with [`Connection::reserve_buffers`].
    buffer_bytes: AtomicUsize,
    /// Bytes of all [`Reservation`]s.
    memory: AtomicUsize,
    open: Mutex<Open>,
    lines: LogRateLimiter,
}

#[derive(Default)]
struct Open {
    /// The pending connections, the oldest first.
    pending: Vec<Arc<Connection>>,
    admitted: Vec<Arc<Connection>>,
}

impl Open {
    /// Finds the IP address with the most pending connections, and closes the oldest of them. So a
    /// flood from one machine closes only its own connections.
    ///
    /// Closes only a connection in the older half. So a new connection has time for its handshake,
    /// even if a flood comes from the same address. Repeats this for a 64th of the connections,
    /// because a search for each new connection would be slower than a flood.
    ///
    /// Considers only connections for which `may_close` is true. Returns false if there is none.
    fn close_pending(&mut self, may_close: fn(&Connection) -> bool) -> bool {
        let mut by_address = BTreeMap::<IpAddr, usize>::new();
        let pending = self.pending.iter().enumerate();
        let candidates: Vec<_> = pending.filter(|(_, it)| may_close(it)).collect();
        let total = candidates.len();
        let mut ranked = Vec::new();
        for (position, &(index, connection)) in candidates.iter().enumerate().rev() {
            let count = by_address.entry(connection.from.ip()).or_default();
            *count += 1;
            if position < total.div_ceil(2) {
                ranked.push((Reverse(*count), index));
            }
        }
        ranked.sort_unstable();
        ranked.truncate(total.div_ceil(64));
        ranked.sort_unstable_by_key(|&(_, index)| Reverse(index));
        for (_, index) in ranked {
            self.pending.remove(index).close();
        }
        total > 0
    }
}

/// Removes a connection from a list, and returns it if it was there.
fn remove(list: &mut Vec<Arc<Connection>>, connection: &Connection) -> Option<Arc<Connection>> {
    let index = list
        .iter()
        .rposition(|other| std::ptr::eq(&**other, connection))?;
    Some(list.remove(index))
}

impl Table {
    pub(super) fn new(max_connections: usize, max_buffer_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            max_connections,
            max_buffer_bytes,
            buffer_bytes: AtomicUsize::new(0),
            memory: AtomicUsize::new(0),
            open: Mutex::default(),
            lines: LogRateLimiter::default(),
        })
    }

    /// Adds a pending connection, and closes another one if the table is full.
    pub(super) fn open(
        self: &Arc<Self>,
        stream: TcpStream,
        from: SocketAddr,
        now: Instant,
    ) -> Socket {
        // If this fails, replies are only slower.
        let _ = stream.set_nodelay(true);
        let connection = Arc::new(Connection {
            table: Arc::clone(self),
            from,
            opened: now,
            long_reads: Arc::new(Semaphore::new(MAX_LONG_READS)),
            is_admitted: AtomicBool::new(false),
            knows_token: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            buffer_bytes: AtomicUsize::new(0),
            memory: AtomicUsize::new(0),
            stream: Mutex::new(Some((stream, Waker::noop().clone()))),
        });
        let mut open = lock(&self.open);
        open.pending.push(Arc::clone(&connection));
        if open.admitted.len() + open.pending.len() > self.max_connections {
            open.close_pending(|_| true);
        }
        Socket {
            connection,
            silence: Box::pin(time::sleep(SILENCE_TIMEOUT)),
            has_received: false,
        }
    }

    /// Closes connections that use more memory than `asking`, the largest first, until the rest
    /// uses at most `max_bytes`. Returns false if that is not enough.
    fn free_memory(&self, asking: &Connection, max_bytes: usize) -> bool {
        if self.lines.lets_through("memory") {
            tracing::warn!(from = %asking.from, "TiKV and HTTP clients use too much memory, so requests are refused: check these clients, or raise --max-client-memory-mib");
        }
        let open = lock(&self.open);
        let mut users: Vec<_> = open
            .pending
            .iter()
            .chain(&open.admitted)
            .filter(|connection| lock(&connection.stream).is_some())
            .map(|connection| (connection.memory.load(Ordering::Relaxed), connection))
            .collect();
        users.sort_unstable_by_key(|&(bytes, _)| bytes);
        let mut used: usize = users.iter().map(|(bytes, _)| bytes).sum();
        // Use the number in the list. A later one may be lower, and `asking` would then close
        // itself.
        let own = users
            .iter()
            .find(|(_, connection)| std::ptr::eq(Arc::as_ptr(connection), asking))
            .map_or(usize::MAX, |(bytes, _)| *bytes);
        while used > max_bytes
            && let Some((bytes, largest)) = users.pop_if(|(bytes, _)| *bytes > own)
        {
            largest.close();
            used -= bytes;
        }
        used <= max_bytes && lock(&asking.stream).is_some()
    }

    /// Closes all connections that have not proved that they know the token.
    pub(super) fn close_clients(&self) {
        let open = lock(&self.open);
        let all = open.pending.iter().chain(&open.admitted);
        all.filter(|it| !it.knows_token()).for_each(|it| it.close());
    }

    /// Closes the connections that have been pending for too long.
    pub(super) fn close_overdue(&self, now: Instant) {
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
    pub(crate) from: SocketAddr,
    opened: Instant,
    /// Changes only while the table is locked.
    is_admitted: AtomicBool,
    knows_token: AtomicBool,
    is_closed: AtomicBool,
    buffer_bytes: AtomicUsize,
    /// Bytes of this connection's [`Reservation`]s.
    memory: AtomicUsize,
    long_reads: Arc<Semaphore>,
    /// The stream, and the task that waits for it; `None` once the connection is closed.
    stream: Mutex<Option<(TcpStream, Waker)>>,
}

impl Connection {
    /// Reserves `bytes` more for the buffers of this connection, until it is closed. If all
    /// connections then have too much, closes pending ones, possibly this one.
    pub(super) fn reserve_buffers(&self, bytes: usize) {
        let table = &self.table;
        let mut open = lock(&table.open);
        table.buffer_bytes.fetch_add(bytes, Ordering::SeqCst);
        self.buffer_bytes.fetch_add(bytes, Ordering::SeqCst);
        while table.buffer_bytes.load(Ordering::SeqCst) > table.max_buffer_bytes
            && open.close_pending(|connection| connection.buffer_bytes() > 0)
        {}
    }

    fn buffer_bytes(&self) -> usize {
        self.buffer_bytes.load(Ordering::SeqCst)
    }

    fn release_buffers(&self) {
        let bytes = self.buffer_bytes.swap(0, Ordering::SeqCst);
        self.table.buffer_bytes.fetch_sub(bytes, Ordering::SeqCst);
    }

    pub(super) fn admit_client(&self) {
        let table = &self.table;
        self.admit(table.max_connections / 2, table.max_buffer_bytes / 4 * 3);
    }

    /// Records that the other side has proved that it knows the cluster's token.
    pub(super) fn set_knows_token(&self) {
        self.knows_token.store(true, Ordering::Relaxed);
        self.admit_member();
    }

    /// Returns whether the other side has proved that it knows the cluster's token.
    pub(crate) fn knows_token(&self) -> bool {
        self.knows_token.load(Ordering::Relaxed)
    }

    /// Admits the connection of a member, even if clients have reached their limit on connections.
    fn admit_member(&self) {
        self.release_buffers();
        self.admit(self.table.max_connections * 3 / 4, usize::MAX);
    }

    fn admit(&self, max_admitted: usize, max_buffer_bytes: usize) {
        if self.is_admitted.load(Ordering::Relaxed) {
            return;
        }
        let mut open = lock(&self.table.open);
        let others: usize = open.admitted.iter().map(|it| it.buffer_bytes()).sum();
        if open.admitted.len() >= max_admitted || others + self.buffer_bytes() > max_buffer_bytes {
            drop(open);
            if self.table.lines.lets_through("full") {
                tracing::warn!(from = %self.from, "too many connections are open: closing each new client connection after a few seconds; the limit of the peer port depends on --max-client-memory-mib and `ulimit -n`");
            }
        } else if let Some(this) = remove(&mut open.pending, self) {
            open.admitted.push(this);
            self.is_admitted.store(true, Ordering::Relaxed);
        }
    }

    /// Keeps the buffers of the socket small. Otherwise the operating system keeps megabytes for a
    /// client that reads no replies.
    pub(super) fn limit_buffers(&self) {
        if let Some((stream, _)) = &*lock(&self.stream) {
            // If this fails, the connection still works.
            let _ = sockopt::set_socket_send_buffer_size(stream, SMALL_BUFFER_BYTES);
            let _ = sockopt::set_socket_recv_buffer_size(stream, SMALL_BUFFER_BYTES);
        }
    }

    /// Registers the stream with the current runtime, so that its events need not pass through
    /// another thread. Closes the connection if this fails.
    pub(super) fn move_to_current_runtime(&self) {
        let mut stream = lock(&self.stream);
        *stream = stream.take().and_then(|(stream, task)| {
            let moved = stream.into_std().and_then(TcpStream::from_std);
            Some((moved.ok()?, task))
        });
    }

    /// Runs a client's request. Drops it and returns `None` if the connection is closed when the
    /// request could continue. The HTTP/2 server would first run the request's next step, and
    /// thousands of these steps can take minutes.
    pub(super) async fn while_open<T>(
        self: &Arc<Self>,
        request: impl Future<Output = T>,
    ) -> Option<T> {
        let mut request = pin!(request);
        let steps = std::future::poll_fn(|context| {
            if self.has_ended() {
                Poll::Ready(None)
            } else {
                request.as_mut().poll(context).map(Some)
            }
        });
        CURRENT.scope(Arc::clone(self), steps).await
    }

    /// Returns true if either side has closed the connection. Does not rely on the connection's
    /// task, which may wait behind the requests.
    fn has_ended(&self) -> bool {
        lock(&self.stream).as_ref().is_none_or(|(stream, _)| {
            let ready = pin!(stream.ready(Interest::READABLE))
                .poll(&mut Context::from_waker(Waker::noop()));
            matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
        })
    }

    /// Frees the file descriptor at once. The task of the connection gets an error.
    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.release_buffers();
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

/// Memory that a request or reply of a connection uses. Dropping it returns the memory.
pub(super) struct Reservation {
    connection: Arc<Connection>,
    bytes: AtomicUsize,
}

impl Reservation {
    pub(super) fn new(connection: &Arc<Connection>) -> Self {
        Self {
            connection: Arc::clone(connection),
            bytes: AtomicUsize::new(0),
        }
    }

    /// Raises the reservation to at least `bytes`. If all connections then use more than
    /// `max_bytes`, closes larger connections.
    ///
    /// # Errors
    /// There is not enough memory, and no other connection uses more than this one.
    pub(super) fn raise(&self, bytes: usize, max_bytes: usize) -> Result<(), tonic::Status> {
        let more = bytes.saturating_sub(self.bytes.fetch_max(bytes, Ordering::Relaxed));
        let Connection { table, memory, .. } = &*self.connection;
        memory.fetch_add(more, Ordering::Relaxed);
        let total = table.memory.fetch_add(more, Ordering::Relaxed) + more;
        if more == 0 || total <= max_bytes || table.free_memory(&self.connection, max_bytes) {
            return Ok(());
        }
        self.release(more);
        Err(tonic::Status::resource_exhausted(
            "the requests of this client use too much memory: send fewer or smaller requests at once",
        ))
    }

    fn release(&self, bytes: usize) {
        for counter in [
            &self.bytes,
            &self.connection.memory,
            &self.connection.table.memory,
        ] {
            counter.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.bytes.load(Ordering::Relaxed));
    }
}

/// The byte stream of a [`Connection`]. Dropping it closes the connection.
pub(super) struct Socket {
    pub(super) connection: Arc<Connection>,
    /// Timer of [`SILENCE_TIMEOUT`]. When the time is over, the connection is closed if it has
    /// received nothing; otherwise the timer starts again.
    silence: Pin<Box<Sleep>>,
    has_received: bool,
}

impl Socket {
    /// Waits for the first bytes, and returns them without consuming them; `None` if the connection
    /// ends first.
    pub(super) async fn peek(&self) -> Option<Vec<u8>> {
        let mut first = vec![0; PEEK_BYTES];
        let bytes = std::future::poll_fn(|context| {
            self.connection.poll(context, |stream, context| {
                stream.poll_peek(context, &mut ReadBuf::new(&mut first))
            })
        });
        let len = bytes.await.ok()?;
        first.truncate(len);
        (len > 0).then_some(first)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.connection.close();
        let mut open = lock(&self.connection.table.open);
        if self.connection.is_admitted.load(Ordering::Relaxed) {
            remove(&mut open.admitted, &self.connection);
        } else {
            remove(&mut open.pending, &self.connection);
        }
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
pub(crate) mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Adds `count` connections from the machine 10.0.0.`host` to the table.
    pub(in crate::transport) async fn connect(
        table: &Arc<Table>,
        host: u8,
        count: usize,
    ) -> Vec<Socket> {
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

    /// Runs `request` for a client. The client disconnects when the request calls the function that
    /// it receives.
    pub(crate) async fn as_client<T>(request: impl AsyncFnOnce(&dyn Fn()) -> T) -> Option<T> {
        let (socket, _client) = pair().await;
        let connection = &socket.connection;
        connection.while_open(request(&|| connection.close())).await
    }

    /// Returns both ends of a connection.
    async fn pair() -> (Socket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (stream, from) = listener.accept().await.unwrap();
        (
            Table::new(8, usize::MAX).open(stream, from, Instant::now()),
            client.unwrap(),
        )
    }

    fn still_open(sockets: &[Socket]) -> Vec<usize> {
        let is_open = |&index: &usize| lock(&sockets[index].connection.stream).is_some();
        (0..sockets.len()).filter(is_open).collect()
    }

    #[tokio::test]
    async fn connection_without_a_request_is_closed_after_the_timeout() {
        let table = Table::new(8, usize::MAX);
        let sockets = connect(&table, 1, 2).await;
        sockets[1].connection.admit_client();
        table.close_overdue(sockets[0].connection.opened + PENDING_TIMEOUT / 2);
        assert_eq!(still_open(&sockets), [0, 1]);
        table.close_overdue(Instant::now() + PENDING_TIMEOUT);
        assert_eq!(still_open(&sockets), [1]);
    }

    #[tokio::test]
    async fn flood_from_one_machine_closes_only_its_own_connections() {
        for max in [2, 4] {
            let table = Table::new(max, usize::MAX);
            let slow = connect(&table, 1, 1).await;
            let flood = connect(&table, 2, 40).await;
            assert_eq!(still_open(&slow), [0]);
            assert_eq!(still_open(&flood), Vec::from_iter(41 - max..40));
        }
    }

    #[tokio::test]
    async fn large_table_closes_several_connections_of_a_flood_at_once() {
        let table = Table::new(130, usize::MAX);
        let slow = connect(&table, 1, 2).await;
        let flood = connect(&table, 2, 129).await;
        assert_eq!(still_open(&slow), [0, 1]);
        assert_eq!(still_open(&flood), Vec::from_iter(3..129));
    }

    #[tokio::test]
    async fn flood_from_the_same_address_does_not_close_a_new_connection() {
        let (table, mut idle) = (Table::new(8, usize::MAX), Vec::new());
        for host in 10..18 {
            idle.extend(connect(&table, host, 1).await);
        }
        let member = connect(&table, 1, 1).await;
        let _flood = connect(&table, 1, 3).await;
        assert_eq!(still_open(&member), [0]);
    }

    #[tokio::test]
    async fn member_is_admitted_when_clients_use_all_connections() {
        let table = Table::new(4, usize::MAX);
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
        assert_eq!(lock(&table.open).admitted.len(), 0);
    }

    #[tokio::test]
    async fn buffers_of_clients_are_limited_and_do_not_displace_members() {
        let table = Table::new(100, 40);
        // The first member has not proved anything yet. The second has no priority, so it begins as
        // a client.
        let members = connect(&table, 1, 2).await;
        members[1].connection.reserve_buffers(10);
        members[1].connection.admit_member();
        let clients = connect(&table, 1, 6).await;
        for client in &clients {
            client.connection.reserve_buffers(10);
            client.connection.admit_client();
        }
        assert_eq!(still_open(&members), [0, 1]);
        assert_eq!(still_open(&clients), [0, 1, 2, 5]);
        table.close_overdue(Instant::now() + PENDING_TIMEOUT);
        assert_eq!(still_open(&clients), [0, 1, 2]);
        drop(clients);
        assert_eq!(table.buffer_bytes.load(Ordering::SeqCst), 0);
    }

    #[tokio::test]
    async fn largest_connection_is_closed_when_memory_runs_out() {
        let table = Table::new(8, usize::MAX);
        let sockets = connect(&table, 1, 3).await;
        let held = [0, 1, 2].map(|index| Reservation::new(&sockets[index].connection));
        held[0].raise(30, 100).unwrap();
        held[1].raise(60, 100).unwrap();
        held[1].raise(71, 100).unwrap_err();
        assert_eq!(still_open(&sockets), [0, 1, 2]);
        held[2].raise(20, 100).unwrap();
        assert_eq!(still_open(&sockets), [0, 2]);
        drop(held);
        assert_eq!(table.memory.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn request_does_not_continue_after_its_client_has_gone() {
        let (socket, client) = pair().await;
        let request = socket.connection.while_open(async {
            drop(client);
            let start = Instant::now();
            while start.elapsed() < test_support::DEADLINE {
                tokio::task::yield_now().await;
            }
        });
        assert_eq!(request.await, None);
    }
}
