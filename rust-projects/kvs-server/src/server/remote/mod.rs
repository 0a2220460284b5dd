//! `kvs-server --store tikv://...`: a server without data of its own. Each command runs in a
//! transaction of a TiKV cluster, so any number of servers can serve the same data.
//!
//! ```text
//!   handler: requests of a connection --> queues: by region and key --> transaction: all waiting commands at one timestamp --> commit
//!                                                                            '--> reader: fetches keys, and remembers them for the locks
//! ```

mod expiry;
mod handler;
mod memory;
mod queues;
mod reader;
mod threads;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use commands::clock::StoreTime;
use commands::{Connections, ExecSize, ServerInfo, keyspace};
use resp_server::prometheus::Counter;
use resp_server::{Clients, REDIS_VERSION};
use storage::{Engine, Limits};
use storage_tikv::{Address, Options, TikvEngine, View};
use tokio::net::TcpSocket;

use super::{Config, ServerError, TASKS_TIMEOUT};
use expiry::Backpressure;
use handler::RemoteHandler;
use memory::LargeReads;
use queues::Queues;

/// Time after which a request to the cluster gives up. It covers an election, and the lifetime of a
/// dead server's locks.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a reply, in bytes.
const MAX_REPLY_BYTES: usize = 64 << 20;
/// Time for which `--store-gc` keeps replaced versions, and the pause between two of its rounds.
const GC_AGE: Duration = Duration::from_secs(600);
/// Age of a transaction above which its locks no longer delay the work on other keys.
const MAX_LOCK_AGE: Duration = Duration::from_millis(500);
/// Size of the changes, locks and replies, in bytes, at which a transaction takes no further task.
const FULL_BYTES: usize = 1 << 20;

/// The state shared by all connections.
struct Server {
    engine: TikvEngine,
    clients: Arc<Clients>,
    clock: Option<fn(u64) -> u64>,
    limits: Limits,
    max_reply_bytes: usize,
    local: commands::LocalState,
    queues: Queues,
    large_reads: LargeReads,
    backpressure: Backpressure,
    /// Held during slow commands that need no transaction, such as CLIENT LIST. They run on the
    /// threads that serve all connections, so only one runs at a time, and other connections
    /// are served after it.
    slow_command: tokio::sync::Mutex<()>,
    /// Number of transactions that were started, including those that only read and those that
    /// were repeated.
    attempts: Counter,
    /// Number of transactions that have ended.
    transactions: Counter,
    unknown_outcomes: Counter,
    expired_keys: Counter,
}

/// Serves the namespace at `address` until SIGTERM or Ctrl-C.
pub(super) fn run(
    config: &Config,
    address: &Address,
    socket: TcpSocket,
) -> Result<(), ServerError> {
    let options = Options {
        timeout: TIMEOUT,
        ..Options::default()
    };
    let engine = TikvEngine::connect_with(address, &options)?;
    if config.collects_garbage {
        let engine = engine.clone();
        spawn_loop(GC_AGE, move || Ok(engine.collect_garbage(GC_AGE)?))?;
    } else {
        tracing::info!(
            "old versions stay in the cluster unless one server runs with --store-gc, or another program collects them"
        );
    }
    let runtime = super::runtime(config.threads).map_err(ServerError::Start)?;
    let served = runtime.block_on(async {
        let stop = resp_server::stop_signal().map_err(ServerError::Start)?;
        let (listener, addr) = super::listen(socket, config.addr, "--addr")?;
        let server =
            Arc::new(Server::new(engine, config, addr.port()).map_err(ServerError::Start)?);
        if server.clock.is_none() {
            expiry::start(&server)?;
        }
        tracing::info!(version = env!("CARGO_PKG_VERSION"), %addr, store = %address, "listening");
        let handler = |client| RemoteHandler::new(client, &server);
        resp_server::serve(
            listener,
            Arc::clone(&server.clients),
            super::ready_ok,
            handler,
            stop,
        )
        .await;
        // Commits of closed connections may still run. Interrupting them would leave locks.
        server.queues.threads.wait_until_done(TASKS_TIMEOUT);
        Ok(())
    });
    runtime.shutdown_timeout(TASKS_TIMEOUT);
    served
}

/// Starts a thread that repeats `work` after each `pause`, until the process ends. Logs the first
/// of several failures in a row. After a failure, the pause starts at [`TIMEOUT`] and doubles, but
/// never exceeds `pause`.
fn spawn_loop(
    pause: Duration,
    mut work: impl FnMut() -> commands::Result<()> + Send + 'static,
) -> Result<(), ServerError> {
    let repeat = move || {
        let mut retry_pause = None;
        loop {
            let result = work();
            if let (Err(error), None) = (&result, retry_pause) {
                tracing::warn!(%error, "cannot remove expired keys or old versions from the cluster");
            }
            let doubled = retry_pause.map_or(TIMEOUT, |last: Duration| 2 * last);
            retry_pause = result.is_err().then(|| doubled.min(pause));
            std::thread::sleep(retry_pause.unwrap_or(pause));
        }
    };
    std::thread::Builder::new()
        .spawn(repeat)
        .map(drop)
        .map_err(ServerError::Start)
}

impl Server {
    fn new(engine: TikvEngine, config: &Config, port: u16) -> std::io::Result<Self> {
        let (limits, test) = (engine.limits(), config.store_test);
        // The chunks of a value are separate records, so only the size of a transaction limits the
        // value.
        let value_bytes = config.max_value_bytes.min(limits.batch_bytes / 8 * 7);
        let clients = Arc::new(Clients::new(config.for_connections(port), Arc::default()));
        let budget_bytes = config.clients.client_memory_bytes();
        Ok(Self {
            engine,
            clock: test.map(|test| test.clock),
            large_reads: LargeReads::new(budget_bytes, Arc::clone(&clients)),
            clients,
            backpressure: Backpressure::default(),
            limits: Limits {
                value_bytes: value_bytes + keyspace::VALUE_OVERHEAD_BYTES,
                batch_bytes: test.map_or(limits.batch_bytes, |test| test.batch_bytes),
                ..limits
            },
            max_reply_bytes: test.map_or(config.max_message_bytes().min(MAX_REPLY_BYTES), |test| {
                test.reply_bytes
            }),
            local: commands::LocalState::default(),
            queues: Queues::new(memory::start_threads(budget_bytes)?),
            slow_command: tokio::sync::Mutex::default(),
            attempts: Counter::default(),
            transactions: Counter::default(),
            unknown_outcomes: Counter::default(),
            expired_keys: Counter::default(),
        })
    }

    fn exec_size(&self) -> ExecSize {
        ExecSize::new(self.max_reply_bytes, self.limits.batch_bytes)
    }

    /// Returns the time of a transaction that reads `view`. It is the cluster's time, so all
    /// servers agree on which keys have expired.
    fn time_of(&self, view: &View) -> StoreTime {
        let timestamp = view.timestamp();
        match self.clock {
            Some(clock) => StoreTime::at(clock(timestamp.0)),
            None => StoreTime {
                steady_ms: timestamp.physical_ms(),
                offset_ms: view.unix_offset_ms(),
            },
        }
    }
}

/// The server as one request sees it.
struct Host<'a> {
    server: &'a Server,
    /// True if the request has waited for too long (see [`resp_server::overload`]).
    is_late: bool,
}

impl ServerInfo for Host<'_> {
    fn is_overloaded(&self) -> bool {
        self.is_late
    }

    fn connections(&self) -> &dyn Connections {
        &*self.server.clients
    }

    fn start_backup(&self) -> resp::Reply {
        resp::Reply::error("ERR this server has no data of its own: use `kvs-admin copy`")
    }

    fn info(&self, sections: &[String]) -> String {
        let server = self.server;
        let mut info = server.clients.info(sections);
        info.set("Server", "kvs_server_version", env!("CARGO_PKG_VERSION"));
        info.set("Server", "engine", server.engine.kind());
        info.set("Server", "store", server.engine.address());
        info.set("Stats", "expired_keys", server.expired_keys.get());
        info.set("Stats", "store_transactions", server.transactions.get());
        info.set("Stats", "store_attempts", server.attempts.get());
        info.set(
            "Stats",
            "store_unknown_outcomes",
            server.unknown_outcomes.get(),
        );
        info.set("Replication", "connected_slaves", 0);
        info.into_text()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.server.clients.parameters()
    }

    fn version(&self) -> &'static str {
        REDIS_VERSION
    }
}
