//! Errors of requests: refusals that are part of the protocol, and failures to read.

use bytes::Bytes;

use crate::{Column, LockInfo, Timestamp};

/// The result of handling a request, or of reading the stored data.
pub type Result<T> = std::result::Result<T, Error>;

/// Reasons why a request fails. A failed request changes nothing.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The stored data does not allow the request. Every replica with the same data refuses it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The engine failed to read, so the request was neither granted nor refused.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// A stored record can't be decoded: a newer version wrote it, or it is damaged.
    #[error(
        "cannot read key {key:?} in column {column:?}: {what}. The data is damaged, or was written by a newer version: run `kvs-admin verify`"
    )]
    Corrupt {
        /// The column that contains the record.
        column: Column,
        /// The user key, or the engine key if it can't be decoded.
        key: Bytes,
        /// Description of the violated format rule.
        what: &'static str,
    },
}

impl Error {
    /// Returns the refusal if the store refused the request.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            Self::Storage(_) | Self::Corrupt { .. } => None,
        }
    }
}

/// The cause of a write conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictReason {
    /// Another transaction committed the key after this transaction started. Retry with a new start
    /// timestamp.
    Optimistic,
    /// Another client rolled this transaction back on the key because its locks had expired.
    RolledBack,
    /// Another transaction committed the key after `for_update_ts`. Lock the key again with a newer
    /// `for_update_ts`.
    Pessimistic,
    /// The read demands the latest version, but another transaction has changed the key after the
    /// read's timestamp.
    NotLatest,
}

/// Reasons why the store refuses a request, and what the client should do then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Other transactions hold locks on keys of the request. Wait, or ask the primary whether the
    /// locks have expired, then retry.
    #[error("keys locked by other transactions: {}; the first lock belongs to transaction {}", .0.len(), .0.first().map_or(Timestamp::ZERO, |lock| lock.start_ts))]
    Locked(
        /// The locks of other transactions; at least one.
        Vec<LockInfo>,
    ),
    /// Another transaction changed the key, or this transaction was rolled back. [`ConflictReason`]
    /// tells which.
    #[error(
        "transaction {start_ts} conflicts on key {key:?} with transaction {conflict_start_ts}, whose record has timestamp {conflict_commit_ts}"
    )]
    WriteConflict {
        /// The cause of the conflict.
        reason: ConflictReason,
        /// The key on which the transactions conflict.
        key: Bytes,
        /// The primary key of the refused transaction.
        primary: Bytes,
        /// Start timestamp of the refused transaction.
        start_ts: Timestamp,
        /// Start timestamp of the conflicting transaction.
        conflict_start_ts: Timestamp,
        /// Commit timestamp of the conflicting transaction.
        conflict_commit_ts: Timestamp,
    },
    /// The request requires that the key does not exist, but it exists.
    #[error("key {key:?} exists already")]
    AlreadyExists {
        /// The existing key.
        key: Bytes,
        /// Start timestamp of the transaction that created the key.
        existing_start_ts: Timestamp,
    },
    /// The key has neither a lock to commit nor a commit record: the transaction was rolled back,
    /// or was never prewritten here.
    #[error("transaction {start_ts} holds no lock on key {key:?}")]
    LockNotFound {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// The key without a lock.
        key: Bytes,
    },
    /// A secondary key can't be committed, because the primary key is not committed yet. Commit the
    /// primary first.
    #[error("transaction {start_ts} must commit its primary key {primary:?} before key {key:?}")]
    PrimaryNotCommitted {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// Primary key of the transaction.
        primary: Bytes,
        /// The secondary key.
        key: Bytes,
    },
    /// The transaction does not hold the pessimistic lock that the request requires. Roll the
    /// transaction back.
    #[error("transaction {start_ts} holds no pessimistic lock on key {key:?}")]
    PessimisticLockNotFound {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// The key without a pessimistic lock.
        key: Bytes,
    },
    /// The transaction has already prewritten the key, so the request for a pessimistic lock is
    /// outdated.
    #[error(
        "transaction {start_ts} has already prewritten key {key:?}, so the request to lock the key is outdated"
    )]
    Prewritten {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// The prewritten key.
        key: Bytes,
    },
    /// The transaction is committed and cannot be rolled back.
    #[error("transaction {start_ts} was already committed at timestamp {commit_ts}")]
    Committed {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// Commit timestamp of the transaction.
        commit_ts: Timestamp,
        /// The key that has the commit record.
        key: Bytes,
    },
    /// The commit timestamp is too low: a reader with a higher timestamp has already ignored the
    /// lock. Commit again with a new timestamp.
    #[error(
        "transaction {start_ts} cannot commit key {key:?} at timestamp {attempted_commit_ts}: the lowest allowed timestamp is {min_commit_ts}"
    )]
    CommitTsExpired {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// The commit timestamp requested.
        attempted_commit_ts: Timestamp,
        /// The key to commit.
        key: Bytes,
        /// The lowest commit timestamp allowed.
        min_commit_ts: Timestamp,
    },
    /// The primary has neither a lock nor a record of the transaction. Its prewrite may still
    /// arrive.
    #[error("key {primary:?} has no lock and no record of transaction {start_ts}")]
    TxnNotFound {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// The key that the request named as the primary.
        primary: Bytes,
    },
    /// The key is not the transaction's primary, so it can't tell the transaction's state.
    #[error("key {:?} is not the primary key of the transaction that locked it: the primary key is {:?}", .0.key, .0.primary)]
    PrimaryMismatch(
        /// The lock found on the key.
        Box<LockInfo>,
    ),
    /// Versions that a read at this timestamp needs may have been removed. Begin a new transaction.
    #[error(
        "timestamp {ts} is below the safe point {safe_point}: the versions needed for this timestamp may already be removed"
    )]
    BelowSafePoint {
        /// The timestamp requested.
        ts: Timestamp,
        /// The lowest timestamp that can be read.
        safe_point: Timestamp,
    },
    /// The commit timestamp is not above the start timestamp.
    #[error(
        "transaction {start_ts} cannot commit at timestamp {commit_ts}: the commit timestamp must be higher than the start timestamp"
    )]
    InvalidCommitTs {
        /// Start timestamp of the transaction.
        start_ts: Timestamp,
        /// The commit timestamp requested.
        commit_ts: Timestamp,
    },
}
