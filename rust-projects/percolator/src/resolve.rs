//! Resolves locks that other transactions left, once the state of the primary is known.
//!
//! # What it is
//!
//! Commits or rolls back the locked keys other than the primary (Percolator paper, section 2.2).
//! [`scan_locks`] finds locks.
//!
//! # What it guarantees
//!
//! Repeated requests change nothing.
//!
//! # Limits
//!
//! It trusts a request that says that the transaction is committed: send [`crate::CheckStatus`]
//! first. Only [`ResolveRolledBack`] keeps the locks of an undecided transaction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use storage::{Direction, KeyRange};

use crate::commit::{commit_lock, earlier_commit_ts};
use crate::effects::Draft;
use crate::request::Announced;
use crate::rollback::{check_primaries, rollback_key, rollback_lock};
use crate::{
    ConcurrencyManager, Effects, Fate, Lock, LockInfo, LockKind, MvccReader, ReadAt, Request,
    Result, Ticket, Timestamp,
};

/// A request to commit or roll back the locks of a transaction on `keys`. Refused for the same
/// reasons as a [`crate::Commit`] or [`crate::Rollback`].
#[derive(Clone, Debug)]
pub struct Resolve {
    /// The keys to resolve.
    pub keys: Vec<Bytes>,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// Commit timestamp of the transaction; `None` if it was rolled back.
    pub commit_ts: Option<Timestamp>,
}

impl Request for Resolve {
    type Reply = ();
    const NAME: &'static str = "resolve";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        if self.commit_ts.is_none() {
            check_primaries(columns, &self.keys, self.start_ts)?;
        }

        let mut draft = Draft::new(columns);
        for key in &self.keys {
            match self.commit_ts {
                Some(commit_ts) => commit_key(&mut draft, key, self.start_ts, commit_ts)?,
                None => rollback_key(&mut draft, key, self.start_ts)?,
            }
        }
        Ok(draft.finish(()))
    }

    fn highest_ts(&self) -> Timestamp {
        self.commit_ts.unwrap_or_default().max(self.start_ts)
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}

/// Commits `key`, unless an earlier request has committed it.
fn commit_key(
    draft: &mut Draft<'_>,
    key: &Bytes,
    start_ts: Timestamp,
    mut commit_ts: Timestamp,
) -> Result<()> {
    let columns = draft.columns;
    let Some(lock) = columns.own_lock(key, start_ts)? else {
        earlier_commit_ts(columns, key, start_ts)?;
        return Ok(());
    };

    // A faulty client may have committed the primary at a timestamp that this lock does not allow.
    // The key then gets the lowest allowed one, because its lock would otherwise stay for ever.
    if lock.min_commit_ts > commit_ts
        && columns.fate(&lock.primary, start_ts)? == Some(Fate::Committed(commit_ts))
    {
        commit_ts = lock.min_commit_ts;
    }
    commit_lock(draft, key, &lock, commit_ts)
}

/// A request to resolve the locks on `keys` of a transaction that the client believes is rolled
/// back. If a lock's primary is in the range `held`, the store checks the primary itself, and
/// commits or rolls back the key to match. The lock stays if the primary is undecided.
///
/// The locks of a transaction can name different primaries. If a client never got the reply to its
/// first lock request and chose another primary, the first lock still names its own key as the
/// primary. The state of that key says nothing about the transaction.
#[derive(Clone, Debug)]
pub struct ResolveRolledBack {
    /// The keys to resolve.
    pub keys: Vec<Bytes>,
    /// Start timestamp of the transaction.
    pub start_ts: Timestamp,
    /// Key range of this store. If it contains the primary, the request also checks the primary's
    /// state.
    pub held: KeyRange,
}

impl Request for ResolveRolledBack {
    type Reply = ();
    const NAME: &'static str = "resolve-rolled-back";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut draft = Draft::new(columns);
        // The outcome for each primary. Finding it may take a read of each secondary, so it is not
        // repeated for each key.
        let mut fates = BTreeMap::new();
        for key in &self.keys {
            let Some(lock) = columns.own_lock(key, self.start_ts)? else {
                continue;
            };

            let is_pessimistic = lock.kind == LockKind::Pessimistic;
            let fate = match fates.entry((lock.primary.clone(), is_pessimistic)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => *new.insert(primary_fate(columns, &lock, &self.held)?),
            };

            match fate {
                Some(Fate::Committed(commit_ts)) => {
                    commit_lock(&mut draft, key, &lock, commit_ts.max(lock.min_commit_ts))?;
                }
                Some(Fate::RolledBack) => rollback_lock(&mut draft, key, &lock)?,
                None => {}
            }
        }
        Ok(draft.finish(()))
    }

    fn keys_to_latch(&self) -> BTreeSet<Bytes> {
        self.keys.iter().cloned().collect()
    }
}

/// Returns the outcome of the transaction according to the primary of `lock`; `None` if it is
/// undecided. If the primary is outside `held`, assumes a rollback.
fn primary_fate(columns: MvccReader<'_>, lock: &Lock, held: &KeyRange) -> Result<Option<Fate>> {
    let primary = &lock.primary;
    let start_ts = lock.start_ts;
    if !held.contains(primary) {
        return Ok(Some(Fate::RolledBack));
    }
    if let Some(fate) = columns.fate(primary, start_ts)? {
        return Ok(Some(fate));
    }

    let Some(primary_lock) = columns.own_lock(primary, start_ts)? else {
        // The primary has neither a lock nor a record. A pessimistic lock then can't be committed
        // any more. A prewritten lock stays until the primary is decided.
        let is_pessimistic = lock.kind == LockKind::Pessimistic;
        return Ok(is_pessimistic.then_some(Fate::RolledBack));
    };

    // An asynchronous commit fails if one of its keys was rolled back.
    for secondary in primary_lock.secondaries.iter().flatten() {
        if columns.fate(secondary, start_ts)? == Some(Fate::RolledBack) {
            return Ok(Some(Fate::RolledBack));
        }
    }
    Ok(None)
}

/// Returns the first `limit` locks in `range` of transactions that started at or below `max_ts`.
///
/// # Errors
/// [`crate::Error::Storage`], [`crate::Error::Corrupt`].
pub fn scan_locks(
    columns: MvccReader<'_>,
    range: &KeyRange,
    max_ts: Timestamp,
    limit: usize,
) -> Result<Vec<LockInfo>> {
    let mut locks = columns.locks(range, Direction::Forward);
    let mut found = Vec::new();
    while found.len() < limit
        && let Some(entry) = locks.next()
    {
        let (key, lock) = entry?;
        if lock.start_ts <= max_ts {
            found.push(lock.info(&key));
        }
    }
    Ok(found)
}

/// A request for the locks that [`scan_locks`] returns.
#[derive(Clone, Debug)]
pub struct ScanLocks {
    /// Range of the user keys to search for locks.
    pub range: KeyRange,
    /// Return only locks of transactions that started at or below this timestamp. The caller must
    /// know that no further transaction will commit at or below this timestamp.
    pub max_ts: Timestamp,
    /// Maximum number of locks in the reply.
    pub limit: usize,
}

impl Request for ScanLocks {
    type Reply = Vec<LockInfo>;
    const NAME: &'static str = "scan-locks";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let locks = scan_locks(columns, &self.range, self.max_ts, self.limit)?;
        Ok(Draft::new(columns).finish(locks))
    }

    fn announce(&mut self, _: Ticket, in_flight: &mut ConcurrencyManager) -> Announced {
        in_flight.read_range(&self.range, &ReadAt::new(self.max_ts))
    }
}
