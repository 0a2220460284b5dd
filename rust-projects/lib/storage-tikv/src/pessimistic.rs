//! Pessimistic locks, with which conflicting transactions take turns.
//!
//! Of two optimistic transactions, the shorter one wins, so a long one can starve. A pessimistic
//! transaction instead follows the steps of TiDB's "fair locking":
//!
//! 1. It locks the keys that it expects to use, in key order, which rules out deadlocks. For a key
//!    that is in use, it joins the store's wait queue, which serves the oldest transaction first.
//! 2. It reads at `for_update_ts`, a timestamp from after the last wait.
//! 3. It locks any further keys that it has used. This step does not wait, and fails if one of them
//!    has changed since `for_update_ts`.
//! 4. It commits. The prewrite fails if a lock was lost and its key has changed.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use percolator::Timestamp;
use proto::tikv::kvrpcpb::{self as kv, PessimisticLockWakeUpMode};
use storage::{Error, Result};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::locks::are_young;
use crate::retry::ATTEMPT_TIMEOUT;
use crate::routes::{Route, in_parallel};
use crate::session::{MAX_KEYS, Session, check_not_refused};
use crate::write::{CLEANUP_TIME, Commit, CommitOutcome, LockOwner, conflicting_key};

/// Time for which one request waits in the store's queue, in milliseconds. The client then checks
/// whether the lock's holder is alive, and joins the queue again with the same priority.
const QUEUE_WAIT_MS: i64 = 500;
/// The `wait_timeout` of a request that must not wait.
const NO_WAIT: i64 = -1;

/// A transaction that holds pessimistic locks. End it with [`Self::commit`] or [`Self::release`];
/// otherwise the locks stay until they expire.
pub(crate) struct PessimisticTransaction {
    owner: LockOwner,
    /// The timestamp at which the transaction reads.
    pub(crate) for_update_ts: Timestamp,
    /// The keys for which the transaction had to queue.
    pub(crate) contended: Vec<Bytes>,
    /// The keys that are locked, or may be after a failure.
    keys: BTreeSet<Bytes>,
    /// Ends when it is dropped.
    _heartbeats: JoinSet<()>,
}

impl PessimisticTransaction {
    /// Begins a transaction, and locks `keys`, which are sorted and not empty. Returns `None` if
    /// the caller must start again.
    ///
    /// # Errors
    /// [`Error::KeyLocked`] if a key stays in use for `max_wait`.
    pub(crate) async fn begin(
        session: Session,
        keys: Vec<Bytes>,
        max_wait: Duration,
    ) -> Result<Option<Self>> {
        let owner = LockOwner {
            began: Instant::now(),
            start_ts: session.cluster.timestamp(session.until).await?,
            primary: keys[0].clone(),
            key_count: keys.len(),
        };

        let mut heartbeats = JoinSet::new();
        let send_heartbeats = owner.clone().send_heartbeats(session.clone());
        heartbeats.spawn(async { match send_heartbeats.await {} });

        let mut transaction = Self {
            for_update_ts: owner.start_ts,
            owner,
            contended: Vec::new(),
            keys: keys.iter().cloned().collect(),
            _heartbeats: heartbeats,
        };
        match transaction.lock_in_order(&session, &keys, max_wait).await {
            Ok(true) => Ok(Some(transaction)),
            result => {
                transaction.release(session).await;
                result.map(|_| None)
            }
        }
    }

    /// Locks the sorted `keys`, and queues for those in use. Returns false if the transaction must
    /// be given up.
    async fn lock_in_order(
        &mut self,
        session: &Session,
        keys: &[Bytes],
        max_wait: Duration,
    ) -> Result<bool> {
        // The keys before `next` are locked. The key at `in_use`, if any, needs a wait.
        let mut next = 0;
        let mut in_use = keys.len();

        while next < keys.len() {
            if Instant::now() >= session.until {
                return Ok(false);
            }

            if next == in_use {
                if !self.queue_for(session, &keys[next], max_wait).await? {
                    return Ok(false);
                }
                self.contended.push(keys[next].clone());
                next += 1;
                in_use = keys.len();
                continue;
            }

            let session = &session.extended(ATTEMPT_TIMEOUT);
            let wanted = &keys[next..in_use];
            let (count, errors) = self.try_lock(session, wanted).await?;
            if errors.is_empty() {
                next += count;
                continue;
            }

            // The locks of a dead client need no wait.
            let locks = Vec::from_iter(errors.iter().filter_map(|error| error.locked.clone()));
            if !are_young(&locks, self.for_update_ts) && session.resolve(locks).await?.is_none() {
                continue;
            }

            match conflicting_key(&errors).map(|key| wanted.binary_search(&key)) {
                Some(Ok(position)) => in_use = next + position,
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Waits for the lock on `key`, and advances `for_update_ts` past its previous holder. Returns
    /// false if the transaction must be given up.
    async fn queue_for(
        &mut self,
        session: &Session,
        key: &Bytes,
        max_wait: Duration,
    ) -> Result<bool> {
        let deadline = session.until.min(Instant::now() + max_wait);

        loop {
            // If the time limit cut a wait short, the store would seem to be down.
            let session = &session.extended(ATTEMPT_TIMEOUT);
            let copies_sent = AtomicU32::new(0);
            let send = |route: Route| {
                copies_sent.fetch_add(1, Relaxed);
                let request = kv::PessimisticLockRequest {
                    wait_timeout: QUEUE_WAIT_MS,
                    // Take the lock over even if its holder commits after `for_update_ts`.
                    wake_up_mode: PessimisticLockWakeUpMode::ForceLock.into(),
                    ..self.request(session, &route, std::slice::from_ref(key))
                };
                async move { route.store().kv_pessimistic_lock(request).await }
            };
            let (reply, _) = session.routes.call(key, session.until, send).await?;
            check_not_refused(&reply.errors)?;

            // A delayed copy could restore the lock after the store has lost it, and thus hide a
            // write that happened in between.
            if copies_sent.into_inner() > 1 {
                return Ok(false);
            }

            self.for_update_ts = session.cluster.timestamp(session.until).await?;
            if reply.errors.is_empty() {
                return Ok(true);
            }
            if conflicting_key(&reply.errors).is_none() {
                return Ok(false);
            }

            resolve_locks_in(session, reply.errors).await?;
            if Instant::now() >= deadline {
                return Err(Error::KeyLocked { key: key.clone() });
            }
        }
    }

    /// Asks for locks on as many of the sorted `keys` as one request can carry, without waiting.
    /// Returns their number, and the errors of a refusal, which locks none of them.
    async fn try_lock(
        &self,
        session: &Session,
        keys: &[Bytes],
    ) -> Result<(usize, Vec<kv::KeyError>)> {
        session.cluster.cleanups.wait_for_keys(keys.iter()).await;

        let send = |route: Route| async move {
            let request = self.request(session, &route, route.leading_keys(keys, MAX_KEYS));
            route.store().kv_pessimistic_lock(request).await
        };

        let (reply, route) = session.routes.call(&keys[0], session.until, send).await?;
        check_not_refused(&reply.errors)?;
        Ok((route.leading_keys(keys, MAX_KEYS).len(), reply.errors))
    }

    fn request(
        &self,
        session: &Session,
        route: &Route,
        keys: &[Bytes],
    ) -> kv::PessimisticLockRequest {
        let mutation = |key: &Bytes| kv::Mutation {
            op: kv::Op::PessimisticLock.into(),
            key: key.clone(),
            ..kv::Mutation::default()
        };
        kv::PessimisticLockRequest {
            context: route.context(session.version),
            mutations: keys.iter().map(mutation).collect(),
            primary_lock: self.owner.primary.clone(),
            start_version: self.owner.start_ts.0,
            for_update_ts: self.for_update_ts.0,
            lock_ttl: self.owner.lock_ttl_ms(),
            // A transaction without locks cannot be part of a deadlock, so TiKV skips the search.
            is_first_lock: keys == std::slice::from_ref(&self.owner.primary),
            wait_timeout: NO_WAIT,
            ..kv::PessimisticLockRequest::default()
        }
    }

    /// Commits the sorted `mutations`, which must include all locked keys.
    ///
    /// # Errors
    /// As [`Commit::run`].
    pub(crate) async fn commit(
        mut self,
        session: Session,
        mutations: Vec<kv::Mutation>,
        timeout: Duration,
    ) -> Result<CommitOutcome> {
        let keys = mutations.iter().map(|mutation| mutation.key.clone());
        let unlocked = Vec::from_iter(keys.filter(|key| self.keys.insert(key.clone())));
        self.owner.key_count = mutations.len();

        let outcome = match self.lock_without_waiting(&session, &unlocked).await {
            Ok(errors) if errors.is_empty() => {
                let commit = Commit {
                    session: session.clone(),
                    owner: self.owner.clone(),
                    for_update_ts: Some(self.for_update_ts),
                    timeout,
                    mutations,
                };
                commit.run().await
            }
            refusal => refusal.map(|errors| CommitOutcome::Aborted(conflicting_key(&errors))),
        };

        if !matches!(outcome, Ok(CommitOutcome::Committed)) {
            self.release(session).await;
        }
        outcome
    }

    /// Locks the sorted `keys`, in all regions at once. Returns the errors of any refusals.
    async fn lock_without_waiting(
        &self,
        session: &Session,
        keys: &[Bytes],
    ) -> Result<Vec<kv::KeyError>> {
        let Session { routes, until, .. } = session;
        let parts = routes.by_region(keys, |key| key, *until).await?;
        let errors = in_parallel(parts, |part| self.lock_sequentially(session, part)).await?;
        Ok(errors.concat())
    }

    async fn lock_sequentially(
        &self,
        session: &Session,
        mut keys: &[Bytes],
    ) -> Result<Vec<kv::KeyError>> {
        while !keys.is_empty() {
            let (count, errors) = self.try_lock(session, keys).await?;
            if errors.is_empty() {
                keys = &keys[count..];
                continue;
            }

            // The previous holder may still be committing its secondary keys.
            if !resolve_locks_in(session, errors.clone()).await? {
                return Ok(errors);
            }
        }
        Ok(Vec::new())
    }

    /// Removes the locks. If that fails, they expire.
    pub(crate) async fn release(self, session: Session) {
        let session = &session.extended(CLEANUP_TIME);
        let start_ts = self.owner.start_ts;
        let keys = Vec::from_iter(self.keys);

        let Session { routes, until, .. } = session;
        if let Ok(parts) = routes.by_region(&keys, |key| key, *until).await {
            let unlock =
                |part| async move { Ok(session.unlock(part, start_ts, Timestamp::MAX).await) };
            let _ = in_parallel(parts, unlock).await;
        }
    }
}

/// Resolves the locks that `errors` report. Returns true if there were some, and all are gone.
async fn resolve_locks_in(session: &Session, errors: Vec<kv::KeyError>) -> Result<bool> {
    let locks = Vec::from_iter(errors.into_iter().filter_map(|error| error.locked));
    Ok(!locks.is_empty() && session.resolve(locks).await?.is_none())
}
