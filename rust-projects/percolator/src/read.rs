//! Reads at a timestamp.
//!
//! # What it is
//!
//! Get, batch get and scan (Percolator paper, section 2.2 and Figure 6: `Get`). A read at `ts` sees
//! what was committed at or below `ts`.
//!
//! # What it guarantees
//!
//! A read never ignores a lock whose transaction could still commit at or below the read's
//! timestamp (bug class P6 in `docs/internals/bug-classes.md`): it refuses the request, or returns
//! the lock instead of the pair. It ignores all other locks: those of transactions that began
//! later, that leave the key unchanged, or whose minimum commit timestamp is above `ts`.
//!
//! # Limits
//!
//! It does not wait for locks or resolve them; the client does. A scan seeks once or more per key
//! instead of reading the whole column, so that old versions of a key cost nothing.
//!
//! # How it works
//!
//! Below, `l k` is the lock on key `k`, `w k !15` the record of `k` at timestamp 15, and `d k !10`
//! the value of `k` that transaction 10 wrote.
//!
//! ```text
//!   get k at 20:   lock l k ?   none, or start_ts 25 > 20: go on       start_ts 15 <= 20: Locked
//!                  write  w k !30   w k !18   w k !12
//!                         above 20  ^ first at or below: put by 15  ->  its value, or default d k !15
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::{Direction, KeyRange};

use crate::columns::rest_of;
use crate::effects::Draft;
use crate::request::Announced;
use crate::{
    ConcurrencyManager, ConflictReason, Effects, Lock, LockInfo, LockKind, MvccReader, Refusal,
    Request, Result, Ticket, Timestamp, WriteKind,
};

/// Timestamp of a read, and the locks that it may ignore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadAt {
    /// Snapshot timestamp: versions committed at or below it are visible. [`Timestamp::MAX`] reads
    /// the latest version, and ignores a lock on the primary key of a two-phase commit.
    pub ts: Timestamp,
    /// Start timestamps of transactions that were rolled back, or that commit only above `ts`:
    /// their locks are ignored.
    pub bypass: BTreeSet<Timestamp>,
    /// Start timestamps of transactions that are committed at or below `ts`: their locks are read
    /// as committed values.
    pub access: BTreeSet<Timestamp>,
    /// True to refuse the read with [`Refusal::WriteConflict`] if a key was changed above `ts`, or
    /// is being changed. TiKV calls this isolation level `RcCheckTs`.
    pub must_be_latest: bool,
}

impl ReadAt {
    /// Creates the parameters of a read at `ts` that ignores no lock.
    #[must_use]
    pub fn new(ts: Timestamp) -> Self {
        Self {
            ts,
            ..Self::default()
        }
    }
}

/// One pair of the reply to a scan or batch get: a value, or the lock that hides the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The user key.
    pub key: Bytes,
    /// The value, or the lock that must be resolved first. The box keeps a list of many values
    /// small.
    pub value: std::result::Result<Bytes, Box<LockInfo>>,
}

/// A request for the value of a key. Refused with [`Refusal::Locked`] if the client must resolve a
/// lock first.
#[derive(Clone, Debug)]
pub struct Get {
    /// The key to read.
    pub key: Bytes,
    /// Read timestamp and locks to ignore.
    pub at: ReadAt,
}

impl Request for Get {
    type Reply = Option<Bytes>;
    const NAME: &'static str = "get";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let lock = columns.lock(&self.key)?;
        match read(columns, &self.key, lock.as_ref(), &self.at)? {
            Ok(value) => Ok(Draft::new(columns).finish(value)),
            Err(lock) => Err(Refusal::Locked(vec![lock]).into()),
        }
    }

    fn announce(&mut self, _: Ticket, in_flight: &mut ConcurrencyManager) -> Announced {
        in_flight.read_keys(std::slice::from_ref(&self.key), &self.at)
    }
}

/// A request to read several keys. The reply has the order of `keys`, and omits keys that have
/// neither a value nor a lock.
#[derive(Clone, Debug)]
pub struct BatchGet {
    /// The keys to read.
    pub keys: Vec<Bytes>,
    /// Read timestamp and locks to ignore.
    pub at: ReadAt,
}

impl Request for BatchGet {
    type Reply = Vec<Pair>;
    const NAME: &'static str = "batch-get";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let mut pairs = Vec::new();
        for key in &self.keys {
            let found = read(columns, key, columns.lock(key)?.as_ref(), &self.at)?;
            pairs.extend(to_pair(key.clone(), found));
        }
        Ok(Draft::new(columns).finish(pairs))
    }

    fn announce(&mut self, _: Ticket, in_flight: &mut ConcurrencyManager) -> Announced {
        in_flight.read_keys(&self.keys, &self.at)
    }
}

/// A request for the first `limit` pairs of `range` in the given direction. Locked keys count
/// towards the limit.
#[derive(Clone, Debug)]
pub struct Scan {
    /// Range of the user keys to scan.
    pub range: KeyRange,
    /// Order of the pairs.
    pub direction: Direction,
    /// Maximum number of pairs in the reply.
    pub limit: usize,
    /// The scan also ends as soon as the keys in the reply have more than this number of bytes.
    pub max_key_bytes: usize,
    /// Read timestamp and locks to ignore.
    pub at: ReadAt,
}

impl Request for Scan {
    type Reply = Vec<Pair>;
    const NAME: &'static str = "scan";

    fn execute(&self, columns: MvccReader<'_>) -> Result<Effects<Self::Reply>> {
        let direction = self.direction;
        let mut locks = columns.locks(&self.range, direction);
        let mut next_lock = locks.next().transpose()?;
        let mut pairs = Vec::new();
        let mut rest = self.range.clone();
        let mut key_bytes = 0;

        while pairs.len() < self.limit && key_bytes <= self.max_key_bytes {
            // Merge the write and lock columns, because a new key has a lock but no record yet.
            let recorded = columns.first_key(&rest, direction)?;
            let locked = next_lock.as_ref().map(|(key, _)| key.clone());
            let Some(key) = first_of(recorded, locked, direction) else {
                break;
            };
            let lock = next_lock
                .take_if(|(locked, _)| *locked == key)
                .map(|(_, lock)| lock);
            if lock.is_some() {
                next_lock = locks.next().transpose()?;
            }

            let found = read(columns, &key, lock.as_ref(), &self.at)?;
            rest = rest_of(&rest, key.clone(), direction);
            if let Some(pair) = to_pair(key, found) {
                key_bytes += pair.key.len();
                pairs.push(pair);
            }
        }
        Ok(Draft::new(columns).finish(pairs))
    }

    fn announce(&mut self, _: Ticket, in_flight: &mut ConcurrencyManager) -> Announced {
        in_flight.read_range(&self.range, &self.at)
    }
}

/// The value of a key, or the lock of another transaction that must be resolved first.
pub(crate) type ValueOrLock = std::result::Result<Option<Bytes>, LockInfo>;

/// Returns the value of `key`, or the lock that must be resolved first.
fn read(
    columns: MvccReader<'_>,
    key: &[u8],
    lock: Option<&Lock>,
    at: &ReadAt,
) -> Result<ValueOrLock> {
    if at.must_be_latest {
        check_latest(columns, key, lock, at)?;
    }

    // Locks come first (Figure 6, `Get`). A lock's owner may already have a commit timestamp at or
    // below `at.ts`, without a write record on this key yet. Returning the older version could then
    // show only part of that transaction.
    if let Some(lock) = lock {
        match lock_effect(key, lock, at) {
            LockEffect::Ignored => {}
            LockEffect::Blocked => return Ok(Err(lock.info(key))),
            LockEffect::ReadThrough => return value_after_commit(columns, key, lock).map(Ok),
        }
    }
    columns.value(key, at.ts).map(Ok)
}

/// The effect of a lock on a read.
enum LockEffect {
    /// The reader cannot see the lock's change, and reads the committed value.
    Ignored,
    /// The lock's transaction is known to be committed, so the reader takes the lock's value.
    ReadThrough,
    /// The lock's transaction may commit at or below the reader's timestamp.
    Blocked,
}

fn lock_effect(key: &[u8], lock: &Lock, at: &ReadAt) -> LockEffect {
    let changes_nothing = matches!(lock.kind, LockKind::Lock | LockKind::Pessimistic);
    // A read of the latest version ignores a lock on the primary of a two-phase commit: while this
    // lock exists, the transaction is not committed.
    let is_undecided = at.ts == Timestamp::MAX && lock.primary == key && lock.secondaries.is_none();

    // A transaction commits above its `start_ts`, and not below its `min_commit_ts`. If either is
    // above the read timestamp, the write is outside this snapshot whatever its outcome.
    if changes_nothing
        || lock.start_ts > at.ts
        || lock.min_commit_ts > at.ts
        || is_undecided
        || at.bypass.contains(&lock.start_ts)
    {
        LockEffect::Ignored
    } else if at.access.contains(&lock.start_ts) {
        LockEffect::ReadThrough
    } else {
        LockEffect::Blocked
    }
}

/// Refuses a read if `key` has a version above the read's timestamp, or a lock that announces a new
/// version.
fn check_latest(
    columns: MvccReader<'_>,
    key: &[u8],
    lock: Option<&Lock>,
    at: &ReadAt,
) -> Result<()> {
    let conflict = |conflict_start_ts, conflict_commit_ts| {
        Err(Refusal::WriteConflict {
            reason: ConflictReason::NotLatest,
            key: Bytes::copy_from_slice(key),
            primary: Bytes::new(),
            start_ts: at.ts,
            conflict_start_ts,
            conflict_commit_ts,
        }
        .into())
    };

    if let Some(lock) = lock
        && matches!(lock.kind, LockKind::Put | LockKind::Delete)
        && !at.bypass.contains(&lock.start_ts)
    {
        return conflict(lock.start_ts, Timestamp::ZERO);
    }

    for record in columns.records(key, Timestamp::MAX) {
        let (commit_ts, write) = record?;
        if commit_ts <= at.ts {
            break;
        }
        if matches!(write.kind, WriteKind::Put | WriteKind::Delete) {
            return conflict(write.start_ts, commit_ts);
        }
    }
    Ok(())
}

/// Returns the value that `key` will have after `lock` is committed.
fn value_after_commit(columns: MvccReader<'_>, key: &[u8], lock: &Lock) -> Result<Option<Bytes>> {
    match (&lock.short_value, lock.kind) {
        (Some(value), _) => Ok(Some(value.clone())),
        (None, LockKind::Put) => columns.long_value(key, lock.start_ts).map(Some),
        (None, _) => Ok(None),
    }
}

/// Returns the pair for a reply, or `None` if the key has neither a value nor a blocking lock.
fn to_pair(key: Bytes, found: ValueOrLock) -> Option<Pair> {
    let value = found.transpose()?.map_err(Box::new);
    Some(Pair { key, value })
}

/// Returns the key that comes first in the given direction.
fn first_of(a: Option<Bytes>, b: Option<Bytes>, direction: Direction) -> Option<Bytes> {
    match (a, b) {
        (Some(a), Some(b)) => Some(match direction {
            Direction::Forward => a.min(b),
            Direction::Reverse => a.max(b),
        }),
        (a, b) => a.or(b),
    }
}
