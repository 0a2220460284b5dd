//! The order in which keys were used, for the eviction policies `allkeys-lru` and `volatile-lru`.
//!
//! The order exists only in memory. Keys that were not used since the server started count as the
//! oldest ones. Unless stated otherwise, keys in this module are the engine keys of metadata
//! records.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hashlink::LinkedHashMap;
use storage::pool::{MemoryPool, Part, Pressure, Reservation, block_bytes};
use storage::{Direction, KeyRange, Op, Reader, Usage};

use crate::context::cursors::starting_at;
use crate::hash::hash;
use crate::keyspace::{self, Column};
use crate::{Database, Result};

/// Maximum number of used keys that one search for unused keys skips.
const MAX_SKIPPED: usize = 10_000;
/// Maximum size of the keys that [`Recency::take_reads`] returns, in bytes.
const MAX_READS_BYTES: usize = 1 << 20;
/// Number of keys from which another thread frees their memory, when all are forgotten at once.
const MIN_KEYS_FREED_ELSEWHERE: usize = 10_000;

/// Memory in bytes that the table may always take.
const MIN_TABLE_BYTES: u64 = 64 << 10;
/// Number of lists for each database. A hash table blocks the server while it doubles, so each has
/// only a part of the keys.
const SHARDS: u64 = 16;
/// Memory of a node in a list: two links, the key's pointer and length, and its [`Use`].
const NODE_BYTES: u64 = block_bytes(4 * size_of::<usize>() + size_of::<Use>()) as u64;
/// Memory of a slot in a hash table: a pointer and a control byte.
const SLOT_BYTES: u64 = size_of::<usize>() as u64 + 1;

/// Returns the memory that the table needs for `keys`, in bytes. Its hash tables are at least half
/// full, and the allocator rounds each key up by about an eighth.
#[inline]
pub(super) fn table_bytes(keys: Usage) -> u64 {
    keys.keys * (NODE_BYTES + 2 * SLOT_BYTES + 8) + keys.key_bytes + keys.key_bytes / 8
}

/// The keys that may be evicted.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    #[default]
    AllKeys,
    ExpiringKeys,
}

impl Scope {
    /// Returns the column that has an entry for each of these keys.
    fn column(self) -> Column {
        match self {
            Self::AllKeys => Column::Metadata,
            Self::ExpiringKeys => Column::Expiry,
        }
    }

    /// Returns true if `key` with the metadata `record` is one of these keys.
    fn contains(self, key: &[u8], record: &[u8]) -> bool {
        self == Self::AllKeys || keyspace::expiry_in(key, record).is_some()
    }
}

/// The way in which a key was used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UseKind {
    /// A read on this server, which [`Recency::take_reads`] reports.
    LocalRead,
    /// A write, or a read that another replica has reported.
    Other,
}

/// The latest use of a key.
#[derive(Debug, Clone, Copy)]
struct Use {
    /// Its position among all uses.
    number: u64,
    kind: UseKind,
}

/// The keys in a scope that were used since the server started.
#[derive(Debug)]
pub(crate) struct Recency {
    scope: Scope,
    lists: Lists,
    /// All that `lists` has allocated.
    memory: Reservation,
    /// Number of calls of [`Recency::defragment`].
    moved_lists: usize,
    /// Number of uses so far.
    uses: u64,
    /// The value of `uses` at the last call of [`Recency::take_reads`].
    reported: u64,
    /// An engine key in the column of the scope. The keys of all earlier entries were used.
    first_unused: Bytes,
    /// The memory in bytes above which the oldest keys are forgotten. Otherwise, keys that a
    /// failed script has written and read would stay forever.
    max_bytes: u64,
}

/// The lists by database and shard. Each database has its own, so that FLUSHDB need not visit its
/// keys.
type Lists = BTreeMap<(Database, u64), UsedKeys>;

/// Returns the list for `key`; `None` if it is not the engine key of a metadata record.
fn list_of(key: &[u8]) -> Option<(Database, u64)> {
    let (database, _) = Database::of_value_key(key)?;
    Some((database, hash(key) % SHARDS))
}

/// Some of the used keys, the least recently used one first.
#[derive(Debug, Default)]
struct UsedKeys {
    keys: LinkedHashMap<Box<[u8]>, Use>,
    /// Number of allocated nodes. The map keeps those of removed keys for new ones.
    nodes: usize,
    /// Memory of the keys themselves, in bytes.
    key_bytes: u64,
}

impl UsedKeys {
    /// Returns the memory that this list has allocated, in bytes.
    fn bytes(&self) -> u64 {
        let slots = self.keys.capacity().next_power_of_two() as u64;
        self.key_bytes + self.nodes as u64 * NODE_BYTES + slots * SLOT_BYTES
    }

    fn touch(&mut self, key: &[u8], latest: Use) {
        if let Some(earlier) = self.keys.to_back(key) {
            *earlier = latest;
            return;
        }

        self.keys.insert(key.into(), latest);
        self.key_bytes += block_bytes(key.len()) as u64;
        self.nodes = self.nodes.max(self.keys.len());
    }

    fn forget(&mut self, key: &[u8]) {
        if self.keys.remove(key).is_some() {
            self.key_bytes -= block_bytes(key.len()) as u64;
        }

        if self.keys.len() < self.nodes - self.nodes / 8 {
            self.keys.shrink_to_fit();
            self.nodes = self.keys.len();
        }
    }
}

impl Recency {
    /// Creates an empty table that counts its memory in `pool`.
    pub(crate) fn new(pool: &Arc<MemoryPool>) -> Self {
        Self {
            scope: Scope::default(),
            lists: Lists::new(),
            memory: pool.reserve(Part::LruTable),
            moved_lists: 0,
            uses: 0,
            reported: 0,
            first_unused: Bytes::new(),
            max_bytes: u64::MAX,
        }
    }

    /// Limits the table to `max_bytes` of memory, and searches for unused keys from the beginning.
    /// Keeps the order unless the scope changes.
    pub(crate) fn restart(self, scope: Scope, max_bytes: u64) -> Self {
        let kept = if scope == self.scope {
            self
        } else {
            Self::new(self.memory.pool())
        };
        Self {
            scope,
            max_bytes: max_bytes.max(MIN_TABLE_BYTES),
            first_unused: Bytes::new(),
            ..kept
        }
    }

    /// Records a read of `key`, which has the expiry time `expires_at_ms`.
    pub(crate) fn note_read(&mut self, key: &[u8], expires_at_ms: Option<u64>) {
        if self.scope == Scope::AllKeys || expires_at_ms.is_some() {
            self.touch(key, UseKind::LocalRead);
        }
    }

    /// Makes `key` the most recently used key.
    pub(crate) fn touch(&mut self, key: &[u8], kind: UseKind) {
        self.uses += 1;
        let latest = Use {
            number: self.uses,
            kind,
        };
        self.change_list(key, |used| used.touch(key, latest));

        // Forgetting more keys than are added lets the table shrink.
        for _ in 0..2 {
            if self.memory.bytes() > self.max_bytes
                || self.memory.pool().pressure() == Pressure::Exhausted
            {
                self.forget_oldest();
            }
        }
    }

    #[cold]
    fn forget_oldest(&mut self) {
        let oldest = by_use(&self.lists).next().map(Box::<[u8]>::from);
        if let Some(oldest) = oldest {
            self.forget(&oldest);
            // The forgotten key now counts as unused, and may sort before `first_unused`.
            self.first_unused.clear();
        }
    }

    fn forget(&mut self, key: &[u8]) {
        self.change_list(key, |used| used.forget(key));
    }

    /// Calls `change` with the list for `key`, and counts its memory.
    fn change_list(&mut self, key: &[u8], change: impl FnOnce(&mut UsedKeys)) {
        let Some(list) = list_of(key) else {
            return;
        };
        let mut others = self.memory.bytes();
        let used = self
            .lists
            .entry(list)
            .and_modify(|used| others -= used.bytes());
        let used = used.or_default();

        change(used);
        if others + used.bytes() != self.memory.bytes() {
            self.memory.resize(others + used.bytes());
        }
    }

    /// Moves the keys of one list to new allocations, so that the pages between evicted keys become
    /// free. Successive calls take the lists in turn.
    pub(crate) fn defragment(&mut self) {
        self.moved_lists += 1;
        let turn = self.moved_lists % self.lists.len().max(1);
        if let Some(used) = self.lists.values_mut().nth(turn) {
            let mut moved = UsedKeys::default();
            for (key, &latest) in &used.keys {
                moved.touch(key, latest);
            }
            *used = moved;
        }
        self.memory
            .resize(self.lists.values().map(UsedKeys::bytes).sum());
    }

    /// Forgets the keys in `range`, which must not be empty.
    fn forget_range(&mut self, range: &KeyRange) {
        // Commands delete only whole databases as a range. If a part of one stayed in the table,
        // eviction would merely choose keys that no longer exist.
        let Some(columns) = range.whole_columns() else {
            return;
        };
        let is_deleted = |(database, _): &(Database, u64), _: &mut UsedKeys| {
            columns.contains(&database.column(Column::Metadata))
        };
        let forgotten = Vec::from_iter(self.lists.extract_if(.., is_deleted));
        self.memory
            .resize(self.lists.values().map(UsedKeys::bytes).sum());

        let keys: usize = forgotten.iter().map(|(_, used)| used.keys.len()).sum();
        if keys >= MIN_KEYS_FREED_ELSEWHERE {
            // If no thread can be started, this one frees the memory.
            let _ = std::thread::Builder::new().spawn(move || drop(forgotten));
        }
    }

    pub(crate) fn record(&mut self, ops: &[Op]) {
        for op in ops {
            match op {
                Op::Put { key, value } if Database::of_value_key(key).is_some() => {
                    if self.scope.contains(key, value) {
                        self.touch(key, UseKind::Other);
                    } else {
                        self.forget(key);
                    }
                }
                Op::Delete { key } => self.forget(key),
                Op::DeleteRange { range } if !range.is_empty() => self.forget_range(range),
                Op::Put { .. } | Op::DeleteRange { .. } => {}
            }
        }
    }

    /// Returns the keys that were read since the last call, in the order of their use. Above
    /// `MAX_READS_BYTES`, the oldest ones are left out.
    pub(crate) fn take_reads(&mut self) -> Vec<Bytes> {
        let first = std::mem::replace(&mut self.reported, self.uses) + 1;
        let lists = self.lists.values().map(|used| used.keys.iter().rev());
        let newest_first = merge(lists, |(_, latest)| Reverse(latest.number));

        let mut keys = Vec::new();
        let mut bytes = 0;
        for (key, latest) in newest_first.take_while(|(_, latest)| latest.number >= first) {
            bytes += size_of::<Bytes>() + key.len();
            if bytes > MAX_READS_BYTES {
                break;
            }
            if latest.kind == UseKind::LocalRead {
                keys.push(Bytes::copy_from_slice(key));
            }
        }

        keys.reverse();
        keys
    }

    /// Returns [victims](super::eviction::Eviction::victims) in the order in which they should be
    /// evicted: first the stored keys without a recorded use, then the others by their last use.
    pub(crate) fn oldest_first<'a>(
        &'a mut self,
        reader: &'a dyn Reader,
    ) -> impl Iterator<Item = Result<Bytes>> {
        let scope = self.scope;
        let mut stored = stored_from(reader, scope.column(), self.first_unused.clone());
        // This key sorts after the keys of all columns.
        let end = Bytes::from_static(&[u8::MAX]);
        let mut next_start = Some(&mut self.first_unused);
        let lists = &self.lists;
        let mut skipped = 0;

        let unused = std::iter::from_fn(move || {
            while skipped < MAX_SKIPPED {
                let key = match stored.next().transpose() {
                    Ok(key) => key,
                    Err(error) => return Some(Err(error.into())),
                };
                if let Some(start) = &mut next_start {
                    **start = key.clone().unwrap_or(end.clone());
                }
                let key = key?;
                let was_used = keyspace::metadata_key_of(&key)
                    .is_some_and(|metadata_key| is_used(lists, &metadata_key));
                if !was_used {
                    // The next search starts at this key, because the caller may fail to remove it.
                    next_start = None;
                    return Some(Ok(key));
                }
                skipped += 1;
            }
            None
        });

        // The order can be wrong about an expiry: a script may have set it, and then have failed.
        let used_keys = by_use(lists);
        let used = used_keys.filter_map(move |key| match is_outside(scope, reader, key) {
            Ok(true) => None,
            Ok(false) => Some(Ok(Bytes::copy_from_slice(key))),
            Err(error) => Some(Err(error)),
        });
        unused.chain(used)
    }
}

fn is_used(lists: &Lists, key: &[u8]) -> bool {
    let used = list_of(key).and_then(|list| lists.get(&list));
    used.is_some_and(|used| used.keys.contains_key(key))
}

/// Returns the used keys of all databases, the least recently used one first.
fn by_use(lists: &Lists) -> impl Iterator<Item = &[u8]> {
    let lists = lists.values().map(|used| used.keys.iter());
    merge(lists, |(_, latest)| latest.number).map(|(key, _)| &key[..])
}

/// Merges a few `lists`, each of which is sorted by `rank`.
fn merge<T, R: Ord + Copy>(
    lists: impl Iterator<Item = impl Iterator<Item = T>>,
    rank: impl Fn(&T) -> R,
) -> impl Iterator<Item = T> {
    let mut lists = Vec::from_iter(lists.map(Iterator::peekable));
    std::iter::from_fn(move || {
        let ranked = lists
            .iter_mut()
            .filter_map(|list| Some((rank(list.peek()?), list)));
        let (_, first) = ranked.min_by_key(|(rank, _)| *rank)?;
        first.next()
    })
}

/// Returns true if `key` is stored, but does not belong to `scope`.
fn is_outside(scope: Scope, reader: &dyn Reader, key: &[u8]) -> Result<bool> {
    if scope == Scope::AllKeys {
        return Ok(false);
    }
    Ok(reader
        .get(key)?
        .is_some_and(|record| !scope.contains(key, &record)))
}

/// Returns the engine keys in `column` of all databases in order, beginning at `start`.
fn stored_from(
    reader: &dyn Reader,
    column: Column,
    start: Bytes,
) -> impl Iterator<Item = storage::Result<Bytes>> {
    let first_column = start.first().copied().unwrap_or(0);
    Database::all()
        .filter(move |database| database.column(column) >= first_column)
        .flat_map(move |database| {
            reader.scan_keys(
                &starting_at(&database.range(column), &start),
                Direction::Forward,
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flush_forgets_one_database_and_keeps_the_order_of_the_others() {
        let databases = Vec::from_iter(Database::all().take(3));
        let mut recency = Recency::new(&Arc::default());
        let mut kept = Vec::new();
        for number in 0..3 * MIN_KEYS_FREED_ELSEWHERE {
            let key = databases[number % 3].value_key(number.to_string().as_bytes());
            recency.touch(&key, UseKind::LocalRead);
            if number % 3 != 1 {
                kept.push(key);
            }
        }

        let range = databases[1].range(Column::Metadata);
        recency.record(&[Op::DeleteRange { range }]);
        assert!(by_use(&recency.lists).eq(kept.iter().map(|key| &key[..])));
        assert_eq!(recency.take_reads(), kept);
    }
}
