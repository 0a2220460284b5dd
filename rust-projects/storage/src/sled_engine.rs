//! Engine `sled`: the library sled 0.34 behind this crate's traits.
//!
//! # What it is
//!
//! An established embedded B-link tree, with which the course compares its own engine. It keeps its
//! files in the subdirectory `sled` of the data directory.
//!
//! # What it guarantees
//!
//! While the disk does not fail, the contracts of [`Engine`] and [`Durability`]: batches are
//! atomic, and under [`SyncPolicy::Always`] a write returns after a flush that concurrent writers
//! share. A failed write or flush poisons the engine.
//!
//! # Limits
//!
//! - Do not use this engine for important data. A failed read while sled opens its files can erase
//!   data, and a failed write can leave a part of a batch.
//! - sled has no snapshots. A scan reads chunks of 1,024 pairs (fewer if they take more than a
//!   mebibyte). Each chunk is consistent in itself, and the first one shows the state at the call;
//!   only a scan that fits in one chunk is consistent as a whole.
//! - A batch is visible once applied: under `Always` a reader may see it before its flush is
//!   complete.
//! - sled buffers writes in the process. Under [`SyncPolicy::Interval`] and [`SyncPolicy::Never`] a
//!   killed process therefore loses what was not flushed. sled also flushes by itself every half
//!   second, and reclaims space then; it only logs failures of these flushes.
//! - sled does not call fdatasync on Linux, so each flush of this engine syncs sled's files. But
//!   sled also moves old data in the background without a sync, so a power failure can still lose
//!   acknowledged writes.
//! - Puts are refused while the disk is nearly full. If it fills up nevertheless, the engine is
//!   poisoned; reads still work.
//! - sled takes damage in its log for the end of the log, and drops all later batches. If they were
//!   flushed, opening fails with [`Error::LostWrites`].
//! - A range deletion deletes each key on its own; [`Reader::approximate_size`] reads the whole
//!   range.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::file::{DirLock, FileSystem, RealFs};
use crate::flush::{Backend, Flusher, check_space, flatten};
use crate::flush_count::FlushCount;
use crate::{
    Batch, Direction, Durability, Engine, EngineKind, Entries, Error, Identity, KeyRange, Keys,
    Limits, Owner, Reader, Result, Seq, SyncPolicy,
};

const IDENTITY: Identity = Identity {
    owner: Owner::Engine(EngineKind::Sled),
    format: 1,
};

/// The name of the tree that contains the [`FlushCount`], and its key in this tree.
const FLUSH_COUNT: &str = "flushes";
const CHUNK_PAIRS: usize = 1024;
const CHUNK_BYTES: usize = 1 << 20;

struct Store {
    tree: sled::Db,
    count_tree: sled::Tree,
    flushes: FlushCount,
    /// Locked exclusively while a batch is applied, and shared by reads of more than one key.
    batches: RwLock<()>,
    dir: PathBuf,
    /// The files with large pages that are durable.
    synced_blobs: Mutex<BTreeSet<PathBuf>>,
    // Last field, so that sled closes its files before the lock is released.
    _lock: Box<dyn DirLock>,
}

/// Engine `sled`; see the [module](self) for its limits.
pub struct SledEngine(Flusher<Store>);

impl SledEngine {
    /// Opens or creates the data directory `dir`.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::WrongEngine`] and [`Error::NewerFormat`] when this engine cannot
    /// open the directory; [`Error::LostWrites`]; [`Error::Io`] and [`Error::Backend`] from
    /// sled.
    pub fn open(dir: &Path, policy: SyncPolicy) -> Result<Self> {
        RealFs.create_dir_all(dir)?;
        let lock = RealFs.lock_dir(dir)?;
        IDENTITY.claim(&RealFs, dir)?;
        let tree = open_tree(dir)?;
        let fail = |error| translate("open", dir, error);
        let count_tree = tree.open_tree(FLUSH_COUNT).map_err(fail)?;
        let count = count_tree.get(FLUSH_COUNT).map_err(fail)?;
        let store = Store {
            tree,
            count_tree,
            flushes: FlushCount::open(&RealFs, dir, count.as_deref())?,
            batches: RwLock::new(()),
            dir: dir.to_owned(),
            synced_blobs: Mutex::default(),
            _lock: lock,
        };
        // sled does not sync the files that it creates.
        RealFs.open(&dir.join("sled/conf"))?.sync_data()?;
        RealFs.sync_dir(&dir.join("sled"))?;
        Flusher::new(EngineKind::Sled, policy, store).map(Self)
    }

    fn store(&self) -> &Store {
        self.0.backend()
    }
}

/// Opens sled's files, and retries while they are locked: sled's threads release its lock some time
/// after its handle is dropped. The caller holds the lock of the directory, so no other engine can
/// have them open.
fn open_tree(dir: &Path) -> Result<sled::Db> {
    // sled would create a directory that other users can read.
    RealFs.create_dir_all(&dir.join("sled"))?;
    // After an interrupted start, sled would take this incomplete file for its newest snapshot.
    for path in RealFs.list(&dir.join("sled"))? {
        if path.extension() == Some("generating".as_ref()) {
            RealFs.remove(&path)?;
        }
    }
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        match sled::Config::new().path(dir.join("sled")).open() {
            Ok(tree) => return Ok(tree),
            Err(sled::Error::Io(error)) if error.to_string().contains("acquire lock") => {
                if Instant::now() >= deadline {
                    return Err(Error::Locked {
                        dir: dir.to_owned(),
                    });
                }
                std::thread::sleep(Duration::from_millis(5));
            }
            Err(error) => return Err(translate("open", dir, error)),
        }
    }
}

fn translate(op: &'static str, dir: &Path, error: sled::Error) -> Error {
    match error {
        sled::Error::Io(source) => Error::io(op, dir, source),
        other => Error::Backend {
            engine: EngineKind::Sled,
            message: other.to_string(),
        },
    }
}

impl Store {
    fn fail(&self, op: &'static str, error: sled::Error) -> Error {
        translate(op, &self.dir, error)
    }

    fn apply(&self, batch: &Batch) -> Result<()> {
        let _batches = self.batches.write().unwrap_or_else(PoisonError::into_inner);
        let mut changes = sled::Batch::default();
        for (key, value) in flatten(batch, |range| self.keys(range))? {
            match value {
                Some(value) => changes.insert(&key[..], &value[..]),
                None => changes.remove(&key[..]),
            }
        }
        let applied = self.tree.apply_batch(changes);
        applied.map_err(|error| self.fail("write", error))
    }

    fn keys(&self, range: &KeyRange) -> Keys<'_> {
        let keys = self.tree.range::<&[u8], _>(range.as_slices()).keys();
        Box::new(keys.map(|key| match key {
            Ok(key) => Ok(Bytes::copy_from_slice(&key)),
            Err(error) => Err(self.fail("read", error)),
        }))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.tree.get(key).map_err(|e| self.fail("read", e))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }
}

/// A scan that reads chunk by chunk.
struct Scan<'a> {
    store: &'a Store,
    rest: KeyRange,
    direction: Direction,
    chunk: std::vec::IntoIter<Result<(Bytes, Bytes)>>,
    complete: bool,
}

impl Scan<'_> {
    fn load(&mut self) {
        if self.rest.is_empty() {
            self.complete = true;
            return;
        }
        let batches = self.store.batches.read();
        let _batches = batches.unwrap_or_else(PoisonError::into_inner);
        let mut pairs = self.store.tree.range::<&[u8], _>(self.rest.as_slices());
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while chunk.len() < CHUNK_PAIRS && bytes < CHUNK_BYTES {
            let pair = match self.direction {
                Direction::Forward => pairs.next(),
                Direction::Reverse => pairs.next_back(),
            };
            self.complete = !matches!(pair, Some(Ok(_)));
            match pair {
                Some(Ok((key, value))) => {
                    bytes += key.len() + value.len();
                    let pair = (Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value));
                    chunk.push(Ok(pair));
                }
                Some(Err(error)) => chunk.push(Err(self.store.fail("read", error))),
                None => {}
            }
            if self.complete {
                break;
            }
        }
        if let Some(Ok((key, _))) = chunk.last() {
            let passed = Bound::Excluded(key.clone());
            match self.direction {
                Direction::Forward => self.rest.start = passed,
                Direction::Reverse => self.rest.end = passed,
            }
        }
        self.chunk = chunk.into_iter();
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(pair) = self.chunk.next() {
                return Some(pair);
            }
            if self.complete {
                return None;
            }
            self.load();
        }
    }
}

impl Backend for Store {
    // No view is needed: every batch is visible once it is applied.
    type View = ();

    fn view(&self) {}

    fn flush(&self) -> Result<()> {
        let synced = self.synced_blobs.lock();
        let mut synced = synced.unwrap_or_else(PoisonError::into_inner);
        self.flushes.count(|count| {
            let stored = self.count_tree.insert(FLUSH_COUNT, count);
            stored.map_err(|error| self.fail("write", error))?;
            sync_files(&RealFs, &self.dir.join("sled"), &mut synced, || {
                let flushed = self.tree.flush();
                flushed.map(drop).map_err(|error| self.fail("sync", error))
            })
        })
    }
}

/// Calls `flush`, which makes sled write its buffers, and then syncs sled's files in `dir`. sled
/// itself calls only sync_file_range, which writes neither the size of a file nor the cache of the
/// disk.
fn sync_files(
    files: &dyn FileSystem,
    dir: &Path,
    synced_blobs: &mut BTreeSet<PathBuf>,
    flush: impl FnOnce() -> Result<()>,
) -> Result<()> {
    // List the files first: a file that sled creates during the flush may be incomplete afterwards.
    let blob_dir = dir.join("blobs");
    let blobs = BTreeSet::from_iter(files.list(&blob_dir)?);
    flush()?;
    for path in blobs.difference(synced_blobs) {
        match files.open(path) {
            // sled has replaced the page.
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            file => file?.sync_data()?,
        }
    }
    if blobs != *synced_blobs {
        files.sync_dir(&blob_dir)?;
        *synced_blobs = blobs;
    }
    files.open(&dir.join("db"))?.sync_data()
}

impl Reader for SledEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.store().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let batches = self.store().batches.read();
        let _batches = batches.unwrap_or_else(PoisonError::into_inner);
        keys.iter().map(|key| self.store().get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let mut scan = Scan {
            store: self.store(),
            rest: range.clone(),
            direction,
            chunk: Vec::new().into_iter(),
            complete: false,
        };
        scan.load();
        Box::new(scan)
    }
}

impl Engine for SledEngine {
    fn kind(&self) -> EngineKind {
        EngineKind::Sled
    }

    fn limits(&self) -> Limits {
        Limits::default()
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        self.submit(batch)?;
        self.commit().map(drop)
    }
}

impl Durability for SledEngine {
    fn sync_policy(&self) -> SyncPolicy {
        self.0.policy()
    }

    fn submit(&self, batch: &Batch) -> Result<Seq> {
        self.limits().check(batch)?;
        check_space(&RealFs, &self.store().dir, batch)?;
        match batch.is_empty() {
            true => Ok(self.applied()),
            false => self.0.apply(|| self.store().apply(batch)),
        }
    }

    /// Returns the engine itself, because every batch is visible once applied.
    fn latest(&self) -> &dyn Reader {
        self
    }

    fn applied(&self) -> Seq {
        self.0.applied()
    }

    fn commit(&self) -> Result<Seq> {
        self.0.commit()
    }

    fn sync(&self) -> Result<Seq> {
        self.0.sync()
    }

    fn acknowledged(&self) -> Seq {
        self.0.acknowledged()
    }

    fn poisoned(&self) -> Option<String> {
        self.0.poisoned()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::file::fault::{Fault, FaultFs, Operation};

    #[test]
    fn sled_opens_after_an_interrupted_start() {
        let dir = tempfile::tempdir().unwrap();
        let open = || SledEngine::open(dir.path(), SyncPolicy::Always).unwrap();
        open().put(b"key", b"value").unwrap();
        let incomplete = dir.path().join("sled/snap.0000000000000100.generating");
        std::fs::write(incomplete, "").unwrap();
        assert_eq!(open().get(b"key").unwrap().unwrap(), "value");
    }

    #[test]
    fn flush_syncs_the_log_and_each_blob_once() {
        let (disk, dir) = (FaultFs::new(), Path::new("/sled"));
        disk.create_dir_all(&dir.join("blobs")).unwrap();
        let syncs = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&syncs);
        disk.fail_from(1, Fault::Io, move |operation| {
            if let Operation::SyncData { path } | Operation::SyncDir { dir: path } = operation {
                recorded.lock().unwrap().push(path.clone());
            }
            false
        });
        let mut synced = BTreeSet::new();
        for (created, expected) in [
            ("db", &["db"][..]),
            ("blobs/1", &["blobs/1", "blobs", "db"]),
            ("blobs/2", &["blobs/2", "blobs", "db"]),
        ] {
            disk.create(&dir.join(created)).unwrap();
            sync_files(&disk, dir, &mut synced, || Ok(())).unwrap();
            let expected = Vec::from_iter(expected.iter().map(|name| dir.join(name)));
            assert_eq!(std::mem::take(&mut *syncs.lock().unwrap()), expected);
        }
    }
}
