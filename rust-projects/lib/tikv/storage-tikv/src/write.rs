//! Commits a transaction: in one phase if one request can carry it, otherwise in two (Percolator
//! paper, section 2.2, Figure 6).
//!
//! If the reply to the deciding request is lost, the client asks for the status of the primary key,
//! and lets the store roll the transaction back unless it is committed. The outcome is therefore
//! unknown only if the cluster stays unreachable, or if garbage collection has passed the
//! transaction.

use std::time::Duration;

use bytes::Bytes;
use percolator::Timestamp;
use proto::tikv::kvrpcpb::{self as kv, Action};
use storage::{Error, Result};
use tokio::time::Instant;

use crate::cluster::{Cluster, Failure, Pauses, Route, Sent};
use crate::session::{Session, refused};

/// Size of the keys and values after which no further key is added to a request, in bytes.
const REQUEST_BYTES: usize = 2 << 20;
/// Lifetime of the locks after the commit has begun, in milliseconds. Each key adds one
/// millisecond.
const LOCK_TTL_MS: u64 = 3000;

const CLEANUP_TIME: Duration = Duration::from_secs(1);

/// The outcome of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    /// The transaction wrote nothing, and never will. A new transaction may succeed. Contains a key
    /// that another transaction has written or locked, if that is the reason.
    Aborted(Option<Bytes>),
}

/// A transaction that is ready to commit.
pub(crate) struct Commit {
    pub(crate) session: Session,
    pub(crate) start: Timestamp,
    /// The time at which the client asked for `start`.
    pub(crate) began: Instant,
    /// Sorted by key, and not empty. The first key is the primary key.
    pub(crate) mutations: Vec<kv::Mutation>,
}

impl Commit {
    /// Commits the transaction.
    ///
    /// # Errors
    /// [`Error::Undetermined`] if the outcome is unknown. After all other errors, nothing was
    /// written.
    pub(crate) async fn run(self) -> Result<Outcome> {
        let Session { cluster, until, .. } = &self.session;
        let mut pauses = Pauses::default();
        loop {
            let route = cluster.route(self.primary(), *until).await?;
            if self.fitting(&self.mutations, &route).len() < self.mutations.len() {
                match self.prewrite_all().await? {
                    Some(outcome) => return Ok(outcome),
                    None => break,
                }
            }
            let request = self.prewrite(route.clone(), &self.mutations, true);
            match cluster
                .attempt(&route, Cluster::single_attempt(*until), request)
                .await
            {
                Ok(reply) if !reply.errors.is_empty() => {
                    return self.handle_refusal(reply.errors).await;
                }
                Ok(reply) if reply.one_pc_commit_ts != 0 => return Ok(Outcome::Committed),
                // The store has only locked the keys.
                Ok(_) => break,
                Err(Failure::Moved(_)) if pauses.wait(*until).await => {}
                Err(Failure::Temporary(cause)) => return self.find_outcome(cause).await,
                Err(failure) => return Err(cluster.error(failure)),
            }
        }
        match cluster.timestamp(*until).await {
            Ok(commit_ts) => self.commit_locked(commit_ts).await,
            Err(error) => {
                self.finish(&self.mutations, Timestamp::ZERO).await;
                Err(error)
            }
        }
    }

    /// Returns a session that has time to end the transaction, even if the commit has used up its
    /// own time.
    fn extended(&self) -> Session {
        let until = self.session.until.max(Instant::now() + CLEANUP_TIME);
        Session {
            until,
            ..self.session.clone()
        }
    }

    fn primary(&self) -> &Bytes {
        &self.mutations[0].key
    }

    /// Returns the first of `mutations` that one request along `route` can carry.
    fn fitting<'a>(&self, mutations: &'a [kv::Mutation], route: &Route) -> &'a [kv::Mutation] {
        let mut bytes = 0;
        let fits = |mutation: &&kv::Mutation| {
            let has_room = bytes < REQUEST_BYTES;
            // Each lock contains the primary key.
            bytes += mutation.key.len() + mutation.value.len() + self.primary().len();
            has_room && route.contains(&mutation.key)
        };
        &mutations[..mutations.iter().take_while(fits).count()]
    }

    async fn prewrite(
        &self,
        route: Route,
        mutations: &[kv::Mutation],
        try_one_pc: bool,
    ) -> Sent<kv::PrewriteResponse> {
        let count = self.mutations.len() as u64;
        let request = kv::PrewriteRequest {
            context: route.context(self.session.version),
            mutations: mutations.to_vec(),
            primary_lock: self.primary().clone(),
            start_version: self.start.0,
            lock_ttl: self.began.elapsed().as_millis() as u64 + LOCK_TTL_MS + count,
            txn_size: count,
            try_one_pc,
            ..kv::PrewriteRequest::default()
        };
        route.store().kv_prewrite(request).await
    }

    /// Locks all keys, in their order. Returns `None` if this has succeeded.
    async fn prewrite_all(&self) -> Result<Option<Outcome>> {
        let mut locked = 0;
        while let Some(first) = self.mutations.get(locked) {
            let rest = &self.mutations[locked..];
            let send = |route: Route| {
                let mutations = self.fitting(rest, &route);
                self.prewrite(route, mutations, false)
            };
            match self
                .session
                .cluster
                .call(&first.key, self.session.until, send)
                .await
            {
                Ok((reply, route)) if reply.errors.is_empty() => {
                    locked += self.fitting(rest, &route).len();
                }
                failed => {
                    // A request without a reply may have locked its keys.
                    let count = if failed.is_ok() {
                        locked
                    } else {
                        self.mutations.len()
                    };
                    self.finish(&self.mutations[..count], Timestamp::ZERO).await;
                    return self.handle_refusal(failed?.0.errors).await.map(Some);
                }
            }
        }
        Ok(None)
    }

    /// Commits the primary key and the other keys in its region. Then commits the remaining keys.
    async fn commit_locked(&self, commit_ts: Timestamp) -> Result<Outcome> {
        let send = |route: Route| async move {
            let request = kv::CommitRequest {
                context: route.context(self.session.version),
                start_version: self.start.0,
                keys: keys_of(self.fitting(&self.mutations, &route)),
                commit_version: commit_ts.0,
            };
            route.store().kv_commit(request).await
        };
        let cause = match self
            .session
            .cluster
            .call(self.primary(), self.session.until, send)
            .await
        {
            Ok((kv::CommitResponse { error: None, .. }, route)) => {
                let count = self.fitting(&self.mutations, &route).len();
                self.finish(&self.mutations[count..], commit_ts).await;
                return Ok(Outcome::Committed);
            }
            Ok(_) => "the commit was refused".to_owned(),
            Err(error) => error.to_string(),
        };
        let outcome = self.find_outcome(cause).await?;
        let commit_ts = if outcome == Outcome::Committed {
            commit_ts
        } else {
            Timestamp::ZERO
        };
        self.finish(&self.mutations, commit_ts).await;
        Ok(outcome)
    }

    /// Commits the locks of `mutations`, or removes them if `commit_ts` is zero.
    async fn finish(&self, mutations: &[kv::Mutation], commit_ts: Timestamp) {
        // If this fails, the next client that meets the locks resolves them.
        let _ = self
            .extended()
            .finish(&keys_of(mutations), self.start.0, commit_ts.0)
            .await;
    }

    /// Handles a refused prewrite. Resolves the locks that were in the way, so that the next
    /// transaction can succeed.
    async fn handle_refusal(&self, errors: Vec<kv::KeyError>) -> Result<Outcome> {
        if let Some(error) = errors.iter().find(|error| !error.abort.is_empty()) {
            return Err(refused(error));
        }
        let conflict = errors.iter().find_map(|error| {
            let written = error.conflict.as_ref().map(|conflict| &conflict.key);
            written.or(error.locked.as_ref().map(|lock| &lock.key))
        });
        let outcome = Outcome::Aborted(conflict.cloned());
        let locks: Vec<_> = errors
            .into_iter()
            .filter_map(|error| error.locked)
            .collect();
        if !locks.is_empty() {
            self.session.resolve(locks).await?;
        }
        Ok(outcome)
    }

    /// Rolls the transaction back unless it is committed. `cause` is the reason why its outcome is
    /// unknown so far.
    async fn find_outcome(&self, cause: String) -> Result<Outcome> {
        let session = self.extended();
        let status = session.status(kv::CheckTxnStatusRequest {
            primary_key: self.primary().clone(),
            lock_ts: self.start.0,
            current_ts: u64::MAX,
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
            Ok(status) if status.commit_version != 0 => Ok(Outcome::Committed),
            Ok(status) if is_rolled_back(&status) && self.is_above_safe_point().await => {
                Ok(Outcome::Aborted(None))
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
        let safe_point = self.extended().safe_point().await;
        safe_point.is_ok_and(|safe_point| safe_point <= self.start)
    }
}

fn keys_of(mutations: &[kv::Mutation]) -> Vec<Bytes> {
    mutations
        .iter()
        .map(|mutation| mutation.key.clone())
        .collect()
}
