//! Tests that each request is checked against the current region of the cluster, and uses the time
//! of the cluster.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::clock::SteadyClock;
use proto::tikv::errorpb;
use proto::tikv::kvrpcpb::{ApiVersion, Context};
use proto::tikv::metapb::{Peer, RegionEpoch};
use replica::Epoch;

mod limits;

use super::*;
use crate::node::cluster_state::TikvClock;
use crate::services::tikv::fake::World;
use crate::services::tikv::raw;

/// The first key of the region, a key inside, the end of the region, and a key above the end.
const KEYS: [&str; 4] = ["c", "d", "e", "f"];

const HOUR_MS: u64 = 3_600_000;

/// Returns a key of API version 2. `mode` is `r` for raw and `x` for transactional keys.
fn key(mode: char, key: &str) -> Bytes {
    format!("{mode}\0\0\0{key}").into()
}

fn encoded(mode: char, name: &str) -> Bytes {
    percolator::memcomparable_key(&key(mode, name)).into()
}

/// Returns a region that begins at the first of [`KEYS`] and ends at the third. `mode` is `r` for
/// raw and `x` for transactional keys, and `version` is the number of changes of the region.
fn region(mode: char, version: u64) -> ([Bytes; 2], Epoch) {
    let epoch = Epoch {
        version,
        configuration: 1,
    };
    ([encoded(mode, KEYS[0]), encoded(mode, KEYS[2])], epoch)
}

/// Returns the context of a client that knows the [`region`] in this `version`.
fn context(version: u64) -> Option<Context> {
    Some(Context {
        region_id: 2,
        region_epoch: Some(RegionEpoch {
            conf_ver: 1,
            version,
        }),
        peer: Some(Peer {
            id: 1,
            store_id: 1,
            ..Peer::default()
        }),
        api_version: ApiVersion::V2.into(),
        ..Context::default()
    })
}

/// Returns the context for the first region, before a test has set another region.
fn unsplit_context() -> Option<Context> {
    context(1).map(|context| Context {
        region_id: 1,
        ..context
    })
}

/// The name of each request, and the region error in its response.
type Answers = Vec<(&'static str, Option<errorpb::Error>)>;

macro_rules! answers {
    ($service:ident; $($method:ident($request:expr);)*) => {
        vec![$((
            stringify!($method),
            $service.$method(Request::new($request)).await.unwrap().into_inner().region_error,
        )),*]
    };
}

fn mutation(key: &Bytes) -> Vec<pb::Mutation> {
    vec![pb::Mutation {
        key: key.clone(),
        ..pb::Mutation::default()
    }]
}

/// Sends each kind of request for single transactional keys, with the key `key`.
async fn send_txn_key_requests(
    service: &KvService,
    context: Option<Context>,
    key: &Bytes,
) -> Answers {
    let key = key.clone();
    let keys = vec![key.clone()];
    let start_version = service.store.timestamps(&[1]).await.unwrap()[0].last().0;
    answers! { service;
        kv_get(pb::GetRequest { context: context.clone(), key: key.clone(), version: start_version });
        kv_batch_get(pb::BatchGetRequest { context: context.clone(), keys: keys.clone(), version: start_version, need_commit_ts: false });
        kv_prewrite(pb::PrewriteRequest { context: context.clone(), mutations: mutation(&key), primary_lock: key.clone(), start_version, ..pb::PrewriteRequest::default() });
        kv_commit(pb::CommitRequest { context: context.clone(), keys: keys.clone(), start_version, commit_version: start_version + 1 });
        kv_batch_rollback(pb::BatchRollbackRequest { context: context.clone(), keys: keys.clone(), start_version });
        kv_pessimistic_lock(pb::PessimisticLockRequest { context: context.clone(), mutations: mutation(&key), primary_lock: key.clone(), start_version, for_update_ts: start_version, ..pb::PessimisticLockRequest::default() });
        kv_pessimistic_rollback(pb::PessimisticRollbackRequest { context: context.clone(), keys: keys.clone(), start_version, for_update_ts: start_version });
        kv_txn_heart_beat(pb::TxnHeartBeatRequest { context: context.clone(), primary_lock: key.clone(), start_version, ..pb::TxnHeartBeatRequest::default() });
        kv_check_txn_status(pb::CheckTxnStatusRequest { context: context.clone(), primary_key: key.clone(), lock_ts: start_version, ..pb::CheckTxnStatusRequest::default() });
        kv_check_secondary_locks(pb::CheckSecondaryLocksRequest { context: context.clone(), keys: keys.clone(), start_version });
        kv_resolve_lock(pb::ResolveLockRequest { context, keys, start_version, ..pb::ResolveLockRequest::default() });
    }
}

/// Sends each kind of request for single raw keys, with the key `key`.
async fn send_raw_key_requests(
    service: &KvService,
    context: Option<Context>,
    key: &Bytes,
) -> Answers {
    let key = key.clone();
    let keys = vec![key.clone()];
    let pairs = vec![pb::KvPair {
        key: key.clone(),
        ..pb::KvPair::default()
    }];
    answers! { service;
        raw_get(pb::RawGetRequest { context: context.clone(), key: key.clone(), ..pb::RawGetRequest::default() });
        raw_batch_get(pb::RawBatchGetRequest { context: context.clone(), keys: keys.clone(), ..pb::RawBatchGetRequest::default() });
        raw_put(pb::RawPutRequest { context: context.clone(), key: key.clone(), ..pb::RawPutRequest::default() });
        raw_batch_put(pb::RawBatchPutRequest { context: context.clone(), pairs, ..pb::RawBatchPutRequest::default() });
        raw_delete(pb::RawDeleteRequest { context: context.clone(), key: key.clone(), ..pb::RawDeleteRequest::default() });
        raw_batch_delete(pb::RawBatchDeleteRequest { context: context.clone(), keys, ..pb::RawBatchDeleteRequest::default() });
        raw_get_key_ttl(pb::RawGetKeyTtlRequest { context: context.clone(), key: key.clone(), ..pb::RawGetKeyTtlRequest::default() });
        raw_compare_and_swap(pb::RawCasRequest { context, key, previous_not_exist: true, ..pb::RawCasRequest::default() });
    }
}

/// Sends each kind of request that reads the range `[start, end)`. `mode` is `r` for raw and `x`
/// for transactional keys.
async fn send_scans(
    service: &KvService,
    mode: char,
    context: Option<Context>,
    range: [&str; 2],
    reverse: bool,
) -> Answers {
    let mut ends = range.map(|name| key(mode, name));
    if reverse {
        ends.reverse();
    }
    let [start_key, end_key] = ends;
    if mode == 'r' {
        let ranges = vec![pb::KeyRange {
            start_key: start_key.clone(),
            end_key: end_key.clone(),
        }];
        return answers! { service;
            raw_scan(pb::RawScanRequest { context: context.clone(), start_key, end_key, limit: 10, reverse, ..pb::RawScanRequest::default() });
            raw_batch_scan(pb::RawBatchScanRequest { context, ranges, each_limit: 10, reverse, ..pb::RawBatchScanRequest::default() });
        };
    }
    let mut answers = answers! { service;
        kv_scan(pb::ScanRequest { context: context.clone(), start_key: start_key.clone(), end_key: end_key.clone(), limit: 10, reverse, version: 1, ..pb::ScanRequest::default() });
    };
    if !reverse {
        answers.extend(answers! { service;
            kv_scan_lock(pb::ScanLockRequest { context, start_key, end_key, max_version: 1, ..pb::ScanLockRequest::default() });
        });
    }
    answers
}

/// Sends the request that deletes the range `[start, end)`. `mode` is `r` for raw and `x` for
/// transactional keys.
async fn send_range_deletion(
    service: &KvService,
    mode: char,
    context: Option<Context>,
    range: [&str; 2],
) -> Answers {
    let [start_key, end_key] = range.map(|name| key(mode, name));
    match mode {
        'x' => answers! { service;
            kv_delete_range(pb::DeleteRangeRequest { context, start_key, end_key, ..pb::DeleteRangeRequest::default() });
        },
        _ => answers! { service;
            raw_delete_range(pb::RawDeleteRangeRequest { context, start_key, end_key, ..pb::RawDeleteRangeRequest::default() });
        },
    }
}

async fn send_key_requests(
    service: &KvService,
    mode: char,
    context: Option<Context>,
    name: &str,
) -> Answers {
    match mode {
        'x' => send_txn_key_requests(service, context, &key(mode, name)).await,
        _ => send_raw_key_requests(service, context, &key(mode, name)).await,
    }
}

fn service(world: &World) -> KvService {
    KvService::new(Arc::clone(&world.store))
}

fn assert_accepted(answers: Answers) {
    for (method, error) in answers {
        assert_eq!(error, None, "{method}");
    }
}

fn assert_outside(answers: Answers) {
    for (method, error) in answers {
        let error = error.unwrap_or_else(|| panic!("{method} was accepted"));
        assert!(error.key_not_in_region.is_some(), "{method}: {error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_with_an_old_epoch_gets_the_current_region() {
    let world = World::new();
    let service = service(&world);
    for mode in ['x', 'r'] {
        world.set_region(region(mode, 7));
        let mut answers = send_key_requests(&service, mode, context(6), KEYS[1]).await;
        answers.extend(send_scans(&service, mode, context(6), [KEYS[0], KEYS[1]], false).await);
        answers.extend(send_scans(&service, mode, context(6), [KEYS[0], KEYS[1]], true).await);
        answers.extend(send_range_deletion(&service, mode, context(6), [KEYS[0], KEYS[1]]).await);

        for (method, error) in answers {
            let error = error.unwrap_or_else(|| panic!("{method} was accepted"));
            let current = &error.epoch_not_match.unwrap().current_regions[0];
            assert_eq!(current.start_key, encoded(mode, KEYS[0]), "{method}");
            assert_eq!(current.end_key, encoded(mode, KEYS[2]), "{method}");
            assert_eq!(current.region_epoch.unwrap().version, 7, "{method}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_outside_the_region_are_refused() {
    let world = World::new();
    let service = service(&world);
    for mode in ['x', 'r'] {
        world.set_region(region(mode, 2));
        for name in ["b", KEYS[2], KEYS[3]] {
            assert_outside(send_key_requests(&service, mode, context(2), name).await);
        }
        for name in [KEYS[0], KEYS[1]] {
            assert_accepted(send_key_requests(&service, mode, context(2), name).await);
        }

        // A scan must start in the region: at its lower bound, or at its upper bound in reverse.
        // Each row says whether the forward and the backward scan are accepted.
        let [first, within, behind, beyond] = KEYS;
        for (range, forward, backward) in [
            ([first, behind], true, true),
            ([within, beyond], true, false),
            (["b", within], false, true),
            ([behind, beyond], false, false),
        ] {
            for (reverse, is_accepted) in [(false, forward), (true, backward)] {
                let answers = send_scans(&service, mode, context(2), range, reverse).await;
                if is_accepted {
                    assert_accepted(answers);
                } else {
                    assert_outside(answers);
                }
            }
        }

        // A deletion must lie in the region completely.
        assert_accepted(send_range_deletion(&service, mode, context(2), [first, behind]).await);
        assert_outside(send_range_deletion(&service, mode, context(2), [within, beyond]).await);
        assert_outside(send_range_deletion(&service, mode, context(2), ["b", within]).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_beyond_the_region_returns_only_keys_of_the_region() {
    let world = World::new();
    let service = service(&world);
    let pairs = ["b", "c", "d", "e"].map(|name| pb::KvPair {
        key: key('r', name),
        ..pb::KvPair::default()
    });
    let put = service.raw_batch_put(Request::new(pb::RawBatchPutRequest {
        context: unsplit_context(),
        pairs: pairs.into(),
        ..pb::RawBatchPutRequest::default()
    }));
    assert_eq!(put.await.unwrap().into_inner().region_error, None);

    world.set_region(region('r', 2));
    for (reverse, range, expected) in [
        (false, ["c", "z"], ["c", "d"]),
        (true, ["e", "a"], ["d", "c"]),
    ] {
        let [start_key, end_key] = range.map(|name| key('r', name));
        let scan = service.raw_scan(Request::new(pb::RawScanRequest {
            context: context(2),
            start_key,
            end_key,
            limit: 10,
            reverse,
            ..pb::RawScanRequest::default()
        }));
        let found = scan.await.unwrap().into_inner();
        assert_eq!(found.region_error, None);
        let found = found.kvs.into_iter().map(|pair| pair.key);
        let expected = expected.map(|name| key('r', name));
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_errors_and_unknown_outcomes_are_counted() {
    let world = World::new();
    let service = service(&world);
    let put = async || {
        let put = service.raw_put(Request::new(pb::RawPutRequest {
            context: unsplit_context(),
            key: key('r', "k"),
            ..pb::RawPutRequest::default()
        }));
        put.await.unwrap().into_inner().region_error
    };
    let counts = || {
        let puts = &service.store.metrics().tikv()[Method::raw_put as usize].1;
        [
            RequestOutcome::Answered,
            RequestOutcome::Busy,
            RequestOutcome::Unknown,
        ]
        .map(|one| puts.of(one).get())
    };

    assert_eq!(put().await, None);
    assert_eq!(counts(), [1, 0, 0]);

    // Two permits use up the quota of the request queue.
    let all = (world.inbox.permit(0).await, world.inbox.permit(0).await);
    assert!(put().await.unwrap().server_is_busy.is_some());
    assert_eq!(counts(), [1, 1, 0]);
    drop(all);

    // The node loses leadership while the change is in the log.
    world.node.leads.store(false, Relaxed);
    assert!(put().await.unwrap().not_leader.is_some());
    assert_eq!(counts(), [1, 1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_ttls_and_timestamps_use_the_steady_clock() {
    let world = World::new();
    let store = &world.store;
    world.set_region(region('r', 1));
    let set_clock = |ms| {
        let mut leadership = store.leadership();
        leadership.clock = Some(TikvClock {
            steady: SteadyClock::new(Duration::ZERO, ms),
            started: Instant::now(),
            offset_ms: 0,
        });
        store.shared().set_leadership(leadership);
    };

    set_clock(0);
    let put = pb::RawPutRequest {
        context: context(1),
        key: key('r', "d"),
        value: "value".into(),
        ttl: 2 * 3600,
        ..Default::default()
    };
    raw::put(store, put).await.unwrap();

    for (hours, is_expired) in [(1, false), (3, true)] {
        set_clock(hours * HOUR_MS);
        let get = pb::RawGetRequest {
            context: context(1),
            key: key('r', "d"),
            ..Default::default()
        };
        assert_eq!(raw::get(store, get).await.unwrap().not_found, is_expired);
        assert_eq!(world.timestamp().await.physical_ms() / HOUR_MS, hours);
    }
}

#[test]
fn each_method_of_the_protocol_has_a_handler() {
    let protocol = include_str!("../../../../../lib/cluster/proto/proto/tikv/tikvpb.proto");
    for declaration in protocol.split("  rpc ").skip(1) {
        let (name, _) = declaration.split_once('(').unwrap();
        assert!(
            name == "BatchCommands" || find_handler(name).is_some(),
            "{name}"
        );
    }
}
