//! Disk space reserved for deletes and compaction on a full disk.
//!
//! The reserve is a file of allocated blocks in the data directory. When a new segment cannot be created for
//! compaction, or for a batch that only deletes, the file is removed and its space is used. Batches that put values are
//! refused until compaction has freed enough space to allocate the reserve again.
//!
//! The freed space must go to the operation that needs it. So the reserve is not allocated again before that operation
//! is done, and hint files, which are optional, are written only while the reserve is allocated.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use super::shared::lock;
use crate::file::FileSystem;
use crate::{Error, Result};

#[derive(Debug)]
pub(super) struct Reserve {
    files: Arc<dyn FileSystem>,
    dir: PathBuf,
    bytes: u64,
    held: AtomicBool,
    /// Locked by a thread that allocates or frees the reserved space, or that needs the space to stay reserved.
    space: Mutex<()>,
}

impl Reserve {
    pub(super) fn new(files: &Arc<dyn FileSystem>, dir: &Path, bytes: u64) -> Self {
        Self {
            files: Arc::clone(files),
            dir: dir.to_owned(),
            bytes,
            held: AtomicBool::new(false),
            space: Mutex::new(()),
        }
    }

    fn path(&self) -> PathBuf {
        self.dir.join("RESERVE")
    }

    /// Returns true if the space is reserved, or if no reserve is configured.
    pub(super) fn is_held(&self) -> bool {
        self.bytes == 0 || self.held.load(Ordering::Acquire)
    }

    /// Reserves the disk space if it is not reserved yet.
    pub(super) fn take(&self) -> Result<()> {
        if self.is_held() {
            return Ok(());
        }
        let _space = lock(&self.space);
        if self.is_held() {
            return Ok(());
        }
        let taken = self
            .files
            .create(&self.path())
            .and_then(|file| file.allocate(self.bytes));
        if taken.is_err() {
            // Remove the incomplete file: other files need the space more.
            let _ = self.files.remove(&self.path());
        }
        taken?;
        self.held.store(true, Ordering::Release);
        Ok(())
    }

    /// Frees the reserved disk space for compaction. Returns `false` if no space was reserved.
    pub(super) fn give_up(&self) -> Result<bool> {
        let _space = lock(&self.space);
        self.free()
    }

    fn free(&self) -> Result<bool> {
        if !self.held.swap(false, Ordering::AcqRel) {
            return Ok(false);
        }
        self.files.remove(&self.path())?;
        Ok(true)
    }

    /// Runs `create`, which needs disk space. On a full disk, frees the reserve and tries again, unless `grows` is
    /// true, which means that the space is for new values.
    pub(super) fn create_with<T>(&self, grows: bool, create: impl Fn() -> Result<T>) -> Result<T> {
        if grows {
            self.take()?;
        }
        match create() {
            Err(Error::DiskFull { .. }) if !grows => {
                let _space = lock(&self.space);
                // Try again even if another thread has already freed the reserved space: that thread may not have
                // needed all of it.
                self.free()?;
                create()
            }
            result => result,
        }
    }

    /// Runs `write`, which writes an optional file, if the disk space is still reserved. Returns whether `write` ran. A
    /// full disk is not an error.
    pub(super) fn while_held(&self, write: impl FnOnce() -> Result<()>) -> Result<bool> {
        let _space = lock(&self.space);
        if !self.is_held() {
            return Ok(false);
        }
        match write() {
            Ok(()) | Err(Error::DiskFull { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::file::fault::{FaultFs, Operation};

    const RESERVE: u64 = 1000;

    /// Returns a full disk, and the allocated [`Reserve`] on it.
    fn full() -> (FaultFs, Reserve) {
        let disk = FaultFs::new();
        let dir = Path::new("/");
        let files: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let reserve = Reserve::new(&files, dir, RESERVE);
        reserve.take().unwrap();
        disk.set_capacity(Some(disk.used_bytes()));
        (disk, reserve)
    }

    fn allocate(disk: &FaultFs, name: &str, bytes: u64) -> Result<()> {
        let path = Path::new("/").join(name);
        let allocated = disk.create(&path)?.allocate(bytes);
        allocated.inspect_err(|_| disk.remove(&path).unwrap())
    }

    /// Gives other threads time to run until they block.
    fn yield_often() {
        (0..1000).for_each(|_| std::thread::yield_now());
    }

    #[test]
    fn released_reserve_space_is_kept_for_the_new_segment() {
        let (disk, reserve) = full();
        std::thread::scope(|scope| {
            let created = reserve.create_with(false, || {
                if disk.exists(&reserve.path())? {
                    return allocate(&disk, "segment", RESERVE);
                }
                scope.spawn(|| reserve.take());
                yield_often();
                allocate(&disk, "segment", RESERVE)
            });
            created.unwrap();
        });
        assert!(!reserve.is_held());
    }

    #[test]
    fn hint_files_are_written_only_while_disk_space_is_reserved() {
        let (disk, reserve) = full();
        let (failed, on_failure) = mpsc::channel();
        std::thread::scope(|scope| {
            let ran = reserve.while_held(|| {
                let (disk, reserve) = (&disk, &reserve);
                scope.spawn(move || {
                    let create = || {
                        let created = allocate(disk, "segment", RESERVE);
                        failed.send(()).unwrap();
                        created
                    };
                    reserve.create_with(false, create).unwrap();
                });
                // Wait until the other thread has met the full disk and is about to free the reserved space.
                on_failure.recv().unwrap();
                yield_often();
                assert!(
                    disk.exists(&reserve.path())?,
                    "the reserve must not be freed during a hint"
                );
                allocate(disk, "hint", 100)
            });
            assert!(ran.unwrap());
        });
        assert!(disk.exists(Path::new("/segment")).unwrap());
        assert!(
            !disk.exists(Path::new("/hint")).unwrap(),
            "the hint must not take the space"
        );
        let ran = reserve.while_held(|| panic!("the reserve is not held"));
        assert!(!ran.unwrap());
        let removed = |operation: &Operation| matches!(operation, Operation::Remove { path } if *path == reserve.path());
        assert_eq!(disk.count(removed), 1);
    }
}
