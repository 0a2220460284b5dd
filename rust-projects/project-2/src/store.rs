//! The keydir, and the operations that maintain it: writes, recovery and compaction.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::file::{DirLock, FileSystem, RealFs};
use storage::{EngineKind, Identity, Owner, SyncPolicy};

use crate::record::Record;
use crate::segment::{Location, MERGE_FILE, Segment};
use crate::{KvsError, Result};

/// A smaller amount of garbage is not worth the fsyncs of a compaction, unless it fills a segment.
const MIN_GARBAGE_BYTES: u64 = 1 << 20;

/// The settings of a [`KvStore`].
#[derive(Debug, Clone)]
pub struct Options {
    /// The size at which a segment becomes immutable and a new one begins. Default: 64 MiB.
    pub segment_bytes: u64,
    /// Every write is synced unless this is [`SyncPolicy::Never`]. That policy is for benchmarks
    /// and bulk loads: a power cut before [`KvStore::sync`] can leave the log corrupt.
    pub sync: SyncPolicy,
    /// The file system, which tests replace with a simulated disk.
    pub files: Arc<dyn FileSystem>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            sync: SyncPolicy::Always,
            files: Arc::new(RealFs),
        }
    }
}

impl Options {
    /// Returns the defaults with segments of 1 MiB.
    pub fn small() -> Self {
        Self {
            segment_bytes: 1 << 20,
            ..Self::default()
        }
    }

    /// Replaces the sync policy.
    #[must_use]
    pub fn with_sync(self, sync: SyncPolicy) -> Self {
        Self { sync, ..self }
    }

    /// Returns true once half of the log is garbage. A compaction then copies at most one byte for
    /// each byte that it frees, so write amplification is at most 2, as is space amplification
    /// between compactions.
    pub fn is_compaction_due(&self, live_bytes: u64, garbage_bytes: u64) -> bool {
        garbage_bytes >= live_bytes && garbage_bytes >= MIN_GARBAGE_BYTES.min(self.segment_bytes)
    }
}

/// A persistent map from strings to strings. It locks its directory while it is open.
pub struct KvStore {
    directory: PathBuf,
    options: Options,
    /// The log, by segment ID. Writes go to the last segment, the *active* one.
    segments: BTreeMap<u64, Segment>,
    /// The location of each live key's newest record.
    keydir: HashMap<Vec<u8>, Location>,
    /// The total length of the records in `keydir`. The rest of the log is garbage.
    live_bytes: u64,
    /// The failure after which the store became read-only.
    poisoned_by: Option<String>,
    _lock: Box<dyn DirLock>,
}

impl KvStore {
    /// Opens or creates the store in the directory `path`, and recovers from any crash.
    ///
    /// # Errors
    /// The directory is in use, has another format or is corrupt; I/O errors.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        Self::open_with(path, Options::default())
    }

    /// Like [`Self::open`], with other settings.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_with(path: impl Into<PathBuf>, options: Options) -> Result<Self> {
        let directory = path.into();
        options.files.create_dir_all(&directory)?;

        let mut store = Self {
            _lock: options.files.lock_dir(&directory)?,
            directory,
            options,
            segments: BTreeMap::new(),
            keydir: HashMap::new(),
            live_bytes: 0,
            poisoned_by: None,
        };
        store.recover()?;
        Ok(store)
    }

    /// Returns the value of `key`, with at most one read from the log.
    ///
    /// # Errors
    /// [`KvsError::Corrupt`], [`KvsError::NotText`]; I/O errors.
    pub fn get(&self, key: String) -> Result<Option<String>> {
        let Some(&location) = self.keydir.get(key.as_bytes()) else {
            return Ok(None);
        };

        let record = self.segments[&location.segment].read(location)?;
        let value = record.value.map(String::from_utf8).transpose();
        value.map_err(|_| KvsError::NotText { key })
    }

    /// Sets `key` to `value`.
    ///
    /// # Errors
    /// [`KvsError::TooLarge`]. After any other error the write may or may not have taken effect,
    /// and the store is read-only until it is reopened.
    pub fn set(&mut self, key: String, value: String) -> Result<()> {
        let record = Record::new(key, Some(value))?;
        self.poison_on_error(|store| store.write(record))
    }

    /// Removes `key` by appending a tombstone.
    ///
    /// # Errors
    /// [`KvsError::KeyNotFound`]; otherwise as [`Self::set`].
    pub fn remove(&mut self, key: String) -> Result<()> {
        if !self.keydir.contains_key(key.as_bytes()) {
            return Err(KvsError::KeyNotFound);
        }

        let tombstone = Record::new(key, None)?;
        self.poison_on_error(|store| store.write(tombstone))
    }

    /// Makes all writes durable. Only needed under [`SyncPolicy::Never`].
    ///
    /// # Errors
    /// As [`Self::set`].
    pub fn sync(&mut self) -> Result<()> {
        self.poison_on_error(|store| Ok(store.active().file.sync_data()?))
    }

    /// Takes the store apart. Milestone 4 builds its concurrent store from the parts.
    pub fn into_parts(self) -> Parts {
        Parts {
            segments: self.segments,
            keydir: self.keydir,
            lock: self._lock,
        }
    }

    /// Rebuilds the keydir by replaying the log, in which later records override earlier ones.
    fn recover(&mut self) -> Result<()> {
        let files = Arc::clone(&self.options.files);
        let ids = Segment::list(&*files, &self.directory)?;
        let (Some(&oldest_id), Some(&active_id)) = (ids.first(), ids.last()) else {
            check_owner(&*files, &self.directory)?;
            return self.start_segment();
        };

        // IDs have no gaps, so a lost segment is an error instead of a silent loss of writes.
        for id in oldest_id..=active_id {
            let file = files.open(&Segment::path(&self.directory, id))?;
            if id == active_id {
                // After a failed fsync, the page cache can hold records that the disk never got.
                file.drop_cache();
            }

            let file_len = file.len()?;
            let mut segment = Segment::new(&self.directory, id, file);
            while let Some((record, location)) = segment.replay_next(file_len)? {
                self.index(record, location);
            }

            // A torn write was never acknowledged, so it is safe to drop.
            if segment.len < file_len {
                if id != active_id || !segment.ends_in_torn_write(file_len)? {
                    return Err(segment.corrupt(segment.len));
                }
                segment.file.set_len(segment.len)?;
            }
            self.segments.insert(id, segment);
        }

        let unfinished_merge = self.directory.join(MERGE_FILE);
        if files.exists(&unfinished_merge)? {
            files.remove(&unfinished_merge)?;
        }

        // A killed process may have left changes in the page cache. New writes will depend on them.
        self.active().file.sync_data()?;
        Ok(files.sync_dir(&self.directory)?)
    }

    fn write(&mut self, record: Record) -> Result<()> {
        if self.active().len >= self.options.segment_bytes {
            // Recovery tolerates a torn write only in the active segment.
            self.active().file.sync_data()?;
            self.start_segment()?;
        }

        let location = self.active().append(&record)?;
        if self.options.sync != SyncPolicy::Never {
            self.active().file.sync_data()?;
        }
        self.index(record, location);

        if self.is_compaction_due() {
            // A partial output may be what fills the disk. If this fails, recovery tries again.
            self.compact().inspect_err(|_| {
                let _ = self.options.files.remove(&self.directory.join(MERGE_FILE));
            })?;
        }
        Ok(())
    }

    /// Makes `record` the newest one of its key.
    fn index(&mut self, record: Record, location: Location) {
        let replaced = if record.value.is_some() {
            self.live_bytes += location.len;
            self.keydir.insert(record.key, location)
        } else {
            self.keydir.remove(&record.key)
        };
        self.live_bytes -= replaced.map_or(0, |old| old.len);
    }

    fn is_compaction_due(&self) -> bool {
        let log_bytes: u64 = self.segments.values().map(|segment| segment.len).sum();
        let garbage = log_bytes - self.live_bytes;
        self.options.is_compaction_due(self.live_bytes, garbage)
    }

    /// Copies the live records to new segments at the end of the log, and deletes the old segments.
    /// A crash in between leaves duplicates, which are harmless to replay.
    fn compact(&mut self) -> Result<()> {
        self.active().file.sync_data()?;
        let first_new_id = self.next_id();

        // In log order, reads are sequential, and old segments can be deleted along the way.
        let mut live = Vec::from_iter(self.keydir.values().copied());
        live.sort_unstable();

        let mut remaining = live.as_slice();
        while let Some(oldest) = remaining.first() {
            self.delete_segments_before(oldest.segment)?;
            let copied = self.merge_into_new_segment(remaining)?;
            remaining = &remaining[copied..];
        }

        self.start_segment()?;
        self.delete_segments_before(first_new_id)
    }

    /// Copies records until they fill one segment. Returns how many it has copied.
    fn merge_into_new_segment(&mut self, live: &[Location]) -> Result<usize> {
        let temporary = self.directory.join(MERGE_FILE);
        let file = self.options.files.create(&temporary)?;
        let mut output = Segment::new(&self.directory, self.next_id(), file);

        let mut moved = Vec::new();
        for &old in live {
            let record = self.segments[&old.segment].read(old)?;
            let new = output.append(&record)?;
            moved.push((record.key, new));
            if output.len >= self.options.segment_bytes {
                break;
            }
        }

        // The atomic rename ensures that recovery sees all of the output or none of it.
        output.file.sync_data()?;
        self.options.files.rename(&temporary, &output.path)?;
        self.add_segment(output)?;

        let copied = moved.len();
        for (key, location) in moved {
            self.keydir.insert(key, location);
        }
        Ok(copied)
    }

    /// Deletes segments oldest first, with a directory sync after each. If a tombstone disappeared
    /// before the value that it hides, a crash would resurrect the key.
    fn delete_segments_before(&mut self, id: u64) -> Result<()> {
        for (_, segment) in self.segments.extract_if(..id, |_, _| true) {
            self.options.files.remove(&segment.path)?;
            self.options.files.sync_dir(&self.directory)?;
        }
        Ok(())
    }

    fn start_segment(&mut self) -> Result<()> {
        let id = self.next_id();
        let path = Segment::path(&self.directory, id);
        let file = self.options.files.create(&path)?;
        self.add_segment(Segment::new(&self.directory, id, file))
    }

    fn add_segment(&mut self, segment: Segment) -> Result<()> {
        // Syncing a file does not make its name durable: the name belongs to the directory.
        self.options.files.sync_dir(&self.directory)?;
        self.segments.insert(segment.id, segment);
        Ok(())
    }

    fn next_id(&self) -> u64 {
        self.segments.last_key_value().map_or(1, |(id, _)| id + 1)
    }

    fn active(&mut self) -> &mut Segment {
        let newest = self.segments.values_mut().next_back();
        newest.expect("an open store has a segment")
    }

    /// Runs `change` unless an earlier one failed. After a failed write or fsync the content of the
    /// disk is unknown, and a retried fsync can report success for pages that the kernel has
    /// dropped.
    fn poison_on_error(&mut self, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        if let Some(cause) = self.poisoned_by.clone() {
            return Err(storage::Error::Poisoned { cause }.into());
        }
        change(self).inspect_err(|error| self.poisoned_by = Some(error.to_string()))
    }
}

/// The result of [`KvStore::into_parts`].
pub struct Parts {
    /// The log, by segment ID. It has at least one segment.
    pub segments: BTreeMap<u64, Segment>,
    /// The location of each live key's newest record.
    pub keydir: HashMap<Vec<u8>, Location>,
    /// The lock of the directory.
    pub lock: Box<dyn DirLock>,
}

/// Checks that a log in `directory` would not hide another engine's data from the user.
///
/// # Errors
/// [`KvsError::OtherFormat`], [`KvsError::OtherOwner`]; I/O errors.
pub fn check_owner(files: &dyn FileSystem, directory: &Path) -> Result<()> {
    match Identity::read(files, directory)?.map(|identity| identity.owner) {
        None | Some(Owner::Bitcask) => Ok(()),
        Some(Owner::Engine(EngineKind::Kvs)) => Err(KvsError::OtherFormat),
        Some(owner) => Err(KvsError::OtherOwner(owner)),
    }
}
