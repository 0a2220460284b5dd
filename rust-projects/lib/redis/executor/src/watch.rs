//! WATCH: a transaction runs only if some keys have not changed.
//!
//! WATCH notes whether each key exists, and gets a [`Version`] from the backend. The connection
//! keeps these [`Watch`]es, and sends them with its transaction. A key has changed if it exists at
//! only one of the two times, or if a value was written to it after the version. So deletion,
//! FLUSHDB, expiry and eviction need no record.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use commands::{Context, Result, keyspace};
use resp::Reply;
use storage::Op;

/// Memory of a [`WatchTable`] at which it forgets its older keys, in bytes.
const MAX_TABLE_BYTES: usize = 64 << 20;
/// Approximate memory for a watched key in addition to the key itself, in bytes.
const WATCH_OVERHEAD_BYTES: usize = 128;

/// A point in a backend's history of writes. Only the backend interprets the numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The history to which `position` belongs, such as a leader's term.
    pub epoch: u64,
    /// A counter or a timestamp.
    pub position: u64,
}

/// A key that a client watches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Watch {
    /// The engine key of the key's metadata.
    pub key: Bytes,
    /// The point at which the watch began.
    pub since: Version,
    /// True if the key existed at that point, and had not expired.
    pub existed: bool,
}

impl Watch {
    /// Returns the approximate memory for watching `key`, in bytes.
    pub fn memory_bytes(key: &[u8]) -> usize {
        key.len() + WATCH_OVERHEAD_BYTES
    }
}

/// A backend's record of writes.
pub trait Watcher {
    /// Returns the version of the data that the current request sees. `keys` are the engine keys
    /// that a client watches from now on.
    fn watch(&self, keys: &[Bytes]) -> Version;

    /// Returns true if a value was written to one of the keys after its version, or if this is no
    /// longer known. The request has just read all these keys. The deletion of a key that has not
    /// [`Watch::existed`] must not count.
    ///
    /// # Errors
    /// Reading failed.
    fn any_written(&self, watches: &[Watch]) -> Result<bool>;
}

/// A watcher that lets every transaction run, for results that are discarded or validated later.
pub(crate) struct Unchanged;

impl Watcher for Unchanged {
    fn watch(&self, _: &[Bytes]) -> Version {
        Version::default()
    }

    fn any_written(&self, _: &[Watch]) -> Result<bool> {
        Ok(false)
    }
}

/// Executes WATCH. [`crate::Request::watches`] decodes the reply.
pub(crate) fn start(
    keys: &[Bytes],
    context: &Context<'_>,
    watcher: Option<&dyn Watcher>,
) -> Result<Reply> {
    let existed = keys.iter().map(|key| exists(key, context).map(u8::from));
    let existed = existed.collect::<Result<Vec<_>>>()?;
    let since = watcher.map_or_default(|watcher| watcher.watch(keys));

    let epoch = since.epoch.to_be_bytes();
    let position = since.position.to_be_bytes();
    Ok(Reply::bulk([&epoch[..], &position, &existed].concat()))
}

pub(crate) fn any_changed(
    watches: &[Watch],
    context: &Context<'_>,
    watcher: Option<&dyn Watcher>,
) -> Result<bool> {
    if watches.is_empty() {
        return Ok(false);
    }
    for watch in watches {
        if exists(&watch.key, context)? != watch.existed {
            return Ok(true);
        }
    }
    watcher.map_or(Ok(true), |watcher| watcher.any_written(watches))
}

fn exists(key: &[u8], context: &Context<'_>) -> Result<bool> {
    Ok(context.reader.get(key)?.is_some_and(|metadata| {
        !keyspace::expiry_in(key, &metadata).is_some_and(|at| context.now.has_passed(at))
    }))
}

/// The watched keys of all clients, for a backend that sees every write. Forgetting a key is always
/// safe: it only aborts the transactions that watch it.
#[derive(Debug, Default)]
pub(crate) struct WatchTable {
    keys: BTreeMap<Bytes, WatchedKey>,
    bytes: usize,
    /// The version for the next WATCH.
    next: Version,
}

#[derive(Debug)]
struct WatchedKey {
    watchers: usize,
    /// The position of the latest WATCH.
    watched_at: u64,
    /// The first position after which the key was certainly not written.
    unchanged_since: u64,
}

impl WatchTable {
    pub(crate) fn new(epoch: u64) -> Self {
        Self {
            next: Version { epoch, position: 1 },
            ..Self::default()
        }
    }

    #[inline]
    pub(crate) fn record(&mut self, changes: &[Op]) {
        for op in changes {
            if let Op::Put { key, .. } = op
                && let Some(watched) = self.keys.get_mut(key)
            {
                // All existing watches have lower positions, so exactly these see a change.
                watched.unchanged_since = self.next.position;
            }
        }
    }

    pub(crate) fn unwatch(&mut self, watches: &[Watch]) {
        for Watch { key, since, .. } in watches {
            if since.epoch == self.next.epoch
                && let Some(watched) = self.keys.get_mut(key)
            {
                watched.watchers -= 1;
                if watched.watchers == 0 {
                    self.keys.remove(key);
                    self.bytes -= Watch::memory_bytes(key);
                }
            }
        }
    }

    /// Forgets the keys that were not watched recently. A leader does not learn when the clients of
    /// other nodes leave, so their keys pile up.
    fn forget_older_half(&mut self) {
        let mut positions = Vec::from_iter(self.keys.values().map(|key| key.watched_at));
        let (_, &mut median, _) = positions.select_nth_unstable(self.keys.len() / 2);
        self.keys.retain(|_, key| key.watched_at > median);
        self.bytes = self.keys.keys().map(|key| Watch::memory_bytes(key)).sum();
    }
}

impl Watcher for RefCell<WatchTable> {
    fn watch(&self, keys: &[Bytes]) -> Version {
        let table = &mut *self.borrow_mut();
        while table.bytes > MAX_TABLE_BYTES {
            table.forget_older_half();
        }

        let version = table.next;
        table.next.position += 1;
        for key in keys {
            // Copy the key, because it may share a large buffer.
            let watched = table
                .keys
                .entry(Bytes::copy_from_slice(key))
                .or_insert_with(|| {
                    table.bytes += Watch::memory_bytes(key);
                    WatchedKey {
                        watchers: 0,
                        watched_at: 0,
                        unchanged_since: version.position,
                    }
                });
            watched.watchers += 1;
            watched.watched_at = version.position;
        }
        version
    }

    fn any_written(&self, watches: &[Watch]) -> Result<bool> {
        let table = self.borrow();
        Ok(watches.iter().any(|Watch { key, since, .. }| {
            // A forgotten key, or a watch from another epoch, counts as written.
            let watched = table
                .keys
                .get(key)
                .filter(|_| since.epoch == table.next.epoch);
            watched.is_none_or(|watched| watched.unchanged_since > since.position)
        }))
    }
}
