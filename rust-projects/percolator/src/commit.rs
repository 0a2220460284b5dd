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
    Effects, Error, Fate, Lock, LockKind, MvccReader, Refusal, Request, Result, Timestamp, Write,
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
        check_order(self.start_ts, self.commit_ts)?;

        let mut draft = Draft::new(columns);
        let mut commit_ts = self.commit_ts;
        let mut reply_ts = self.commit_ts;
        let mut checked_primary = None;
        let keys = LazyCell::new(|| self.keys_to_latch());

        for key in &self.keys {
            // The lock must still be there (Figure 6, `Commit`). Another client may have presumed
            // this one dead and rolled the transaction back, and committing then would break
            // atomicity. A missing lock is accepted only if the key is already committed, which
            // makes retries idempotent.
            let Some(lock) = columns.own_lock(key, self.start_ts)? else {
                reply_ts = earlier_commit_ts(columns, key, self.start_ts)?;
                continue;
            };

            // The transaction can't be committed if its primary was not prewritten.
            let is_primary = lock.primary == *key;
            if is_primary && lock.kind == LockKind::Pessimistic {
                return Err(lock_not_found(key, self.start_ts));
            }

            // All locks of a transaction usually name the same primary, so it is checked only once.
            if !is_primary && checked_primary.as_ref() != Some(&lock.primary) {
                if self.held.contains(&lock.primary) {
                    let primary_ts = check_primary(columns, key, &lock, &keys)?;
                    commit_ts = primary_ts.unwrap_or(self.commit_ts);
                    reply_ts = commit_ts;
                }
                checked_primary = Some(lock.primary.clone());
            }

            commit_lock(&mut draft, key, &lock, commit_ts)?;
        }
        Ok(draft.finish(reply_ts))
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
/// The primary must be committed, or be among the keys of this request, or be prewritten in
/// an asynchronous commit.
fn check_primary(
    columns: MvccReader<'_>,
    key: &Bytes,
    lock: &Lock,
    request_keys: &BTreeSet<Bytes>,
) -> Result<Option<Timestamp>> {
    // An earlier request may have committed the primary at another timestamp without the client
    // getting the reply. All keys must use that timestamp.
    if let Some(Fate::Committed(commit_ts)) = columns.fate(&lock.primary, lock.start_ts)? {
        return Ok(Some(commit_ts));
    }

    // An asynchronous commit needs no commit record on the primary: the locks on all keys are
    // enough.
    let is_prewritten = lock.secondaries.is_some()
        && columns
            .own_lock(&lock.primary, lock.start_ts)?
            .is_some_and(|primary| primary.kind != LockKind::Pessimistic);
    if request_keys.contains(&lock.primary) || is_prewritten {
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

/// Returns the timestamp at which an earlier request committed `key`, on which the transaction has
/// no lock. Refuses the commit if there was no such request.
pub(crate) fn earlier_commit_ts(
    columns: MvccReader<'_>,
    key: &Bytes,
    start_ts: Timestamp,
) -> Result<Timestamp> {
    match columns.fate(key, start_ts)? {
        Some(Fate::Committed(commit_ts)) => Ok(commit_ts),
        Some(Fate::RolledBack) | None => Err(lock_not_found(key, start_ts)),
    }
}

pub(crate) fn lock_not_found(key: &Bytes, start_ts: Timestamp) -> Error {
    let key = key.clone();
    Refusal::LockNotFound { start_ts, key }.into()
}

/// Replaces `lock`, the lock on `key`, by a commit record at `commit_ts`.
pub(crate) fn commit_lock(
    draft: &mut Draft<'_>,
    key: &Bytes,
    lock: &Lock,
    commit_ts: Timestamp,
) -> Result<()> {
    // Both changes go into one atomic batch, which stands in for the paper's Bigtable row
    // transaction. A reader that found neither the lock nor the record would miss the write.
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
    // Readers below `min_commit_ts` may have bypassed this lock (TiKV's extension). A lower commit
    // timestamp could add a version to their snapshots: a non-repeatable read.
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
        let replaced = draft.columns.record(key, commit_ts)?;
        write.overlapped_rollback = replaced.is_some_and(|record| record.rolls_back());
        draft.put_write(key, commit_ts, &write);
    }
    Ok(())
}
