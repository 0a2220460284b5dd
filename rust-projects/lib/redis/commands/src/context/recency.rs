//! The order in which keys were used, for the eviction policies `allkeys-lru` and `volatile-lru`.
//!
//! The order exists only in memory. Keys that were not used since the server started count as the
//! oldest ones. Unless stated otherwise, keys in this module are the engine keys of metadata
//! records.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Direction, KeyRange, Op, Reader};

use crate::context::cursors::starting_at;
use crate::keyspace::{self, Column};
use crate::{Database, Result};

/// Maximum number of used keys that one search for unused keys skips.
const MAX_SKIPPED: usize = 10_000;
/// Maximum size of the keys that [`Recency::take_reads`] returns, in bytes.
const MAX_READS_BYTES: usize = 1 << 20;
/// Number of keys from which another thread frees their memory, when all are forgotten at once.
const MIN_KEYS_FREED_ELSEWHERE: usize = 10_000;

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

/// The keys in a scope that were used since the server started.
#[derive(Debug, Default)]
pub(crate) struct Recency {
    scope: Scope,
    /// Each database has its own lists, so that FLUSHDB need not visit its keys.
    databases: BTreeMap<Database, UsedKeys>,
    /// Number of uses so far.
    uses: u64,
    /// The value of `uses` at the last call of [`Recency::take_reads`].
    reported: u64,
    /// An engine key in the column of the scope. The keys of all earlier entries were used.
    first_unused: Bytes,
    /// The total [`cost`] above which the oldest keys are forgotten. Otherwise, keys that a
    /// failed script has written and read would stay forever.
    max_bytes: u64,
}

/// The used keys of one database.
#[derive(Debug, Default)]
struct UsedKeys {
    /// For each key, the sequence number of its latest use.
    last_use: BTreeMap<Bytes, u64>,
    /// The same keys, ordered by their last use.
    by_use: BTreeMap<u64, (Bytes, UseKind)>,
    /// Total [`cost`] of the keys.
    bytes: u64,
}

impl UsedKeys {
    /// Records that `key` had the use with the sequence number `number`.
    fn touch(&mut self, key: &[u8], number: u64, kind: UseKind) {
        let before = self
            .last_use
            .get_mut(key)
            .map(|last| std::mem::replace(last, number));
        let key = match before.and_then(|before| self.by_use.remove(&before)) {
            Some((key, _)) => key,
            None => {
                // Copy the key, because it may share a large buffer.
                let key = Bytes::copy_from_slice(key);
                self.last_use.insert(key.clone(), number);
                self.bytes += cost(&key);
                key
            }
        };
        self.by_use.insert(number, (key, kind));
    }

    fn forget(&mut self, key: &[u8]) {
        if let Some(last) = self.last_use.remove(key) {
            self.bytes -= cost(key);
            self.by_use.remove(&last);
        }
    }

    /// Forgets the keys in `range`, which must not be empty.
    fn forget_range(&mut self, range: &KeyRange) {
        let ends = [
            self.last_use.first_key_value(),
            self.last_use.last_key_value(),
        ];
        let has_all = ends.iter().flatten().all(|(key, _)| range.contains(key));
        if has_all && self.last_use.len() >= MIN_KEYS_FREED_ELSEWHERE {
            // If no thread can be started, this one frees the memory.
            let forgotten = std::mem::take(self);
            let _ = std::thread::Builder::new().spawn(move || drop(forgotten));
            return;
        }

        let bounds = (range.start.clone(), range.end.clone());
        for (key, last) in self.last_use.extract_if(bounds, |_, _| true) {
            self.bytes -= cost(&key);
            self.by_use.remove(&last);
        }
    }
}

/// Returns the size of `key` for [`UsedKeys::bytes`]. It is less than the size that the memory
/// limit counts.
fn cost(key: &[u8]) -> u64 {
    key.len() as u64 + 64
}

impl Recency {
    /// Prepares for data with a memory limit of `data_bytes`, and searches for unused keys from the
    /// beginning. Keeps the order unless the scope changes.
    pub(crate) fn restart(self, scope: Scope, data_bytes: u64) -> Self {
        let kept = if scope == self.scope {
            self
        } else {
            Self::default()
        };
        Self {
            scope,
            max_bytes: data_bytes.saturating_mul(2),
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
        let Some((database, _)) = Database::of_value_key(key) else {
            return;
        };
        self.uses += 1;
        let used = self.databases.entry(database).or_default();
        used.touch(key, self.uses, kind);

        while self.databases.values().map(|used| used.bytes).sum::<u64>() > self.max_bytes {
            let oldest = by_use(&self.databases).next().cloned();
            self.forget(&oldest.expect("only keys have a cost"));
            // The forgotten key now counts as unused, and may sort before `first_unused`.
            self.first_unused.clear();
        }
    }

    fn forget(&mut self, key: &[u8]) {
        let database = Database::of_value_key(key);
        if let Some(used) = database.and_then(|(database, _)| self.databases.get_mut(&database)) {
            used.forget(key);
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
                Op::DeleteRange { range } if !range.is_empty() => {
                    for used in self.databases.values_mut() {
                        used.forget_range(range);
                    }
                }
                Op::Put { .. } | Op::DeleteRange { .. } => {}
            }
        }
    }

    /// Returns the keys that were read since the last call, in the order of their use. Above
    /// `MAX_READS_BYTES`, the oldest ones are left out.
    pub(crate) fn take_reads(&mut self) -> Vec<Bytes> {
        let first = std::mem::replace(&mut self.reported, self.uses) + 1;
        let lists = self.databases.values();
        let newest_first = lists.map(|used| used.by_use.range(first..).rev());

        let mut keys = Vec::new();
        let mut bytes = 0;
        for (_, (key, kind)) in merge(newest_first, |(number, _)| Reverse(**number)) {
            bytes += size_of::<Bytes>() + key.len();
            if bytes > MAX_READS_BYTES {
                break;
            }
            if *kind == UseKind::LocalRead {
                keys.push(key.clone());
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
        let databases = &self.databases;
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
                    .is_some_and(|metadata_key| is_used(databases, &metadata_key));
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
        let used_keys = by_use(databases);
        let used = used_keys.filter_map(move |key| match is_outside(scope, reader, key) {
            Ok(true) => None,
            Ok(false) => Some(Ok(key.clone())),
            Err(error) => Some(Err(error)),
        });
        unused.chain(used)
    }
}

fn is_used(databases: &BTreeMap<Database, UsedKeys>, key: &[u8]) -> bool {
    let used = Database::of_value_key(key).and_then(|(database, _)| databases.get(&database));
    used.is_some_and(|used| used.last_use.contains_key(key))
}

/// Returns the used keys of all databases, the least recently used one first.
fn by_use(databases: &BTreeMap<Database, UsedKeys>) -> impl Iterator<Item = &Bytes> {
    let lists = databases.values().map(|used| used.by_use.iter());
    merge(lists, |(number, _)| **number).map(|(_, (key, _))| key)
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
        let mut recency = Recency::default().restart(Scope::AllKeys, u64::MAX);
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
        assert!(by_use(&recency.databases).eq(&kept));
        assert_eq!(recency.take_reads(), kept);
    }
}
