//! Reads at a timestamp (Percolator paper, section 2.2).

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use bytes::Bytes;
use percolator::Timestamp;
use proto::tikv::kvrpcpb::{self as kv, IsolationLevel};
use storage::{Direction, Result};

use crate::locks::LockWait;
use crate::routes::{Route, in_parallel};
use crate::session::{MAX_KEYS, Session};

/// The hash of a value or of its absence. It shows whether a key has changed, without keeping the
/// value in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueHash(u64);

impl ValueHash {
    /// Returns the hash of `value`.
    pub fn of(value: Option<&Bytes>) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(value))
    }
}

/// The information that a read of single keys asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadMode {
    Values,
    /// Also the timestamp at which each value was committed, if the server supports this.
    CommitTimestamps,
    /// A conflict if a key has a newer record.
    OnlyLatest,
}

/// The part of a scan that one request returns.
pub(crate) struct Page {
    pub(crate) pairs: Vec<kv::KvPair>,
    /// The start and the end of the keys that are not scanned yet; `None` after the last page.
    pub(crate) rest: Option<(Bytes, Bytes)>,
    /// The number of pairs that was finally requested.
    pub(crate) limit: u32,
}

/// The parameters of a scan from `start` up to `end`, which is excluded.
#[derive(Clone)]
pub(crate) struct Scan {
    pub(crate) at: Timestamp,
    pub(crate) start: Bytes,
    pub(crate) end: Bytes,
    pub(crate) direction: Direction,
    pub(crate) keys_only: bool,
    pub(crate) max_lock_age: Option<Duration>,
    pub(crate) limit: u32,
}

impl Scan {
    /// Returns the start and the end of the part of the scan that lies in the region of `route`.
    fn bounds_in(&self, route: &Route) -> (Bytes, Bytes) {
        let start = (&self.start).max(&route.start);
        let end = if route.contains(&self.end) {
            &self.end
        } else {
            &route.end
        };
        (start.clone(), end.clone())
    }
}

/// Returns the errors in the reply to a read.
fn errors_in(error: Option<kv::KeyError>, pairs: &mut [kv::KvPair]) -> Vec<kv::KeyError> {
    let pair_errors = pairs.iter_mut().filter_map(|pair| pair.error.take());
    error
        .into_iter()
        .chain(pair_errors.map(|error| *error))
        .collect()
}

impl Session {
    /// Reads the first of the sorted `keys`, and up to `limit - 1` further keys in the same region.
    /// Returns the reply, and the number of keys that it covers.
    async fn get_some(
        &self,
        keys: &[Bytes],
        at: Timestamp,
        mode: ReadMode,
        limit: &mut usize,
    ) -> Result<(kv::BatchGetResponse, usize)> {
        let wanted = keys.iter().take(*limit);
        self.cluster.cleanups.wait_for_keys(wanted).await;

        loop {
            let max = *limit;
            let count = |route: &Route| route.leading_keys(keys, max).len();
            let send = |route: Route| async move {
                let mut context = route.context(self.version);
                if mode == ReadMode::OnlyLatest {
                    context
                        .get_or_insert_default()
                        .set_isolation_level(IsolationLevel::RcCheckTs);
                }
                let request = kv::BatchGetRequest {
                    context,
                    keys: keys[..count(&route)].to_vec(),
                    version: at.0,
                    need_commit_ts: mode == ReadMode::CommitTimestamps,
                };
                route.store().kv_batch_get(request).await
            };

            match self.routes.try_call(&keys[0], self.until, send).await? {
                Some((reply, route)) => return Ok((reply, count(&route))),
                None => *limit = self.reduced_limit(max)?,
            }
        }
    }

    /// Returns the values of the sorted `keys`. Keys without a value are left out. Fails with
    /// [`storage::Error::KeyLocked`] instead of waiting for a transaction that is older than
    /// `max_lock_age`.
    pub(crate) async fn get(
        &self,
        keys: &[Bytes],
        at: Timestamp,
        max_lock_age: Option<Duration>,
    ) -> Result<HashMap<Bytes, Bytes>> {
        let parts = self.routes.by_region(keys, |key| key, self.until).await?;
        let found =
            in_parallel(parts, |keys| self.get_sequentially(keys, at, max_lock_age)).await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Works like [`Self::get`], but sends one request after the other.
    async fn get_sequentially(
        &self,
        mut keys: &[Bytes],
        at: Timestamp,
        max_lock_age: Option<Duration>,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let mut found = Vec::new();
        let mut limit = MAX_KEYS;
        let mut waits = LockWait::new(at, max_lock_age);

        while !keys.is_empty() {
            let (mut reply, count) = self
                .get_some(keys, at, ReadMode::Values, &mut limit)
                .await
                .map_err(|error| self.blame_lock(error, &waits))?;
            let errors = errors_in(reply.error, &mut reply.pairs);
            if errors.is_empty() {
                found.extend(reply.pairs.into_iter().map(|pair| (pair.key, pair.value)));
                keys = &keys[count..];
            } else {
                self.resolve_or_wait(errors, &mut waits).await?;
            }
        }
        Ok(found)
    }

    /// Returns the timestamp of a write to one of the sorted `keys` above `since`, or zero if that
    /// timestamp is unknown. `current` has the hash of each key's value at the timestamp `now`.
    pub(crate) async fn change_after(
        &self,
        mut keys: &[Bytes],
        current: &HashMap<Bytes, ValueHash>,
        since: Timestamp,
        now: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let found = self.record_after(keys, current, since).await?;
        if matches!(found, None | Some(Timestamp::ZERO)) {
            return Ok(found);
        }

        // TiKV also reports the records of transactions that have only locked a key, or were rolled
        // back. So look at the age of the values. This leaves a doubt about absent keys.
        let mut doubtful = Vec::new();
        let mut limit = MAX_KEYS;
        while !keys.is_empty() {
            let (reply, count) = self
                .get_some(keys, now, ReadMode::CommitTimestamps, &mut limit)
                .await?;
            let pairs = reply.pairs.into_iter();
            let committed: HashMap<_, _> = pairs.map(|pair| (pair.key, pair.commit_ts)).collect();

            for key in &keys[..count] {
                match committed.get(key) {
                    None | Some(0) => doubtful.push(key.clone()),
                    Some(&at) if at > since.0 => return Ok(Some(Timestamp(at))),
                    Some(_) => {}
                }
            }
            keys = &keys[count..];
        }

        self.record_after(&doubtful, current, since).await
    }

    /// Works like [`Self::change_after`], but may also find records that change no value.
    async fn record_after(
        &self,
        mut keys: &[Bytes],
        current: &HashMap<Bytes, ValueHash>,
        since: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let mut limit = MAX_KEYS;
        while !keys.is_empty() {
            let (mut reply, count) = self
                .get_some(keys, since, ReadMode::OnlyLatest, &mut limit)
                .await?;
            if let Some(error) = errors_in(reply.error, &mut reply.pairs).pop() {
                // An error without a conflict, such as a lock, gives the timestamp zero.
                let conflict = error.conflict.unwrap_or_default();
                return Ok(Some(Timestamp(conflict.conflict_commit_ts)));
            }

            // TiKV before 6.0 ignores the isolation level, and just returns the
            // earlier values.
            let pairs = reply.pairs.iter().map(|pair| (&pair.key, &pair.value));
            let earlier: HashMap<_, _> = pairs.collect();
            let has_changed = |key| ValueHash::of(earlier.get(key).copied()) != current[key];
            if keys[..count].iter().any(has_changed) {
                return Ok(Some(Timestamp::ZERO));
            }
            keys = &keys[count..];
        }
        Ok(None)
    }

    /// Returns the next page of a scan. A page ends at the end of a region, so it can be empty
    /// although more pages follow.
    pub(crate) async fn scan(&self, mut scan: Scan) -> Result<Page> {
        let reverse = scan.direction == Direction::Reverse;
        let mut waits = LockWait::new(scan.at, scan.max_lock_age);
        let range = &scan.start..&scan.end;
        self.cluster.cleanups.wait_for_range(range).await;

        loop {
            // A key in the region to ask. A reverse scan begins in the region just below its end.
            let region_key = if reverse {
                let start = self.routes.start_before(&scan.end, self.until).await?;
                start.max(scan.start.clone())
            } else {
                scan.start.clone()
            };

            let asked = &scan;
            let send = |route: Route| async move {
                let (low, high) = asked.bounds_in(&route);
                let (start_key, end_key) = if reverse { (high, low) } else { (low, high) };
                let request = kv::ScanRequest {
                    context: route.context(self.version),
                    start_key,
                    end_key,
                    limit: asked.limit,
                    version: asked.at.0,
                    key_only: asked.keys_only,
                    reverse,
                    sample_step: 0,
                };
                route.store().kv_scan(request).await
            };
            let reply = self.routes.try_call(&region_key, self.until, send).await;
            let Some((mut reply, route)) = reply.map_err(|error| self.blame_lock(error, &waits))?
            else {
                scan.limit = self.reduced_limit(scan.limit as usize)? as u32;
                continue;
            };

            let errors = errors_in(reply.error, &mut reply.pairs);
            if !errors.is_empty() {
                self.resolve_or_wait(errors, &mut waits).await?;
                continue;
            }

            // If the region was split in the meantime, the reply lacks the highest keys.
            let (low, high) = scan.bounds_in(&route);
            if reverse && high != scan.end {
                continue;
            }

            // The scan continues after the last key of a full page, and otherwise in the next
            // region.
            let is_full = reply.pairs.len() >= scan.limit as usize;
            let last = reply.pairs.last().filter(|_| is_full);
            let (start, end) = if reverse {
                (scan.start, last.map_or(low, |pair| pair.key.clone()))
            } else {
                let next = last.map_or(high, |pair| storage::successor(&pair.key).into());
                (next, scan.end)
            };
            let rest = (start < end).then_some((start, end));
            return Ok(Page {
                pairs: reply.pairs,
                rest,
                limit: scan.limit,
            });
        }
    }
}
