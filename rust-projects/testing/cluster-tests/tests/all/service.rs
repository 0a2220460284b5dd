//! Tests of the services for TiKV clients: a change of leader, unknown methods, clients that
//! disconnect, and separate keys for each kind of client.

use std::time::Duration;

use kvstore_raft::messages::command_request::AdminCommand;
use proto::tikv::pdpb::TsoRequest;
use tikv_client::TimestampExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::support::requests::{ManualTransaction, channel, driver, leader, now};
use crate::support::{TikvCluster, until};

#[tokio::test(flavor = "multi_thread")]
async fn timestamp_stream_ends_when_another_node_becomes_leader() {
    let cluster = TikvCluster::start(3);
    let client = cluster.transactions().await;
    let one = TsoRequest {
        count: 1,
        ..TsoRequest::default()
    };
    // Repeat this until it succeeds, because the first leader of a new cluster may soon be
    // replaced.
    let (_sender, mut stream) = until("a leader gives timestamps", async || {
        let mut driver = driver(&cluster, leader(&cluster, 1).await).await;
        let (sender, receiver) = mpsc::channel(1);
        sender.send(one.clone()).await.ok()?;
        let stream = driver.tso(ReceiverStream::new(receiver)).await;
        let mut stream = stream.ok()?.into_inner();
        stream.message().await.ok()??;
        Some((sender, stream))
    })
    .await;
    let last = client.current_timestamp().await.unwrap().version();

    let mut operator = cluster.operator();
    operator.execute(AdminCommand::Transfer(0)).await.unwrap();
    let ended = stream.message().await.unwrap_err();
    assert_eq!(ended.code(), Code::Unavailable, "{ended:?}");
    let given = now(&cluster).await;
    assert!(given > last, "{given} after {last}");
    let given = until("the client gets timestamps again", async || {
        client.current_timestamp().await.ok()
    })
    .await;
    assert!(given.version() > last);
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_method_returns_unimplemented() {
    let cluster = TikvCluster::start(1);
    let mut channel = channel(&cluster, 1).await;
    for method in ["Coprocessor", "KvImport", "SplitRegion"] {
        std::future::poll_fn(|context| channel.poll_ready(context))
            .await
            .unwrap();
        let request = http::Request::post(format!("/tikvpb.Tikv/{method}"))
            .header("content-type", "application/grpc")
            .body(Body::empty());
        let response = channel.call(request.unwrap()).await.unwrap();
        let status = response.headers().get("grpc-status").unwrap();
        assert_eq!(
            status,
            &(Code::Unimplemented as i32).to_string(),
            "{method}"
        );
        let message = response.headers().get("grpc-message").unwrap();
        assert!(message.to_str().unwrap().contains(method));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_keys_raw_keys_and_transactional_keys_are_separate() {
    let cluster = TikvCluster::start(1);
    let raw = cluster.raw().await;
    let client = cluster.transactions().await;
    let key = || "k".to_owned();
    let all = || "a".to_owned().."z".to_owned();
    let read = async || {
        let mut reader = client.begin_optimistic().await.unwrap();
        let one = reader.get(key()).await.unwrap();
        let keys = reader.scan_keys(all(), 10).await.unwrap().count();
        reader.rollback().await.unwrap();
        (one, keys)
    };
    cluster.nodes.play(1, "a1 SET k redis");
    assert_eq!(raw.get(key()).await.unwrap(), None);
    assert_eq!(raw.scan_keys(all(), 10).await.unwrap(), []);
    assert_eq!(read().await, (None, 0));

    raw.put(key(), "raw").await.unwrap();
    assert_eq!(read().await, (None, 0));
    let mut writer = client.begin_optimistic().await.unwrap();
    writer.put(key(), "transaction").await.unwrap();
    writer.commit().await.unwrap();
    cluster.nodes.play(1, "a1 GET k => redis");
    cluster.nodes.play(1, "a1 DBSIZE => :1");
    cluster.nodes.play(1, "a1 KEYS * => *1 k");
    assert_eq!(raw.get(key()).await.unwrap(), Some(b"raw".to_vec()));
    assert_eq!(read().await, (Some(b"transaction".to_vec()), 1));

    // FLUSHALL deletes only the keys of Redis clients, and not those of TiKV clients.
    cluster.nodes.play(1, "a1 FLUSHALL");
    assert_eq!(raw.get(key()).await.unwrap(), Some(b"raw".to_vec()));
    assert_eq!(read().await, (Some(b"transaction".to_vec()), 1));
    cluster.nodes.play(1, "a1 SET k redis");
    raw.delete_range(all()).await.unwrap();
    assert_eq!(raw.get(key()).await.unwrap(), None);
    assert_eq!(read().await, (Some(b"transaction".to_vec()), 1));
    cluster.nodes.play(1, "a1 GET k => redis");
}

/// The client disconnects at a random time: before the request arrives, while the node executes it,
/// or while the reply is sent.
#[tokio::test(flavor = "multi_thread")]
async fn cancelled_prewrite_releases_its_latches() {
    let cluster = TikvCluster::start(1);
    let client = cluster.transactions().await;
    let keys = ["a", "b", "c"];
    for round in 0..50 {
        let lost = ManualTransaction::begin(&cluster).await;
        let prewrite = lost.prewrite_with("a", &keys, |request| request.lock_ttl = 1);
        let timeout = Duration::from_micros(100 * round);
        let _ = tokio::time::timeout(timeout, prewrite).await;
    }
    let others = async {
        let mut writer = client.begin_optimistic().await.unwrap();
        for key in keys {
            assert_eq!(writer.get(key.to_owned()).await.unwrap(), None);
            writer.put(key.to_owned(), "v").await.unwrap();
        }
        writer.commit().await
    };
    let committed = tokio::time::timeout(test_support::DEADLINE, others).await;
    assert!(committed.expect("others go on").unwrap().is_some());
}
