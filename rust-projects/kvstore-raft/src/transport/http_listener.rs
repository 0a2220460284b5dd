//! The server of the peer port and the metrics port. It decides which connections and requests
//! reach the services.
//!
//! A connection that has proved that it knows the token may send any request. All other requests
//! are checked before their body is read ([`Gate::refusal`]), and their memory is limited. They run
//! on a separate runtime, so that they cannot delay the messages between nodes.

use std::convert::Infallible;
use std::future::ready;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use resp_server::Turns;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::{self, Instant};
use tonic::Status;
use tower::ServiceExt;

use super::connections::{Connection, Socket, Table};
use super::request_memory;
use crate::auth::authentication::{Authenticator, Stream};
use crate::auth::handshake::{self, LogRateLimiter};
use crate::auth::tls::{MEMBER_PROTOCOL, is_local};
use crate::metrics::Metrics;

/// Interval of HTTP/2 pings, which keep the connections of idle gRPC clients open.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Pause after a failed `accept`, so that a lack of file descriptors does not become a busy loop.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// First byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 22;
/// Maximum size of the TLS records with the proofs of the token. They are read outside the queue
/// for handshakes.
const MAX_PROOF_BYTES: usize = 256;
/// Maximum size of the headers of an HTTP/1 request.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Maximum size of the headers of an HTTP/2 request. It is lower, because a connection can have
/// many requests.
const MAX_HTTP2_HEADER_BYTES: u32 = 4 << 10;
/// Smallest window of a client's connection: the number of received bytes that no service has read
/// yet.
const MIN_WINDOW_BYTES: u32 = 128 << 10;
/// Window for each simultaneous request. The HTTP/2 server counts a short frame as 256 bytes, and
/// closes the connection if the unread ones exceed half of the window.
const WINDOW_BYTES_PER_STREAM: u32 = 512;
/// Maximum number of simultaneous requests of a member or a TiKV client. The client's library holds
/// back further requests.
const MAX_STREAMS: u32 = 1024;
/// Maximum number of simultaneous requests on any other connection.
const MAX_UNAUTHENTICATED_STREAMS: u32 = 4;
/// Memory of a connection without its window and its requests: the buffers of TLS and HTTP.
const CONNECTION_BYTES: usize = 100 << 10;
/// Memory that the HTTP/2 server keeps for a refused request until the client reads the reply.
const STREAM_BYTES: usize = 1536;
/// Number of simultaneous requests that a TiKV client may have even if all shared requests are in
/// use.
const MIN_STREAMS: u32 = 16;

type Answer = Pin<Box<dyn Future<Output = Response> + Send>>;

/// The queues for TLS handshakes. Members have their own, so that a flood of handshakes cannot keep
/// them out.
#[derive(Clone, Default)]
struct Queues {
    members: Turns,
    unauthenticated: Turns,
}

/// The services of a listener, and the rules for access to them.
pub(crate) struct Gate {
    pub(crate) routes: axum::Router,
    pub(crate) authenticator: Authenticator,
    /// True if requests of TiKV clients are refused, because they would bypass the password.
    pub(crate) blocks_tikv: bool,
    /// True for the metrics port, which has no gRPC services.
    pub(crate) has_only_pages: bool,
    pub(crate) max_connections: usize,
    /// Memory for the requests and replies of all connections without the token.
    pub(crate) max_memory_bytes: usize,
    /// Memory for the buffers of these connections.
    pub(crate) max_buffer_bytes: usize,
    /// The runtime that serves the connections without the token.
    pub(crate) client_runtime: Handle,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) lines: LogRateLimiter,
    /// Each notification closes the connections without the token.
    pub(crate) stalls: watch::Receiver<()>,
}

impl Gate {
    /// Serves connections until the future is dropped.
    pub(crate) async fn serve(self, listener: TcpListener) {
        let table = Table::new(self.max_connections, self.max_buffer_bytes);
        let shared_streams = Arc::new(shared_streams(self.max_buffer_bytes));
        let mut stalls = self.stalls.clone();
        let gate = Arc::new(self);
        let turns = Queues::default();
        let mut connections = JoinSet::new();
        let mut checks = time::interval(Duration::from_secs(1));
        loop {
            tokio::select! {
                now = checks.tick() => table.close_overdue(now),
                Ok(()) = stalls.changed() => table.close_clients(),
                (stream, from) = accept(&listener) => {
                    let socket = table.open(stream, from, Instant::now());
                    connections.spawn(Arc::clone(&gate).serve_connection(socket, Arc::clone(&shared_streams), turns.clone()));
                }
            }
            while connections.try_join_next().is_some() {}
        }
    }

    async fn serve_connection(
        self: Arc<Self>,
        socket: Socket,
        shared_streams: Arc<Semaphore>,
        turns: Queues,
    ) {
        let connection = Arc::clone(&socket.connection);
        let Some(stream) = self.handshake(socket, &connection, turns).await else {
            return;
        };
        if connection.knows_token() {
            return self.serve_http(stream, connection, &shared_streams).await;
        }
        // Dropping the set aborts the task.
        let (mut task, runtime) = (JoinSet::new(), self.client_runtime.clone());
        let serve = async move {
            connection.move_to_current_runtime();
            self.serve_http(stream, connection, &shared_streams).await;
        };
        task.spawn_on(serve, &runtime);
        task.join_next().await;
    }

    async fn serve_http(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        connection: Arc<Connection>,
        shared_streams: &Semaphore,
    ) {
        let (streams, _share) = if connection.knows_token() {
            (MAX_STREAMS, None)
        } else if self.blocks_tikv || self.has_only_pages {
            connection.limit_buffers();
            (MAX_UNAUTHENTICATED_STREAMS, None)
        } else {
            take_streams(shared_streams)
        };
        let window = MIN_WINDOW_BYTES.max(streams * WINDOW_BYTES_PER_STREAM);
        let window = (!connection.knows_token()).then_some(window);
        if let Some(window) = window {
            connection.reserve_buffers(window as usize + streams as usize * STREAM_BYTES);
        }
        let mut server = auto::Builder::new(TokioExecutor::new());
        server.http1().max_buf_size(MAX_HEADER_BYTES);
        server
            .http2()
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_INTERVAL)
            .max_concurrent_streams(streams)
            // Clients cancel many requests while this node is paused. By default, the server closes
            // the connection after 20 of them.
            .max_pending_accept_reset_streams(streams as usize)
            .max_header_list_size(MAX_HTTP2_HEADER_BYTES)
            .initial_connection_window_size(window);
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let answer = self.answer(request.map(Body::new), &connection);
            async move { Ok::<_, Infallible>(answer.await) }
        });
        if let Err(error) = server.serve_connection(TokioIo::new(stream), service).await {
            tracing::debug!(%error, "a connection ended with an error");
        }
    }

    /// Performs the TLS handshake and exchanges the proofs, if the connection needs them. Returns
    /// `None` if it is refused.
    async fn handshake(
        &self,
        socket: Socket,
        connection: &Connection,
        turns: Queues,
    ) -> Option<Box<dyn Stream>> {
        let credentials = &self.authenticator.credentials;
        let hello = socket.peek().await?;
        let has_priority = self.authenticator.has_priority(&hello);
        if !has_priority {
            connection.reserve_buffers(CONNECTION_BYTES);
        }
        if hello[0] != TLS_HANDSHAKE && !credentials.are_there() {
            return Some(Box::new(socket));
        }
        let (turns, runtime) = if has_priority {
            (turns.members, Handle::current())
        } else {
            (turns.unauthenticated, self.client_runtime.clone())
        };
        let stream = handshake::handshake(credentials.acceptor(), socket, turns, runtime).await;
        let mut stream = stream
            .inspect_err(|error| handshake::refused(connection.from, error, &self.lines))
            .ok()?;
        if stream.get_ref().1.alpn_protocol() != Some(MEMBER_PROTOCOL) {
            return credentials.are_there().then(|| Box::new(stream) as _);
        }
        stream.get_mut().0.limit_to(MAX_PROOF_BYTES);
        if !self.authenticator.verify(&mut stream).await.ok()? {
            self.count_token_failure(connection.from);
            return None;
        }
        stream.get_mut().0.lift();
        connection.set_knows_token();
        Some(Box::new(stream))
    }

    /// Refuses or counts a request at once, so that no request waits for its task without being
    /// counted. The future computes the response.
    fn answer(&self, request: Request, connection: &Arc<Connection>) -> Answer {
        let routes = self.routes.clone();
        if connection.knows_token() {
            return Box::pin(async { routes.oneshot(request).await.into_response() });
        }
        if let Some(refusal) = self.refusal(&request, connection.from) {
            return Box::pin(ready(refusal));
        }
        connection.admit_client();
        let (version, max_bytes) = (request.version(), self.max_memory_bytes);
        let response = match request_memory::answer(routes, request, connection, max_bytes) {
            Ok(response) => response,
            Err(refusal) => return Box::pin(ready(refusal.into_http())),
        };
        if version != Version::HTTP_2 {
            // An HTTP/1 client may close its side of the connection before it reads the reply.
            return Box::pin(response);
        }
        let connection = Arc::clone(connection);
        Box::pin(async move {
            let response = connection.while_open(response).await;
            response.unwrap_or_else(|| Status::cancelled("the connection is closed").into_http())
        })
    }

    /// Returns the refusal of a request whose connection has not proved that it knows the token;
    /// `None` if the request is allowed.
    fn refusal(&self, request: &Request, from: SocketAddr) -> Option<Response> {
        let header = |name: &str| request.headers().get(name).map(HeaderValue::as_bytes);
        let is_unprotected = is_local(from.ip()) && !self.authenticator.credentials.are_there();
        if resp_server::is_from_web_page(header, is_unprotected) {
            return Some(match request.version() {
                // An HTTP/2 client could leave thousands of bodies unread, and the memory budget
                // does not count refusals.
                Version::HTTP_2 => StatusCode::FORBIDDEN.into_response(),
                _ => (StatusCode::FORBIDDEN, resp_server::WEB_PAGE_REFUSAL).into_response(),
            });
        }
        // The path of a gRPC method is `/package.Service/Method`. The path of a page contains no
        // dot.
        let path = request.uri().path();
        if !path.contains('.') {
            return None;
        }
        let is_grpc = request.version() == Version::HTTP_2
            && request.method() == Method::POST
            && header("content-type").is_some_and(|kind| kind.starts_with(b"application/grpc"));
        if !is_grpc {
            return Some(StatusCode::NOT_FOUND.into_response());
        }
        if !path.starts_with("/keyproof.") {
            let why = "this node has a password, and TiKV clients cannot send one: start the nodes with certificates (--tls-cert), or with --tikv-without-password";
            return self
                .blocks_tikv
                .then(|| Status::permission_denied(why).into_http());
        }
        let why = "missing `--token-file`: pass the file TOKEN from any node's data directory";
        self.count_token_failure(from);
        Some(Status::unauthenticated(why).into_http())
    }

    fn count_token_failure(&self, from: SocketAddr) {
        self.metrics.token_failures.inc();
        if self.lines.lets_through("token") {
            let total = self.metrics.token_failures.get();
            tracing::warn!(%from, total, "refused a node or operator: the token is wrong or missing");
        }
    }
}

/// Returns the simultaneous requests that the connections of all TiKV clients share. They take a
/// quarter of the memory for buffers.
fn shared_streams(max_buffer_bytes: usize) -> Semaphore {
    let streams = max_buffer_bytes / 4 / (STREAM_BYTES + WINDOW_BYTES_PER_STREAM as usize);
    Semaphore::new(streams.min(u32::MAX as usize))
}

/// Takes an eighth of the free streams for a new connection. Returns the connection's limit, and a
/// value that gives the streams back when it is dropped.
fn take_streams(shared: &Semaphore) -> (u32, Option<SemaphorePermit<'_>>) {
    let wanted = MAX_STREAMS.min(shared.available_permits() as u32 / 8);
    match shared.try_acquire_many(wanted) {
        Ok(share) => (wanted.max(MIN_STREAMS), Some(share)),
        Err(_) => (MIN_STREAMS, None),
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    // Let the earlier connections read their requests, before a burst of new connections replaces
    // them.
    tokio::task::yield_now().await;
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::warn!(%error, "cannot accept a connection"),
        }
        time::sleep(ACCEPT_RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::mpsc;

    use tokio::runtime::Builder;

    use super::*;

    fn gate(routes: axum::Router, client_runtime: Handle) -> Gate {
        Gate {
            routes,
            authenticator: Authenticator::default(),
            blocks_tikv: false,
            has_only_pages: false,
            max_connections: 8,
            max_memory_bytes: 64 << 20,
            max_buffer_bytes: 128 << 20,
            client_runtime,
            metrics: Arc::default(),
            lines: LogRateLimiter::default(),
            stalls: watch::channel(()).1,
        }
    }

    #[tokio::test]
    async fn client_can_send_all_its_short_requests_at_once() {
        use tokio::io::AsyncWriteExt;

        let (arrived, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
        // The service leaves the bodies unread.
        let routes = axum::Router::new().fallback(async move |request: Request| {
            arrived.send(request).unwrap();
            std::future::pending::<()>().await;
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        tokio::spawn(gate(routes, Handle::current()).serve(listener));
        // The preface and empty settings. Then, for each request, the headers `POST http /` and a
        // byte of the body.
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
        for stream in 0..MAX_STREAMS {
            let id = (2 * stream + 1).to_be_bytes();
            bytes.extend([&[0, 0, 3, 1, 4], &id[..], &[0x83, 0x86, 0x84]].concat());
            bytes.extend([&[0, 0, 1, 0, 0], &id[..], &[0]].concat());
        }
        let mut client = client.unwrap();
        client.write_all(&bytes).await.unwrap();
        let mut requests = Vec::new();
        while requests.len() < MAX_STREAMS as usize {
            let next = time::timeout(test_support::DEADLINE, arrivals.recv());
            requests.push(next.await.unwrap());
        }
    }

    #[test]
    fn client_request_does_not_block_the_runtime_of_the_node() {
        let runtime = || {
            Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
                .unwrap()
        };
        let (node, clients) = (runtime(), runtime());
        let (handle, (report, result)) = (node.handle().clone(), mpsc::channel());
        // The request blocks its thread until a task of the node has run.
        let page = move || async move {
            let (sender, receiver) = mpsc::channel();
            handle.spawn(async move { sender.send(()) });
            report
                .send(receiver.recv_timeout(test_support::DEADLINE))
                .unwrap();
        };
        let routes = axum::Router::new().route("/", axum::routing::get(page));
        let gate = gate(routes, clients.handle().clone());
        let listener = node.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        node.spawn(gate.serve(listener));
        client
            .write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .unwrap();
        assert_eq!(result.recv_timeout(2 * test_support::DEADLINE), Ok(Ok(())));
    }

    #[test]
    fn member_does_not_wait_for_the_handshakes_of_strangers() {
        use proto::admin::{StatusRequest, admin_client::AdminClient};
        let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
        // No thread runs the second runtime, as if it were busy with handshakes.
        let (node, busy) = (runtime(), runtime());
        let authenticator = Authenticator::default();
        authenticator.set_token(crate::auth::token::Token::of(1), None);
        let gate = Gate {
            authenticator: authenticator.clone(),
            ..gate(axum::Router::new(), busy.handle().clone())
        };
        node.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            tokio::spawn(gate.serve(listener));
            // The server refuses this handshake as soon as it works on it.
            let mut unauthenticated = std::net::TcpStream::connect(&address).unwrap();
            unauthenticated.write_all(&[TLS_HANDSHAKE; 100]).unwrap();
            let mut member = AdminClient::new(authenticator.channel(&address).unwrap());
            let reply = member.status(StatusRequest {}).await.unwrap_err();
            assert_eq!(reply.code(), tonic::Code::Unimplemented, "{reply}");
            unauthenticated.set_nonblocking(true).unwrap();
            let waits = unauthenticated.peek(&mut [0]).unwrap_err();
            assert_eq!(waits.kind(), std::io::ErrorKind::WouldBlock);
        });
    }

    #[test]
    fn connections_share_a_limited_number_of_streams() {
        let shared = shared_streams(128 << 20);
        let connections: Vec<_> = (0..1000).map(|_| take_streams(&shared)).collect();
        let total: u32 = connections.iter().map(|(streams, _)| streams).sum();
        assert!(total < 33_000, "{total}");
        assert_eq!([connections[0].0, connections[999].0], [1024, 16]);
        drop(connections);
        assert_eq!(take_streams(&shared).0, 1024);
    }
}
