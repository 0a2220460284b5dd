//! Disk space reserved for deletions and compaction on a full disk.
//!
//! The reserve is a file of allocated blocks. If an operation that frees space meets a full disk,
//! the file shrinks step by step until the operation succeeds. New values are refused until the
//! file has its full size again.
//!
//! ```text
//!   | compaction: one segment | deletions: a tombstone for each key | consumers of queues |
//!   0                                                                             full size
//! ```
//!
//! Each [`Purpose`] may use its own share and the shares to its right. Only consumers can make the
//! data grow. Compaction frees what the others write, so their shares always return.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::file::FileSystem;
use crate::{Batch, Error, Op, Result};

/// Name of the file in the data directory.
pub(super) const FILE_NAME: &str = "RESERVE";
/// Size of the reserve of an empty store, in bytes.
const MIN_BYTES: u64 = 4 << 20;
/// Maximum space for tombstones, in bytes. Requests that write more are rare.
const MAX_TOMBSTONE_BYTES: u64 = 64 << 20;
/// Maximum space in bytes that deletions, and also consumers, get for the garbage in files that are
/// still being written.
const UNFINISHED_FILE_BYTES: u64 = 2 << 20;
/// Number of steps in which the reserve shrinks and grows on a full disk.
const STEPS: u64 = 32;

/// The reason why a write needs disk space. A later variant may use at least as much of the
/// [`Reserve`] as an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The write stores values. It cannot use the reserve.
    Growth,
    /// The write stores values, but [frees space](Batch::set_frees_space) now or later, like the
    /// worker that finishes a job.
    Consumption,
    /// The write deletes single keys, or [removes more than it adds](Batch::shrinks).
    Deletion,
    /// The write must not fail, or frees much space, like FLUSHALL. It can use the whole reserve.
    Essential,
    /// The write copies a segment. It can use the whole reserve, and soon returns the space.
    Compaction,
}

impl Purpose {
    /// Returns the purpose of writing `batch`, as far as the batch alone shows it.
    pub fn of(batch: &Batch) -> Self {
        let purposes = batch.ops().iter().map(|op| match op {
            Op::Put { .. } if batch.frees_space() => Self::Consumption,
            Op::Put { .. } => Self::Growth,
            Op::Delete { .. } => Self::Deletion,
            Op::DeleteRange { .. } => Self::Essential,
        });
        purposes.min().unwrap_or(Self::Essential)
    }
}

/// The properties of a store on which the size of its reserve depends, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Demand {
    /// The largest amount of live data in one segment.
    pub(super) largest_segment: u64,
    /// The size of new segments.
    pub(super) new_segment: u64,
    /// The size of the tombstones that would delete all keys.
    pub(super) tombstones: u64,
    /// The free space that the share of consumers must leave on the disk.
    pub(super) left_free: u64,
}

/// A file that reserves disk space.
#[derive(Debug)]
pub struct Reserve {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    max_bytes: u64,
    is_complete: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    bytes: u64,
    /// The part of the full size that depends on the segments. Compaction has 4/8 of it, deletions
    /// have 1/8, and consumers have 3/8.
    base_bytes: u64,
    /// Additional space for deletions.
    deletion_bytes: u64,
    /// Additional space for consumers.
    consumer_bytes: u64,
    /// The space that the running compaction has taken. It does not reduce the other shares.
    lent_bytes: u64,
    /// See [`Demand::left_free`].
    left_free: u64,
    /// The largest size that the file has had since it was opened.
    peak_bytes: u64,
    /// Number of operations that are about to use freed space. The file does not grow while there
    /// are any.
    users: usize,
}

impl Reserve {
    /// Opens the reserve in `dir`, which never exceeds `max_bytes`. Keeps the space that an earlier
    /// process reserved.
    pub fn open(files: &Arc<dyn FileSystem>, dir: &Path, max_bytes: u64) -> Arc<Self> {
        let path = dir.join(FILE_NAME);
        let existing = || {
            let file = files.open(&path).ok()?;
            let len = file.len().ok()?;
            // A copy of the file may have the same length, but no blocks.
            file.allocate(len).ok().map(|()| len)
        };
        let bytes = if max_bytes > 0 {
            existing().unwrap_or(0)
        } else {
            0
        };

        Arc::new(Self {
            files: Arc::clone(files),
            path,
            max_bytes,
            is_complete: AtomicBool::new(max_bytes == 0),
            state: Mutex::new(State {
                bytes,
                base_bytes: bytes,
                peak_bytes: bytes,
                ..State::default()
            }),
        })
    }

    /// Returns true if the reserve has its full size.
    pub fn is_held(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    /// Returns the number of reserved bytes that a write with this purpose may use.
    pub fn usable_bytes(&self, purpose: Purpose) -> u64 {
        self.state.lock().usable_bytes(purpose)
    }

    /// Returns whether a write with this purpose may use the space that is free or allocated. The
    /// reserve may have released that space for a more important write.
    pub(super) fn admits(&self, purpose: Purpose) -> bool {
        self.is_held() || purpose >= Purpose::Deletion || self.usable_bytes(purpose) > 0
    }

    /// Gives the reserve the size that a store needs.
    ///
    /// # Errors
    /// I/O errors; [`Error::DiskFull`], after which the reserve is as large as the disk allows.
    pub(super) fn resize(&self, demand: Demand) -> Result<()> {
        // Round down, so that the size does not change with each write.
        let largest = round_down(demand.largest_segment, 1 << 20);
        let tombstones = round_down(demand.tombstones.min(MAX_TOMBSTONE_BYTES), 256 << 10);
        let copied = largest.min(demand.new_segment);

        // Segments from an earlier run may be larger than new ones. Reserve space for them until
        // they are compacted.
        let mut state = self.state.lock();
        let kept = match state.base_bytes {
            0 => largest,
            before => largest.min(before),
        };
        state.base_bytes = (MIN_BYTES + 2 * copied).max(kept).min(self.max_bytes);

        let unfinished = copied.min(UNFINISHED_FILE_BYTES);
        let allowed = self.max_bytes - state.base_bytes;
        state.deletion_bytes = allowed.min(tombstones + unfinished);
        state.consumer_bytes = unfinished.min(allowed - state.deletion_bytes);
        state.left_free = demand.left_free;
        self.fill(&mut state)
    }

    /// Takes back the space that a compaction has used, after its files were removed.
    pub(super) fn end_compaction(&self) {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.lent_bytes) > 0 {
            // The next call of `resize` tries again.
            let _ = self.fill(&mut state);
        }
    }

    /// Gives the file its full size, unless an operation is about to use freed space.
    fn fill(&self, state: &mut State) -> Result<()> {
        let filled = if state.bytes == state.wanted_bytes() {
            Ok(())
        } else if state.users > 0 {
            Err(self.disk_full())
        } else {
            self.allocate(state)
        };
        self.is_complete.store(filled.is_ok(), Ordering::Release);
        filled
    }

    /// Grows the file as far as the disk allows: at once, or else step by step.
    fn allocate(&self, state: &mut State) -> Result<()> {
        if state.bytes == 0 || !self.files.exists(&self.path)? {
            state.bytes = 0;
            self.files.create(&self.path)?;
        }
        let file = self.files.open(&self.path)?;

        let wanted = self.allowed_bytes(state);
        let allocated = file.allocate(wanted);
        let mut bytes = if allocated.is_ok() {
            wanted
        } else {
            state.bytes
        };
        while bytes + state.step() < wanted && file.allocate(bytes + state.step()).is_ok() {
            bytes += state.step();
        }

        // This also frees the blocks that a failed allocation has left.
        file.set_len(bytes)?;
        let returned = bytes.saturating_sub(state.bytes);
        state.lent_bytes = state.lent_bytes.saturating_sub(returned);
        state.bytes = bytes;
        state.peak_bytes = state.peak_bytes.max(bytes);

        if allocated.is_ok() && bytes < state.wanted_bytes() {
            return Err(self.disk_full());
        }
        allocated
    }

    /// Returns the size to which the file may grow now.
    fn allowed_bytes(&self, state: &State) -> u64 {
        if state.left_free == 0 {
            return state.wanted_bytes();
        }

        let available = self.files.space(&self.path).available;
        let leaving_free = state
            .bytes
            .saturating_add(available.saturating_sub(state.left_free));
        let urgent = state.kept_from(Purpose::Consumption);
        leaving_free.max(urgent).min(state.wanted_bytes())
    }

    fn disk_full(&self) -> Error {
        Error::DiskFull {
            path: self.path.clone(),
        }
    }

    /// Runs `write`. While it fails with [`Error::DiskFull`], frees a part of the reserve and runs
    /// it again.
    ///
    /// # Errors
    /// The last error of `write`.
    pub fn retry<T>(&self, purpose: Purpose, mut write: impl FnMut() -> Result<T>) -> Result<T> {
        let is_full = |result: &Result<T>| matches!(result, Err(Error::DiskFull { .. }));
        let mut result = write();
        if is_full(&result) {
            self.state.lock().users += 1;
            while is_full(&result) && self.release(purpose) {
                result = write();
            }
            self.state.lock().users -= 1;
        }
        result
    }

    /// Frees a small part of the reserve. Returns false if nothing can be freed for this purpose.
    fn release(&self, purpose: Purpose) -> bool {
        let mut state = self.state.lock();
        let rest = state.bytes - state.usable_bytes(purpose).min(state.step());
        let shrink = || self.files.open(&self.path)?.set_len(rest);
        if rest == state.bytes || shrink().is_err() {
            return false;
        }

        if purpose == Purpose::Compaction {
            state.lent_bytes += state.bytes - rest;
        }
        state.bytes = rest;
        self.is_complete.store(false, Ordering::Release);
        true
    }
}

impl State {
    fn wanted_bytes(&self) -> u64 {
        self.base_bytes + self.deletion_bytes + self.consumer_bytes
    }

    fn step(&self) -> u64 {
        (self.wanted_bytes() / STEPS).max(1)
    }

    /// Returns the total size of the shares that a write with this purpose must not use.
    fn kept_from(&self, purpose: Purpose) -> u64 {
        match purpose {
            Purpose::Growth => u64::MAX,
            Purpose::Consumption => self.base_bytes * 5 / 8 + self.deletion_bytes,
            // Deletions must also be possible if the disk never had space for the whole reserve.
            Purpose::Deletion => self.base_bytes.min(self.peak_bytes) / 2,
            Purpose::Essential | Purpose::Compaction => 0,
        }
    }

    fn usable_bytes(&self, purpose: Purpose) -> u64 {
        let owned = self.bytes + self.lent_bytes;
        owned
            .saturating_sub(self.kept_from(purpose))
            .min(self.bytes)
    }
}

fn round_down(bytes: u64, unit: u64) -> u64 {
    bytes - bytes % unit
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::fault::FaultFs;

    #[test]
    fn reserve_of_an_earlier_run_stays_usable_on_a_full_disk() {
        let disk = FaultFs::new();
        disk.set_capacity(Some(64 << 20));
        let files: Arc<dyn FileSystem> = Arc::new(disk);
        // A crash can leave the blocks allocated, but the length at 0.
        files
            .create(Path::new("/RESERVE"))
            .unwrap()
            .allocate(64 << 20)
            .unwrap();
        let reserve = Reserve::open(&files, Path::new("/"), u64::MAX);
        for new_segment in [2 << 20, 64 << 20] {
            let _ = reserve.resize(Demand {
                largest_segment: 64 << 20,
                new_segment,
                ..Demand::default()
            });
            assert!(reserve.usable_bytes(Purpose::Deletion) > 31 << 20);
        }
    }

    #[test]
    fn each_kind_of_write_can_use_only_its_share_of_reserved_space() {
        let disk = FaultFs::new();
        disk.set_capacity(Some(1000));
        let files: Arc<dyn FileSystem> = Arc::new(disk);
        let reserve = Reserve::open(&files, Path::new("/"), 1000);
        reserve.resize(Demand::default()).unwrap();
        let file = files.create(Path::new("/segment")).unwrap();
        for (purpose, share) in [
            (Purpose::Growth, 0),
            (Purpose::Consumption, 375),
            (Purpose::Deletion, 500),
            (Purpose::Essential, 1000),
        ] {
            let allocate = |bytes| {
                // Another thread may do this at any time. It must not get the freed space.
                let _ = reserve.resize(Demand::default());
                file.allocate(bytes)
            };
            reserve.retry(purpose, || allocate(share)).unwrap();
            reserve.retry(purpose, || allocate(share + 1)).unwrap_err();
            assert_eq!(reserve.is_held(), share == 0);
        }
    }

    #[test]
    fn share_of_consumers_leaves_space_for_another_reserve() {
        let disk = FaultFs::new();
        disk.set_capacity(Some(1400));
        let files: Arc<dyn FileSystem> = Arc::new(disk);
        let demand = Demand {
            left_free: 650,
            ..Demand::default()
        };

        for dir in ["/first", "/second"].map(Path::new) {
            files.create_dir_all(dir).unwrap();
            let reserve = Reserve::open(&files, dir, 1000);
            reserve.resize(demand).unwrap_err();
            assert!(reserve.usable_bytes(Purpose::Essential) >= 625);
        }
    }

    #[test]
    fn running_compaction_leaves_the_other_shares_usable() {
        let disk = FaultFs::new();
        disk.set_capacity(Some(1000));
        let files: Arc<dyn FileSystem> = Arc::new(disk);
        let reserve = Reserve::open(&files, Path::new("/"), 1000);
        reserve.resize(Demand::default()).unwrap();

        let output = files.create(Path::new("/output")).unwrap();
        let allocated = reserve.retry(Purpose::Compaction, || output.allocate(450));
        allocated.unwrap();
        assert_eq!(reserve.usable_bytes(Purpose::Consumption), 375);

        // The space does not return, for example because another program has taken it.
        reserve.end_compaction();
        assert_eq!(reserve.usable_bytes(Purpose::Consumption), 0);
    }
}
