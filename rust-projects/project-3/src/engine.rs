//! The engine trait and its two implementations.

use std::path::Path;

use storage::kvs::{LogEngine, Options};
use storage::{Engine, SledEngine, SyncPolicy, strings};

use crate::Result;

/// A store of strings.
pub trait KvsEngine {
    /// Sets `key` to `value` and replaces an earlier value.
    ///
    /// # Errors
    /// [`KvsError::Store`](crate::KvsError::Store) if the key or value is too long, or the disk
    /// fails or is full.
    fn set(&mut self, key: String, value: String) -> Result<()>;

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`KvsError::Store`](crate::KvsError::Store) if reading fails, or another program wrote a
    /// value that is not text.
    fn get(&mut self, key: String) -> Result<Option<String>>;

    /// Removes `key`.
    ///
    /// # Errors
    /// [`KvsError::KeyNotFound`](crate::KvsError::KeyNotFound) if the key does not exist;
    /// [`KvsError::Store`](crate::KvsError::Store) if the disk fails or is full.
    fn remove(&mut self, key: String) -> Result<()>;
}

/// A store of strings over an engine of bytes.
pub struct Store<E> {
    engine: E,
}

/// A store in the project's log-structured engine.
pub type KvStore = Store<LogEngine>;

/// A store in the engine of the `sled` library.
pub type SledKvsEngine = Store<SledEngine>;

impl<E: Engine> Store<E> {
    /// Creates a store of strings over `engine`.
    pub fn new(engine: E) -> Self {
        Self { engine }
    }

    /// Returns the engine.
    pub fn engine(&self) -> &E {
        &self.engine
    }
}

impl KvStore {
    /// Opens the store in `directory`, and creates the directory if it does not exist. A write that
    /// returned is on the disk.
    ///
    /// # Errors
    /// The directory is in use, belongs to another engine or to `kvs-server`, or is corrupt; I/O
    /// errors.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self> {
        let engine = LogEngine::open(directory.as_ref(), Options::default())?;
        strings::check_format(&engine)?;
        Ok(Self::new(engine))
    }
}

impl SledKvsEngine {
    /// Opens the store in `directory` with the engine `sled`, and creates the directory if it does
    /// not exist. A write that returned is on the disk.
    ///
    /// # Errors
    /// The directory is in use, belongs to another engine or to `kvs-server`, or is corrupt; I/O
    /// errors.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self> {
        let engine = SledEngine::open(directory.as_ref(), SyncPolicy::Always)?;
        strings::check_format(&engine)?;
        Ok(Self::new(engine))
    }
}

impl<E: Engine> KvsEngine for Store<E> {
    fn set(&mut self, key: String, value: String) -> Result<()> {
        strings::set(&self.engine, &key, &value)
    }

    fn get(&mut self, key: String) -> Result<Option<String>> {
        strings::get(&self.engine, &key)
    }

    fn remove(&mut self, key: String) -> Result<()> {
        strings::remove(&self.engine, &key)
    }
}
