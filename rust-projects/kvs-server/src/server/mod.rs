//! The server: accepts connections, serves clients, and syncs all data to the disk when it stops.
//!
//! [`resp_server`] serves the connections, `executor` executes the requests one after another, and
//! `committer` makes them durable in groups. After SIGTERM or Ctrl-C, each connection finishes its
//! current requests. Then the engine commits, syncs and closes.

mod backup;
mod clock;
mod committer;
mod config;
mod damage;
mod executor;
mod handler;
mod host;
mod http;
mod open;
mod pending;
#[cfg(feature = "tikv")]
mod remote;
#[cfg(test)]
mod tests;

use std::future::{Future, Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use resp_server::Clients;
use storage::EngineKind;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::time;

pub use config::{Args, Config, ConfigError, DEFAULT_ADDR, StoreTest, Sync};

use committer::Committer;
use executor::Executor;
use handler::ClientHandler;
use host::ServerHost;

/// Maximum time for which the server waits for background tasks to end, after all connections are
/// closed.
const TASKS_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of connections that the operating system queues until they are accepted.
const BACKLOG: u32 = 1024;
/// Interval between removals of expired keys.
const EXPIRE_PERIOD: Duration = Duration::from_millis(100);
/// Maximum number of expired entries removed under one lock.
const EXPIRE_SLICE: usize = 128;
/// Maximum time for which the removal of expired keys keeps its thread.
const EXPIRE_TURN: Duration = Duration::from_millis(50);

/// Reasons why a server can't start or stops with an error.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The engine can't be opened or closed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The data directory belongs to a node of a cluster.
    #[error(
        "{} belongs to a node of a cluster: start it with kvs-node, or pass another --data-dir", .0.display()
    )]
    NodeDirectory(std::path::PathBuf),
    /// The options or the data directory need a Cargo feature that this build does not have.
    #[error(
        "this kvs-server was built without the engine `{0}`: build it with `cargo build --release -p kvs-server --features {0}`"
    )]
    MissingFeature(EngineKind),
    /// The limit on open files is too low.
    #[error(transparent)]
    OpenFiles(#[from] resp_server::OpenFileLimitError),
    /// A memory limit is set, but the engine does not know the size of its data.
    #[error(
        "--max-memory does not work with the engine `{0}`: remove the option, or use the engine `kvs`"
    )]
    MemoryLimit(EngineKind),
    /// The stored keys can't be read.
    #[error(transparent)]
    Data(#[from] commands::Error),
    /// The server can't listen on the address.
    #[error("cannot listen on {addr}: {source}; choose another address with {option}")]
    Listen {
        /// The option that sets the address.
        option: &'static str,
        /// The address on which the server can't listen.
        addr: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The operating system can't provide a thread, a timer or a signal handler.
    #[error("the server cannot start: {0}")]
    Start(io::Error),
    /// Some changes could not be made durable when the server stopped.
    #[error("{0}")]
    NotSynced(String),
}

/// State shared by all connections.
struct Shared {
    executor: Executor,
    queue: resp_server::overload::Queue,
    committer: Arc<Committer>,
    host: ServerHost,
}

/// Runs a server until SIGTERM or Ctrl-C.
///
/// # Errors
/// [`ServerError`] if the server can't start, or can't make all data durable when it stops.
pub fn run(config: Config) -> Result<(), ServerError> {
    if config.store.is_some() && !cfg!(feature = "tikv") {
        return Err(ServerError::MissingFeature(EngineKind::Tikv));
    }
    if config.engine == Some(EngineKind::Fjall) && !cfg!(feature = "fjall") {
        return Err(ServerError::MissingFeature(EngineKind::Fjall));
    }
    #[cfg(feature = "tikv")]
    if let Some(address) = config.store.clone() {
        let config = fit_resources(config)?;
        return remote::run(&config, &address, bind(config.addr, "--addr")?);
    }
    let has_files = config.engine != Some(EngineKind::Memory);
    if has_files && storage::belongs_to_node(&config.data_dir) {
        return Err(ServerError::NodeDirectory(config.data_dir));
    }
    let config = fit_resources(config)?;
    storage::file::RealFs.wait_until_unlocked(&config.data_dir, || {
        tracing::info!("waiting for another process to release the data directory");
    });
    // Bind first, so that an address that is already in use is reported before the data directory
    // is changed. Clients are accepted once the data is open.
    let socket = bind(config.addr, "--addr")?;
    let metrics = config.metrics_addr.map(|addr| bind(addr, "--metrics-addr"));
    let metrics = metrics.transpose()?;
    let opened = open::open(config.engine, &config.data_dir, config.sync)?;
    let engine = Arc::clone(&opened.engine);
    if config.clients.data_limit().is_some() && engine.kind() != EngineKind::Kvs {
        return Err(ServerError::MemoryLimit(engine.kind()));
    }
    let (committer, thread) = Committer::start(Arc::clone(&engine)).map_err(ServerError::Start)?;
    let served = runtime(config.threads)
        .map_err(ServerError::Start)
        .and_then(|runtime| {
            let served = runtime.block_on(serve(socket, metrics, config, opened, &committer));
            // End the tasks that did not finish in time. None of them uses the engine any more.
            runtime.shutdown_timeout(TASKS_TIMEOUT);
            served
        });
    committer.stop(thread);
    let synced = committer.sync();
    drop(committer);
    drop(engine);
    served?;
    synced.map_err(|unknown| ServerError::NotSynced(unknown.to_string()))?;
    tracing::info!("the server has stopped");
    Ok(())
}

fn fit_resources(mut config: Config) -> Result<Config, ServerError> {
    if let Some(fit) = resp_server::raise_open_file_limit(config.max_connections)? {
        tracing::warn!(
            wanted = config.max_connections,
            granted = fit,
            "the limit on open files (ulimit -n) allows fewer connections than wanted"
        );
        config.max_connections = fit;
    }
    Ok(config)
}

fn runtime(threads: usize) -> io::Result<Runtime> {
    if threads == 1 {
        Builder::new_current_thread().enable_all().build()
    } else {
        Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()
    }
}

async fn serve(
    socket: TcpSocket,
    metrics: Option<TcpSocket>,
    config: Config,
    opened: open::OpenEngine,
    committer: &Arc<Committer>,
) -> Result<(), ServerError> {
    let stop = resp_server::stop_signal().map_err(ServerError::Start)?;
    let (listener, addr) = listen(socket, config.addr, "--addr")?;
    let shared = share(config, opened, committer, addr)?;
    if let Some((socket, addr)) = metrics.zip(shared.host.config.metrics_addr) {
        let (listener, addr) = listen(socket, addr, "--metrics-addr")?;
        tracing::info!("serving metrics at http://{addr}/metrics");
        tokio::spawn(http::serve(
            listener,
            config::is_loopback(addr),
            Arc::clone(&shared),
        ));
    }
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        %addr,
        engine = %shared.host.engine.kind(),
        data_dir = %shared.host.config.data_dir.display(),
        sync = config::sync_name(shared.host.engine.sync_policy()),
        "listening"
    );
    tokio::spawn(Arc::clone(committer).relay());
    let expiry = tokio::spawn(expire(Arc::clone(&shared)));
    serve_clients(&shared, listener, stop).await;
    expiry.abort();
    shared.executor.pipeline().time().save();
    Ok(())
}

/// Serves clients until `stop` completes and all connections are closed.
async fn serve_clients(
    shared: &Arc<Shared>,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) {
    let clients = Arc::clone(&shared.host.clients);
    let handler = |client| ClientHandler::new(client, shared);
    resp_server::serve(listener, clients, ready_ok, handler, stop).await;
}

/// Completes the handshake at once, because plain TCP has none.
fn ready_ok(socket: TcpStream, _: &Arc<resp_server::Client>) -> Ready<io::Result<TcpStream>> {
    ready(Ok(socket))
}

/// Binds `addr`. Clients can't connect before [`listen`].
fn bind(addr: SocketAddr, option: &'static str) -> Result<TcpSocket, ServerError> {
    resp_server::bind(addr).map_err(|source| ServerError::Listen {
        option,
        addr,
        source,
    })
}

/// Accepts connections from now on. Returns the listener and its address, which contains the port
/// chosen by the system.
fn listen(
    socket: TcpSocket,
    addr: SocketAddr,
    option: &'static str,
) -> Result<(TcpListener, SocketAddr), ServerError> {
    let listening = || {
        let listener = socket.listen(BACKLOG)?;
        let addr = listener.local_addr()?;
        Ok((listener, addr))
    };
    listening().map_err(|source| ServerError::Listen {
        option,
        addr,
        source,
    })
}

fn share(
    config: Config,
    opened: open::OpenEngine,
    committer: &Arc<Committer>,
    addr: SocketAddr,
) -> commands::Result<Arc<Shared>> {
    let clients = Clients::new(config.for_connections(addr.port()), Arc::default());
    let executor = Executor::new(Arc::clone(&opened.engine), Arc::clone(committer), &config)?;
    let clock = executor.clock();
    let evicted_keys = Arc::clone(&executor.evicted_keys);
    let expired_keys = Arc::clone(&executor.expired_keys);
    Ok(Arc::new(Shared {
        executor,
        queue: resp_server::overload::Queue::default(),
        committer: Arc::clone(committer),
        host: ServerHost {
            backups: backup::Backups::new(opened.checkpoint, &config.data_dir),
            clock,
            config,
            clients: Arc::new(clients),
            engine: opened.engine,
            engine_stats: opened.stats,
            committer: Arc::clone(committer),
            expired_keys,
            evicted_keys,
        },
    }))
}

/// Removes some expired keys, and updates the clock. Returns whether there may be more expired
/// keys, and the number of removed keys.
fn expire_slice(shared: &Shared) -> commands::Result<(bool, usize)> {
    let mut pipeline = shared.executor.pipeline();
    let swept = pipeline.expire(EXPIRE_SLICE);
    if !matches!(swept, Ok((true, _))) {
        pipeline.time().follow_wall_clock();
    }
    pipeline.time().save();
    swept
}

/// Removes expired keys in small steps. On a busy server, takes twice as much time as the other
/// tasks, up to [`EXPIRE_TURN`] at once.
async fn expire(shared: Arc<Shared>) {
    let mut ticks = time::interval(EXPIRE_PERIOD);
    ticks.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
    let mut is_failing = false;
    loop {
        let mut turn_ends = ticks.tick().await;
        loop {
            match expire_slice(&shared) {
                Ok((more, _)) => {
                    is_failing = false;
                    shared.committer.request_commit();
                    if !more {
                        break;
                    }
                }
                Err(error) => {
                    if !is_failing {
                        tracing::warn!(%error, "cannot remove expired keys");
                    }
                    is_failing = true;
                    break;
                }
            }
            let now = time::Instant::now();
            if now >= turn_ends {
                tokio::task::yield_now().await;
                turn_ends = time::Instant::now() + (2 * now.elapsed()).min(EXPIRE_TURN);
            }
        }
    }
}
