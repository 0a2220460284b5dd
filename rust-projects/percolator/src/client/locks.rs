//! Resolves locks of other transactions.

use bytes::Bytes;

use super::{Backoff, Client, ClientError, Store};
use crate::{
    CheckSecondaries, CheckStatus, Error, LockInfo, LockKind, Refusal, Release, Resolve, Timestamp,
    TxnStatus,
};

/// The result of resolving a lock that a request met.
enum Settled {
    /// The lock is removed.
    Gone,
    /// The lock stays, but its transaction will commit above the caller's start timestamp, so the
    /// caller may ignore it.
    MayPass,
    /// The lock's transaction is alive: wait.
    Wait,
}

/// The outcome of an asynchronous commit, according to its keys.
pub(super) enum Conclusion {
    /// All keys are locked or committed.
    Committed(Timestamp),
    RolledBack,
    /// The transaction has changed to two phases, so only its primary key decides.
    TwoPhases,
}

impl<S: Store> Client<S> {
    /// Resolves `locks`, and backs off if one of them still blocks the caller. Returns the
    /// transactions whose locks the caller may ignore. Readers pass their own `start_ts`.
    /// Writers can't ignore locks, and pass [`Timestamp::ZERO`].
    pub(super) fn pass(
        &self,
        locks: &[LockInfo],
        start_ts: Timestamp,
        backoff: &mut Backoff<'_, S>,
    ) -> Result<Vec<Timestamp>, ClientError> {
        let mut passed = Vec::new();
        let mut in_the_way = None;
        for lock in locks {
            match self.settle(lock, start_ts)? {
                Settled::Gone => {}
                Settled::MayPass => passed.push(lock.start_ts),
                Settled::Wait => in_the_way = Some(lock),
            }
        }
        match in_the_way {
            Some(lock) if !backoff.wait() => Err(ClientError::StaysLocked(Box::new(lock.clone()))),
            _ => Ok(passed),
        }
    }

    /// Asks the lock's primary for the state of its transaction and resolves the lock if the
    /// transaction has ended (Percolator paper, section 2.2). `start_ts` is the caller's start
    /// timestamp, or [`Timestamp::ZERO`] if the caller is a writer.
    fn settle(&self, lock: &LockInfo, start_ts: Timestamp) -> Result<Settled, ClientError> {
        let now = self.timestamp()?;
        let question = CheckStatus {
            primary: lock.primary.clone(),
            start_ts: lock.start_ts,
            caller_start_ts: start_ts,
            now,
            rollback_if_unknown: lock.is_expired(now),
            about_pessimistic_lock: lock.kind == LockKind::Pessimistic,
            force_two_phases: false,
        };
        let commit_ts = match self.status(question) {
            Ok(TxnStatus::Committed(commit_ts)) => Some(commit_ts),
            Ok(TxnStatus::RolledBack(_)) => None,
            Ok(TxnStatus::Alive { pushed: true, .. }) if start_ts > Timestamp::ZERO => {
                return Ok(Settled::MayPass);
            }
            // The primary is not locked and the transaction has not committed, so this pessimistic
            // lock can be removed.
            Ok(TxnStatus::PessimisticLockDropped | TxnStatus::Unknown) => {
                self.send_with_retries(&Release {
                    keys: vec![lock.key.clone()],
                    start_ts: lock.start_ts,
                    for_update_ts: lock.for_update_ts,
                })?;
                return Ok(Settled::Gone);
            }
            Ok(TxnStatus::Alive { .. })
            | Err(ClientError::Store(Error::Refused(Refusal::TxnNotFound { .. }))) => {
                return Ok(Settled::Wait);
            }
            Err(error) => return Err(error),
        };
        self.send_with_retries(&Resolve {
            keys: vec![lock.key.clone()],
            start_ts: lock.start_ts,
            commit_ts,
        })?;
        Ok(Settled::Gone)
    }

    /// Returns the state of a transaction. Decides an expired asynchronous commit first.
    fn status(&self, mut question: CheckStatus) -> Result<TxnStatus, ClientError> {
        let primary = match self.send_with_retries(&question)? {
            TxnStatus::Alive { lock, .. }
                if lock.secondaries.is_some() && lock.is_expired(question.now) =>
            {
                lock
            }
            status => return Ok(status),
        };
        let secondaries = primary.secondaries.unwrap_or_default();
        let resolve = |commit_ts| {
            self.send_with_retries(&Resolve {
                keys: vec![primary.key.clone()],
                start_ts: primary.start_ts,
                commit_ts,
            })
        };
        match self.conclude(&secondaries, primary.start_ts)? {
            Conclusion::Committed(commit_ts) => {
                resolve(Some(commit_ts.max(primary.min_commit_ts)))?;
            }
            Conclusion::RolledBack => resolve(None)?,
            Conclusion::TwoPhases => question.force_two_phases = true,
        }
        // Ask again, because a client that has changed to two phases may have committed the primary
        // at another timestamp in the meantime.
        self.send_with_retries(&question)
    }

    /// Decides the outcome of an asynchronous commit from the state of `keys`. If one of them is
    /// not prewritten, the check rolls the transaction back.
    pub(super) fn conclude(
        &self,
        keys: &[Bytes],
        start_ts: Timestamp,
    ) -> Result<Conclusion, ClientError> {
        let mut highest = start_ts.next();
        for keys in keys.chunks(self.config.keys_per_request.max(1)) {
            let keys = keys.to_vec();
            let said = self.send_with_retries(&CheckSecondaries { keys, start_ts })?;
            if said.needs_two_phases() {
                return Ok(Conclusion::TwoPhases);
            }
            let Some(commit_ts) = said.commit_ts(highest) else {
                return Ok(Conclusion::RolledBack);
            };
            highest = commit_ts;
        }
        Ok(Conclusion::Committed(highest))
    }
}
