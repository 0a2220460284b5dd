//! Limits for the memory that deleted keys and old records take.

use storage::file::fault::FaultFs;
use storage::kvs::{LogEngine, Options};
use storage::pool::{Ceilings, MemoryPool};
use storage::{Batch, Engine, KeyRange, Snapshots, SyncPolicy};

use crate::support;

const SEGMENT_BYTES: u64 = 16 << 10;

fn open(disk: &FaultFs) -> LogEngine {
    let options = Options {
        segment_bytes: SEGMENT_BYTES,
        garbage_percent: 33,
        ..support::options(disk).with_sync(SyncPolicy::Never)
    };
    support::open_with(options).unwrap()
}

/// Stores and deletes 50 keys, whose records have about 1 KiB.
fn put_and_delete(engine: &LogEngine, round: u8) {
    let keys = || (0..50).map(|number| vec![b'k', round, number]);
    let mut puts = Batch::new();
    let mut deletions = Batch::new();
    for key in keys() {
        puts.put(key.clone(), "12345");
        if round.is_multiple_of(2) {
            deletions.delete(key);
        }
    }
    deletions.delete_range(KeyRange::prefix(&[b'k', round]));
    engine.write(&puts).unwrap();
    engine.write(&deletions).unwrap();
}

#[test]
fn deleted_keys_leave_memory_although_garbage_is_rare() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    for number in 0..100 {
        engine.put(&[b'v', number], &[7; 8000]).unwrap();
    }
    (0..100).for_each(|round| put_and_delete(&engine, round));

    let before = engine.stats().deleted_key_bytes;
    engine.close().unwrap();
    let engine = open(&disk);
    assert!(engine.stats().deleted_key_bytes.abs_diff(before) < before / 50);

    engine.maintain().unwrap();
    let after = engine.stats().deleted_key_bytes;
    assert!(after < before / 4, "{after} of {before} bytes are left");
    assert_eq!(support::content(&engine).len(), 100);
}

#[test]
fn deleted_keys_get_only_the_memory_that_live_keys_leave() {
    let deleted_key_bytes = |index_bytes| {
        let options = Options {
            segment_bytes: SEGMENT_BYTES,
            garbage_percent: 33,
            memory: MemoryPool::new(Ceilings {
                total: u64::MAX,
                resident: index_bytes,
            }),
            ..support::options(&FaultFs::new()).with_sync(SyncPolicy::Never)
        };
        let engine = support::open_with(options).unwrap();
        for number in 0..6000_u32 {
            engine.put(&number.to_be_bytes(), &[7; 100]).unwrap();
        }
        (0..100).for_each(|round| put_and_delete(&engine, round));

        engine.maintain().unwrap();
        engine.stats().deleted_key_bytes
    };

    assert!(deleted_key_bytes(130_000) < deleted_key_bytes(u64::MAX) / 4);
}

#[test]
fn deleted_keys_between_large_values_leave_memory() {
    let engine = open(&FaultFs::new());
    for round in 0..200 {
        put_and_delete(&engine, round);
        engine.put(&[b'v', round], &[7; 14_000]).unwrap();
    }
    let before = engine.stats().deleted_key_bytes;
    engine.maintain().unwrap();
    let after = engine.stats().deleted_key_bytes;
    assert!(after < before / 4, "{after} of {before} bytes are left");
}

#[test]
fn open_snapshot_does_not_keep_keys_that_it_never_saw() {
    let engine = open(&FaultFs::new());
    engine.put(b"old", b"value").unwrap();
    let expected = support::content(&engine);
    let snapshot = engine.snapshot().unwrap();
    for round in 0..=250 {
        // Compaction copies these keys together with the old value, and later they are deleted.
        let mut batch = Batch::new();
        batch.delete_range(KeyRange::all());
        for number in 0..100 {
            batch.put(vec![b'l', round, number], "12345");
        }
        engine.write(&batch).unwrap();
        engine.put(b"filler", &[7; 16_000]).unwrap();
        engine.maintain().unwrap();
    }
    let stats = engine.stats();
    assert!(stats.deleted_key_bytes < 2 * SEGMENT_BYTES, "{stats:?}");
    assert!(stats.disk_bytes < 4 * SEGMENT_BYTES, "{stats:?}");
    assert_eq!(support::content(&*snapshot), expected);
}
