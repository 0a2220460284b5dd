//! Engine `fjall`: the library fjall 3 behind the traits of [`storage`].
//!
//! # What it is
//!
//! An established log-structured merge tree (LSM tree), for key sets larger than memory. It keeps
//! its files in the subdirectory `fjall` of the data directory.
//!
//! # What it guarantees
//!
//! The contracts of [`Engine`], [`Snapshots`], [`Durability`] and [`Checkpoint`]. Under
//! [`SyncPolicy::Always`] concurrent writers share one fdatasync of the journal, fjall's
//! write-ahead log (group commit), and all readers except [`Durability::latest`] see the state at
//! the last fdatasync. A failed write or flush poisons the engine.
//!
//! Its memtables and its block cache stay within the size that [`FjallEngine::open`] gets, also
//! during recovery and a checkpoint.
//!
//! # Limits
//!
//! - The memory limit does not cover the batch that is being written, the top-level index of each
//!   table, and the memtables that were filled since the oldest open snapshot. Recovery needs the
//!   memory of the previous process's memtables.
//! - Puts are rejected while the disk is nearly full. If it fills up nevertheless, the engine is
//!   poisoned; reads still work.
//! - fjall may mistake corruption in its journal for the end of the journal, and then drops all
//!   later batches. If they were flushed, opening fails with [`Error::LostWrites`].
//! - A range deletion deletes each key on its own, so a batch may delete only one key for each KiB
//!   of memory.
//! - A scan reads all tombstones in its range. Only [`Reader::scan_keys`] of [`Durability::latest`]
//!   skips those before its first key, if an earlier scan has read them.
//! - A checkpoint exports a snapshot: it takes as long as writing all pairs again.
//! - Opening rewrites a directory whose Bloom filters are not partitioned, in the same way.
//! - The directory stays locked while a snapshot exists, because the snapshot keeps the files open.
//!
//! # How it works
//!
//! ```text
//! submit:  journal (in the page cache) -> tree -> seen by latest()
//! commit:  fdatasync of the journal -> a new snapshot for all other readers
//! ```
//!
//! fjall does not accept empty keys, so each stored key is prefixed with a zero byte.

mod files;
mod flush_count;
mod occupied;

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fjall::{AbstractTree, Database, Keyspace, PersistMode, Readable};
use parking_lot::Mutex;
use storage::file::{DirLock, FileSystem, RealFs};
use storage::flush::{Backend, Flusher, check_space};
use storage::{
    Batch, Checkpoint, Direction, Durability, Engine, EngineKind, Entries, Error, Identity,
    KeyRange, Keys, Limits, Op, Owner, Reader, Result, Seq, Snapshots, SyncPolicy, WriteStall,
    flatten, pool, successor,
};

use crate::files::FILES;
use crate::flush_count::FlushCount;
use crate::occupied::{Occupied, Span};

const IDENTITY: Identity = Identity {
    owner: Owner::Engine(EngineKind::Fjall),
    format: 1,
};

/// The byte that prefixes every key.
const KEY_TAG: u8 = 0;
/// The stored key of the [`FlushCount`]. It is greater than all keys with the prefix.
const FLUSH_COUNT_KEY: [u8; 1] = [KEY_TAG + 1];

/// The longest key in bytes: fjall stores lengths in 16 bits, and one byte is the prefix.
const KEY_BYTES: usize = u16::MAX as usize - 1;

/// Minimum of the memory that the engine uses, in bytes.
const MIN_MEMORY_BYTES: u64 = 32 << 20;
/// Maximum size of a memtable in bytes. fjall itself seals a larger one.
const MAX_MEMTABLE_BYTES: u64 = 64 << 20;
/// Maximum size of the block cache in bytes. The page cache serves the other blocks.
const MAX_CACHE_BYTES: u64 = 1 << 30;
/// Interval at which a stalled writer checks whether the sealed memtable is flushed.
const STALL_INTERVAL: Duration = Duration::from_millis(1);

/// The shares of the engine's memory, in bytes as fjall counts them.
///
/// Up to three memtables exist: the active one, a sealed one, and a flushed one that fjall has not
/// freed yet. With small pairs, each takes 1.5 times its size. So the memtables take up to 45 % and
/// the block cache 25 %; the rest is for compactions, [`Occupied`] and fragmentation.
struct Memory {
    memtable_bytes: u64,
    cache_bytes: u64,
    /// Maximum number of keys that the range deletions of a batch remove. Each takes a few hundred
    /// bytes until the batch is flushed.
    deleted_keys: usize,
}

impl Memory {
    fn divide(bytes: u64) -> Self {
        let bytes = bytes.max(MIN_MEMORY_BYTES);
        Self {
            memtable_bytes: MAX_MEMTABLE_BYTES.min(bytes / 10),
            cache_bytes: MAX_CACHE_BYTES.min(bytes / 4),
            deleted_keys: (bytes / 1024) as usize,
        }
    }
}

struct Store {
    keyspace: Keyspace,
    database: Database,
    dir: PathBuf,
    memory: Memory,
    /// Describes the latest state, so a writer holds the lock until its batch is applied.
    occupied: Mutex<Occupied>,
    // Last field, so that fjall closes its files before the lock is released.
    _lock: Box<dyn DirLock>,
}

impl Store {
    fn fail(&self, op: &'static str, error: fjall::Error) -> Error {
        translate(op, &self.dir, error)
    }

    /// Refuses a batch whose range deletions remove more keys than fit into memory.
    fn check_ranges(&self, batch: &Batch, latest: &dyn Reader) -> Result<()> {
        let ranges = batch.ops().iter().filter_map(|op| match op {
            Op::DeleteRange { range } => Some(range),
            Op::Put { .. } | Op::Delete { .. } => None,
        });
        let mut keys = ranges.flat_map(|range| latest.scan_keys(range, Direction::Forward));

        let max = self.memory.deleted_keys;
        match keys.nth(max) {
            None => Ok(()),
            Some(_) => Err(Error::TooManyKeys { max }),
        }
    }

    /// Returns true if [`Store::make_room`] would soon have to wait. After a failed flush it
    /// returns false, so that the next write gets the error.
    fn is_flush_behind(&self) -> bool {
        self.keyspace.sealed_memtable_count() > 0
            && self.keyspace.tree.active_memtable().size() >= self.memory.memtable_bytes / 4 * 3
            && self.persist(PersistMode::Buffer).is_ok()
    }

    /// Seals the active memtable if it is full, but first waits until the previous one is flushed.
    /// fjall's own limit is fixed when a keyspace is created, and it allows four sealed memtables.
    fn make_room(&self) -> Result<()> {
        if self.keyspace.tree.active_memtable().size() < self.memory.memtable_bytes {
            return Ok(());
        }

        while self.keyspace.sealed_memtable_count() > 0 {
            // This call fails if a failed flush has poisoned the database.
            self.persist(PersistMode::Buffer)?;
            std::thread::sleep(STALL_INTERVAL);
        }
        let sealed = self.keyspace.rotate_memtable();
        sealed.map(drop).map_err(|error| self.fail("write", error))
    }

    fn apply(&self, batch: &Batch, latest: &View) -> Result<()> {
        let mut occupied = self.occupied.lock();
        let mut changes = self.database.batch();
        for (key, value) in flatten(batch, |range| latest.keys(range, Direction::Forward))? {
            match value {
                Some(value) => {
                    occupied.put(tagged(&key));
                    changes.insert(&self.keyspace, tagged(&key), &value[..]);
                }
                None => changes.remove(&self.keyspace, tagged(&key)),
            }
        }

        changes.commit().map_err(|error| self.fail("write", error))
    }

    fn persist(&self, mode: PersistMode) -> Result<()> {
        let persisted = self.database.persist(mode);
        persisted.map_err(|error| self.fail("sync", error))
    }
}

fn translate(op: &'static str, dir: &Path, error: fjall::Error) -> Error {
    match error {
        fjall::Error::Io(source) | fjall::Error::Storage(fjall::LsmError::Io(source)) => {
            Error::io(op, dir, source)
        }
        fjall::Error::Locked => Error::Locked {
            dir: dir.to_owned(),
        },
        other => Error::Backend {
            engine: EngineKind::Fjall,
            message: other.to_string(),
        },
    }
}

/// Calls `read`, and counts only the `len` of its result as memory of the current request. The
/// blocks that it loads belong to the block cache.
fn read_through_cache<T>(
    read: impl FnOnce() -> Option<Result<T>>,
    len: impl FnOnce(&T) -> usize,
) -> Option<Result<T>> {
    let found = pool::uncounted(read);
    if let Some(Ok(item)) = &found {
        pool::count_allocation(len(item) as i64 + pool::ROUNDING_BYTES);
    }
    found
}

fn tagged(key: &[u8]) -> Vec<u8> {
    let mut tagged = Vec::with_capacity(key.len() + 1);
    tagged.push(KEY_TAG);
    tagged.extend_from_slice(key);
    tagged
}

fn untagged(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(key.get(1..).unwrap_or_default())
}

fn tagged_span(range: &KeyRange) -> Span {
    let (start, end) = range.as_slices();
    let start = match start.map(tagged) {
        Bound::Included(key) => key,
        Bound::Excluded(key) => successor(&key),
        Bound::Unbounded => vec![KEY_TAG],
    };
    let end = match end.map(tagged) {
        Bound::Included(key) => successor(&key),
        Bound::Excluded(key) => key,
        Bound::Unbounded => vec![KEY_TAG + 1],
    };
    start..end
}

/// Returns a range that contains the same stored keys as `span`, with bounds that are not longer
/// than a stored key. fjall panics on longer bounds.
fn short_range(span: &Span) -> KeyRange {
    let longest = KEY_BYTES + 1;
    let cut = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(longest)]);
    KeyRange {
        start: if span.start.len() > longest {
            Bound::Excluded(cut(&span.start))
        } else {
            Bound::Included(cut(&span.start))
        },
        end: if span.end.len() > longest {
            Bound::Included(cut(&span.end))
        } else {
            Bound::Excluded(cut(&span.end))
        },
    }
}

/// A snapshot of the engine.
#[derive(Clone)]
struct View {
    // Declared before `store`, so that the snapshot is dropped first.
    snapshot: fjall::Snapshot,
    store: Arc<Store>,
}

impl View {
    fn latest(store: &Arc<Store>) -> Self {
        Self {
            snapshot: store.database.snapshot(),
            store: Arc::clone(store),
        }
    }

    fn guards(
        &self,
        span: &Span,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = fjall::Guard> + Send> {
        let range = short_range(span);
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }

        let guards = self.snapshot.range(&self.store.keyspace, range);
        match direction {
            Direction::Forward => Box::new(guards),
            Direction::Reverse => Box::new(guards.rev()),
        }
    }

    fn entries(&self, range: &KeyRange, direction: Direction) -> Entries<'static> {
        let store = Arc::clone(&self.store);
        let entries = self.guards(&tagged_span(range), direction);
        let mut entries = entries.map(move |guard| match guard.into_inner() {
            Ok((key, value)) => Ok((untagged(&key), Bytes::copy_from_slice(&value))),
            Err(error) => Err(store.fail("read", error)),
        });
        Box::new(std::iter::from_fn(move || {
            read_through_cache(|| entries.next(), |(key, value)| key.len() + value.len())
        }))
    }

    fn keys(&self, range: &KeyRange, direction: Direction) -> Keys<'static> {
        self.keys_in(&tagged_span(range), direction)
    }

    fn keys_in(&self, span: &Span, direction: Direction) -> Keys<'static> {
        let store = Arc::clone(&self.store);
        let keys = self.guards(span, direction);
        let mut keys = keys.map(move |guard| match guard.key() {
            Ok(key) => Ok(untagged(&key)),
            Err(error) => Err(store.fail("read", error)),
        });
        Box::new(std::iter::from_fn(move || {
            read_through_cache(|| keys.next(), Bytes::len)
        }))
    }
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if key.len() > KEY_BYTES {
            return Ok(None);
        }
        let read = || {
            let value = self.snapshot.get(&self.store.keyspace, tagged(key));
            let value = value
                .map_err(|error| self.store.fail("read", error))
                .transpose()?;
            Some(value.map(|value| Bytes::copy_from_slice(&value)))
        };
        read_through_cache(read, Bytes::len).transpose()
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.entries(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.keys(range, direction)
    }
}

/// A reader that sees all applied batches, durable or not.
struct Latest {
    store: Arc<Store>,
}

impl Reader for Latest {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        View::latest(&self.store).get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        View::latest(&self.store).multi_get(keys)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        View::latest(&self.store).entries(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let mut occupied = self.store.occupied.lock();
        let view = View::latest(&self.store);
        let first = |span: &Span| {
            let key = view.keys_in(span, direction).next().transpose()?;
            Ok(key.map(|key| tagged(&key)))
        };
        match occupied.trim(tagged_span(range), direction, first) {
            Ok(span) => view.keys_in(&span, direction),
            Err(error) => Box::new(std::iter::once(Err(error))),
        }
    }
}

/// The part of the engine that is flushed: fjall's journal.
struct Journal {
    store: Arc<Store>,
    policy: SyncPolicy,
    flushes: FlushCount,
}

impl Backend for Journal {
    /// The snapshot that the engine's readers see under [`SyncPolicy::Always`]. Under the other
    /// policies there is no snapshot, and readers see the latest state: an old snapshot would
    /// only delay compaction.
    type View = Option<View>;

    fn view(&self) -> Option<View> {
        let synced_only = self.policy == SyncPolicy::Always;
        synced_only.then(|| View::latest(&self.store))
    }

    fn flush(&self) -> Result<()> {
        self.flushes.count(|count| {
            let stored = self.store.keyspace.insert(FLUSH_COUNT_KEY, count);
            stored.map_err(|error| self.store.fail("write", error))?;
            self.store.persist(PersistMode::SyncData)
        })
    }
}

/// Engine `fjall`; see the [module](self) for its limits.
pub struct FjallEngine {
    flusher: Flusher<Journal>,
    latest: Latest,
}

impl FjallEngine {
    /// Opens or creates the data directory `dir`. The engine stays within `memory_bytes`, but may
    /// always use 32 MiB.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::WrongEngine`] and [`Error::UnknownFormat`] when this engine
    /// cannot open the directory; [`Error::LostWrites`]; [`Error::Io`] and [`Error::Backend`]
    /// from fjall.
    pub fn open(dir: &Path, policy: SyncPolicy, memory_bytes: u64) -> Result<Self> {
        RealFs.create_dir_all(dir)?;
        let lock = RealFs.lock_dir(dir)?;

        if Identity::read(&RealFs, dir)?.is_none() && RealFs.exists(&dir.join(FILES))? {
            let what = "the file is missing, but the directory has files of fjall: it may be an incomplete copy";
            return Err(Error::corrupt(&Identity::path(dir), 0, what));
        }
        IDENTITY.claim(&RealFs, dir)?;

        let memory = Memory::divide(memory_bytes);
        let (database, keyspace) = files::open(dir, memory.cache_bytes)?;
        let store = Arc::new(Store {
            keyspace,
            database,
            dir: dir.to_owned(),
            memory,
            occupied: Mutex::new(Occupied::new(tagged_span(&KeyRange::all()))),
            _lock: lock,
        });

        // A killed process may have left data in the page cache only: sync it before readers see
        // it.
        store.persist(PersistMode::SyncAll)?;

        let count = store.keyspace.get(FLUSH_COUNT_KEY);
        let count = count.map_err(|error| store.fail("open", error))?;
        let journal = Journal {
            store: Arc::clone(&store),
            policy,
            flushes: FlushCount::open(&RealFs, dir, count.as_deref())?,
        };
        Ok(Self {
            flusher: Flusher::new(EngineKind::Fjall, policy, journal)?,
            latest: Latest { store },
        })
    }

    /// Returns the snapshot that the engine's readers see.
    fn view(&self) -> View {
        match &self.flusher.flushed().view {
            Some(view) => view.clone(),
            None => View::latest(&self.latest.store),
        }
    }
}

impl Reader for FjallEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.view().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.view().multi_get(keys)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.view().entries(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.view().keys(range, direction)
    }
}

impl Engine for FjallEngine {
    fn kind(&self) -> EngineKind {
        EngineKind::Fjall
    }

    fn limits(&self) -> Limits {
        Limits {
            key_bytes: KEY_BYTES,
            batch_keys: self.latest.store.memory.deleted_keys,
            ..Limits::default()
        }
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        self.submit(batch)?;
        self.commit().map(drop)
    }
}

impl Snapshots for FjallEngine {
    fn snapshot(&self) -> Result<Box<dyn Reader + Send + Sync>> {
        Ok(Box::new(self.view()))
    }
}

impl Durability for FjallEngine {
    fn sync_policy(&self) -> SyncPolicy {
        self.flusher.policy()
    }

    fn submit(&self, batch: &Batch) -> Result<Seq> {
        self.limits().check(batch)?;
        if batch.is_empty() {
            return Ok(self.applied());
        }

        let store = &self.latest.store;
        check_space(&RealFs, &store.dir, batch)?;
        store.check_ranges(batch, &self.latest)?;
        self.flusher.apply(|| {
            store.make_room()?;
            store.apply(batch, &View::latest(store))
        })
    }

    fn write_stall(&self) -> Option<WriteStall> {
        self.latest.store.is_flush_behind().then_some(WriteStall {
            delay: STALL_INTERVAL,
            is_urgent: false,
        })
    }

    fn latest(&self) -> &dyn Reader {
        &self.latest
    }

    fn latest_snapshot(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        Some(Box::new(View::latest(&self.latest.store)))
    }

    fn acknowledged_snapshot(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        self.snapshot().ok()
    }

    fn applied(&self) -> Seq {
        self.flusher.applied()
    }

    fn commit(&self) -> Result<Seq> {
        self.flusher.commit()
    }

    fn sync(&self) -> Result<Seq> {
        self.flusher.sync()
    }

    fn acknowledged(&self) -> Seq {
        self.flusher.acknowledged()
    }

    fn poisoned(&self) -> Option<String> {
        self.flusher.poisoned()
    }
}

impl Checkpoint for FjallEngine {
    fn checkpoint(&self, dir: &Path) -> Result<()> {
        let fail = |source| Error::io("write a checkpoint to", dir, source);
        RealFs.create_dir_all(dir)?;
        if !RealFs.is_empty(dir)? {
            return Err(fail(std::io::ErrorKind::DirectoryNotEmpty.into()));
        }

        let _lock = RealFs.lock_dir(dir)?;
        let store = &self.latest.store;
        files::write_new(dir, files::pairs(&store.database, &store.keyspace))?;
        files::install_new(dir)?;

        // Write the identity file last: an interrupted copy has none, so the engine refuses to open
        // the copy.
        IDENTITY.record(&RealFs, dir)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Weak;

    use super::*;

    #[test]
    fn fjall_accepts_range_bounds_longer_than_a_key() {
        let dir = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(dir.path(), SyncPolicy::Never, 0).unwrap();
        let key = |len| Bytes::from(vec![b'k'; len]);
        let stored = [key(KEY_BYTES - 1), key(KEY_BYTES), Bytes::from("z")];
        stored.iter().for_each(|key| engine.put(key, b"").unwrap());
        let bounds = (KEY_BYTES - 1..KEY_BYTES + 3)
            .flat_map(|len| [Bound::Included(key(len)), Bound::Excluded(key(len))])
            .chain([Bound::Unbounded]);
        for start in bounds.clone() {
            for end in bounds.clone() {
                let start = start.clone();
                let range = KeyRange { start, end };
                let expected = stored.iter().filter(|key| range.contains(key)).count();
                for direction in [Direction::Forward, Direction::Reverse] {
                    assert_eq!(engine.scan(&range, direction).count(), expected);
                    let keys = engine.latest().scan_keys(&range, direction);
                    assert_eq!(keys.count(), expected);
                }
            }
        }
    }

    #[test]
    fn range_deletion_that_exceeds_the_memory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(dir.path(), SyncPolicy::Never, 0).unwrap();
        let mut batch = Batch::new();
        for key in 0..=engine.limits().batch_keys {
            batch.put(key.to_be_bytes().to_vec(), "");
        }
        engine.write(&batch).unwrap();

        let flush = || engine.write(Batch::new().delete_range(KeyRange::all()));
        assert!(matches!(flush(), Err(Error::TooManyKeys { .. })));

        engine.write(Batch::new().delete(vec![0; 8])).unwrap();
        flush().unwrap();
        assert_eq!(engine.count_keys(&KeyRange::all()).unwrap(), 0);
    }

    #[test]
    fn memtables_are_bounded_during_export_and_recovery() {
        let dir = tempfile::tempdir().unwrap();
        let open = || FjallEngine::open(dir.path(), SyncPolicy::Never, MIN_MEMORY_BYTES).unwrap();
        let engine = open();
        engine.put(b"exported", b"").unwrap();
        let store = &engine.latest.store;
        let export = files::pairs(&store.database, &store.keyspace);

        // The writes are three times the memory, so the export must not keep their memtables.
        let mut memtables = BTreeMap::new();
        for key in 0..1500_u32 {
            engine.put(&key.to_be_bytes(), &vec![0; 64 << 10]).unwrap();
            let active = store.keyspace.tree.active_memtable();
            memtables.insert(active.id(), Arc::downgrade(&active));
            let live = memtables.values().filter_map(Weak::upgrade);
            assert!(live.map(|memtable| memtable.size()).sum::<u64>() < MIN_MEMORY_BYTES);
        }
        assert_eq!(export.flatten().count(), 1);

        drop(engine);
        let engine = open();
        assert!(engine.latest.store.database.write_buffer_size() < MIN_MEMORY_BYTES / 4);
        assert_eq!(engine.count_keys(&KeyRange::all()).unwrap(), 1501);
    }

    #[test]
    fn fjall_opens_after_an_interrupted_first_start() {
        let dir = tempfile::tempdir().unwrap();
        IDENTITY.claim(&RealFs, dir.path()).unwrap();
        let new = dir.path().join(files::NEW_FILES);
        std::fs::create_dir(&new).unwrap();
        std::fs::write(new.join("0.jnl"), "").unwrap();
        let engine = FjallEngine::open(dir.path(), SyncPolicy::Always, 0).unwrap();
        engine.put(b"key", b"value").unwrap();
        assert!(!new.exists());
    }

    #[test]
    fn fjall_checkpoint_without_identity_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let target = tempfile::tempdir().unwrap();
        let engine = FjallEngine::open(dir.path(), SyncPolicy::Always, 0).unwrap();
        engine.put(b"key", b"value").unwrap();
        engine.checkpoint(target.path()).unwrap();
        std::fs::remove_file(Identity::path(target.path())).unwrap();
        let error = FjallEngine::open(target.path(), SyncPolicy::Always, 0)
            .err()
            .unwrap();
        assert!(matches!(error, Error::Corrupt { .. }), "{error}");
        assert_eq!(Identity::read(&RealFs, target.path()).unwrap(), None);
    }
}
