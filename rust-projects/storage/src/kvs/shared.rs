//! The state that all parts of the engine share.
//!
//! # Lock ordering
//!
//! Threads must acquire these locks in ascending order of rank, or they can deadlock. No thread
//! holds two locks of the same rank, except for shared locks of the index.
//!
//! 1. `checkpointing`
//! 2. `housekeeping`
//! 3. `committer`, `rotation`, `listed`
//! 4. `writer`, the lock of the [`Reserve`]
//! 5. `acknowledging`, a slot of the [`Ring`], a node of the [`Index`]
//! 6. the lock of the [`Registry`], that of a snapshot's cached counts

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

use super::cache::Cache;
use super::clearing::Clearings;
use super::format::{FRAME_LEN, put_len, tombstone_len};
use super::index::{Census, Index, Positions, Version};
use super::options::{Options, Recovery};
use super::pending::{LogTask, Ring};
use super::plan::Replaced;
use super::pressure::Repacking;
use super::reserve::{Demand, Reserve};
use super::segment::{Segment, SegmentSet, unreadable_as_damage};
use super::signal::Signal;
use super::snapshot::Registry;
use crate::file::DirLock;
use crate::log::{Syncs, Zeros};
use crate::pool::Yielding;
use crate::{Error, Result, Seq, Usage};

/// Free space in bytes that a node does not take for the share of consumers in its reserve. Several
/// nodes may be on one disk, and another one may need this space for deletions.
const LEFT_FOR_OTHER_NODES: u64 = 1 << 20;

/// The state of an open engine; shared by all handles, snapshots and threads.
#[derive(Debug)]
pub(super) struct EngineInner {
    pub(super) dir: PathBuf,
    pub(super) options: Options,
    pub(super) recovery: Recovery,
    pub(super) index: Index,
    pub(super) clearings: Clearings,
    pub(super) segments: SegmentSet,
    pub(super) ring: Ring,
    pub(super) cache: Cache,
    pub(super) snapshots: Registry,
    pub(super) reserve: Arc<Reserve>,
    /// The ids that the list of segments on the disk contains; empty if they are unknown.
    pub(super) listed: Mutex<Vec<u32>>,
    /// Background work takes this lock for one slice after the other. It unlocks fairly, which the
    /// standard library's mutex cannot, so that a client does not wait until all slices are done.
    pub(super) writer: parking_lot::Mutex<Writer>,
    /// Held while batches are written to a file, and while a segment is sealed.
    pub(super) committer: Mutex<Committer>,
    pub(super) group: Group,
    /// Wakes the background threads.
    pub(super) signal: Signal,
    /// Held while `visible` grows, and while an error poisons the engine. So the readers of a
    /// failed engine see no further change.
    pub(super) acknowledging: Mutex<()>,
    /// Held by the thread that allocates disk space for a segment, or creates the next segment.
    pub(super) rotation: Mutex<()>,
    /// Held during compaction, checkpoints and the writing of hint files, so that compaction does
    /// not remove a file while it is read or linked. Contains the segments that compaction
    /// replaced but could not remove.
    pub(super) housekeeping: Mutex<Option<Replaced>>,
    /// Held by a checkpoint, also while it waits for `housekeeping`. That mutex is unfair:
    /// continuous compaction would take it again and again.
    pub(super) checkpointing: Mutex<()>,
    /// Error of the last round of background work; `None` if it succeeded.
    pub(super) maintenance_error: Mutex<Option<String>>,
    /// The latest damage that background work has found.
    pub(super) damage: Mutex<Option<Error>>,
    pub(super) next_segment: AtomicU32,
    pub(super) applied: AtomicU64,
    /// Position of the last acknowledged batch. All batches up to this position are as durable as
    /// the [`crate::SyncPolicy`] promises, and all readers see them.
    pub(super) visible: AtomicU64,
    pub(super) poison: OnceLock<String>,
    pub(super) counters: Counters,
    /// The lock of the data directory. Released (`None`) on close, even if snapshots are still
    /// open.
    pub(super) dir_lock: Mutex<Option<Box<dyn DirLock>>>,
}

/// The counters that [`super::Stats`] reports.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) keys: AtomicU64,
    pub(super) syncs: AtomicU64,
    pub(super) batches: AtomicU64,
    pub(super) compacted_segments: AtomicU64,
    pub(super) compacted_bytes: AtomicU64,
    pub(super) pinned_bytes: AtomicU64,
}

/// The state of the writer: the thread that applies a batch.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) active: Arc<Segment>,
    /// Offset of the next frame in the active segment.
    pub(super) position: u64,
    pub(super) pending: Vec<LogTask>,
    pub(super) pending_bytes: usize,
    pub(super) ranges: BTreeMap<u32, RangeDeletion>,
    pub(super) next_range: u32,
    pub(super) columns: Columns,
    /// Number of keys that a clearing has deleted, but that have no tombstone yet.
    pub(super) cleared_keys: u64,
    pub(super) census: Census,
    pub(super) repacking: Repacking,
    /// The time until which new writes wait, if compaction is still behind.
    pub(super) stall_end: Option<Instant>,
    /// The memory of a large frame that was written, for reuse by the next frame.
    pub(super) spare: Vec<u8>,
}

impl Writer {
    /// Returns the number and the size of the pairs in `column`.
    #[inline]
    pub(super) fn usage(&self, column: u8) -> Usage {
        let usage = self.columns.get(column);
        Usage {
            index_bytes: self.census.bytes_of(column, usage.keys),
            ..usage
        }
    }

    /// Changes the number of live bytes of the active segment. No other thread does so, so this
    /// needs no atomic addition, which is slow.
    pub(super) fn add_live(&mut self, bytes: i64) {
        let live = &self.active.live;
        live.store(live.load(Ordering::Relaxed) + bytes, Ordering::Relaxed);
    }
}

/// The number and size of the pairs for each first byte of a key.
#[derive(Debug)]
pub(super) struct Columns(Box<[Usage; 256]>);

impl Columns {
    pub(super) fn new() -> Self {
        Self(Box::new([Usage::default(); 256]))
    }

    fn get(&self, column: u8) -> Usage {
        self.0[usize::from(column)]
    }

    /// Returns the number of keys in `columns`.
    pub(super) fn keys(&self, columns: RangeInclusive<u8>) -> u64 {
        columns.map(|column| self.get(column).keys).sum()
    }

    /// Returns the approximate size of the tombstones that would delete all keys, in bytes.
    fn tombstone_bytes(&self) -> u64 {
        let of_column = |usage: &Usage| usage.key_bytes + usage.keys * tombstone_len(0);
        self.0.iter().map(of_column).sum()
    }

    /// Counts the deletion of all keys in `columns`.
    pub(super) fn clear(&mut self, columns: RangeInclusive<u8>) {
        for column in columns {
            self.0[usize::from(column)] = Usage::default();
        }
    }

    /// Counts a change of `key`, as [`Usage::change`] does.
    pub(super) fn change(&mut self, key: &[u8], old: Option<usize>, new: Option<usize>) {
        if let Some(&column) = key.first() {
            self.0[usize::from(column)].change(key, old, new);
        }
    }
}

/// A range deletion that is still the latest change of at least one key.
#[derive(Debug, Clone)]
pub(super) struct RangeDeletion {
    pub(super) segment: u32,
    /// Offset of the record's end in the segment.
    pub(super) offset: u32,
    pub(super) record_len: u64,
    /// Number of keys whose newest version is this deletion, or will be after its clearing.
    pub(super) keys: u64,
}

/// The writers that wait for their batches to be acknowledged.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// True while one of the waiting writers is committing.
    pub(super) is_committing: Mutex<bool>,
    pub(super) done: Condvar,
}

/// The state of the committer: the thread that writes frames to the log.
#[derive(Debug, Default)]
pub(super) struct Committer {
    /// Position of the last written batch.
    pub(super) written: Seq,
    /// The end of the last written frame; `None` if there is none, or if its segment is complete.
    pub(super) end: Option<LogEnd>,
    /// The zeros after it.
    pub(super) zeros: Zeros,
    pub(super) buffer: Vec<u8>,
}

/// A place up to which the log is written.
#[derive(Debug, Clone)]
pub(super) struct LogEnd {
    pub(super) segment: Arc<Segment>,
    pub(super) offset: u64,
    pub(super) syncs: Arc<Syncs>,
}

impl Yielding for EngineInner {
    fn yield_memory(&self) {
        self.cache.clear();
        self.segments.drop_cache_tables();
    }
}

impl EngineInner {
    pub(super) fn applied(&self) -> Seq {
        self.applied.load(Ordering::Acquire)
    }

    pub(super) fn visible(&self) -> Seq {
        self.visible.load(Ordering::Acquire)
    }

    /// Returns the positions of all open snapshots, and the position at which a new reader starts.
    pub(super) fn positions(&self) -> Positions {
        self.snapshots.positions(|| self.visible())
    }

    /// Returns the cause if the engine is poisoned.
    pub(super) fn check_poison(&self) -> Result<()> {
        match self.poison.get() {
            None => Ok(()),
            Some(cause) => Err(Error::Poisoned {
                cause: cause.clone(),
            }),
        }
    }

    /// Poisons the engine because of `error`: all later writes fail, because after a failed write
    /// or sync the content of the disk is unknown (S1 in `docs/internals/bug-classes.md`). Returns
    /// [`Error::Poisoned`].
    pub(super) fn poison(&self, error: &Error) -> Error {
        let _acknowledging = self.acknowledging.lock();
        let cause = self.poison.get_or_init(|| error.to_string());
        Error::Poisoned {
            cause: cause.clone(),
        }
    }

    /// Calls `change`, and poisons the engine if it panics: the index may be left inconsistent, so
    /// no further write may be acknowledged.
    #[inline]
    pub(super) fn poisoning_on_panic<T>(&self, change: impl FnOnce() -> T) -> T {
        panic::catch_unwind(AssertUnwindSafe(change)).unwrap_or_else(|cause| {
            self.poison
                .get_or_init(|| "the engine has panicked during a change".into());
            panic::resume_unwind(cause)
        })
    }

    /// Adapts the engine's own reserve to the amount of data. Fails if the disk has too little
    /// space for it.
    pub(super) fn resize_reserve(&self) -> Result<()> {
        if self.options.shared_reserve.is_some() {
            return Ok(());
        }
        self.fit_reserve()
    }

    /// Adapts the reserve to the amount of data, even if it is shared.
    pub(super) fn fit_reserve(&self) -> Result<()> {
        let largest = self
            .segments
            .all()
            .iter()
            .map(|segment| segment.live_bytes())
            .max();

        let tombstones = self.writer.lock().columns.tombstone_bytes();

        self.reserve.resize(Demand {
            largest_segment: largest.unwrap_or(0),
            new_segment: self.options.segment_bytes,
            tombstones,
            left_free: match self.options.shared_reserve {
                Some(_) => LEFT_FOR_OTHER_NODES,
                None => 0,
            },
        })
    }

    /// Returns the active segment, and the size in bytes that it would have with a footer.
    pub(super) fn active_end(&self) -> (Arc<Segment>, u64) {
        let writer = self.writer.lock();
        (
            Arc::clone(&writer.active),
            writer.position + FRAME_LEN as u64,
        )
    }

    /// Subtracts the length of a superseded record from the number of live bytes of its segment.
    pub(super) fn release_record(&self, writer: &mut Writer, version: &Version, key_len: usize) {
        let (segment, len) = match (version.value_len(), version.range_id()) {
            (Some(value_len), _) => (version.segment, put_len(key_len, value_len)),
            (None, None) => (version.segment, tombstone_len(key_len)),
            (None, Some(id)) => {
                // The record of a range deletion is live until all its keys are superseded.
                let Some(range) = writer.ranges.get_mut(&id) else {
                    return;
                };
                range.keys -= 1;
                if range.keys > 0 {
                    return;
                }
                let range = writer.ranges.remove(&id).expect("the range exists");
                (range.segment, range.record_len)
            }
        };

        if segment == writer.active.id() {
            writer.add_live(-(len as i64));
        } else {
            let subtract = |it: &Segment| it.live.fetch_sub(len as i64, Ordering::Relaxed);
            self.segments.with(segment, subtract);
        }
    }

    /// Makes background work skip `segment` for some time if `error` shows that it is damaged, so
    /// that the work on the other segments continues. Returns the error.
    pub(super) fn skip_if_damaged(&self, segment: &Segment, error: Error) -> Error {
        let error = unreadable_as_damage(error, 0);
        if self.record_damage(&error) {
            *segment.damaged_at.lock() = Some(Instant::now());
        }
        error
    }

    /// Keeps `error` for [`super::LogEngine::damage`] and returns true, if it reports a damaged
    /// file.
    #[cold]
    pub(super) fn record_damage(&self, error: &Error) -> bool {
        if error.is_damage() {
            *self.damage.lock() = Some(unreadable_as_damage(error.clone(), 0));
        }
        error.is_damage()
    }
}
