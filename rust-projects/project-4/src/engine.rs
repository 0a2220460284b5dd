//! An engine trait for many threads: its methods take `&self`, and a clone is a handle to the same
//! store.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use storage::{SledEngine, SyncPolicy, strings};

use crate::Result;

/// A store of strings. A clone is a handle to the same store, for another thread.
pub trait KvsEngine: Clone + Send + 'static {
    /// Sets `key` to `value` and replaces an earlier value.
    ///
    /// # Errors
    /// The key or value is too long, or the disk fails or is full.
    fn set(&self, key: String, value: String) -> Result<()>;

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// Reading fails, or another program wrote a value that is not text.
    fn get(&self, key: String) -> Result<Option<String>>;

    /// Removes `key`.
    ///
    /// # Errors
    /// [`KvsError::KeyNotFound`](crate::KvsError::KeyNotFound) if the key does not exist;
    /// [`KvsError::Store`](crate::KvsError::Store) if the disk fails or is full.
    fn remove(&self, key: String) -> Result<()>;
}

/// A store in the engine of the `sled` library.
#[derive(Clone)]
pub struct SledKvsEngine {
    shared: Arc<Shared>,
}

/// Number of locks for removals. It is large enough that removals of different keys rarely wait for
/// each other: each removal holds its lock until the change is on the disk.
const STRIPES: usize = 64;

struct Shared {
    engine: SledEngine,
    hasher: RandomState,
    /// A removal holds one of these locks, chosen by the key, while it looks for the key and
    /// deletes it. Without them, two threads could both remove the same key successfully.
    /// Setting and getting are single operations of the engine and need no lock.
    removal_locks: [Mutex<()>; STRIPES],
}

impl SledKvsEngine {
    /// Opens the store in `directory` with the engine `sled`, and creates the directory if it does
    /// not exist. A write that returned is on the disk.
    ///
    /// # Errors
    /// The directory is in use, belongs to another engine or to `kvs-server`, or is corrupt; I/O
    /// errors.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self> {
        Self::open_with(directory, SyncPolicy::Always)
    }

    /// Like [`Self::open`], with another sync policy.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_with(directory: impl AsRef<Path>, sync: SyncPolicy) -> Result<Self> {
        let engine = SledEngine::open(directory.as_ref(), sync)?;
        strings::check_format(&engine)?;

        let shared = Arc::new(Shared {
            engine,
            hasher: RandomState::new(),
            removal_locks: [const { Mutex::new(()) }; STRIPES],
        });
        Ok(Self { shared })
    }
}

impl KvsEngine for SledKvsEngine {
    fn set(&self, key: String, value: String) -> Result<()> {
        Ok(strings::set(&self.shared.engine, &key, &value)?)
    }

    fn get(&self, key: String) -> Result<Option<String>> {
        Ok(strings::get(&self.shared.engine, &key)?)
    }

    fn remove(&self, key: String) -> Result<()> {
        let stripe = self.shared.hasher.hash_one(&key) as usize % STRIPES;
        let lock = self.shared.removal_locks[stripe].lock();
        // Ignore poisoning: the lock protects no data that a panic could leave inconsistent.
        let _guard = lock.unwrap_or_else(PoisonError::into_inner);
        Ok(strings::remove(&self.shared.engine, &key)?)
    }
}
