//! Storage format of keys, their values and their expiry.
//!
//! # What it is
//!
//! The first byte of an engine key is its *column*. Each database has six columns. Numbers are
//! big-endian.
//!
//! ```text
//!   column   database 0   database n   rest of the key          value
//!   metadata r            0x80 + n     key                      flags [expires_at_ms: u64, if flags & 1] content
//!   expiry   e            0x90 + n     expires_at_ms: u64, key  (empty)
//!   chunks   0xa0         0xa0 + n     id: u64, offset: u64     a part of a large value
//!   large    0xb0         0xb0 + n     key                      the id of its chunks or records
//!   records  0xd0         0xd0 + n     id: u64, record key      a record of a large collection
//!   garbage  0xe0         0xe0 + n     id: u64                  what is left of a deleted one
//! ```
//!
//! The content of a metadata record is the value itself. For a large value (`flags & 2`), it is
//! three `u64`: the id of the chunks, the length of the value, and the total length of the chunks.
//! Two more can follow, which cache the sums over the registers of a HyperLogLog. The engine key
//! `0xc0` holds the next unused id. For a collection (`flags & 8`), the content is a descriptor.
//! The column `large` lists the keys that have chunks or records.
//!
//! If the highest bit of `expires_at_ms` is set, the other bits are a Unix time. Otherwise they are
//! a [steady time](crate::clock).
//!
//! # What it guarantees
//!
//! Each change of a key writes or deletes its metadata. The *extra records* of a key, which are
//! those in the other columns, change in the same batch, except for those that [`reclaim`] removes.
//! Commands never see an expired value, so the time at which [`expire_due`] removes it does not
//! matter. As in Redis, a value still exists during the millisecond of its expiry.

mod audit;
mod chunks;
mod database;
mod descriptor;
mod footprint;
mod garbage;
mod header;
mod metadata;
pub mod namespace;
mod packed;
mod sizes;
mod sweep;

use storage::{Batch, Direction, KeyRange, Reader};

pub(crate) use audit::{Audit, RECOVERED_PREFIX};
pub use audit::{Fault, Finding};
use chunks::NEXT_ID_KEY;
pub(crate) use chunks::{CHUNK_BYTES, Chunks, PAGE_BYTES, Tally};
pub(crate) use database::Column;
pub use database::Database;
pub(crate) use descriptor::{
    Descriptor, InlineRecords, Kind, Large, RECORD_PREFIX_BYTES, Records, put_bytes, put_number,
    split_bytes, split_number, take_number,
};
pub use footprint::Footprint;
pub use garbage::{garbage_range, is_garbage, reclaim, reclaim_listed};
pub(crate) use header::{Header, Id, OuterPages, PageId, PagePlace};
pub(crate) use metadata::{Content, Metadata};
pub use metadata::{PREFETCH_KEYS, Value, describes_table, encode, expiry_in, prefetch, stand_in};
pub(crate) use packed::{Packed, PackedField};
use sizes::TIME_BYTES;
pub use sizes::{KEY_OVERHEAD_BYTES, VALUE_OVERHEAD_BYTES, op_bytes};
pub use sweep::{EXPIRY_STEP_BYTES, ExpiryList, Swept, expire_due, expire_entries, next_expiry};
pub(crate) use sweep::{ExpiryEntry, expired_keys, has_due_entries};

use crate::clock::StoreTime;
use crate::{Error, Result};

/// Maximum number of expired keys to examine when keys are counted, so that counting is fast even
/// if many keys expire at once.
const MAX_EXPIRED_IN_COUNT: usize = 100;

/// Sets `key` in database 0 to `payload`, as one record. Tests prepare their data with it.
/// It does not remove the extra records of the old value.
pub fn set(batch: &mut Batch, key: &[u8], payload: &[u8], expires_at_ms: Option<u64>) {
    let database = Database::default();
    batch.put(database.value_key(key), encode(payload, expires_at_ms));
    if let Some(at) = expires_at_ms {
        batch.put(database.expiry_key(at, key), "");
    }
}

/// First byte of the engine keys under which the crate `executor` stores scripts.
pub const SCRIPT_COLUMN: u8 = b'x';
/// First byte of the engine keys under which the crate `executor` stores functions.
pub const FUNCTION_COLUMN: u8 = b'F';
/// First byte of the engine keys of [users](crate::acl). The name follows.
pub const USER_COLUMN: u8 = b'U';
/// First byte of the engine keys of [stored settings](crate::stored_settings). The name follows.
pub(crate) const SETTING_COLUMN: u8 = b'S';
/// First byte of the engine keys that carry [messages](crate::messages).
pub const MESSAGE_COLUMN: u8 = b'M';

/// Refuses data that the commands would misread. The identity of a directory does not show all such
/// data.
///
/// # Errors
/// [`Error::MilestoneFormat`]; [`Error::UnknownFormat`]; reading failed.
pub fn check_format(reader: &dyn Reader) -> Result<()> {
    if storage::strings::exist_in(reader)? {
        return Err(Error::MilestoneFormat);
    }

    // An earlier version listed the large keys without their ids.
    for database in Database::all() {
        let mut listed = reader.scan_keys(&database.range(Column::Large), Direction::Forward);
        if let Some(key) = listed.next()
            && reader.value_len(&key?)? == Some(0)
        {
            return Err(Error::UnknownFormat);
        }
    }
    Ok(())
}

/// Returns the engine key of the metadata that belongs to a metadata record or to an expiry entry.
pub fn metadata_key_of(engine_key: &bytes::Bytes) -> Option<bytes::Bytes> {
    match Database::split(engine_key)? {
        (_, Column::Metadata, _) => Some(engine_key.clone()),
        (database, Column::Expiry, rest) => Some(database.value_key(rest.get(TIME_BYTES..)?)),
        _ => None,
    }
}

/// Removes the keys of the databases 1 to 15, and all chunks and records.
pub(crate) fn clear_numbered_columns(batch: &mut Batch) {
    let end = vec![Column::Garbage as u8 + Database::COUNT];
    batch.delete_range(KeyRange::half_open(vec![Column::Metadata as u8], end));
}

/// Returns the [size](Footprint::data_bytes) of all databases. Deleted collections do not count.
///
/// # Errors
/// Reading failed.
pub fn used_bytes(reader: &dyn Reader) -> Result<u64> {
    Ok(Footprint::of_databases(reader)?.data_bytes())
}

/// The statistics of all databases, for INFO.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The number of keys in each database that is not empty.
    pub counts: Vec<KeyCount>,
    /// The records of the data.
    pub footprint: Footprint,
}

impl Summary {
    /// Returns the statistics of the data in `reader`.
    ///
    /// # Errors
    /// Reading failed, or a value or an expiry entry has an unknown format.
    pub fn read(reader: &dyn Reader, now: StoreTime) -> Result<Self> {
        Ok(Self {
            counts: counts(reader, now)?,
            footprint: Footprint::of_databases(reader)?,
        })
    }

    /// Works like [`Summary::read`] with [`Footprint::of_engine`], for the engine `kvs`.
    ///
    /// # Errors
    /// As [`Summary::read`].
    pub fn read_engine(reader: &dyn Reader, now: StoreTime) -> Result<Self> {
        Ok(Self {
            counts: counts(reader, now)?,
            footprint: Footprint::of_engine(reader)?,
        })
    }
}

/// The number of keys in a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyCount {
    /// The database that was counted.
    pub database: Database,
    /// Number of stored keys minus the expired ones. At most 100 expired keys are subtracted.
    pub keys: u64,
    /// Number of keys with an expiry. Outdated expiry entries are included.
    pub expiring: u64,
}

/// Returns the number of keys at `now` in each database that is not empty.
///
/// # Errors
/// Reading failed, or a value or an expiry entry has an unknown format.
pub fn counts(reader: &dyn Reader, now: StoreTime) -> Result<Vec<KeyCount>> {
    Database::all()
        .map(|database| count(reader, database, now))
        .filter(|count| !matches!(count, Ok(KeyCount { keys: 0, .. })))
        .collect()
}

pub(crate) fn count(reader: &dyn Reader, database: Database, now: StoreTime) -> Result<KeyCount> {
    let mut keys = reader.usage(database.column(Column::Metadata))?.keys;
    let mut entries = reader.usage(database.column(Column::Expiry))?.keys;
    let due = (entries > 0).then(|| ExpiryEntry::due(reader, database, now));
    for entry in due.into_iter().flatten().take(MAX_EXPIRED_IN_COUNT) {
        // Other threads may write between these reads, so the differences can be negative.
        keys = keys.saturating_sub(u64::from(entry?.metadata(reader)?.is_some()));
        entries = entries.saturating_sub(1);
    }
    Ok(KeyCount {
        database,
        keys,
        expiring: entries.min(keys),
    })
}
