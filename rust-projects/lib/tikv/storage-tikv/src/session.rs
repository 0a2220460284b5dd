//! Reads at a timestamp, and the handling of other transactions' locks (Percolator paper, section
//! 2.2).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use percolator::Timestamp;
use proto::tikv::kvrpcpb::{self as kv, Action, ApiVersion, IsolationLevel};
use proto::tikv::pdpb as pd;
use storage::{Direction, Error, Result};
use tokio::time::Instant;

use crate::cluster::{ATTEMPT, Cluster, Failure, Pauses, Route, backend};
use crate::view::ValueHash;

/// Maximum number of keys or locks in one reply.
const MAX_KEYS: usize = 256;

/// The context of one read or write. All keys are keys of the cluster, with the prefixes of the
/// keyspace and the namespace.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) version: ApiVersion,
    /// The time at which the operation gives up.
    pub(crate) until: Instant,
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
    pub(crate) limit: u32,
}

/// Converts the refusal of a request to an error.
pub(crate) fn refused(error: &kv::KeyError) -> Error {
    if error.abort.is_empty() {
        backend(&format!("unexpected reply of the cluster: {error:?}"))
    } else {
        backend(&error.abort)
    }
}

/// Returns the errors in the reply to a read.
fn errors_in(error: Option<kv::KeyError>, pairs: &mut [kv::KvPair]) -> Vec<kv::KeyError> {
    let of_pairs = pairs.iter_mut().filter_map(|pair| pair.error.take());
    error
        .into_iter()
        .chain(of_pairs.map(|error| *error))
        .collect()
}

impl Session {
    pub(crate) fn contended(&self, attempts: u32) -> Error {
        let address = self.cluster.address().to_string();
        Error::Contended { address, attempts }
    }

    /// Reads the first of the sorted `keys`, and up to `limit - 1` further keys in the same region.
    /// Returns the reply, and the number of keys that it covers.
    async fn get_some(
        &self,
        keys: &[Bytes],
        at: Timestamp,
        level: IsolationLevel,
        limit: &mut usize,
    ) -> Result<(kv::BatchGetResponse, usize)> {
        loop {
            let max = *limit;
            let count = |route: &Route| {
                keys.iter()
                    .take(max)
                    .take_while(|key| route.contains(key))
                    .count()
            };
            let send = |route: Route| async move {
                let mut context = route.context(self.version);
                context.get_or_insert_default().set_isolation_level(level);
                let keys = keys[..count(&route)].to_vec();
                route
                    .store()
                    .kv_batch_get(kv::BatchGetRequest {
                        context,
                        keys,
                        version: at.0,
                    })
                    .await
            };
            match self.cluster.try_call(&keys[0], self.until, send).await? {
                Some((reply, route)) => return Ok((reply, count(&route))),
                None => *limit = self.fewer(max)?,
            }
        }
    }

    /// Returns the number of pairs to request if the reply for `count` pairs was too long.
    fn fewer(&self, count: usize) -> Result<usize> {
        match count {
            0 | 1 => Err(self.cluster.error(Failure::TooLong)),
            _ => Ok((count / 4).max(1)),
        }
    }

    /// Returns the values of the sorted `keys`. Keys without a value are left out. Fails with
    /// [`Error::KeyLocked`] instead of waiting for a transaction that is older than
    /// `max_lock_age`.
    pub(crate) async fn get(
        &self,
        mut keys: &[Bytes],
        at: Timestamp,
        max_lock_age: Option<Duration>,
    ) -> Result<HashMap<Bytes, Bytes>> {
        let (mut found, mut limit) = (HashMap::new(), MAX_KEYS);
        let mut waits = Waits {
            max_lock_age,
            ..Waits::default()
        };
        while !keys.is_empty() {
            let (mut reply, count) = self
                .get_some(keys, at, IsolationLevel::Si, &mut limit)
                .await
                .map_err(|error| self.blame_lock(error, &waits))?;
            let errors = errors_in(reply.error, &mut reply.pairs);
            if errors.is_empty() {
                found.extend(reply.pairs.into_iter().map(|pair| (pair.key, pair.value)));
                keys = &keys[count..];
            } else {
                self.pass(errors, &mut waits).await?;
            }
        }
        Ok(found)
    }

    /// Returns the timestamp of a write to one of the sorted `keys` above `since`, or zero if that
    /// timestamp is unknown. `current` has the hash of each key's current value.
    pub(crate) async fn change_after(
        &self,
        mut keys: &[Bytes],
        current: &HashMap<Bytes, ValueHash>,
        since: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let mut limit = MAX_KEYS;
        while !keys.is_empty() {
            let (mut reply, count) = self
                .get_some(keys, since, IsolationLevel::RcCheckTs, &mut limit)
                .await?;
            if let Some(error) = errors_in(reply.error, &mut reply.pairs).pop() {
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
        let (reverse, mut waits) = (scan.direction == Direction::Reverse, Waits::default());
        loop {
            let first = if reverse {
                self.last_region_start(&scan.start, &scan.end).await?
            } else {
                scan.start.clone()
            };
            let asked = &scan;
            let bounds = move |route: &Route| {
                let end = if route.contains(&asked.end) {
                    &asked.end
                } else {
                    &route.end
                };
                ((&asked.start).max(&route.start).clone(), end.clone())
            };
            let send = |route: Route| async move {
                let (low, high) = bounds(&route);
                let (start_key, end_key) = if reverse { (high, low) } else { (low, high) };
                let (context, limit, key_only) =
                    (route.context(self.version), asked.limit, asked.keys_only);
                let request = kv::ScanRequest {
                    context,
                    start_key,
                    end_key,
                    limit,
                    version: asked.at.0,
                    key_only,
                    reverse,
                    sample_step: 0,
                };
                route.store().kv_scan(request).await
            };
            let reply = self.cluster.try_call(&first, self.until, send).await;
            let Some((mut reply, route)) = reply.map_err(|error| self.blame_lock(error, &waits))?
            else {
                scan.limit = self.fewer(scan.limit as usize)? as u32;
                continue;
            };
            let (low, high) = bounds(&route);
            let errors = errors_in(reply.error, &mut reply.pairs);
            if !errors.is_empty() {
                self.pass(errors, &mut waits).await?;
            } else if !reverse || high == scan.end {
                // Otherwise the region was split in the meantime, and the reply lacks the highest
                // keys.
                let last = reply
                    .pairs
                    .last()
                    .filter(|_| reply.pairs.len() >= scan.limit as usize);
                let (start, end) = if reverse {
                    (scan.start, last.map_or(low, |pair| pair.key.clone()))
                } else {
                    (
                        last.map_or(high, |pair| storage::successor(&pair.key).into()),
                        scan.end,
                    )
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

    /// Returns a key in the last region that has keys between `start` and `end`.
    async fn last_region_start(&self, start: &Bytes, end: &Bytes) -> Result<Bytes> {
        let mut key = start.clone();
        loop {
            let route = self.cluster.route(&key, self.until).await?;
            if route.end.is_empty() || route.end >= end {
                return Ok(key);
            }
            key = route.end;
        }
    }

    /// Resolves the locks in `errors`, and pauses if one of them belongs to a running transaction.
    async fn pass(&self, errors: Vec<kv::KeyError>, waits: &mut Waits) -> Result<()> {
        let locks = errors
            .into_iter()
            .map(|mut error| error.locked.take().ok_or_else(|| refused(&error)));
        waits.attempts += 1;
        waits.locked_at = Some(Instant::now());
        let resolved = self.resolve(locks.collect::<Result<_>>()?).await;
        let Some((key, age)) = resolved.map_err(|error| self.blame_lock(error, waits))? else {
            return Ok(());
        };
        if waits.max_lock_age.is_some_and(|max| age > max) {
            return Err(Error::KeyLocked { key });
        }
        if waits.pauses.wait(self.until).await {
            Ok(())
        } else {
            Err(self.contended(waits.attempts))
        }
    }

    /// Returns [`Error::Contended`] if the time limit has ended a request soon after the cluster
    /// reported a lock; otherwise `error`.
    fn blame_lock(&self, error: Error, waits: &Waits) -> Error {
        let was_locked = waits.locked_at.is_some_and(|at| at + ATTEMPT > self.until);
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
        let is_alike = |a: &kv::LockInfo, b: &kv::LockInfo| {
            (a.lock_version, &a.primary_lock, a.lock_type)
                == (b.lock_version, &b.primary_lock, b.lock_type)
                && a.key < b.key
        };
        for locks in locks.chunk_by(is_alike) {
            let lock = &locks[0];
            let is_pessimistic = lock.lock_type() == kv::Op::PessimisticLock;
            let age_ms = now
                .physical_ms()
                .saturating_sub(Timestamp(lock.lock_version).physical_ms());
            let status = self.status(kv::CheckTxnStatusRequest {
                primary_key: lock.primary_lock.clone(),
                lock_ts: lock.lock_version,
                current_ts: now.0,
                rollback_if_not_exist: age_ms > lock.lock_ttl,
                resolving_pessimistic_lock: is_pessimistic,
                ..kv::CheckTxnStatusRequest::default()
            });
            let status = status.await?;
            let is_undecided = matches!(
                status.action(),
                Action::LockNotExistDoNothing | Action::TtlExpirePessimisticRollback
            );
            let keys: Vec<_> = locks.iter().map(|lock| lock.key.clone()).collect();
            let running = Some((lock.key.clone(), Duration::from_millis(age_ms)));
            match &status.error {
                Some(error) if error.txn_not_found.is_none() => return Err(refused(error)),
                Some(_) => return Ok(running),
                None if status.lock_ttl > 0 || status.lock_info.is_some() => return Ok(running),
                None if is_pessimistic => self.unlock(&keys, lock).await?,
                None if is_undecided => return Ok(running),
                None => {
                    self.finish(&keys, lock.lock_version, status.commit_version)
                        .await?;
                }
            }
        }
        Ok(None)
    }

    pub(crate) async fn status(
        &self,
        request: kv::CheckTxnStatusRequest,
    ) -> Result<kv::CheckTxnStatusResponse> {
        let request = &request;
        let send = |route: Route| async move {
            let context = route.context(self.version);
            route
                .store()
                .kv_check_txn_status(kv::CheckTxnStatusRequest {
                    context,
                    ..request.clone()
                })
                .await
        };
        Ok(self
            .cluster
            .call(&request.primary_key, self.until, send)
            .await?
            .0)
    }

    /// Commits the locks of a decided transaction on the sorted `keys`, or removes them if
    /// `commit_version` is 0.
    pub(crate) async fn finish(
        &self,
        mut keys: &[Bytes],
        start_version: u64,
        commit_version: u64,
    ) -> Result<()> {
        while let Some(first) = keys.first() {
            let count = |route: &Route| {
                keys.iter()
                    .take(4 * MAX_KEYS)
                    .take_while(|key| route.contains(key))
                    .count()
            };
            let send = |route: Route| async move {
                let (context, keys) = (route.context(self.version), keys[..count(&route)].to_vec());
                let request = kv::ResolveLockRequest {
                    context,
                    start_version,
                    commit_version,
                    keys,
                    txn_infos: Vec::new(),
                };
                route.store().kv_resolve_lock(request).await
            };
            let (reply, route) = self.cluster.call(first, self.until, send).await?;
            if let Some(error) = reply.error {
                return Err(refused(&error));
            }
            keys = &keys[count(&route)..];
        }
        Ok(())
    }

    /// Removes the pessimistic locks of the transaction that holds `lock`.
    async fn unlock(&self, keys: &[Bytes], lock: &kv::LockInfo) -> Result<()> {
        for key in keys {
            let send = |route: Route| async move {
                let request = kv::PessimisticRollbackRequest {
                    context: route.context(self.version),
                    start_version: lock.lock_version,
                    for_update_ts: u64::MAX,
                    keys: vec![key.clone()],
                };
                route.store().kv_pessimistic_rollback(request).await
            };
            self.cluster.call(key, self.until, send).await?;
        }
        Ok(())
    }

    /// Keeps the safe point of garbage collection at or below `at` for `ttl_s` seconds. Returns the
    /// lowest timestamp that any service keeps.
    pub(crate) async fn hold(&self, service: &str, at: Timestamp, ttl_s: i64) -> Result<Timestamp> {
        let update = |mut driver: pd::pd_client::PdClient<_>, header| async move {
            let service_id = Bytes::copy_from_slice(service.as_bytes());
            let request = pd::UpdateServiceGcSafePointRequest {
                header,
                service_id,
                ttl: ttl_s,
                safe_point: at.0,
            };
            let reply = driver
                .update_service_gc_safe_point(request)
                .await?
                .into_inner();
            match reply.header.and_then(|header| header.error) {
                Some(error) => Err(Failure::Permanent(error.message)),
                None => Ok(Timestamp(reply.min_safe_point)),
            }
        };
        self.cluster.ask_driver(self.until, update).await
    }

    /// Resolves the first locks in the region of `start` whose transactions began at or below
    /// `safe_point`. Returns the key at which to continue; it is empty after the last region.
    pub(crate) async fn resolve_old_locks(
        &self,
        start: &Bytes,
        safe_point: Timestamp,
    ) -> Result<Bytes> {
        let send = |route: Route, limit: usize| async move {
            let (context, start_key, end_key) = (
                route.context(self.version),
                start.clone(),
                route.end.clone(),
            );
            let request = kv::ScanLockRequest {
                context,
                max_version: safe_point.0,
                start_key,
                end_key,
                limit: limit as u32,
            };
            route.store().kv_scan_lock(request).await
        };
        let mut limit = MAX_KEYS;
        let (reply, route) = loop {
            let send = move |route| send(route, limit);
            match self.cluster.try_call(start, self.until, send).await? {
                Some(answer) => break answer,
                None => limit = self.fewer(limit)?,
            }
        };
        match (reply.error, reply.locks.last()) {
            (Some(error), _) => Err(refused(&error)),
            (None, None) => Ok(route.end),
            (None, Some(last)) => {
                let next = storage::successor(&last.key).into();
                self.resolve(reply.locks)
                    .await?
                    .is_none()
                    .then_some(next)
                    .ok_or_else(|| self.contended(1))
            }
        }
    }

    /// Returns the safe point: the cluster may have removed the versions that only reads below it
    /// can see.
    pub(crate) async fn safe_point(&self) -> Result<Timestamp> {
        let get = |mut driver: pd::pd_client::PdClient<_>, header| async move {
            let request = pd::GetGcSafePointRequest { header };
            let reply = driver.get_gc_safe_point(request).await?.into_inner();
            match reply.header.and_then(|header| header.error) {
                Some(error) => Err(Failure::Permanent(error.message)),
                None => Ok(Timestamp(reply.safe_point)),
            }
        };
        self.cluster.ask_driver(self.until, get).await
    }

    /// Allows the cluster to remove the versions that no read at or above `safe_point` can see.
    pub(crate) async fn set_safe_point(&self, safe_point: Timestamp) -> Result<()> {
        let update = |mut driver: pd::pd_client::PdClient<_>, header| async move {
            let request = pd::UpdateGcSafePointRequest {
                header,
                safe_point: safe_point.0,
            };
            Ok(driver.update_gc_safe_point(request).await.map(drop)?)
        };
        self.cluster.ask_driver(self.until, update).await
    }
}

/// The state of a read that waits for locks.
#[derive(Default)]
struct Waits {
    /// The age of a transaction above which the read does not wait for it.
    max_lock_age: Option<Duration>,
    /// The time at which the read has last met a lock.
    locked_at: Option<Instant>,
    pauses: Pauses,
    attempts: u32,
}
