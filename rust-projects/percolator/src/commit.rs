//! The second phase of a commit: replaces locks by write records.
//!
//! # What it is
//!
//! `Commit` of the Percolator paper (section 2.2, Figure 6). The client commits the primary first,
//! alone or together with other keys. The transaction is committed once the primary's record is
//! written; the other keys may follow at any time.
//!
//! # What it guarantees
//!
//! All keys of the request are committed, or none. A repeated request changes nothing. No key is
//! committed below the minimum commit timestamp that was promised to a reader. If the record of
//! another transaction's rollback has the same timestamp, the new record includes that rollback
//! (bug class P2).
//!
//! # Limits
//!
//! It does not check a primary that another store holds: before a caller commits a secondary here,
//! it must know that the primary is committed at this timestamp. It also does not check the primary
//! for clients that resolve locks, because they have already checked it.
//!
//! # How it works
//!
//! Below, `l k` is the lock on key `k` and `w k !15` the record of `k` at timestamp 15.
//!
//! ```text
//!   commit k by 10 at 15:   lock l k by 10:   delete it, put w k !15 = put, by 10
//!                           no such lock:     w k has a record of 10?  committed: done before    rolled back, or none: LockNotFound
//!                           primary p of that lock here, and no w p by 10:                       PrimaryNotCommitted
//! ```

use std::cell::LazyCell;
use std::collections::BTreeSet;

use bytes::Bytes;
use storage::KeyRange;

use crate::effects::Draft;
use crate::{
    Effects, Fate, Lock, LockKind, MvccReader, Refusal, Request, Result, Timestamp, Write,
};

/// A request to commit `keys`. The reply is the commit timestamp. It differs from `commit_ts` only
/// if an earlier request already committed the transaction. If the key range `held` contains the
/// primary, the primary must be among `keys` or already committed.
///
/// Refused with [`Refusal::InvalidCommitTs`], [`Refusal::CommitTsExpired`],
/// [`Refusal::LockNotFound`] or [`Refusal::PrimaryNotCommitted`].
#[derive(Clone, Debug)]
pub struct Commit {
    /// The keys to commit.
    pub keys: Vec<Bytes>,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// Commit timestamp of the transaction.
    pub commit_ts: Timestamp,
    /// Key range of this store. If it contains the primary, the request also checks the primary's
    /// state.
    pub held: KeyRange,
}

impl Request for Commit {
    type Reply = Timestamp;
    const NAME: &'static str = "commit";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let (start_ts, commit_ts) = (self.start_ts, self.commit_ts);
        check_order(start_ts, commit_ts)?;
        let mut draft = Draft::new(columns);
        let (mut at, mut committed_at) = (commit_ts, commit_ts);
        // The primary named by the previous lock. All locks of a transaction usually name the same
        // primary, so it is checked only once.
        let mut primary = None;
        let keys = LazyCell::new(|| self.keys_to_latch());
        for key in &self.keys {
            let lock = columns.lock(key)?;
            if let Some(lock) = lock.as_ref().filter(|lock| lock.start_ts == start_ts) {
                if lock.primary == *key && lock.kind == LockKind::Pessimistic {
                    // The primary was not prewritten, so the transaction can't be committed.
                    return Err(Refusal::LockNotFound {
                        start_ts,
                        key: key.clone(),
                    }
                    .into());
                }
                if primary.as_ref() != Some(&lock.primary) && lock.primary != *key {
                    if self.held.contains(&lock.primary) {
                        let is_with_them = keys.contains(&lock.primary);
                        at = as_primary(columns, key, lock, is_with_them)?.unwrap_or(commit_ts);
                        committed_at = at;
                    }
                    primary = Some(lock.primary.clone());
                }
            }
            if let Some(earlier) = commit_found(&mut draft, key, lock, start_ts, at)? {
                committed_at = earlier;
            }
        }
        Ok(draft.finish(committed_at))
    }

    fn highest_ts(&self) -> Timestamp {
        self.commit_ts
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}

/// Refuses a commit at or before the start of the transaction. Such a commit would change what
/// earlier snapshots contain.
fn check_order(start_ts: Timestamp, commit_ts: Timestamp) -> Result<()> {
    if commit_ts <= start_ts {
        return Err(Refusal::InvalidCommitTs {
            start_ts,
            commit_ts,
        }
        .into());
    }
    Ok(())
}

/// Checks that `key` may be committed, and returns the primary's commit timestamp if it has one.
/// The primary must be committed, or be part of this request (`is_with_them`), or be prewritten in
/// an asynchronous commit.
fn as_primary(
    columns: MvccReader<'_>,
    key: &Bytes,
    lock: &Lock,
    is_with_them: bool,
) -> Result<Option<Timestamp>> {
    // An earlier request may have committed the primary at another timestamp without the client
    // getting the reply. All keys must use that timestamp.
    if let Some(Fate::Committed(at)) = columns.fate(&lock.primary, lock.start_ts)? {
        return Ok(Some(at));
    }
    // An asynchronous commit needs no commit record on the primary: the locks on all keys are
    // enough.
    let is_prewritten = lock.secondaries.is_some()
        && columns.lock(&lock.primary)?.is_some_and(|primary| {
            primary.start_ts == lock.start_ts && primary.kind != LockKind::Pessimistic
        });
    if is_with_them || is_prewritten {
        Ok(None)
    } else {
        Err(Refusal::PrimaryNotCommitted {
            start_ts: lock.start_ts,
            primary: lock.primary.clone(),
            key: key.clone(),
        }
        .into())
    }
}

/// Commits `key` at `commit_ts`. If an earlier request has already committed the key, returns the
/// timestamp of that commit, otherwise `None`.
pub(crate) fn commit_key(
    draft: &mut Draft<'_>,
    key: &Bytes,
    start_ts: Timestamp,
    commit_ts: Timestamp,
) -> Result<Option<Timestamp>> {
    let lock = draft.columns.lock(key)?;
    commit_found(draft, key, lock, start_ts, commit_ts)
}

/// Commits `key`, on which the caller found `lock`, at `commit_ts`. If an earlier request has
/// already committed the key, returns the timestamp of that commit, otherwise `None`.
fn commit_found(
    draft: &mut Draft<'_>,
    key: &Bytes,
    lock: Option<Lock>,
    start_ts: Timestamp,
    commit_ts: Timestamp,
) -> Result<Option<Timestamp>> {
    match lock {
        Some(lock) if lock.start_ts == start_ts => {
            commit_lock(draft, key, &lock, commit_ts).map(|()| None)
        }
        _ => match draft.columns.fate(key, start_ts)? {
            Some(Fate::Committed(earlier)) => Ok(Some(earlier)),
            Some(Fate::RolledBack) | None => Err(Refusal::LockNotFound {
                start_ts,
                key: key.clone(),
            }
            .into()),
        },
    }
}

/// Replaces `lock`, the lock on `key`, by a commit record at `commit_ts`.
pub(crate) fn commit_lock(
    draft: &mut Draft<'_>,
    key: &Bytes,
    lock: &Lock,
    commit_ts: Timestamp,
) -> Result<()> {
    record_commit(draft, key, lock, commit_ts)?;
    draft.delete_lock(key);
    Ok(())
}

/// Writes the commit record for `lock` at `commit_ts`.
pub(crate) fn record_commit(
    draft: &mut Draft<'_>,
    key: &Bytes,
    lock: &Lock,
    commit_ts: Timestamp,
) -> Result<()> {
    if commit_ts < lock.min_commit_ts {
        return Err(Refusal::CommitTsExpired {
            start_ts: lock.start_ts,
            attempted_commit_ts: commit_ts,
            key: key.clone(),
            min_commit_ts: lock.min_commit_ts,
        }
        .into());
    }
    check_order(lock.start_ts, commit_ts)?;
    // Write no record for a pessimistic lock: its key was not prewritten, so the transaction does
    // not change the key.
    if let Some(kind) = lock.kind.write_kind() {
        let mut write = Write::new(kind, lock.start_ts, lock.short_value.clone());
        let there = draft.columns.record(key, commit_ts)?;
        write.overlapped_rollback = there.is_some_and(|there| there.rolls_back());
        draft.put_write(key, commit_ts, &write);
    }
    Ok(())
}
