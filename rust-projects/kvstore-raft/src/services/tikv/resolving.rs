//! Requests that check the status of other transactions, and commit or remove their locks.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use percolator::{
    CheckSecondaries, CheckStatus, LockInfo, LockKind, MvccReader, Refusal, Release, Request,
    Resolve, ResolveRolledBack, RollbackCause, ScanLocks, Secondaries, Timestamp, TxnStatus,
};
use proto::tikv::kvrpcpb::{self as pb, Action, ApiVersion};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use replica::Epoch;
use storage::{Batch, Direction, KeyRange};

use super::convert::{lock_info, range};
use super::failure::Failure;
use super::forward::LeaderLocation;
use super::imitation;
use super::route::{Admission, Mode, check_count};
use super::store::{REQUEST_TIMEOUT, Store};
use super::transactional::{admit, bounded, distinct};
use super::values;
use super::work::Class;

type Result<T> = std::result::Result<T, Failure>;

/// Maximum number of locks that are resolved with one entry of the log.
const RESOLVED_TOGETHER: usize = 256;
/// Pause before a request is repeated while the leader changes.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The origin of a request for the status of a transaction.
#[derive(Clone, Copy)]
enum Caller {
    Client,
    /// The transaction is below the safe point, so it cannot lock further keys. A key without a
    /// lock then needs no rollback record, which a full disk could refuse.
    GarbageCollection,
}

pub(super) async fn check_status(
    store: &Arc<Store>,
    request: pb::CheckTxnStatusRequest,
) -> Result<pb::CheckTxnStatusResponse> {
    let epoch = admit(store, request.context.as_ref(), [&request.primary_key])?;
    let check = CheckStatus {
        primary: request.primary_key,
        start_ts: Timestamp(request.lock_ts),
        caller_start_ts: Timestamp(request.caller_start_ts),
        now: Timestamp(request.current_ts),
        rollback_if_unknown: request.rollback_if_not_exist,
        about_pessimistic_lock: request.resolving_pessimistic_lock,
        // Ignore `force_sync_commit`: `finish` finds out itself whether the transaction has changed
        // to two phases.
        force_two_phases: false,
    };
    store.check_not_in_future(check.highest_ts()).await?;

    let mut response = pb::CheckTxnStatusResponse::default();
    let found = if store.imitates_tikv {
        imitation::status(store, check, request.verify_is_primary, epoch).await
    } else {
        status_for_client(store, check, epoch).await
    };

    let action = match found? {
        TxnStatus::Alive { lock, pushed } => {
            response.lock_ttl = lock.ttl_ms;
            response.lock_info = Some(lock_info(&lock));
            if pushed {
                Action::MinCommitTsPushed
            } else {
                Action::NoAction
            }
        }
        TxnStatus::Committed(commit_ts) => {
            response.commit_version = commit_ts.0;
            Action::NoAction
        }
        TxnStatus::RolledBack(RollbackCause::Before) => Action::NoAction,
        TxnStatus::RolledBack(RollbackCause::Expired) => Action::TtlExpireRollback,
        TxnStatus::RolledBack(RollbackCause::Unknown) => Action::LockNotExistRollback,
        TxnStatus::PessimisticLockDropped => Action::TtlExpirePessimisticRollback,
        TxnStatus::Unknown => Action::LockNotExistDoNothing,
    };
    response.action = action.into();
    Ok(response)
}

async fn status_for_client(
    store: &Arc<Store>,
    check: CheckStatus,
    epoch: Epoch,
) -> Result<TxnStatus> {
    match status(store, check.clone(), Caller::Client, epoch).await {
        Err(Failure::Refused(Refusal::PrimaryMismatch(lock))) if lock.is_expired(check.now) => {
            resolve_false_primary(store, &lock, check.clone(), epoch).await?;
            status(store, check, Caller::Client, epoch).await
        }
        found => found,
    }
}

/// Rolls back the transaction of an expired primary lock, or returns its commit timestamp. Older
/// clients send this request instead of `KvCheckTxnStatus`.
pub(super) async fn cleanup(
    store: &Arc<Store>,
    request: pb::CleanupRequest,
) -> Result<pb::CleanupResponse> {
    let check = pb::CheckTxnStatusRequest {
        context: request.context,
        primary_key: request.key,
        lock_ts: request.start_version,
        // 0 means that the client has checked the lifetime of the lock itself.
        current_ts: match request.current_ts {
            0 => Timestamp::MAX.0,
            now => now,
        },
        rollback_if_not_exist: true,
        ..pb::CheckTxnStatusRequest::default()
    };

    let status = check_status(store, check).await?;
    let is_alive = |lock| pb::KeyError {
        locked: Some(lock),
        ..pb::KeyError::default()
    };
    Ok(pb::CleanupResponse {
        region_error: None,
        error: status.lock_info.map(is_alive),
        commit_version: status.commit_version,
    })
}

/// Does nothing: the leader removes old versions by itself, after a client has moved the safe
/// point.
pub(super) async fn collect_garbage(
    store: &Arc<Store>,
    request: pb::GcRequest,
) -> Result<pb::GcResponse> {
    admit(store, request.context.as_ref(), [])?;
    Ok(pb::GcResponse::default())
}

/// Returns the status of a transaction. If its primary key has neither a lock nor a record, looks
/// for other locks of the transaction. Decides an expired asynchronous commit before it returns the
/// status.
async fn status(
    store: &Arc<Store>,
    check: CheckStatus,
    caller: Caller,
    epoch: Epoch,
) -> Result<TxnStatus> {
    let now = check.now;
    match store.change_unlimited(check.clone(), epoch).await {
        Err(Failure::Refused(Refusal::TxnNotFound { .. })) => {
            unknown_at_primary(store, check, epoch).await
        }
        Ok(TxnStatus::Alive { lock, .. }) if lock.is_expired(now) && lock.secondaries.is_some() => {
            finish(store, lock, check, caller, epoch).await
        }
        other => other,
    }
}

/// Commits or rolls back the expired `lock`, which another lock names as its primary although
/// `lock` has a different one. Otherwise that other lock could never be resolved.
async fn resolve_false_primary(
    store: &Arc<Store>,
    lock: &LockInfo,
    asked: CheckStatus,
    epoch: Epoch,
) -> Result<()> {
    if lock.kind == LockKind::Pessimistic {
        return release(store, vec![lock.key.clone()], lock.start_ts, epoch).await;
    }

    let check = CheckStatus {
        primary: lock.primary.clone(),
        rollback_if_unknown: true,
        about_pessimistic_lock: false,
        ..asked
    };
    let commit_ts = match status(store, check, Caller::Client, epoch).await {
        Ok(TxnStatus::Committed(commit_ts)) => Some(commit_ts),
        Ok(TxnStatus::RolledBack(_)) => None,
        Ok(_) => return Ok(()),
        Err(Failure::Refused(Refusal::PrimaryMismatch(next))) => match next.kind {
            _ if !next.is_expired(asked.now) => return Ok(()),
            // This key can still become the primary. Without its lock, the next request rolls it
            // back.
            LockKind::Pessimistic => {
                return release(store, vec![next.key], lock.start_ts, epoch).await;
            }
            _ => None,
        },
        Err(failure) => return Err(failure),
    };

    let resolve = Resolve {
        keys: vec![lock.key.clone()],
        start_ts: lock.start_ts,
        commit_ts,
    };
    store.change_unlimited(resolve, epoch).await
}

/// Returns the status of a transaction whose primary key has neither a lock nor a record, although
/// a client has found another lock of the transaction. tikv-client 0.4.0 treats the error
/// `TxnNotFound` as final, and never asks for a rollback. So the transaction counts as alive until
/// the other lock expires, and is then rolled back.
async fn unknown_at_primary(
    store: &Arc<Store>,
    mut check: CheckStatus,
    epoch: Epoch,
) -> Result<TxnStatus> {
    let start_ts = BTreeMap::from([(check.start_ts, None)]);
    let view = store.view(epoch).await?;
    let locks = store
        .readers
        .run(Class::Internal, &*view, |view| {
            locks_of(view, &KeyRange::all(), &start_ts, 1)
        })
        .await?;

    match locks.into_iter().next() {
        Some(lock) if lock.is_expired(check.now) => {
            check.rollback_if_unknown = true;
            store.change_unlimited(check, epoch).await
        }
        Some(lock) => Ok(TxnStatus::Alive {
            // This is not the primary lock, so its list of secondary keys is not valid.
            lock: LockInfo {
                secondaries: None,
                ..lock
            },
            pushed: false,
        }),
        // The lock was removed in the meantime.
        None => Ok(TxnStatus::Unknown),
    }
}

/// Commits or rolls back the lock `primary` of an expired asynchronous commit, depending on the
/// secondary locks. tikv-client 0.4.0 does not complete such a commit itself, and may even roll
/// back a transaction that is committed.
async fn finish(
    store: &Arc<Store>,
    primary: LockInfo,
    mut asked: CheckStatus,
    caller: Caller,
    epoch: Epoch,
) -> Result<TxnStatus> {
    let start_ts = primary.start_ts;
    let keys = distinct(primary.secondaries.clone().unwrap_or_default());
    let mut commit_ts = Some(primary.min_commit_ts);
    let class = match caller {
        Caller::Client => Class::Client,
        Caller::GarbageCollection => Class::Internal,
    };

    for keys in keys.chunks(RESOLVED_TOGETHER) {
        let Some(lowest) = commit_ts else { break };
        let keys = keys.to_vec();
        let check = CheckSecondaries { keys, start_ts };
        let (held, term, mut effects) = store.execute(check, epoch, class).await?;
        if let (Caller::GarbageCollection, Ok(effects)) = (caller, &mut effects) {
            effects.changes = Batch::new();
        }
        let state = store.finish(held, term, epoch, effects).await?;

        commit_ts = state.commit_ts(lowest);
        if state.needs_two_phases() {
            asked.force_two_phases = true;
            return store.change_unlimited(asked, epoch).await;
        } else if let Secondaries::Committed(_) = state {
            break;
        }
    }

    // A faulty client may have committed a secondary key at a timestamp that the primary's lock
    // does not allow.
    let commit_ts = commit_ts.map(|commit_ts| commit_ts.max(primary.min_commit_ts));
    let resolve = Resolve {
        keys: vec![primary.key.clone()],
        start_ts,
        commit_ts,
    };
    match store.change_unlimited(resolve, epoch).await {
        // Another client has finished the transaction differently in the meantime. The next request
        // gets the final status.
        Err(Failure::Refused(_)) => {
            return Ok(TxnStatus::Alive {
                lock: primary,
                pushed: false,
            });
        }
        resolved => resolved?,
    }

    match commit_ts {
        // Ask again, because a client that has changed to two phases may have committed the primary
        // at another timestamp in the meantime.
        Some(_) => store.change_unlimited(asked, epoch).await,
        None => Ok(TxnStatus::RolledBack(RollbackCause::Expired)),
    }
}

pub(super) async fn check_secondaries(
    store: &Arc<Store>,
    request: pb::CheckSecondaryLocksRequest,
) -> Result<pb::CheckSecondaryLocksResponse> {
    let epoch = admit(store, request.context.as_ref(), &request.keys)?;
    let check = CheckSecondaries {
        keys: distinct(request.keys),
        start_ts: Timestamp(request.start_version),
    };
    store.check_not_in_future(check.highest_ts()).await?;

    let mut response = pb::CheckSecondaryLocksResponse::default();
    match store.change(check, epoch).await? {
        Secondaries::Locked(locks) => response.locks = locks.iter().map(lock_info).collect(),
        Secondaries::Committed(commit_ts) => response.commit_ts = commit_ts.0,
        Secondaries::RolledBack => {}
    }
    Ok(response)
}

pub(super) async fn scan_locks(
    store: &Arc<Store>,
    request: pb::ScanLockRequest,
) -> Result<pb::ScanLockResponse> {
    let admission = Admission::new(store, Mode::Transactional, request.context.as_ref())?;
    let range = (request.start_key, request.end_key);
    let max_ts = Timestamp(request.max_version);
    let scan = ScanLocks {
        range: admission.scan(range, Direction::Forward)?,
        max_ts,
        limit: match request.limit {
            0 => usize::MAX,
            limit => limit as usize,
        },
    };

    let locks = store.read_at(scan, max_ts, admission.epoch()).await?;
    let mut locks = bounded(locks.iter().map(lock_info))?;
    imitation::Faults::of(store, "kv_scan_lock", 0).change_locks(&mut locks);
    Ok(pb::ScanLockResponse {
        locks,
        ..pb::ScanLockResponse::default()
    })
}

pub(super) async fn resolve(
    store: &Arc<Store>,
    request: pb::ResolveLockRequest,
) -> Result<pb::ResolveLockResponse> {
    check_count(request.txn_infos.len())?;
    let decision = |commit_ts: u64| (commit_ts > 0).then_some(Timestamp(commit_ts));
    let decisions: BTreeMap<_, _> = if request.txn_infos.is_empty() {
        let start_ts = Timestamp(request.start_version);
        BTreeMap::from([(start_ts, decision(request.commit_version))])
    } else {
        let infos = request.txn_infos.iter();
        infos
            .map(|info| (Timestamp(info.txn), decision(info.status)))
            .collect()
    };

    let epoch = admit(store, request.context.as_ref(), &request.keys)?;
    let timestamps = decisions.keys().chain(decisions.values().flatten());
    let highest = timestamps.max().copied().unwrap_or_default();
    store.check_not_in_future(highest).await?;

    if request.keys.is_empty() {
        resolve_all(store, &decisions, epoch).await?;
    } else {
        resolve_keys(store, distinct(request.keys), &decisions, epoch).await?;
    }
    Ok(pb::ResolveLockResponse::default())
}

async fn resolve_keys(
    store: &Arc<Store>,
    keys: Vec<Bytes>,
    decisions: &BTreeMap<Timestamp, Option<Timestamp>>,
    epoch: Epoch,
) -> Result<()> {
    // A rollback writes a record for each key, so several transactions would multiply the size of
    // the request.
    let Some((&start_ts, &commit_ts)) =
        decisions.first_key_value().filter(|_| decisions.len() == 1)
    else {
        let why = "the request names keys and several transactions: send one request for each transaction";
        return Err(Failure::Invalid(why.into()));
    };

    let resolve = Resolve {
        keys,
        start_ts,
        commit_ts,
    };
    store.change(resolve, epoch).await
}

/// Commits or rolls back all locks that belong to the transactions in `decisions`, in batches.
/// `decisions` contains the commit timestamp of each transaction, or `None` to roll it back.
async fn resolve_all(
    store: &Arc<Store>,
    decisions: &BTreeMap<Timestamp, Option<Timestamp>>,
    epoch: Epoch,
) -> Result<()> {
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest {
        let locks;
        (locks, rest) = next_locks(store, range, decisions, epoch).await?;

        let mut by_transaction = BTreeMap::<_, Vec<Bytes>>::new();
        for lock in locks {
            by_transaction
                .entry(lock.start_ts)
                .or_default()
                .push(lock.key);
        }
        for (start_ts, keys) in by_transaction {
            for keys in keys.chunks(percolator::deletions_per_batch(&keys)) {
                let keys = keys.to_vec();
                finish_keys(store, keys, start_ts, decisions[&start_ts], epoch).await?;
            }
        }
    }
    Ok(())
}

/// Removes all pessimistic locks of a transaction up to `for_update_ts`, in batches. The Go client
/// names no keys when it has found the lock of a dead transaction.
pub(super) async fn release_all(
    store: &Arc<Store>,
    start_ts: Timestamp,
    for_update_ts: Timestamp,
    epoch: Epoch,
) -> Result<()> {
    let transaction = BTreeMap::from([(start_ts, None)]);
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest {
        let locks;
        (locks, rest) = next_locks(store, range, &transaction, epoch).await?;

        let keys = Vec::from_iter(locks.into_iter().map(|lock| lock.key));
        for keys in keys.chunks(percolator::deletions_per_batch(&keys)) {
            let release = Release {
                keys: keys.to_vec(),
                start_ts,
                for_update_ts,
            };
            store.change(release, epoch).await?;
        }
    }
    Ok(())
}

/// Returns the first batch of the locks in `range` that belong to `transactions`, and the rest of
/// the range if it may have more.
async fn next_locks(
    store: &Arc<Store>,
    range: KeyRange,
    transactions: &BTreeMap<Timestamp, Option<Timestamp>>,
    epoch: Epoch,
) -> Result<(Vec<LockInfo>, Option<KeyRange>)> {
    let view = store.view(epoch).await?;
    let locks = store
        .readers
        .run(Class::Internal, &*view, |view| {
            locks_of(view, &range, transactions, RESOLVED_TOGETHER)
        })
        .await?;

    let rest = locks.get(RESOLVED_TOGETHER - 1).map(|last| KeyRange {
        start: Bound::Excluded(last.key.clone()),
        ..range
    });
    Ok((locks, rest))
}

/// Commits the locks on `keys`. Without a commit timestamp, rolls back those locks whose primary
/// key was rolled back.
async fn finish_keys(
    store: &Arc<Store>,
    keys: Vec<Bytes>,
    start_ts: Timestamp,
    commit_ts: Option<Timestamp>,
    epoch: Epoch,
) -> Result<()> {
    if commit_ts.is_some() {
        let resolve = Resolve {
            keys,
            start_ts,
            commit_ts,
        };
        return store.change(resolve, epoch).await;
    }

    let resolve = ResolveRolledBack {
        keys,
        start_ts,
        held: KeyRange::all(),
    };
    store.change(resolve, epoch).await
}

/// Commits or rolls back all transactions that started at or below `safe_point`. They must be
/// unable to lock further keys. Afterwards, garbage collection can remove their records.
pub(super) async fn finish_below(store: &Arc<Store>, safe_point: Timestamp) -> Result<()> {
    // A request that has checked an earlier safe point may not have written its locks yet.
    store.wait_for_changes().await;

    let mut range = KeyRange::all();
    loop {
        let epoch = store.leadership().epoch;
        let view = store.view(epoch).await?;
        let locks = store
            .readers
            .run(Class::Internal, &*view, |view| {
                Ok(percolator::scan_locks(
                    MvccReader::new(view),
                    &range,
                    safe_point,
                    RESOLVED_TOGETHER,
                )?)
            })
            .await?;
        drop(view);

        let Some(last) = locks.last() else {
            return Ok(());
        };
        range.start = Bound::Excluded(last.key.clone());

        // The locks of a group have the same outcome, so the first one decides for all.
        let mut groups = BTreeMap::<_, Vec<LockInfo>>::new();
        for lock in locks {
            let is_pessimistic = lock.kind == LockKind::Pessimistic;
            let group = (
                lock.start_ts,
                lock.primary.clone(),
                is_pessimistic,
                lock.min_commit_ts,
            );
            groups.entry(group).or_default().push(lock);
        }

        for locks in groups.into_values() {
            let keys: Vec<_> = locks.iter().map(|lock| lock.key.clone()).collect();
            for keys in keys.chunks(percolator::deletions_per_batch(&keys)) {
                finish_locks(store, &locks[0], keys.to_vec(), epoch).await?;
            }
        }
    }
}

/// Commits or removes the locks on `keys`, which have the same outcome as `lock`. Their transaction
/// started at or below the safe point. This must succeed for every lock that a client can write,
/// because garbage collection cannot continue until the lock is gone.
async fn finish_locks(
    store: &Arc<Store>,
    lock: &LockInfo,
    keys: Vec<Bytes>,
    epoch: Epoch,
) -> Result<()> {
    let start_ts = lock.start_ts;
    if lock.kind == LockKind::Pessimistic {
        // The key was not prewritten, so its value is the same whether the transaction is committed
        // or not.
        return release(store, keys, start_ts, epoch).await;
    }

    let check = CheckStatus {
        primary: lock.primary.clone(),
        start_ts,
        caller_start_ts: Timestamp::ZERO,
        now: Timestamp::MAX,
        rollback_if_unknown: true,
        // With this flag, a primary key that was not prewritten gets no rollback record.
        about_pessimistic_lock: true,
        force_two_phases: false,
    };
    let status = status(store, check, Caller::GarbageCollection, epoch).await;
    let commit_ts = match status {
        // A faulty client may have committed the primary key at a timestamp that this lock does not
        // allow.
        Ok(TxnStatus::Committed(commit_ts)) => Some(commit_ts.max(lock.min_commit_ts)),
        // The transaction was rolled back, or the lock's primary was not prewritten as a primary
        // key. It is too late for that prewrite.
        Ok(TxnStatus::RolledBack(_) | TxnStatus::Unknown | TxnStatus::PessimisticLockDropped)
        | Err(Failure::Refused(Refusal::PrimaryMismatch(_))) => None,
        // A client has finished the transaction at the same time. The next round gets the final
        // status.
        Ok(_) => return Err(Failure::Busy),
        Err(failure) => return Err(failure),
    };

    let resolve = Resolve {
        keys,
        start_ts,
        commit_ts,
    };
    store.change_unlimited(resolve, epoch).await
}

/// Removes the pessimistic locks of a transaction on `keys`.
async fn release(
    store: &Arc<Store>,
    keys: Vec<Bytes>,
    start_ts: Timestamp,
    epoch: Epoch,
) -> Result<()> {
    let release = Release {
        keys,
        start_ts,
        for_update_ts: Timestamp::MAX,
    };
    store.change_unlimited(release, epoch).await
}

/// Returns up to `limit` locks in a range that belong to the transactions in `decisions`.
fn locks_of(
    view: &dyn storage::Reader,
    range: &KeyRange,
    decisions: &BTreeMap<Timestamp, Option<Timestamp>>,
    limit: usize,
) -> Result<Vec<LockInfo>> {
    let locks = MvccReader::new(view).locks(range, Direction::Forward);
    let is_wanted = |entry: &percolator::Result<(Bytes, percolator::Lock)>| match entry {
        Ok((_, lock)) => decisions.contains_key(&lock.start_ts),
        Err(_) => true,
    };
    let locks = locks.filter(is_wanted).take(limit);
    let infos = locks.map(|entry| entry.map(|(key, lock)| lock.info(&key)));
    Ok(infos.collect::<percolator::Result<_>>()?)
}

pub(super) async fn delete_range(
    store: &Arc<Store>,
    request: pb::DeleteRangeRequest,
) -> Result<pb::DeleteRangeResponse> {
    let admission = Admission::new(store, Mode::Transactional, request.context.as_ref())?;
    let range = admission.whole_range(request.start_key, request.end_key)?;
    if !request.notify_only {
        let changes = percolator::destroy(&range);
        store
            .delete_ranges(Some(admission.epoch()), changes)
            .await?;
    }
    Ok(pb::DeleteRangeResponse::default())
}

/// Deletes a range without transactions. Clients send this request to every store. Here each store
/// contains all data, so the leader deletes the range for all stores.
pub(super) async fn destroy_range(
    store: &Arc<Store>,
    mut request: pb::UnsafeDestroyRangeRequest,
) -> Result<pb::UnsafeDestroyRangeResponse> {
    let context = request.context.get_or_insert_default();
    // A node that does not lead forwards the request once, marked as a retry.
    let was_forwarded = std::mem::replace(&mut context.is_retry_request, true);
    let deadline = tokio::time::Instant::now() + REQUEST_TIMEOUT;

    loop {
        match store.locate_leader(deadline).await {
            LeaderLocation::Here => match destroy(store, &request).await {
                Err(Failure::NotLeader) => {}
                done => return done.map(|()| pb::UnsafeDestroyRangeResponse::default()),
            },
            LeaderLocation::There(channel) if !was_forwarded => {
                let mut client = TikvClient::new(channel);
                match client.unsafe_destroy_range(request.clone()).await {
                    Ok(response) if response.get_ref().region_error.is_none() => {
                        return Ok(response.into_inner());
                    }
                    // The leader is changing, so try again.
                    _ => {}
                }
            }
            LeaderLocation::There(_) => {}
            LeaderLocation::Nowhere => return Err(Failure::NotLeader),
        }

        tokio::time::sleep(RETRY_PAUSE).await;
        if was_forwarded || tokio::time::Instant::now() > deadline {
            return Err(Failure::NotLeader);
        }
    }
}

/// Deletes the range on the leader. With API version 1, deletes raw and transactional keys, as TiKV
/// does.
async fn destroy(store: &Arc<Store>, request: &pb::UnsafeDestroyRangeRequest) -> Result<()> {
    let keys = range(request.start_key.clone(), request.end_key.clone());
    let only = match request.context.as_ref().map(pb::Context::api_version) {
        Some(ApiVersion::V2) => Some(Mode::of(&request.start_key).ok_or_else(|| {
            Failure::Invalid(
                "the range to delete must begin with `r` (raw keys) or `x` (transactional keys)"
                    .into(),
            )
        })?),
        _ => None,
    };

    let mut changes = Batch::new();
    if only != Some(Mode::Raw) {
        changes = percolator::destroy(&keys);
    }
    if only != Some(Mode::Transactional) {
        changes.delete_range(values::column(&keys));
    }
    store.delete_ranges(None, changes).await
}

#[cfg(test)]
mod tests {
    use percolator::{Commit, Intent, Mode};
    use storage::{Engine, MemoryEngine};

    use super::*;
    use crate::services::tikv::fake::{World, prewrite};

    fn lock(engine: &MemoryEngine, key: String, start_ts: Timestamp) {
        let prewrite = prewrite(key.into(), Intent::Lock, start_ts, Mode::TwoPhases);
        let effects = prewrite.execute(MvccReader::new(engine)).unwrap();
        engine.write(&effects.changes).unwrap();
    }

    #[tokio::test]
    async fn resolver_reports_the_commit_timestamp_of_the_primary() {
        let world = World::new();
        let store = &world.store;
        let epoch = world.epoch();
        let start_ts = world.timestamp().await;
        let mode = Mode::Async {
            secondaries: Vec::new(),
            max_read_ts: Timestamp::ZERO,
        };
        let locked = store.change(prewrite("k".into(), Intent::Delete, start_ts, mode), epoch);
        let lowest = locked.await.unwrap().min_commit_ts;
        let check = CheckStatus {
            primary: "k".into(),
            start_ts,
            caller_start_ts: Timestamp::ZERO,
            now: Timestamp::MAX,
            rollback_if_unknown: false,
            about_pessimistic_lock: false,
            force_two_phases: false,
        };
        let Ok(TxnStatus::Alive { lock, .. }) = store.change(check.clone(), epoch).await else {
            panic!("the primary is not locked");
        };
        // The client commits in two phases after the resolver has read the lock.
        let commit_ts = lowest.next();
        let commit = Commit {
            keys: vec!["k".into()],
            start_ts,
            commit_ts,
            held: KeyRange::all(),
        };
        store.change(commit, epoch).await.unwrap();
        let status = finish(store, lock, check, Caller::Client, epoch).await;
        assert_eq!(status.unwrap(), TxnStatus::Committed(commit_ts));
    }

    #[test]
    fn locks_of_one_transaction_are_found_in_batches() {
        let engine = MemoryEngine::new();
        let [theirs, others] = [Timestamp(10), Timestamp(20)];
        for i in 0..900 {
            let start_ts = if i % 3 == 0 { theirs } else { others };
            lock(&engine, format!("k{i:03}"), start_ts);
        }
        let decisions = BTreeMap::from([(theirs, None)]);
        let mut range = KeyRange::all();
        let mut pages = Vec::new();
        loop {
            let locks = locks_of(&engine, &range, &decisions, RESOLVED_TOGETHER).unwrap();
            assert!(locks.iter().all(|lock| lock.start_ts == theirs));
            pages.push(locks.len());
            match locks.last() {
                Some(last) => range.start = Bound::Excluded(last.key.clone()),
                None => break,
            }
        }
        assert_eq!(pages, [RESOLVED_TOGETHER, 300 - RESOLVED_TOGETHER, 0]);
    }
}
