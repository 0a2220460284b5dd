//! Starts a node: its data directory, its replica and its services.

mod error;
mod ports;

use std::io;
use std::num::NonZero;
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use replica::{Settings, StateMachineError, Stop};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::auth::access::AccessError;
use crate::auth::authentication::Authenticator;
use crate::auth::token::Token;
use crate::bootstrap::BootstrapError;
use crate::bootstrap::join::{bootstrap_or_join, member, record_conflict};
use crate::config::{CommonSettings, Config};
use crate::data_dir::DataDirError;
use crate::data_dir::identity::{Claim, Identity};
use crate::data_dir::marker::Marker;
use crate::data_dir::open::open_states;
use crate::node::cluster_state::{ClusterState, Shared};
use crate::node::peers::{Service, report_untrusted};
use crate::node::request_queue::NodeHandle;
use crate::node::signer::serve_committee;
use crate::node::signing_key::Signer;
use crate::node::supervisor::Supervisor;
use crate::node::thread::NodeError;
use crate::services::tikv;
use crate::system::on_new_thread;
use crate::transport::addresses::Listeners;
use ports::Services;

pub use error::RunError;
pub(crate) use error::{FAILURE, MISUSE};

/// Maximum number of TiKV reads that wait for the disk or take long. Each has a thread, an open
/// file, and a buffer outside of the memory budget. Long reads must leave some threads free,
/// because no request is served while all threads are blocked.
const MAX_BLOCKED_READS: usize = tikv::LONG_READ_THREADS + 16;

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

/// The runtime for TiKV clients. Their requests can keep threads busy for longer than an election
/// timeout, and must not delay the messages between nodes.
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

/// Runs a node until `stop` completes or the node fails. Before it stops, it hands over leadership
/// and drains its Redis connections.
///
/// # Errors
/// [`RunError`].
pub async fn run(mut config: Config, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    let mut stop = pin!(stop);
    let authenticator = authenticator(&config)?;
    storage::file::RealFs.wait_until_unlocked(&config.data_dir, || {
        tracing::info!("waiting for another process to release the data directory");
    });

    let shared = initial_state(&config, &authenticator);
    let (inbox, incoming) = NodeHandle::within(config.clients.client_memory_bytes());
    let tikv = ClientRuntime::new(worker_threads())?;
    let mut services = Services::new(shared.clone(), inbox.clone());

    // Health checks and Redis clients get answers while the node waits for DNS or loads its data.
    services.watch_certificates(&config);
    let (addr, memory) = services.serve_redis(&mut config)?;
    services.serve_metrics(&config)?;
    let listeners = tokio::select! {
        () = &mut stop => return Ok(()),
        listeners = Listeners::open(&mut config, &authenticator.credentials) => listeners?,
    };

    let (claim, identity) = Claim::new(&config)?;
    shared.set_identity(&identity);
    let starts_alone =
        identity.cluster.is_none() && config.peers().is_empty() && config.join.is_none();
    let states = Arc::new(OnceLock::new());
    let peer = Service::new(shared.clone(), inbox.clone(), &states);
    services.serve_grpc(&config, listeners, peer, &tikv.handle);
    tracing::info!(id = config.id, %addr, peer_addr = %config.peer_addr, tikv_addr = config.tikv_addr, "listening");

    let member = tokio::select! {
            () = &mut stop => return Ok(()),
            member = bootstrap_or_join(&config, identity, &authenticator) => member,
    };
    if member.as_ref().is_err_and(BootstrapError::left_no_trace) {
        claim.undo();
    }
    let (identity, token) = member?;
    shared.settle(&identity, &token);
    if let Some(evidence) = Marker::Untrusted.read(&config.data_dir)? {
        return Err(untrusted(&shared, &config, evidence).await);
    }

    let opened = open_states(
        inbox.timed_files(),
        &config.data_dir,
        config.engine_options(&memory),
    );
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
    supervisor.spawn_watchers(&mut services.tasks);
    let joined = on_new_thread(|| supervisor.run());
    let mut ended = pin!(async { ended_with(joined.await, &shared, &config).await });
    let committee = serve_committee(shared.clone(), inbox.clone());
    services.tasks.spawn(committee);

    // The services keep running until the node has handed over leadership.
    let failed = tokio::select! {
        () = stop => None,
        served = services.tasks.join_next() => Some(RunError::Service(format!("{served:?}"))),
        () = shared.until(|view| view.is_expected_elsewhere), if starts_alone => Some(record_conflict(&config.data_dir).into()),
        ended = &mut ended => return ended,
    };

    if failed.is_none() {
        services.drain(config.election_timeout).await;
    }
    inbox.stop();
    let ended = ended.await;
    services.tasks.shutdown().await;
    ended.and(failed.map_or(Ok(()), Err))
}

/// Checks the addresses of other nodes, and reads the certificates and tokens that the options
/// name.
fn authenticator(config: &Config) -> Result<Authenticator, RunError> {
    let credentials = config.access.tls.read().map_err(AccessError::from)?;
    let peers = config.peers.iter().map(|(_, address)| address);
    for address in peers.chain(&config.join).chain(&config.advertise_peer_addr) {
        credentials
            .check_address(address)
            .map_err(AccessError::from)?;
    }

    let authenticator = Authenticator::new(credentials);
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

fn initial_state(config: &Config, authenticator: &Authenticator) -> Shared {
    Shared::new(ClusterState {
        founders: config.peers().into_keys().chain([config.id]).collect(),
        authenticator: authenticator.clone(),
        settings: CommonSettings::of(config),
        splits: config.tikv.splits(),
        imitation: config.tikv.imitate_tikv.clone(),
        signer: Arc::new(Signer::new(&config.data_dir)),
        ..ClusterState::default()
    })
}

/// Returns the result of the run, given that of the node's thread.
async fn ended_with(
    joined: io::Result<Result<Stop, NodeError>>,
    shared: &Shared,
    config: &Config,
) -> Result<(), RunError> {
    match joined {
        Ok(Ok(Stop::Asked)) => Ok(()),
        Ok(Ok(Stop::Removed)) => Err(RunError::Removed(config.id)),
        Ok(Err(NodeError::StateMachine(StateMachineError::Untrusted(evidence)))) => {
            Marker::Untrusted.write(&config.data_dir, &format!("{evidence}\n"));
            Err(untrusted(shared, config, evidence.to_string()).await)
        }
        Ok(Err(NodeError::DataDir(error))) => Err(error.into()),
        Ok(Err(error)) => Err(error.into()),
        Err(error) => Err(RunError::Service(error.to_string())),
    }
}

/// Tells the other members that this node cannot be trusted, and returns the error that stops it.
async fn untrusted(shared: &Shared, config: &Config, mut evidence: String) -> RunError {
    // The disk was too full to store it.
    if evidence.is_empty() {
        evidence = "the log of an earlier run gives the reason".to_owned();
    }

    report_untrusted(shared, config, &evidence).await;
    RunError::Untrusted {
        node: config.id,
        dir: config.data_dir.clone(),
        evidence,
    }
}

fn settings(config: &Config, identity: &Identity) -> Settings {
    let defaults = Settings::new(config.id);
    let segment_bytes = usize::try_from(config.log_bytes()).unwrap_or(usize::MAX);
    Settings {
        raft: defaults.raft.with_election_timeout(config.election_timeout),
        flush_bytes: segment_bytes / 2,
        compact_bytes: segment_bytes,
        keep_bytes: segment_bytes / 4,
        pin_bytes: segment_bytes.saturating_mul(4),
        read_value: redis_replica::attested_value,
        member: Some(member(config, identity)),
        ..defaults
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::time::Duration;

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
        let (listener, addr) =
            crate::transport::addresses::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let timeout = Duration::from_millis(900);
        let pipeline: Vec<_> = (0..300)
            .map(|_| std::net::TcpStream::connect_timeout(&addr, timeout).unwrap())
            .collect();
        for _ in pipeline {
            listener.accept().await.unwrap();
        }
    }
}
