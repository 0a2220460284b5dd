//! The list of open connections, and the memory budget that they share.
//!
//! Each connection reports the memory that it uses. If the sum exceeds the budget, the server closes connections until the others fit: first those
//! that have not authenticated, then the largest. Redis does the same with `maxmemory-clients`. The other connections pause until the closed ones
//! have freed their memory. This cannot deadlock, because closing a connection does not wait for its client.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::Stats;
use crate::log_limit::LogLimit;

/// Memory is rounded down to a multiple of this size. So a connection with small requests and replies takes no lock, and is never closed.
const MEMORY_UNIT_BYTES: usize = 16 << 10;

/// A purpose for which a connection uses memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    /// Received requests, complete or not.
    Requests,
    /// Replies that are computed but not sent.
    Replies,
    /// State of the handler, such as an open transaction and watched keys.
    Session,
}

/// The open connections of a server.
#[derive(Debug)]
pub(crate) struct Clients {
    max_memory_bytes: usize,
    stats: Arc<Stats>,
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
    /// True once the client has finished the TLS handshake and sent the password, if the server requires them.
    is_authenticated: bool,
    /// True if the task was aborted, but has not ended yet.
    is_closing: bool,
}

impl Entry {
    fn close(&mut self) {
        self.is_closing = true;
        self.task.abort();
    }
}

impl Clients {
    pub(crate) fn new(max_memory_bytes: usize, stats: Arc<Stats>) -> Self {
        Self {
            max_memory_bytes,
            stats,
            list: Mutex::default(),
            memory_freed: Notify::new(),
        }
    }

    /// Adds a connection, which `task` serves.
    pub(crate) fn insert(&self, client: Arc<Client>, task: AbortHandle) {
        let entry = Entry {
            client,
            task,
            is_authenticated: false,
            is_closing: false,
        };
        self.list().entries.insert(entry.client.id, entry);
    }

    /// Removes a connection whose task has ended, and returns its memory to the budget.
    pub(crate) fn remove(&self, client: &Client) {
        let mut list = self.list();
        list.entries.remove(&client.id);
        self.update_total(&mut list, client.memory_bytes(), 0);
    }

    /// Closes the oldest connection that has not authenticated. Returns false if there is none.
    pub(crate) fn close_unauthenticated(&self) -> bool {
        let mut list = self.list();
        let mut entries = list.entries.values_mut();
        let oldest = entries.find(|entry| !entry.is_authenticated && !entry.is_closing);
        oldest.map(Entry::close).is_some()
    }

    /// Records that memory of a connection has changed from `old` to `new` bytes.
    fn update_total(&self, list: &mut List, old: usize, new: usize) {
        let before = self.stats.memory_bytes.load(Ordering::Relaxed);
        let after = before - old + new;
        self.stats.memory_bytes.store(after, Ordering::SeqCst);
        if after > self.max_memory_bytes {
            self.evict(list);
        } else if before > self.max_memory_bytes {
            self.memory_freed.notify_waiters();
        }
    }

    /// Closes connections until the memory of the others fits into the budget.
    fn evict(&self, list: &mut List) {
        let entries = list.entries.values_mut();
        let mut open: Vec<_> = entries
            .filter(|entry| !entry.is_closing && entry.client.memory_bytes() > 0)
            .collect();
        open.sort_by_key(|entry| (!entry.is_authenticated, entry.client.memory_bytes()));
        let mut used: usize = open.iter().map(|entry| entry.client.memory_bytes()).sum();
        while used > self.max_memory_bytes
            && let Some(entry) = open.pop()
        {
            let bytes = entry.client.memory_bytes();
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

    fn list(&self) -> MutexGuard<'_, List> {
        // The list is correct even after a panic, because each change is a single call.
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One connection and its part of the memory budget.
#[derive(Debug)]
pub struct Client {
    id: u64,
    pub(crate) peer: SocketAddr,
    /// Bytes for each kind of [`Memory`]. They change only while the list is locked.
    memory: [AtomicUsize; 3],
    clients: Arc<Clients>,
}

impl Client {
    pub(crate) fn new(id: u64, peer: SocketAddr, clients: Arc<Clients>) -> Self {
        Self {
            id,
            peer,
            memory: Default::default(),
            clients,
        }
    }

    /// Returns the number of the connection, which is unique and begins at 1.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Reports that the connection now uses `bytes` for `purpose`. If the budget is then exceeded, closes connections, possibly this one.
    pub fn set_memory(&self, purpose: Memory, bytes: usize) {
        let bytes = bytes - bytes % MEMORY_UNIT_BYTES;
        let counted = &self.memory[purpose as usize];
        if counted.load(Ordering::Relaxed) == bytes {
            return;
        }
        let mut list = self.clients.list();
        // Another thread may report a reply after the connection has ended.
        if list.entries.contains_key(&self.id) {
            let old = counted.swap(bytes, Ordering::Relaxed);
            self.clients.update_total(&mut list, old, bytes);
        }
    }

    /// Returns true while all connections together use more memory than the budget allows.
    pub fn is_budget_exceeded(&self) -> bool {
        self.clients.stats.memory_bytes.load(Ordering::SeqCst) > self.clients.max_memory_bytes
    }

    /// Waits until the memory of all connections fits into the budget.
    pub async fn wait_for_memory(&self) {
        while self.is_budget_exceeded() {
            // Create the future before the second check. Otherwise, a notification between these two steps would be missed.
            let freed = self.clients.memory_freed.notified();
            if self.is_budget_exceeded() {
                freed.await;
            }
        }
    }

    /// Marks the connection as authenticated, so that new connections cannot take its place.
    pub(crate) fn set_authenticated(&self) {
        if let Some(entry) = self.clients.list().entries.get_mut(&self.id) {
            entry.is_authenticated = true;
        }
    }

    fn memory_bytes(&self) -> usize {
        let parts = self.memory.iter();
        parts.map(|bytes| bytes.load(Ordering::Relaxed)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns a list with a budget of 10 MiB, and its connections 0 to 3. Connection 0 has not authenticated.
    fn four_clients() -> (Arc<Clients>, [Arc<Client>; 4]) {
        let clients = Arc::new(Clients::new(10 * MIB, Arc::default()));
        let all = [0, 1, 2, 3].map(|id| {
            let peer = SocketAddr::from(([127, 0, 0, 1], 1));
            let client = Arc::new(Client::new(id, peer, Arc::clone(&clients)));
            clients.insert(Arc::clone(&client), tokio::spawn(async {}).abort_handle());
            if id > 0 {
                client.set_authenticated();
            }
            client
        });
        (clients, all)
    }

    fn closing(clients: &Clients) -> Vec<u64> {
        let list = clients.list();
        let closing = list.entries.values().filter(|entry| entry.is_closing);
        closing.map(|entry| entry.client.id).collect()
    }

    #[tokio::test]
    async fn only_the_connection_that_uses_most_memory_is_closed() {
        let (clients, all) = four_clients();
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
        let (clients, all) = four_clients();
        all[1].set_memory(Memory::Requests, 10 * MIB);
        all[0].set_memory(Memory::Requests, MIB);
        assert_eq!(closing(&clients), [0]);
    }

    #[tokio::test]
    async fn reply_to_a_closed_connection_uses_no_memory_budget() {
        let (clients, all) = four_clients();
        clients.remove(&all[1]);
        all[1].set_memory(Memory::Replies, 20 * MIB);
        assert!(!all[2].is_budget_exceeded());
    }
}
