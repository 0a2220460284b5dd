//! Removal and replacement of keys whose records are damaged.
//!
//! A key is read before it is removed. Without this module, one damaged record would stop all
//! expiry, eviction and scans, and DEL could not remove it. A node of a cluster repairs its
//! data instead.

use bytes::Bytes;
use commands::{Database, keyspace};
use executor::Request;
use storage::{Direction, Entries, KeyRange, Keys, Reader, Result, Usage};

/// A reader that shows a [stand-in](keyspace::stand_in) for damaged metadata. Its values must never
/// be sent to a client.
pub(super) struct DamagedAsEmpty<'a>(pub(super) &'a dyn Reader);

impl DamagedAsEmpty<'_> {
    /// Returns this reader if `request` ignores values, and otherwise the exact one.
    #[inline]
    pub(super) fn for_request(&self, request: &Request) -> &dyn Reader {
        if request.ignores_values() {
            self
        } else {
            self.0
        }
    }
}

impl Reader for DamagedAsEmpty<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // Read again after an error. If an intact large value counted as empty, its parts would
        // never be removed.
        let read_again = |error: storage::Error| {
            if error.is_damage() {
                self.0.get(key)
            } else {
                Err(error)
            }
        };
        let error = match self.0.get(key).or_else(read_again) {
            Err(error) if error.is_damage() => error,
            result => return result,
        };

        let (database, key) = Database::of_value_key(key).ok_or(error)?;
        match keyspace::stand_in(self.0, database, key) {
            Ok(metadata) => Ok(Some(metadata)),
            Err(commands::Error::Storage(error)) if !error.is_damage() => Err(error),
            Err(_) => Ok(Some(keyspace::encode(b"", None))),
        }
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.0.multi_get(keys)
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        self.0.contains(key)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        self.0.value_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.0.scan(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.0.scan_keys(range, direction)
    }

    fn value_lens(&self, range: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        self.0.value_lens(range)
    }

    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> Result<Option<Bytes>> {
        self.0.nth_key(range, direction, skipped)
    }

    fn count_keys(&self, range: &KeyRange) -> Result<u64> {
        self.0.count_keys(range)
    }

    fn counts_fast(&self) -> bool {
        self.0.counts_fast()
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        self.0.usage(column)
    }
}
