//! The applications' stores. Each is a directory of the crate `storage` in the profile.
//!
//! The lock of the profile's directory, or that of a [`StoreHandle`], allows one writer at a time.

use std::fs::File;
use std::path::{Path, PathBuf};

use storage::kvs::{LogEngine, Options};

use crate::{Error, Result, files, notice};

/// A store with a lock of its own, for a server that has dropped its profile. All commands of the
/// application must then use the store through such a handle.
pub struct StoreHandle {
    pub(crate) directory: PathBuf,
    pub(crate) name: &'static str,
}

impl StoreHandle {
    /// Waits until no other thread or process uses the store, opens it, and runs `work`.
    ///
    /// # Errors
    ///
    /// If the store cannot be opened, or `work` fails.
    pub fn with<T>(&self, work: impl FnOnce(LogEngine) -> Result<T>) -> Result<T> {
        let path = self.lock_path()?;
        let lock = File::options().append(true).create(true).open(&path);
        let lock = lock.map_err(Error::file(&path))?;
        lock.lock().map_err(Error::file(&path))?;

        work(open(&self.directory, self.name)?)
    }

    /// Returns whether a command in this profile has used the store.
    #[must_use]
    pub fn was_used(&self) -> bool {
        self.lock_path().is_ok_and(|path| path.exists())
    }

    fn lock_path(&self) -> Result<PathBuf> {
        files::entry(&self.directory, format!("{}.lock", self.name))
    }
}

/// Opens the store `name` of the profile in `directory`, and closes it to other users.
pub(crate) fn open(directory: &Path, name: &str) -> Result<LogEngine> {
    // Another user may have replaced the directory since a server has started.
    files::create_own_directory(directory)?;
    let path = files::entry(directory, name)?;
    files::create_private_directory(&path)?;

    if files::replace_exposed_files(&path)? {
        notice(format_args!(
            "warning: other users may have read the data in {}; its files are private from now on",
            path.display()
        ));
    }

    Ok(LogEngine::open(&path, Options::default())?)
}
