//! The engine's options and statistics.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::reserve::Reserve;
use crate::file::{FileSystem, RealFs};
use crate::pool::MemoryPool;
use crate::{Limits, Seq, SyncPolicy};

/// Options for opening a [`super::LogEngine`]. The defaults suit a server.
#[derive(Debug, Clone)]
pub struct Options {
    /// When writes are forced to the disk.
    pub sync: SyncPolicy,
    /// Size at which a segment is sealed, in bytes; at most 1 GiB, and less on a small disk.
    /// Compacting a segment of very small records takes several times its size in memory.
    pub segment_bytes: u64,
    /// The pool in which the index and the cache count their memory. Above its ceiling, the index
    /// is repacked, compaction starts early, and writes stall if compaction falls behind.
    pub memory: Arc<MemoryPool>,
    /// Maximum space reserved so that deletes and compaction work on a full disk, in bytes; 0 for
    /// none.
    pub reserve_bytes: u64,
    /// A reserve to use instead of the engine's own. All writes may use it. The caller must resize
    /// it, and must stop adding values when the disk is full.
    pub shared_reserve: Option<Arc<Reserve>>,
    /// Compaction starts when this share of all bytes is garbage, in percent.
    pub garbage_percent: u64,
    /// Maximum speed of compaction, in bytes read and written per second. The limit is four times
    /// as high while more than 60 percent of all bytes are garbage. There is no limit while
    /// compaction is far behind the writers.
    pub compaction_bytes_per_second: u64,
    /// Maximum memory for recently read or written values, in bytes; 0 for none. The cache takes
    /// at most half of what is free in [`Options::memory`].
    pub cache_bytes: usize,
    /// True to sync, compact and write hint files in background threads; if false, call
    /// [`super::LogEngine::maintain`].
    pub background: bool,
    /// True if the error for a damaged value [includes its bytes](crate::Error::damaged_value).
    /// Leave it off if another machine has an intact copy.
    pub returns_damaged_values: bool,
    /// Limits on keys, values and batches.
    pub limits: Limits,
    /// The file system; tests can pass a faulty one.
    pub files: Arc<dyn FileSystem>,
    /// Random number from which the salts of segments are derived.
    pub entropy: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sync: SyncPolicy::Always,
            segment_bytes: 64 << 20,
            memory: Arc::default(),
            reserve_bytes: u64::MAX,
            shared_reserve: None,
            garbage_percent: 50,
            compaction_bytes_per_second: 64 << 20,
            cache_bytes: 64 << 20,
            background: true,
            returns_damaged_values: false,
            limits: Limits::default(),
            files: Arc::new(RealFs),
            // The standard library's own source of per-process randomness.
            entropy: RandomState::new().build_hasher().finish(),
        }
    }
}

impl Options {
    /// Returns options for a command-line tool that opens a store briefly: small segments, no
    /// reserve.
    pub fn small() -> Self {
        Self {
            segment_bytes: 1 << 20,
            reserve_bytes: 0,
            cache_bytes: 0,
            ..Self::default()
        }
    }

    /// Returns these options with the sync policy `sync`.
    #[must_use]
    pub fn with_sync(self, sync: SyncPolicy) -> Self {
        Self { sync, ..self }
    }

    /// Limits the size of segments to what their offsets of 32 bits and the disk of `dir` allow. A
    /// segment for a larger batch can exceed the limit.
    pub(super) fn fit_segments(&mut self, dir: &Path) {
        let wanted = self.segment_bytes.min(1 << 30);
        self.segment_bytes = crate::log::fit_segment_bytes(&*self.files, dir, wanted);
    }
}

/// The report on the recovery that runs when a directory is opened.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Recovery {
    /// Number of segments whose keys were read from a hint file.
    pub hinted: usize,
    /// Number of segments that were read in full, because they had no usable hint file.
    pub scanned: usize,
    /// The unfinished write that was cut off the end of the log; `None` if there was none.
    pub cut: Option<CutTail>,
    /// Duration of the recovery.
    pub took: Duration,
}

/// An unfinished write at the end of the log, left by a crash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CutTail {
    /// The segment's file.
    pub path: PathBuf,
    /// Offset of the cut, in bytes.
    pub offset: u64,
    /// Number of bytes cut off.
    pub bytes: u64,
    /// The reason why the bytes at `offset` are invalid.
    pub what: String,
}

/// Statistics of a running engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Number of keys that have a value.
    pub keys: u64,
    /// Memory of the deleted keys that are still in the index, in bytes.
    pub deleted_key_bytes: u64,
    /// Number of segments on disk.
    pub segments: usize,
    /// Total size of all segments in bytes.
    pub disk_bytes: u64,
    /// Free space on the disk, in bytes.
    pub available_bytes: u64,
    /// Total size in bytes of the records that are not superseded.
    pub live_bytes: u64,
    /// Position of the last batch applied.
    pub applied: Seq,
    /// Position of the last batch acknowledged.
    pub acknowledged: Seq,
    /// Number of open snapshots and running scans.
    pub snapshots: usize,
    /// Position of the oldest open snapshot or running scan, if there is one.
    pub oldest_snapshot: Option<Seq>,
    /// Bytes of superseded records that the last compaction had to keep for open snapshots; 0 if
    /// no snapshot is open.
    pub pinned_bytes: u64,
    /// Number of fdatasync calls for committed batches.
    pub syncs: u64,
    /// Number of committed batches.
    pub batches: u64,
    /// Number of segments that compaction has removed.
    pub compacted_segments: u64,
    /// Number of bytes written by compaction.
    pub compacted_bytes: u64,
    /// Error of the last round of background work (compaction, hint files, the reserved disk
    /// space), if it failed. Otherwise the damage that a read or scrubbing has found, if any.
    pub maintenance_error: Option<String>,
    /// True if the space for deletes and compaction on a full disk is reserved.
    pub reserve_held: bool,
}
