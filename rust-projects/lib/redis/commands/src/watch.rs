//! The keys that clients watch between WATCH and EXEC.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use resp::Reply;
use storage::Op;

use crate::clock::StoreTime;
use crate::{Context, Result};

/// Maximum memory for the watched keys of a connection, in bytes.
const MAX_WATCHED_BYTES: usize = 8 << 20;

/// The watched keys of all connections, with the time of each key's last change. Recording changes
/// takes no time while no keys are watched.
#[derive(Debug, Default)]
pub struct WatchTable {
    /// The watched keys, each as the engine key of its value.
    keys: BTreeMap<Bytes, WatchedKey>,
    /// The watched keys that no range deletion has covered since their latest WATCH. So a repeated
    /// FLUSHDB does not visit all watched keys again.
    not_flushed: BTreeSet<Bytes>,
    /// Number of batches recorded so far. It serves as the time of a change.
    changes: u64,
}

#[derive(Debug)]
struct WatchedKey {
    watchers: usize,
    changed_at: u64,
}

impl WatchTable {
    /// Creates an empty table.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the changes of a batch. [`crate::Session`] does this for its own changes; call it
    /// for all other writes.
    ///
    /// Do not call it for changes by [`crate::keyspace::expire_due`]: a watch checks the expiry
    /// itself, and the removal of a key that had expired before WATCH is not a change.
    pub fn touch(&mut self, ops: &[Op]) {
        if self.keys.is_empty() {
            return;
        }
        self.changes += 1;
        for op in ops {
            match op {
                Op::Put { key, .. } | Op::Delete { key } => {
                    if let Some(watched) = self.keys.get_mut(key) {
                        watched.changed_at = self.changes;
                    }
                }
                Op::DeleteRange { range } if range.is_empty() => {}
                Op::DeleteRange { range } => {
                    let bounds = (range.start.as_ref(), range.end.as_ref());
                    for key in self.not_flushed.extract_if(bounds, |_| true) {
                        self.keys
                            .entry(key)
                            .and_modify(|watched| watched.changed_at = self.changes);
                    }
                }
            }
        }
    }

    fn watch(&mut self, engine_key: &Bytes) -> u64 {
        let watched = self.keys.entry(engine_key.clone()).or_insert(WatchedKey {
            watchers: 0,
            changed_at: self.changes,
        });
        watched.watchers += 1;
        self.not_flushed.insert(engine_key.clone());
        watched.changed_at
    }

    fn unwatch(&mut self, engine_key: &Bytes) {
        if let Some(watched) = self.keys.get_mut(engine_key) {
            watched.watchers -= 1;
            if watched.watchers == 0 {
                self.keys.remove(engine_key);
                self.not_flushed.remove(engine_key);
            }
        }
    }

    fn changed_at(&self, engine_key: &Bytes) -> Option<u64> {
        Some(self.keys.get(engine_key)?.changed_at)
    }
}

/// The keys that one connection watches.
#[derive(Debug, Default)]
pub struct Watches {
    keys: BTreeMap<Bytes, Watch>,
    /// Memory used by the watched keys, in bytes.
    bytes: usize,
    /// True after a WATCH has failed. A client that pipelines its transaction must not run it
    /// unguarded.
    is_incomplete: bool,
}

/// Returns the approximate memory for watching `key`, in bytes.
fn watched_bytes(key: &[u8]) -> usize {
    const OVERHEAD_BYTES: usize = 128;
    key.len() + OVERHEAD_BYTES
}

/// A watched key, with its state when WATCH was called.
#[derive(Debug)]
struct Watch {
    changed_at: u64,
    expires_at_ms: Option<u64>,
}

impl Watches {
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns the memory used by the watched keys, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Executes WATCH for `keys`, and returns the reply.
    ///
    /// # Errors
    /// Reading failed, or a value has an unknown format.
    pub fn add_all(
        &mut self,
        table: &mut WatchTable,
        context: &Context<'_>,
        keys: &[Bytes],
    ) -> Result<Reply> {
        let was_incomplete = std::mem::replace(&mut self.is_incomplete, true);
        let bytes: usize = keys.iter().map(|key| watched_bytes(key)).sum();
        if self.bytes + bytes > MAX_WATCHED_BYTES {
            return Ok(Reply::error(format!(
                "ERR the watched keys take more than {MAX_WATCHED_BYTES} bytes"
            )));
        }
        for key in keys {
            self.add(table, context, key)?;
        }
        self.is_incomplete = was_incomplete;
        Ok(Reply::OK)
    }

    /// Watches the same keys in another table, from now on.
    #[must_use]
    pub fn copy_into(&self, table: &mut WatchTable) -> Self {
        let keys = self.keys.iter().map(|(key, watch)| {
            let changed_at = table.watch(key);
            (
                key.clone(),
                Watch {
                    changed_at,
                    ..*watch
                },
            )
        });
        Self {
            keys: keys.collect(),
            ..*self
        }
    }

    /// Watches `key` from now on, unless it is already watched.
    fn add(&mut self, table: &mut WatchTable, context: &Context<'_>, key: &[u8]) -> Result<()> {
        if let Entry::Vacant(entry) = self.keys.entry(context.database.value_key(key)) {
            let value = context.get(key)?;
            let watch = Watch {
                changed_at: table.watch(entry.key()),
                expires_at_ms: value.and_then(|value| value.expires_at_ms),
            };
            entry.insert(watch);
            self.bytes += watched_bytes(key);
        }
        Ok(())
    }

    /// Returns true if no WATCH has failed, and none of the watched keys has changed or expired
    /// since WATCH.
    pub fn hold(&self, table: &WatchTable, now: StoreTime) -> bool {
        !self.is_incomplete
            && self.keys.iter().all(|(engine_key, watch)| {
                table.changed_at(engine_key) == Some(watch.changed_at)
                    && !watch.expires_at_ms.is_some_and(|at| now.has_passed(at))
            })
    }

    /// Removes all watches.
    pub fn clear(&mut self, table: &mut WatchTable) {
        (self.bytes, self.is_incomplete) = (0, false);
        for engine_key in std::mem::take(&mut self.keys).into_keys() {
            table.unwatch(&engine_key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_flush_after_a_watch_marks_the_key_as_changed() {
        let (mut table, key) = (WatchTable::new(), Bytes::from("key"));
        let flush = [Op::DeleteRange {
            range: storage::KeyRange::all(),
        }];
        for _ in 0..2 {
            let watched_at = table.watch(&key);
            table.touch(&flush);
            let flushed_at = table.changed_at(&key);
            assert!(flushed_at > Some(watched_at));
            table.touch(&flush);
            assert_eq!(table.changed_at(&key), flushed_at);
        }
    }
}
