//! The client's part of the two-phase commit (Percolator paper, section 2.2, Figure 6: `Commit`).

use bytes::Bytes;
use storage::KeyRange;

use super::locks::Conclusion;
use super::{AskError, Client, ClientError, CommitBy, Store, Transaction};
use crate::{
    Commit, Error, Intent, Mode, Mutation, Prewrite, Prewritten, Refusal, Rollback, Timestamp,
};

/// The result of a transaction's commit, as the client knows it.
#[derive(Clone, Debug)]
#[must_use = "check whether the transaction is committed"]
pub enum Outcome {
    /// Committed at this timestamp. A transaction without writes reports its start timestamp.
    Committed(Timestamp),
    /// The transaction is not committed and never will be.
    Aborted(ClientError),
    /// Unknown: the reply to the commit was lost. Read the written keys to find out whether the
    /// transaction is committed.
    Undetermined,
}

impl Outcome {
    /// Returns true if the transaction is known to be committed.
    #[must_use]
    pub const fn is_committed(&self) -> bool {
        matches!(self, Self::Committed(_))
    }
}

impl<S: Store> Transaction<'_, S> {
    /// Commits all writes atomically, and returns the outcome.
    pub fn commit(self) -> Outcome {
        let start_ts = self.start_ts();
        let mutations = self.mutations();
        let keys: Vec<_> = mutations.iter().map(|m| m.key.clone()).collect();
        if keys.is_empty() {
            return Outcome::Committed(start_ts);
        }
        let primary = &keys[0];
        let client = self.client;
        let mode = match client.config.commit {
            CommitBy::OnePhase if keys.len() <= client.config.keys_per_request => Mode::OnePhase {
                max_read_ts: Timestamp::ZERO,
            },
            CommitBy::Prewrites => Mode::Async {
                secondaries: keys[1..].to_vec(),
                max_read_ts: Timestamp::ZERO,
            },
            CommitBy::TwoPhases | CommitBy::OnePhase => Mode::TwoPhases,
        };
        let outcome = match (self.prewrite_all(&mutations, &mode), &mode) {
            (Ok(_), Mode::TwoPhases) => client.commit_primary(primary, start_ts),
            (Ok(commit_ts), _) => Outcome::Committed(commit_ts),
            (Err(error), Mode::TwoPhases) => Outcome::Aborted(error),
            (Err(error), _) => client.conclude_own(&keys, start_ts, error),
        };
        match (&outcome, &mode) {
            (Outcome::Committed(_), Mode::OnePhase { .. }) | (Outcome::Undetermined, _) => {}
            (Outcome::Committed(commit_ts), Mode::TwoPhases) => {
                client.commit_keys(&keys[1..], start_ts, *commit_ts);
            }
            (Outcome::Committed(commit_ts), Mode::Async { .. }) => {
                client.commit_keys(&keys, start_ts, *commit_ts);
            }
            (Outcome::Aborted(_), _) => client.abort(&keys, start_ts),
        }
        outcome
    }

    /// Returns the mutations to prewrite. The primary comes first, so that no secondary is locked
    /// before the primary.
    fn mutations(&self) -> Vec<Mutation> {
        let written = self.writes.iter().map(|(key, value)| {
            let intent = value.clone().map_or(Intent::Delete, Intent::Put);
            (key, intent)
        });
        // Also prewrite the keys that were locked but not written: they must not change before the
        // commit.
        let only_held = self
            .held
            .keys()
            .filter(|key| !self.writes.contains_key(*key))
            .map(|key| (key, Intent::Lock));
        let mut mutations: Vec<_> = written
            .chain(only_held)
            .map(|(key, intent)| Mutation {
                holds_pessimistic_lock: self.held.contains_key(key),
                ..Mutation::new(key.clone(), intent)
            })
            .collect();
        let is_primary = |mutation: &Mutation| Some(&mutation.key) == self.primary.as_ref();
        if let Some(primary) = mutations.iter().position(is_primary) {
            mutations.swap(0, primary);
        }
        mutations
    }

    /// Prewrites all keys and returns the minimum commit timestamp. Without a second phase, this is
    /// the final commit timestamp.
    fn prewrite_all(&self, mutations: &[Mutation], mode: &Mode) -> Result<Timestamp, ClientError> {
        let mut commit_ts = match mode {
            Mode::TwoPhases => self.start_ts().next(),
            // Take a new timestamp, which is above all earlier commits. Otherwise this transaction
            // could get a lower commit timestamp than one that clients have already
            // seen.
            Mode::Async { .. } | Mode::OnePhase { .. } => self.client.timestamp()?.next(),
        };
        let min_commit_ts = commit_ts;
        let held = self.held.values().max();
        for chunk in mutations.chunks(self.client.config.keys_per_request.max(1)) {
            let prewritten = self.client.prewrite(&Prewrite {
                mutations: chunk.to_vec(),
                primary: mutations[0].key.clone(),
                start_ts: self.start_ts(),
                ttl_ms: self.client.config.lock_ttl_ms,
                txn_size: mutations.len() as u64,
                min_commit_ts,
                for_update_ts: held.copied().unwrap_or_default(),
                mode: mode.clone(),
            })?;
            if let Some(committed) = prewritten.committed {
                return Ok(committed);
            }
            commit_ts = commit_ts.max(prewritten.min_commit_ts);
        }
        Ok(commit_ts)
    }
}

impl<S: Store> Client<S> {
    /// Sends a prewrite. Resolves conflicting locks of expired transactions, and waits for
    /// conflicting locks of live transactions.
    fn prewrite(&self, request: &Prewrite) -> Result<Prewritten, ClientError> {
        let mut backoff = self.backoff();
        loop {
            match self.store.ask(request) {
                Ok(prewritten) => return Ok(prewritten),
                Err(AskError::Decision(Error::Refused(Refusal::Locked(locks)))) => {
                    self.pass(&locks, Timestamp::ZERO, &mut backoff)?;
                }
                Err(AskError::Lost) if backoff.wait() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Commits the primary key, which commits the transaction. The outcome is unknown until a reply
    /// arrives, because an unanswered request may still be executed. Retries are safe: the
    /// store recognises a repeated commit.
    fn commit_primary(&self, primary: &Bytes, start_ts: Timestamp) -> Outcome {
        let mut backoff = self.backoff();
        let mut was_lost = false;
        loop {
            // Take the timestamp after the prewrites, so that every reader with a higher timestamp
            // meets the locks.
            let commit_ts = match self.timestamp() {
                Ok(commit_ts) => commit_ts,
                Err(_) if was_lost => return Outcome::Undetermined,
                Err(error) => return Outcome::Aborted(error),
            };
            let request = Commit {
                keys: vec![primary.clone()],
                start_ts,
                commit_ts,
                held: KeyRange::all(),
            };
            let error = match self.store.ask(&request) {
                Ok(commit_ts) => return Outcome::Committed(commit_ts),
                // The lock's minimum commit timestamp was raised for a reader. So the lock still
                // exists, and the store will also refuse delayed copies of this
                // request. Retry with a new commit timestamp.
                Err(AskError::Decision(Error::Refused(
                    refusal @ Refusal::CommitTsExpired { .. },
                ))) => Error::from(refusal).into(),
                Err(AskError::Decision(Error::Refused(refusal))) => {
                    return Outcome::Aborted(Error::from(refusal).into());
                }
                Err(error) => {
                    was_lost |= matches!(error, AskError::Lost);
                    error.into()
                }
            };
            if !backoff.wait() {
                return if was_lost {
                    Outcome::Undetermined
                } else {
                    Outcome::Aborted(error)
                };
            }
        }
    }

    /// Finds the outcome of an asynchronous or one-phase commit by checking all keys. This is
    /// needed after a prewrite failed or got no reply, because a delayed copy of the prewrite
    /// can still commit the transaction.
    fn conclude_own(&self, keys: &[Bytes], start_ts: Timestamp, error: ClientError) -> Outcome {
        match self.conclude(keys, start_ts) {
            Ok(Conclusion::Committed(commit_ts)) => Outcome::Committed(commit_ts),
            Ok(Conclusion::RolledBack) => Outcome::Aborted(error),
            Ok(Conclusion::TwoPhases) | Err(_) => Outcome::Undetermined,
        }
    }

    /// Commits the secondary keys. Errors are ignored: the transaction is already committed, and a
    /// client that meets a remaining lock commits its key.
    fn commit_keys(&self, keys: &[Bytes], start_ts: Timestamp, commit_ts: Timestamp) {
        for keys in keys.chunks(self.config.keys_per_request.max(1)) {
            let _ = self.send_with_retries(&Commit {
                keys: keys.to_vec(),
                start_ts,
                commit_ts,
                held: KeyRange::all(),
            });
        }
    }

    /// Rolls back the prewritten keys, so that other clients need not wait for their locks. The
    /// transaction is not committed even if the rollback fails.
    fn abort(&self, keys: &[Bytes], start_ts: Timestamp) {
        for keys in keys.chunks(self.config.keys_per_request.max(1)) {
            let _ = self.send_with_retries(&Rollback {
                keys: keys.to_vec(),
                start_ts,
            });
        }
    }
}
