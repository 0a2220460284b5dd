//! The client's part of the two-phase commit (Percolator paper, section 2.2, Figure 6: `Commit`).

use bytes::Bytes;
use storage::KeyRange;

use super::locks::AsyncOutcome;
use super::{AskError, Client, ClientError, CommitProtocol, Store, Transaction};
use crate::{
    Commit, Error, Intent, Mode, Mutation, Prewrite, Prewritten, Refusal, Rollback, Timestamp,
};

/// The result of a transaction's commit, as the client knows it.
#[derive(Clone, Debug)]
#[must_use = "check whether the transaction is committed"]
pub enum CommitOutcome {
    /// Committed at this timestamp. A transaction without writes reports its start timestamp.
    Committed(Timestamp),
    /// The transaction is not committed and never will be.
    Aborted(ClientError),
    /// Unknown: the reply to the commit was lost. Read the written keys to find out whether the
    /// transaction is committed.
    Undetermined,
}

impl CommitOutcome {
    /// Returns true if the transaction is known to be committed.
    #[must_use]
    pub const fn is_committed(&self) -> bool {
        matches!(self, Self::Committed(_))
    }
}

impl<S: Store> Transaction<'_, S> {
    /// Commits all writes atomically, and returns the outcome.
    pub fn commit(self) -> CommitOutcome {
        let start_ts = self.start_ts();
        let mutations = self.mutations();
        let keys: Vec<_> = mutations.iter().map(|m| m.key.clone()).collect();
        let Some((primary, secondaries)) = keys.split_first() else {
            return CommitOutcome::Committed(start_ts);
        };

        // The first phase, and then the commit point (Figure 6, `Commit`). Every key must be
        // prewritten before the primary commits: from then on the transaction cannot abort, and
        // only a prewritten key can be rolled forward. In async and one-phase commit, the prewrites
        // are themselves the commit point, so a lost reply does not imply an abort.
        let client = self.client;
        let mode = client.commit_mode(secondaries);
        let outcome = match (self.prewrite_all(&mutations, &mode), &mode) {
            (Ok(_), Mode::TwoPhases) => client.commit_primary(primary, start_ts),
            (Ok(commit_ts), _) => CommitOutcome::Committed(commit_ts),
            (Err(error), Mode::TwoPhases) => CommitOutcome::Aborted(error),
            (Err(error), _) => client.recover_outcome(&keys, start_ts, error),
        };

        // Release the locks. After an undetermined outcome, leave them to lock resolution:
        // committing or rolling back a secondary could contradict the primary.
        match (&outcome, &mode) {
            (CommitOutcome::Committed(_), Mode::OnePhase { .. })
            | (CommitOutcome::Undetermined, _) => {}
            (CommitOutcome::Committed(commit_ts), Mode::TwoPhases) => {
                client.commit_keys(secondaries, start_ts, *commit_ts);
            }
            (CommitOutcome::Committed(commit_ts), Mode::Async { .. }) => {
                client.commit_keys(&keys, start_ts, *commit_ts);
            }
            (CommitOutcome::Aborted(_), _) => client.abort(&keys, start_ts),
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
        let min_commit_ts = match mode {
            Mode::TwoPhases => self.start_ts().next(),
            // Take a new timestamp, which is above all earlier commits. Otherwise this transaction
            // could get a lower commit timestamp than one that clients have already seen.
            Mode::Async { .. } | Mode::OnePhase { .. } => self.client.timestamp()?.next(),
        };
        let for_update_ts = self.held.values().max().copied().unwrap_or_default();

        let mut commit_ts = min_commit_ts;
        for chunk in mutations.chunks(self.client.config.keys_per_request.max(1)) {
            let prewritten = self.client.prewrite(&Prewrite {
                mutations: chunk.to_vec(),
                primary: mutations[0].key.clone(),
                start_ts: self.start_ts(),
                ttl_ms: self.client.config.lock_ttl_ms,
                txn_size: mutations.len() as u64,
                min_commit_ts,
                for_update_ts,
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
    /// Chooses the commit protocol for a transaction with these secondary keys.
    fn commit_mode(&self, secondaries: &[Bytes]) -> Mode {
        // The store fills in this timestamp.
        let max_read_ts = Timestamp::ZERO;
        let fits_in_one_request = secondaries.len() < self.config.keys_per_request;
        match self.config.commit {
            CommitProtocol::OnePhase if fits_in_one_request => Mode::OnePhase { max_read_ts },
            CommitProtocol::Async => Mode::Async {
                secondaries: secondaries.to_vec(),
                max_read_ts,
            },
            CommitProtocol::TwoPhases | CommitProtocol::OnePhase => Mode::TwoPhases,
        }
    }

    /// Sends a prewrite. Resolves conflicting locks of expired transactions, and waits for
    /// conflicting locks of live transactions.
    fn prewrite(&self, request: &Prewrite) -> Result<Prewritten, ClientError> {
        let mut backoff = self.backoff();
        loop {
            match self.store.ask(request) {
                Ok(prewritten) => return Ok(prewritten),
                Err(AskError::Decision(Error::Refused(Refusal::Locked(locks)))) => {
                    self.resolve_locks(&locks, Timestamp::ZERO, &mut backoff)?;
                }
                Err(AskError::Lost) if backoff.wait() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Commits the primary key, which commits the transaction. The outcome is unknown until a reply
    /// arrives, because an unanswered request may still be executed. Retries are safe: the
    /// store recognises a repeated commit.
    fn commit_primary(&self, primary: &Bytes, start_ts: Timestamp) -> CommitOutcome {
        let mut backoff = self.backoff();
        let mut was_lost = false;
        loop {
            // Take the timestamp after the prewrites, so that every reader with a higher timestamp
            // finds either the locks or their write records (section 2.3). Otherwise such a reader
            // could read a key before it is locked, and miss a write that belongs to its snapshot.
            let commit_ts = match self.timestamp() {
                Ok(commit_ts) => commit_ts,
                Err(_) if was_lost => return CommitOutcome::Undetermined,
                Err(error) => return CommitOutcome::Aborted(error),
            };

            let request = Commit {
                keys: vec![primary.clone()],
                start_ts,
                commit_ts,
                held: KeyRange::all(),
            };
            let error = match self.store.ask(&request) {
                Ok(commit_ts) => return CommitOutcome::Committed(commit_ts),
                // The lock's minimum commit timestamp was raised for a reader. So the lock still
                // exists, and the store will also refuse delayed copies of this
                // request. Retry with a new commit timestamp.
                Err(AskError::Decision(
                    error @ Error::Refused(Refusal::CommitTsExpired { .. }),
                )) => error.into(),
                Err(AskError::Decision(error @ Error::Refused(_))) => {
                    return CommitOutcome::Aborted(error.into());
                }
                Err(error) => {
                    was_lost |= matches!(error, AskError::Lost);
                    error.into()
                }
            };

            if !backoff.wait() {
                return if was_lost {
                    CommitOutcome::Undetermined
                } else {
                    CommitOutcome::Aborted(error)
                };
            }
        }
    }

    /// Finds the outcome of an asynchronous or one-phase commit by checking all keys. This is
    /// needed after a prewrite failed or got no reply, because a delayed copy of the prewrite
    /// can still commit the transaction.
    fn recover_outcome(
        &self,
        keys: &[Bytes],
        start_ts: Timestamp,
        error: ClientError,
    ) -> CommitOutcome {
        match self.check_secondaries(keys, start_ts) {
            Ok(AsyncOutcome::Committed(commit_ts)) => CommitOutcome::Committed(commit_ts),
            Ok(AsyncOutcome::RolledBack) => CommitOutcome::Aborted(error),
            Ok(AsyncOutcome::TwoPhases) | Err(_) => CommitOutcome::Undetermined,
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
