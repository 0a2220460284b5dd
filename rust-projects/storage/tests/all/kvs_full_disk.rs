//! Tests on a full disk: which operations still work, and that the space freed for deletes is
//! available to them.

use std::path::{Path, PathBuf};

use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Checkpoint, Engine, Error, KeyRange, Op, Reader};

use crate::support::{self, open_with};

const SEGMENT_BYTES: u64 = 1500;
const RESERVE_BYTES: u64 = 2048;

fn options(disk: &FaultFs) -> Options {
    Options {
        segment_bytes: SEGMENT_BYTES,
        reserve_bytes: RESERVE_BYTES,
        ..support::options(disk)
    }
}

fn open(disk: &FaultFs) -> LogEngine {
    open_with(options(disk)).unwrap()
}

fn key(number: usize) -> Vec<u8> {
    format!("key{number:03}").into_bytes()
}

/// Limits the free space of the disk to `free` bytes.
fn limit_free_space(disk: &FaultFs, free: u64) {
    disk.set_capacity(Some(disk.used_bytes() + free));
}

/// Overwrites a few keys until no further segment can be created. Returns the number of writes.
fn fill_with_garbage(engine: &LogEngine) -> usize {
    let refused = (0..1000).find(|at| match engine.put(&key(at % 4), &[b'x'; 100]) {
        Ok(()) => false,
        Err(error) => {
            assert!(matches!(error, Error::DiskFull { .. }), "{error}");
            true
        }
    });
    refused.expect("the disk fills up")
}

#[test]
fn compaction_works_with_any_amount_of_free_space() {
    for free in (0..3 * SEGMENT_BYTES).step_by(50) {
        let disk = FaultFs::new();
        let engine = open(&disk);
        limit_free_space(&disk, 4 * SEGMENT_BYTES + free);
        let written = fill_with_garbage(&engine);
        assert!(written > 20, "{written}");
        engine
            .maintain()
            .unwrap_or_else(|error| panic!("{free} bytes free: {error}"));
        assert!(engine.stats().compacted_segments > 0, "{free} bytes free");
        engine
            .put(&key(0), b"again")
            .unwrap_or_else(|error| panic!("{free} bytes free: {error}"));
        assert!(engine.stats().reserve_held, "{free} bytes free");
        for number in 1..4 {
            assert_eq!(engine.get(&key(number)).unwrap().unwrap().len(), 100);
        }
    }
}

#[test]
fn compaction_needs_no_more_than_the_reserved_disk_space() {
    // Compaction needs space for the live records of a segment, and also for batch numbers, a frame
    // header and a footer.
    let put_all = |engine: &LogEngine, count: usize| {
        let mut batch = Batch::new();
        (0..count).for_each(|number| {
            batch.put(key(number), "");
        });
        engine.write(&batch).unwrap();
    };
    for free in (0..2 * SEGMENT_BYTES).step_by(25) {
        let disk = FaultFs::new();
        let engine = open(&disk);
        put_all(&engine, 60);
        engine.put(b"large", &[b'x'; 400]).unwrap();
        // These records are in the next segment. Only the first segment is compacted.
        put_all(&engine, 20);
        limit_free_space(&disk, free);
        engine
            .maintain()
            .unwrap_or_else(|error| panic!("{free} bytes free: {error}"));
        assert!(engine.stats().compacted_segments > 0, "{free} bytes free");
        assert_eq!(engine.stats().keys, 61);
    }
}

#[test]
fn store_with_a_full_last_segment_opens_on_a_full_disk() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    engine
        .put(b"large", &[b'x'; 2 * SEGMENT_BYTES as usize])
        .unwrap();
    engine.close().unwrap();

    limit_free_space(&disk, 0);
    let engine = open(&disk);
    assert!(engine.get(b"large").unwrap().is_some());
    let error = engine.put(b"more", &[b'x'; 500]).unwrap_err();
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");

    engine.write(Batch::new().delete("large")).unwrap();
    engine.maintain().unwrap();
    engine.put(b"more", &[b'x'; 500]).unwrap();
    drop(engine);
    assert_eq!(open(&disk).stats().keys, 1);
}

#[test]
fn full_disk_after_a_failed_sync_keeps_acknowledged_writes() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    engine.put(b"before", b"1").unwrap();
    disk.fail_nth(1, Fault::IoLosingData, |operation| {
        matches!(operation, Operation::SyncData { .. })
    });
    engine.put(b"failed", b"2").unwrap_err();
    drop(engine);
    // There is no space to copy the last segment.
    limit_free_space(&disk, 0);
    let engine = open(&disk);
    engine.put(b"after", b"3").unwrap();
    let engine = open(&disk.crash(CrashMode::LoseAll));
    assert!(engine.contains(b"before").unwrap());
    assert!(engine.contains(b"after").unwrap());
}

#[test]
fn full_disk_delays_hint_files_until_space_is_reserved_again() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    for number in 0..5 {
        engine.put(&key(number), &[b'x'; 1000]).unwrap();
    }
    drop(engine);

    // There is enough space for hint files, but not for the larger reserve.
    limit_free_space(&disk, 10 * SEGMENT_BYTES);
    let engine = open_with(Options {
        reserve_bytes: 100 * SEGMENT_BYTES,
        ..options(&disk)
    })
    .unwrap();
    let has_hint = |segment: &PathBuf| disk.exists(&segment.with_extension("hint")).unwrap();
    engine.maintain().unwrap();
    assert!(!engine.stats().reserve_held);
    assert!(!has_hint(&support::segments(&disk)[0]));

    limit_free_space(&disk, 100 * SEGMENT_BYTES);
    engine.maintain().unwrap();
    assert!(engine.stats().reserve_held);
    assert!(support::segments(&disk).iter().all(has_hint));
}

/// Opens an engine with the sizes of a server.
fn open_large(disk: &FaultFs) -> LogEngine {
    let files = std::sync::Arc::new(disk.clone());
    open_with(Options {
        files,
        background: false,
        ..Options::default()
    })
    .unwrap()
}

#[test]
fn small_store_takes_little_space_after_many_overwrites() {
    let disk = FaultFs::new();
    let engine = open_large(&disk);
    for round in 0..4 {
        assert!(disk.used_bytes() < 5 << 20, "{}", disk.used_bytes());
        engine.put(&key(round), b"stays").unwrap();
        for _ in 0..30 {
            engine.put(b"key", &[b'x'; 50_000]).unwrap();
        }
        engine.maintain().unwrap();
        assert_eq!(engine.stats().segments, 2);
    }
}

#[test]
fn deleting_a_few_values_makes_room_on_a_small_disk() {
    let disk = FaultFs::new();
    disk.set_capacity(Some(16 << 20));
    let engine = open_large(&disk);
    let put = |number| engine.put(&key(number), &[b'x'; 100_000]);
    let stored = (0..).find(|&number| put(number).is_err()).unwrap();
    assert!(stored > 70, "{stored}");
    for number in [0, 30, 60] {
        engine.write(Batch::new().delete(key(number))).unwrap();
    }
    engine.maintain().unwrap();
    put(stored).unwrap();
}

/// Fills a disk of 16 MiB with empty values, many in each batch. Returns their keys.
fn fill_with_keys(disk: &FaultFs, key_bytes: usize) -> (LogEngine, Vec<Vec<u8>>) {
    disk.set_capacity(Some(16 << 20));
    let engine = open_large(disk);

    let mut stored = Vec::new();
    loop {
        let numbers = stored.len()..stored.len() + 100;
        let keys = Vec::from_iter(numbers.map(|n| format!("{n:0key_bytes$}").into_bytes()));
        let mut batch = Batch::new();
        for key in &keys {
            batch.put(key.clone(), "");
        }

        if engine.write(&batch).is_err() {
            return (engine, stored);
        }
        stored.extend(keys);
    }
}

fn deletion_of<'a>(keys: impl Iterator<Item = &'a Vec<u8>>) -> Batch {
    keys.map(|key| Op::Delete {
        key: key.clone().into(),
    })
    .collect()
}

#[test]
fn one_batch_can_delete_all_keys_of_a_full_disk() {
    let disk = FaultFs::new();
    let (engine, keys) = fill_with_keys(&disk, 250);

    engine.write(&deletion_of(keys.iter())).unwrap();
    engine.maintain().unwrap();
    engine.put(b"new", &vec![b'x'; 4 << 20]).unwrap();
}

#[test]
#[ignore = "slow"]
fn few_scattered_deletions_free_space_on_a_full_disk() {
    let disk = FaultFs::new();
    let (engine, keys) = fill_with_keys(&disk, 60);
    limit_free_space(&disk, 0);
    let before = engine.stats().disk_bytes;

    let deletion = deletion_of(keys.iter().step_by(150));
    engine.write(&deletion).unwrap();
    engine.maintain().unwrap();
    let after = engine.stats().disk_bytes;
    assert!(after < before, "{before} -> {after}");
}

#[test]
fn deletions_leave_enough_space_to_delete_all_keys() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    limit_free_space(&disk, 10 * SEGMENT_BYTES);
    let fill = || {
        (0..)
            .find(|&number| engine.put(&key(number), b"value").is_err())
            .unwrap()
    };
    let stored = fill();

    // Delete single keys until one is refused. A range deletion must still fit.
    let delete = |number| engine.write(Batch::new().delete(key(number)));
    assert!((0..stored).step_by(5).any(|number| delete(number).is_err()));
    engine
        .write(Batch::new().delete_range(KeyRange::all()))
        .unwrap();
    engine.maintain().unwrap();
    assert!(fill() > stored * 9 / 10);
}

#[test]
fn refused_writes_do_not_use_up_segment_numbers() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    let put = || engine.put(b"large", &[b'x'; 2 * SEGMENT_BYTES as usize]);
    limit_free_space(&disk, SEGMENT_BYTES);
    put().unwrap_err();
    disk.set_capacity(None);
    put().unwrap();
    assert!(support::segments(&disk)[1].ends_with("0000000002.segment"));
}

#[test]
fn compaction_keeps_the_reserve_while_a_backup_exists() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    for number in 0..200 {
        engine.put(&key(number), &[b'x'; 100]).unwrap();
    }
    for number in (0..200).step_by(2) {
        engine.write(Batch::new().delete(key(number))).unwrap();
    }

    // The backup has hard links to the segments, so compacting them frees no space.
    let backup = Path::new("/backup");
    engine.checkpoint(backup).unwrap();
    limit_free_space(&disk, 0);
    let _ = engine.maintain();
    let reserved = disk.read(Path::new("/data/RESERVE")).unwrap().len() as u64;
    assert!(reserved > RESERVE_BYTES * 3 / 4, "{reserved}");
    let mut flush = Batch::new();
    flush.delete_range(KeyRange::prefix(b"key00"));
    engine.write(&flush).unwrap();

    let before = engine.stats().disk_bytes;
    for path in disk.list(backup).unwrap() {
        disk.remove(&path).unwrap();
    }
    engine.maintain().unwrap();
    assert!(engine.stats().disk_bytes < before * 3 / 4);
}

#[test]
fn segment_too_large_to_copy_does_not_stop_compaction() {
    let disk = FaultFs::new();
    let engine = open(&disk);
    let large = [b'x'; 10 * SEGMENT_BYTES as usize];
    let mut batch = Batch::new();
    for key in ["kept", "first", "second", "third"] {
        batch.put(key, large.to_vec());
    }
    engine.write(&batch).unwrap();

    for number in 0..100 {
        engine.put(&key(number), &[b'x'; 100]).unwrap();
    }

    // The first segment gets the most garbage, but there is no space to copy its value `kept`.
    let mut batch = Batch::new();
    batch.delete("first").delete("second").delete("third");
    batch.extend((0..100).step_by(2).map(|number| Op::Delete {
        key: key(number).into(),
    }));
    engine.write(&batch).unwrap();

    limit_free_space(&disk, 0);
    let _ = engine.maintain();
    engine.put(b"new", &[b'x'; SEGMENT_BYTES as usize]).unwrap();
}
