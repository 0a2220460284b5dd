//! Removal and replacement of keys whose records are damaged.
//!
//! A key is read before it is removed. Without this module, one damaged record would stop all
//! expiry, eviction and scans, and DEL could not remove it. A node of a cluster must not use it:
//! the replicas would differ. A node repairs its data instead.

use bytes::Bytes;
use commands::{Database, keyspace};
use storage::{Direction, Entries, KeyRange, Keys, Reader, Result, Usage};

/// A reader that shows a damaged key as an empty value without an expiry. Its values must never be
/// sent to a client.
pub(super) struct DamagedAsEmpty<'a>(pub(super) &'a dyn Reader);

/// Returns whether the request only removes, lists or overwrites keys, and does not depend on their
/// values.
pub(super) fn ignores_values(args: &[Bytes]) -> bool {
    let is_any = |word: &Bytes, names: &[&str]| {
        let mut names = names.iter();
        names.any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    match args {
        [name, _, _] if is_any(name, &["SET"]) => true,
        [name, _, _, option, _] if is_any(name, &["SET"]) => {
            is_any(option, &["EX", "PX", "EXAT", "PXAT"])
        }
        [name, ..] => is_any(name, &["DEL", "UNLINK", "SCAN", "MSET", "SETEX", "PSETEX"]),
        [] => false,
    }
}

impl Reader for DamagedAsEmpty<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // Read again after an error. If an intact large value counted as empty, its parts would
        // never be removed.
        match self.0.get(key).or_else(|_| self.0.get(key)) {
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

    fn known_len(&self, key: &[u8]) -> Option<usize> {
        self.0.known_len(key)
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
