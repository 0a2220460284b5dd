//! The errors of the log.

use std::path::PathBuf;

use crate::Damage;

/// The result of an operation of the log.
pub type Result<T> = std::result::Result<T, Error>;

/// An error of the log. Each variant says what the caller should do.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The call breaks a rule of Raft. Nothing was written; this is a bug in the caller.
    #[error("invalid change to the log: {what}")]
    Invalid {
        /// The rule of Raft that the call breaks.
        what: &'static str,
    },
    /// The batch does not fit in a frame. Nothing was written; split the batch.
    #[error("the batch takes {len} bytes, the limit is {max}")]
    BatchTooLarge {
        /// Encoded length of the batch in bytes.
        len: usize,
        /// Maximum length of a batch in bytes.
        max: usize,
    },
    /// The disk is full. Nothing was written, and earlier batches are not affected. Purge old log
    /// entries, or free space in other ways, then append again.
    #[error(
        "no space left on the device of {path} for the Raft log: purge old entries or free some space, then append again"
    )]
    DiskFull {
        /// The directory.
        path: PathBuf,
    },
    /// A write or sync failed, so the content of the disk is unknown. Do not retry the write.
    /// Reopen the log: it recovers the data that can still be read.
    #[error("the log stopped after a failure ({cause}): check the disk, then open the log again")]
    Poisoned {
        /// The failure after which the log stopped writing.
        cause: String,
    },
    /// Durable data is lost, perhaps a vote or an acknowledged entry. If the log does not open for
    /// this reason, the node must not vote any more: replace it with a new one.
    #[error("{0}")]
    Damaged(Damage),
    /// An error of the file layer: the directory is in use, belongs to another owner or another
    /// version, or I/O failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}
