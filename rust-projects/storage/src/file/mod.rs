//! The file layer under the engines. Every disk access goes through [`FileSystem`], so that tests
//! can use a simulated disk that fails, tears writes and loses unsynced data ([`fault::FaultFs`]).
//!
//! The semantics are those of POSIX, and no stronger: data is durable after [`File::sync_data`]
//! returned `Ok`; a file's name (its creation, rename or removal) is durable after
//! [`FileSystem::sync_dir`] on its directory returned `Ok`.

pub mod fault;
mod no_wait;
mod partial_dir;
mod real;
#[cfg(target_os = "linux")]
mod ring;
mod scratch;

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
pub use no_wait::without_waiting;
pub use partial_dir::{PartialDir, partial_path, refuse_partial_copy, unused_path};
pub use real::RealFs;
pub use scratch::ScratchFs;

use crate::Result;

/// Maximum number of ranges that one call of [`File::read_many_cached`] reads.
pub const MAX_BATCHED_READS: usize = 256;

/// An open file. Reads and writes take an offset, so that readers and the writer can share one
/// handle without a lock.
pub trait File: Send + Sync + fmt::Debug {
    /// Reads exactly `buffer.len()` bytes at `offset`.
    ///
    /// # Errors
    /// I/O errors, including `UnexpectedEof` if the file ends before the buffer is full.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> Result<()>;

    /// Like [`Self::read_exact_at`], but never waits for the disk. Returns false unless the
    /// operating system has cached all the bytes.
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// Reads short byte ranges with one system call, without waiting for the disk. Returns `None`
    /// for each range that needs [`Self::read_exact_at`], for example because it is not cached.
    fn read_many_cached(&self, ranges: &[Range<usize>]) -> Vec<Option<Bytes>> {
        vec![None; ranges.len()]
    }

    /// Writes all of `data` at `offset`, extending the file as needed. After an error, any part of
    /// `data` may have been written.
    ///
    /// # Errors
    /// I/O errors; [`crate::Error::DiskFull`].
    fn write_all_at(&self, data: &[u8], offset: u64) -> Result<()>;

    /// Returns the length in bytes.
    ///
    /// # Errors
    /// I/O errors.
    fn len(&self) -> Result<u64>;

    /// Returns whether the file has no bytes.
    ///
    /// # Errors
    /// I/O errors.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts or extends the file to `len` bytes.
    ///
    /// # Errors
    /// I/O errors.
    fn set_len(&self, len: u64) -> Result<()>;

    /// Forces data and length to the disk (fdatasync).
    ///
    /// # Errors
    /// I/O errors. After one, it is unknown which data reached the disk.
    fn sync_data(&self) -> Result<()>;

    /// Reserves disk blocks for the first `len` bytes without changing the file's length, so that a
    /// full disk causes an error now and not at a later write. Does nothing on file systems
    /// without this operation, and outside of Linux.
    ///
    /// # Errors
    /// I/O errors; [`crate::Error::DiskFull`].
    fn allocate(&self, len: u64) -> Result<()>;

    /// Returns the free space of the file's disk in bytes; 0 if it is unknown.
    fn free_space(&self) -> u64 {
        0
    }

    /// Asks the operating system to drop its cached copy of the file, so that reads show the
    /// content of the disk. The system may ignore the request, and does so for unsynced bytes.
    fn drop_cache(&self);
}

/// Copies the first `len` bytes of a file to another one.
///
/// # Errors
/// I/O errors; [`crate::Error::DiskFull`].
pub(crate) fn copy(source: &dyn File, target: &dyn File, len: u64) -> Result<()> {
    const CHUNK: u64 = 1 << 20;

    let mut buffer = Vec::new();
    let mut at = 0;
    while at < len {
        buffer.resize(CHUNK.min(len - at) as usize, 0);
        source.read_exact_at(&mut buffer, at)?;
        target.write_all_at(&buffer, at)?;
        at += buffer.len() as u64;
    }
    Ok(())
}

/// The lock of a directory. It is released on drop, or by the operating system when the process
/// dies.
pub trait DirLock: Send + Sync + fmt::Debug {}

/// The size of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Size of the whole file system in bytes; `u64::MAX` if it is unknown.
    pub total: u64,
    /// Number of bytes that an ordinary user can still write; `u64::MAX` if it is unknown.
    pub available: u64,
}

/// A tree of directories and files.
pub trait FileSystem: Send + Sync + fmt::Debug + 'static {
    /// Creates an empty file for reading and writing; an existing one is truncated. Only the owner
    /// can open a new file.
    ///
    /// # Errors
    /// I/O errors; [`crate::Error::DiskFull`].
    fn create(&self, path: &Path) -> Result<Arc<dyn File>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// I/O errors.
    fn open(&self, path: &Path) -> Result<Arc<dyn File>>;

    /// Opens an existing file for reading. Needs no permission to write.
    ///
    /// # Errors
    /// I/O errors.
    fn open_to_read(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.open(path)
    }

    /// Returns whether the file or directory exists.
    ///
    /// # Errors
    /// I/O errors other than `NotFound`.
    fn exists(&self, path: &Path) -> Result<bool>;

    /// Returns the full paths of the files (not directories) in `dir`, sorted.
    ///
    /// # Errors
    /// I/O errors.
    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>>;

    /// Returns whether `dir` has no entries.
    ///
    /// # Errors
    /// I/O errors.
    fn is_empty(&self, dir: &Path) -> Result<bool> {
        Ok(self.list(dir)?.is_empty())
    }

    /// Renames a file, replacing the target.
    ///
    /// # Errors
    /// I/O errors.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file; open handles keep working.
    ///
    /// # Errors
    /// I/O errors.
    fn remove(&self, path: &Path) -> Result<()>;

    /// Creates a second name for the file; the name must not exist yet.
    ///
    /// # Errors
    /// I/O errors, for example if the file system has no hard links or the names are on different
    /// devices.
    fn hard_link(&self, from: &Path, to: &Path) -> Result<()>;

    /// Returns true if the file has another name, so that removing `path` frees no space. Returns
    /// false if this is unknown.
    fn has_other_names(&self, path: &Path) -> bool;

    /// Creates a directory and its missing parents. All of them survive a power loss.
    ///
    /// # Errors
    /// I/O errors.
    fn create_dir_all(&self, dir: &Path) -> Result<()>;

    /// Forces the names in `dir` to the disk.
    ///
    /// # Errors
    /// I/O errors.
    fn sync_dir(&self, dir: &Path) -> Result<()>;

    /// Takes the exclusive lock of `dir` and of the file `LOCK` in it.
    ///
    /// # Errors
    /// [`crate::Error::Locked`] if the directory is already locked; I/O errors.
    fn lock_dir(&self, dir: &Path) -> Result<Box<dyn DirLock>>;

    /// Takes a lock that excludes [`FileSystem::lock_dir`]. Needs no permission to write.
    ///
    /// # Errors
    /// As [`FileSystem::lock_dir`].
    fn lock_dir_to_read(&self, dir: &Path) -> Result<Box<dyn DirLock>> {
        self.lock_dir(dir)
    }

    /// Returns the size of the disk that contains `dir`.
    fn space(&self, dir: &Path) -> DiskSpace;

    /// Reads the whole file.
    ///
    /// # Errors
    /// I/O errors.
    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        let file = self.open_to_read(path)?;
        let len = file.len()?;
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Replaces the content of `path` by `bytes`, atomically even across a crash: writes and syncs
    /// a temporary file, renames it to `path`, and syncs the directory.
    ///
    /// # Errors
    /// I/O errors; [`crate::Error::DiskFull`].
    fn write_durably(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let temporary = path.with_extension("tmp");
        let file = self.create(&temporary)?;
        file.write_all_at(bytes, 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }
}
