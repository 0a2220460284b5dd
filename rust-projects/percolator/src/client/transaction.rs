//! A transaction from its start to its commit.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::{AskError, Client, ClientError, Store};
use crate::{Acquire, ConflictReason, Error, Get, ReadAt, Refusal, Release, Scan, Timestamp};

/// A transaction. It reads the data as of its start, and other clients see its writes only after
/// the commit. A dropped transaction writes nothing, but its pessimistic locks stay until they
/// expire.
pub struct Transaction<'a, S> {
    pub(super) client: &'a Client<S>,
    /// The timestamp of the transaction's reads, and the locks that these reads may ignore.
    at: ReadAt,
    /// Buffered writes; `None` deletes the key.
    pub(super) writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The keys on which the transaction holds a pessimistic lock, each with the lock's for-update
    /// timestamp.
    pub(super) held: BTreeMap<Bytes, Timestamp>,
    /// The first key that the transaction locked. All locks of the transaction name this key as
    /// the primary. `None` before the first lock.
    pub(super) primary: Option<Bytes>,
}

impl<'a, S: Store> Transaction<'a, S> {
    pub(super) fn new(client: &'a Client<S>, start_ts: Timestamp) -> Self {
        Self {
            client,
            at: ReadAt::new(start_ts),
            writes: BTreeMap::new(),
            held: BTreeMap::new(),
            primary: None,
        }
    }

    /// Returns the start timestamp.
    #[must_use]
    pub fn start_ts(&self) -> Timestamp {
        self.at.ts
    }

    /// Returns the value of `key`: the transaction's own write if there is one, otherwise the value
    /// as of its start.
    ///
    /// # Errors
    /// [`ClientError`]. The transaction remains usable.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        if let Some(buffered) = self.writes.get(key) {
            return Ok(buffered.clone());
        }

        let mut backoff = self.client.backoff();
        loop {
            let request = Get {
                key: Bytes::copy_from_slice(key),
                at: self.at.clone(),
            };
            match self.client.store.ask(&request) {
                Ok(value) => return Ok(value),
                Err(AskError::Decision(Error::Refused(Refusal::Locked(locks)))) => {
                    let bypassed = self
                        .client
                        .resolve_locks(&locks, self.at.ts, &mut backoff)?;
                    self.at.bypass.extend(bypassed);
                }
                Err(AskError::Lost) if backoff.wait() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Sets `key` to `value` at commit.
    pub fn set(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.insert(key.into(), Some(value.into()));
    }

    /// Removes `key` at commit.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.writes.insert(key.into(), None);
    }

    /// Locks `key` until the transaction ends and returns the latest committed value, which may be
    /// newer than the value that [`Transaction::get`] returns. Waits while another transaction
    /// holds the key. A deadlock ends when the locks of one transaction expire and the other one
    /// rolls it back, or when one gives up.
    ///
    /// # Errors
    /// [`ClientError`]. The transaction remains usable; [`Transaction::rollback`] ends it.
    pub fn lock(&mut self, key: impl Into<Bytes>) -> Result<Option<Bytes>, ClientError> {
        let key = key.into();
        let client = self.client;
        let primary = self.primary.get_or_insert_with(|| key.clone()).clone();

        let mut backoff = client.backoff();
        loop {
            let for_update_ts = client.timestamp()?;
            let request = Acquire {
                keys: vec![key.clone()],
                must_be_new: false,
                only_if_exists: false,
                primary: primary.clone(),
                start_ts: self.at.ts,
                for_update_ts,
                accepts_up_to: Timestamp::ZERO,
                ttl_ms: client.config.lock_ttl_ms,
                min_commit_ts: self.at.ts.next(),
            };

            match client.store.ask(&request) {
                Ok(values) => {
                    self.held.insert(key, for_update_ts);
                    return Ok(values.into_iter().flatten().next());
                }
                Err(AskError::Decision(Error::Refused(Refusal::Locked(locks)))) => {
                    client.resolve_locks(&locks, Timestamp::ZERO, &mut backoff)?;
                }
                // Another transaction committed the key after the client took `for_update_ts`.
                // Retry with a newer timestamp, which covers that commit.
                Err(AskError::Decision(Error::Refused(Refusal::WriteConflict {
                    reason: ConflictReason::Pessimistic,
                    ..
                }))) => {}
                Err(AskError::Lost) if backoff.wait() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Ends the transaction without writing and releases its locks.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`]: the store did not reply, and the locks stay until they expire.
    pub fn rollback(self) -> Result<(), ClientError> {
        let Some(&for_update_ts) = self.held.values().max() else {
            return Ok(());
        };
        self.client.send_with_retries(&Release {
            keys: self.held.keys().cloned().collect(),
            start_ts: self.at.ts,
            for_update_ts,
        })
    }

    /// Returns the first `limit` pairs of `range` in the given direction, including the
    /// transaction's own writes.
    ///
    /// # Errors
    /// [`ClientError`]. The transaction remains usable.
    pub fn scan(
        &mut self,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, ClientError> {
        let buffered = self
            .writes
            .iter()
            .filter(|(key, _)| range.contains(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect::<Vec<_>>();

        // Each of the transaction's own writes can hide one stored pair, so read one additional
        // pair for each of them.
        let stored = self.scan_store(range, direction, limit.saturating_add(buffered.len()))?;
        let mut pairs: BTreeMap<_, _> = stored
            .into_iter()
            .map(|(key, value)| (key, Some(value)))
            .collect();
        pairs.extend(buffered);

        let pairs = pairs
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)));
        Ok(match direction {
            Direction::Forward => pairs.take(limit).collect(),
            Direction::Reverse => pairs.rev().take(limit).collect(),
        })
    }

    /// Scans the committed pairs. Repeats the scan until no lock hides a pair.
    fn scan_store(
        &mut self,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, ClientError> {
        let mut backoff = self.client.backoff();
        loop {
            let found = self.client.send_with_retries(&Scan {
                range: range.clone(),
                direction,
                limit,
                max_key_bytes: usize::MAX,
                at: self.at.clone(),
            })?;

            let mut pairs = Vec::with_capacity(found.len());
            let mut locks = Vec::new();
            for pair in found {
                match pair.value {
                    Ok(value) => pairs.push((pair.key, value)),
                    Err(lock) => locks.push(*lock),
                }
            }

            if locks.is_empty() {
                return Ok(pairs);
            }
            let bypassed = self
                .client
                .resolve_locks(&locks, self.at.ts, &mut backoff)?;
            self.at.bypass.extend(bypassed);
        }
    }
}

/// A read-only snapshot of the keys at a timestamp.
pub struct Snapshot<'a, S> {
    pub(super) transaction: Transaction<'a, S>,
}

impl<S: Store> Snapshot<'_, S> {
    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`ClientError`]. The snapshot remains usable for other keys.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        self.transaction.get(key)
    }

    /// Returns the first `limit` pairs of `range` in the given direction.
    ///
    /// # Errors
    /// [`ClientError`]. The snapshot remains usable.
    pub fn scan(
        &mut self,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, ClientError> {
        self.transaction.scan(range, direction, limit)
    }
}
