//! Disk space reserved for deletions and compaction on a full disk.
//!
//! The reserve is a file of allocated blocks. If an operation that frees space meets a full disk,
//! the file shrinks step by step until the operation succeeds. New values are refused until the
//! file has its full size again.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::file::FileSystem;
use crate::mutex::lock;
use crate::{Batch, Error, Op, Result};

/// Name of the file in the data directory.
pub(super) const FILE_NAME: &str = "RESERVE";
/// Size of the reserve of an empty store, in bytes.
const MIN_BYTES: u64 = 4 << 20;
/// Number of steps in which the reserve shrinks and grows on a full disk.
const STEPS: u64 = 32;

/// The reason why a write needs disk space. A later variant may use more of the [`Reserve`] than an
/// earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The write stores values. It cannot use the reserve.
    Growth,
    /// The write deletes single keys. It can use half of the reserve; compaction needs the other
    /// half.
    Deletion,
    /// The write must not fail, or frees much space, like compaction and FLUSHALL. It can use the
    /// whole reserve.
    Essential,
}

impl Purpose {
    /// Returns the purpose of writing `batch`.
    pub fn of(batch: &Batch) -> Self {
        let purposes = batch.ops().iter().map(|op| match op {
            Op::Put { .. } if !batch.frees_space() => Self::Growth,
            Op::Put { .. } | Op::Delete { .. } => Self::Deletion,
            Op::DeleteRange { .. } => Self::Essential,
        });
        purposes.min().unwrap_or(Self::Essential)
    }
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
    wanted_bytes: u64,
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
        let bytes = (max_bytes > 0).then(existing).flatten().unwrap_or(0);
        Arc::new(Self {
            files: Arc::clone(files),
            path,
            max_bytes,
            is_complete: AtomicBool::new(max_bytes == 0),
            state: Mutex::new(State {
                bytes,
                wanted_bytes: bytes,
                peak_bytes: bytes,
                users: 0,
            }),
        })
    }

    /// Returns true if the reserve has its full size.
    pub fn is_held(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    /// Returns the number of reserved bytes that a write with this purpose may use.
    pub fn usable_bytes(&self, purpose: Purpose) -> u64 {
        lock(&self.state).usable_bytes(purpose)
    }

    /// Gives the reserve the size that a store needs: half of it is enough to compact one segment.
    /// `largest` is the largest number of live bytes in one segment, and `segment_bytes` is the
    /// size of new segments.
    ///
    /// # Errors
    /// I/O errors; [`Error::DiskFull`], after which the reserve is as large as the disk allows.
    pub(super) fn resize(&self, largest: u64, segment_bytes: u64) -> Result<()> {
        // Round down to whole MiB, so that the size does not change with each write.
        let largest = largest >> 20 << 20;
        let copied = largest.min(segment_bytes);
        let mut state = lock(&self.state);
        // Segments from an earlier run may be larger than new ones. Reserve space for them until
        // they are compacted.
        let kept = match state.wanted_bytes {
            0 => largest,
            before => largest.min(before),
        };
        state.wanted_bytes = (MIN_BYTES + 2 * copied).max(kept).min(self.max_bytes);
        let resized = if state.bytes == state.wanted_bytes {
            Ok(())
        } else if state.users > 0 {
            Err(Error::DiskFull {
                path: self.path.clone(),
            })
        } else {
            self.allocate(&mut state)
        };
        self.is_complete.store(resized.is_ok(), Ordering::Release);
        resized
    }

    fn allocate(&self, state: &mut State) -> Result<()> {
        if state.bytes == 0 || !self.files.exists(&self.path)? {
            state.bytes = 0;
            self.files.create(&self.path)?;
        }
        let file = self.files.open(&self.path)?;
        let wanted = state.wanted_bytes;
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
        state.bytes = bytes;
        state.peak_bytes = state.peak_bytes.max(bytes);
        allocated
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
            lock(&self.state).users += 1;
            while is_full(&result) && self.release(purpose) {
                result = write();
            }
            lock(&self.state).users -= 1;
        }
        result
    }

    /// Frees a small part of the reserve. Returns false if nothing can be freed for this purpose.
    fn release(&self, purpose: Purpose) -> bool {
        let mut state = lock(&self.state);
        let rest = state.bytes - state.usable_bytes(purpose).min(state.step());
        let shrink = || self.files.open(&self.path)?.set_len(rest);
        if rest == state.bytes || shrink().is_err() {
            return false;
        }
        state.bytes = rest;
        self.is_complete.store(false, Ordering::Release);
        true
    }
}

impl State {
    fn step(&self) -> u64 {
        (self.wanted_bytes / STEPS).max(1)
    }

    fn usable_bytes(&self, purpose: Purpose) -> u64 {
        match purpose {
            Purpose::Growth => 0,
            Purpose::Deletion => self
                .bytes
                .saturating_sub(self.wanted_bytes.min(self.peak_bytes) / 2),
            Purpose::Essential => self.bytes,
        }
    }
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
        for segment_bytes in [2 << 20, 64 << 20] {
            let _ = reserve.resize(64 << 20, segment_bytes);
            assert_eq!(reserve.usable_bytes(Purpose::Deletion), 32 << 20);
        }
    }

    #[test]
    fn each_kind_of_write_can_use_only_its_share_of_reserved_space() {
        let disk = FaultFs::new();
        disk.set_capacity(Some(1000));
        let files: Arc<dyn FileSystem> = Arc::new(disk);
        let reserve = Reserve::open(&files, Path::new("/"), 1000);
        reserve.resize(0, 0).unwrap();
        let file = files.create(Path::new("/segment")).unwrap();
        for (purpose, share) in [
            (Purpose::Growth, 0),
            (Purpose::Deletion, 500),
            (Purpose::Essential, 1000),
        ] {
            let allocate = |bytes| {
                // Another thread may do this at any time. It must not get the freed space.
                let _ = reserve.resize(0, 0);
                file.allocate(bytes)
            };
            reserve.retry(purpose, || allocate(share)).unwrap();
            reserve.retry(purpose, || allocate(share + 1)).unwrap_err();
            assert_eq!(reserve.is_held(), share == 0);
        }
    }
}
