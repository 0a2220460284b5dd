//! Classifies the errors of the TiKV client by the next step that they require.

use tikv_client::{Error, ProtoKeyError, ProtoRegionError};

/// gRPC status codes. The client returns them in a type that this crate cannot name.
mod code {
    pub(super) const INVALID_ARGUMENT: i32 = 3;
    pub(super) const PERMISSION_DENIED: i32 = 7;
    pub(super) const RESOURCE_EXHAUSTED: i32 = 8;
    pub(super) const OUT_OF_RANGE: i32 = 11;
    pub(super) const UNIMPLEMENTED: i32 = 12;
    pub(super) const UNAUTHENTICATED: i32 = 16;
}

/// `write_conflict::Reason::SelfRolledBack`, which the client does not export.
const SELF_ROLLED_BACK: i32 = 3;

/// The next step after an error. If there are several errors, the first variant in this list decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// The transaction was already committed by an earlier attempt.
    Committed,
    /// The transaction is rolled back for good.
    RolledBack,
    /// Another transaction wrote the same keys after this one began. After a first attempt to commit, nothing was
    /// written. After a repeated attempt, an earlier one may have succeeded and been overwritten.
    Conflict,
    /// Another attempt would fail in the same way.
    Fatal,
    /// The outcome is unknown: try again to find out.
    Again,
}

/// Returns the next step after a failed read.
pub(crate) fn of_read(error: &Error) -> Verdict {
    verdict(error, None)
}

/// Returns the next step after a failed commit of the transaction that began at `start`.
pub(crate) fn of_commit(error: &Error, start: u64) -> Verdict {
    verdict(error, Some(start))
}

fn verdict(error: &Error, start: Option<u64>) -> Verdict {
    match error {
        Error::ExtractedErrors(errors) | Error::MultipleKeyErrors(errors) => {
            let verdicts = errors.iter().map(|error| verdict(error, start));
            verdicts.min().unwrap_or(Verdict::Again)
        }
        Error::UndeterminedError(error) | Error::PessimisticLockError { inner: error, .. } => {
            verdict(error, start)
        }
        Error::KeyError(error) => of_key(error, start),
        // This error means that a prewrite met the lock of an unfinished transaction, so nothing was committed.
        Error::ResolveLockError(_) if start.is_some() => Verdict::Conflict,
        Error::RegionError(error) => of_region(error),
        Error::GrpcAPI(status) => match i32::from(status.code()) {
            code::INVALID_ARGUMENT
            | code::PERMISSION_DENIED
            | code::RESOURCE_EXHAUSTED
            | code::OUT_OF_RANGE
            | code::UNIMPLEMENTED
            | code::UNAUTHENTICATED => Verdict::Fatal,
            _ => Verdict::Again,
        },
        Error::Unimplemented
        | Error::InvalidTransactionType
        | Error::OperationAfterCommitError
        | Error::KeyspaceNotFound(_)
        | Error::MaxScanLimitExceeded { .. } => Verdict::Fatal,
        // Lost connections, changes of leaders or regions, and panics in the client's tasks after unexpected replies.
        _ => Verdict::Again,
    }
}

fn of_key(error: &ProtoKeyError, start: Option<u64>) -> Verdict {
    let Some(start) = start else {
        return match error.locked.is_some() || !error.retryable.is_empty() {
            true => Verdict::Again,
            false => Verdict::Fatal,
        };
    };
    match &error.conflict {
        Some(conflict) if conflict.reason == SELF_ROLLED_BACK => Verdict::RolledBack,
        // TiKV reports the second prewrite of a committed transaction as a conflict with itself.
        Some(conflict) if conflict.conflict_ts == start && conflict.conflict_commit_ts > start => {
            Verdict::Committed
        }
        Some(_) => Verdict::Conflict,
        // The transaction's lock is gone. If it had been committed, the commit would have succeeded.
        None if !error.retryable.is_empty() || error.txn_not_found.is_some() => Verdict::RolledBack,
        None if error.locked.is_some() => Verdict::Conflict,
        None => Verdict::Fatal,
    }
}

fn of_region(error: &ProtoRegionError) -> Verdict {
    match error.raft_entry_too_large.is_some() || error.key_not_in_region.is_some() {
        true => Verdict::Fatal,
        false => Verdict::Again,
    }
}

/// Turns the error of a reply that was too long for the client into `None`, so that the caller can request fewer pairs.
#[allow(
    clippy::result_large_err,
    reason = "the error type of the client's calls"
)]
pub(crate) fn fits<T>(answer: tikv_client::Result<T>) -> tikv_client::Result<Option<T>> {
    match answer {
        Err(Error::GrpcAPI(status)) if i32::from(status.code()) == code::OUT_OF_RANGE => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_error(change: impl FnOnce(&mut ProtoKeyError)) -> Error {
        let mut error = ProtoKeyError::default();
        change(&mut error);
        Error::KeyError(Box::new(error))
    }

    fn conflict(conflict_ts: u64, conflict_commit_ts: u64, reason: i32) -> Error {
        key_error(|error| {
            let mut conflict = error.conflict.take().unwrap_or_default();
            conflict.start_ts = 10;
            conflict.conflict_ts = conflict_ts;
            conflict.conflict_commit_ts = conflict_commit_ts;
            conflict.reason = reason;
            error.conflict = Some(conflict);
        })
    }

    #[test]
    fn commit_outcome_is_derived_from_the_write_conflict_error() {
        assert_eq!(of_commit(&conflict(11, 12, 1), 10), Verdict::Conflict);
        assert_eq!(of_commit(&conflict(10, 12, 1), 10), Verdict::Committed);
        assert_eq!(of_commit(&conflict(10, 10, 3), 10), Verdict::RolledBack);
    }

    #[test]
    fn write_conflict_takes_precedence_over_a_connection_error() {
        let lost = || Error::StringError("the connection was lost".into());
        let several = Error::ExtractedErrors(vec![lost(), conflict(11, 12, 1)]);
        assert_eq!(of_commit(&several, 10), Verdict::Conflict);
        let lost = Error::UndeterminedError(Box::new(lost()));
        assert_eq!(of_commit(&lost, 10), Verdict::Again);
    }

    #[test]
    fn missing_lock_means_that_the_transaction_was_rolled_back() {
        let gone = key_error(|error| error.retryable = "no such lock".into());
        assert_eq!(of_commit(&gone, 10), Verdict::RolledBack);
        let aborted = key_error(|error| error.abort = "below the safe point".into());
        assert_eq!(of_commit(&aborted, 10), Verdict::Fatal);
        assert_eq!(of_read(&aborted), Verdict::Fatal);
        let locked = Error::ResolveLockError(Vec::new());
        assert_eq!(of_read(&locked), Verdict::Again);
        assert_eq!(of_commit(&locked, 10), Verdict::Conflict);
    }
}
