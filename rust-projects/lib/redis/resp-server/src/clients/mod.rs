//! The list of open connections, and the memory budget that they share.
//!
//! Each connection reports the memory that it uses beyond its small, fixed buffers. Large requests
//! wait for their turn ([`backpressure`]). If the sum exceeds the budget nevertheless, for example
//! because a client does not read its replies, the server closes connections until the others fit:
//! first those that have not authenticated, then the largest, and last those with CLIENT NO-EVICT.
//! Redis has a similar limit, `maxmemory-clients`. The other connections pause until the closed
//! ones have freed their memory. This cannot deadlock, because closing a connection does not wait
//! for its client.

mod admin;
mod backpressure;
mod logins;
mod mailbox;
mod monitor;
mod slowlog;
mod subscriber_counts;
mod subscribers;
mod survey;
mod tracking;
mod waiters;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use command_line::secrets::Secret;
use executor::coarse_time;
use parking_lot::Mutex;
use storage::Op;
use storage::pool::{Part, Reservation};
use tokio::sync::{Notify, SetOnce};
use tokio::task::AbortHandle;

use crate::runtime::log_limit::LogLimit;
use crate::settings::Setting;
use crate::state::SessionSummary;
use crate::{ClientOptions, Reloading, Settings, Stats};
use backpressure::Backpressure;
use mailbox::Mailbox;
use monitor::{Monitor, Monitors};
use slowlog::SlowLog;
use subscribers::Subscribers;
use survey::Surveys;
use tracking::Trackers;
use waiters::WaitState;

pub(crate) use backpressure::Overdraft;
pub use subscriber_counts::CensusReport;
pub(crate) use survey::{Query, invalid_query};
pub use waiters::Waiters;
pub(crate) use waiters::{SlotGuard, Waiter};

/// Memory is rounded down to a multiple of this size. So a connection with small requests and
/// replies takes no lock.
pub(crate) const MEMORY_UNIT_BYTES: usize = 16 << 10;
/// The value of [`Client::idle_since_ms`] while the server does not wait for the client.
const NOT_IDLE: u64 = u64::MAX;

/// A purpose for which a connection uses memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    /// Received requests, complete or not.
    Requests,
    /// The same for a client that sends so slowly that others must not wait for it.
    SlowRequests,
    /// Replies that are computed but not sent.
    Replies,
    /// State of the handler, such as an open transaction and watched keys.
    Session,
    /// Lines of MONITOR that the connection has not taken yet.
    Monitor,
    /// Messages and invalidations that the connection has not taken yet.
    Messages,
}

/// The turn of a connection when the budget is exceeded. No connection is exempt, because all
/// others pause until the memory is free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionOrder {
    BySize,
    Last,
}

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
    pub(crate) slow_log: Mutex<SlowLog>,
    pub(crate) monitors: Monitors,
    pub(crate) subscribers: Subscribers,
    pub(crate) surveys: Surveys,
    pub(crate) trackers: Trackers,
    waiters: Waiters,
    pub(crate) http_log: Mutex<LogLimit>,
    /// The time at which the server has begun to drain its connections.
    pub(crate) stopping: SetOnce<Instant>,
    /// Notified when no connection is left.
    pub(crate) last_closed: Notify,
    next_id: AtomicU64,
    list: Mutex<List>,
    /// Notified when the memory of all connections fits into the budget again.
    memory_freed: Notify,
    /// The memory of all connections in the server's pool.
    memory: Reservation,
    pub(crate) backpressure: Backpressure,
}

#[derive(Debug, Default)]
struct List {
    /// The connections by id.
    entries: BTreeMap<u64, Entry>,
    eviction_log: LogLimit,
}

#[derive(Debug)]
struct Entry {
    client: Arc<Client>,
    task: AbortHandle,
    /// True once the client has finished the TLS handshake and sent the password, if the server
    /// requires them.
    is_authenticated: bool,
    eviction_order: EvictionOrder,
}

impl Entry {
    fn close(&self) {
        self.client.is_closing.store(true, Ordering::Relaxed);
        self.task.abort();
    }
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
            memory: settings.memory().reserve(Part::Clients),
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
            slow_log: Mutex::default(),
            monitors: Monitors::default(),
            subscribers: Subscribers::default(),
            surveys: Surveys::default(),
            trackers: Trackers::default(),
            waiters: Waiters::default(),
            http_log: Mutex::default(),
            stats,
            list: Mutex::default(),
            memory_freed: Notify::new(),
        }
    }

    /// Returns true while all connections together use more memory than the budget allows.
    pub fn is_budget_exceeded(&self) -> bool {
        self.stats.memory_bytes.load(Ordering::SeqCst) > self.options.client_memory_bytes()
    }

    /// Waits until the memory of all connections fits into the budget.
    pub async fn wait_for_memory(&self) {
        while self.is_budget_exceeded() {
            // Create the future before the second check. Otherwise, a notification between these
            // two steps would be missed.
            let freed = self.memory_freed.notified();
            if self.is_budget_exceeded() {
                freed.await;
            }
        }
    }

    /// Adds a connection, which `task` serves.
    pub(crate) fn insert(&self, client: Arc<Client>, task: AbortHandle) {
        let entry = Entry {
            client,
            task,
            is_authenticated: false,
            eviction_order: EvictionOrder::BySize,
        };
        let mut list = self.list.lock();
        list.entries.insert(entry.client.id, entry);
        self.stats.connected.fetch_add(1, Ordering::AcqRel);
    }

    /// Removes a connection whose task has ended, and returns its memory to the budget.
    pub(crate) fn remove(&self, client: &Client) {
        let mut list = self.list.lock();
        if list.entries.remove(&client.id).is_some() {
            self.update_total(&mut list, client.memory_bytes(), 0);
            self.backpressure
                .update(client.memory_for(Memory::Requests), 0);
            if self.stats.connected.fetch_sub(1, Ordering::AcqRel) == 1 {
                self.last_closed.notify_one();
            }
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

    /// Wakes the blocked clients that wait for `changes`, and invalidates the caches of clients.
    /// Their next reads must see the changes. `messages` are the encoded messages of the same
    /// requests.
    #[inline]
    pub fn report_changes<'a>(&self, changes: &[Op], messages: impl IntoIterator<Item = &'a [u8]>) {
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

    pub(crate) fn find(&self, id: u64) -> Option<Arc<Client>> {
        Some(Arc::clone(&self.list.lock().entries.get(&id)?.client))
    }

    /// Returns the connections that are not being closed, the oldest first.
    pub(crate) fn open(&self) -> Vec<Arc<Client>> {
        let list = self.list.lock();
        let all = list.entries.values().map(|entry| &entry.client);
        all.filter(|client| !client.is_closing()).cloned().collect()
    }

    pub(crate) fn is_connected(&self, id: u64) -> bool {
        self.find(id).is_some()
    }

    pub(crate) fn set_eviction_order(&self, id: u64, order: EvictionOrder) {
        if let Some(entry) = self.list.lock().entries.get_mut(&id) {
            entry.eviction_order = order;
        }
    }

    /// Closes a connection without sending its remaining replies.
    pub(crate) fn close(&self, id: u64) {
        if let Some(entry) = self.list.lock().entries.get(&id) {
            entry.close();
        }
    }

    /// Closes all connections without sending their remaining replies.
    pub fn close_all(&self) {
        self.list.lock().entries.values().for_each(Entry::close);
    }

    /// Closes the connections for which `is_chosen` is true, and returns their number.
    pub fn close_where(&self, is_chosen: impl Fn(&Client) -> bool) -> usize {
        let mut clients = self.open();
        clients.retain(|client| is_chosen(client));

        for client in &clients {
            self.close(client.id);
        }
        clients.len()
    }

    /// Closes the connections that were idle for longer than the timeout.
    pub(crate) fn close_idle(&self) {
        let timeout_ms = self.settings.get(Setting::IdleSeconds).cast_unsigned() * 1000;
        if timeout_ms > 0 {
            let oldest_ms = (coarse_time().as_millis() as u64).saturating_sub(timeout_ms);
            let is_idle =
                |entry: &&Entry| entry.client.idle_since_ms.load(Ordering::Relaxed) < oldest_ms;
            self.list
                .lock()
                .entries
                .values()
                .filter(is_idle)
                .for_each(Entry::close);
        }
    }

    /// Closes the oldest connection that has not authenticated. Returns false if there is none.
    pub(crate) fn close_unauthenticated(&self) -> bool {
        let list = self.list.lock();
        let mut entries = list.entries.values();
        let Some(oldest) =
            entries.find(|entry| !entry.is_authenticated && !entry.client.is_closing())
        else {
            return false;
        };
        oldest.close();
        true
    }

    /// Records that memory of a connection has changed from `old` to `new` bytes.
    fn update_total(&self, list: &mut List, old: usize, new: usize) {
        // The caller has locked `list`, so the total cannot change between the load and the store.
        let before = self.stats.memory_bytes.load(Ordering::Relaxed);
        let after = before - old + new;
        self.stats.memory_bytes.store(after, Ordering::SeqCst);
        self.memory.resize(after as u64);

        if after > self.options.client_memory_bytes() {
            self.evict(list);
        } else if before > self.options.client_memory_bytes() {
            self.memory_freed.notify_waiters();
        }
    }

    /// Closes connections until the memory of the others fits into the budget.
    fn evict(&self, list: &mut List) {
        let size = |entry: &Entry| entry.client.memory_bytes();
        let newest_first = list.entries.values().rev();
        let mut open: Vec<_> = newest_first
            .filter(|entry| size(entry) > 0 && !entry.client.is_closing())
            .collect();
        let mut used: usize = open.iter().copied().map(size).sum();

        // Connections are closed from the end of the list, and `true` sorts after `false`. The sort
        // is stable, so the oldest of equal connections is closed first.
        open.sort_by_key(|entry| {
            let is_unprotected = entry.eviction_order == EvictionOrder::BySize;
            (!entry.is_authenticated, is_unprotected, size(entry))
        });

        while used > self.options.client_memory_bytes()
            && let Some(entry) = open.pop()
        {
            let bytes = size(entry);
            used -= bytes;
            let total = self.stats.evicted.fetch_add(1, Ordering::Relaxed) + 1;
            entry.close();
            if list.eviction_log.allows(Instant::now()) {
                tracing::warn!(
                    peer = %entry.client.peer,
                    bytes,
                    total,
                    "closed a connection because clients use too much memory: check this client, or raise --max-client-memory-mib"
                );
            }
        }
    }
}

/// A connection's last request, as other connections see it.
#[derive(Clone)]
pub(crate) struct Activity {
    /// The [`coarse_time`] of the request.
    pub(crate) time: Duration,
    /// The state of the session after the request.
    pub(crate) session: SessionSummary,
}

/// One connection and its part of the memory budget.
pub struct Client {
    id: u64,
    /// The client's address as CLIENT LIST shows it.
    pub(crate) peer: String,
    /// The server's address to which the client connected; for a Unix socket, its first other one.
    pub local: SocketAddr,
    /// The [`coarse_time`] at which the client connected.
    pub(crate) connected_at: Duration,
    pub(crate) last_activity: Mutex<Activity>,
    pub(crate) monitor: Monitor,
    pub(crate) mailbox: Mutex<Mailbox>,
    /// True if the mailbox is not empty. Other clients need not take its lock.
    pub(crate) has_mail: AtomicBool,
    pub(crate) wait_state: Mutex<WaitState>,
    /// Notified when `mailbox` or `wait_state` has changed.
    pub(crate) has_event: Notify,
    /// See [`Client::close_after_reply`].
    pub(crate) closes_after_reply: AtomicBool,
    /// See [`Client::begin_user_change`].
    pub(crate) is_changing_users: AtomicBool,
    /// True if the task was aborted. It may not have ended yet.
    is_closing: AtomicBool,
    /// The [`coarse_time`] since which the server waits for the client.
    idle_since_ms: AtomicU64,
    /// Bytes for each kind of [`Memory`]. They change only while the list is locked.
    memory: [AtomicUsize; 6],
    pub(crate) clients: Arc<Clients>,
}

// A derived implementation would print the list of all clients, which contains this one.
impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "client {} at {}", self.id, self.peer)
    }
}

impl Client {
    pub(crate) fn new(peer: String, local: SocketAddr, clients: Arc<Clients>) -> Self {
        Self {
            id: clients.next_id.fetch_add(1, Ordering::Relaxed),
            peer,
            local,
            connected_at: coarse_time(),
            last_activity: Mutex::new(Activity {
                time: coarse_time(),
                session: SessionSummary::default(),
            }),
            monitor: Monitor::default(),
            mailbox: Mutex::default(),
            has_mail: AtomicBool::new(false),
            wait_state: Mutex::default(),
            has_event: Notify::new(),
            closes_after_reply: AtomicBool::new(false),
            is_changing_users: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            idle_since_ms: AtomicU64::new(NOT_IDLE),
            memory: Default::default(),
            clients,
        }
    }

    /// Returns the number of the connection, which is unique and above 0.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns true if the client has a subscription, waits in a blocking command, or tracks keys.
    pub fn waits_for_changes(&self) -> bool {
        let is_blocked = self.wait_state.lock().is_blocked;
        let session = &self.last_activity.lock().session;
        is_blocked || session.is_subscribed() || session.tracking.is_some()
    }

    /// Returns false if the client accepts outdated data (READONLY), and waits for no change.
    pub fn needs_leader(&self) -> bool {
        let reads_stale = self.last_activity.lock().session.reads_stale;
        !reads_stale || self.waits_for_changes()
    }

    /// Closes the connection when the received requests have their replies. The client gets no
    /// further messages.
    pub fn close_after_reply(&self) {
        self.closes_after_reply.store(true, Ordering::Relaxed);
    }

    /// Closes the connection without a reply. Call it from the connection's own task, which then
    /// ends here.
    pub async fn close_now(&self) {
        self.clients.close(self.id);
        std::future::pending::<()>().await;
    }

    /// Waits until the client gets a message or is woken, or until `alarm`.
    pub(crate) async fn next_event(&self, alarm: Option<Instant>) {
        let event = self.has_event.notified();
        match alarm {
            Some(at) => drop(tokio::time::timeout_at(at.into(), event).await),
            None => event.await,
        }
    }

    /// Reports that the connection now uses `bytes` for `purpose`. If the budget is then exceeded,
    /// closes connections, possibly this one.
    pub fn set_memory(&self, purpose: Memory, bytes: usize) {
        let bytes = bytes - bytes % MEMORY_UNIT_BYTES;
        let counted = &self.memory[purpose as usize];
        if counted.load(Ordering::Relaxed) == bytes {
            return;
        }

        let mut list = self.clients.list.lock();
        // Another thread may report a reply after the connection has ended.
        if list.entries.contains_key(&self.id) {
            let old = counted.swap(bytes, Ordering::Relaxed);
            self.clients.update_total(&mut list, old, bytes);
            if purpose == Memory::Requests {
                self.clients.backpressure.update(old, bytes);
            }
        }
    }

    /// See [`Clients::is_budget_exceeded`].
    pub fn is_budget_exceeded(&self) -> bool {
        self.clients.is_budget_exceeded()
    }

    /// See [`Clients::wait_for_memory`].
    pub async fn wait_for_memory(&self) {
        self.clients.wait_for_memory().await;
    }

    /// Marks the connection as authenticated, so that new connections cannot take its place.
    pub(crate) fn set_authenticated(&self) {
        if let Some(entry) = self.clients.list.lock().entries.get_mut(&self.id) {
            entry.is_authenticated = true;
        }
    }

    /// Counts the time until the result is dropped as idle.
    pub(crate) fn begin_idle_time(&self) -> IdleTime<'_> {
        self.idle_since_ms
            .store(coarse_time().as_millis() as u64, Ordering::Relaxed);
        IdleTime(self)
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    pub(crate) fn memory_for(&self, purpose: Memory) -> usize {
        self.memory[purpose as usize].load(Ordering::Relaxed)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let parts = self.memory.iter();
        parts.map(|bytes| bytes.load(Ordering::Relaxed)).sum()
    }
}

/// A guard during whose life the idle timeout can close the connection.
pub(crate) struct IdleTime<'a>(&'a Client);

impl Drop for IdleTime<'_> {
    fn drop(&mut self) {
        self.0.idle_since_ms.store(NOT_IDLE, Ordering::Relaxed);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns the empty list of a server that does not listen.
    pub(crate) fn without_sockets(options: ClientOptions) -> Arc<Clients> {
        let settings = Settings::new(&options);
        let password = options.read_password().unwrap();
        let limits = resp::Limits::default();
        Arc::new(Clients::new(
            options,
            settings,
            limits,
            password,
            Arc::default(),
        ))
    }

    /// Adds a connection that has no socket. Needs a Tokio runtime.
    pub(crate) fn connect(clients: &Arc<Clients>, id: u64) -> Arc<Client> {
        clients.next_id.store(id, Ordering::Relaxed);
        let local = SocketAddr::from(([10, 0, 0, 1], 4000));
        let client = Arc::new(Client::new("10.0.0.2:1".into(), local, Arc::clone(clients)));

        clients.insert(Arc::clone(&client), tokio::spawn(async {}).abort_handle());
        client
    }

    /// Returns a list with this budget, and its connections 0 to 3. Connection 0 has not
    /// authenticated.
    pub(crate) fn four_clients(budget_mib: u32) -> (Arc<Clients>, [Arc<Client>; 4]) {
        let options = ClientOptions {
            max_client_memory_mib: Some(budget_mib),
            ..ClientOptions::default()
        };
        let clients = without_sockets(options);
        let all = [0, 1, 2, 3].map(|id| {
            let client = connect(&clients, id);
            if id > 0 {
                client.set_authenticated();
            }
            client
        });
        (clients, all)
    }

    fn closing(clients: &Clients) -> Vec<u64> {
        let list = clients.list.lock();
        let closing = list
            .entries
            .values()
            .filter(|entry| entry.client.is_closing());
        closing.map(|entry| entry.client.id).collect()
    }

    #[tokio::test]
    async fn monitor_that_does_not_read_is_closed() {
        let (clients, all) = four_clients(10);
        for _ in 0..11 {
            assert!(closing(&clients).is_empty());
            all[1].add_monitor_line(&vec![0; MIB].into());
        }
        assert_eq!(closing(&clients), [1]);
    }

    #[tokio::test]
    async fn monitor_copies_its_lines_in_small_parts() {
        let (_, all) = four_clients(10);
        let lines = [1, 2].map(|byte| vec![byte; MIB]);
        lines
            .iter()
            .for_each(|line| all[1].add_monitor_line(&line[..].into()));
        for line in lines {
            let mut output = Vec::new();
            all[1].take_monitor_lines(&mut output);
            assert!(output == line);
        }
        assert_eq!(all[1].memory_bytes(), 0);
    }

    #[tokio::test]
    async fn closed_monitors_free_their_lines_at_once() {
        let (clients, all) = four_clients(12);
        for _ in 0..12 {
            all.iter()
                .for_each(|it| it.add_monitor_line(&vec![0; MIB].into()));
        }
        assert_eq!(closing(&clients).len(), 3);
        assert!(!all[0].is_budget_exceeded());
    }

    #[tokio::test]
    async fn only_the_connection_that_uses_most_memory_is_closed() {
        let (clients, all) = four_clients(10);
        all[1].set_memory(Memory::Requests, 4 * MIB);
        all[2].set_memory(Memory::Replies, 3 * MIB);
        all[2].set_memory(Memory::Session, 3 * MIB);
        assert!(closing(&clients).is_empty());
        all[3].set_memory(Memory::Requests, MIB);
        all[3].set_memory(Memory::Requests, 2 * MIB);
        assert_eq!(closing(&clients), [2]);
        assert!(all[3].is_budget_exceeded());
        clients.remove(&all[2]);
        assert!(!all[3].is_budget_exceeded());
    }

    #[tokio::test]
    async fn connections_without_the_password_are_closed_first() {
        let (clients, all) = four_clients(10);
        all[1].set_memory(Memory::Requests, 10 * MIB);
        all[0].set_memory(Memory::Requests, MIB);
        assert_eq!(closing(&clients), [0]);
    }

    #[tokio::test]
    async fn reply_to_a_closed_connection_uses_no_memory_budget() {
        let (clients, all) = four_clients(10);
        clients.remove(&all[1]);
        all[1].set_memory(Memory::Replies, 20 * MIB);
        assert!(!all[2].is_budget_exceeded());
    }
}
