//! The traits of storage engines, one for each capability. An engine implements only the traits
//! whose contract it fulfils. The contract suite in `tests/all/contract/` checks each trait on
//! every engine that implements it.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use crate::kvs::entry_bytes;
use crate::range::key_of;
use crate::{Batch, Direction, EngineKind, Error, KeyRange, Op, Result};

/// Position of a batch in the order of all batches of an engine, counted from 1. 0 means before the
/// first batch.
pub type Seq = u64;

/// Key-value pairs of a scan, in the direction of the scan.
pub type Entries<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes)>> + Send + 'a>;

/// Keys of a scan, in the direction of the scan.
pub type Keys<'a> = Box<dyn Iterator<Item = Result<Bytes>> + Send + 'a>;

/// Methods for reading. Implemented by engines, by their snapshots, and by readers that also show
/// changes that are not written to the engine yet.
pub trait Reader {
    /// Returns the value of `key`; `None` if the key does not exist.
    ///
    /// # Errors
    /// I/O errors, and corruption found while reading.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Returns the values of `keys` in the same order, all from the same state of the engine.
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>>;

    /// Returns whether `key` has a value. Engines that keep their index in memory answer without
    /// I/O.
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn contains(&self, key: &[u8]) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }

    /// Returns the length of the value of `key` in bytes; `None` if the key does not exist. The
    /// engine `kvs` answers without I/O, so also for a damaged value. A reader that wraps another
    /// reader should forward this call.
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.get(key)?.map(|value| value.len()))
    }

    /// Announces reads of `keys`, so that the reader can load their data into the processor's
    /// cache. Performs no I/O, and does not change the result of any read.
    fn prefetch(&self, _keys: &[&[u8]]) {}

    /// Returns the key-value pairs that `range` contains at the time of the call, in the given
    /// direction. An empty or inverted range contains none.
    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_>;

    /// Works like a forward [`Reader::scan`], for a caller that reads it to its end and may wait
    /// for the disk. The engine `kvs` then reads ahead.
    fn scan_all(&self, range: &KeyRange) -> Entries<'_> {
        self.scan(range, Direction::Forward)
    }

    /// Returns the keys that `range` contains at the time of the call, in the given direction.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        Box::new(
            self.scan(range, direction)
                .map(|entry| entry.map(|(key, _)| key)),
        )
    }

    /// Returns each key in `range` with its [`Reader::value_len`], in ascending order. A reader
    /// that wraps another reader should forward this call.
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn value_lens(&self, range: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        let entries = self.scan(range, Direction::Forward);
        entries
            .map(|entry| entry.map(|(key, value)| (key, value.len())))
            .collect()
    }

    /// Returns true if [`Reader::count_keys`] and [`Reader::nth_key`] need no scan, as with the
    /// engine `kvs`. A reader that wraps another reader should forward all three calls.
    fn counts_fast(&self) -> bool {
        false
    }

    /// Returns the number of keys in `range`.
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn count_keys(&self, range: &KeyRange) -> Result<u64> {
        count(self.scan_keys(range, Direction::Forward))
    }

    /// Returns the key that follows the first `skipped` ones of [`Reader::scan_keys`].
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> Result<Option<Bytes>> {
        nth(self.scan_keys(range, direction), skipped)
    }

    /// Returns the exact number and size of the pairs whose key begins with the byte `column`. The
    /// default implementation reads these pairs. The engine `kvs` keeps counters for its latest
    /// state, so a reader that wraps another reader should forward this call.
    ///
    /// # Errors
    /// As [`Reader::get`].
    fn usage(&self, column: u8) -> Result<Usage> {
        Usage::of(self.scan(&KeyRange::prefix(&[column]), Direction::Forward))
    }
}

/// Returns the number of `keys`, or their first error.
pub(crate) fn count(keys: Keys<'_>) -> Result<u64> {
    keys.map(|key| key.map(|_| 1)).sum()
}

/// Returns the key after the first `skipped` of `keys`, or the first error up to there.
pub(crate) fn nth(mut keys: Keys<'_>, skipped: usize) -> Result<Option<Bytes>> {
    for key in keys.by_ref().take(skipped) {
        key?;
    }
    keys.next().transpose()
}

/// The number and size of some key-value pairs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Number of pairs.
    pub keys: u64,
    /// Total length of the keys and values, in bytes.
    pub bytes: u64,
    /// Total length of the keys alone, in bytes.
    pub key_bytes: u64,
    /// The memory that the keys occupy in the index of the engine `kvs`, in bytes, with their
    /// usual share of its spare room. That engine reports the size of its latest state as
    /// stored, which differs by a few percent between replicas. Any other count is an estimate
    /// that ignores the prefixes which keys share.
    pub index_bytes: u64,
}

impl std::ops::Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            keys: self.keys + other.keys,
            bytes: self.bytes + other.bytes,
            key_bytes: self.key_bytes + other.key_bytes,
            index_bytes: self.index_bytes + other.index_bytes,
        }
    }
}

impl Usage {
    /// Returns the usage of one pair.
    pub fn of_pair(key: &[u8], value_len: usize) -> Self {
        let mut usage = Self::default();
        usage.change(key, None, Some(value_len));
        usage
    }

    /// Counts the pairs of a scan.
    ///
    /// # Errors
    /// The first error of the scan.
    pub fn of(entries: Entries<'_>) -> Result<Self> {
        let mut usage = Self::default();
        for entry in entries {
            let (key, value) = entry?;
            usage.change(&key, None, Some(value.len()));
        }
        Ok(usage)
    }

    /// Counts a change of `key`. `old` and `new` are the lengths of its value, or `None` if it has
    /// no value.
    #[inline]
    pub fn change(&mut self, key: &[u8], old: Option<usize>, new: Option<usize>) {
        // A reader may count only the keys, so the other differences can be negative.
        let pair_len = |value_len: Option<usize>| value_len.map_or(0, |len| key.len() + len) as u64;
        self.bytes = (self.bytes + pair_len(new)).saturating_sub(pair_len(old));

        let key_bytes = key.len() as u64;
        match (old, new) {
            (None, Some(_)) => {
                self.keys += 1;
                self.key_bytes += key_bytes;
                self.index_bytes += entry_bytes(key.len());
            }
            (Some(_), None) => {
                self.keys -= 1;
                self.key_bytes = self.key_bytes.saturating_sub(key_bytes);
                self.index_bytes = self.index_bytes.saturating_sub(entry_bytes(key.len()));
            }
            _ => {}
        }
    }
}

/// Limits on the length of keys, values and batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum length of a key, in bytes.
    pub key_bytes: usize,
    /// Maximum length of a value, in bytes.
    pub value_bytes: usize,
    /// Maximum size of a batch, in bytes: the total length of its keys and values.
    pub batch_bytes: usize,
    /// Maximum number of keys that a batch changes, including those of its range deletions. Only
    /// the engines `tikv` and `fjall` have such a limit, and check it themselves.
    pub batch_keys: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            key_bytes: 64 << 10,
            value_bytes: 512 << 20,
            batch_bytes: 1 << 30,
            batch_keys: usize::MAX,
        }
    }
}

impl Limits {
    /// Checks `batch` against the limits. The two bounds of a range deletion count towards the size
    /// of the batch, but each of them can be longer than the limit for keys.
    ///
    /// # Errors
    /// [`Error::KeyTooLarge`], [`Error::ValueTooLarge`] or [`Error::BatchTooLarge`], for the first
    /// limit exceeded.
    pub fn check(&self, batch: &Batch) -> Result<()> {
        let mut total = 0_usize;
        for op in batch.ops() {
            let (key, value) = match op {
                Op::Put { key, value } => (key.len(), value.len()),
                Op::Delete { key } => (key.len(), 0),
                Op::DeleteRange { range } => {
                    let bound_len = |bound| key_of(bound).map_or(0, Bytes::len);
                    total = total.saturating_add(bound_len(&range.start) + bound_len(&range.end));
                    continue;
                }
            };
            self.check_pair(key, value)?;
            total = total.saturating_add(key + value);
        }

        self.check_total(total)
    }

    /// Checks whether a batch that sets one key is within the limits. `key` is the length of the
    /// key, and `value` the length of the value, in bytes.
    ///
    /// # Errors
    /// As [`Limits::check`].
    pub fn check_put(&self, key: usize, value: usize) -> Result<()> {
        self.check_pair(key, value)?;
        self.check_total(key + value)
    }

    fn check_pair(&self, key: usize, value: usize) -> Result<()> {
        if key > self.key_bytes {
            return Err(Error::KeyTooLarge {
                len: key,
                max: self.key_bytes,
            });
        }
        if value > self.value_bytes {
            return Err(Error::ValueTooLarge {
                len: value,
                max: self.value_bytes,
            });
        }
        Ok(())
    }

    fn check_total(&self, total: usize) -> Result<()> {
        if total > self.batch_bytes {
            Err(Error::BatchTooLarge {
                len: total,
                max: self.batch_bytes,
            })
        } else {
            Ok(())
        }
    }
}

/// The capabilities that every engine has: reading, and atomic batches.
pub trait Engine: Reader + Send + Sync + 'static {
    /// Returns the kind of the engine.
    fn kind(&self) -> EngineKind;

    /// Returns the limits on keys, values and batches.
    fn limits(&self) -> Limits;

    /// Applies `batch` atomically and returns once the batch is as durable as the engine's
    /// [`SyncPolicy`] promises. An empty batch does nothing.
    ///
    /// # Errors
    /// After the errors of [`Limits::check`] and [`crate::Error::DiskFull`] the engine is
    /// unchanged. After [`crate::Error::Poisoned`] and I/O errors, the caller must open the
    /// engine again to find out whether the batch was applied.
    fn write(&self, batch: &Batch) -> Result<()>;

    /// Sets `key` to `value`, like [`Engine::write`] with a batch of this one change.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let mut batch = Batch::new();
        batch.put(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        self.write(&batch)
    }
}

/// A type that is a [`Reader`] by forwarding every call to another one.
pub trait ForwardsReads {
    /// Returns the reader that answers the calls.
    fn reader(&self) -> &(impl Reader + ?Sized);
}

impl<T: Reader + ?Sized> ForwardsReads for Box<T> {
    fn reader(&self) -> &(impl Reader + ?Sized) {
        &**self
    }
}

impl<T: ForwardsReads> Reader for T {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.reader().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.reader().multi_get(keys)
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        self.reader().contains(key)
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        self.reader().prefetch(keys);
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        self.reader().value_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.reader().scan(range, direction)
    }

    fn scan_all(&self, range: &KeyRange) -> Entries<'_> {
        self.reader().scan_all(range)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.reader().scan_keys(range, direction)
    }

    fn value_lens(&self, range: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        self.reader().value_lens(range)
    }

    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> Result<Option<Bytes>> {
        self.reader().nth_key(range, direction, skipped)
    }

    fn count_keys(&self, range: &KeyRange) -> Result<u64> {
        self.reader().count_keys(range)
    }

    fn counts_fast(&self) -> bool {
        self.reader().counts_fast()
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        self.reader().usage(column)
    }
}

/// Lets programs choose their engine at run time.
impl<T: Engine + ?Sized> Engine for Box<T> {
    fn kind(&self) -> EngineKind {
        (**self).kind()
    }

    fn limits(&self) -> Limits {
        (**self).limits()
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        (**self).write(batch)
    }
}

/// Engines with snapshots: views that later writes do not change.
pub trait Snapshots: Engine {
    /// Returns a read-only view of the current state of the engine. The view stays valid after
    /// later writes, after compaction, and after the engine's handle is dropped.
    ///
    /// # Errors
    /// I/O errors of the engine.
    fn snapshot(&self) -> Result<Box<dyn Reader + Send + Sync>>;
}

/// When a write is forced to the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Each write is synced before its acknowledgement; concurrent writers share one fdatasync
    /// (group commit).
    Always,
    /// Each write is synced in the background, at most this long after its acknowledgement. A
    /// killed process loses no writes; a power cut loses at most the writes of the last
    /// interval.
    Interval(Duration),
    /// The operating system decides when writes reach the disk, unless [`Durability::sync`] is
    /// called. A killed process loses no writes.
    Never,
}

/// An engine's request to hold back new writes, until its background work has caught up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteStall {
    /// Time after which the caller should ask again.
    pub delay: Duration,
    /// True if the engine has no memory to spare, so that even replicated writes must wait.
    pub is_urgent: bool,
}

/// Engines that can apply a batch without waiting for the disk: batches are applied immediately, in
/// order, and acknowledged later in groups.
pub trait Durability: Engine {
    /// Returns the [`SyncPolicy`] with which the engine was opened.
    fn sync_policy(&self) -> SyncPolicy;

    /// Applies `batch` and returns its position, without waiting for the disk.
    /// [`Durability::latest`] shows the batch at once. All other readers see it at the latest
    /// when it is acknowledged.
    ///
    /// # Errors
    /// As [`Engine::write`]. After [`Error::Io`](crate::Error::Io), the batch had no effect.
    fn submit(&self, batch: &Batch) -> Result<Seq>;

    /// Returns the current write stall. [`Durability::submit`] does not wait for its end, because
    /// the caller may hold a lock that readers need. The caller must hold back new writes instead.
    fn write_stall(&self) -> Option<WriteStall> {
        None
    }

    /// Returns a reader that sees all applied batches, durable or not. The caller must not send a
    /// result to a client until [`Durability::acknowledged`] has reached the position at which
    /// the result was read.
    fn latest(&self) -> &dyn Reader;

    /// Returns a snapshot of [`Durability::latest`], under the same rule for its results. Returns
    /// `None` if the engine has no snapshots, or if an open one would stall writers.
    fn latest_snapshot(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        None
    }

    /// Returns a snapshot of the acknowledged batches, whose results need not wait. It may have to
    /// count the keys for [`Reader::usage`]. Returns `None` as [`Durability::latest_snapshot`]
    /// does.
    fn acknowledged_snapshot(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        None
    }

    /// Returns the position of the last batch applied.
    fn applied(&self) -> Seq;

    /// Makes all applied batches as durable as the [`SyncPolicy`] promises. Returns the position of
    /// the last of these batches. The calls of several threads may overlap.
    ///
    /// # Errors
    /// [`crate::Error::Poisoned`] if this or an earlier write or sync failed.
    fn commit(&self) -> Result<Seq>;

    /// Makes all applied batches durable with an fsync, under every [`SyncPolicy`]. Returns the
    /// position of the last of these batches.
    ///
    /// # Errors
    /// As [`Durability::commit`].
    fn sync(&self) -> Result<Seq>;

    /// Returns the position of the last acknowledged batch. All batches up to this position are as
    /// durable as the [`SyncPolicy`] promises.
    fn acknowledged(&self) -> Seq;

    /// Returns the reason why the engine stopped writing; `None` if it still writes.
    fn poisoned(&self) -> Option<String>;
}

/// Engines that can be copied while they run.
pub trait Checkpoint: Engine {
    /// Copies the engine's data to the directory `dir`, which must be empty or not exist. The same
    /// kind of engine can open the copy. The copy contains all batches that were acknowledged
    /// before this method was called. Reads and writes continue meanwhile.
    ///
    /// # Errors
    /// I/O errors, after which the caller must delete the incomplete copy in `dir`.
    fn checkpoint(&self, dir: &Path) -> Result<()>;
}
