//! The error type of the crate. As in the Talent Plan, stores and thread pools share it.

use storage::strings;

/// The result of an operation on a store.
pub type Result<T> = std::result::Result<T, KvsError>;

/// An error of a store or a thread pool.
#[derive(Debug, thiserror::Error)]
pub enum KvsError {
    /// The key to remove does not exist. Nothing was changed.
    #[error("Key not found")]
    KeyNotFound,
    /// A file operation failed, now or in an earlier write, or the directory cannot be used.
    #[error(transparent)]
    Store(#[from] storage::Error),
    /// The log of a [`KvStore`](crate::KvStore) is corrupt, or cannot take the record.
    #[error(transparent)]
    Log(project_2::KvsError),
    /// Another program has written the data of a [`SledKvsEngine`](crate::SledKvsEngine).
    #[error(transparent)]
    Sled(strings::Error),
    /// A thread pool could not start.
    #[error(transparent)]
    ThreadPool(#[from] crate::thread_pool::PoolError),
}

impl From<project_2::KvsError> for KvsError {
    fn from(error: project_2::KvsError) -> Self {
        match error {
            project_2::KvsError::Store(error) => Self::Store(error),
            other => Self::Log(other),
        }
    }
}

impl From<strings::Error> for KvsError {
    fn from(error: strings::Error) -> Self {
        match error {
            strings::Error::KeyNotFound => Self::KeyNotFound,
            strings::Error::Store(error) => Self::Store(error),
            other => Self::Sled(other),
        }
    }
}
