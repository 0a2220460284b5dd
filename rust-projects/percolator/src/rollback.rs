//! Rolls a transaction back permanently.
//!
//! # What it is
//!
//! A rollback removes the lock and the value, and writes a record at the transaction's start
//! timestamp. The Percolator paper only removes the lock (section 2.2); a delayed prewrite could
//! then lock the key again (bug class P1 in `docs/internals/bug-classes.md`).
//!
//! # What it guarantees
//!
//! After a rollback, the transaction can't prewrite or commit the key any more. A repeated rollback
//! changes nothing. A committed transaction is not rolled back. If another transaction committed at
//! exactly this timestamp, its record stays and gets a flag for the rollback (bug class P2).
//!
//! # Limits
//!
//! Not every rollback record is kept. The record is *unprotected* if the rollback removed an
//! optimistic lock from a secondary key. In this case, any later record of the key is enough to
//! refuse a delayed copy of the prewrite. The next rollback of the key replaces an unprotected
//! record, so that records do not pile up on a busy key.
//!
//! # How it works
//!
//! Below, `l k` is the lock on key `k`, `w k !15` the record of `k` at timestamp 15, and `d k !10`
//! the value of `k` that transaction 10 wrote.
//!
//! ```text
//!   roll back k for 10:   lock l k by 10:        delete it, and d k !10;  put w k !10 = rollback
//!                         w k !15 = put, by 10:  Committed
//!                         nothing of 10:         put w k !10 = rollback, protected
//!                         w k !10 = put, by 7:   put w k !10 = put, by 7, overlapped rollback
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::effects::Draft;
use crate::{
    Effects, Fate, Lock, LockKind, MvccReader, Refusal, Request, Result, Timestamp, Write,
    WriteKind,
};

/// A request to roll back `keys`. Refused with [`Refusal::Committed`] if the transaction is
/// committed on one of the keys or on their primary.
#[derive(Clone, Debug)]
pub struct Rollback {
    /// The keys to roll back.
    pub keys: Vec<Bytes>,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
}

impl Request for Rollback {
    type Reply = ();
    const NAME: &'static str = "rollback";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        check_primaries(columns, &self.keys, self.start_ts)?;
        let mut draft = Draft::new(columns);
        for key in &self.keys {
            rollback_key(&mut draft, key, self.start_ts)?;
        }
        Ok(draft.finish(()))
    }

    fn highest_ts(&self) -> Timestamp {
        self.start_ts
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}

/// Refuses a rollback of `keys` if one of them is prewritten and its primary is committed in this
/// store.
pub(crate) fn check_primaries(
    columns: MvccReader<'_>,
    keys: &[Bytes],
    start_ts: Timestamp,
) -> Result<()> {
    let mut checked = BTreeSet::new();
    for key in keys {
        let Some(lock) = columns.own_lock(key, start_ts)? else {
            continue;
        };
        if lock.kind == LockKind::Pessimistic || lock.primary == *key {
            continue;
        }

        let is_unchecked = checked.insert(lock.primary.clone());
        if is_unchecked
            && let Some(Fate::Committed(commit_ts)) = columns.fate(&lock.primary, start_ts)?
        {
            let key = lock.primary;
            return Err(Refusal::Committed {
                start_ts,
                commit_ts,
                key,
            }
            .into());
        }
    }
    Ok(())
}

/// Rolls back the transaction that started at `start_ts` on one key.
pub(crate) fn rollback_key(draft: &mut Draft<'_>, key: &Bytes, start_ts: Timestamp) -> Result<()> {
    if let Some(lock) = draft.columns.own_lock(key, start_ts)? {
        return rollback_lock(draft, key, &lock);
    }

    match draft.columns.fate(key, start_ts)? {
        Some(Fate::RolledBack) => Ok(()),
        // Commit and rollback race for the same lock (section 2.2), and the commit has won. It is
        // final, because readers may have seen the value.
        Some(Fate::Committed(commit_ts)) => Err(Refusal::Committed {
            start_ts,
            commit_ts,
            key: key.clone(),
        }
        .into()),
        // There is nothing to undo, but the prewrite may still be in flight. Without a rollback
        // record it would succeed, and a transaction reported as aborted could still commit.
        None => rollback_unlocked(draft, key, start_ts),
    }
}

/// Removes `lock`, the lock on `key`, with its value, and writes a rollback record.
pub(crate) fn rollback_lock(draft: &mut Draft<'_>, key: &Bytes, lock: &Lock) -> Result<()> {
    if lock.kind == LockKind::Put && lock.short_value.is_none() {
        draft.delete_value(key, lock.start_ts);
    }
    draft.delete_lock(key);

    let is_pessimistic = lock.for_update_ts > Timestamp::ZERO;
    let protected = is_pessimistic || lock.primary == *key;
    record_rollback(draft, key, lock.start_ts, protected)
}

/// Rolls back a key that has neither a lock nor a record of the transaction. The new record is
/// protected, because the prewrite may still arrive.
pub(crate) fn rollback_unlocked(
    draft: &mut Draft<'_>,
    key: &Bytes,
    start_ts: Timestamp,
) -> Result<()> {
    let protected = true;
    record_rollback(draft, key, start_ts, protected)
}

/// Records on `key` that the transaction with this start timestamp was rolled back. If `protected`
/// is true, the record stays until garbage collection.
fn record_rollback(
    draft: &mut Draft<'_>,
    key: &Bytes,
    start_ts: Timestamp,
    protected: bool,
) -> Result<()> {
    let previous = draft.columns.records(key, start_ts).next().transpose()?;
    if let Some((commit_ts, write)) = previous {
        // Another transaction committed at exactly this timestamp, so both share one record.
        if commit_ts == start_ts && write.kind != WriteKind::Rollback {
            let shared = Write {
                overlapped_rollback: true,
                ..write
            };
            draft.put_write(key, commit_ts, &shared);
            return Ok(());
        }

        // The new record also refuses the delayed prewrites of an older transaction.
        if write.kind == WriteKind::Rollback && !write.protected {
            draft.delete_write(key, commit_ts);
        }
    }

    draft.put_write(key, start_ts, &Write::rollback(start_ts, protected));
    Ok(())
}
