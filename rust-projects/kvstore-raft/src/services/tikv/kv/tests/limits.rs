//! Tests that a small request cannot take much memory, disk space or time, or damage a key.

use percolator::LOGICAL_BITS;
use tonic::Code;

use super::*;
use crate::services::tikv::{resolving, transactional};

fn world() -> World {
    let world = World::new();
    world.set_region(region('x', 1));
    world
}

/// Returns the asynchronous prewrite of the primary key `d`.
async fn prewrite(world: &World, secondaries: Vec<Bytes>) -> pb::PrewriteRequest {
    pb::PrewriteRequest {
        context: context(1),
        mutations: mutation(&key('x', "d")),
        primary_lock: key('x', "d"),
        start_version: world.timestamp().await.0,
        lock_ttl: 1 << 30,
        use_async_commit: true,
        secondaries,
        ..Default::default()
    }
}

#[tokio::test]
async fn prewrite_with_repeated_or_oversized_keys_is_refused() {
    let world = world();
    let short = key('x', "d2");
    let long = Bytes::from(vec![b'x'; 8193]);
    let mut repeated = prewrite(&world, vec![]).await;
    repeated.mutations.extend(repeated.mutations.clone());
    let mut long_primary = prewrite(&world, vec![]).await;
    long_primary.primary_lock = long.clone();

    for (request, text) in [
        (repeated, "more than once"),
        (long_primary, "8193 bytes long"),
        (
            prewrite(&world, vec![long.clone()]).await,
            "8193 bytes long",
        ),
        (
            prewrite(&world, vec![short; 10_001]).await,
            "without async commit",
        ),
        (
            prewrite(&world, vec![long.slice(1..); 129]).await,
            "without async commit",
        ),
    ] {
        let refused = transactional::prewrite(&world.store, request).await;
        assert!(
            matches!(&refused, Err(Failure::Invalid(why)) if why.contains(text)),
            "{refused:?}"
        );
    }
}

#[tokio::test]
async fn lock_may_name_keys_of_other_regions_but_not_raw_keys() {
    let world = world();
    for (mode, is_accepted) in [('r', false), ('x', true)] {
        let mut far_primary = prewrite(&world, vec![]).await;
        far_primary.primary_lock = key(mode, "z");
        for request in [far_primary, prewrite(&world, vec![key(mode, "z")]).await] {
            let result = transactional::prewrite(&world.store, request).await;
            assert_eq!(result.is_ok(), is_accepted, "{result:?}");
        }
    }
}

#[tokio::test]
async fn locks_that_name_each_other_as_primary_are_rolled_back() {
    let world = world();
    let first = key('x', "d");
    let second = key('x', "d2");
    let usual = prewrite(&world, vec![]).await;
    for (key, primary) in [(&first, &second), (&second, &first)] {
        let request = pb::PrewriteRequest {
            mutations: mutation(key),
            primary_lock: primary.clone(),
            use_async_commit: false,
            ..usual.clone()
        };
        let locked = transactional::prewrite(&world.store, request).await;
        assert_eq!(locked.unwrap().errors, []);
    }

    // Neither lock is a real primary. The check is refused until the lock has expired.
    let check = |current_ts| pb::CheckTxnStatusRequest {
        context: context(1),
        primary_key: second.clone(),
        lock_ts: usual.start_version,
        current_ts,
        ..Default::default()
    };
    let alive = resolving::check_status(&world.store, check(usual.start_version)).await;
    assert!(matches!(alive, Err(Failure::Refused(_))), "{alive:?}");
    let expired = resolving::check_status(&world.store, check(u64::MAX)).await;
    assert_eq!(expired.unwrap(), pb::CheckTxnStatusResponse::default());
}

#[tokio::test]
async fn lock_is_resolved_although_its_primary_was_committed_too_early() {
    let world = world();
    let mut request = prewrite(&world, vec![]).await;
    request.use_async_commit = false;
    let start_version = request.start_version;

    // The commit timestamp is issued first, so it is below the secondary's `min_commit_ts`.
    let commit_version = world.timestamp().await.0;
    let secondary = pb::PrewriteRequest {
        mutations: mutation(&key('x', "d2")),
        min_commit_ts: world.timestamp().await.0,
        ..request.clone()
    };
    for request in [request, secondary] {
        transactional::prewrite(&world.store, request)
            .await
            .unwrap();
    }

    for name in ["d", "d2"] {
        let request = pb::ResolveLockRequest {
            context: context(1),
            keys: vec![key('x', name)],
            start_version,
            commit_version,
            ..Default::default()
        };
        resolving::resolve(&world.store, request).await.unwrap();
    }
}

#[tokio::test]
async fn secondary_keys_are_listed_in_status_replies_but_not_in_reads() {
    let world = world();
    let request = prewrite(&world, vec![key('x', "d2"); 10_000]).await;
    let lock_ts = request.start_version;
    transactional::prewrite(&world.store, request)
        .await
        .unwrap();

    let get = pb::BatchGetRequest {
        context: context(1),
        keys: vec![key('x', "d")],
        version: u64::MAX,
        need_commit_ts: false,
    };
    let mut found = transactional::batch_get(&world.store, get).await.unwrap();
    let lock = found.pairs.remove(0).error.unwrap().locked.unwrap();
    assert!(lock.use_async_commit && lock.secondaries.is_empty());

    let check = pb::CheckTxnStatusRequest {
        context: context(1),
        primary_key: key('x', "d"),
        lock_ts,
        ..Default::default()
    };
    let status = resolving::check_status(&world.store, check).await.unwrap();
    assert_eq!(status.lock_info.unwrap().secondaries.len(), 10_000);
}

#[tokio::test]
async fn resolving_keys_for_several_transactions_is_refused() {
    let world = world();
    let info = |txn| pb::TxnInfo {
        txn,
        ..Default::default()
    };
    let request = pb::ResolveLockRequest {
        context: context(1),
        keys: vec![key('x', "d")],
        txn_infos: vec![info(1), info(2)],
        ..Default::default()
    };
    let refused = resolving::resolve(&world.store, request).await;
    assert!(matches!(refused, Err(Failure::Invalid(_))), "{refused:?}");
}

#[tokio::test]
async fn pessimistic_rollback_without_keys_removes_all_locks_of_its_transaction() {
    let world = world();
    let [dead, living] = [world.timestamp().await.0, world.timestamp().await.0];
    for (start_ts, count) in [(dead, 600), (living, 1)] {
        let keys = (0..count).map(|number| key('x', &format!("d{start_ts}-{number}")));
        let mutations = Vec::from_iter(keys.flat_map(|key| mutation(&key)));
        let request = pb::PessimisticLockRequest {
            context: context(1),
            primary_lock: mutations[0].key.clone(),
            mutations,
            start_version: start_ts,
            for_update_ts: start_ts,
            lock_ttl: 1000,
            ..Default::default()
        };
        transactional::lock(&world.store, request).await.unwrap();
    }

    let rollback = pb::PessimisticRollbackRequest {
        context: context(1),
        start_version: dead,
        for_update_ts: dead,
        ..Default::default()
    };
    transactional::unlock(&world.store, rollback).await.unwrap();

    let scan = pb::ScanLockRequest {
        context: context(1),
        max_version: living,
        start_key: key('x', "c"),
        end_key: key('x', "e"),
        ..Default::default()
    };
    let left = resolving::scan_locks(&world.store, scan).await.unwrap();
    let owners = Vec::from_iter(left.locks.iter().map(|lock| lock.lock_version));
    assert_eq!(owners, [living]);
}

#[tokio::test]
async fn list_of_locks_must_fit_into_a_reply() {
    let world = world();
    let mut request = prewrite(&world, vec![]).await;
    request.primary_lock = key('x', &"d".repeat(8188));
    let keys = (0..600).map(|i| key('x', &format!("d{i}")));
    request.mutations = keys.flat_map(|key| mutation(&key)).collect();
    transactional::prewrite(&world.store, request)
        .await
        .unwrap();

    // Each of the 600 locks repeats the primary key of 8 KiB.
    let scan = Request::new(pb::ScanLockRequest {
        context: context(1),
        start_key: key('x', "d"),
        max_version: u64::MAX,
        ..Default::default()
    });
    let refused = service(&world).kv_scan_lock(scan).await.map(drop);
    assert_eq!(refused.unwrap_err().code(), Code::OutOfRange);
}

#[tokio::test]
async fn raw_requests_have_a_limit_on_the_values_that_they_read() {
    let world = world();
    world.set_region(region('r', 1));
    let put = pb::RawPutRequest {
        context: context(1),
        key: key('r', "d"),
        value: vec![0; 1 << 20].into(),
        ..Default::default()
    };
    raw::put(&world.store, put).await.unwrap();

    let range = pb::KeyRange {
        start_key: key('r', "c"),
        end_key: key('r', "e"),
    };
    let scan = |times| pb::RawBatchScanRequest {
        context: context(1),
        ranges: vec![range.clone(); times],
        each_limit: 1,
        key_only: true,
        ..Default::default()
    };
    assert!(raw::batch_scan(&world.store, scan(200)).await.is_ok());
    let refused = raw::batch_scan(&world.store, scan(300)).await.map(drop);
    assert!(matches!(refused, Err(Failure::ReplyTooLong)), "{refused:?}");
}

#[test]
fn long_bounds_of_a_range_are_shortened() {
    let bytes = |len| Bytes::from(vec![b'x'; len]);
    let range = crate::services::tikv::convert::range(bytes(1), bytes(1 << 20));
    assert!(range.contains(&bytes(8192)));
    assert_eq!(range.end, std::ops::Bound::Excluded(bytes(8193)));
}

#[tokio::test]
async fn changes_with_a_timestamp_in_the_future_are_refused() {
    let world = world();
    let store = &world.store;
    let future = world.timestamp().await.0 + (HOUR_MS << LOGICAL_BITS);
    let mut late = prewrite(&world, vec![]).await;
    late.min_commit_ts = future;
    let commit = pb::CommitRequest {
        context: context(1),
        commit_version: future,
        ..Default::default()
    };
    let rollback = pb::BatchRollbackRequest {
        context: context(1),
        start_version: future,
        ..Default::default()
    };
    let check = pb::CheckTxnStatusRequest {
        context: context(1),
        primary_key: key('x', "d"),
        caller_start_ts: future,
        ..Default::default()
    };

    for refused in [
        transactional::prewrite(store, late).await.map(drop),
        transactional::commit(store, commit).await.map(drop),
        transactional::rollback(store, rollback).await.map(drop),
        resolving::check_status(store, check).await.map(drop),
    ] {
        assert!(
            matches!(refused, Err(Failure::TimestampNotIssued(_))),
            "{refused:?}"
        );
    }
}

#[tokio::test]
async fn async_primary_with_a_two_phase_secondary_is_rolled_back() {
    let world = world();
    let primary = prewrite(&world, vec![key('x', "d2")]).await;
    let lock_ts = primary.start_version;
    let secondary = pb::PrewriteRequest {
        mutations: mutation(&key('x', "d2")),
        use_async_commit: false,
        ..primary.clone()
    };
    for request in [primary, secondary] {
        transactional::prewrite(&world.store, request)
            .await
            .unwrap();
    }

    let check = pb::CheckTxnStatusRequest {
        context: context(1),
        primary_key: key('x', "d"),
        lock_ts,
        current_ts: u64::MAX,
        ..Default::default()
    };
    let status = resolving::check_status(&world.store, check).await.unwrap();
    assert_eq!(status.action(), pb::Action::TtlExpireRollback);
}

#[tokio::test]
async fn repeated_key_is_checked_only_once() {
    let world = world();
    let request = prewrite(&world, vec![]).await;
    let check = pb::CheckSecondaryLocksRequest {
        context: context(1),
        keys: vec![key('x', "d"); 3],
        start_version: request.start_version,
    };
    transactional::prewrite(&world.store, request)
        .await
        .unwrap();
    let state = resolving::check_secondaries(&world.store, check).await;
    assert_eq!(state.unwrap().locks.len(), 1);
}

/// Returns the request for the status of the transaction whose primary key is `d`.
fn status_request(lock_ts: u64) -> pb::CheckTxnStatusRequest {
    pb::CheckTxnStatusRequest {
        context: context(1),
        primary_key: key('x', "d"),
        lock_ts,
        ..Default::default()
    }
}

#[tokio::test]
async fn no_request_gives_a_lock_an_endless_lifetime() {
    let world = world();
    let store = &world.store;
    let mut request = prewrite(&world, vec![]).await;
    let start_version = request.start_version;
    let assert_limited = async || {
        let found = resolving::check_status(store, status_request(start_version)).await;
        let ttl_ms = found.unwrap().lock_ttl;
        assert!((120_000..3_600_000).contains(&ttl_ms), "{ttl_ms}");
    };

    let lock = pb::PessimisticLockRequest {
        context: context(1),
        mutations: mutation(&key('x', "d")),
        primary_lock: key('x', "d"),
        start_version,
        for_update_ts: start_version,
        lock_ttl: u64::MAX,
        ..Default::default()
    };
    transactional::lock(store, lock).await.unwrap();
    assert_limited().await;

    request.lock_ttl = u64::MAX;
    transactional::prewrite(store, request).await.unwrap();
    assert_limited().await;

    let heartbeat = pb::TxnHeartBeatRequest {
        context: context(1),
        primary_lock: key('x', "d"),
        start_version,
        advise_lock_ttl: u64::MAX,
    };
    transactional::heartbeat(store, heartbeat).await.unwrap();
    assert_limited().await;
}

#[tokio::test]
async fn old_transaction_can_extend_its_lock() {
    const DAY_MS: u64 = 86_400_000;
    let world = world();
    let mut request = prewrite(&world, vec![]).await;
    request.start_version -= DAY_MS << LOGICAL_BITS;
    request.lock_ttl = DAY_MS + 20_000;
    let store = &world.store;
    let check = status_request(request.start_version);
    transactional::prewrite(store, request).await.unwrap();
    let found = resolving::check_status(store, check).await.unwrap();
    assert_eq!(found.lock_ttl, DAY_MS + 20_000);
}

#[tokio::test]
async fn commit_in_the_future_rolls_back_only_a_two_phase_commit() {
    for use_async_commit in [false, true] {
        let world = world();
        let store = &world.store;
        let mut request = prewrite(&world, vec![]).await;
        request.use_async_commit = use_async_commit;
        let start_version = request.start_version;
        transactional::prewrite(store, request).await.unwrap();

        let commit = pb::CommitRequest {
            context: context(1),
            keys: vec![key('x', "d")],
            start_version,
            commit_version: start_version + (HOUR_MS << LOGICAL_BITS),
        };
        transactional::commit(store, commit).await.unwrap_err();
        let found = resolving::check_status(store, status_request(start_version)).await;
        assert_eq!(found.unwrap().lock_info.is_some(), use_async_commit);
    }
}

#[tokio::test]
async fn client_cannot_force_the_rollback_of_a_complete_async_commit() {
    let world = world();
    let store = &world.store;
    let mut request = prewrite(&world, vec![key('x', "d2")]).await;
    request.mutations.extend(mutation(&key('x', "d2")));
    let check = pb::CheckTxnStatusRequest {
        current_ts: u64::MAX,
        force_sync_commit: true,
        ..status_request(request.start_version)
    };
    let prewritten = transactional::prewrite(store, request).await.unwrap();
    let found = resolving::check_status(store, check).await.unwrap();
    assert_eq!(found.commit_version, prewritten.min_commit_ts);
}

#[tokio::test]
async fn pairs_with_different_ttls_are_written_in_one_entry() {
    let world = world();
    world.set_region(region('r', 1));
    let keys = ["c", "d"].map(|name| key('r', name));
    let pair = |key| pb::KvPair {
        key,
        ..Default::default()
    };
    let put = pb::RawBatchPutRequest {
        context: context(1),
        pairs: keys.clone().map(pair).into(),
        ttls: vec![0, 3600],
        ..Default::default()
    };

    // The first change of a term also writes the timestamp window.
    world.node.changes_left.store(2, Relaxed);
    raw::batch_put(&world.store, put).await.unwrap();

    for (key, has_ttl) in keys.into_iter().zip([false, true]) {
        let request = pb::RawGetKeyTtlRequest {
            context: context(1),
            key,
            ..Default::default()
        };
        let found = raw::ttl(&world.store, request).await.unwrap();
        assert_eq!((found.not_found, found.ttl > 0), (false, has_ttl));
    }
}

#[tokio::test]
async fn requests_with_very_long_lists_are_refused() {
    const TOO_MANY_ITEMS: usize = 100_001;
    let world = world();
    let store = &world.store;
    let unlock = pb::PessimisticRollbackRequest {
        context: context(1),
        keys: vec![key('x', "d"); TOO_MANY_ITEMS],
        ..Default::default()
    };
    let resolve = pb::ResolveLockRequest {
        context: context(1),
        txn_infos: vec![Default::default(); TOO_MANY_ITEMS],
        ..Default::default()
    };
    let scan = pb::RawBatchScanRequest {
        context: context(1),
        ranges: vec![Default::default(); TOO_MANY_ITEMS],
        ..Default::default()
    };
    let mut get = pb::GetRequest {
        context: context(1),
        key: key('x', "d"),
        version: 1,
    };
    get.context.as_mut().unwrap().resolved_locks = vec![1; TOO_MANY_ITEMS];

    for refused in [
        transactional::unlock(store, unlock).await.map(drop),
        transactional::get(store, get).await.map(drop),
        resolving::resolve(store, resolve).await.map(drop),
        raw::batch_scan(store, scan).await.map(drop),
    ] {
        assert!(
            matches!(&refused, Err(Failure::Invalid(why)) if why.contains("smaller requests")),
            "{refused:?}"
        );
    }
}

#[tokio::test]
async fn scan_stops_when_its_keys_no_longer_fit_into_a_reply() {
    use percolator::{Timestamp, Write, WriteKind, write_key};
    use storage::Engine;

    let world = world();
    let engine = &world.node.engine;
    let put = Write::new(WriteKind::Put, Timestamp(1), Some("v".into())).encode();
    for i in 0..600 {
        let record = write_key(&key('x', &format!("d{i:08000}")), Timestamp(2));
        engine.put(&record, &put).unwrap();
    }
    // A scan that reaches this record fails with another error.
    let last = write_key(&key('x', "dz"), Timestamp(2));
    engine.put(&last, b"?").unwrap();

    let scan = pb::ScanRequest {
        context: context(1),
        start_key: key('x', "d"),
        limit: u32::MAX,
        version: 2,
        ..Default::default()
    };
    let refused = transactional::scan(&world.store, scan).await.map(drop);
    assert!(matches!(refused, Err(Failure::ReplyTooLong)), "{refused:?}");
}

#[tokio::test]
async fn decoded_keys_share_no_memory_with_their_message() {
    use proto::tikv::tikvpb::tikv_client::TikvClient;

    let world = world();
    let request = prewrite(&world, vec![]).await;
    let status = status_request(request.start_version);
    // Clients and servers decode with the same function.
    let mut client = TikvClient::new(service(&world).routes());
    client.kv_prewrite(request).await.unwrap();
    let reply = client.kv_check_txn_status(status).await.unwrap();
    let lock = reply.into_inner().lock_info.unwrap();
    assert!(lock.key.is_unique() && lock.primary_lock.is_unique());
}
