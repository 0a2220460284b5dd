//! Checks the secondary keys of an asynchronous commit.
//!
//! # What it is
//!
//! An asynchronous commit is complete once all keys of the transaction are prewritten; the lock of
//! the primary lists the other keys. A client that meets a lock of the transaction checks all
//! secondaries. If all are locked, the transaction is committed at the highest of their minimum
//! commit timestamps. This goes beyond the Percolator paper; the behaviour is TiKV's.
//!
//! # What it guarantees
//!
//! The answers *committed* and *rolled back* are final. A secondary that is not locked at the time
//! of the check gets a rollback record, so it can't be locked later.
//!
//! # Limits
//!
//! It does not check the primary: send [`crate::CheckStatus`] first.
//!
//! # How it works
//!
//! Below, `l k` is the lock on key `k` and `w k !15` the record of `k` at timestamp 15.
//!
//! ```text
//!   secondaries b c of 10:   l b by 10, l c by 10:           Locked, both
//!                            l b by 10, c committed at 15:   Committed at 15
//!                            l b by 10, nothing on c:        put w c !10 = rollback     RolledBack
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::effects::Draft;
use crate::rollback::{rollback_lock, rollback_unlocked};
use crate::{Effects, Fate, LockInfo, LockKind, MvccReader, Request, Result, Timestamp};

/// State of the secondary keys of an asynchronous commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Secondaries {
    /// The transaction holds locks on all given keys.
    Locked(Vec<LockInfo>),
    /// The transaction is committed on one of the keys, and therefore as a whole.
    Committed(Timestamp),
    /// The transaction was rolled back on one of the keys, and therefore as a whole.
    RolledBack,
}

impl Secondaries {
    /// Returns true if a key was prewritten in two phases. The client has then changed its commit
    /// protocol, and only the primary key decides.
    #[must_use]
    pub fn needs_two_phases(&self) -> bool {
        matches!(self, Self::Locked(locks) if locks.iter().any(|lock| lock.secondaries.is_none()))
    }

    /// Returns the commit timestamp of the transaction, or `None` if it was rolled back. If all
    /// keys are still locked, the result is their highest `min_commit_ts`, but at least
    /// `others`, which is the minimum for the transaction's remaining keys.
    #[must_use]
    pub fn commit_ts(&self, others: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Locked(locks) => {
                let minimums = locks.iter().map(|lock| lock.min_commit_ts);
                Some(minimums.fold(others, Timestamp::max))
            }
            Self::Committed(commit_ts) => Some(*commit_ts),
            Self::RolledBack => None,
        }
    }
}

/// A request for the state of `keys`, which are secondaries of an asynchronous commit. A key that
/// is neither prewritten nor committed is rolled back.
#[derive(Clone, Debug)]
pub struct CheckSecondaries {
    /// The secondary keys to check.
    pub keys: Vec<Bytes>,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
}

impl Request for CheckSecondaries {
    type Reply = Secondaries;
    const NAME: &'static str = "check-secondaries";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        let mut locks = Vec::with_capacity(self.keys.len());
        for key in &self.keys {
            // One key without a lock decides the outcome of the whole transaction.
            let Some(lock) = columns.own_lock(key, self.start_ts)? else {
                let reply = match columns.fate(key, self.start_ts)? {
                    Some(Fate::Committed(commit_ts)) => Secondaries::Committed(commit_ts),
                    Some(Fate::RolledBack) => Secondaries::RolledBack,
                    None => {
                        rollback_unlocked(&mut draft, key, self.start_ts)?;
                        Secondaries::RolledBack
                    }
                };
                return Ok(draft.finish(reply));
            };

            // The key is not prewritten yet. The check does not wait for the prewrite, but rolls
            // the key back.
            if lock.kind == LockKind::Pessimistic {
                rollback_lock(&mut draft, key, &lock)?;
                return Ok(draft.finish(Secondaries::RolledBack));
            }
            locks.push(lock.info(key));
        }
        Ok(draft.finish(Secondaries::Locked(locks)))
    }

    fn highest_ts(&self) -> Timestamp {
        self.start_ts
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}
