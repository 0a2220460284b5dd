//! Converts the errors of the store to errors of TiKV's protocol.

use percolator::{ConflictReason, Deadlock, Refusal};
use proto::tikv::deadlock::WaitForEntry;
use proto::tikv::errorpb;
use proto::tikv::kvrpcpb::{self as pb, write_conflict::Reason};
use tonic::{Code, Status};

use super::convert::{Reply, lock_info, locked};
use super::failure::Failure;
use super::route;
use crate::metrics::RequestOutcome;
use crate::node::cluster_state::ClusterState;

/// Writes an error to the matching field of the reply, and returns the outcome for the metrics.
/// `region_id` is the region of the request.
///
/// # Errors
/// A gRPC status, if the reply has no field for the error.
pub(super) fn write_failure<T: Reply>(
    failure: Failure,
    view: &ClusterState,
    region_id: u64,
    reply: &mut T,
) -> Result<RequestOutcome, Status> {
    let mut about_keys = |error| reply.set_key(error).map(|()| RequestOutcome::KeyError);
    let (outcome, error) = match failure {
        Failure::Region(error) => (RequestOutcome::RegionError, *error),
        // The client may repeat the request: `percolator` ensures that it takes effect only once.
        Failure::NotLeader => (
            RequestOutcome::RegionError,
            route::not_leader(view, region_id),
        ),
        Failure::Unknown => (RequestOutcome::Unknown, route::not_leader(view, region_id)),
        Failure::Stale => (
            RequestOutcome::RegionError,
            route::epoch_not_match(view, region_id),
        ),
        Failure::Busy => {
            let error = errorpb::Error {
                message: "this node is busy".into(),
                server_is_busy: Some(errorpb::ServerIsBusy::default()),
                ..errorpb::Error::default()
            };
            (RequestOutcome::Busy, error)
        }
        // TiKV has no error for memory, and clients back off after this one.
        Failure::DiskFull | Failure::MemoryFull => {
            let error = errorpb::Error {
                message: failure.to_string(),
                disk_full: Some(errorpb::DiskFull::default()),
                ..errorpb::Error::default()
            };
            (RequestOutcome::RegionError, error)
        }
        Failure::Refused(refusal) => return about_keys(key_error(refusal)),
        Failure::Deadlock(deadlock) => return about_keys(deadlocked(&deadlock)),
        Failure::Invalid(_) | Failure::TooLarge(_) | Failure::TimestampNotIssued(_) => {
            return about_keys(aborted(failure.to_string()));
        }
        Failure::ReplyTooLong | Failure::Broken(_) => return Err(failure.into()),
    };

    reply.set_region(error);
    Ok(outcome)
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let code = match &failure {
            Failure::NotLeader | Failure::Stale | Failure::Region(_) | Failure::Busy => {
                Code::Unavailable
            }
            Failure::Unknown => Code::Unknown,
            Failure::DiskFull | Failure::MemoryFull => Code::ResourceExhausted,
            Failure::Refused(_) | Failure::TimestampNotIssued(_) => Code::FailedPrecondition,
            Failure::Deadlock(_) => Code::Aborted,
            Failure::Invalid(_) | Failure::TooLarge(_) => Code::InvalidArgument,
            Failure::ReplyTooLong => Code::OutOfRange,
            Failure::Broken(_) => Code::Internal,
        };
        Self::new(code, failure.to_string())
    }
}

/// Returns an error after which the client must not retry.
fn aborted(why: String) -> pb::KeyError {
    pb::KeyError {
        abort: why,
        ..pb::KeyError::default()
    }
}

/// Returns the errors for a refused request about many keys: one error for each locked key, or a
/// single error for any other reason.
pub(super) fn key_errors(refusal: Refusal) -> Vec<pb::KeyError> {
    match refusal {
        Refusal::Locked(locks) => locks.iter().map(locked).collect(),
        other => vec![key_error(other)],
    }
}

fn key_error(refusal: Refusal) -> pb::KeyError {
    let none = pb::KeyError::default();
    let text = refusal.to_string();
    match refusal {
        Refusal::Locked(locks) => locks.first().map_or(none, locked),
        Refusal::WriteConflict {
            reason,
            key,
            primary,
            start_ts,
            conflict_start_ts,
            conflict_commit_ts,
        } => pb::KeyError {
            conflict: Some(pb::WriteConflict {
                start_ts: start_ts.0,
                conflict_ts: conflict_start_ts.0,
                key,
                primary,
                conflict_commit_ts: conflict_commit_ts.0,
                reason: match reason {
                    ConflictReason::Optimistic => Reason::Optimistic,
                    ConflictReason::RolledBack => Reason::SelfRolledBack,
                    ConflictReason::Pessimistic => Reason::PessimisticRetry,
                    ConflictReason::NotLatest => Reason::RcCheckTs,
                }
                .into(),
            }),
            ..none
        },
        Refusal::AlreadyExists { key, .. } => pb::KeyError {
            already_exist: Some(pb::AlreadyExist { key }),
            ..none
        },
        Refusal::CommitTsExpired {
            start_ts,
            attempted_commit_ts,
            key,
            min_commit_ts,
        } => pb::KeyError {
            commit_ts_expired: Some(pb::CommitTsExpired {
                start_ts: start_ts.0,
                attempted_commit_ts: attempted_commit_ts.0,
                key,
                min_commit_ts: min_commit_ts.0,
            }),
            ..none
        },
        Refusal::TxnNotFound { start_ts, primary } => pb::KeyError {
            txn_not_found: Some(pb::TxnNotFound {
                start_ts: start_ts.0,
                primary_key: primary,
            }),
            ..none
        },
        Refusal::PrimaryMismatch(lock) => pb::KeyError {
            primary_mismatch: Some(pb::PrimaryMismatch {
                lock_info: Some(lock_info(&lock)),
            }),
            ..none
        },
        // The client may restart the transaction.
        Refusal::LockNotFound { .. } | Refusal::PrimaryNotCommitted { .. } => pb::KeyError {
            retryable: text,
            ..none
        },
        Refusal::Prewritten { .. }
        | Refusal::PessimisticLockNotFound { .. }
        | Refusal::Committed { .. }
        | Refusal::BelowSafePoint { .. }
        | Refusal::InvalidCommitTs { .. } => aborted(text),
    }
}

fn deadlocked(deadlock: &Deadlock) -> pb::KeyError {
    // In TiKV's order, the refused wait comes last.
    let (refused, earlier) = deadlock.cycle.split_first().expect("a cycle has waits");
    let entry = |wait: &percolator::WaitFor| WaitForEntry {
        txn: wait.waiter.0,
        wait_for_txn: wait.holder.0,
        key: wait.key.clone(),
        ..WaitForEntry::default()
    };
    pb::KeyError {
        deadlock: Some(pb::Deadlock {
            lock_ts: refused.holder.0,
            lock_key: refused.key.clone(),
            wait_chain: earlier.iter().chain([refused]).map(entry).collect(),
            ..pb::Deadlock::default()
        }),
        ..pb::KeyError::default()
    }
}
