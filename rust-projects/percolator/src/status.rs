//! Checks the state of a transaction at its primary, for a client that met one of its locks.
//!
//! # What it is
//!
//! The clean-up of the Percolator paper (section 2.2). The lock or record of the primary decides.
//! If the client of the transaction seems dead, the transaction is rolled back there. The lock has
//! a time to live, which its owner extends by [`Heartbeat`]. The paper uses tokens in Chubby
//! instead.
//!
//! # What it guarantees
//!
//! The answers *committed* and *rolled back* are final. *Alive* can include the promise that the
//! transaction will not commit at or below the caller's start timestamp, so that a reader need not
//! wait: the check raises the transaction's minimum commit timestamp.
//!
//! # Limits
//!
//! An expired lock does not prove that the client is dead. If the client tries to commit later, it
//! is refused.
//!
//! # How it works
//!
//! Below, `l k` is the lock on key `k` and `w k !15` the record of `k` at timestamp 15.
//!
//! ```text
//!   status of 10 at its primary p, asked by 20 at time t:
//!     lock l p by 10, t within its time to live:   min_commit_ts = 21           -> Alive
//!     lock l p by 10, too old:                     roll back                    -> RolledBack
//!     w p has a record of 10:                                                   -> Committed, RolledBack
//!     nothing: the prewrite may be under way       roll back, if asked to       -> RolledBack, or TxnNotFound
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::commit::lock_not_found;
use crate::effects::Draft;
use crate::rollback::{rollback_lock, rollback_unlocked};
use crate::{
    Effects, Fate, Lock, LockInfo, LockKind, MvccReader, Refusal, Request, Result, Timestamp,
};

/// A request for the state of a transaction. If the lock of the primary has expired, the request
/// rolls the transaction back, except in an asynchronous commit.
///
/// Refused with [`Refusal::TxnNotFound`] or [`Refusal::PrimaryMismatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckStatus {
    /// The primary key named by the lock that the caller met.
    pub primary: Bytes,
    /// Start timestamp of the transaction to check.
    pub start_ts: Timestamp,
    /// Start timestamp of the caller. A live transaction must not commit at or below it.
    /// [`Timestamp::ZERO`] allows any commit timestamp. A reader of the latest version passes
    /// [`Timestamp::MAX`].
    pub caller_start_ts: Timestamp,
    /// Current time, from the oracle.
    pub now: Timestamp,
    /// True to roll the transaction back if its primary has neither a lock nor a record; false to
    /// refuse the request in this case.
    pub rollback_if_unknown: bool,
    /// True if the lock that the caller met is pessimistic. Such a transaction may be running
    /// without a lock on its primary.
    pub about_pessimistic_lock: bool,
    /// True to treat an asynchronous commit as a two-phase commit.
    pub force_two_phases: bool,
}

/// State of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnStatus {
    /// The primary is locked. The lock has not expired, or belongs to an asynchronous commit, whose
    /// outcome depends on the secondaries.
    Alive {
        /// The current lock of the primary.
        lock: LockInfo,
        /// True if the transaction will not commit at or below the caller's start timestamp.
        pushed: bool,
    },
    /// Committed at this timestamp.
    Committed(Timestamp),
    /// Rolled back, for this reason.
    RolledBack(RollbackCause),
    /// The primary's pessimistic lock had expired and was removed. The transaction is undecided and
    /// may continue.
    PessimisticLockDropped,
    /// The primary has neither a lock nor a record, and nothing was changed. The caller may remove
    /// the pessimistic lock that it met.
    Unknown,
}

/// Reasons why a transaction is rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollbackCause {
    /// The transaction was already rolled back before this check.
    Before,
    /// The transaction's lock had expired, so this check rolled the transaction back.
    Expired,
    /// The primary was never locked. This check made sure that it can't be locked later.
    Unknown,
}

impl Request for CheckStatus {
    type Reply = TxnStatus;
    const NAME: &'static str = "check-status";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        let status = match columns.own_lock(&self.primary, self.start_ts)? {
            Some(lock) => check_locked(&mut draft, self, lock)?,
            None => check_unlocked(&mut draft, self)?,
        };
        Ok(draft.finish(status))
    }

    fn highest_ts(&self) -> Timestamp {
        // The maximum stands for a read of the latest version, or for a forced rollback.
        [self.caller_start_ts, self.now]
            .into_iter()
            .filter(|&ts| ts != Timestamp::MAX)
            .fold(self.start_ts, Timestamp::max)
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        BTreeSet::from([self.primary.clone()])
    }
}

/// Returns the state of a transaction that has no lock on its primary.
fn check_unlocked(draft: &mut Draft<'_>, request: &CheckStatus) -> Result<TxnStatus> {
    let key = &request.primary;
    let status = match draft.columns.fate(key, request.start_ts)? {
        Some(Fate::Committed(commit_ts)) => TxnStatus::Committed(commit_ts),
        Some(Fate::RolledBack) => TxnStatus::RolledBack(RollbackCause::Before),
        None if !request.rollback_if_unknown => {
            return Err(Refusal::TxnNotFound {
                start_ts: request.start_ts,
                primary: key.clone(),
            }
            .into());
        }
        // Do not roll back: the transaction may be alive and may not have locked its
        // primary yet.
        None if request.about_pessimistic_lock => TxnStatus::Unknown,
        None => {
            rollback_unlocked(draft, key, request.start_ts)?;
            TxnStatus::RolledBack(RollbackCause::Unknown)
        }
    };
    Ok(status)
}

/// Returns the state of a transaction that holds `lock` on its primary. Removes an expired lock.
fn check_locked(draft: &mut Draft<'_>, request: &CheckStatus, mut lock: Lock) -> Result<TxnStatus> {
    let key = &request.primary;
    if lock.primary != *key {
        return Err(Refusal::PrimaryMismatch(Box::new(lock.info(key))).into());
    }

    // The secondaries, not this lock, decide whether an asynchronous commit is complete.
    if lock.secondaries.is_some() && !request.force_two_phases {
        let lock = lock.info_with_secondaries(key);
        return Ok(TxnStatus::Alive {
            lock,
            pushed: false,
        });
    }

    // Without a TTL, a crashed client would block its keys forever. Expiry is safe even if the
    // owner is merely slow: its commit needs this same primary lock, so at most one of commit and
    // rollback succeeds (section 2.2).
    if lock.is_expired(request.now) {
        if lock.kind == LockKind::Pessimistic && request.about_pessimistic_lock {
            draft.delete_lock(key);
            return Ok(TxnStatus::PessimisticLockDropped);
        }
        rollback_lock(draft, key, &lock)?;
        return Ok(TxnStatus::RolledBack(RollbackCause::Expired));
    }

    let pushed = push_min_commit_ts(draft, request, &mut lock);
    let lock = lock.info_with_secondaries(key);
    Ok(TxnStatus::Alive { lock, pushed })
}

/// Raises the minimum commit timestamp above the caller's start timestamp. Returns true if a reader
/// with this start timestamp may ignore the lock.
fn push_min_commit_ts(draft: &mut Draft<'_>, request: &CheckStatus, lock: &mut Lock) -> bool {
    let caller_ts = request.caller_start_ts;
    if caller_ts == Timestamp::MAX {
        return true;
    }
    // If the client set no minimum commit timestamp, do not set one here: the client does not
    // expect that its commit is refused for this reason.
    if caller_ts == Timestamp::ZERO || lock.min_commit_ts == Timestamp::ZERO {
        return false;
    }

    if lock.min_commit_ts <= caller_ts {
        // Raise the minimum to the current time, so that the next readers need not raise it again.
        lock.min_commit_ts = caller_ts.next().max(request.now);
        draft.put_lock(&request.primary, lock);
    }
    true
}

/// A request to extend the lifetime of a transaction's lock on its primary. The reply is the
/// resulting lifetime in milliseconds. Refused with [`Refusal::LockNotFound`] if the transaction
/// does not hold this lock.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// Primary key of the transaction.
    pub primary: Bytes,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// Lifetime requested, counted from the transaction's start, in milliseconds.
    pub ttl_ms: u64,
}

impl Request for Heartbeat {
    type Reply = u64;
    const NAME: &'static str = "heartbeat";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        let Some(mut lock) = columns.own_lock(&self.primary, self.start_ts)? else {
            return Err(lock_not_found(&self.primary, self.start_ts));
        };

        if lock.ttl_ms < self.ttl_ms {
            lock.ttl_ms = self.ttl_ms;
            draft.put_lock(&self.primary, &lock);
        }
        Ok(draft.finish(lock.ttl_ms))
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        BTreeSet::from([self.primary.clone()])
    }
}
