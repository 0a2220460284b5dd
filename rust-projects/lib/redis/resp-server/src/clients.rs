//! The list of open connections, and the memory budget that they share.
//!
//! Each connection takes a fixed amount, and reports the memory that it uses beyond this amount.
//! The fixed amounts take at most three quarters of the budget, which limits the number of
//! connections. If the sum exceeds the budget, the server closes connections until the others fit:
//! first those that have not authenticated, then the largest. Redis does the same with
//! `maxmemory-clients`. The other connections pause until the closed ones have freed their memory.
//! This cannot deadlock, because closing a connection does not wait for its client.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use commands::SessionSummary;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::log_limit::LogLimit;
use crate::monitor::{Monitor, Monitors};
use crate::passwords::{Failures, network_of};
use crate::slowlog::SlowLog;
use crate::{Config, Stats, coarse_time, lock};

/// Memory is rounded down to a multiple of this size. So a connection with small requests and
/// replies takes no lock.
const MEMORY_UNIT_BYTES: usize = 16 << 10;
/// Maximum number of connections among which the server chooses one to make room for a new
/// connection.
const MAX_CANDIDATES: usize = 128;
/// Number of the newest connections that are not closed for their fixed memory alone, so that a
/// client can log in while the budget is used up.
const SPARED_CONNECTIONS: usize = 32;

/// A purpose for which a connection uses memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    /// Received requests, complete or not.
    Requests,
    /// Replies that are computed but not sent.
    Replies,
    /// State of the handler, such as an open transaction and watched keys.
    Session,
    /// Lines of MONITOR that the connection has not taken yet.
    Monitor,
    /// Bytes that TLS has received before authentication, and may keep.
    Tls,
}

/// The open connections of a server.
#[derive(Debug)]
pub struct Clients {
    pub(crate) config: Config,
    pub(crate) stats: Arc<Stats>,
    pub(crate) started: Instant,
    pub(crate) failures: Mutex<Failures>,
    pub(crate) slow_log: Mutex<SlowLog>,
    pub(crate) monitors: Monitors,
    pub(crate) http_log: Mutex<LogLimit>,
    list: Mutex<List>,
    /// Notified when the memory of all connections fits into the budget again.
    memory_freed: Notify,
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
}

impl Entry {
    fn close(&self) {
        self.client.is_closing.store(true, Ordering::Relaxed);
        self.task.abort();
    }
}

impl Clients {
    /// Creates an empty list for [`serve`](crate::serve). The server counts its events in `stats`.
    pub fn new(mut config: Config, stats: Arc<Stats>) -> Self {
        let fit = config.options.client_memory_bytes() / 4 * 3 / config.connection_bytes.max(1);
        if fit < config.max_connections {
            tracing::warn!(
                wanted = config.max_connections,
                granted = fit,
                "--max-client-memory-mib allows fewer connections than wanted"
            );
            config.max_connections = fit;
        }
        Self {
            config,
            started: Instant::now(),
            failures: Mutex::default(),
            slow_log: Mutex::default(),
            monitors: Monitors::default(),
            http_log: Mutex::default(),
            stats,
            list: Mutex::default(),
            memory_freed: Notify::new(),
        }
    }

    /// Returns true while all connections together use more memory than the budget allows.
    pub fn is_budget_exceeded(&self) -> bool {
        self.stats.memory_bytes.load(Ordering::SeqCst) > self.config.options.client_memory_bytes()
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
        };
        let mut list = lock(&self.list);
        list.entries.insert(entry.client.id, entry);
        self.update_total(&mut list, 0, self.config.connection_bytes);
    }

    /// Removes a connection whose task has ended, and returns its memory to the budget.
    pub(crate) fn remove(&self, client: &Client) {
        let mut list = lock(&self.list);
        if list.entries.remove(&client.id).is_some() {
            let bytes = self.config.connection_bytes + client.memory_bytes();
            self.update_total(&mut list, bytes, 0);
        }
    }

    /// Returns the counters of the server.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    pub(crate) fn find(&self, id: u64) -> Option<Arc<Client>> {
        Some(Arc::clone(&lock(&self.list).entries.get(&id)?.client))
    }

    /// Returns the connections that are not being closed, the oldest first.
    pub(crate) fn open(&self) -> Vec<Arc<Client>> {
        let list = lock(&self.list);
        let all = list.entries.values().map(|entry| &entry.client);
        all.filter(|client| !client.is_closing()).cloned().collect()
    }

    /// Closes a connection without sending its remaining replies.
    pub(crate) fn close(&self, id: u64) {
        if let Some(entry) = lock(&self.list).entries.get(&id) {
            entry.close();
        }
    }

    /// Closes all connections without sending their remaining replies.
    pub fn close_all(&self) {
        lock(&self.list).entries.values().for_each(Entry::close);
    }

    /// Closes an old connection that has not authenticated. Returns false if there is none.
    pub(crate) fn close_unauthenticated(&self) -> bool {
        let list = lock(&self.list);
        let entries = list.entries.values();
        let waiting = entries.filter(|entry| !entry.is_authenticated && !entry.client.is_closing());
        let oldest: Vec<_> = waiting.take(2 * MAX_CANDIDATES).collect();
        let chosen = choose_to_close(oldest.iter().map(|entry| entry.client.peer.ip()));
        chosen.map(|index| oldest[index].close()).is_some()
    }

    /// Records that memory of a connection has changed from `old` to `new` bytes.
    fn update_total(&self, list: &mut List, old: usize, new: usize) {
        let before = self.stats.memory_bytes.load(Ordering::Relaxed);
        let after = before - old + new;
        self.stats.memory_bytes.store(after, Ordering::SeqCst);
        if after > self.config.options.client_memory_bytes() {
            self.evict(list);
        } else if before > self.config.options.client_memory_bytes() {
            self.memory_freed.notify_waiters();
        }
    }

    /// Closes connections until the memory of the others fits into the budget.
    fn evict(&self, list: &mut List) {
        let size = |entry: &Entry| self.config.connection_bytes + entry.client.memory_bytes();
        let (mut used, mut open) = (0, Vec::new());
        let newest_first = list.entries.values().rev();
        for (age, entry) in newest_first
            .filter(|it| !it.client.is_closing())
            .enumerate()
        {
            used += size(entry);
            let is_spared = entry.is_authenticated || age < SPARED_CONNECTIONS;
            if entry.client.memory_bytes() > 0 || !is_spared {
                open.push(entry);
            }
        }
        // The sort is stable, so the oldest of equal connections is closed first.
        open.sort_by_key(|entry| (!entry.is_authenticated, size(entry)));
        while used > self.config.options.client_memory_bytes()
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

/// Returns the index of the connection that must make room for a new one. `peers` are the addresses
/// of the clients, the oldest connection first.
///
/// Chooses the network with the most connections, so that a flood closes its own connections. Looks
/// only at the older half of them, so that a new connection has time for its first request.
pub fn choose_to_close(peers: impl ExactSizeIterator<Item = IpAddr>) -> Option<usize> {
    let (half, mut by_network) = (peers.len().div_ceil(2), BTreeMap::new());
    for (index, peer) in peers.take(half).enumerate() {
        let network = network_of(peer);
        by_network.entry(network).or_insert((0, Reverse(index))).0 += 1;
    }
    by_network.into_values().max().map(|(_, first)| first.0)
}

/// One connection and its part of the memory budget.
pub struct Client {
    id: u64,
    pub(crate) peer: SocketAddr,
    /// The server's address to which the client connected.
    pub local: SocketAddr,
    /// The [`coarse_time`] at which the client connected.
    pub(crate) connected_at: Duration,
    /// The [`coarse_time`] of the last request, and the state of the session after it.
    pub(crate) last_activity: Mutex<(Duration, SessionSummary)>,
    pub(crate) monitor: Monitor,
    /// True if the client has killed its own connection.
    pub(crate) closes_after_reply: AtomicBool,
    /// True if the task was aborted. It may not have ended yet.
    is_closing: AtomicBool,
    /// True if the client uses TLS and has not authenticated.
    is_throttled: AtomicBool,
    /// Bytes for each kind of [`Memory`]. They change only while the list is locked.
    memory: [AtomicUsize; 5],
    pub(crate) clients: Arc<Clients>,
}

// A derived implementation would print the list of all clients, which contains this one.
impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "client {} at {}", self.id, self.peer)
    }
}

impl Client {
    pub(crate) fn new(id: u64, peer: SocketAddr, local: SocketAddr, clients: Arc<Clients>) -> Self {
        Self {
            id,
            peer,
            local,
            connected_at: coarse_time(),
            last_activity: Mutex::new((coarse_time(), SessionSummary::default())),
            monitor: Monitor::default(),
            closes_after_reply: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            is_throttled: AtomicBool::new(false),
            memory: Default::default(),
            clients,
        }
    }

    /// Returns the number of the connection, which is unique and begins at 1.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Reports that the connection now uses `bytes` for `purpose`. If the budget is then exceeded,
    /// closes connections, possibly this one.
    pub fn set_memory(&self, purpose: Memory, bytes: usize) {
        let bytes = bytes - bytes % MEMORY_UNIT_BYTES;
        let counted = &self.memory[purpose as usize];
        if counted.load(Ordering::Relaxed) == bytes {
            return;
        }
        let mut list = lock(&self.clients.list);
        // Another thread may report a reply after the connection has ended.
        if list.entries.contains_key(&self.id) {
            let old = counted.swap(bytes, Ordering::Relaxed);
            self.clients.update_total(&mut list, old, bytes);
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
        self.is_throttled.store(false, Ordering::Relaxed);
        if let Some(entry) = lock(&self.clients.list).entries.get_mut(&self.id) {
            entry.is_authenticated = true;
        }
    }

    pub(crate) fn throttle(&self) {
        self.is_throttled.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_throttled(&self) -> bool {
        self.is_throttled.load(Ordering::Relaxed)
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

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns a list with this budget, and its connections 0 to 3. Connection 0 has not
    /// authenticated.
    fn four_clients(budget_mib: u32) -> (Arc<Clients>, [Arc<Client>; 4]) {
        let mut config = Config::default();
        config.options.max_client_memory_mib = budget_mib;
        let clients = Arc::new(Clients::new(config, Arc::default()));
        let all = [0, 1, 2, 3].map(|id| {
            let peer = SocketAddr::from(([127, 0, 0, 1], 1));
            let client = Arc::new(Client::new(id, peer, peer, Arc::clone(&clients)));
            clients.insert(Arc::clone(&client), tokio::spawn(async {}).abort_handle());
            if id > 0 {
                client.set_authenticated();
            }
            client
        });
        (clients, all)
    }

    fn closing(clients: &Clients) -> Vec<u64> {
        let list = lock(&clients.list);
        let closing = list
            .entries
            .values()
            .filter(|entry| entry.client.is_closing());
        closing.map(|entry| entry.client.id).collect()
    }

    #[tokio::test]
    async fn monitor_that_does_not_read_is_closed() {
        for (budget_mib, lines) in [(10, 11), (1024, 33)] {
            let (clients, all) = four_clients(budget_mib);
            for _ in 0..lines {
                assert!(closing(&clients).is_empty());
                all[1].add_monitor_line(&vec![0; MIB].into());
            }
            assert_eq!(closing(&clients), [1]);
        }
    }

    #[tokio::test]
    async fn too_many_monitors_close_the_oldest() {
        let (clients, all) = four_clients(1024);
        all[1].set_monitoring(true);
        for id in 100..132 {
            assert!(closing(&clients).is_empty());
            let peer = all[1].peer;
            Arc::new(Client::new(id, peer, peer, Arc::clone(&clients))).set_monitoring(true);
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
    async fn flood_from_one_network_closes_its_own_connections() {
        let clients = Arc::new(Clients::new(Config::default(), Arc::default()));
        for id in 0..20 {
            let network = u16::from(id > 0);
            let peer = SocketAddr::from(([0x2001, 0xdb8, 0, network, 0, 0, 0, id], 1));
            let client = Client::new(id.into(), peer, peer, Arc::clone(&clients));
            clients.insert(Arc::new(client), tokio::spawn(async {}).abort_handle());
        }
        assert!((0..3).all(|_| clients.close_unauthenticated()));
        assert_eq!(closing(&clients), [1, 2, 3]);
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
    async fn idle_unauthenticated_clients_yield_to_new_clients() {
        let mut config = Config {
            connection_bytes: MIB,
            ..Config::default()
        };
        config.options.max_client_memory_mib = 100;
        let clients = Arc::new(Clients::new(config, Arc::default()));
        let connect = |id| {
            let peer = SocketAddr::from(([127, 0, 0, 1], 1));
            let client = Arc::new(Client::new(id, peer, peer, Arc::clone(&clients)));
            clients.insert(Arc::clone(&client), tokio::spawn(async {}).abort_handle());
            client
        };
        let all: Vec<_> = (0..50).map(connect).collect();
        all[0].set_authenticated();
        all[0].set_memory(Memory::Requests, 52 * MIB);
        assert_eq!(closing(&clients), [1, 2]);
        connect(50);
        assert_eq!(closing(&clients), [1, 2, 3]);
        all[0].set_memory(Memory::Requests, 90 * MIB);
        assert_eq!(closing(&clients), Vec::from_iter(0..19));
    }

    #[tokio::test]
    async fn reply_to_a_closed_connection_uses_no_memory_budget() {
        let (clients, all) = four_clients(10);
        clients.remove(&all[1]);
        all[1].set_memory(Memory::Replies, 20 * MIB);
        assert!(!all[2].is_budget_exceeded());
    }
}
