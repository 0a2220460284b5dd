//! Tests of the services for TiKV clients: a change of leader, unknown methods, clients that
//! disconnect, and separate keys for each kind of client.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use kvstore_raft::messages::command_request::AdminCommand;
use proto::tikv::kvrpcpb::{self, Mutation, Op, PrewriteRequest};
use proto::tikv::pdpb::TsoRequest;
use proto::tikv::tikvpb::tikv_client::TikvClient;
use tikv_client::TimestampExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::{Service, http};

use crate::support::figures::Figures;
use crate::support::requests::{channel, context, driver, leader, timestamp, whole};
use crate::support::{Cluster, locks, until};

#[tokio::test(flavor = "multi_thread")]
async fn timestamp_stream_ends_when_another_node_becomes_leader() {
    let cluster = Cluster::start(3);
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
    let given = until("the next leader gives timestamps", async || {
        let mut driver = driver(&cluster, leader(&cluster, 1).await).await;
        timestamp(&mut driver).await.ok()
    })
    .await;
    assert!(given > last, "{given} after {last}");
    let given = until("the client gets timestamps again", async || {
        client.current_timestamp().await.ok()
    })
    .await;
    assert!(given.version() > last);
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_method_returns_unimplemented() {
    let cluster = Cluster::start(1);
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

/// Sends a Redis command as a line of text to node 1, and returns the reply.
fn redis(cluster: &Cluster, command: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", cluster.place.port(1))).unwrap();
    stream.write_all(command.as_bytes()).unwrap();
    stream.write_all(b"\r\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    reply
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_keys_raw_keys_and_transactional_keys_are_separate() {
    let cluster = Cluster::start(1);
    let (raw, client) = (cluster.raw().await, cluster.transactions().await);
    let key = || "k".to_owned();
    let all = || "a".to_owned().."z".to_owned();
    let read = async || {
        let mut reader = client.begin_optimistic().await.unwrap();
        let one = reader.get(key()).await.unwrap();
        let keys = reader.scan_keys(all(), 10).await.unwrap().count();
        reader.rollback().await.unwrap();
        (one, keys)
    };
    assert_eq!(redis(&cluster, "SET k redis"), "+OK\r\n");
    assert_eq!(raw.get(key()).await.unwrap(), None);
    assert_eq!(raw.scan_keys(all(), 10).await.unwrap(), []);
    assert_eq!(read().await, (None, 0));

    raw.put(key(), "raw".to_owned()).await.unwrap();
    assert_eq!(read().await, (None, 0));
    let mut writer = client.begin_optimistic().await.unwrap();
    writer.put(key(), "transaction".to_owned()).await.unwrap();
    writer.commit().await.unwrap();
    assert_eq!(redis(&cluster, "GET k"), "$5\r\nredis\r\n");
    assert_eq!(redis(&cluster, "DBSIZE"), ":1\r\n");
    assert_eq!(redis(&cluster, "KEYS *"), "*1\r\n$1\r\nk\r\n");
    assert_eq!(raw.get(key()).await.unwrap(), Some(b"raw".to_vec()));
    assert_eq!(read().await, (Some(b"transaction".to_vec()), 1));

    // FLUSHALL deletes only the keys of Redis clients, and not those of TiKV clients.
    assert_eq!(redis(&cluster, "FLUSHALL"), "+OK\r\n");
    assert_eq!(raw.get(key()).await.unwrap(), Some(b"raw".to_vec()));
    assert_eq!(read().await, (Some(b"transaction".to_vec()), 1));
    assert_eq!(redis(&cluster, "SET k redis"), "+OK\r\n");
    raw.delete_range(all()).await.unwrap();
    assert_eq!(raw.get(key()).await.unwrap(), None);
    assert_eq!(read().await, (Some(b"transaction".to_vec()), 1));
    assert_eq!(redis(&cluster, "GET k"), "$5\r\nredis\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_lock_request_does_not_get_the_lock() {
    let cluster = Cluster::start(1);
    let client = cluster.transactions().await;
    let context = context(&cluster, 1).await;
    let store = TikvClient::new(channel(&cluster, 1).await);
    let lock = |start_ts| locks::lock(store.clone(), context.clone(), "k", start_ts);
    let ts = async || client.current_timestamp().await.unwrap().version();
    let (holder, left, next) = (ts().await, ts().await, ts().await);
    assert_eq!(lock(holder).await, []);
    let waiting = locks::wait(store.clone(), context.clone(), "k", left);
    let waiting = tokio::spawn(waiting);
    let waiters = || Figures::of(&cluster, 1).get("kvs_lock_waiters");
    until("it waits", async || (waiters() == 1.0).then_some(())).await;
    waiting.abort();
    until("no request waits", async || {
        (waiters() == 0.0).then_some(())
    })
    .await;

    let mut unlocking = store.clone();
    let unlocked = unlocking.kv_pessimistic_rollback(kvrpcpb::PessimisticRollbackRequest {
        context: Some(context.clone()),
        start_version: holder,
        for_update_ts: holder,
        keys: vec![whole("k")],
    });
    assert_eq!(unlocked.await.unwrap().into_inner().errors, []);
    assert_eq!(lock(next).await, [], "the lock is free");
}

/// The client disconnects at a random time: before the request arrives, while the node executes it,
/// or while the reply is sent.
#[tokio::test(flavor = "multi_thread")]
async fn cancelled_prewrite_releases_its_latches() {
    let cluster = Cluster::start(1);
    let client = cluster.transactions().await;
    let context = context(&cluster, 1).await;
    let store = TikvClient::new(channel(&cluster, 1).await);
    let keys = ["a", "b", "c"];
    for round in 0..50 {
        let prewrite = PrewriteRequest {
            context: Some(context.clone()),
            mutations: keys.map(put).into(),
            primary_lock: whole("a"),
            start_version: client.current_timestamp().await.unwrap().version(),
            lock_ttl: 1,
            ..PrewriteRequest::default()
        };
        let mut store = store.clone();
        let timeout = Duration::from_micros(100 * round);
        let _ = tokio::time::timeout(timeout, store.kv_prewrite(prewrite)).await;
    }
    let others = async {
        let mut writer = client.begin_optimistic().await.unwrap();
        for key in keys {
            assert_eq!(writer.get(key.to_owned()).await.unwrap(), None);
            writer.put(key.to_owned(), "v".to_owned()).await.unwrap();
        }
        writer.commit().await
    };
    let committed = tokio::time::timeout(test_support::DEADLINE, others).await;
    assert!(committed.expect("others go on").unwrap().is_some());
}

fn put(key: &str) -> Mutation {
    Mutation {
        op: Op::Put.into(),
        key: whole(key),
        value: "v".into(),
        ..Mutation::default()
    }
}
