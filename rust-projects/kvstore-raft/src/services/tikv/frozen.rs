//! Freezes the records that a node stores for TiKV clients.

use percolator::{
    Lock, LockKind, MvccReader, Request, SafePoints, Timestamp, Write, WriteKind, default_key,
    lock_key, write_key,
};
use storage::{Batch, MemoryEngine, Op};
use test_support::frozen::assert_frozen;

use super::{oracle, values};
use crate::data_dir::safe_points;

/// A key that spans two groups of the memory-comparable encoding.
const KEY: &[u8] = b"account:17";
const START: Timestamp = Timestamp(0x0102);
const COMMIT: Timestamp = Timestamp(0x0304);

fn put_locks(batch: &mut Batch) {
    let plain = |kind| Lock::new(kind, START, "primary".into(), 3000);
    let async_commit = Lock {
        txn_size: 2,
        for_update_ts: Timestamp(0x0203),
        min_commit_ts: COMMIT,
        short_value: Some("value".into()),
        secondaries: Some(vec!["secondary".into()]),
        ..plain(LockKind::Put)
    };

    let others = [LockKind::Delete, LockKind::Lock, LockKind::Pessimistic].map(plain);
    for lock in [async_commit].into_iter().chain(others) {
        batch.put(lock_key(KEY), lock.encode());
    }
}

fn put_versions(batch: &mut Batch) {
    batch.put(default_key(KEY, START), "long value");
    for write in [
        Write::new(WriteKind::Put, START, None),
        Write::new(WriteKind::Put, START, Some("value".into())),
        Write::new(WriteKind::Delete, START, None),
        Write {
            overlapped_rollback: true,
            ..Write::new(WriteKind::Lock, START, None)
        },
        Write::rollback(COMMIT, false),
        Write::rollback(COMMIT, true),
    ] {
        batch.put(write_key(KEY, COMMIT), write.encode());
    }
}

#[test]
fn records_of_tikv_clients_are_unchanged() {
    let raw = values::Write {
        changes: vec![(KEY.into(), Some("raw value".into()), Some(1000))],
    };
    let mut batch = raw
        .execute(MvccReader::new(&MemoryEngine::new()))
        .unwrap()
        .changes;
    put_locks(&mut batch);
    put_versions(&mut batch);

    let mut points = SafePoints::new();
    points.force(START);
    points.hold("backup", COMMIT, 5, 6).unwrap();
    batch.put(safe_points::KEY, points.encode());
    batch.put(oracle::WINDOW_KEY, "timestamp window");

    let lines = batch.into_iter().map(|op| match op {
        Op::Put { key, value } => format!("{} = {}", key.escape_ascii(), value.escape_ascii()),
        other => panic!("{other:?}"),
    });
    let name = format!("node-{}/tikv-records.txt", replica::FORMAT);
    assert_frozen(&name, &Vec::from_iter(lines));
}
