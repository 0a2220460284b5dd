//! Removes the records of large collections in the background, so that deleting a key is fast.
//!
//! A record in the column `garbage` has the number and size of the records that are left, and the
//! key of the first one. It is deleted together with the last of them.
//!
//! Each step deletes a range of records. This writes only a few bytes, so it works on a full disk.

use std::ops::Bound;

use bytes::{Buf, Bytes};
use storage::{Batch, Direction, KeyRange, Reader, Usage};

use super::descriptor::{Large, RECORD_PREFIX_BYTES, put_number, take_number};
use super::{Column, Database, EXPIRY_STEP_BYTES};
use crate::Result;

/// Maximum number of records that are deleted together with their key.
const IMMEDIATE_RECORDS: u64 = 64;
/// Maximum number of records that one call of [`reclaim`] deletes.
const STEP_RECORDS: usize = 1000;

impl Large {
    /// Removes all records, at once or through [`reclaim`].
    pub(crate) fn remove(&self, reader: &dyn Reader, batch: &mut Batch) -> Result<()> {
        if self.usage.keys > IMMEDIATE_RECORDS {
            self.put_garbage(b"", batch);
        } else {
            for key in reader.scan_keys(&self.range(), Direction::Forward) {
                batch.delete(key?);
            }
        }
        Ok(())
    }

    pub(super) fn put_garbage(&self, first_key: &[u8], batch: &mut Batch) {
        let mut value = Vec::new();
        put_number(self.usage.keys, &mut value);
        put_number(self.usage.bytes, &mut value);
        value.extend(first_key);

        let id = self.id.to_be_bytes();
        batch.put(self.database.engine_key(Column::Garbage, &id, b""), value);
    }
}

/// Returns the deleted collection of a garbage record, and the key of its first remaining record.
pub(super) fn decode(engine_key: &[u8], mut value: Bytes) -> Option<(Large, Bytes)> {
    let (database, _, mut id) = Database::split(engine_key)?;
    let large = Large {
        database,
        id: id.try_get_u64().ok()?,
        usage: Usage {
            keys: take_number(&mut value)?,
            bytes: take_number(&mut value)?,
            ..Usage::default()
        },
        revision: 0,
    };
    Some((large, value))
}

/// Returns true if `engine_key` marks the records of a deleted collection. Writing it frees space.
pub fn is_garbage(engine_key: &[u8]) -> bool {
    all_databases().contains(&engine_key.first().copied().unwrap_or_default())
}

fn all_databases() -> std::ops::Range<u8> {
    Column::Garbage as u8..Column::Garbage as u8 + Database::COUNT
}

/// Returns the engine keys of all garbage records.
pub fn garbage_range() -> KeyRange {
    let columns = all_databases();
    KeyRange::half_open(vec![columns.start], vec![columns.end])
}

fn scan(reader: &dyn Reader) -> storage::Entries<'_> {
    reader.scan(&garbage_range(), Direction::Forward)
}

/// Deletes some records of deleted collections. Returns true if there may be more. Write the batch
/// to the engine before the next call.
///
/// # Errors
/// Reading failed.
pub fn reclaim(reader: &dyn Reader, batch: &mut Batch) -> Result<bool> {
    Ok(reclaim_from(scan(reader), reader, batch)?)
}

/// Works like [`reclaim`] for those of the [garbage records](is_garbage) `keys` that still exist.
/// It does not scan their column.
///
/// # Errors
/// Reading failed.
pub fn reclaim_listed(
    keys: &[Bytes],
    reader: &dyn Reader,
    batch: &mut Batch,
) -> storage::Result<bool> {
    let values = reader.multi_get(&Vec::from_iter(keys.iter().map(AsRef::as_ref)))?;
    let records = keys.iter().cloned().zip(values);
    let existing = records.filter_map(|(key, value)| Some(Ok((key, value?))));
    reclaim_from(existing, reader, batch)
}

fn reclaim_from(
    records: impl Iterator<Item = storage::Result<(Bytes, Bytes)>>,
    reader: &dyn Reader,
    batch: &mut Batch,
) -> storage::Result<bool> {
    let mut deleted = 0;
    let mut bytes = 0;
    for garbage in records {
        let (garbage_key, value) = garbage?;
        if let Some((mut large, first)) = decode(&garbage_key, value) {
            let mut rest = large.range();
            rest.start = Bound::Included(large.engine_key(&first));

            for key in reader.scan_keys(&rest, Direction::Forward) {
                let key = key?;
                if deleted == STEP_RECORDS || bytes >= EXPIRY_STEP_BYTES {
                    large.put_garbage(&key[RECORD_PREFIX_BYTES..], batch);
                    rest.end = Bound::Excluded(key);
                    batch.delete_range(rest);
                    return Ok(true);
                }

                // The values are not read, so each record counts with the average size.
                large.usage.bytes -= large.usage.bytes / large.usage.keys.max(1);
                large.usage.keys = large.usage.keys.saturating_sub(1);
                deleted += 1;
                bytes += key.len();
            }
            batch.delete_range(rest);
        }
        batch.delete(garbage_key);
    }
    Ok(false)
}

/// Returns the number and the approximate size of the records that wait for [`reclaim`].
pub(super) fn waiting(reader: &dyn Reader) -> Result<Usage> {
    let mut usage = Usage::default();
    for garbage in scan(reader) {
        let (key, value) = garbage?;
        if let Some((large, _)) = decode(&key, value) {
            usage.keys += large.usage.keys;
            usage.bytes += large.usage.bytes;
        }
    }
    Ok(usage)
}
