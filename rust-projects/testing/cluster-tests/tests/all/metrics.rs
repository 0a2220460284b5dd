//! Tests of the metrics for requests of TiKV clients.

use std::time::Duration;

use proto::tikv::kvrpcpb::GetRequest;
use proto::tikv::tikvpb::tikv_client::TikvClient;

use crate::support::requests::{ManualTransaction, channel, context, keyspace_key};
use crate::support::{TikvCluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn tikv_requests_are_counted_and_timed() {
    let cluster = TikvCluster::start(1);
    let raw = cluster.raw().await;
    let client = cluster.transactions().await;
    raw.put("warm".to_owned(), "up").await.unwrap();
    let before = cluster.nodes.metrics(1);

    raw.put("k".to_owned(), "v").await.unwrap();
    let mut late = client.begin_optimistic().await.unwrap();
    late.put("k".to_owned(), "2").await.unwrap();
    let mut first = client.begin_optimistic().await.unwrap();
    first.put("k".to_owned(), "1").await.unwrap();
    first.commit().await.unwrap();
    assert!(late.commit().await.is_err(), "write conflict");

    let after = cluster.nodes.metrics(1);
    let grew = |series: &str| after.get(series) - before.get(series);
    for (kind, outcome, by) in [
        ("raw_put", "answered", 1.0),
        ("raw_put", "key_error", 0.0),
        ("prewrite", "answered", 1.0),
        ("prewrite", "key_error", 1.0),
        ("commit", "answered", 1.0),
        ("raw_get", "answered", 0.0),
    ] {
        let grew = after.tikv_requests(kind, outcome) - before.tikv_requests(kind, outcome);
        assert_eq!(grew, by, "{kind}, {outcome}");
    }
    for (series, by) in [
        ("kvs_write_conflicts_total", 1.0),
        ("kvs_lock_conflicts_total", 0.0),
        ("kvs_deadlocks_total", 0.0),
        (
            r#"kvs_request_duration_seconds_count{protocol="tikv",kind="prewrite"}"#,
            2.0,
        ),
    ] {
        assert_eq!(grew(series), by, "{series}");
    }
    let took = grew(r#"kvs_request_duration_seconds_sum{protocol="tikv",kind="raw_put"}"#);
    assert!(took > 0.0 && took < 60.0, "{took}");
    assert!(
        grew("kvs_tso_timestamps_total") >= 3.0,
        "the metric must count at least three timestamps"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn request_for_another_node_is_counted_as_region_error() {
    let cluster = TikvCluster::start(1);
    let mut context = context(&cluster, 1).await;
    context.peer.as_mut().unwrap().store_id = 77;
    let mut store = TikvClient::new(channel(&cluster, 1).await);
    let get = store.kv_get(GetRequest {
        context: Some(context),
        key: keyspace_key("k"),
        version: u64::MAX,
    });
    assert!(get.await.unwrap().into_inner().region_error.is_some());
    let metrics = cluster.nodes.metrics(1);
    assert_eq!(metrics.tikv_requests("get", "region_error"), 1.0);
    assert_eq!(metrics.tikv_requests("get", "answered"), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_lock_waits_deadlocks_and_cancellations() {
    let cluster = TikvCluster::start(1);
    let first = ManualTransaction::begin(&cluster).await;
    let second = ManualTransaction::begin(&cluster).await;
    let lock = async |key, owner: &ManualTransaction| owner.lock(key, &[key], 60_000).await;
    assert_eq!(lock("a", &first).await, []);
    assert_eq!(lock("b", &second).await, []);
    let metrics = || cluster.nodes.metrics(1);
    let waiters = || metrics().get("kvs_lock_waiters");
    assert_eq!(waiters(), 0.0);

    let mut errors = Vec::new();
    until("a request fails with a deadlock", async || {
        let (left, right) = tokio::join!(lock("b", &first), lock("a", &second));
        errors.extend(left.into_iter().chain(right));
        let is_circle = errors.iter().any(|error| error.deadlock.is_some());
        is_circle.then_some(())
    })
    .await;
    let deadlocks = errors.iter().filter(|error| error.deadlock.is_some());
    let deadlocks = deadlocks.count();
    let after = metrics();
    assert_eq!(after.get("kvs_deadlocks_total"), deadlocks as f64);
    let met = errors.len() - deadlocks;
    assert_eq!(after.get("kvs_lock_conflicts_total"), met as f64);

    let waiting = tokio::spawn(first.wait_for_lock("b"));
    until("it waits", async || (waiters() == 1.0).then_some(())).await;
    waiting.abort();
    until("the node counts the cancelled request", async || {
        (metrics().tikv_requests("pessimistic_lock", "cancelled") == 1.0).then_some(())
    })
    .await;
    until("no request waits", async || {
        (waiters() == 0.0).then_some(())
    })
    .await;

    // The cancelled request does not get the lock.
    second.unlock("b").await;
    let next = ManualTransaction::begin(&cluster).await;
    assert_eq!(lock("b", &next).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_of_every_node_contain_the_safe_point() {
    let cluster = TikvCluster::start(3);
    let client = cluster.transactions().await;
    let series = "kvs_safe_point_timestamp_seconds";
    assert_eq!(cluster.nodes.metrics(1).get(series), 0.0);
    let now = client.current_timestamp().await.unwrap();
    let seconds = Duration::from_millis(now.physical.cast_unsigned()).as_secs_f64();
    assert!(client.gc(now).await.unwrap());
    for id in 1..=3 {
        until("it is applied", async || {
            (cluster.nodes.metrics(id).get(series) == seconds).then_some(())
        })
        .await;
    }
}
