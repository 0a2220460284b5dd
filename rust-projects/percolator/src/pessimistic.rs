//! Pessimistic locks, which a transaction takes before it commits.
//!
//! # What it is
//!
//! A pessimistic transaction locks keys while it runs, so that it waits for other transactions
//! instead of failing at commit. This goes beyond the Percolator paper; the behaviour is TiKV's.
//! Each lock has a *for-update timestamp*: the transaction has seen all changes of the key up to
//! this timestamp.
//!
//! # What it guarantees
//!
//! While a transaction holds the lock, the key has no commits above the for-update timestamp,
//! except those that [`Acquire::accepts_up_to`] allows. All keys of a request are locked, or none.
//! A repeated request changes nothing. A request that arrives after the transaction was committed
//! or rolled back on the key is refused.
//!
//! # Limits
//!
//! [`Release`] leaves no record of a removed lock. A delayed copy of the lock request therefore
//! locks the key again, until the lock expires or the transaction commits. These locks don't block
//! readers, because they announce no change.
//!
//! # How it works
//!
//! Below, `l k` is the lock on key `k` and `w k !15` the record of `k` at timestamp 15.
//!
//! ```text
//!   lock k by 10, for update at 20:   lock l k ?   by another: Locked      by 10, pessimistic: for update at 20 at least
//!                                     newest w k ? above 20: WriteConflict, the client retries with a later timestamp
//!                                                  up to 20: put l k = pessimistic by 10;   reply: the value at 20
//!   prewrite k by 10, k is held:      l k = put by 10, in its place
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::effects::Draft;
use crate::read::ValueOrLock;
use crate::request::Announced;
use crate::{
    ConcurrencyManager, ConflictReason, Effects, Fate, Lock, LockKind, MvccReader, Refusal,
    Request, Result, Ticket, Timestamp,
};

/// A request for pessimistic locks. The reply has the values of the keys, in the order of `keys`.
///
/// Can fail with [`Refusal::Locked`], which lists all conflicting locks.
/// [`Refusal::WriteConflict`], [`Refusal::AlreadyExists`], [`Refusal::Prewritten`] and
/// [`Refusal::Committed`] name only the first affected key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquire {
    /// The keys to lock, each once.
    pub keys: Vec<Bytes>,
    /// True to refuse the request if one of the keys exists.
    pub must_be_new: bool,
    /// True to lock only the keys that exist.
    pub only_if_exists: bool,
    /// The transaction's primary: the first key that it locks.
    pub primary: Bytes,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// Timestamp up to which the transaction has seen all changes of the keys; not below
    /// `start_ts`.
    pub for_update_ts: Timestamp,
    /// Commits up to this timestamp are not conflicts, even above `for_update_ts`. Set it only if
    /// the transaction uses the values in the reply, and commits above this timestamp.
    /// Otherwise it is [`Timestamp::ZERO`].
    pub accepts_up_to: Timestamp,
    /// Lifetime of the locks, counted from the transaction's start, in milliseconds.
    pub ttl_ms: u64,
    /// Lower limit for the transaction's commit timestamp.
    pub min_commit_ts: Timestamp,
}

impl Request for Acquire {
    type Reply = Vec<Option<Bytes>>;
    const NAME: &'static str = "acquire";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        let mut values = Vec::with_capacity(self.keys.len());
        let mut locks = Vec::new();
        for key in &self.keys {
            match acquire_key(&mut draft, self, key)? {
                Ok(value) => values.push(value),
                Err(lock) => locks.push(lock),
            }
        }

        if locks.is_empty() {
            Ok(draft.finish(values))
        } else {
            Err(Refusal::Locked(locks).into())
        }
    }

    fn locks_for(&self) -> Option<Timestamp> {
        Some(self.start_ts)
    }

    fn highest_ts(&self) -> Timestamp {
        self.start_ts
            .max(self.for_update_ts)
            .max(self.min_commit_ts)
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }

    fn announce(&mut self, _: Ticket, in_flight: &mut ConcurrencyManager) -> Announced {
        // The request reads up to this timestamp. If its locks expire, other transactions must
        // still commit above it.
        in_flight.update_max_ts(self.for_update_ts.max(self.accepts_up_to));
        Ok(())
    }
}

/// Locks one key. Returns its value, or the lock of another transaction that is in the way.
fn acquire_key(draft: &mut Draft<'_>, request: &Acquire, key: &Bytes) -> Result<ValueOrLock> {
    let columns = draft.columns;
    let held = columns.lock(key)?;
    match &held {
        Some(lock) if lock.start_ts != request.start_ts => return Ok(Err(lock.info(key))),
        Some(lock) if lock.kind != LockKind::Pessimistic => {
            return Err(Refusal::Prewritten {
                start_ts: request.start_ts,
                key: key.clone(),
            }
            .into());
        }
        Some(_) => {}
        None => check_unchanged(columns, request, key)?,
    }

    // The key has no commit that conflicts with the lock: this was checked above, or when the
    // transaction got its lock.
    let visible = columns.visible(key, Timestamp::MAX)?;
    if request.must_be_new
        && held.is_none()
        && let Some((_, existing)) = &visible
    {
        return Err(Refusal::AlreadyExists {
            key: key.clone(),
            existing_start_ts: existing.start_ts,
        }
        .into());
    }

    if visible.is_some() || !request.only_if_exists {
        write_lock(draft, request, key, held);
    }
    let value = visible.map(|(_, write)| columns.value_of(key, &write));
    value.transpose().map(Ok)
}

/// Refuses the request if its transaction has already ended on `key`, or if the key has a record
/// that the transaction has not seen.
fn check_unchanged(columns: MvccReader<'_>, request: &Acquire, key: &Bytes) -> Result<()> {
    let since = request.start_ts.min(request.for_update_ts.next());
    let Some((commit_ts, newest)) = columns.newest_since(key, since)? else {
        return Ok(());
    };

    let reason = match columns.fate(key, request.start_ts)? {
        Some(Fate::Committed(commit_ts)) => {
            return Err(Refusal::Committed {
                start_ts: request.start_ts,
                commit_ts,
                key: key.clone(),
            }
            .into());
        }
        Some(Fate::RolledBack) => ConflictReason::RolledBack,
        None if commit_ts > request.for_update_ts.max(request.accepts_up_to) => {
            ConflictReason::Pessimistic
        }
        None => return Ok(()),
    };

    Err(Refusal::WriteConflict {
        reason,
        key: key.clone(),
        primary: request.primary.clone(),
        start_ts: request.start_ts,
        conflict_start_ts: newest.start_ts,
        conflict_commit_ts: commit_ts,
    }
    .into())
}

/// Locks `key`. If the transaction already has a lock on it (`held`), updates that lock.
fn write_lock(draft: &mut Draft<'_>, request: &Acquire, key: &Bytes, held: Option<Lock>) {
    let kind = LockKind::Pessimistic;
    let before = held.clone();
    let mut lock =
        held.unwrap_or_else(|| Lock::new(kind, request.start_ts, request.primary.clone(), 0));

    if request.for_update_ts > lock.for_update_ts {
        // The client may have missed the reply to its first request and then chosen another
        // primary.
        lock.primary = request.primary.clone();
    }
    lock.ttl_ms = lock.ttl_ms.max(request.ttl_ms);
    lock.for_update_ts = lock.for_update_ts.max(request.for_update_ts);
    lock.min_commit_ts = lock.min_commit_ts.max(request.min_commit_ts);

    // A repeated request writes nothing.
    if before.as_ref() != Some(&lock) {
        draft.put_lock(key, &lock);
    }
}

/// A request to remove the transaction's pessimistic locks on `keys` whose for-update timestamp is
/// at most `for_update_ts`. Newer locks and prewritten locks stay, so that a delayed request does
/// no harm.
#[derive(Clone, Debug)]
pub struct Release {
    /// The keys to unlock.
    pub keys: Vec<Bytes>,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// Highest for-update timestamp of the locks to remove.
    pub for_update_ts: Timestamp,
}

impl Request for Release {
    type Reply = ();
    const NAME: &'static str = "release";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        for key in &self.keys {
            if let Some(lock) = columns.own_lock(key, self.start_ts)?
                && lock.kind == LockKind::Pessimistic
                && lock.for_update_ts <= self.for_update_ts
            {
                draft.delete_lock(key);
            }
        }
        Ok(draft.finish(()))
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}
