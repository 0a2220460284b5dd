//! Commits a transaction: in one phase if one request can carry it, otherwise in two (Percolator
//! paper, section 2.2, Figure 6).
//!
//! If the reply to the deciding request is lost, the client asks for the status of the primary key,
//! and lets the store roll the transaction back unless it is committed. The outcome is therefore
//! unknown only if the cluster stays unreachable, or if garbage collection has passed the
//! transaction.

use std::convert::Infallible;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use percolator::Timestamp;
use proto::tikv::kvrpcpb::prewrite_request::PessimisticAction;
use proto::tikv::kvrpcpb::write_conflict::Reason;
use proto::tikv::kvrpcpb::{self as kv, Action};
use storage::{Error, Result};
use tokio::time::{Instant, sleep};

use crate::cluster::RpcResult;
use crate::locks::are_young;
use crate::retry::{ATTEMPT_TIMEOUT, Backoff, Failure};
use crate::routes::{Route, in_parallel};
use crate::session::{Session, check_not_refused};

/// Size of the keys and values after which no further key is added to a request, in bytes.
const REQUEST_BYTES: usize = 2 << 20;
/// Maximum number of keys in a request, which must be answered within [`ATTEMPT_TIMEOUT`].
const REQUEST_KEYS: usize = 4096;
/// Lifetime of the locks after the last sign of life, in milliseconds. A heartbeat can wait behind
/// a request, so each key that one request may carry adds a millisecond.
const LOCK_TTL_MS: u64 = 3000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Time for resolving the locks of a decided transaction, if the commit has used up its own time.
pub(crate) const CLEANUP_TIME: Duration = Duration::from_secs(1);
/// The commit timestamp with which TiKV removes locks instead of committing them.
const ROLLBACK: Timestamp = Timestamp::ZERO;

/// The first failure of a transaction's prewrites: the errors in a reply, or why there was none.
type Refusal = OnceLock<Result<Vec<kv::KeyError>>>;

/// The outcome of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommitOutcome {
    Committed,
    /// The transaction wrote nothing, and never will. A new transaction may succeed. Contains a key
    /// that another transaction has written or locked, if that is the reason.
    Aborted(Option<Bytes>),
}

/// The transaction that a lock belongs to.
#[derive(Clone)]
pub(crate) struct LockOwner {
    pub(crate) start_ts: Timestamp,
    /// The time at which the client asked for `start_ts`.
    pub(crate) began: Instant,
    pub(crate) primary: Bytes,
    pub(crate) key_count: usize,
}

impl LockOwner {
    /// Returns the lifetime for a lock, which counts from the start of the transaction.
    pub(crate) fn lock_ttl_ms(&self) -> u64 {
        let request_ms = self.key_count.min(REQUEST_KEYS) as u64;
        self.began.elapsed().as_millis() as u64 + LOCK_TTL_MS + request_ms
    }

    /// Keeps extending the lifetime of the primary lock, so that others do not roll back a slow
    /// transaction.
    pub(crate) async fn send_heartbeats(self, session: Session) -> Infallible {
        let Session {
            routes, version, ..
        } = session.without_breaker();
        let send = |route: Route| {
            let request = kv::TxnHeartBeatRequest {
                context: route.context(version),
                primary_lock: self.primary.clone(),
                start_version: self.start_ts.0,
                advise_lock_ttl: self.lock_ttl_ms(),
            };
            async move { route.store().kv_txn_heart_beat(request).await }
        };

        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            // If the lock is lost, the commit finds that out.
            let _ = routes
                .call(&self.primary, Instant::now() + ATTEMPT_TIMEOUT, send)
                .await;
        }
    }
}

/// A transaction that is ready to commit.
pub(crate) struct Commit {
    pub(crate) session: Session,
    pub(crate) owner: LockOwner,
    /// For a pessimistic transaction, which has locked all its keys: the timestamp of its reads.
    pub(crate) for_update_ts: Option<Timestamp>,
    /// Time for finding the outcome if the deciding reply is lost.
    pub(crate) timeout: Duration,
    /// Sorted by key. In an optimistic transaction, the first one is the primary key.
    pub(crate) mutations: Vec<kv::Mutation>,
}

impl Commit {
    /// Commits the transaction.
    ///
    /// # Errors
    /// [`Error::Undetermined`] if the outcome is unknown. After all other errors, nothing was
    /// written.
    pub(crate) async fn run(self) -> Result<CommitOutcome> {
        let Session {
            cluster,
            routes,
            until,
            ..
        } = &self.session;

        for mutation in &self.mutations {
            routes.check_available(&mutation.key)?;
        }
        let keys = self.mutations.iter().map(|mutation| &mutation.key);
        cluster.cleanups.wait_for_keys(keys).await;

        // Try to commit in one phase. If that is not possible, the loop ends with the mutations
        // whose keys still need locks.
        let mut backoff = Backoff::default();
        let began = Instant::now();
        let unlocked = loop {
            let route = routes.route(self.primary(), *until).await?;
            if self.fitting_mutations(&self.mutations, &route).len() < self.mutations.len() {
                break &self.mutations[..];
            }

            let send = |route| self.prewrite(route, &self.mutations, Phases::One);
            let limit = (Instant::now() + ATTEMPT_TIMEOUT).min(*until);
            match routes.attempt(&route, limit, send).await {
                Ok(reply) if !reply.errors.is_empty() => {
                    return Box::pin(self.handle_refusal(reply.errors)).await;
                }
                Ok(reply) if reply.one_pc_commit_ts != 0 => return Ok(CommitOutcome::Committed),
                // The store has only locked the keys.
                Ok(_) => break &[],
                // The request may have committed the transaction, so it is not simply repeated.
                Err(Failure::Temporary(cause)) => return Box::pin(self.find_outcome(cause)).await,
                Err(failure) if backoff.wait_after(&failure, *until).await => {
                    routes.check_outage(self.primary(), &route, began, &failure)?;
                }
                Err(failure) => return Err(cluster.error(failure)),
            }
        };

        let heartbeats = self.owner.clone().send_heartbeats(self.session.clone());
        tokio::select! {
            outcome = Box::pin(self.two_phases(unlocked)) => outcome,
            never = Box::pin(heartbeats) => match never {},
        }
    }

    /// Locks the keys of `unlocked`, and commits all keys.
    async fn two_phases(&self, unlocked: &[kv::Mutation]) -> Result<CommitOutcome> {
        if let Some(errors) = self.prewrite_all(unlocked).await? {
            return self.handle_refusal(errors).await;
        }

        match self.session.cluster.timestamp(self.session.until).await {
            Ok(commit_ts) => self.commit_locked(commit_ts).await,
            Err(error) => {
                self.finish(&self.mutations, ROLLBACK).await;
                Err(error)
            }
        }
    }

    fn primary(&self) -> &Bytes {
        &self.owner.primary
    }

    /// Returns the first of `mutations` that one request along `route` can carry.
    fn fitting_mutations<'a>(
        &self,
        mutations: &'a [kv::Mutation],
        route: &Route,
    ) -> &'a [kv::Mutation] {
        let mut bytes = 0;
        let fits = |mutation: &&kv::Mutation| {
            let has_room = bytes < REQUEST_BYTES;
            // Each lock contains the primary key.
            bytes += mutation.key.len() + mutation.value.len() + self.primary().len();
            has_room && route.contains(&mutation.key)
        };
        &mutations[..mutations.iter().take(REQUEST_KEYS).take_while(fits).count()]
    }

    async fn prewrite(
        &self,
        route: Route,
        mutations: &[kv::Mutation],
        phases: Phases,
    ) -> RpcResult<kv::PrewriteResponse> {
        let mut request = kv::PrewriteRequest {
            context: route.context(self.session.version),
            mutations: mutations.to_vec(),
            primary_lock: self.primary().clone(),
            start_version: self.owner.start_ts.0,
            lock_ttl: self.owner.lock_ttl_ms(),
            txn_size: self.mutations.len() as u64,
            try_one_pc: phases == Phases::One,
            ..kv::PrewriteRequest::default()
        };
        if let Some(for_update_ts) = self.for_update_ts {
            request.for_update_ts = for_update_ts.0;
            request.pessimistic_actions =
                vec![PessimisticAction::DoPessimisticCheck.into(); mutations.len()];
        }
        route.store().kv_prewrite(request).await
    }

    /// Locks the keys of `mutations`. After a refusal, removes the locks, and returns its errors.
    async fn prewrite_all(&self, mutations: &[kv::Mutation]) -> Result<Option<Vec<kv::KeyError>>> {
        let Session { routes, until, .. } = &self.session;
        let parts = routes
            .by_region(mutations, |mutation| &mutation.key, *until)
            .await?;

        // Two transactions can each get some of the locks, so that both abort. Their next attempts
        // are pessimistic, and take turns.
        let refusal = Refusal::new();
        let lock = |part| {
            let refusal = &refusal;
            async move { Ok(self.prewrite_sequentially(part, refusal).await) }
        };
        let locked = in_parallel(parts, lock).await?;

        if refusal.get().is_some() {
            let mut locked = locked.concat();
            locked.sort_by(|a, b| a.key.cmp(&b.key));
            self.finish(&locked, ROLLBACK).await;
        }
        refusal.into_inner().transpose()
    }

    /// Locks keys until there is a `refusal`. Returns the mutations whose keys may be locked.
    async fn prewrite_sequentially<'a>(
        &self,
        mutations: &'a [kv::Mutation],
        refusal: &Refusal,
    ) -> &'a [kv::Mutation] {
        let Session { routes, until, .. } = &self.session;
        let mut locked = 0;
        while locked < mutations.len() && refusal.get().is_none() {
            let rest = &mutations[locked..];
            let send = |route: Route| {
                let mutations = self.fitting_mutations(rest, &route);
                self.prewrite(route, mutations, Phases::Two)
            };

            match routes.call(&rest[0].key, *until, send).await {
                Ok((reply, route)) if reply.errors.is_empty() => {
                    locked += self.fitting_mutations(rest, &route).len();
                }
                Ok((reply, _)) => drop(refusal.set(Ok(reply.errors))),
                Err(error) => {
                    drop(refusal.set(Err(error)));
                    // A request without a reply may have locked its keys.
                    return mutations;
                }
            }
        }
        &mutations[..locked]
    }

    /// Commits the primary key and the following keys in its region. Starts to commit the others.
    async fn commit_locked(&self, commit_ts: Timestamp) -> Result<CommitOutcome> {
        let is_before = |mutation: &kv::Mutation| mutation.key < self.primary();
        let position = self.mutations.partition_point(is_before);
        let (before, from_primary) = self.mutations.split_at(position);

        let send = |route: Route| async move {
            let request = kv::CommitRequest {
                context: route.context(self.session.version),
                start_version: self.owner.start_ts.0,
                keys: keys_of(self.fitting_mutations(from_primary, &route)),
                commit_version: commit_ts.0,
            };
            route.store().kv_commit(request).await
        };

        let Session { routes, until, .. } = &self.session.without_breaker();
        let cause = match routes.call(self.primary(), *until, send).await {
            Ok((kv::CommitResponse { error: None, .. }, route)) => {
                // The commit of the primary key has decided the transaction.
                let count = self.fitting_mutations(from_primary, &route).len();
                let secondaries = [keys_of(before), keys_of(&from_primary[count..])].concat();
                if !secondaries.is_empty() {
                    let work = self.resolve_locks(secondaries.clone(), commit_ts);
                    self.session.cluster.cleanups.run(secondaries, work).await;
                }
                return Ok(CommitOutcome::Committed);
            }
            Ok(_) => "the commit was refused".to_owned(),
            Err(error) => error.to_string(),
        };

        let outcome = self.find_outcome(cause).await?;
        let commit_ts = if outcome == CommitOutcome::Committed {
            commit_ts
        } else {
            ROLLBACK
        };
        self.finish(&self.mutations, commit_ts).await;
        Ok(outcome)
    }

    /// Commits the locks of `mutations`, or removes them if `commit_ts` is [`ROLLBACK`].
    async fn finish(&self, mutations: &[kv::Mutation], commit_ts: Timestamp) {
        self.resolve_locks(keys_of(mutations), commit_ts).await;
    }

    /// Works like [`Self::finish`] for sorted keys, and can outlive the transaction.
    fn resolve_locks(&self, keys: Vec<Bytes>, commit_ts: Timestamp) -> impl Future + use<> {
        let session = self.session.extended(CLEANUP_TIME);
        let start_ts = self.owner.start_ts;
        async move {
            // If this fails, the next client that meets the locks resolves them.
            let _ = session.finish(&keys, start_ts.0, commit_ts.0).await;
        }
    }

    /// Handles a refused prewrite. Resolves old locks that were in the way, so that the next
    /// transaction can succeed.
    async fn handle_refusal(&self, errors: Vec<kv::KeyError>) -> Result<CommitOutcome> {
        check_not_refused(&errors)?;
        let outcome = CommitOutcome::Aborted(conflicting_key(&errors));

        let locks: Vec<_> = errors
            .into_iter()
            .filter_map(|error| error.locked)
            .collect();
        if !are_young(&locks, self.owner.start_ts) {
            self.session.resolve(locks).await?;
        }
        Ok(outcome)
    }

    /// Rolls the transaction back unless it is committed. `cause` is the reason why its outcome is
    /// unknown so far.
    async fn find_outcome(&self, cause: String) -> Result<CommitOutcome> {
        let session = self.session.extended(self.timeout).without_breaker();
        let status = session.status(kv::CheckTxnStatusRequest {
            primary_key: self.primary().clone(),
            lock_ts: self.owner.start_ts.0,
            // At this time every lock has expired, so the store rolls back a remaining one.
            current_ts: u64::MAX,
            // The rollback record stops a prewrite that is still on its way.
            rollback_if_not_exist: true,
            ..kv::CheckTxnStatusRequest::default()
        });

        let is_rolled_back = |status: &kv::CheckTxnStatusResponse| {
            let is_final = matches!(
                status.action(),
                Action::NoAction | Action::TtlExpireRollback | Action::LockNotExistRollback
            );
            is_final && status.error.is_none() && status.lock_ttl == 0
        };
        match status.await {
            Ok(status) if status.commit_version != 0 => Ok(CommitOutcome::Committed),
            Ok(status) if is_rolled_back(&status) && self.is_above_safe_point().await => {
                Ok(CommitOutcome::Aborted(None))
            }
            _ => Err(Error::Undetermined {
                address: self.session.cluster.address().to_string(),
                cause,
            }),
        }
    }

    /// Returns true if garbage collection cannot have removed a commit record of this transaction.
    /// Without its record, a committed transaction looks like one that never wrote.
    async fn is_above_safe_point(&self) -> bool {
        let safe_point = self.session.extended(self.timeout).safe_point().await;
        safe_point.is_ok_and(|safe_point| safe_point <= self.owner.start_ts)
    }
}

/// The number of phases in which a prewrite asks to commit. The store may decline one phase.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phases {
    One,
    Two,
}

/// Returns a key that another transaction has written or locked, if `errors` name one.
pub(crate) fn conflicting_key(errors: &[kv::KeyError]) -> Option<Bytes> {
    let key = errors.iter().find_map(|error| {
        let conflict = error.conflict.as_ref();
        let conflict = conflict.filter(|conflict| conflict.reason() != Reason::SelfRolledBack);
        let written = conflict.map(|conflict| &conflict.key);
        written.or(error.locked.as_ref().map(|lock| &lock.key))
    });
    key.cloned()
}

fn keys_of(mutations: &[kv::Mutation]) -> Vec<Bytes> {
    mutations
        .iter()
        .map(|mutation| mutation.key.clone())
        .collect()
}
