//! Lets a read skip the records of transactions that only locked a key.
//!
//! Each serializable transaction that reads a key, such as a queue's settings, adds a record of
//! kind [`Lock`](crate::WriteKind::Lock) to it. A read must pass all of them to find the value, so
//! it would get slower until the next garbage collection. TiKV stores the timestamp of the last
//! change in each such record. Our records have no such field, so a cache remembers it.
//!
//! ```text
//!   w k !90 lock   w k !80 lock   ...   w k !20 lock   w k !10 put
//!                  '------- unchanged: from 10 to 80 ---------'
//! ```
//!
//! An entry never becomes wrong. The lock record at 80 conflicts with each later writer that read
//! the key before 80, so all later changes are committed above it.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::Timestamp;

/// Size at which the cache is emptied, in bytes.
const MAX_BYTES: usize = 4 << 20;
/// Approximate memory of an entry in addition to its key, in bytes.
const ENTRY_BYTES: usize = 96;

/// A period in which a key has not changed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unchanged {
    /// Commit timestamp of the last put or deletion, or else of the oldest lock record.
    pub(crate) since: Timestamp,
    /// Commit timestamp of a later lock record.
    pub(crate) until: Timestamp,
}

/// A bounded cache of the last change of the keys that are often locked without being changed.
#[derive(Debug, Default)]
pub struct LastChanges(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    by_key: HashMap<Box<[u8]>, Unchanged>,
    bytes: usize,
}

impl LastChanges {
    pub(crate) fn get(&self, key: &[u8]) -> Option<Unchanged> {
        self.0.lock().by_key.get(key).copied()
    }

    /// Remembers `period`, unless a later one is known.
    pub(crate) fn insert(&self, key: &[u8], period: Unchanged) {
        let mut entries = self.0.lock();
        if let Some(known) = entries.by_key.get_mut(key) {
            *known = std::cmp::max_by_key(*known, period, |period| period.until);
            return;
        }

        if entries.bytes >= MAX_BYTES {
            *entries = Entries::default();
        }
        entries.bytes += ENTRY_BYTES + key.len();
        entries.by_key.insert(key.into(), period);
    }
}
