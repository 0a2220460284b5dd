//! Waits for the locks of other transactions, and resolves them (Percolator paper, section 2.2).

use std::time::Duration;

use bytes::Bytes;
use percolator::Timestamp;
use proto::tikv::kvrpcpb::{self as kv, Action, Op};
use storage::{Error, KeyRange, Result, successor};
use tokio::time::{Instant, sleep};

use crate::cluster::backend_error;
use crate::retry::{ATTEMPT_TIMEOUT, Backoff};
use crate::routes::{Route, in_parallel};
use crate::session::{MAX_KEYS, Session, refused};

/// Age of a transaction below which its locks will probably go away without help.
const YOUNG_LOCK_AGE: Duration = Duration::from_millis(500);
/// Number of times that a read is simply repeated if it meets only young locks.
const MAX_REREADS: u32 = 6;
/// Maximum size of the keys in a request that resolves locks. TiKV writes each key up to three
/// times, and refuses Raft entries above 8 MiB.
const RESOLVE_BYTES: usize = 1 << 20;
/// Maximum number of keys in such a request.
const RESOLVE_KEYS: usize = 4 * MAX_KEYS;

/// The state of a read that waits for locks.
#[derive(Default)]
pub(crate) struct LockWait {
    /// The timestamp of the read.
    at: Timestamp,
    /// The age of a transaction above which the read does not wait for it.
    max_lock_age: Option<Duration>,
    /// The time at which the read has last met a lock.
    locked_at: Option<Instant>,
    backoff: Backoff,
    attempts: u32,
}

impl LockWait {
    pub(crate) fn new(at: Timestamp, max_lock_age: Option<Duration>) -> Self {
        Self {
            at,
            max_lock_age,
            ..Self::default()
        }
    }
}

fn time_between(earlier: u64, now: Timestamp) -> Duration {
    let earlier_ms = Timestamp(earlier).physical_ms();
    Duration::from_millis(now.physical_ms().saturating_sub(earlier_ms))
}

/// Returns the age of the transaction of `lock`, without the time that it has queued for locks.
fn age(lock: &kv::LockInfo, now: Timestamp) -> Duration {
    time_between(lock.lock_version.max(lock.lock_for_update_ts), now)
}

/// Returns true if the transactions of all `locks` began shortly before `now`, or later.
pub(crate) fn are_young(locks: &[kv::LockInfo], now: Timestamp) -> bool {
    locks.iter().all(|lock| age(lock, now) < YOUNG_LOCK_AGE)
}

/// Returns true for a pessimistic lock. Fails for types such as TiDB's shared locks, whose fields
/// have other meanings.
fn is_pessimistic(lock: &kv::LockInfo) -> Result<bool> {
    match Op::try_from(lock.lock_type) {
        Ok(Op::Put | Op::Del | Op::Lock) => Ok(false),
        Ok(Op::PessimisticLock) => Ok(true),
        _ => Err(backend_error(&format!(
            "another application has left a lock of the unknown type {}: let that application resolve it",
            lock.lock_type
        ))),
    }
}

impl Session {
    /// Prepares the repetition of a read that has met the locks in `errors`: resolves them, or
    /// pauses.
    pub(crate) async fn resolve_or_wait(
        &self,
        errors: Vec<kv::KeyError>,
        waits: &mut LockWait,
    ) -> Result<()> {
        let locks = errors
            .into_iter()
            .map(|mut error| error.locked.take().ok_or_else(|| refused(&error)));
        let locks = locks.collect::<Result<Vec<_>>>()?;

        waits.attempts += 1;
        waits.locked_at = Some(Instant::now());
        if waits.attempts > MAX_REREADS || !are_young(&locks, waits.at) {
            let resolved = Box::pin(self.resolve(locks)).await;
            let Some((key, age)) = resolved.map_err(|error| self.blame_lock(error, waits))? else {
                return Ok(());
            };
            if waits.max_lock_age.is_some_and(|max| age > max) {
                return Err(Error::KeyLocked { key });
            }
        }

        let pause = waits.backoff.next(self.until);
        sleep(pause.ok_or_else(|| self.contended(waits.attempts))?).await;
        Ok(())
    }

    /// Returns [`Error::Contended`] if the time limit has ended a request soon after the cluster
    /// reported a lock; otherwise `error`.
    pub(crate) fn blame_lock(&self, error: Error, waits: &LockWait) -> Error {
        let was_locked = waits
            .locked_at
            .is_some_and(|at| at + ATTEMPT_TIMEOUT > self.until);
        match error {
            Error::Unreachable { .. } if was_locked => self.contended(waits.attempts),
            error => error,
        }
    }

    /// Commits or removes `locks`, as their primary keys say. Stops at the first lock of a running
    /// transaction, and returns its key and the age of the transaction.
    pub(crate) async fn resolve(
        &self,
        locks: Vec<kv::LockInfo>,
    ) -> Result<Option<(Bytes, Duration)>> {
        let now = self.cluster.timestamp(self.until).await?;
        // One request for the status of the primary key decides a whole group of locks.
        let is_same_group = |a: &kv::LockInfo, b: &kv::LockInfo| {
            (a.lock_version, &a.primary_lock, a.lock_type)
                == (b.lock_version, &b.primary_lock, b.lock_type)
                && a.key < b.key
        };

        for locks in locks.chunk_by(is_same_group) {
            if !self.resolve_group(locks, now).await? {
                return Ok(Some((locks[0].key.clone(), age(&locks[0], now))));
            }
        }
        Ok(None)
    }

    /// Resolves sorted locks with the same transaction, primary key and type. Returns false if the
    /// transaction is undecided.
    async fn resolve_group(&self, locks: &[kv::LockInfo], now: Timestamp) -> Result<bool> {
        let lock = &locks[0];
        let is_pessimistic = is_pessimistic(lock)?;
        let has_expired =
            time_between(lock.lock_version, now) > Duration::from_millis(lock.lock_ttl);

        let request = kv::CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            // Only a rollback needs the time, and TiKV may ask the placement driver to verify it.
            current_ts: if has_expired { now.0 } else { 0 },
            rollback_if_not_exist: has_expired,
            resolving_pessimistic_lock: is_pessimistic,
            ..kv::CheckTxnStatusRequest::default()
        };
        let status = self.status(request).await.map_err(|error| match error {
            // The caller needs the locked key, and knows nothing of the primary key's region.
            Error::RangeUnavailable { cause, .. } => Error::RangeUnavailable {
                range: Box::new(KeyRange::half_open(lock.key.clone(), successor(&lock.key))),
                cause,
            },
            error => error,
        })?;

        let is_undecided = matches!(
            status.action(),
            Action::LockNotExistDoNothing | Action::TtlExpirePessimisticRollback
        );
        match &status.error {
            // The transaction has chosen another primary key, and no longer needs these locks.
            Some(error) if error.primary_mismatch.is_some() && is_pessimistic => {
                self.roll_back_pessimistic(locks).await?;
            }
            Some(error) if error.txn_not_found.is_none() => return Err(refused(error)),
            // The primary key has no lock and no record yet: its prewrite may still arrive.
            Some(_) => return Ok(false),
            // The primary key is still locked.
            None if status.lock_ttl > 0 || status.lock_info.is_some() => return Ok(false),
            // A pessimistic lock has no value, so there is nothing to commit.
            None if is_pessimistic => self.roll_back_pessimistic(locks).await?,
            None if is_undecided => return Ok(false),
            // The transaction is committed, or rolled back if `commit_version` is 0.
            None => {
                let keys: Vec<_> = locks.iter().map(|lock| lock.key.clone()).collect();
                self.finish(&keys, lock.lock_version, status.commit_version)
                    .await?;
            }
        }
        Ok(true)
    }

    /// Asks the store of the primary key for the status of a transaction.
    pub(crate) async fn status(
        &self,
        request: kv::CheckTxnStatusRequest,
    ) -> Result<kv::CheckTxnStatusResponse> {
        let request = &request;
        let send = |route: Route| async move {
            let request = kv::CheckTxnStatusRequest {
                context: route.context(self.version),
                // Without this check, TiKV can roll back a secondary key of a committed
                // transaction (TiDB issue 42937).
                verify_is_primary: true,
                ..request.clone()
            };
            route.store().kv_check_txn_status(request).await
        };

        let (reply, _) = self
            .routes
            .call(&request.primary_key, self.until, send)
            .await?;
        Ok(reply)
    }

    /// Commits the locks of a decided transaction on the sorted `keys`, or removes them if
    /// `commit_version` is 0.
    pub(crate) async fn finish(
        &self,
        keys: &[Bytes],
        start_version: u64,
        commit_version: u64,
    ) -> Result<()> {
        let parts = self.routes.by_region(keys, |key| key, self.until).await?;
        // A failing region must not cancel the requests to the others.
        let finish = |keys| async move {
            Ok(self
                .finish_sequentially(keys, start_version, commit_version)
                .await)
        };
        in_parallel(parts, finish).await?.into_iter().collect()
    }

    /// Works like [`Self::finish`], but sends one request after the other.
    async fn finish_sequentially(
        &self,
        mut keys: &[Bytes],
        start_version: u64,
        commit_version: u64,
    ) -> Result<()> {
        while let Some(first) = keys.first() {
            let count = |route: &Route| {
                let mut bytes = 0;
                let fits = |key: &&Bytes| {
                    bytes += key.len();
                    bytes <= RESOLVE_BYTES && route.contains(key)
                };
                keys.iter().take(RESOLVE_KEYS).take_while(fits).count()
            };
            let send = |route: Route| async move {
                let request = kv::ResolveLockRequest {
                    context: route.context(self.version),
                    start_version,
                    commit_version,
                    keys: keys[..count(&route)].to_vec(),
                    txn_infos: Vec::new(),
                };
                route.store().kv_resolve_lock(request).await
            };

            let (reply, route) = self.routes.call(first, self.until, send).await?;
            if let Some(error) = reply.error {
                return Err(refused(&error));
            }
            keys = &keys[count(&route)..];
        }
        Ok(())
    }

    /// Removes pessimistic locks, unless their transaction has renewed them.
    async fn roll_back_pessimistic(&self, locks: &[kv::LockInfo]) -> Result<()> {
        for lock in locks {
            let start_ts = Timestamp(lock.lock_version);
            let for_update_ts = Timestamp(lock.lock_for_update_ts);
            self.unlock(std::slice::from_ref(&lock.key), start_ts, for_update_ts)
                .await?;
        }
        Ok(())
    }

    /// Removes the pessimistic locks that a transaction has taken on the sorted `keys` up to
    /// `for_update_ts`.
    pub(crate) async fn unlock(
        &self,
        mut keys: &[Bytes],
        start_ts: Timestamp,
        for_update_ts: Timestamp,
    ) -> Result<()> {
        while let Some(first) = keys.first() {
            let send = |route: Route| async move {
                let request = kv::PessimisticRollbackRequest {
                    context: route.context(self.version),
                    start_version: start_ts.0,
                    for_update_ts: for_update_ts.0,
                    keys: route.leading_keys(keys, MAX_KEYS).to_vec(),
                };
                route.store().kv_pessimistic_rollback(request).await
            };
            let (_, route) = self.routes.call(first, self.until, send).await?;
            keys = &keys[route.leading_keys(keys, MAX_KEYS).len()..];
        }
        Ok(())
    }
}
