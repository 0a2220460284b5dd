//! Tests of group commit, on a simulated disk.

use std::sync::Arc;
use std::task::{Context, Waker};

use project_5::Store;
use resp::Reply;
use resp::strings::Request::{Get, Increment, Set};
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation};
use storage::kvs::{LogEngine, Options};

fn start(disk: &FaultFs) -> Store {
    let options = Options {
        files: Arc::new(disk.clone()),
        background: false,
        ..Options::small()
    };
    Store::start(LogEngine::open("/store".as_ref(), options).unwrap())
}

fn is_sync(operation: &Operation) -> bool {
    matches!(operation, Operation::SyncData { .. })
}

#[tokio::test]
async fn waiting_writes_share_a_sync_and_survive_power_loss() {
    let disk = FaultFs::new();
    let store = start(&disk);
    store.execute(Set("n".into(), "0".into())).await;
    let before = disk.count(is_sync);

    disk.hold_syncs();
    let mut context = Context::from_waker(Waker::noop());
    let mut replies = Vec::new();
    for _ in 0..32 {
        let mut reply = Box::pin(store.execute(Increment("n".into())));
        // The first poll puts the request into the queue.
        assert!(reply.as_mut().poll(&mut context).is_pending());
        replies.push(reply);
    }
    disk.release_syncs();
    for (number, reply) in (1..).zip(replies) {
        assert_eq!(reply.await, Reply::Integer(number));
    }
    assert!(disk.count(is_sync) - before <= 2);

    let store = start(&disk.crash(CrashMode::LoseAll));
    assert_eq!(store.execute(Get("n".into())).await, Reply::bulk("32"));
}

#[tokio::test]
async fn write_with_a_failed_sync_is_not_acknowledged_or_read() {
    let disk = FaultFs::new();
    let store = start(&disk);
    assert_eq!(store.execute(Set("a".into(), "1".into())).await, Reply::OK);
    disk.fail_nth(1, Fault::Io, is_sync);
    for request in [Set("a".into(), "2".into()), Get("a".into())] {
        assert!(matches!(store.execute(request).await, Reply::Error(_)));
    }
}

#[tokio::test]
async fn increment_refuses_the_same_values_as_redis() {
    let store = start(&FaultFs::new());
    for value in [&i64::MAX.to_string(), "+5", "007"] {
        store.execute(Set("n".into(), value.into())).await;
        let reply = store.execute(Increment("n".into())).await;
        assert!(matches!(reply, Reply::Error(_)));
    }
}
