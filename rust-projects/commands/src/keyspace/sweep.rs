//! Finds and removes expired keys.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::{Buf, Bytes};
use storage::{Batch, Direction, KeyRange, Reader};

use super::{Column, Database, Head, op_bytes};
use crate::clock::{ABSOLUTE, StoreTime};
use crate::{Error, Result};

/// A value for the argument `max_bytes` of [`expire_due`]. The deletions then fit into the space that is reserved for a full disk.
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
    /// The time of the last removed entry. The next call of [`expire_since`] can begin there.
    pub reached: Option<StoreTime>,
}

/// Removes up to `limit` due expiry entries, and the values that expire at those times. Takes no further entry once the deleted engine keys have
/// `max_bytes` bytes. Write the batch to the engine before the next command and before the next call of this function.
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
    let times = times_between(StoreTime::default(), now);
    let entries = ExpiryEntry::merged(reader, now, last_database(reader)?, times);
    remove(reader, now, entries, (limit, max_bytes), batch)
}

/// Works like [`expire_due`], but reads no entries from before `since`. This saves time in an engine whose scans must pass deleted keys.
///
/// # Errors
/// As [`expire_due`].
pub fn expire_since(
    reader: &dyn Reader,
    (since, now): (StoreTime, StoreTime),
    limit: usize,
    max_bytes: usize,
    batch: &mut Batch,
) -> Result<Swept> {
    let last = Database::all().last().unwrap_or_default();
    let entries = ExpiryEntry::merged(reader, now, last, times_between(since, now));
    remove(reader, now, entries, (limit, max_bytes), batch)
}

fn remove(
    reader: &dyn Reader,
    now: StoreTime,
    entries: impl Iterator<Item = Result<ExpiryEntry>>,
    (limit, max_bytes): (usize, usize),
    batch: &mut Batch,
) -> Result<Swept> {
    let mut swept = Swept::default();
    let (mut removals, mut bytes) = (Batch::new(), 0);
    for entry in entries {
        if swept.entries == limit || bytes >= max_bytes {
            swept.has_more = true;
            break;
        }
        let (entry, before) = (entry?, removals.len());
        if let Some(head) = entry.head(reader)? {
            head.remove(reader, entry.database, &entry.key, &mut removals)?;
            swept.keys += 1;
        } else {
            removals.delete(entry.engine_key());
        }
        swept.entries += 1;
        swept.reached = Some(now.earlier_by(now.remaining_ms(entry.at_ms).unsigned_abs()));
        bytes += removals.ops()[before..].iter().map(op_bytes).sum::<usize>();
    }
    batch.extend(removals);
    Ok(swept)
}

/// Returns the stored expiry time of the key that expires first in all databases, or `None` if no key expires.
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
        if entry.head(reader)?.is_some() {
            keys.insert(entry.key);
        }
    }
    Ok(keys)
}

/// Returns the stored expiry times from `since` up to `now`: the relative ones, and the absolute ones.
fn times_between(since: StoreTime, now: StoreTime) -> [Range<u64>; 2] {
    let absolute = |time: StoreTime| ABSOLUTE | time.unix_ms();
    [
        since.steady_ms..now.steady_ms,
        absolute(since)..absolute(now),
    ]
}

/// Returns the last database that has an expiry entry. Most servers use only the first databases.
fn last_database(reader: &dyn Reader) -> Result<Database> {
    let columns = KeyRange::half_open(vec![Column::Expiry as u8], vec![Column::Chunks as u8]);
    let last = reader.scan_keys(&columns, Direction::Reverse).next();
    let last = last
        .transpose()?
        .and_then(|entry| Some(Database::split(&entry)?.0));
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
        times_between(StoreTime::default(), now)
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

    /// Returns the entry with the engine key `key`, or `None` if this is not the key of an expiry entry.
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

    /// Returns the entries of the databases up to `last` whose stored time is in one of `ranges`, the earliest first.
    fn merged(
        reader: &dyn Reader,
        now: StoreTime,
        last: Database,
        ranges: [Range<u64>; 2],
    ) -> impl Iterator<Item = Result<Self>> {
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
            firsts.min_by_key(|(ms, _)| *ms)?.1.next()
        })
    }

    /// Returns the head of the key, or `None` if the entry is outdated.
    pub(crate) fn head(&self, reader: &dyn Reader) -> Result<Option<Head>> {
        let head = Head::read(reader, self.database, &self.key)?;
        Ok(head.filter(|head| head.expires_at_ms == Some(self.at_ms)))
    }
}
