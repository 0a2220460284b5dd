//! Resolves locks of other transactions.

use bytes::Bytes;

use super::{Backoff, Client, ClientError, Store};
use crate::{
    CheckSecondaries, CheckStatus, Error, LockInfo, LockKind, Refusal, Release, Resolve, Timestamp,
    TxnStatus,
};

/// The result of resolving a lock that a request met.
enum LockResolution {
    /// The lock is removed.
    Removed,
    /// The lock stays, but its transaction will commit above the caller's start timestamp, so the
    /// caller may ignore it.
    Bypass,
    /// The lock's transaction is alive: wait.
    Wait,
}

/// The outcome of an asynchronous commit, according to its keys.
pub(super) enum AsyncOutcome {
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
    pub(super) fn resolve_locks(
        &self,
        locks: &[LockInfo],
        start_ts: Timestamp,
        backoff: &mut Backoff<'_, S>,
    ) -> Result<Vec<Timestamp>, ClientError> {
        let mut bypassed = Vec::new();
        let mut blocking = None;
        for lock in locks {
            match self.resolve_lock(lock, start_ts)? {
                LockResolution::Removed => {}
                LockResolution::Bypass => bypassed.push(lock.start_ts),
                LockResolution::Wait => blocking = Some(lock),
            }
        }

        if let Some(lock) = blocking {
            let may_retry = backoff.wait();
            if !may_retry {
                return Err(ClientError::StaysLocked(Box::new(lock.clone())));
            }
        }
        Ok(bypassed)
    }

    /// Asks the lock's primary for the state of its transaction and resolves the lock if the
    /// transaction has ended (Percolator paper, section 2.2). `start_ts` is the caller's start
    /// timestamp, or [`Timestamp::ZERO`] if the caller is a writer.
    fn resolve_lock(
        &self,
        lock: &LockInfo,
        start_ts: Timestamp,
    ) -> Result<LockResolution, ClientError> {
        // Even an expired lock cannot simply be removed: its owner may have crashed after the
        // commit point, and part of a committed transaction would be lost.
        let now = self.timestamp()?;
        let request = CheckStatus {
            primary: lock.primary.clone(),
            start_ts: lock.start_ts,
            caller_start_ts: start_ts,
            now,
            rollback_if_unknown: lock.is_expired(now),
            about_pessimistic_lock: lock.kind == LockKind::Pessimistic,
            force_two_phases: false,
        };

        let commit_ts = match self.status(request) {
            Ok(TxnStatus::Committed(commit_ts)) => Some(commit_ts),
            Ok(TxnStatus::RolledBack(_)) => None,
            Ok(TxnStatus::Alive { pushed: true, .. }) if start_ts > Timestamp::ZERO => {
                return Ok(LockResolution::Bypass);
            }
            // The primary is not locked and the transaction has not committed, so this pessimistic
            // lock can be removed.
            Ok(TxnStatus::PessimisticLockDropped | TxnStatus::Unknown) => {
                self.send_with_retries(&Release {
                    keys: vec![lock.key.clone()],
                    start_ts: lock.start_ts,
                    for_update_ts: lock.for_update_ts,
                })?;
                return Ok(LockResolution::Removed);
            }
            Ok(TxnStatus::Alive { .. })
            | Err(ClientError::Store(Error::Refused(Refusal::TxnNotFound { .. }))) => {
                return Ok(LockResolution::Wait);
            }
            Err(error) => return Err(error),
        };

        // The transaction has ended, so roll the key forward or back to match its primary. Rolling
        // forward uses the primary's commit timestamp, so that a snapshot contains all of the
        // transaction's writes or none.
        self.send_with_retries(&Resolve {
            keys: vec![lock.key.clone()],
            start_ts: lock.start_ts,
            commit_ts,
        })?;
        Ok(LockResolution::Removed)
    }

    /// Returns the state of a transaction. Decides an expired asynchronous commit first.
    fn status(&self, mut request: CheckStatus) -> Result<TxnStatus, ClientError> {
        let primary = match self.send_with_retries(&request)? {
            TxnStatus::Alive { lock, .. }
                if lock.secondaries.is_some() && lock.is_expired(request.now) =>
            {
                lock
            }
            status => return Ok(status),
        };

        // The secondaries decide the outcome. Record it on the primary.
        let secondaries = primary.secondaries.unwrap_or_default();
        let resolve = |commit_ts| {
            self.send_with_retries(&Resolve {
                keys: vec![primary.key.clone()],
                start_ts: primary.start_ts,
                commit_ts,
            })
        };
        match self.check_secondaries(&secondaries, primary.start_ts)? {
            AsyncOutcome::Committed(commit_ts) => {
                resolve(Some(commit_ts.max(primary.min_commit_ts)))?;
            }
            AsyncOutcome::RolledBack => resolve(None)?,
            AsyncOutcome::TwoPhases => request.force_two_phases = true,
        }

        // Ask again, because a client that has changed to two phases may have committed the primary
        // at another timestamp in the meantime.
        self.send_with_retries(&request)
    }

    /// Decides the outcome of an asynchronous commit from the state of `keys`. If one of them is
    /// not prewritten, the check rolls the transaction back.
    pub(super) fn check_secondaries(
        &self,
        keys: &[Bytes],
        start_ts: Timestamp,
    ) -> Result<AsyncOutcome, ClientError> {
        let mut highest = start_ts.next();
        for keys in keys.chunks(self.config.keys_per_request.max(1)) {
            let keys = keys.to_vec();
            let reply = self.send_with_retries(&CheckSecondaries { keys, start_ts })?;
            if reply.needs_two_phases() {
                return Ok(AsyncOutcome::TwoPhases);
            }
            let Some(commit_ts) = reply.commit_ts(highest) else {
                return Ok(AsyncOutcome::RolledBack);
            };
            highest = commit_ts;
        }
        Ok(AsyncOutcome::Committed(highest))
    }
}
