//! The Bitcask of milestone 2 for many threads: one writer at a time, lock-free readers, and
//! compaction in the background. The files and their recovery are those of [`project_2`].
//!
//! The keydir is a concurrent *skip list*. Each entry points to an immutable `Position`, which
//! the writer or compaction replaces with an atomic pointer swap (*read-copy-update*). A position
//! keeps its file open, so a reader can finish even if compaction deletes the file meanwhile.
//!
//! ```text
//!   before a compaction    | 1 | 2 (active) |
//!   during it              | 1 | 2 | 3 (empty) | 4 (active) |
//!   after it                       | 3 (live records of 1 and 2) | 4 (active) |
//! ```

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use arc_swap::ArcSwapOption;
use crossbeam_skiplist::SkipMap;
use project_2::record::Record;
use project_2::segment::{Location, MERGE_FILE, Segment};
use project_2::{KvsError as LogError, Options, Result as LogResult};
use storage::file::DirLock;
use storage::{Identity, Owner, SyncPolicy};

use crate::{KvsEngine, KvsError, Result};

/// The position of each live key's newest record. It is `None` only while the key is removed.
type Keydir = SkipMap<Vec<u8>, ArcSwapOption<Position>>;

struct Position {
    segment: Arc<Segment>,
    location: Location,
}

impl Position {
    fn new(segment: &Arc<Segment>, location: Location) -> Option<Arc<Self>> {
        let segment = Arc::clone(segment);
        Some(Arc::new(Self { segment, location }))
    }

    fn read(&self) -> LogResult<Record> {
        self.segment.read(self.location)
    }
}

/// A persistent map from strings to strings. A clone is a handle to the same store, and dropping
/// the last one waits for a running compaction.
#[derive(Clone)]
pub struct KvStore {
    keydir: Arc<Keydir>,
    writer: Arc<Mutex<Writer>>,
}

impl KvStore {
    /// Opens or creates the store in `directory`, and recovers from any crash.
    ///
    /// # Errors
    /// The directory is in use, has another format or is corrupt; I/O errors.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self> {
        Self::open_with(directory, Options::default())
    }

    /// Like [`Self::open`], with other settings. Only compaction starts a new segment, so
    /// [`Options::segment_bytes`] matters only for when it is due.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_with(directory: impl AsRef<Path>, options: Options) -> Result<Self> {
        let directory = directory.as_ref();
        project_2::check_owner(&*options.files, directory)?;
        let log = project_2::KvStore::open_with(directory, options.clone())?.into_parts();

        // Other programs find no data of their own here, and must not take the directory for empty.
        let identity = Identity {
            owner: Owner::Bitcask,
            format: 1,
        };
        identity.claim(&*options.files, directory)?;

        let segments = Vec::from_iter(log.segments.into_values().map(Arc::new));
        let log_bytes: u64 = segments.iter().map(|segment| segment.len).sum();
        let live_bytes = log.keydir.values().map(|location| location.len).sum();

        let keydir = Arc::new(Keydir::new());
        for (key, location) in log.keydir {
            // IDs have no gaps.
            let segment = &segments[(location.segment - segments[0].id) as usize];
            keydir.insert(key, Position::new(segment, location).into());
        }

        let active = &segments[segments.len() - 1];
        let writer = Writer {
            log: Log {
                directory: directory.to_owned(),
                options,
                keydir: Arc::clone(&keydir),
            },
            active: Segment::clone(active),
            active_for_readers: Arc::clone(active),
            live_bytes,
            garbage_bytes: log_bytes - live_bytes,
            compaction: None,
            poisoned_by: None,
            _lock: log.lock,
        };
        let writer = Arc::new(Mutex::new(writer));
        Ok(Self { keydir, writer })
    }

    fn write(&self, record: Record) -> Result<()> {
        let mut writer = self.writer.lock().expect("the writer does not panic");

        // The lock covers this check, so only one of several concurrent removals succeeds.
        if record.value.is_none() && !self.keydir.contains_key(&record.key) {
            return Err(KvsError::KeyNotFound);
        }

        // After a failed write or fsync, the content of the disk is unknown.
        if let Some(cause) = writer.poisoned_by.clone() {
            return Err(storage::Error::Poisoned { cause }.into());
        }
        let result = writer.write(record);
        Ok(result.inspect_err(|error| writer.poisoned_by = Some(error.to_string()))?)
    }
}

impl KvsEngine for KvStore {
    fn set(&self, key: String, value: String) -> Result<()> {
        self.write(Record::new(key, Some(value))?)
    }

    fn get(&self, key: String) -> Result<Option<String>> {
        let entry = self.keydir.get(key.as_bytes());
        let Some(position) = entry.and_then(|entry| entry.value().load_full()) else {
            return Ok(None);
        };

        let value = position.read()?.value.map(String::from_utf8).transpose();
        Ok(value.map_err(|_| LogError::NotText { key })?)
    }

    fn remove(&self, key: String) -> Result<()> {
        self.write(Record::new(key, None)?)
    }
}

/// The state that only the holder of the write lock uses.
struct Writer {
    log: Log,
    active: Segment,
    /// A handle to the file of `active`.
    active_for_readers: Arc<Segment>,
    /// The total length of the records in the keydir.
    live_bytes: u64,
    /// The total length of the records that became garbage since the last compaction began.
    garbage_bytes: u64,
    compaction: Option<JoinHandle<()>>,
    /// The failure after which the store became read-only.
    poisoned_by: Option<String>,
    _lock: Box<dyn DirLock>,
}

impl Writer {
    fn write(&mut self, record: Record) -> LogResult<()> {
        let options = &self.log.options;
        if options.is_compaction_due(self.live_bytes, self.garbage_bytes)
            && self.compaction.as_ref().is_none_or(JoinHandle::is_finished)
        {
            self.start_compaction()?;
        }

        // Readers must not see a write that a power cut could still undo.
        let location = self.active.append(&record)?;
        if self.log.options.sync != SyncPolicy::Never {
            self.active.file.sync_data()?;
        }
        self.index(record, location);
        Ok(())
    }

    /// Makes `record` the newest one of its key.
    fn index(&mut self, record: Record, location: Location) {
        let position = if record.value.is_some() {
            self.live_bytes += location.len;
            Position::new(&self.active_for_readers, location)
        } else {
            self.garbage_bytes += location.len;
            None
        };

        // `SkipMap::insert` would first remove the old entry, and a reader could miss the key.
        let keydir = &self.log.keydir;
        let entry = keydir.get_or_insert_with(record.key, ArcSwapOption::empty);
        if let Some(replaced) = entry.value().swap(position) {
            self.live_bytes -= replaced.location.len;
            self.garbage_bytes += replaced.location.len;
        }

        if record.value.is_none() {
            entry.remove();
        }
    }

    /// Seals the active segment, and starts a thread that compacts the log up to there.
    fn start_compaction(&mut self) -> LogResult<()> {
        // Recovery tolerates a torn write only in the active segment.
        self.active.file.sync_data()?;

        // The output must precede all later writes in the log, so an empty file reserves its ID.
        let output_id = self.log.create_segment(self.active.id + 1)?.id;
        self.active = self.log.create_segment(output_id + 1)?;
        self.active_for_readers = Arc::new(self.active.clone());
        self.garbage_bytes = 0;

        let log = self.log.clone();
        let spawned = thread::Builder::new().spawn(move || {
            if let Err(error) = log.compact(output_id) {
                tracing::warn!("compaction failed, and the next one will repeat it: {error}");
                // A partial output may be what fills the disk.
                let _ = log.options.files.remove(&log.directory.join(MERGE_FILE));
            }
        });
        self.compaction = spawned
            .inspect_err(|error| tracing::warn!("cannot start a thread for compaction: {error}"))
            .ok();
        Ok(())
    }
}

impl Drop for Writer {
    /// Keeps the directory locked for as long as compaction changes it.
    fn drop(&mut self) {
        if let Some(compaction) = self.compaction.take() {
            let _ = compaction.join();
        }
    }
}

/// The state that the writer shares with compaction.
#[derive(Clone)]
struct Log {
    directory: PathBuf,
    options: Options,
    keydir: Arc<Keydir>,
}

impl Log {
    fn create_segment(&self, id: u64) -> LogResult<Segment> {
        let files = &self.options.files;
        let file = files.create(&Segment::path(&self.directory, id))?;
        files.sync_dir(&self.directory)?;
        Ok(Segment::new(&self.directory, id, file))
    }

    /// Copies the live records of all earlier segments to the segment `output_id`, and deletes
    /// those. A crash in between leaves duplicates, which are harmless to replay.
    fn compact(&self, output_id: u64) -> LogResult<()> {
        let files = &self.options.files;
        let temporary = self.directory.join(MERGE_FILE);
        let mut output = Segment::new(&self.directory, output_id, files.create(&temporary)?);

        let mut moved = Vec::new();
        for entry in self.keydir.iter() {
            if let Some(old) = entry.value().load_full()
                && old.location.segment < output_id
            {
                let location = output.append(&old.read()?)?;
                moved.push((entry, Some(old), location));
            }
        }

        // The atomic rename ensures that recovery sees all of the output or none of it.
        output.file.sync_data()?;
        files.rename(&temporary, &output.path)?;
        files.sync_dir(&self.directory)?;

        // If the writer has changed a key meanwhile, the swap fails, and the newer record stays.
        let output = Arc::new(output);
        for (entry, old, location) in moved {
            let new = Position::new(&output, location);
            entry.value().compare_and_swap(&old, new);
        }

        // Oldest first: if a tombstone disappeared before its value, a crash would revive the key.
        let ids = Segment::list(&**files, &self.directory)?;
        for id in ids.into_iter().filter(|&id| id < output_id) {
            files.remove(&Segment::path(&self.directory, id))?;
            files.sync_dir(&self.directory)?;
        }
        Ok(())
    }
}
