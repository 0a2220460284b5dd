//! CLIENT TRACKING: tells clients when a key in their cache has changed.
//!
//! A client registers for its keys, and **then** reads them. So it cannot miss a change. The first
//! change ends the registration, and puts an [`Invalidation`] into the client's mailbox. The
//! connection takes it only after the replies to all registered reads.
//!
//! Only the client's own server knows the registration. As in Redis, it covers the keys with this
//! name in all databases.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use commands::Database;
use commands::acl::User;
use commands::messages::{Message, MessageKind, take_field};
use parking_lot::Mutex;
use resp::Reply;
use storage::Op;

use super::mailbox::{Content, Letter};
use crate::state::{Invalidation, Session, Tracking, TrackingMode};
use crate::{Client, Clients, parse};

/// Approximate memory for a registration without its key, in bytes.
const REGISTRATION_BYTES: usize = 128;
/// The registrations may take the memory budget of the clients divided by this number.
const BUDGET_DIVISOR: usize = 8;

/// The clients of a server that have turned on tracking.
#[derive(Debug, Default)]
pub(crate) struct Trackers {
    table: Mutex<Table>,
    /// True if there is such a client. Without one, writes take no lock.
    exist: AtomicBool,
    /// True if a client uses the mode BCAST.
    broadcasts: AtomicBool,
    is_forbidden: AtomicBool,
}

#[derive(Debug, Default)]
struct Table {
    trackers: BTreeMap<u64, Tracker>,
    /// The keys that clients have read, each with the id of a client. Those of a closed connection
    /// stay until the key changes or is evicted.
    reads: BTreeSet<(Bytes, u64)>,
    read_bytes: usize,
    /// The position in `reads` at which the eviction continues.
    eviction_cursor: (Bytes, u64),
    /// The ids of the clients in the mode BCAST, by prefix.
    prefixes: BTreeMap<Bytes, BTreeSet<u64>>,
}

#[derive(Debug)]
struct Tracker {
    client: Arc<Client>,
    options: Arc<Tracking>,
    user: Option<Arc<User>>,
}

impl Tracker {
    fn letter(&self, invalidation: Invalidation) -> Arc<Letter> {
        let clients = &self.client.clients;
        clients.letter(Content::Invalidation(invalidation))
    }

    fn send(&self, letter: Arc<Letter>) {
        let clients = &self.client.clients;
        self.client.add_letter(match self.options.redirect {
            Some(to) => clients.letter(Content::Redirected { to, letter }),
            None => letter,
        });
    }
}

/// The keys that some requests have changed.
#[derive(Default)]
struct Changes<'a> {
    /// The number of changes of each key.
    counts: BTreeMap<&'a [u8], usize>,
    /// The part of `counts` that each client with NOLOOP has caused, by its id.
    own_counts: BTreeMap<u64, BTreeMap<Bytes, usize>>,
    has_flush: bool,
}

impl<'a> Changes<'a> {
    fn new(ops: &'a [Op]) -> Self {
        let mut changes = Self::default();
        for op in ops {
            if let Some(key) = Database::changed_key(op) {
                *changes.counts.entry(key).or_default() += 1;
            } else if let Op::DeleteRange { range } = op {
                // A range that contains a database's lowest key counts as a flush.
                changes.has_flush |=
                    Database::all().any(|database| range.contains(&database.value_key(b"")));
            }
        }
        changes
    }

    fn add_own_changes(&mut self, mut messages: Bytes) {
        while let Some(mut message) = Message::decode(&mut messages) {
            if message.kind == MessageKind::OwnChanges
                && let Some(id) = parse(&message.channel)
            {
                let counts = self.own_counts.entry(id).or_default();
                while let Some(key) = take_field(&mut message.payload) {
                    *counts.entry(key).or_default() += 1;
                }
            }
        }
    }

    /// Returns true if no other client than `id` has changed `key`, and `id` uses NOLOOP.
    fn are_own(&self, id: u64, key: &[u8]) -> bool {
        let own = self.own_counts.get(&id).and_then(|counts| counts.get(key));
        own == self.counts.get(key)
    }
}

impl Table {
    fn insert(&mut self, tracker: Tracker) {
        let id = tracker.client.id();
        for prefix in &tracker.options.prefixes {
            self.prefixes.entry(prefix.clone()).or_default().insert(id);
        }
        self.trackers.insert(id, tracker);
    }

    fn remove(&mut self, id: u64) {
        let Some(tracker) = self.trackers.remove(&id) else {
            return;
        };
        for prefix in &tracker.options.prefixes {
            if let Some(ids) = self.prefixes.get_mut(prefix) {
                ids.remove(&id);
                if ids.is_empty() {
                    self.prefixes.remove(prefix);
                }
            }
        }
    }

    /// Ends a registration, and tells its client to drop the key. All readers of the key share
    /// `letter`.
    fn invalidate(&mut self, read: (Bytes, u64), letter: &mut Option<Arc<Letter>>) {
        self.reads.remove(&read);
        let (key, id) = read;
        self.read_bytes -= REGISTRATION_BYTES + key.len();

        // The client may have turned tracking off, or changed its mode.
        if let Some(tracker) = self.trackers.get(&id)
            && tracker.options.mode != TrackingMode::Broadcast
        {
            let new = || tracker.letter(Invalidation::Keys(vec![key]));
            tracker.send(Arc::clone(letter.get_or_insert_with(new)));
        }
    }

    fn invalidate_all(&mut self) {
        self.reads.clear();
        self.read_bytes = 0;
        for tracker in self.trackers.values() {
            tracker.send(tracker.letter(Invalidation::All));
        }
    }

    fn invalidate_reads(&mut self, changes: &Changes<'_>) {
        for &key in changes.counts.keys() {
            let key = Bytes::copy_from_slice(key);
            let readers = self.reads.range((key.clone(), 0)..=(key.clone(), u64::MAX));
            // A client that is not told keeps the key in its cache, so it stays registered.
            let others = readers.filter(|(_, id)| !changes.are_own(*id, &key));

            let mut letter = None;
            for read in Vec::from_iter(others.cloned()) {
                self.invalidate(read, &mut letter);
            }
        }
    }

    /// Sends one invalidation for each client and prefix with changed keys.
    fn broadcast(&self, changes: &Changes<'_>) {
        let mut batches = BTreeMap::<_, Vec<Bytes>>::new();
        for &key in changes.counts.keys() {
            for (prefix, _) in prefixes_of(key, &self.prefixes) {
                let key = Bytes::copy_from_slice(key);
                batches.entry(prefix).or_default().push(key);
            }
        }

        for (prefix, keys) in batches {
            // The clients that get all these keys share one letter.
            let mut shared = None;
            for &id in &self.prefixes[prefix] {
                let tracker = &self.trackers[&id];
                let is_shown = |key: &&Bytes| {
                    tracker.user.iter().all(|user| user.may_read(key)) && !changes.are_own(id, key)
                };
                let shown = keys.iter().filter(is_shown);
                let new = || tracker.letter(Invalidation::Keys(shown.clone().cloned().collect()));

                match shown.clone().count() {
                    0 => {}
                    count if count < keys.len() => tracker.send(new()),
                    _ => tracker.send(Arc::clone(shared.get_or_insert_with(new))),
                }
            }
        }
    }

    /// Ends registrations until the others fit into `max_bytes`. Each key gets its turn.
    fn evict(&mut self, max_bytes: usize) {
        while self.read_bytes > max_bytes {
            let after_cursor = self.reads.range(&self.eviction_cursor..).next();
            let Some(next) = after_cursor.or(self.reads.first()).cloned() else {
                break;
            };
            self.eviction_cursor = next.clone();
            self.invalidate(next, &mut None);
        }
    }
}

/// Returns the entries of `map` with whose name `key` begins.
fn prefixes_of<'a, T>(key: &[u8], map: &'a BTreeMap<Bytes, T>) -> Vec<(&'a Bytes, &'a T)> {
    let mut found = Vec::new();
    // All prefixes that are not found yet are also prefixes of `rest`, so none is greater.
    let mut rest = key;
    while let Some((name, value)) = map
        .range::<[u8], _>((Unbounded, Included(rest)))
        .next_back()
    {
        let common_len = rest.iter().zip(name).take_while(|(a, b)| a == b).count();
        // If `name` is not a prefix, no remaining prefix is longer than the common part.
        if common_len < name.len() {
            rest = &rest[..common_len];
            continue;
        }

        found.push((name, value));
        match common_len.checked_sub(1) {
            Some(shorter) => rest = &rest[..shorter],
            None => break,
        }
    }
    found
}

impl Trackers {
    /// Returns the user whose rights apply to the invalidations of a connection.
    pub(crate) fn user_of(&self, id: u64) -> Option<Arc<User>> {
        self.table.lock().trackers.get(&id)?.user.clone()
    }

    /// Returns true if a client uses the mode BCAST. It may then cache what any connection reads.
    #[inline]
    pub(crate) fn broadcasts(&self) -> bool {
        self.broadcasts.load(Relaxed)
    }

    /// Returns the number of clients with tracking.
    pub(crate) fn clients(&self) -> usize {
        self.table.lock().trackers.len()
    }

    /// Returns the number of registrations.
    pub(crate) fn reads(&self) -> usize {
        self.table.lock().reads.len()
    }

    /// Returns the number of keys that have a registration.
    pub(crate) fn keys(&self) -> usize {
        let table = self.table.lock();
        let mut keys = Vec::from_iter(table.reads.iter().map(|(key, _client)| key));
        keys.dedup();
        keys.len()
    }

    /// Returns the number of prefixes that clients in the mode BCAST follow.
    pub(crate) fn prefixes(&self) -> usize {
        self.table.lock().prefixes.len()
    }

    /// Stops the tracking of a connection.
    pub(crate) fn remove(&self, id: u64) {
        let mut table = self.table.lock();
        table.remove(id);
        self.broadcasts.store(!table.prefixes.is_empty(), Relaxed);
        if table.trackers.is_empty() {
            *table = Table::default();
            self.exist.store(false, Relaxed);
        }
    }

    /// Tells all clients to empty their caches.
    pub(crate) fn invalidate_all(&self) {
        self.table.lock().invalidate_all();
    }

    /// See [`Clients::report_changes`].
    #[inline]
    pub(crate) fn report<'a>(&self, ops: &[Op], messages: impl IntoIterator<Item = &'a [u8]>) {
        if ops.is_empty() || !self.exist.load(Relaxed) {
            return;
        }

        let mut changes = Changes::new(ops);
        if changes.has_flush {
            return self.invalidate_all();
        }
        for messages in messages {
            changes.add_own_changes(Bytes::copy_from_slice(messages));
        }

        let mut table = self.table.lock();
        table.invalidate_reads(&changes);
        table.broadcast(&changes);
    }
}

impl Clients {
    /// Refuses CLIENT TRACKING from now on, because this server does not learn of all changes.
    pub fn forbid_tracking(&self) {
        self.trackers.is_forbidden.store(true, Relaxed);
    }

    /// Begins to send invalidations with these `options`, and with the rights of the session's
    /// current user. `None` stops them, and never fails. The error is the reply for the client.
    pub(crate) fn set_tracker(
        &self,
        session: &Session,
        options: Option<&Arc<Tracking>>,
    ) -> Result<(), Reply> {
        let Some((options, client)) = options.zip(self.find(session.id())) else {
            self.trackers.remove(session.id());
            return Ok(());
        };
        if self.trackers.is_forbidden.load(Relaxed) {
            return Err(Reply::error(
                "ERR CLIENT TRACKING does not work with --store, because a server does not see the writes of the others: turn off the client's cache",
            ));
        }

        let mut table = self.trackers.table.lock();
        table.remove(session.id());
        table.insert(Tracker {
            client,
            options: Arc::clone(options),
            user: session.user().cloned(),
        });
        self.trackers.exist.store(true, Relaxed);
        let broadcasts = !table.prefixes.is_empty();
        self.trackers.broadcasts.store(broadcasts, Relaxed);
        Ok(())
    }
}

impl Client {
    /// Registers the client for the next change of each key. Call it before the keys are read, and
    /// do not call [`Client::take_messages`] before the replies are in the output.
    pub(crate) fn track<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        let max_bytes = self.clients.max_bytes / BUDGET_DIVISOR;

        let mut table = self.clients.trackers.table.lock();
        for key in keys {
            // Copy the key, because it may keep a large read buffer alive.
            if table.reads.insert((Bytes::copy_from_slice(key), self.id())) {
                table.read_bytes += REGISTRATION_BYTES + key.len();
                table.evict(max_bytes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_finds_exactly_the_prefixes_of_a_key() {
        let names = ["", "a", "aa", "aab", "ab", "abb", "abc", "b", "ba"];
        for skipped in 0..names.len() {
            let map = BTreeMap::from_iter(names[skipped..].iter().map(|&name| (name.into(), ())));
            for key in names.into_iter().chain(["abcd", "abz", "ac", "c"]) {
                let found = prefixes_of(key.as_bytes(), &map);
                let expected = map.iter().rev();
                let expected = expected.filter(|(name, ())| key.as_bytes().starts_with(name));
                assert_eq!(found, Vec::from_iter(expected), "{key}");
            }
        }
    }

    #[test]
    fn noloop_hides_a_key_only_if_no_other_client_changed_it() {
        let delete = |key: &[u8]| Op::Delete {
            key: Database::default().value_key(key),
        };
        let ops = [delete(b"own"), delete(b"shared"), delete(b"shared")];
        let mut changes = Changes::new(&ops);
        changes.add_own_changes(Message::own_changes(7, &ops[..2]).encode().into());

        assert!(changes.are_own(7, b"own"));
        assert!(!changes.are_own(7, b"shared"));
        assert!(!changes.are_own(8, b"own"));
    }
}
