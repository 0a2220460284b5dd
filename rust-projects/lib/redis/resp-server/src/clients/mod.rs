//! The state that the connections of a server share.
//!
//! The [`registry`] lists them, and the [`accounting`] counts their memory. Large requests wait for
//! their turn ([`backpressure`]). If the memory exceeds the [`budget`] nevertheless, the server
//! pauses or evicts clients.

mod accounting;
mod admin;
mod backpressure;
mod budget;
mod client;
mod logins;
mod mailbox;
mod monitor;
mod registry;
mod slowlog;
mod subscriber_counts;
mod subscribers;
mod survey;
mod tracking;
mod waiters;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use command_line::secrets::Secret;
use parking_lot::Mutex;
use service::{LogLimit, Reloading};
use storage::Op;
use storage::pool::{Part, Reservation};
use tokio::sync::{Notify, SetOnce};

use crate::unfinished_copy::CopyGate;
use crate::{ClientOptions, Settings, Stats};
use backpressure::Backpressure;
use monitor::Monitors;
use registry::List;
use slowlog::SlowLog;
use subscribers::Subscribers;
use survey::Surveys;
use tracking::Trackers;

pub(crate) use accounting::{MEMORY_UNIT_BYTES, Memory};
pub(crate) use backpressure::Transfer;
pub(crate) use client::Activity;
pub use client::Client;
pub(crate) use registry::EvictionOrder;
pub use subscriber_counts::CensusReport;
pub(crate) use survey::{Query, invalid_query};
pub use waiters::Waiters;
pub(crate) use waiters::{SlotGuard, Waiter};

/// The open connections of a server.
#[derive(Debug)]
pub struct Clients {
    pub(crate) options: ClientOptions,
    settings: Arc<Settings>,
    /// Limits on the requests of authenticated clients.
    pub(crate) limits: resp::Limits,
    /// The password of the default user; `None` if it needs none.
    pub(crate) password: Option<Reloading<Secret>>,
    pub(crate) stats: Arc<Stats>,
    pub(crate) started: Instant,
    /// 40 random hexadecimal digits, by which clients notice a restart.
    pub(crate) run_id: String,
    pub(crate) password_log: Mutex<LogLimit>,
    pub(crate) certificate_log: Mutex<LogLimit>,
    pub(crate) slow_log: Mutex<SlowLog>,
    pub(crate) monitors: Monitors,
    pub(crate) subscribers: Subscribers,
    pub(crate) surveys: Surveys,
    pub(crate) trackers: Trackers,
    waiters: Waiters,
    copy_gate: CopyGate,
    pub(crate) http_log: Mutex<LogLimit>,
    /// The time at which the server has begun to drain its connections.
    pub(crate) stopping: SetOnce<Instant>,
    /// Notified when no connection is left.
    pub(crate) last_closed: Notify,
    next_id: AtomicU64,
    list: Mutex<List>,
    /// During a pause, the total up to which requests with small replies go on; otherwise 0.
    pause_limit: AtomicUsize,
    /// Notified when a pause ends.
    memory_freed: Notify,
    /// Notified when the budget is exceeded.
    exceeded: Notify,
    /// The budget of all connections together, in bytes.
    max_bytes: usize,
    /// The part of it that is in use, in the server's pool.
    memory: Reservation,
    /// The fixed costs of the connections in the server's pool.
    fixed_costs: Reservation,
    /// Memory of the letters in all mailboxes, in bytes.
    shared_bytes: AtomicUsize,
    /// Number of requests that the backends have, without the first one of each connection.
    pipelined: AtomicUsize,
    pub(crate) backpressure: Backpressure,
}

/// Returns a random number that is not suitable as a secret.
fn random() -> u64 {
    RandomState::new().hash_one(())
}

impl Clients {
    pub(crate) fn new(
        options: ClientOptions,
        settings: Settings,
        limits: resp::Limits,
        password: Option<Reloading<Secret>>,
        stats: Arc<Stats>,
    ) -> Self {
        let settings = Arc::new(settings);
        crate::resident_memory::follow(&settings);

        Self {
            max_bytes: options.client_memory_bytes(),
            memory: settings.memory().reserve(Part::Clients),
            fixed_costs: settings.memory().reserve(Part::Clients),
            shared_bytes: AtomicUsize::new(0),
            pipelined: AtomicUsize::new(0),
            backpressure: Backpressure::new(options.client_memory_bytes()),
            options,
            settings,
            limits,
            password,
            stopping: SetOnce::new(),
            last_closed: Notify::new(),
            next_id: AtomicU64::new(1),
            started: Instant::now(),
            run_id: format!("{:016x}{:016x}{:08x}", random(), random(), random() as u32),
            password_log: Mutex::default(),
            certificate_log: Mutex::default(),
            slow_log: Mutex::default(),
            monitors: Monitors::default(),
            subscribers: Subscribers::default(),
            surveys: Surveys::default(),
            trackers: Trackers::default(),
            waiters: Waiters::default(),
            copy_gate: CopyGate::default(),
            http_log: Mutex::default(),
            stats,
            list: Mutex::default(),
            pause_limit: AtomicUsize::new(0),
            memory_freed: Notify::new(),
            exceeded: Notify::new(),
        }
    }

    /// Returns the settings that CONFIG SET can change.
    pub fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }

    /// Returns true if the server answers as a Redis Cluster.
    pub fn emulates_cluster(&self) -> bool {
        self.options.emulate_cluster
    }

    /// Returns the clients that wait in a blocking command.
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Returns the gate that keeps clients away from an unfinished copy.
    pub fn copy_gate(&self) -> &CopyGate {
        &self.copy_gate
    }

    /// Wakes the blocked clients that wait for `changes`, and invalidates the caches of clients.
    /// Their next reads must see the changes. `messages` are the encoded messages of the same
    /// requests.
    #[inline]
    pub fn report_changes<'a>(&self, changes: &[Op], messages: impl IntoIterator<Item = &'a [u8]>) {
        self.copy_gate.follow(changes);
        self.waiters.wake(changes);
        self.trackers.report(changes, messages);
    }

    /// Tells the clients that this server has skipped changes and messages, as with a snapshot.
    pub fn report_skipped_changes(&self) {
        self.waiters.wake_all();
        self.trackers.invalidate_all();
        self.close_subscribers();
    }

    /// Lets the ids of connections begin at a random number, so that they differ from those of
    /// other servers. They stay exact as numbers of JavaScript, which have 53 bits.
    pub fn randomize_ids(&self) {
        // 52 random bits leave room for 2^52 connections.
        let first = random() >> 12;
        self.next_id.fetch_add(first, Ordering::Relaxed);
    }

    /// Returns the counters of the server.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }
}

#[cfg(test)]
pub(crate) mod tests;
