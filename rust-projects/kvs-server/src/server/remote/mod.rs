//! `kvs-server --store tikv://...`: a server without data of its own. Each command runs in a
//! transaction of a TiKV cluster, so any number of servers can serve the same data.
//!
//! ```text
//!   backend: requests of a connection
//!     --> scheduler: groups them by region and key
//!     --> transaction: commits a group, and retries it after a conflict
//!     --> execution: runs its requests at one timestamp, speculatively
//!     --> reader: fetches or guesses keys, and remembers them for the locks
//! ```
//!
//! `awaited` polls the keys of blocking commands, and `relay` the messages for subscribers.

mod awaited;
mod backend;
mod execution;
mod maintenance;
mod monitoring;
mod reader;
mod relay;
mod scanned;
mod scheduler;
mod transaction;

use std::sync::Arc;
use std::time::{Duration, Instant};

use commands::clock::StoreTime;
use commands::{LocalState, keyspace};
use executor::{Budget, RunningScripts};
use maintenance::Garbage;
use monitoring::Metrics;
use parking_lot::Mutex;
use relay::Relay;
use resp_server::{Client, Clients, ServerInfo};
use scheduler::Scheduler;
use storage::{Engine, Limits};
use storage_tikv::{Address, Options, TikvEngine, View, WaitLimits};

use super::{Config, Data, ServerError};
use backend::RemoteBackend;

/// Maximum size of a reply, in bytes.
const MAX_REPLY_BYTES: usize = 64 << 20;
/// Number of records within which a command stays if it has the choice, like a large deletion or
/// XREADGROUP without COUNT. A larger transaction is allowed, but slow, and likely to conflict.
const COMMAND_KEYS: usize = 16_384;
/// Approximate memory for the fetched values and the script of one transaction, in bytes.
const TRANSACTION_BYTES: usize = 32 << 20;
/// Time for which `--store-gc` keeps replaced versions, and the pause between two of its rounds.
const GC_AGE: Duration = Duration::from_secs(600);
/// Pause between two reads that look for the changes and the messages of other servers.
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// Time for which a lock or a failing region may delay the work on other keys.
const SHORT_WAITS: WaitLimits = WaitLimits {
    lock: Duration::from_millis(500),
    region: Duration::from_millis(500),
};
/// Pause between two attempts to reach a cluster that is starting.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);

/// The state shared by all connections.
pub(super) struct Store {
    engine: TikvEngine,
    clients: Arc<Clients>,
    clock: Option<fn(u64) -> u64>,
    budget: Budget,
    timeout: Duration,
    local: LocalState,
    running_scripts: RunningScripts,
    scheduler: Mutex<Scheduler>,
    relay: Relay,
    garbage: Garbage,
    metrics: Arc<Metrics>,
}

impl Data for Store {
    type Backend = RemoteBackend;
    type Pages = Self;

    fn open(config: &Config, clients: &Arc<Clients>) -> Result<Arc<Self>, ServerError> {
        let address = config.store.as_ref().expect("the server has --store");
        clients.settings().forbid_memory_limit();
        clients.settings().replicate();

        let engine = connect(address, config.store_timeout)?;
        let metrics = Arc::new(Metrics::default());
        let observer = Arc::clone(&metrics);
        engine.observe_requests(move |peer, duration| observer.observe_request(peer, duration));
        keyspace::namespace::claim(&engine)?;
        clients.copy_gate().load(&engine);

        let max_running = (config.clients.client_memory_bytes() / TRANSACTION_BYTES).clamp(8, 128);
        let local = LocalState::default().within(clients.settings().memory());
        local.set_host(clients);
        let store = Arc::new(Self {
            relay: Relay::start(engine.clone(), Arc::clone(clients)).map_err(ServerError::Start)?,
            budget: budget(config, engine.limits()),
            engine,
            clients: Arc::clone(clients),
            clock: config.store_test.map(|test| test.clock),
            timeout: config.store_timeout,
            local,
            running_scripts: RunningScripts::default(),
            scheduler: Mutex::new(Scheduler::new(max_running)),
            garbage: Garbage::default(),
            metrics,
        });

        if config.collects_garbage {
            store.engine.check_collector()?;
            maintenance::start_gc(&store).map_err(ServerError::Start)?;
        } else {
            tracing::info!(
                "old versions stay in the cluster unless a server runs with --store-gc, or another program collects them"
            );
        }
        maintenance::start_polling(&store).map_err(ServerError::Start)?;
        if store.clock.is_none() {
            maintenance::start_expiry(&store).map_err(ServerError::Start)?;
        }
        Ok(store)
    }

    fn start(self: &Arc<Self>, addr: &str) -> Arc<Self> {
        let store = self.engine.address();
        tracing::info!(version = env!("CARGO_PKG_VERSION"), %addr, %store, "listening");
        Arc::clone(self)
    }

    fn backend(self: &Arc<Self>, _: Arc<Client>) -> RemoteBackend {
        RemoteBackend::new(Arc::clone(self))
    }

    fn running_scripts(&self) -> &RunningScripts {
        &self.running_scripts
    }

    /// Transactions are blocking tasks, so the runtime has already waited for their primary keys.
    fn close(&self) -> Result<(), ServerError> {
        self.engine.finish_commits();
        Ok(())
    }
}

impl Store {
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

/// Connects to the cluster. Waits up to `timeout` if it is still starting.
fn connect(address: &Address, timeout: Duration) -> storage::Result<TikvEngine> {
    let options = Options {
        timeout,
        ..Options::default()
    };

    let began = Instant::now();
    let mut has_waited = false;
    loop {
        match TikvEngine::connect_with(address, &options) {
            Err(error @ storage::Error::Unreachable { .. }) if began.elapsed() < timeout => {
                if !has_waited {
                    has_waited = true;
                    tracing::warn!(%error, "waiting up to {timeout:?} for the cluster");
                }
                std::thread::sleep(CONNECT_PAUSE);
            }
            result => return result,
        }
    }
}

fn budget(config: &Config, limits: Limits) -> Budget {
    // The chunks of a value are separate records, so only the size of a transaction limits the
    // value.
    let value_bytes = config.max_value_bytes.min(limits.batch_bytes / 8 * 7);
    let reply_bytes = config.max_message_bytes().min(MAX_REPLY_BYTES);
    let test = config.store_test;

    Budget {
        limits: Limits {
            value_bytes: value_bytes + keyspace::VALUE_OVERHEAD_BYTES,
            batch_bytes: test.map_or(limits.batch_bytes, |test| test.batch_bytes),
            batch_keys: COMMAND_KEYS,
            ..limits
        },
        reply_bytes: test.map_or(reply_bytes, |test| test.reply_bytes),
        read_time: Some(config.store_timeout),
        advice: if test.is_none() {
            " (--store-timeout raises the limit on time; the sizes are fixed with --store)"
        } else {
            ""
        },
        ..Budget::default()
    }
}

impl ServerInfo for Store {
    fn clients(&self) -> &Clients {
        &self.clients
    }

    fn start_backup(&self) -> resp::Reply {
        resp::Reply::error("ERR this server has no data of its own: use `kvs-admin copy`")
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.clients.info(sections);
        info.set_backend_defaults();
        info.set("Server", "kvs_server_version", env!("CARGO_PKG_VERSION"));
        info.set("Server", "engine", self.engine.kind());
        info.set("Server", "store", self.engine.address());
        info.set("Stats", "expired_keys", self.metrics.expired_keys.get());
        info.set("Stats", "evicted_keys", 0);
        info.set(
            "Stats",
            "store_transactions",
            self.metrics.transactions.get(),
        );
        info.set("Stats", "store_attempts", self.metrics.attempts.get());
        info.set("Stats", "store_reads", self.metrics.reads.get());
        info.set(
            "Stats",
            "store_unknown_outcomes",
            self.metrics.unknown_outcomes.get(),
        );
        info.into_text()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        let mut parameters = self.clients.parameters();
        parameters.extend(resp_server::size_parameters(self.budget.limits, usize::MAX));
        parameters
    }
}
