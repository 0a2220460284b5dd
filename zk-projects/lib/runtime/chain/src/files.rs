//! Private files and their locks.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use command_line::secrets;

use crate::{Error, Result};

/// Creates a directory that only its owner can read, unless it exists.
pub(crate) fn create_directory(path: &Path) -> Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created
            .and_then(|()| secrets::sync_name(path))
            .map_err(Error::file(path)),
    }
}

/// Replaces a file whose loss does no harm, and creates its directory. The file is not synced.
pub(crate) fn replace_cache(path: &Path, bytes: &[u8]) -> Result<()> {
    create_directory(path.parent().unwrap_or(path))?;
    let _lock = Locked::wait(&path.with_file_name("LOCK"))?;

    let unfinished = path.with_extension("unfinished");
    let mut file = open(&unfinished)?;
    file.set_len(0)
        .and_then(|()| file.write_all(bytes))
        .and_then(|()| fs::rename(&unfinished, path))
        .map_err(Error::file(path))
}

/// A file that is locked against other threads and processes, until it is dropped or the process
/// ends. Writes append to it.
#[derive(Debug)]
pub(crate) struct Locked(pub File);

impl Locked {
    /// Opens or creates a file, and waits for its lock.
    pub(crate) fn wait(path: &Path) -> Result<Self> {
        let file = open(path)?;
        file.lock().map_err(Error::file(path))?;
        Ok(Self(file))
    }

    /// Opens or creates a file. Returns `None` if it is locked.
    pub(crate) fn attempt(path: &Path) -> Result<Option<Self>> {
        let file = open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(Error::file(path)(error)),
        }
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is just starting shares the file.
        let _ = self.0.unlock();
    }
}

/// Opens a file for appending, or creates it so that only its owner can read it.
fn open(path: &Path) -> Result<File> {
    let file = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path);
    file.map_err(Error::file(path))
}
