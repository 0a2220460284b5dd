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
//! - A power failure can lose acknowledged writes: a flush syncs only sled's main file, and sled
//!   moves old data without a sync.
//! - Puts are refused while the disk is nearly full. If it fills up nevertheless, the engine is
//!   poisoned; reads still work.
//! - sled takes damage in its log for the end of the log, and drops all later batches.
//! - A range deletion deletes each key on its own.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::RwLock;

use crate::file::{DirLock, FileSystem, RealFs};
use crate::flush::{Backend, Flusher, check_space};
use crate::{
    Batch, Direction, Durability, Engine, EngineKind, Entries, Error, Identity, KeyRange, Keys,
    Limits, Owner, Reader, Result, Seq, SyncPolicy, flatten,
};

const IDENTITY: Identity = Identity {
    owner: Owner::Engine(EngineKind::Sled),
    format: 1,
};

const CHUNK_PAIRS: usize = 1024;
const CHUNK_BYTES: usize = 1 << 20;

type Pair = Result<(Bytes, Bytes)>;

struct Store {
    tree: sled::Db,
    /// Locked exclusively while a batch is applied, and shared by reads of more than one key.
    batches: RwLock<()>,
    dir: PathBuf,
    // Last field, so that sled closes its files before the lock is released.
    _lock: Box<dyn DirLock>,
}

/// Engine `sled`; see the [module](self) for its limits.
pub struct SledEngine {
    flusher: Flusher<Store>,
}

impl SledEngine {
    /// Opens or creates the data directory `dir`.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::WrongEngine`] and [`Error::UnknownFormat`] when this engine
    /// cannot open the directory; [`Error::Io`] and [`Error::Backend`] from
    /// sled.
    pub fn open(dir: &Path, policy: SyncPolicy) -> Result<Self> {
        RealFs.create_dir_all(dir)?;
        let lock = RealFs.lock_dir(dir)?;
        IDENTITY.claim(&RealFs, dir)?;

        let store = Store {
            tree: open_tree(dir)?,
            batches: RwLock::new(()),
            dir: dir.to_owned(),
            _lock: lock,
        };
        let flusher = Flusher::new(EngineKind::Sled, policy, store)?;
        Ok(Self { flusher })
    }

    fn store(&self) -> &Store {
        self.flusher.backend()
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
        let _batches = self.batches.write();
        let mut changes = sled::Batch::default();
        let keys = |range: &KeyRange| -> Keys<'_> {
            Box::new(self.pairs(range).map(|pair| pair.map(|(key, _)| key)))
        };
        for (key, value) in flatten(batch, keys)? {
            match value {
                Some(value) => changes.insert(&key[..], &value[..]),
                None => changes.remove(&key[..]),
            }
        }

        let applied = self.tree.apply_batch(changes);
        applied.map_err(|error| self.fail("write", error))
    }

    fn pairs(&self, range: &KeyRange) -> impl DoubleEndedIterator<Item = Pair> + use<'_> {
        self.tree.range::<&[u8], _>(range.as_slices()).map(|pair| {
            let (key, value) = pair.map_err(|error| self.fail("read", error))?;
            Ok((Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value)))
        })
    }

    /// Reads the next chunk of a scan. Also returns the rest of `range`; `None` at its end.
    fn chunk(&self, range: &KeyRange, direction: Direction) -> (Vec<Pair>, Option<KeyRange>) {
        let _batches = self.batches.read();
        let pairs: Entries<'_> = match direction {
            _ if range.is_empty() => return (Vec::new(), None),
            Direction::Forward => Box::new(self.pairs(range)),
            Direction::Reverse => Box::new(self.pairs(range).rev()),
        };

        let mut chunk = Vec::new();
        let mut bytes = 0;
        for pair in pairs {
            chunk.push(pair.clone());
            let Ok((key, value)) = pair else { break };
            bytes += key.len() + value.len();

            if chunk.len() == CHUNK_PAIRS || bytes >= CHUNK_BYTES {
                let mut rest = range.clone();
                match direction {
                    Direction::Forward => rest.start = Bound::Excluded(key),
                    Direction::Reverse => rest.end = Bound::Excluded(key),
                }
                return (chunk, Some(rest));
            }
        }
        (chunk, None)
    }
}

impl Backend for Store {
    // No view is needed: every batch is visible once it is applied.
    type View = ();

    fn view(&self) {}

    fn flush(&self) -> Result<()> {
        self.tree
            .flush()
            .map_err(|error| self.fail("sync", error))?;
        // On Linux, sled calls only sync_file_range, which does not empty the cache of the disk.
        RealFs.open(&self.dir.join("sled/db"))?.sync_data()
    }
}

impl Reader for SledEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.store().tree.get(key);
        let value = value.map_err(|error| self.store().fail("read", error))?;
        Ok(value.as_deref().map(Bytes::copy_from_slice))
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let _batches = self.store().batches.read();
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let (first, mut rest) = self.store().chunk(range, direction);
        let later = std::iter::from_fn(move || {
            let (chunk, after_chunk) = self.store().chunk(&rest.take()?, direction);
            rest = after_chunk;
            Some(chunk)
        });
        Box::new(first.into_iter().chain(later.flatten()))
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
        self.flusher.policy()
    }

    fn submit(&self, batch: &Batch) -> Result<Seq> {
        self.limits().check(batch)?;
        check_space(&RealFs, &self.store().dir, batch)?;
        if batch.is_empty() {
            Ok(self.applied())
        } else {
            self.flusher.apply(|| self.store().apply(batch))
        }
    }

    /// Returns the engine itself, because every batch is visible once applied.
    fn latest(&self) -> &dyn Reader {
        self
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sled_opens_after_an_interrupted_start() {
        let dir = tempfile::tempdir().unwrap();
        let open = || SledEngine::open(dir.path(), SyncPolicy::Always).unwrap();
        open().put(b"key", b"value").unwrap();
        let incomplete = dir.path().join("sled/snap.0000000000000100.generating");
        std::fs::write(incomplete, "").unwrap();
        assert_eq!(open().get(b"key").unwrap().unwrap(), "value");
    }
}
