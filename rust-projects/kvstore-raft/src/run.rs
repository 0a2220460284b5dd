//! Starts a node: its data directory, its replica and its services.

use std::io;
use std::net::SocketAddr;
use std::num::NonZero;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft::NodeId;
use replica::{Settings, Stop};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;
use tonic::service::Routes;

use crate::auth::access::{AccessError, Guard};
use crate::auth::authentication::Authenticator;
use crate::auth::handshake::LogRateLimiter;
use crate::auth::tls::is_local;
use crate::auth::token::{Token, TokenError};
use crate::bootstrap::BootstrapError;
use crate::bootstrap::join::{bootstrap_or_join, member, record_conflict};
use crate::config::{CommonSettings, Config};
use crate::data_dir::DataDirError;
use crate::data_dir::identity::{Claim, Identity};
use crate::data_dir::open::open_states;
use crate::node::cluster_state::{ClusterState, Shared};
use crate::node::peers::Service;
use crate::node::request_queue::NodeHandle;
use crate::node::signer::{Signer, serve_committee};
use crate::node::supervisor::Supervisor;
use crate::node::thread::NodeError;
use crate::services::admin::AdminService;
use crate::services::{http, redis, tikv};
use crate::system::now_ms;
use crate::system::on_new_thread;
use crate::transport::admin_client::AdminError;
use crate::transport::http_listener::Gate;

/// Maximum number of connections that wait to be accepted. If there are more, the kernel drops the
/// first packet of a connection, and the client tries again only after a second.
const BACKLOG: u32 = 4096;
/// Maximum number of TiKV reads that wait for the disk or take long. Each has a thread, an open
/// file, and a buffer outside of the memory budget. Long reads must leave some threads free,
/// because no request is served while all threads are blocked.
const MAX_BLOCKED_READS: usize = tikv::LONG_READ_THREADS + 16;
/// Memory for the requests and replies of the metrics port.
const MONITORING_MEMORY_BYTES: usize = 8 << 20;
/// Number of days before the expiry of a certificate from which the node warns.
const CERTIFICATE_WARNING_DAYS: u64 = 30;

/// The reason why a node does not start, or stopped with an error.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The options that control access cannot be used, or an address is open to other machines.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// Other machines can reach the address for metrics, but `--metrics-public` is missing.
    #[error(
        "--metrics-addr {0} can be reached from other machines, and metrics have no password: use a loopback address, or add --metrics-public"
    )]
    MetricsNotLoopback(SocketAddr),
    /// The file of `--token-file` cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The node cannot listen on an address, for example because the port is in use.
    #[error("cannot listen on {addr}: {source}")]
    Listen {
        /// The address of the listener.
        addr: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The limit on open files is too low.
    #[error(transparent)]
    OpenFiles(#[from] resp_server::OpenFileLimitError),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The node did not become a member of a cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// This node was removed from its cluster.
    #[error(
        "node {0} was removed from its cluster and cannot return: delete its data directory, and start a new node with --join and an --id that was never used"
    )]
    Removed(NodeId),
    /// A service failed.
    #[error("a service of the node failed: {0}")]
    Service(String),
    /// The node stopped with an error.
    #[error(transparent)]
    Node(#[from] NodeError),
}

impl RunError {
    /// Returns the exit code of `kvs-node run`: 1 for a failure that may pass, 2 for wrong options,
    /// 3 for a failure of the disk or the data, 4 if the cluster does not accept the node.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Access(_)
            | Self::MetricsNotLoopback(_)
            | Self::Token(_)
            | Self::Bootstrap(
                BootstrapError::Token(_)
                | BootstrapError::TokenNeeded
                | BootstrapError::NewTokenNeeded
                | BootstrapError::NoData { .. }
                | BootstrapError::OtherToken(_)
                | BootstrapError::ShortToken,
            ) => 2,
            Self::Node(NodeError::PeerAddress(_) | NodeError::ScriptThread(_)) => 1,
            Self::Node(_) => 3,
            Self::DataDir(error) | Self::Bootstrap(BootstrapError::DataDir(error))
                if error.is_fatal() =>
            {
                3
            }
            Self::Removed(_)
            | Self::Bootstrap(
                BootstrapError::Refused(_)
                | BootstrapError::OtherCluster { .. }
                | BootstrapError::Conflict(_)
                | BootstrapError::Join(AdminError::Refused(_) | AdminError::Token(_)),
            ) => 4,
            _ => 1,
        }
    }
}

/// Creates a runtime that leaves one processor to the thread of the replica. On two processors, a
/// second worker thread would wake up for each message and find no work, which reduces the request
/// rate of a single client by a quarter.
///
/// # Errors
/// The operating system cannot provide the threads or file descriptors.
pub fn runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(worker_threads())
        .enable_all()
        .build()
}

fn worker_threads() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    processors.saturating_sub(1).max(1)
}

/// A runtime for work that must not delay the messages between nodes, because it can keep threads
/// busy for longer than an election timeout. One serves TiKV clients and the TLS handshakes of all
/// clients, and another one serves the metrics port.
struct ClientRuntime {
    handle: Handle,
    owned: Option<Runtime>,
}

impl ClientRuntime {
    fn new(worker_threads: usize) -> Result<Self, RunError> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(worker_threads)
            .max_blocking_threads(MAX_BLOCKED_READS)
            .enable_all()
            .build();
        let runtime =
            runtime.map_err(|error| RunError::Service(format!("cannot start threads: {error}")))?;
        Ok(Self {
            handle: runtime.handle().clone(),
            owned: Some(runtime),
        })
    }
}

impl Drop for ClientRuntime {
    fn drop(&mut self) {
        // An ordinary drop waits for the threads, which is not allowed in async code.
        if let Some(runtime) = self.owned.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs a node until `stop` completes or the node fails. A leader hands over leadership before it
/// stops.
///
/// # Errors
/// [`RunError`].
pub async fn run(mut config: Config, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    let mut stop = pin!(stop);
    let guard = config.access.guard(config.addr, config.peer_addr)?;
    let authenticator = authenticator(&config, &guard)?;
    let connections = MaxConnections::allowed()?;
    storage::file::RealFs.wait_until_unlocked(&config.data_dir, || {
        tracing::info!("waiting for another process to release the data directory");
    });
    let listener = listen(&mut config.addr)?;
    let peer_listener = listen(&mut config.peer_addr)?;
    let metrics_listener = listen_for_metrics(&config)?;
    let (claim, identity) = Claim::new(&config)?;
    let starts_alone =
        identity.cluster.is_none() && config.peers.is_empty() && config.join.is_none();
    let shared = view(&config, &identity, &authenticator);
    let (inbox, incoming) = NodeHandle::within(config.clients.client_memory_bytes());
    let tikv = ClientRuntime::new(worker_threads())?;
    // The services are aborted when this set is dropped.
    let mut services = JoinSet::new();
    services.spawn(watch_certificates(&guard, &inbox));
    let states = Arc::new(OnceLock::new());
    let peer = Service::new(shared.clone(), inbox.clone(), &states);
    // The requests for one set of pages wait for each other. Each port has its own set, so that the
    // metrics port never waits for the runtime of TiKV clients.
    let pages = || http::pages(inbox.clone(), config.election_timeout);
    // The peer port has three eighths of the memory, so that its clients cannot displace Redis
    // clients.
    let (mut limits, peer_memory) = (config.clients, config.clients.client_memory_bytes() / 8 * 3);
    limits.max_client_memory_mib -= (peer_memory >> 20) as u32;
    let max_peers = connections.peers;
    let gate = peer_gate(peer, pages(), &guard, &tikv, max_peers, peer_memory);
    services.spawn(gate.serve(peer_listener));
    if let Some(listener) = metrics_listener {
        let max = connections.monitoring;
        services.spawn(serve_metrics(listener, pages(), &inbox, max)?);
    }
    tracing::info!(id = config.id, addr = %config.addr, peer_addr = %config.peer_addr, "listening");
    let member = tokio::select! {
            () = &mut stop => return Ok(()),
            member = bootstrap_or_join(&config, identity, &authenticator) => member,
    };
    if member.as_ref().is_err_and(BootstrapError::left_no_trace) {
        claim.undo();
    }
    let (identity, token) = member?;
    shared.settle(&identity, &token);
    let opened = open_states(inbox.timed_files(), &config.data_dir, config.segment_bytes);
    let opened = opened.map_err(DataDirError::from)?;
    let supervisor = Supervisor {
        config: config.clone(),
        settings: settings(&config, &identity),
        // From now on this node can receive snapshots.
        states: states.get_or_init(|| opened).clone(),
        shared: shared.clone(),
        inbox: inbox.clone(),
        incoming: Arc::new(incoming),
    };
    supervisor.spawn_watchers(&mut services);
    let mut ended = std::pin::pin!(on_new_thread(|| supervisor.run()));
    let (state, node, dir) = (shared.clone(), inbox.clone(), config.data_dir);
    let (max, handshakes) = (connections.clients, tikv.handle.clone());
    let clients = redis::serve(listener, state, node, guard, max, limits, handshakes);
    services.spawn(clients);
    services.spawn(serve_committee(shared.clone(), inbox.clone()));
    // The services keep running until the node has handed over leadership.
    let failed = tokio::select! {
        () = stop => None,
        served = services.join_next() => Some(RunError::Service(format!("{served:?}"))),
        () = shared.until(|view| view.is_expected_elsewhere), if starts_alone => Some(record_conflict(&dir).into()),
        joined = &mut ended => return ended_with(joined, config.id),
    };
    inbox.stop();
    let ended = ended_with(ended.await, config.id);
    services.shutdown().await;
    ended.and(failed.map_or(Ok(()), Err))
}

/// Checks the addresses of other nodes, and reads the tokens that the options name.
fn authenticator(config: &Config, guard: &Guard) -> Result<Authenticator, RunError> {
    for address in config.peers().values().chain(&config.join) {
        guard
            .credentials
            .endpoint(address)
            .map_err(AccessError::from)?;
    }
    let authenticator = Authenticator::new(guard.credentials.clone());
    if let Some(file) = &config.token_file {
        let previous = config
            .access
            .previous_token_file
            .as_deref()
            .map(Token::read);
        authenticator.set_token(Token::read(file)?, previous.transpose()?);
    }
    Ok(authenticator)
}

/// Adds the expiry times of this node's certificates to the metrics. The returned future warns once
/// a day about each certificate that expires soon. It never completes.
fn watch_certificates(guard: &Guard, inbox: &NodeHandle) -> impl Future<Output = ()> + use<> {
    const DAY_S: u64 = 86_400;
    let expiries = guard.certificate_expiries.clone();
    let in_metrics = &inbox.metrics().certificate_expiries;
    in_metrics.get_or_init(|| expiries.clone());
    async move {
        loop {
            for &(option, expiry_s) in &expiries {
                let days_left = expiry_s.saturating_sub(now_ms() / 1000) / DAY_S;
                if days_left < CERTIFICATE_WARNING_DAYS {
                    tracing::warn!(
                        option,
                        days_left,
                        "a certificate expires soon or has expired: replace it, and restart this node"
                    );
                }
            }
            tokio::time::sleep(Duration::from_secs(DAY_S)).await;
        }
    }
}

fn view(config: &Config, identity: &Identity, authenticator: &Authenticator) -> Shared {
    Shared::new(ClusterState {
        identity: identity.clone(),
        cluster: identity.cluster_text(),
        founders: config.peers().into_keys().chain([config.id]).collect(),
        authenticator: authenticator.clone(),
        settings: CommonSettings::of(config),
        splits: config.tikv.splits(),
        signer: Arc::new(Signer::new(&config.data_dir)),
        ..ClusterState::default()
    })
}

/// Returns the server of the peer port: for other nodes, operators, TiKV's clients and the HTTP
/// pages.
fn peer_gate(
    peer: Service,
    pages: axum::Router,
    guard: &Guard,
    runtime: &ClientRuntime,
    max_connections: usize,
    max_memory_bytes: usize,
) -> Gate {
    let admin = AdminService {
        shared: peer.shared.clone(),
        inbox: peer.inbox.clone(),
    };
    let (shared, inbox) = (peer.shared.clone(), peer.inbox.clone());
    let routes = Routes::new(peer.server()).add_service(admin.server());
    let routes = tikv::add_services(routes, &shared, &inbox, &runtime.handle);
    Gate {
        routes: routes.into_axum_router().merge(pages),
        authenticator: shared.look().authenticator.clone(),
        blocks_tikv: guard.blocks_tikv,
        has_only_pages: false,
        max_connections,
        max_memory_bytes: max_memory_bytes / 3 * 2,
        max_buffer_bytes: max_memory_bytes / 3,
        client_runtime: runtime.handle.clone(),
        metrics: Arc::clone(inbox.metrics()),
        lines: LogRateLimiter::default(),
        stalls: inbox.stalls(),
    }
}

/// Returns a future that serves `--metrics-addr` on a thread of its own, because this port needs no
/// password.
fn serve_metrics(
    listener: TcpListener,
    routes: axum::Router,
    inbox: &NodeHandle,
    max_connections: usize,
) -> Result<impl Future<Output = ()> + use<>, RunError> {
    let runtime = ClientRuntime::new(1)?;
    let gate = Gate {
        routes,
        authenticator: Authenticator::default(),
        blocks_tikv: false,
        has_only_pages: true,
        max_connections,
        max_memory_bytes: MONITORING_MEMORY_BYTES,
        // The few connections need no further limit.
        max_buffer_bytes: usize::MAX,
        client_runtime: runtime.handle.clone(),
        metrics: Arc::clone(inbox.metrics()),
        lines: LogRateLimiter::default(),
        // Monitoring is needed most while the node is stuck.
        stalls: tokio::sync::watch::channel(()).1,
    };
    Ok(async move {
        let _runtime = runtime;
        gate.serve(listener).await;
    })
}

fn ended_with(joined: io::Result<Result<Stop, NodeError>>, node: NodeId) -> Result<(), RunError> {
    match joined {
        Ok(Ok(Stop::Asked)) => Ok(()),
        Ok(Ok(Stop::Removed)) => Err(RunError::Removed(node)),
        Ok(Err(NodeError::DataDir(error))) => Err(error.into()),
        Ok(Err(error)) => Err(error.into()),
        Err(error) => Err(RunError::Service(error.to_string())),
    }
}

/// Listens on `addr`, and replaces port 0 by the port that the operating system has chosen. Must be
/// called within a runtime.
fn listen(addr: &mut SocketAddr) -> Result<TcpListener, RunError> {
    resp_server::bind(*addr)
        .and_then(|socket| socket.listen(BACKLOG))
        .and_then(|listener| {
            *addr = listener.local_addr()?;
            Ok(listener)
        })
        .map_err(|source| RunError::Listen {
            addr: *addr,
            source,
        })
}

/// Listens on `--metrics-addr`, if it is set.
fn listen_for_metrics(config: &Config) -> Result<Option<TcpListener>, RunError> {
    match config.metrics_addr {
        Some(addr) if !is_local(addr.ip()) && !config.metrics_public => {
            Err(RunError::MetricsNotLoopback(addr))
        }
        Some(mut addr) => listen(&mut addr).map(Some),
        None => Ok(None),
    }
}

/// Maximum numbers of simultaneous connections, including those that have not sent anything yet.
struct MaxConnections {
    clients: usize,
    /// Connections of other nodes, operators and TiKV's clients.
    peers: usize,
    monitoring: usize,
}

impl MaxConnections {
    /// Raises the limit on open files as far as possible, and returns the numbers of connections
    /// that the limit allows.
    fn allowed() -> Result<Self, RunError> {
        let wanted = Self {
            clients: 10_000,
            peers: 2048,
            monitoring: 128,
        };
        let total = wanted.clients + wanted.peers + wanted.monitoring;
        let Some(fit) = resp_server::raise_open_file_limit(total)? else {
            return Ok(wanted);
        };
        tracing::warn!(
            wanted = total,
            granted = fit,
            "the limit on open files (ulimit -n) allows fewer connections than wanted"
        );
        let peers = wanted.peers.min(fit * 7 / 16);
        let monitoring = wanted.monitoring.min(fit / 16);
        Ok(Self {
            clients: fit - peers - monitoring,
            peers,
            monitoring,
        })
    }
}

fn settings(config: &Config, identity: &Identity) -> Settings {
    let defaults = Settings::new(config.id);
    let segment_bytes = usize::try_from(config.segment_bytes).unwrap_or(usize::MAX);
    Settings {
        raft: defaults.raft.with_election_timeout(config.election_timeout),
        flush_bytes: segment_bytes / 2,
        compact_bytes: segment_bytes,
        keep_bytes: segment_bytes / 4,
        pin_bytes: segment_bytes.saturating_mul(4),
        read_reply_bytes: config.clients.client_memory_bytes() / 2 + (1 << 20),
        memory_limit: config.clients.data_limit(),
        member: Some(member(config, identity)),
        ..defaults
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[tokio::test]
    async fn slow_reads_get_a_limited_number_of_threads() {
        let runtime = ClientRuntime::new(1).unwrap();
        // The pause stands for a slow disk. Without the limit, each read gets its own thread
        // meanwhile.
        let slow_read = || {
            std::thread::sleep(Duration::from_millis(100));
            std::thread::current().id()
        };
        let start = |_| {
            runtime
                .handle
                .spawn(async move { crate::system::run_blocking(slow_read) })
        };
        let mut threads = HashSet::new();
        for read in Vec::from_iter((0..4 * MAX_BLOCKED_READS).map(start)) {
            threads.insert(read.await.unwrap());
        }
        assert!(threads.len() <= MAX_BLOCKED_READS + 1, "{}", threads.len());
    }

    #[tokio::test]
    async fn backlog_holds_300_simultaneous_connections() {
        let listener = listen(&mut "127.0.0.1:0".parse().unwrap()).unwrap();
        let addr = listener.local_addr().unwrap();
        let timeout = Duration::from_millis(900);
        let pipeline: Vec<_> = (0..300)
            .map(|_| std::net::TcpStream::connect_timeout(&addr, timeout).unwrap())
            .collect();
        for _ in pipeline {
            listener.accept().await.unwrap();
        }
    }
}
