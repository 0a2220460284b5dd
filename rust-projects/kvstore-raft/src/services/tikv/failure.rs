//! The errors of the store.

use percolator::{Deadlock, Refusal, Timestamp};
use proto::tikv::errorpb;
use raft::Refused;

use super::limits::MAX_CHANGE_BYTES;

/// The reason why a request was not executed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// `percolator` refused the request.
    #[error("{0}")]
    Refused(Refusal),
    /// Waiting for the lock would cause a deadlock.
    #[error("{0}")]
    Deadlock(Deadlock),
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader,
    /// This node lost leadership while the change was in the log, so the outcome is unknown.
    #[error("outcome unknown: the change may still take effect")]
    Unknown,
    /// The region has changed.
    #[error("the region has changed")]
    Stale,
    /// The request is for another node or region. The client looks up the region again.
    #[error("{}", .0.message)]
    Region(Box<errorpb::Error>),
    /// The request is invalid, so another attempt fails too.
    #[error("{0}")]
    Invalid(String),
    /// No node has issued this timestamp yet.
    #[error("timestamp {0} was not issued yet: get one from the placement driver")]
    TimestampNotIssued(Timestamp),
    /// The node is overloaded: the request has waited too long for a thread or for the log.
    #[error("this node is busy; try again later")]
    Busy,
    /// The disks have too little space for the changes.
    #[error("{}", Refused::DiskFull)]
    DiskFull,
    /// The index has used up its part of the memory budget, and the changes add keys.
    #[error(
        "the keys have used up the node's memory budget: delete keys, or give the nodes more memory"
    )]
    MemoryFull,
    /// The changes are larger than [`MAX_CHANGE_BYTES`]. Contains their size in bytes.
    #[error("the request changes {0} bytes, but a log entry can have at most {max}: write fewer keys at a time", max = MAX_CHANGE_BYTES)]
    TooLarge(usize),
    /// The result does not fit into a reply, or the request reads too much.
    #[error(
        "the result does not fit into a reply of 4 MiB, or the request reads more than 256 MiB or for more than 10 s: request fewer pairs at a time"
    )]
    ReplyTooLong,
    /// An internal error of this node.
    #[error("{0}")]
    Broken(String),
}

impl From<percolator::Error> for Failure {
    fn from(error: percolator::Error) -> Self {
        match error {
            percolator::Error::Refused(refusal) => Self::Refused(refusal),
            other => Self::Broken(other.to_string()),
        }
    }
}

impl From<storage::Error> for Failure {
    fn from(error: storage::Error) -> Self {
        Self::Broken(error.to_string())
    }
}
