//! Milestone 2: a key-value store that keeps its data after the process ends.
//!
//! # What it is
//!
//! [`KvStore`], the course's string interface over the log-structured engine of the `storage`
//! crate, and `kvs-2`, its command line for the store in the current directory.
//!
//! # What it guarantees
//!
//! A write that returned is on the disk. After any crash, the store opens with all of these writes.
//! The space of replaced and removed values is freed in the background.
//!
//! # Limits
//!
//! Only one process can use a store at a time; a second process is refused. There is no network;
//! milestone 3 adds it.
//!
//! # How it works
//!
//! ```text
//!   set a 1, set b 2, set a 3, rm b
//!
//!   log     | a=1 | b=2 | a=3 | b gone |          every write is appended; compaction drops the records marked ^^^:
//!             ^^^   ^^^         ^^^^^^            a=1 and b=2 are stale, and so is "b gone" once no older b is left
//!   index   { a -> third frame }                  in memory: key -> position in the log; rebuilt when the store is opened
//! ```
//!
//! The log, the index, recovery and compaction are parts of `storage::kvs`. The lesson
//! (`talent-plan/project-2.md`) explains each of them. This crate only provides the interface that
//! the course asks for:
//!
//! ```
//! # let directory = tempfile::tempdir().unwrap();
//! let mut store = project_2::KvStore::open(directory.path())?;
//! store.set("lang".to_owned(), "Rust".to_owned())?;
//! drop(store);
//!
//! let store = project_2::KvStore::open(directory.path())?;
//! assert_eq!(store.get("lang".to_owned())?, Some("Rust".to_owned()));
//! # Ok::<(), project_2::KvsError>(())
//! ```

use std::path::PathBuf;

use storage::kvs::LogEngine;
use storage::strings;

pub use storage::kvs::Options;

/// Errors of a store.
pub use storage::strings::Error as KvsError;

/// The result of an operation on a store.
pub type Result<T> = std::result::Result<T, KvsError>;

/// A map from strings to strings in a directory.
pub struct KvStore {
    engine: LogEngine,
}

impl KvStore {
    /// Opens the store in the directory `path`, and creates the directory if it does not exist.
    ///
    /// # Errors
    /// The directory is in use, belongs to another engine or to `kvs-server`, or is corrupt; I/O
    /// errors.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        Self::open_with(path, Options::small())
    }

    /// Opens the store in the directory `path` with the given sizes and sync policy, and creates
    /// the directory if it does not exist.
    ///
    /// # Errors
    /// The directory is in use, belongs to another engine or to `kvs-server`, or is corrupt; I/O
    /// errors.
    pub fn open_with(path: impl Into<PathBuf>, options: Options) -> Result<Self> {
        let engine = LogEngine::open(&path.into(), options)?;
        strings::check_format(&engine)?;
        Ok(Self { engine })
    }

    /// Sets `key` to `value` and replaces an earlier value.
    ///
    /// # Errors
    /// [`KvsError::Store`] if the key or value is too long, or the disk fails or is full.
    // The course prescribes that strings are passed by value; clippy prefers references.
    #[expect(clippy::needless_pass_by_value)]
    pub fn set(&mut self, key: String, value: String) -> Result<()> {
        strings::set(&self.engine, &key, &value)
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`KvsError::Store`] if reading fails, or another program wrote a value that is not text.
    #[expect(clippy::needless_pass_by_value)]
    pub fn get(&self, key: String) -> Result<Option<String>> {
        strings::get(&self.engine, &key)
    }

    /// Removes `key`.
    ///
    /// # Errors
    /// [`KvsError::KeyNotFound`] if the key does not exist; [`KvsError::Store`] if the disk fails
    /// or is full.
    #[expect(clippy::needless_pass_by_value)]
    pub fn remove(&mut self, key: String) -> Result<()> {
        strings::remove(&self.engine, &key)
    }

    /// Compacts the log if a large enough part of it is outdated. A background thread does this
    /// too, so only programs that end soon after a write need to call this.
    ///
    /// # Errors
    /// [`KvsError::Store`] if the disk fails.
    pub fn compact_if_due(&self) -> Result<()> {
        Ok(self.engine.maintain()?)
    }
}
