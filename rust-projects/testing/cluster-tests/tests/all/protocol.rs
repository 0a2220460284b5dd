//! Tests of details of the TiKV protocol that the client's own tests hardly cover. The requests are
//! sent without the client library.

use std::time::{Duration, Instant};

use proto::tikv::kvrpcpb::{self, Context, Op};
use proto::tikv::metapb::RegionEpoch;
use proto::tikv::pdpb::{
    GetAllStoresRequest, GetGcSafePointRequest, GetMembersRequest, GetRegionByIdRequest,
    GetRegionRequest, ScanRegionsRequest, TsoRequest, UpdateGcSafePointRequest,
    UpdateServiceGcSafePointRequest,
};
use proto::tikv::tikvpb::tikv_client::TikvClient;
use tikv_client::{TimestampExt, TransactionClient};
use tonic::Code;

use crate::support::requests::{
    ManualTransaction, channel, context, driver, keyspace_key, leader, now, timestamp,
};
use crate::support::{TikvCluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn placement_driver_fails_if_no_leader_is_elected_in_time() {
    let mut cluster = TikvCluster::reserve(3);
    cluster.run(1);
    let mut driver = driver(&cluster, 1).await;
    let began = Instant::now();
    let alone = driver.get_members(GetMembersRequest::default()).await;
    assert_eq!(alone.unwrap_err().code(), Code::Unavailable);
    assert!(began.elapsed() >= Duration::from_millis(1400), "it waits");

    cluster.run(2);
    cluster.run(3);
    // Wait until all three nodes are known. A node is known only after it has sent its address to
    // the leader.
    until("a leader is elected and all are known", async || {
        let members = driver.get_members(GetMembersRequest::default()).await;
        let members = members.ok()?.into_inner();
        let header = members.header.unwrap();
        assert!(header.cluster_id > 0 && header.error.is_none());
        let leader = members.leader.unwrap();
        assert!(members.members.contains(&leader));
        assert!(leader.client_urls[0].starts_with("http://127.0.0.1:"));
        (members.members.len() == 3).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_increase_across_a_leader_change() {
    let mut cluster = TikvCluster::start(3);
    let first = leader(&cluster, 1).await;
    let mut last = 0;
    for _ in 0..100 {
        let given = timestamp(&mut driver(&cluster, first).await).await.unwrap();
        assert!(given > last);
        last = given;
    }
    let other = first % 3 + 1;
    let refused = timestamp(&mut driver(&cluster, other).await).await;
    assert_eq!(refused.unwrap_err().code(), Code::Unavailable);

    // A stream without requests must also end when its node is no longer the leader.
    let mut idle = driver(&cluster, first).await;
    let silence = tokio_stream::pending::<TsoRequest>();
    let mut responses = idle.tso(silence).await.unwrap().into_inner();
    cluster.nodes.kill(first);
    assert!(!matches!(responses.message().await, Ok(Some(_))));

    let given = until("the next leader gives timestamps", async || {
        let next = leader(&cluster, other).await;
        if next == first {
            return None;
        }
        timestamp(&mut driver(&cluster, next).await).await.ok()
    })
    .await;
    assert!(given > last, "{given} after {last}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_returns_the_region_of_a_key_and_all_stores() {
    let cluster = TikvCluster::start(3);
    let leader_id = leader(&cluster, 1).await as u64;
    for id in 1..=3 {
        let mut driver = driver(&cluster, id).await;
        until("all three nodes have registered", async || {
            let reply = driver.get_all_stores(GetAllStoresRequest::default()).await;
            (reply.unwrap().into_inner().stores.len() == 3).then_some(())
        })
        .await;

        let by_key = driver.get_region(GetRegionRequest {
            region_key: "x".into(),
            ..GetRegionRequest::default()
        });
        let by_key = by_key.await.unwrap().into_inner();
        assert_eq!(by_key.leader.as_ref().unwrap().store_id, leader_id);
        let region = by_key.region.clone().unwrap();
        assert_eq!(region.peers.len(), 3);
        assert!(
            !region.end_key.is_empty(),
            "an empty end would mean that more regions follow"
        );

        let by_id = driver.get_region_by_id(GetRegionByIdRequest {
            region_id: region.id,
            ..GetRegionByIdRequest::default()
        });
        assert_eq!(by_id.await.unwrap().into_inner().region, by_key.region);

        let scanned = driver.scan_regions(ScanRegionsRequest {
            limit: 10,
            ..ScanRegionsRequest::default()
        });
        let scanned = scanned.await.unwrap().into_inner();
        assert_eq!(scanned.region_metas[0], region);
        assert!(scanned.region_metas[1].end_key.is_empty());

        let unknown = driver.get_region_by_id(GetRegionByIdRequest {
            region_id: 77,
            ..GetRegionByIdRequest::default()
        });
        let header = unknown.await.unwrap().into_inner().header.unwrap();
        assert!(header.error.unwrap().message.contains("77"));

        let stores = driver.get_all_stores(GetAllStoresRequest::default()).await;
        let stores = stores.unwrap().into_inner().stores;
        assert_eq!(stores.len(), 3);
        assert_eq!(stores[id - 1].address, cluster.endpoints()[id - 1]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn safe_point_only_rises_and_respects_service_safe_points() {
    let cluster = TikvCluster::start(3);
    leader(&cluster, 1).await;
    for (id, wanted, expected) in [(1, 100, 100), (2, 50, 100), (3, 200, 200)] {
        let mut driver = driver(&cluster, id).await;
        let updated = driver.update_gc_safe_point(UpdateGcSafePointRequest {
            safe_point: wanted,
            ..UpdateGcSafePointRequest::default()
        });
        let updated = updated.await.unwrap().into_inner();
        assert_eq!(updated.new_safe_point, expected, "by node {id}");
    }

    // A service holds the safe point at 250, so a request for 300 gets only that far.
    let mut second = driver(&cluster, 2).await;
    let held = second.update_service_gc_safe_point(UpdateServiceGcSafePointRequest {
        service_id: "backup".into(),
        ttl: 600,
        safe_point: 250,
        ..UpdateServiceGcSafePointRequest::default()
    });
    assert_eq!(held.await.unwrap().into_inner().min_safe_point, 250);
    let updated = second.update_gc_safe_point(UpdateGcSafePointRequest {
        safe_point: 300,
        ..UpdateGcSafePointRequest::default()
    });
    assert_eq!(updated.await.unwrap().into_inner().new_safe_point, 250);

    let mut third = driver(&cluster, 3).await;
    let seen = third.get_gc_safe_point(GetGcSafePointRequest::default());
    assert_eq!(seen.await.unwrap().into_inner().safe_point, 250);
}

#[tokio::test(flavor = "multi_thread")]
async fn request_to_the_wrong_region_or_node_gets_a_specific_error() {
    let cluster = TikvCluster::start(3);
    let leader_id = leader(&cluster, 1).await;
    let context = context(&cluster, leader_id).await;
    let mut store = TikvClient::new(channel(&cluster, leader_id).await);
    let mut get = async |context: Context, key: &'static str| {
        let get = store.kv_get(kvrpcpb::GetRequest {
            context: Some(context),
            key: key.into(),
            version: u64::MAX,
        });
        get.await.unwrap().into_inner()
    };
    let changed = |change: fn(&mut Context)| {
        let mut context = context.clone();
        change(&mut context);
        context
    };
    let good = get(context.clone(), "xk").await;
    assert!(good.not_found && good.region_error.is_none() && good.error.is_none());

    let raw = get(context.clone(), "rk").await;
    assert!(raw.error.unwrap().abort.contains("transactional"));

    let other = changed(|context| context.region_id = 77);
    let region = get(other, "xk").await.region_error.unwrap();
    assert_eq!(region.region_not_found.unwrap().region_id, 77);
    let other = changed(|context| context.peer.as_mut().unwrap().store_id = 77);
    let store_error = get(other, "xk").await.region_error.unwrap();
    assert_eq!(store_error.store_not_match.unwrap().request_store_id, 77);
    let other = changed(|context| {
        context.region_epoch = Some(RegionEpoch {
            conf_ver: 1,
            version: 0,
        });
    });
    let epoch = get(other, "xk").await.region_error.unwrap();
    assert_eq!(epoch.epoch_not_match.unwrap().current_regions.len(), 1);
    let beyond = get(context.clone(), "z").await;
    assert!(beyond.error.is_some() || beyond.region_error.is_some());

    let follower = leader_id % 3 + 1;
    let mut other = context;
    other.peer.as_mut().unwrap().store_id = follower as u64;
    let mut store = TikvClient::new(channel(&cluster, follower).await);
    let get = store.kv_get(kvrpcpb::GetRequest {
        context: Some(other),
        key: "xk".into(),
        version: u64::MAX,
    });
    let error = get.await.unwrap().into_inner().region_error.unwrap();
    let named = error.not_leader.unwrap().leader.unwrap();
    assert_eq!(named.store_id, leader_id as u64);
    let unknown = store
        .kv_delete_range(kvrpcpb::DeleteRangeRequest::default())
        .await;
    assert!(
        !unknown.unwrap().into_inner().error.is_empty(),
        "no context"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn read_below_the_safe_point_is_refused() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let mut old = 0;
    for value in ["1", "2"] {
        let mut transaction = client.begin_optimistic().await.unwrap();
        transaction.put("k".to_owned(), value).await.unwrap();
        let committed = transaction.commit().await.unwrap().unwrap();
        if value == "1" {
            old = committed.version();
        }
    }

    let context = context(&cluster, 1).await;
    let mut store = TikvClient::new(channel(&cluster, 1).await);
    let mut get = async |version: u64| {
        let get = store.kv_get(kvrpcpb::GetRequest {
            context: Some(context.clone()),
            key: "x\0\0\0k".into(),
            version,
        });
        get.await.unwrap().into_inner()
    };
    assert_eq!(get(old).await.value, "1");

    let now = client.current_timestamp().await.unwrap();
    assert!(client.gc(now).await.unwrap());
    let refused = get(old).await.error.unwrap();
    assert!(refused.abort.contains("safe point"), "{refused:?}");
    assert_eq!(get(u64::MAX).await.value, "2");
}

/// Returns true if a new transaction sees the write of a [`ManualTransaction`] to `key`.
async fn is_committed(client: &TransactionClient, key: &str) -> bool {
    let mut reader = client.begin_optimistic().await.unwrap();
    let value = reader.get(key.to_owned()).await.unwrap();
    reader.rollback().await.unwrap();
    assert!(value.as_ref().is_none_or(|value| value == b"manual"));
    value.is_some()
}

/// tikv-client 0.4.0 does not finish an asynchronous commit of another client. So the leader must
/// finish it.
#[tokio::test(flavor = "multi_thread")]
async fn asynchronous_commit_of_a_crashed_client_is_completed() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let prewrite = async |keys: &[&str], secondaries: &[&str]| {
        let lost = ManualTransaction::begin(&cluster).await;
        let reply = lost.prewrite_with(keys[0], keys, |request| {
            request.lock_ttl = 100;
            request.use_async_commit = true;
            request.secondaries = secondaries.iter().copied().map(keyspace_key).collect();
            if keys.ends_with(&["absent"]) {
                request.mutations[1].set_op(Op::CheckNotExists);
            }
        });
        let reply = reply.await;
        assert!(reply.errors.is_empty() && reply.min_commit_ts > lost.start_version);
    };
    prewrite(&["whole 1", "whole 2"], &["whole 2"]).await;
    prewrite(&["put", "absent"], &["absent"]).await;
    prewrite(&["half 1"], &["half 2"]).await;
    prewrite(&["alone"], &[]).await;
    prewrite(&["collected"], &[]).await;

    // A transaction is committed if all of its keys that need a lock were prewritten.
    for key in ["whole 2", "whole 1", "put", "alone"] {
        assert!(is_committed(&client, key).await, "{key}");
    }
    for key in ["half 1", "half 2"] {
        assert!(!is_committed(&client, key).await, "{key}");
    }

    let now = client.current_timestamp().await.unwrap();
    assert!(client.gc(now).await.unwrap());
    assert!(is_committed(&client, "collected").await);
}

/// tikv-client 0.4.0 may send the commit request only for the secondary keys, if it cannot find the
/// region of the primary key. The transaction must still be atomic.
#[tokio::test(flavor = "multi_thread")]
async fn transaction_is_atomic_without_a_commit_of_its_primary_key() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let late = ManualTransaction::begin(&cluster).await;
    late.prewrite("a", &["a", "b"], 60_000).await;
    assert_eq!(late.commit("b", now(&cluster).await).await, None);
    assert!(is_committed(&client, "a").await && is_committed(&client, "b").await);

    // A reader finds that the lock on the primary key has expired, and rolls the transaction back.
    let dead = ManualTransaction::begin(&cluster).await;
    dead.prewrite("c", &["c", "d"], 50).await;
    let commit_version = now(&cluster).await;
    assert!(!is_committed(&client, "c").await);
    assert!(dead.commit("d", commit_version).await.is_some());
    assert!(!is_committed(&client, "c").await && !is_committed(&client, "d").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_transaction_of_a_deadlock_fails() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let mut left = client.begin_pessimistic().await.unwrap();
    let mut right = client.begin_pessimistic().await.unwrap();
    left.lock_keys(["a".to_owned()]).await.unwrap();
    right.lock_keys(["b".to_owned()]).await.unwrap();

    let crosswise = tokio::spawn(async move {
        let locked = left.lock_keys(["b".to_owned()]).await;
        left.rollback().await.unwrap();
        locked
    });
    let locked = right.lock_keys(["a".to_owned()]).await;
    right.rollback().await.unwrap();

    let outcomes = [locked, crosswise.await.unwrap()];
    let refused: Vec<_> = outcomes.iter().filter_map(|it| it.as_ref().err()).collect();
    assert_eq!(refused.len(), 1, "{outcomes:?}");
    assert!(
        format!("{:?}", refused[0]).contains("deadlock: Some"),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_result_too_large_for_a_reply_is_an_error() {
    let cluster = TikvCluster::start(1);
    let client = cluster.raw().await;
    for number in 0..5 {
        client
            .put(format!("k{number}"), vec![number; 1 << 20])
            .await
            .unwrap();
    }
    let all = client.scan("k0".to_owned()..="k4".to_owned(), 10).await;
    assert!(format!("{:?}", all.unwrap_err()).contains("fewer pairs at a time"));
    let some = client.scan("k0".to_owned()..="k4".to_owned(), 3).await;
    assert_eq!(some.unwrap().len(), 3);
    let endless = client.scan("k3".to_owned().., 3).await.unwrap();
    assert_eq!(
        endless.len(),
        2,
        "a scan without an end must stop at the end of the region"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_value_expires_after_its_ttl() {
    let cluster = TikvCluster::start(1);
    let client = cluster.raw().await;
    client.put_with_ttl("k".to_owned(), "v", 1).await.unwrap();
    client
        .put_with_ttl("long".to_owned(), "v", 1000)
        .await
        .unwrap();
    let left = client.get_key_ttl_secs("long".to_owned()).await.unwrap();
    assert!(
        left.is_some_and(|left| (990..=1000).contains(&left)),
        "{left:?}"
    );

    until("the key has expired", async || {
        client
            .get("k".to_owned())
            .await
            .unwrap()
            .is_none()
            .then_some(())
    })
    .await;
    assert_eq!(client.get_key_ttl_secs("k".to_owned()).await.unwrap(), None);
    assert!(client.get("long".to_owned()).await.unwrap().is_some());
}
