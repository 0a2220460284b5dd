//! The error type of the store.

use std::path::PathBuf;

/// The result of a store operation.
pub type Result<T> = std::result::Result<T, KvsError>;

/// An error of a [`KvStore`](crate::KvStore).
#[derive(Debug, thiserror::Error)]
pub enum KvsError {
    /// The key to remove does not exist.
    #[error("Key not found")]
    KeyNotFound,
    /// A length does not fit in the record header. Nothing was written.
    #[error("keys and values must be shorter than 4 GiB: split the value")]
    TooLarge,
    /// A record is invalid, and no crash explains it.
    #[error("{path} is corrupt at offset {offset}: restore the directory from a backup")]
    Corrupt {
        /// The segment file.
        path: PathBuf,
        /// The start of the record, in bytes.
        offset: u64,
    },
    /// Another program has stored a value that is not UTF-8.
    #[error("the value of key {key:?} is not UTF-8 text")]
    NotText {
        /// The key of that value.
        key: String,
    },
    /// The directory belongs to the full engine, [`storage::kvs`].
    #[error(
        "this directory contains data of the engine `kvs`: use another directory, or open it with kvs-server (kvs-server-3 if a milestone wrote it)"
    )]
    OtherFormat,
    /// The directory belongs to a third-party engine or to a Raft log.
    #[error("this directory contains data of {0}: use another directory")]
    OtherOwner(storage::Owner),
    /// A segment file has another format version.
    #[error("{0} has an unknown format version: open it with the program that wrote it")]
    UnknownVersion(PathBuf),
    /// A file operation failed, now or in an earlier write, or the directory is in use.
    #[error(transparent)]
    Store(#[from] storage::Error),
}
