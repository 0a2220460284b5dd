//! An engine trait for many threads: its methods take `&self`, and a clone is a handle to the same
//! store.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use storage::kvs::{LogEngine, Options};
use storage::{Engine, SledEngine, SyncPolicy, strings};

use crate::Result;

/// A store of strings. A clone is a handle to the same store, for another thread.
pub trait KvsEngine: Clone + Send + 'static {
    /// Sets `key` to `value` and replaces an earlier value.
    ///
    /// # Errors
    /// [`KvsError::Store`](crate::KvsError::Store) if the key or value is too long, or the disk
    /// fails or is full.
    fn set(&self, key: String, value: String) -> Result<()>;

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`KvsError::Store`](crate::KvsError::Store) if reading fails, or another program wrote a
    /// value that is not text.
    fn get(&self, key: String) -> Result<Option<String>>;

    /// Removes `key`.
    ///
    /// # Errors
    /// [`KvsError::KeyNotFound`](crate::KvsError::KeyNotFound) if the key does not exist;
    /// [`KvsError::Store`](crate::KvsError::Store) if the disk fails or is full.
    fn remove(&self, key: String) -> Result<()>;
}

/// A store of strings over an engine of bytes.
pub struct Store<E> {
    shared: Arc<Shared<E>>,
}

/// A store in the project's log-structured engine.
pub type KvStore = Store<LogEngine>;

/// A store in the engine of the `sled` library.
pub type SledKvsEngine = Store<SledEngine>;

/// Number of locks for removals. It is large enough that removals of different keys rarely wait for
/// each other: each removal holds its lock until the change is on the disk.
const STRIPES: usize = 64;

struct Shared<E> {
    engine: E,
    hasher: RandomState,
    /// A removal holds one of these locks, chosen by the key, while it looks for the key and
    /// deletes it. Without them, two threads could both remove the same key successfully.
    /// Setting and getting are single operations of the engine and need no lock.
    removal_locks: [Mutex<()>; STRIPES],
}

impl<E> Clone for Store<E> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<E: Engine> Store<E> {
    /// Creates a store of strings over `engine`.
    pub fn new(engine: E) -> Self {
        let shared = Shared {
            engine,
            hasher: RandomState::new(),
            removal_locks: [const { Mutex::new(()) }; STRIPES],
        };
        Self {
            shared: Arc::new(shared),
        }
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
    fn set(&self, key: String, value: String) -> Result<()> {
        strings::set(&self.shared.engine, &key, &value)
    }

    fn get(&self, key: String) -> Result<Option<String>> {
        strings::get(&self.shared.engine, &key)
    }

    fn remove(&self, key: String) -> Result<()> {
        let stripe = self.shared.hasher.hash_one(&key) as usize % STRIPES;
        let lock = self.shared.removal_locks[stripe].lock();
        // Ignore poisoning: the lock protects no data that a panic could leave inconsistent.
        let _guard = lock.unwrap_or_else(PoisonError::into_inner);
        strings::remove(&self.shared.engine, &key)
    }
}
