//! Removal and replacement of keys whose records are damaged.
//!
//! A key is read before it is removed. Without this module, one damaged record would stop all
//! expiry, eviction and scans, and DEL could not remove it. A node of a cluster repairs its
//! data instead.

use bytes::Bytes;
use commands::{Database, keyspace};
use storage::{Direction, Entries, KeyRange, Keys, Reader, Result, Usage};

/// A reader that shows a damaged key as an empty value without an expiry. Its values must never be
/// sent to a client.
pub(super) struct DamagedAsEmpty<'a>(pub(super) &'a dyn Reader);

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
        match self.0.get(key).or_else(read_again) {
            Err(error) if error.is_damage() && Database::of_value_key(key).is_some() => {
                Ok(Some(keyspace::encode(b"", None)))
            }
            result => result,
        }
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.0.multi_get(keys)
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        self.0.contains(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.0.scan(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.0.scan_keys(range, direction)
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        self.0.usage(column)
    }
}
