//! Syncs that overlap, and the zeros that the log writes ahead of its frames.

use std::thread;

use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation, Tearing};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Durability, Engine, Error, Reader, Seq};
use test_support::wait_until;

use crate::support::{content, open, open_with, options, segments};

const ORDERS: [[usize; 3]; 6] = [
    [0, 1, 2],
    [0, 2, 1],
    [1, 0, 2],
    [1, 2, 0],
    [2, 0, 1],
    [2, 1, 0],
];

fn is_sync(operation: &Operation) -> bool {
    matches!(operation, Operation::SyncData { .. })
}

fn open_large(disk: &FaultFs) -> LogEngine {
    let segment_bytes = 1 << 20;
    open_with(Options {
        segment_bytes,
        ..options(disk)
    })
    .unwrap()
}

/// Checks that each power cut keeps the first keys, and at least the `acknowledged` ones.
fn check_power_cuts(disk: &FaultFs, acknowledged: Seq) {
    let modes = (0..8).map(CrashMode::Random).chain([CrashMode::LoseAll]);
    for mode in modes {
        let engine = open(&disk.fork().crash_torn(mode, Tearing::Byte)).unwrap();
        let keys = Vec::from_iter(content(&engine).into_keys().map(|key| Seq::from(key[0])));
        assert!(
            keys.len() as Seq >= acknowledged,
            "{keys:?} lacks {acknowledged}"
        );
        assert!(keys.iter().copied().eq(0..keys.len() as Seq), "{keys:?}");
    }
}

/// Starts three commits, whose syncs end in `order`. `fault` makes the sync with this place in the
/// order fail. Returns which commits succeed.
fn overlap(order: [usize; 3], fault: Option<(usize, Fault)>) -> [bool; 3] {
    const EARLIER: u8 = 10;
    let disk = FaultFs::new();
    let engine = open_large(&disk);
    (0..EARLIER).for_each(|key| engine.put(&[key], b"").unwrap());
    if let Some((place, fault)) = fault {
        disk.fail_nth(place as u64 + 1, fault, is_sync);
    }

    // A failed check would wait forever for the held threads, so check these moments afterwards.
    let mut moments = Vec::new();
    disk.hold_syncs();
    let results = thread::scope(|scope| {
        let commits = [0, 1, 2].map(|number| {
            let key = vec![EARLIER + number as u8];
            engine.submit(Batch::new().put(key, vec![7; 5000])).unwrap();
            let commit = scope.spawn(|| engine.commit());
            wait_until("the sync begins", || disk.held_syncs() > number);
            commit
        });

        for (place, number) in order.into_iter().enumerate() {
            let oldest_running = *order[place..].iter().min().unwrap();
            moments.push((engine.acknowledged(), disk.fork(), oldest_running));

            let operations = disk.operations();
            disk.release_sync(number);
            wait_until("the sync ends", || disk.operations() > operations);
        }
        commits.map(|commit| commit.join().unwrap())
    });
    disk.release_syncs();

    for (acknowledged, disk, oldest_running) in moments {
        assert!(acknowledged <= Seq::from(EARLIER) + oldest_running as Seq);
        check_power_cuts(&disk, acknowledged);
    }

    for position in results.iter().flatten() {
        assert!(engine.acknowledged() >= *position);
    }
    check_power_cuts(&disk, engine.acknowledged());
    results.map(|result| result.is_ok())
}

#[test]
fn overlapping_syncs_may_end_in_any_order() {
    for order in ORDERS {
        assert_eq!(overlap(order, None), [true; 3]);
    }
}

#[test]
fn failed_sync_fails_all_commits_that_it_may_concern() {
    for order in ORDERS {
        for (place, failed) in order.into_iter().enumerate() {
            for fault in [Fault::Io, Fault::IoLosingData] {
                let succeeded = overlap(order, Some((place, fault)));
                assert!(!succeeded[failed..].contains(&true), "{order:?}, {place}");

                // The failed sync has also dropped the data of those that end later.
                let has_lost = |&number: &usize| fault == Fault::IoLosingData && succeeded[number];
                assert!(!order[place..].iter().any(has_lost), "{order:?}, {place}");
            }
        }
    }
}

/// Returns an engine with `keys` commits, and the length of its segment after each one.
fn with_commits(disk: &FaultFs, keys: u8) -> (LogEngine, Vec<u64>) {
    let engine = open_large(disk);
    let file = disk.open(&segments(disk)[0]).unwrap();
    let commit = |key| {
        engine.put(&[key], &[7; 2000]).unwrap();
        file.len().unwrap()
    };
    let lens = (0..keys).map(commit).collect();
    (engine, lens)
}

#[test]
fn few_commits_change_the_length_of_the_file() {
    let disk = FaultFs::new();
    let (engine, mut lens) = with_commits(&disk, 250);
    lens.dedup();
    assert!(lens.len() <= 12, "{lens:?}");

    let frame_bytes = engine.stats().disk_bytes;
    engine.close().unwrap();
    let closed_bytes = disk.read(&segments(&disk)[0]).unwrap().len() as u64;
    assert_eq!(closed_bytes, frame_bytes + storage::log::FRAME_LEN as u64);
}

#[test]
fn tail_of_zeros_is_cut_without_a_report() {
    let disk = FaultFs::new();
    let (engine, lens) = with_commits(&disk, 20);
    let frame_bytes = engine.stats().disk_bytes;
    assert!(lens[19] > frame_bytes);

    let disk = disk.crash(CrashMode::LoseAll);
    let engine = open_large(&disk);
    assert_eq!(engine.recovery().cut, None);
    assert_eq!(engine.stats().disk_bytes, frame_bytes);
    assert!(engine.contains(&[19]).unwrap());
}

#[test]
fn damage_before_the_zeros_is_told_from_a_torn_write() {
    let disk = FaultFs::new();
    let (engine, lens) = with_commits(&disk, 20);
    let frame_bytes = (lens[1] - lens[0]) as usize;
    let end = engine.stats().disk_bytes as usize;
    let zeroed = |range: std::ops::Range<usize>| {
        let disk = disk.crash(CrashMode::LoseAll);
        disk.tamper(&segments(&disk)[0], |bytes| bytes[range].fill(0));
        open(&disk)
    };

    let torn = zeroed(end - 100..end).unwrap();
    assert_eq!(content(&torn).len(), 19);
    assert!(torn.recovery().cut.is_some());

    // The last frame states that the one before it was durable.
    let before_last = end - 2 * frame_bytes;
    let error = zeroed(before_last..end - frame_bytes).unwrap_err();
    assert!(matches!(error, Error::Corrupt { offset, .. } if offset == before_last as u64));
}
