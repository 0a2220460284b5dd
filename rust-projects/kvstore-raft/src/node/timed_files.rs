//! Measures the file operations of the state machine, on all threads, and keeps a disk that hangs
//! from blocking async tasks.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::Result;
use storage::file::{DirLock, DiskSpace, File, FileSystem, RealFs};

use super::slow_disk::DiskSpeeds;
use crate::system::run_blocking;

/// A file system or a file that reports the duration of its operations. Syncs are not reported:
/// they run in the background, and write an unknown amount of data.
#[derive(Debug)]
pub(super) struct Timed<T> {
    pub(super) inner: T,
    pub(super) speeds: Arc<DiskSpeeds>,
}

impl<T> Timed<T> {
    fn time<R>(&self, bytes: u64, operation: impl FnOnce(&T) -> R) -> R {
        run_blocking(|| self.speeds.measure(bytes, || operation(&self.inner)))
    }

    fn file(&self, open: impl FnOnce(&T) -> Result<Arc<dyn File>>) -> Result<Arc<dyn File>> {
        Ok(Arc::new(Timed {
            inner: self.time(0, open)?,
            speeds: Arc::clone(&self.speeds),
        }))
    }
}

impl File for Timed<Arc<dyn File>> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> Result<()> {
        // A cached read says nothing about the disk, and is much faster than moving the other tasks
        // to another thread.
        if self.inner.read_cached_at(buffer, offset) {
            return Ok(());
        }
        self.time(buffer.len() as u64, |file| {
            file.read_exact_at(buffer, offset)
        })
    }

    fn read_many_cached(&self, ranges: &[Range<usize>]) -> Vec<Option<Bytes>> {
        self.inner.read_many_cached(ranges)
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> Result<()> {
        self.time(data.len() as u64, |file| file.write_all_at(data, offset))
    }

    fn len(&self) -> Result<u64> {
        self.time(0, |file| file.len())
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.time(0, |file| file.set_len(len))
    }

    fn sync_data(&self) -> Result<()> {
        self.inner.sync_data()
    }

    fn allocate(&self, len: u64) -> Result<()> {
        self.time(0, |file| file.allocate(len))
    }

    fn free_space(&self) -> u64 {
        self.time(0, |file| file.free_space())
    }

    fn drop_cache(&self) {
        self.inner.drop_cache();
    }
}

impl FileSystem for Timed<RealFs> {
    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.file(|files| files.create(path))
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.file(|files| files.open(path))
    }

    fn open_to_read(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.file(|files| files.open_to_read(path))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.time(0, |files| files.exists(path))
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        self.time(0, |files| files.list(dir))
    }

    fn is_empty(&self, dir: &Path) -> Result<bool> {
        self.time(0, |files| files.is_empty(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.time(0, |files| files.rename(from, to))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.time(0, |files| files.remove(path))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        self.time(0, |files| files.hard_link(from, to))
    }

    fn has_other_names(&self, path: &Path) -> bool {
        self.time(0, |files| files.has_other_names(path))
    }

    fn create_dir_all(&self, dir: &Path) -> Result<()> {
        self.inner.create_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.inner.sync_dir(dir)
    }

    fn lock_dir(&self, dir: &Path) -> Result<Box<dyn DirLock>> {
        self.inner.lock_dir(dir)
    }

    fn lock_dir_to_read(&self, dir: &Path) -> Result<Box<dyn DirLock>> {
        self.inner.lock_dir_to_read(dir)
    }

    fn space(&self, dir: &Path) -> DiskSpace {
        self.time(0, |files| files.space(dir))
    }
}
