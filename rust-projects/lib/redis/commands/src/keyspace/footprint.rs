//! The records of some keys, as the limits on memory and on the size of the data count them.

use storage::{Direction, Reader, Usage};

use super::descriptor::Large;
use super::{Column, Database, garbage};
use crate::Result;

/// Number of bytes that each record adds to the size of the data, besides its key and its value.
const RECORD_OVERHEAD_BYTES: u64 = 64;
/// Approximate memory of a record in the index besides its key, in bytes.
const ENTRY_BYTES: u64 = 17;
/// Number of records at each end of a large collection whose keys stand for all of its keys.
const SAMPLED_RECORDS: usize = 16;

/// The number and the size of some records, by their role.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The metadata records: one for each key.
    pub keys: Usage,
    /// The expiry entries: one for each key with a TTL.
    pub expiries: Usage,
    /// The chunks of large values and the records of large collections, with their listings.
    pub elements: Usage,
    /// The records outside the databases, such as scripts, users, and the data of TiKV clients.
    pub others: Usage,
}

impl Footprint {
    /// Returns the footprint of all databases, without deleted collections.
    ///
    /// # Errors
    /// Reading failed.
    pub fn of_databases(reader: &dyn Reader) -> Result<Self> {
        let mut all = Self::default();
        for database in Database::all() {
            for column in [
                Column::Metadata,
                Column::Expiry,
                Column::Chunks,
                Column::Large,
            ] {
                let column = database.column(column);
                all.add(&[column], reader.usage(column)?);
            }
        }

        let mut records = Usage::default();
        for database in Database::all() {
            records = records + reader.usage(database.column(Column::Records))?;
        }
        all.elements = all.elements + without(records, garbage::waiting(reader)?);
        Ok(all)
    }

    /// Works like [`Footprint::of_databases`], and adds the records outside the databases. Only the
    /// engine `kvs` does this fast.
    ///
    /// # Errors
    /// Reading failed.
    pub fn of_engine(reader: &dyn Reader) -> Result<Self> {
        let mut all = Self::of_databases(reader)?;
        for column in (0..=u8::MAX).filter(|&column| Database::split(&[column]).is_none()) {
            all.others = all.others + reader.usage(column)?;
        }
        Ok(all)
    }

    /// Returns the footprint of one record.
    #[inline]
    pub(crate) fn of_record(engine_key: &[u8], value_len: usize) -> Self {
        let mut one = Self::default();
        one.add(engine_key, Usage::of_pair(engine_key, value_len));
        one
    }

    /// Adds `records`, which are in the column of `engine_key`.
    #[inline]
    pub(crate) fn add(&mut self, engine_key: &[u8], records: Usage) {
        let sum = match Database::split(engine_key) {
            Some((_, Column::Metadata, _)) => &mut self.keys,
            Some((_, Column::Expiry, _)) => &mut self.expiries,
            Some(_) => &mut self.elements,
            None => &mut self.others,
        };
        *sum = *sum + records;
    }

    /// Corrects the estimated memory of these records of `database`. The estimate ignores the
    /// prefixes that keys share, so the records get a share of their columns' real memory instead.
    /// Only the engine `kvs` does this fast.
    pub(crate) fn calibrated(mut self, reader: &dyn Reader, database: Database) -> Result<Self> {
        let element_columns = [Column::Chunks, Column::Large, Column::Records];
        for (records, columns) in [
            (&mut self.keys, &[Column::Metadata][..]),
            (&mut self.expiries, &[Column::Expiry]),
            (&mut self.elements, &element_columns),
        ] {
            if records.keys == 0 {
                continue;
            }

            let mut all = Usage::default();
            for &column in columns {
                all = all + reader.usage(database.column(column))?;
            }
            let weight = |usage: &Usage| u128::from(usage.key_bytes + usage.keys * ENTRY_BYTES);
            let total = weight(&all).max(1);
            let share = (u128::from(all.index_bytes) * weight(records) + total / 2) / total;
            records.index_bytes = records.index_bytes.min(share as u64);
        }
        Ok(self)
    }

    /// Returns the size of the data in bytes: the keys and values of the records in databases, and
    /// 64 bytes for each of these records.
    #[inline]
    pub fn data_bytes(&self) -> u64 {
        let data = self.keys + self.expiries + self.elements;
        data.bytes + data.keys * RECORD_OVERHEAD_BYTES
    }

    /// Returns the memory that all records occupy in the engine's index, in bytes.
    #[inline]
    pub fn index_bytes(&self) -> u64 {
        (self.keys + self.expiries + self.elements + self.others).index_bytes
    }
}

/// Subtracts the `deleted` records from `all`. A collection does not store the lengths of its
/// keys, so these count with the average of `all`.
fn without(all: Usage, deleted: Usage) -> Usage {
    let keys = all.keys.saturating_sub(deleted.keys);
    with_keys_like(all, keys, all.bytes.saturating_sub(deleted.bytes))
}

/// Returns the usage of `keys` records with `bytes` bytes, whose keys are like those of `sample`.
fn with_keys_like(sample: Usage, keys: u64, bytes: u64) -> Usage {
    let scale = |total: u64| u128::from(total) * u128::from(keys) / u128::from(sample.keys.max(1));
    Usage {
        keys,
        bytes,
        key_bytes: scale(sample.key_bytes) as u64,
        index_bytes: scale(sample.index_bytes) as u64,
    }
}

impl Large {
    /// Returns the usage of the records. The lengths of their keys come from a sample at both ends,
    /// because a sorted set has two kinds of records.
    pub(super) fn sampled_usage(&self, reader: &dyn Reader) -> Result<Usage> {
        let mut sample = Usage::default();
        for direction in [Direction::Forward, Direction::Reverse] {
            let keys = reader.scan_keys(&self.range(), direction);
            for key in keys.take(SAMPLED_RECORDS) {
                sample.change(&key?, None, Some(0));
            }
        }
        Ok(with_keys_like(sample, self.usage.keys, self.usage.bytes))
    }
}
