//! Finds and removes expired keys.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::{Buf, Bytes};
use storage::{Batch, Direction, KeyRange, Reader};

use super::{Column, Database, Metadata, op_bytes};
use crate::clock::{ABSOLUTE, StoreTime};
use crate::{Error, Result};

/// A value for the argument `max_bytes` of [`expire_due`]. The deletions then fit into the space
/// that is reserved for a full disk.
pub const EXPIRY_STEP_BYTES: usize = 256 << 10;

/// Numbers of entries and keys that [`expire_due`] removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Swept {
    /// Number of expiry entries removed, including outdated ones.
    pub entries: usize,
    /// Number of keys removed.
    pub keys: usize,
    /// True if a limit was reached before all due entries were removed.
    pub has_more: bool,
}

/// Removes up to `limit` due expiry entries, and the values that expire at those times. Takes no
/// further entry once the deleted engine keys have `max_bytes` bytes. Write the batch to the engine
/// before the next command and before the next call of this function.
///
/// # Errors
/// Reading failed, or a value or an expiry entry has an unknown format.
pub fn expire_due(
    reader: &dyn Reader,
    now: StoreTime,
    limit: usize,
    max_bytes: usize,
    batch: &mut Batch,
) -> Result<Swept> {
    let times = due_times(now);
    let entries = ExpiryEntry::merged(reader, now, last_database(reader)?, times);
    remove(reader, entries, limit, max_bytes, batch)
}

/// Works like [`expire_due`], for the expiry entries with the engine keys `entries`. Leaves those
/// that are not due.
///
/// # Errors
/// As [`expire_due`].
pub fn expire_entries<'a>(
    reader: &dyn Reader,
    now: StoreTime,
    entries: impl Iterator<Item = &'a Bytes>,
    batch: &mut Batch,
) -> Result<Swept> {
    let entries = entries.cloned().filter_map(ExpiryEntry::decode);
    let due = entries.filter(|entry| now.has_passed(entry.at_ms));
    remove(reader, due.map(Ok), usize::MAX, usize::MAX, batch)
}

/// The expiry entries of one database with relative times, or those with absolute times. Their
/// engine keys are sorted by time.
#[derive(Debug, Clone, Copy)]
pub struct ExpiryList {
    database: Database,
    is_absolute: bool,
}

impl ExpiryList {
    /// Returns the lists of all databases.
    pub fn all() -> impl Iterator<Item = Self> {
        Database::all().flat_map(|database| {
            [false, true].map(|is_absolute| Self {
                database,
                is_absolute,
            })
        })
    }

    /// Returns true if `engine_key` belongs to any of the lists.
    pub fn is_entry(engine_key: &[u8]) -> bool {
        matches!(Database::split(engine_key), Some((_, Column::Expiry, _)))
    }

    /// Returns the engine keys of the entries that have been due for `ages_ms` milliseconds.
    pub fn range(self, now: StoreTime, ages_ms: Range<u64>) -> KeyRange {
        let due = &due_times(now)[usize::from(self.is_absolute)];
        let bound = |age| {
            self.database
                .expiry_key(due.end.saturating_sub(age).max(due.start), b"")
        };
        KeyRange::half_open(bound(ages_ms.end), bound(ages_ms.start))
    }
}

fn remove(
    reader: &dyn Reader,
    entries: impl Iterator<Item = Result<ExpiryEntry>>,
    limit: usize,
    max_bytes: usize,
    batch: &mut Batch,
) -> Result<Swept> {
    let mut swept = Swept::default();
    let mut removals = Batch::new();
    let mut bytes = 0;

    for entry in entries {
        if swept.entries == limit || bytes >= max_bytes {
            swept.has_more = true;
            break;
        }

        let entry = entry?;
        let before = removals.len();
        if let Some(metadata) = entry.metadata(reader)? {
            metadata.remove(reader, entry.database, &entry.key, &mut removals)?;
            swept.keys += 1;
        } else {
            removals.delete(entry.engine_key());
        }
        swept.entries += 1;
        bytes += removals.ops()[before..].iter().map(op_bytes).sum::<usize>();
    }

    batch.extend(removals);
    Ok(swept)
}

/// Returns the stored expiry time of the key that expires first in all databases, or `None` if no
/// key expires.
///
/// # Errors
/// Reading failed, or an expiry entry has an unknown format.
pub fn next_expiry(reader: &dyn Reader, now: StoreTime) -> Result<Option<u64>> {
    let first = ExpiryEntry::all(reader, now)?.next();
    Ok(first.transpose()?.map(|entry| entry.at_ms))
}

/// Returns the keys that are still stored although they have expired.
pub(crate) fn expired_keys(
    reader: &dyn Reader,
    database: Database,
    now: StoreTime,
) -> Result<BTreeSet<Bytes>> {
    let mut keys = BTreeSet::new();
    for entry in ExpiryEntry::due(reader, database, now) {
        let entry = entry?;
        if entry.metadata(reader)?.is_some() {
            keys.insert(entry.key);
        }
    }
    Ok(keys)
}

/// Returns true if a stored key of `database` may have expired.
pub(crate) fn has_due_entries(
    reader: &dyn Reader,
    database: Database,
    now: StoreTime,
) -> Result<bool> {
    let first = ExpiryEntry::due(reader, database, now).next();
    Ok(first.transpose()?.is_some())
}

/// Returns the stored expiry times that have passed: the relative ones, and the absolute ones.
fn due_times(now: StoreTime) -> [Range<u64>; 2] {
    [0..now.steady_ms, ABSOLUTE..ABSOLUTE | now.unix_ms()]
}

/// Returns the last database that has an expiry entry. Most servers use only the first databases.
fn last_database(reader: &dyn Reader) -> Result<Database> {
    let columns = KeyRange::half_open(vec![Column::Expiry as u8], vec![Column::Chunks as u8]);
    let last = reader.scan_keys(&columns, Direction::Reverse).next();
    let last = last
        .transpose()?
        .and_then(|entry| Database::split(&entry).map(|(database, ..)| database));
    Ok(last.unwrap_or_default())
}

/// A record of the column `expiry`.
pub(crate) struct ExpiryEntry {
    pub(crate) database: Database,
    pub(crate) key: Bytes,
    at_ms: u64,
}

impl ExpiryEntry {
    /// Returns the entries of `database` whose time has passed.
    pub(super) fn due(
        reader: &dyn Reader,
        database: Database,
        now: StoreTime,
    ) -> impl Iterator<Item = Result<Self>> {
        due_times(now)
            .into_iter()
            .flat_map(move |times| Self::within(reader, database, times))
    }

    /// Returns the entries of `database` with a stored time in `times`, in order.
    fn within(
        reader: &dyn Reader,
        database: Database,
        times: Range<u64>,
    ) -> impl Iterator<Item = Result<Self>> {
        let bound = |at| database.expiry_key(at, b"");
        let range = KeyRange::half_open(bound(times.start), bound(times.end));
        reader
            .scan_keys(&range, Direction::Forward)
            .map(move |entry| {
                let entry = entry?;
                let len = entry.len();
                Self::decode(entry).ok_or(Error::TruncatedExpiry { len })
            })
    }

    /// Returns the entry with the engine key `key`, or `None` if this is not the key of an expiry
    /// entry.
    pub(crate) fn decode(mut key: Bytes) -> Option<Self> {
        let (database, Column::Expiry, _) = Database::split(&key)? else {
            return None;
        };
        key.advance(1);
        let at_ms = key.try_get_u64().ok()?;
        Some(Self {
            database,
            key,
            at_ms,
        })
    }

    pub(crate) fn engine_key(&self) -> Bytes {
        self.database.expiry_key(self.at_ms, &self.key)
    }

    /// Returns the entries of all databases, the earliest first.
    pub(crate) fn all(
        reader: &dyn Reader,
        now: StoreTime,
    ) -> Result<impl Iterator<Item = Result<Self>>> {
        let times = [0..ABSOLUTE, ABSOLUTE..u64::MAX];
        Ok(Self::merged(reader, now, last_database(reader)?, times))
    }

    /// Returns the entries of the databases up to `last` whose stored time is in one of `ranges`,
    /// the earliest first.
    fn merged(
        reader: &dyn Reader,
        now: StoreTime,
        last: Database,
        ranges: [Range<u64>; 2],
    ) -> impl Iterator<Item = Result<Self>> {
        // This is a k-way merge of sorted lists. Relative and absolute times use different clocks,
        // so it compares the remaining time and not the stored one.
        let mut lists: Vec<_> = Database::all()
            .take_while(|&database| database <= last)
            .flat_map(move |database| ranges.clone().map(|times| (database, times)))
            .map(|(database, times)| Self::within(reader, database, times).peekable())
            .collect();

        std::iter::from_fn(move || {
            let firsts = lists.iter_mut().filter_map(|list| {
                // An error counts as the earliest entry.
                let first = list.peek()?.as_ref();
                let remaining_ms = first.map_or(i64::MIN, |entry| now.remaining_ms(entry.at_ms));
                Some((remaining_ms, list))
            });
            let (_, earliest) = firsts.min_by_key(|(ms, _)| *ms)?;
            earliest.next()
        })
    }

    /// Returns the metadata of the key, or `None` if the entry is outdated.
    pub(crate) fn metadata(&self, reader: &dyn Reader) -> Result<Option<Metadata>> {
        let metadata = Metadata::read(reader, self.database, &self.key)?;
        Ok(metadata.filter(|metadata| metadata.expires_at_ms == Some(self.at_ms)))
    }
}
