//! Decides which services each port of a node has, and starts them.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use redis_replica::Answer;
use replica::AdminCommand;
use resp_server::Server;
use rustix::process::{Resource, getrlimit};
use storage::pool::MemoryPool;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::service::Routes;

use super::error::RunError;
use crate::auth::handshake::LogRateLimiter;
use crate::auth::tls::is_local;
use crate::config::Config;
use crate::node::cluster_state::Shared;
use crate::node::peers::Service;
use crate::node::request_queue::NodeHandle;
use crate::services::admin::AdminService;
use crate::services::{http, redis, tikv};
use crate::transport::addresses::{ListenError, Listeners, bind};
use crate::transport::client_memory::Budget;
use crate::transport::listener::{Port, TikvServices};

/// Maximum number of connections of nodes, operators and TiKV clients, if `ulimit -n` allows it.
const MAX_CONNECTIONS: usize = 2048;
/// Client memory for each of these connections, in bytes. One takes less than half of this.
const CONNECTION_SHARE_BYTES: usize = 128 << 10;
/// Time for which a stopping node still accepts connections after it has handed over leadership.
/// A client may have been given its address just before.
const LAME_DUCK_PERIOD: Duration = Duration::from_millis(250);
/// Maximum time for the handover, in election timeouts: one for the transfer, one for the election.
const HANDOVER_TIMEOUTS: u32 = 2;

/// The tasks that serve the ports of a node. They are aborted when `tasks` is dropped.
pub(super) struct Services {
    pub(super) tasks: JoinSet<()>,
    shared: Shared,
    inbox: NodeHandle,
    /// Ends the task of the Redis service.
    stop_redis: Arc<Notify>,
}

impl Services {
    pub(super) fn new(shared: Shared, inbox: NodeHandle) -> Self {
        Self {
            tasks: JoinSet::new(),
            shared,
            inbox,
            stop_redis: Arc::default(),
        }
    }

    /// Reloads the certificates for other nodes, and reports when they expire.
    pub(super) fn watch_certificates(&mut self, config: &Config) {
        if let Some(path) = config.access.tls.tls_cert.clone() {
            let credentials = self.shared.read().authenticator.credentials.clone();
            let stats = Arc::clone(&self.inbox.metrics().clients);
            self.tasks.spawn(credentials.watch());
            self.tasks
                .spawn(stats.watch_certificate("--tls-cert", path));
        }
    }

    /// Serves `--addr`, and stores the default of `--advertise-addr` in `config`. Returns the
    /// addresses for the log.
    pub(super) fn serve_redis(
        &mut self,
        config: &mut Config,
    ) -> Result<(String, Arc<MemoryPool>), RunError> {
        let mut options = config.clients.clone();
        options.is_sentinel = true;
        let redis_bytes = options.client_memory_bytes() - tikv_memory_bytes(config);
        options.max_client_memory_mib = Some((redis_bytes >> 20) as u32);
        let stats = Arc::clone(&self.inbox.metrics().clients);
        let server = Server::bind(&options, redis::limits(), stats, max_connections(config))?;
        if config.advertise_addr.is_none() {
            config.advertise_addr = server.tcp_addr().map(|addr| addr.to_string());
        }

        // The engine may load its index before the service's task runs.
        let clients = self.inbox.redis_clients();
        let settings = clients
            .get_or_init(|| Arc::clone(server.clients()))
            .settings();
        settings.replicate();
        let memory = Arc::clone(settings.memory());

        let addresses = server.addresses();
        self.tasks.spawn(redis::serve(
            server,
            self.shared.clone(),
            self.inbox.clone(),
            config.election_timeout,
            Arc::clone(&self.stop_redis).notified_owned(),
        ));
        Ok((addresses, memory))
    }

    /// Hands over leadership, and then drains the Redis connections, so that their clients find the
    /// new leader at once. The replica must keep running meanwhile: a stopping one refuses
    /// requests, and client libraries do not retry after an error reply.
    pub(super) async fn drain(&mut self, election_timeout: Duration) {
        // A follower refuses the transfer, and so does a leader without a successor.
        let transfer = self.inbox.admin_command(AdminCommand::Transfer(None));
        let answer = timeout(HANDOVER_TIMEOUTS * election_timeout, transfer).await;
        if matches!(answer, Ok(Answer::Done(_))) {
            sleep(LAME_DUCK_PERIOD).await;
        }

        // The other tasks end only if they fail.
        self.stop_redis.notify_one();
        self.tasks.join_next().await;
    }

    /// Serves `--metrics-addr`, if it is set.
    pub(super) fn serve_metrics(&mut self, config: &Config) -> Result<(), RunError> {
        let Some(addr) = config.metrics_addr else {
            return Ok(());
        };
        if !is_local(addr.ip()) && !config.metrics_public {
            return Err(RunError::MetricsNotLoopback(addr));
        }

        let (listener, addr) = bind(addr).map_err(|error| ListenError::Io(addr, error))?;
        tracing::info!("status page and metrics: http://{addr}/");

        let shared = self.shared.clone();
        let inbox = self.inbox.clone();
        let monitor = http::Monitor::new(shared, inbox, config.peers(), config.election_timeout);
        self.tasks
            .spawn(service::http::serve(listener, Arc::new(monitor)));
        Ok(())
    }

    /// Serves `--peer-addr` and `--tikv-addr`. Requests of TiKV clients run on `runtime`.
    pub(super) fn serve_grpc(
        &mut self,
        config: &Config,
        listeners: Listeners,
        peer: Service,
        runtime: &Handle,
    ) {
        let admin = AdminService {
            shared: self.shared.clone(),
            inbox: self.inbox.clone(),
            data_dir: config.data_dir.clone(),
            states: peer.states.clone(),
        };
        let members = Routes::new(peer.server()).add_service(admin.server());

        let tikv = self.tikv_services(config, runtime);
        let only_members = Err("this port is for nodes: TiKV clients need the node's --tikv-addr");
        let is_loopback = listeners
            .peer
            .local_addr()
            .is_ok_and(|addr| is_local(addr.ip()));
        let max = max_connections(config);
        let (tikv, max) = match listeners.tikv {
            Some(listener) => {
                let why = "this port is for TiKV clients: pass the node's --peer-addr";
                let refuse = async move || Status::permission_denied(why).into_http::<Body>();
                self.serve_port(listener, Router::new().fallback(refuse), tikv, max / 2);
                (only_members, max / 2)
            }
            // Only programs of this machine can take connections from the members here.
            None if is_loopback => (tikv, max),
            None => (only_members, max),
        };
        self.serve_port(listeners.peer, members.into_axum_router(), tikv, max);
    }

    /// Starts the services for TiKV clients. Returns the message for these clients instead if they
    /// would bypass the authentication of Redis clients.
    fn tikv_services(
        &self,
        config: &Config,
        runtime: &Handle,
    ) -> Result<TikvServices, &'static str> {
        // The background tasks must run in any case, because other nodes may serve TiKV clients.
        let routes = tikv::add_services(Routes::default(), &self.shared, &self.inbox, runtime);
        let is_allowed =
            config.access.tls.tls_cert.is_some() || config.access.tikv_without_password;
        if config.clients.authenticates_clients() && !is_allowed {
            let why = "this node has a password, and TiKV clients cannot send one: to serve them, start the nodes with certificates (--tls-cert), or with --tikv-without-password";
            tracing::info!("{why}");
            return Err(why);
        }

        Ok(TikvServices {
            routes: routes.into_axum_router(),
            budget: Budget::new(tikv_memory_bytes(config)),
            runtime: runtime.clone(),
            stalls: self.inbox.stalls(),
        })
    }

    fn serve_port(
        &mut self,
        listener: TcpListener,
        members: Router,
        tikv: Result<TikvServices, &'static str>,
        max_connections: usize,
    ) {
        let port = Port {
            authenticator: self.shared.read().authenticator.clone(),
            members,
            tikv,
            max_connections,
            metrics: Arc::clone(self.inbox.metrics()),
            log_limiter: LogRateLimiter::default(),
        };
        self.tasks.spawn(port.serve(listener));
    }
}

/// Returns the part of `--max-client-memory-mib` that only TiKV clients use.
fn tikv_memory_bytes(config: &Config) -> usize {
    config.clients.client_memory_bytes() / 8 * 3
}

/// Returns the maximum number of connections to `--peer-addr` and `--tikv-addr` together.
fn max_connections(config: &Config) -> usize {
    let open_files = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let covered = config.clients.client_memory_bytes() / CONNECTION_SHARE_BYTES;
    (open_files / 10).min(covered.min(MAX_CONNECTIONS) as u64) as usize
}
