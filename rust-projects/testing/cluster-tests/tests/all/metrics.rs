//! Tests of the metrics for requests of TiKV clients.

use std::time::Duration;

use proto::tikv::kvrpcpb::GetRequest;
use proto::tikv::tikvpb::tikv_client::TikvClient;
use tikv_client::TimestampExt;

use crate::support::figures::Figures;
use crate::support::requests::{channel, context, whole};
use crate::support::{Cluster, locks, until};

#[tokio::test(flavor = "multi_thread")]
async fn tikv_requests_are_counted_and_timed() {
    let cluster = Cluster::start(1);
    let (raw, client) = (cluster.raw().await, cluster.transactions().await);
    raw.put("warm".to_owned(), "up".to_owned()).await.unwrap();
    let before = Figures::of(&cluster, 1);

    raw.put("k".to_owned(), "v".to_owned()).await.unwrap();
    let mut late = client.begin_optimistic().await.unwrap();
    late.put("k".to_owned(), "2".to_owned()).await.unwrap();
    let mut first = client.begin_optimistic().await.unwrap();
    first.put("k".to_owned(), "1".to_owned()).await.unwrap();
    first.commit().await.unwrap();
    assert!(late.commit().await.is_err(), "write conflict");

    let after = Figures::of(&cluster, 1);
    let grew = |series: &str| after.get(series) - before.get(series);
    for (kind, outcome, by) in [
        ("raw_put", "answered", 1.0),
        ("raw_put", "key_error", 0.0),
        ("prewrite", "answered", 1.0),
        ("prewrite", "key_error", 1.0),
        ("commit", "answered", 1.0),
        ("raw_get", "answered", 0.0),
    ] {
        let grew = after.requests(kind, outcome) - before.requests(kind, outcome);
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
    let cluster = Cluster::start(1);
    let mut context = context(&cluster, 1).await;
    context.peer.as_mut().unwrap().store_id = 77;
    let mut store = TikvClient::new(channel(&cluster, 1).await);
    let get = store.kv_get(GetRequest {
        context: Some(context),
        key: whole("k"),
        version: u64::MAX,
    });
    assert!(get.await.unwrap().into_inner().region_error.is_some());
    let figures = Figures::of(&cluster, 1);
    assert_eq!(figures.requests("get", "region_error"), 1.0);
    assert_eq!(figures.requests("get", "answered"), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_lock_waits_deadlocks_and_cancellations() {
    let cluster = Cluster::start(1);
    let client = cluster.transactions().await;
    let context = context(&cluster, 1).await;
    let store = TikvClient::new(channel(&cluster, 1).await);
    let ts = async || client.current_timestamp().await.unwrap().version();
    let (first, second) = (ts().await, ts().await);
    let lock = |key, start_ts| locks::lock(store.clone(), context.clone(), key, start_ts);
    assert_eq!(lock("a", first).await, []);
    assert_eq!(lock("b", second).await, []);
    let figures = || Figures::of(&cluster, 1);
    let waiters = || figures().get("kvs_lock_waiters");
    assert_eq!(waiters(), 0.0);

    let mut told = Vec::new();
    until("a request fails with a deadlock", async || {
        let (left, right) = tokio::join!(lock("b", first), lock("a", second));
        told.extend(left.into_iter().chain(right));
        let is_circle = told.iter().any(|error| error.deadlock.is_some());
        is_circle.then_some(())
    })
    .await;
    let deadlocks = told.iter().filter(|error| error.deadlock.is_some());
    let deadlocks = deadlocks.count();
    let after = figures();
    assert_eq!(after.get("kvs_deadlocks_total"), deadlocks as f64);
    let met = told.len() - deadlocks;
    assert_eq!(after.get("kvs_lock_conflicts_total"), met as f64);

    let waiting = tokio::spawn(locks::wait(store.clone(), context.clone(), "b", first));
    until("it waits", async || (waiters() == 1.0).then_some(())).await;
    waiting.abort();
    until("the node counts the cancelled request", async || {
        (figures().requests("pessimistic_lock", "cancelled") == 1.0).then_some(())
    })
    .await;
    until("no request waits", async || {
        (waiters() == 0.0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_of_every_node_contain_the_safe_point() {
    let cluster = Cluster::start(3);
    let client = cluster.transactions().await;
    let series = "kvs_safe_point_timestamp_seconds";
    assert_eq!(Figures::of(&cluster, 1).get(series), 0.0);
    let now = client.current_timestamp().await.unwrap();
    let seconds = Duration::from_millis(now.physical.cast_unsigned()).as_secs_f64();
    assert!(client.gc(now).await.unwrap());
    for id in 1..=3 {
        until("it is applied", async || {
            (Figures::of(&cluster, id).get(series) == seconds).then_some(())
        })
        .await;
    }
}
