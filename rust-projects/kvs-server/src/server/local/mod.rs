//! The backend for an engine on this machine.
//!
//! A connection executes its requests on its own thread, under one lock, and submits their changes
//! to the engine (`pending`). It waits for the disk only after it has released the lock:
//!
//! - Replies wait until the `committer` has made all changes durable that they may depend on.
//! - Most reads use the acknowledged data instead, and wait for nothing. No client has seen a later
//!   write, so this is linearizable.
//! - A read that needs the disk discards its request. Another thread loads the data into the
//!   caches, and the request is executed again.
//!
//! During a [write stall](storage::WriteStall), writes wait before they take the lock.
//!
//! A long read is discarded too, and runs again without the lock (`snapshot_reads`).
//!
//! A long script that may write runs again on another thread, but under the lock. The other
//! requests wait at the [gate](Store::gate), so the server can still receive SCRIPT KILL.

mod backend;
mod clock;
mod committer;
mod damage;
mod locked_store;
mod outbox;
mod pending;
mod snapshot_reads;
#[cfg(test)]
mod tests;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use commands::eviction::Policy;
use commands::{LocalState, keyspace};
use executor::{Budget, EXPIRY_INTERVAL, Executor, Request, RunningScripts, View};
use resp_server::{Client, Clients};
use storage::pool::Reservation;
use storage::{EngineKind, Limits, SyncPolicy};
use tokio::sync::RwLock;
use tokio::time;

pub(super) use clock::Clock;
pub(super) use committer::Committer;

use super::backup::Backups;
use super::host::ServerHost;
use super::open::{self, OpenEngine};
use super::{Config, Data, ServerError, completeness};
use backend::LocalBackend;
use clock::ClockUpdater;
use locked_store::{LockedStore, Reads, State};
use outbox::Outbox;
use snapshot_reads::ReaderPool;

/// Maximum number of threads that load data from the disk.
pub(super) const DISK_READERS: usize = 32;
/// Maximum time for which the removal of expired keys keeps its thread.
const EXPIRY_TURN: Duration = Duration::from_millis(50);

/// The data of the server, shared by all connections.
pub(super) struct Store {
    pub(super) host: Arc<ServerHost>,
    budget: Budget,
    local: Arc<LocalState>,
    /// Each turn holds this lock before it takes that of `state`: a long script for writing, all
    /// others for reading. So no thread that serves connections blocks during a long script.
    gate: Arc<RwLock<()>>,
    /// Connection threads contend for this lock on every turn. `parking_lot` would yield the CPU
    /// repeatedly before it sleeps, which costs pipelined requests about 3 % more CPU time.
    state: Mutex<State>,
    /// Held by the write that is next during a write stall, so that writes go on in order.
    next_write: tokio::sync::Mutex<()>,
    /// Reads must see all changes up to this position. See [`Store::raise_fence`].
    fence: AtomicU64,
    /// False if the engine has no cheap snapshots, so that long reads must keep the lock.
    has_snapshots: bool,
    pool: ReaderPool,
    running_scripts: RunningScripts,
    outbox: Outbox,
    /// Held for as long as the engine is open.
    _engine_memory: Option<Reservation>,
}

impl Data for Store {
    type Backend = LocalBackend;
    type Pages = ServerHost;

    fn open(config: &Config, clients: &Arc<Clients>) -> Result<Arc<Self>, ServerError> {
        let memory = config.clients.memory_budget();
        let options = memory.engine_options(clients.settings().memory(), config.cache_mib);
        completeness::refuse_unfinished_copy(config)?;
        let opened = open::open(
            config.engine,
            &config.data_dir,
            options.with_sync(config.sync),
        )
        .map_err(|error| completeness::offer_last_save(error, config))?;
        completeness::check_redis_files(&*opened.engine, config)?;

        if config.sync != SyncPolicy::Always {
            let policy = super::config::sync_name(config.sync);
            tracing::warn!(
                "with `--sync {policy}`, a power cut can lose the latest acknowledged writes: remove the option to keep them all"
            );
        }
        Self::new(opened, config, clients)
    }

    fn backend(self: &Arc<Self>, client: Arc<Client>) -> LocalBackend {
        LocalBackend::new(Arc::clone(self), client)
    }

    fn running_scripts(&self) -> &RunningScripts {
        &self.running_scripts
    }

    fn close(&self) -> Result<(), ServerError> {
        // Do not wait for a script that has not noticed its end.
        if let Ok(_gate_guard) = self.gate.try_read() {
            self.lock_state().time.save();
        }

        self.host.committer.stop();
        let synced = self.host.committer.sync();
        synced.map_err(|unknown| ServerError::NotSynced(unknown.to_string()))
    }

    fn start(self: &Arc<Self>, addr: &str) -> Arc<ServerHost> {
        tokio::spawn(Arc::clone(self).maintain());
        tracing::info!(
            version = env!("CARGO_PKG_VERSION"),
            %addr,
            engine = %self.host.engine.kind(),
            data_dir = %self.host.config.data_dir.display(),
            sync = super::config::sync_name(self.host.engine.sync_policy()),
            "listening"
        );
        Arc::clone(&self.host)
    }
}

impl Store {
    fn new(
        opened: OpenEngine,
        config: &Config,
        clients: &Arc<Clients>,
    ) -> Result<Arc<Self>, ServerError> {
        let engine = opened.engine;
        if engine.kind() != EngineKind::Kvs {
            let options = &config.clients;
            if options.max_memory_policy != Policy::NoEviction || options.data_limit_bytes() != 0 {
                return Err(ServerError::Eviction(engine.kind()));
            }
            clients.settings().forbid_memory_limit();
        }

        let fits = clients.settings().check_implied_limit(engine.latest());
        fits.map_err(resp_server::StartError::from)?;
        clients.copy_gate().load(engine.latest());
        clients.settings().log_limits(engine.latest());

        let time = ClockUpdater::resume(Arc::clone(&engine))?;
        let local =
            Arc::new(LocalState::load(engine.latest())?.within(clients.settings().memory()));
        let running_scripts = RunningScripts::default();
        let executor = Executor::new(Arc::clone(&local), 0, executor::coarse_time)
            .listed_in(running_scripts.clone());
        let committer = Committer::start(Arc::clone(&engine)).map_err(ServerError::Start)?;

        let store = Self {
            budget: budget(config, engine.limits()),
            has_snapshots: engine.latest_snapshot().is_some(),
            pool: ReaderPool::new(&running_scripts),
            host: Arc::new(ServerHost {
                backups: Backups::new(
                    Arc::clone(&engine),
                    opened.checkpoint,
                    Arc::clone(&time.clock),
                    config,
                ),
                clock: Arc::clone(&time.clock),
                config: config.clone(),
                clients: Arc::clone(clients),
                engine,
                engine_stats: opened.stats,
                committer,
                expired_keys: Arc::default(),
                evicted_keys: Arc::default(),
            }),
            local,
            gate: Arc::default(),
            next_write: tokio::sync::Mutex::default(),
            state: Mutex::new(State::new(executor, time)),
            running_scripts,
            outbox: Outbox::default(),
            fence: AtomicU64::new(0),
            _engine_memory: opened.memory,
        };
        store.local.set_host(&store.host);
        Ok(Arc::new(store))
    }

    /// Takes the store's lock. Poisoning is ignored, because each turn begins by discarding the
    /// pending changes.
    fn lock_state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the engine accepts another write. The caller keeps the guard until it has
    /// submitted its changes, because they may begin the next stall.
    async fn wait_for_engine(&self) -> tokio::sync::MutexGuard<'_, ()> {
        let guard = self.next_write.lock().await;
        while let Some(stall) = self.host.engine.write_stall() {
            time::sleep(stall.delay).await;
        }
        guard
    }

    /// Commits writes, removes expired and evicted keys, and follows the wall clock. This task must
    /// run as long as clients are served.
    pub(super) async fn maintain(self: Arc<Self>) {
        tokio::spawn(Arc::clone(&self.host.committer).relay());

        let mut ticks = time::interval(EXPIRY_INTERVAL);
        ticks.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
        loop {
            let mut turn_ends = ticks.tick().await;

            // On a busy server, take twice as much time as the other tasks.
            while self.expire_some().await {
                let now = time::Instant::now();
                if now >= turn_ends {
                    tokio::task::yield_now().await;
                    turn_ends = time::Instant::now() + (2 * now.elapsed()).min(EXPIRY_TURN);
                }
            }

            // No client waits for the commit of expiry, or of a request of a closed connection.
            if let Some(position) = self.outbox.last_position()
                && self.host.committer.wait(position, 0).await.is_ok()
            {
                self.outbox.flush(&self.host);
            }
        }
    }

    /// Removes some expired keys. Returns true if there may be more.
    async fn expire_some(self: &Arc<Self>) -> bool {
        let mut has_more = self.expire_in_turn(Reads::CachedOnly).await;
        if has_more.is_none() {
            self.warm_up(vec![Request::expire()]).await;
            has_more = self.expire_in_turn(Reads::MayWait).await;
        }

        self.host.committer.request_commit();
        has_more == Some(true)
    }

    async fn expire_in_turn(&self, reads: Reads) -> Option<bool> {
        let _gate_guard = self.gate.read().await;
        LockedStore::new(self).expire(reads)
    }

    /// Returns the budget of a request with the current settings.
    fn current_budget(&self) -> Budget {
        Budget {
            scripts: self.host.clients.settings().data().scripts,
            ..self.budget
        }
    }

    /// Loads the data for `requests` into the caches, on another thread.
    async fn warm_up(self: &Arc<Self>, requests: Vec<Request>) {
        let store = Arc::clone(self);
        let loading = tokio::task::spawn_blocking(move || {
            let view = View::new(
                store.host.engine.latest(),
                store.host.clock.now(),
                &store.local,
            );
            executor::warm_up(&requests, &view, &store.current_budget());
        });
        // After a failure, the request reads from the disk itself.
        let _ = loading.await;
    }
}

pub(super) fn budget(config: &Config, engine: Limits) -> Budget {
    // SETRANGE and APPEND must not build a value that is too long for a reply.
    let value_bytes = config.max_value_bytes.min(config.max_message_bytes());
    let limits = Limits {
        value_bytes: engine
            .value_bytes
            .min(value_bytes + keyspace::VALUE_OVERHEAD_BYTES),
        ..engine
    };
    Budget::within(config.clients.client_memory_bytes(), limits)
}
