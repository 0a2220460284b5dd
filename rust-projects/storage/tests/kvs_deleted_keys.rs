//! Limits for the memory that deleted keys take in the index.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod support;

use storage::file::fault::FaultFs;
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Engine, KeyRange, SyncPolicy};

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
    let (mut puts, mut deletions) = (Batch::new(), Batch::new());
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
    assert_eq!(engine.stats().deleted_key_bytes, before);
    engine.maintain().unwrap();
    let after = engine.stats().deleted_key_bytes;
    assert!(after < before / 4, "{after} of {before} bytes are left");
    assert_eq!(support::content(&engine).len(), 100);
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
