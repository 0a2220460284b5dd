//! `kvs`, the log-structured engine: values in an append-only log, and an ordered index of all keys
//! in memory.
//!
//! # What it is
//!
//! The design of Bitcask (Sheehy and Smith, 2010) with an ordered index, atomic batches, snapshots
//! and group commit. A batch becomes one checksummed frame at the end of the active segment; the
//! index maps each key to the location of its value. Compaction copies the records that are still
//! needed out of old segments.
//!
//! # What it guarantees
//!
//! Everything that the traits of this crate promise. Point reads see whole batches only, and
//! wait for the writer only while it changes one key nearby.
//! Compaction never holds the writer's lock during I/O. After a crash at any file operation, all
//! acknowledged batches are there, and no batch is there in part.
//!
//! # Limits
//!
//! Every key is in memory. It occupies about 17 bytes in addition to the part that it does not
//! share with the previous key. A key of more than 487 bytes shares nothing, and occupies about 80
//! bytes more than its length. For key sets larger than memory use the engine `fjall`.
//!
//! # How it works
//!
//! ```text
//!  submit -- encode frame, index it, applied += 1 --> pending --+
//!                                                               | commit: write (one at a time), fdatasync,
//!  readers <-- visible (acknowledged) <-------------------------+ visible = value of applied when the commit began
//!     |
//!     +-- index (key -> seq, segment, offset) --> ring of pending frames, else cached blocks, else the file
//! ```
//!
//! Each layer uses only the layers below it:
//!
//! | files | layer |
//! |---|---|
//! | `verify`, `inspect`, `walk`, `repair` | finding damage and salvaging what is intact |
//! | `maintenance`, `compaction`, `output`, `scrub`, `checkpoint`, `loader` | background work and copies |
//! | `recovery`, `hint_stream`, `sweep`, `segment_list` | which data is valid after a crash |
//! | `write`, `apply`, `commit`, `read`, `prefetch`, `clearing`, `pressure` | the write path and the read path |
//! | `shared` | the state of an open engine |
//! | `cache`, `eviction`, `pending`, `snapshot`, `signal`, `plan` | the parts of this state |
//! | `segment`, `block`, `hint`, `reserve` | files |
//! | `format`, `index`, `report` | the bytes on disk (`docs/internals/format-kvs.md`), and data in memory |

mod apply;
mod block;
mod cache;
mod checkpoint;
mod clearing;
mod commit;
mod compaction;
mod eviction;
pub mod format;
mod frames;
mod hint;
mod hint_stream;
mod index;
mod inspect;
mod invariant;
mod key_list;
mod loader;
mod maintenance;
mod options;
mod output;
mod pending;
mod plan;
mod prefetch;
mod pressure;
mod read;
mod read_ahead;
mod recovery;
mod repair;
mod report;
mod reserve;
mod scrub;
pub mod segment;
mod segment_list;
mod shared;
mod signal;
mod snapshot;
mod sweep;
mod verify;
mod walk;
mod write;

use std::path::Path;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use parking_lot::Mutex;

pub use checkpoint::seal_copy;
#[doc(hidden)]
pub use hint::decode_any as decode_hint_for_fuzzing;
pub(crate) use index::entry_bytes;
pub use loader::Loader;
pub use options::{CutTail, Options, Recovery, Stats};
pub use repair::{Action, LostChange, RepairReport, repair};
pub use report::{Finding, FindingKind, HintState, Progress, Report, SegmentReport};
pub use reserve::{Purpose, Reserve};
pub use segment_list::has_unusable_list;
pub use verify::verify;

use self::cache::Cache;
use self::clearing::Clearings;
use self::commit::CommitMode;
use self::compaction::Activity;
use self::format::IDENTITY;
use self::hint::{hint_path, write_hint};
use self::maintenance::Background;
use self::pending::Ring;
use self::pressure::Repacking;
use self::read::{Pin, Position, View};
use self::recovery::{Recovered, recover};
use self::segment::{Segment, SegmentSet, segment_id};
use self::shared::{Committer, Counters, EngineInner, Group, Writer};
use self::signal::Signal;
use self::snapshot::Registry;
use crate::file::{DirLock, FileSystem};
use crate::{
    Batch, Checkpoint, Durability, Engine, EngineKind, Error, ForwardsReads, Identity, Limits,
    Reader, Result, Seq, Snapshots, SyncPolicy, WriteStall,
};

/// A handle to an open log engine. Clones share the engine; dropping the last handle closes the
/// engine cleanly.
#[derive(Debug, Clone)]
pub struct LogEngine {
    shared: Arc<EngineInner>,
    visible: Arc<View>,
    latest: Arc<View>,
    closer: Arc<Closer>,
}

impl LogEngine {
    /// Opens the engine in `dir`, which is created if absent.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::WrongEngine`], [`Error::UnknownFormat`]; [`Error::Corrupt`] when
    /// the files have damage that no crash explains; I/O errors.
    pub fn open(dir: &Path, mut options: Options) -> Result<Self> {
        let began = Instant::now();
        let files = Arc::clone(&options.files);
        files.create_dir_all(dir)?;
        let dir_lock = files.lock_dir(dir)?;
        claim(&*files, dir)?;

        options.fit_segments(dir);
        let reserve = match &options.shared_reserve {
            Some(shared) => {
                // The engine may have had a reserve of its own before.
                let _ = files.remove(&dir.join(reserve::FILE_NAME));
                Arc::clone(shared)
            }
            None => Reserve::open(&files, dir, options.reserve_bytes),
        };

        // Recovery also writes, so on a full disk it needs the reserve.
        let mut recovered = reserve.retry(Purpose::Essential, || recover(&options, dir))?;
        recovered.recovery.took = began.elapsed();
        let active = reserve.retry(Purpose::Essential, || {
            active_segment(dir, &options, &mut recovered)
        })?;
        recovered
            .segments
            .retain(|segment| segment.id() != active.id());
        recovered.segments.push(Arc::clone(&active));

        let shared = Arc::new(shared_state(
            dir, options, dir_lock, reserve, recovered, active,
        ));
        let cache: Weak<EngineInner> = Arc::downgrade(&shared);
        shared.options.memory.add_cache(cache);

        // Ignore an error: the engine must also open if the disk has no space for the reserve.
        let _ = shared.resize_reserve();
        let background = if shared.options.background {
            Some(Background::start(&shared)?)
        } else {
            None
        };

        let view = |position| {
            Arc::new(View {
                shared: Arc::clone(&shared),
                position,
            })
        };
        let closer = Closer {
            shared: Arc::clone(&shared),
            background: Mutex::new(background),
        };
        Ok(Self {
            visible: view(Position::Visible),
            latest: view(Position::Applied),
            closer: Arc::new(closer),
            shared,
        })
    }

    /// Returns a function that tells whether the index is still in memory. It is freed together
    /// with the last handle, snapshot or scan.
    pub fn watch_index(&self) -> impl Fn() -> bool + Send + use<> {
        let shared = Arc::downgrade(&self.shared);
        move || shared.strong_count() > 0
    }

    /// Returns the report on the recovery that ran when the directory was opened.
    pub fn recovery(&self) -> &Recovery {
        &self.shared.recovery
    }

    /// Returns the engine's current statistics.
    pub fn stats(&self) -> Stats {
        let shared = &self.shared;
        let counters = &shared.counters;
        let segments = shared.segments.all();
        let oldest_snapshot = shared.snapshots.oldest();
        let pinned = counters.pinned_bytes.load(Ordering::Relaxed);
        let failure = shared.maintenance_error.lock().clone();

        let writer = shared.writer.lock();
        let keys = counters.keys.load(Ordering::Relaxed) - writer.cleared_keys;
        let deleted_key_bytes = writer.census.size().deleted();
        drop(writer);

        Stats {
            keys,
            deleted_key_bytes,
            segments: segments.len(),
            disk_bytes: segments.iter().map(|segment| segment.size()).sum(),
            available_bytes: shared.options.files.space(&shared.dir).available,
            live_bytes: segments.iter().map(|segment| segment.live_bytes()).sum(),
            applied: shared.applied(),
            acknowledged: shared.visible(),
            snapshots: shared.snapshots.count(),
            oldest_snapshot,
            pinned_bytes: if oldest_snapshot.is_some() { pinned } else { 0 },
            syncs: counters.syncs.load(Ordering::Relaxed),
            batches: counters.batches.load(Ordering::Relaxed),
            compacted_segments: counters.compacted_segments.load(Ordering::Relaxed),
            compacted_bytes: counters.compacted_bytes.load(Ordering::Relaxed),
            maintenance_error: failure.or_else(|| self.damage().map(|error| error.to_string())),
            reserve_held: shared.reserve.is_held(),
        }
    }

    /// Returns the position of the batch that has last written `key`; `None` if it has no value.
    pub fn last_write(&self, key: &[u8]) -> Option<Seq> {
        Some(self.shared.version(key, || Seq::MAX)?.seq)
    }

    /// Returns the latest [`Error::Corrupt`] that a read, compaction or scrubbing has found.
    pub fn damage(&self) -> Option<Error> {
        self.shared.damage.lock().clone()
    }

    /// Adapts [`Options::shared_reserve`] to the amount of data in this engine.
    ///
    /// # Errors
    /// I/O errors; [`Error::DiskFull`], after which the reserve is as large as the disk allows.
    pub fn resize_reserve(&self) -> Result<()> {
        self.shared.fit_reserve()
    }

    /// Returns the number of bytes that can be written before the engine needs a new file.
    #[must_use]
    pub fn unused_bytes(&self) -> u64 {
        let (_, end) = self.shared.active_end();
        self.shared.options.segment_bytes.saturating_sub(end)
    }

    /// Writes the list of segments now. Otherwise the background work writes it.
    ///
    /// # Errors
    /// I/O errors.
    pub fn list_segments(&self) -> Result<()> {
        self.shared.list_segments()
    }

    /// Does all background work that is due, in the calling thread. For engines opened without a
    /// background thread.
    ///
    /// # Errors
    /// I/O errors; [`Error::Corrupt`] when compaction meets a damaged segment.
    pub fn maintain(&self) -> Result<()> {
        self.shared.maintain(Activity::Idle, &|_| true)
    }

    /// Closes the engine cleanly: makes everything durable, ends the log with a footer, and writes
    /// the hint file of the last segment. Other handles and snapshots can still read.
    ///
    /// # Errors
    /// I/O errors; acknowledged batches are safe nevertheless.
    pub fn close(self) -> Result<()> {
        self.closer.close()
    }
}

/// Returns whether `path` has the name of a file that the engine creates.
pub fn is_engine_file(path: &Path) -> bool {
    let stem = path.file_stem().and_then(|stem| stem.to_str());
    segment_id(&path.with_extension("segment")).is_some()
        || matches!(
            stem,
            Some("KEYPROOF" | "LOCK" | "segments" | reserve::FILE_NAME)
        )
}

/// Writes the identity file of a new directory, or checks the existing one.
fn claim(files: &dyn FileSystem, dir: &Path) -> Result<()> {
    let is_new = Identity::read(files, dir)?.is_none();
    let has_segments = || -> Result<bool> {
        let paths = files.list(dir)?;
        Ok(paths.iter().any(|path| segment_id(path).is_some()))
    };
    if is_new && has_segments()? {
        // The engine never creates a segment before the identity file. Only an interrupted
        // checkpoint leaves segments without an identity file.
        let what =
            "the file is missing, but the directory has segments: it may be an incomplete copy";
        return Err(Error::corrupt(&Identity::path(dir), 0, what));
    }

    if is_new {
        crate::file::refuse_partial_copy(files, dir)?;
    }
    IDENTITY.claim(files, dir)
}

/// Creates the state that all handles share.
fn shared_state(
    dir: &Path,
    options: Options,
    dir_lock: Box<dyn DirLock>,
    reserve: Arc<Reserve>,
    recovered: Recovered,
    active: Arc<Segment>,
) -> EngineInner {
    let counters = Counters {
        keys: AtomicU64::new(recovered.keys),
        ..Counters::default()
    };
    let next_range = recovered.ranges.keys().next_back().map_or(0, |id| id + 1);

    EngineInner {
        dir: dir.to_owned(),
        recovery: recovered.recovery,
        index: recovered.index,
        clearings: Clearings::default(),
        segments: SegmentSet::new(recovered.segments),
        ring: Ring::new(),
        cache: Cache::new(options.cache_bytes, &options.memory),
        maintenance_error: Mutex::new(None),
        damage: Mutex::new(None),
        snapshots: Registry::default(),
        reserve,
        listed: Mutex::new(recovered.listed),
        writer: parking_lot::Mutex::new(Writer {
            position: active.size(),
            active,
            pending: Vec::new(),
            pending_bytes: 0,
            ranges: recovered.ranges,
            next_range,
            columns: recovered.columns,
            cleared_keys: 0,
            census: recovered.census,
            repacking: Repacking::default(),
            stall_end: None,
            spare: Vec::new(),
        }),
        committer: Mutex::new(Committer {
            written: recovered.seq,
            ..Committer::default()
        }),
        group: Group::default(),
        signal: Signal::default(),
        acknowledging: Mutex::new(()),
        rotation: Mutex::new(()),
        housekeeping: Mutex::new(None),
        checkpointing: Mutex::new(()),
        next_segment: AtomicU32::new(recovered.next_segment),
        applied: AtomicU64::new(recovered.seq),
        visible: AtomicU64::new(recovered.seq),
        poison: OnceLock::new(),
        counters,
        dir_lock: Mutex::new(Some(dir_lock)),
        options,
    }
}

/// Returns the segment for the next frame: the last one of the log if it has room, else a new one.
fn active_segment(
    dir: &Path,
    options: &Options,
    recovered: &mut Recovered,
) -> Result<Arc<Segment>> {
    if let Some(tail) = &recovered.tail {
        if tail.size() < options.segment_bytes {
            return reopen(tail, options);
        }
        tail.seal(recovered.seq)?;
    }

    let id = recovered.next_segment;
    recovered.next_segment += 1;
    let created = Segment::create_log(
        &*options.files,
        dir,
        id,
        options.entropy,
        format::HEADER_LEN as u64,
        options.segment_bytes,
    );
    match (created, &recovered.tail) {
        // The engine also opens on a full disk: the next write tries again to create a segment.
        (Err(Error::DiskFull { .. }), Some(tail)) => reopen(tail, options),
        (created, _) => created.map(Arc::new),
    }
}

/// Prepares the last segment of the log for more frames.
fn reopen(tail: &Arc<Segment>, options: &Options) -> Result<Arc<Segment>> {
    let file = options.files.open(&tail.path)?;
    let capacity = options.segment_bytes;
    let segment = Segment::new(tail.header, tail.path.clone(), file, capacity, tail.size());
    segment
        .live
        .store(tail.live.load(Ordering::Relaxed), Ordering::Relaxed);
    segment.sealed.store(tail.is_sealed(), Ordering::Relaxed);
    Ok(Arc::new(segment))
}

/// Closes the engine when the last handle is dropped.
#[derive(Debug)]
struct Closer {
    shared: Arc<EngineInner>,
    background: Mutex<Option<Background>>,
}

impl Closer {
    fn close(&self) -> Result<()> {
        drop(self.background.lock().take());
        let shared = &self.shared;
        if shared.poison.get().is_some() {
            return shared.check_poison();
        }

        // Ignore an error: the old list is still valid, it only lacks the newest segments.
        let _ = shared.list_segments();
        if let Some(last) = shared.finish()? {
            let files = &*shared.options.files;
            let _ = files.remove(&hint_path(&last.path));
            // Ignore an error: without the hint file, only the next open is slower.
            let _ = write_hint(files, &last, &shared.reserve);
        }

        drop(shared.dir_lock.lock().take());
        Ok(())
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        // Errors are ignored here; `LogEngine::close` returns them.
        let _ = self.close();
    }
}

impl ForwardsReads for LogEngine {
    fn reader(&self) -> &(impl Reader + ?Sized) {
        &*self.visible
    }
}

impl Engine for LogEngine {
    fn kind(&self) -> EngineKind {
        EngineKind::Kvs
    }

    fn limits(&self) -> Limits {
        self.shared.options.limits
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        if batch.is_empty() {
            Ok(())
        } else {
            self.shared.write(batch)
        }
    }
}

impl Snapshots for LogEngine {
    fn snapshot(&self) -> Result<Box<dyn Reader + Send + Sync>> {
        let pin = Pin::new(&self.shared, || self.shared.visible());
        let shared = Arc::clone(&self.shared);
        Ok(Box::new(View {
            shared,
            position: Position::Pinned { pin, columns: None },
        }))
    }
}

impl Durability for LogEngine {
    fn sync_policy(&self) -> SyncPolicy {
        self.shared.options.sync
    }

    fn submit(&self, batch: &Batch) -> Result<Seq> {
        if batch.is_empty() {
            return Ok(self.shared.applied());
        }
        self.shared.submit(batch)
    }

    fn write_stall(&self) -> Option<WriteStall> {
        self.shared.write_stall()
    }

    fn latest(&self) -> &dyn Reader {
        &*self.latest
    }

    fn latest_snapshot(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        // The counters match `applied` only under the writer's lock.
        let writer = self.shared.writer.lock();
        let position = Position::Pinned {
            pin: Pin::new(&self.shared, || self.shared.applied()),
            columns: Some((0..=u8::MAX).map(|column| writer.usage(column)).collect()),
        };
        let shared = Arc::clone(&self.shared);
        Some(Box::new(View { shared, position }))
    }

    fn acknowledged_snapshot(&self) -> Option<Box<dyn Reader + Send + Sync>> {
        self.snapshot().ok()
    }

    fn applied(&self) -> Seq {
        self.shared.applied()
    }

    fn commit(&self) -> Result<Seq> {
        self.shared.commit(CommitMode::ByPolicy)
    }

    fn sync(&self) -> Result<Seq> {
        self.shared.commit(CommitMode::ForceSync)
    }

    fn acknowledged(&self) -> Seq {
        self.shared.visible()
    }

    fn poisoned(&self) -> Option<String> {
        self.shared.poison.get().cloned()
    }
}

impl Checkpoint for LogEngine {
    fn checkpoint(&self, dir: &Path) -> Result<()> {
        self.shared.checkpoint(dir)
    }
}
