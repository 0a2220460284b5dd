//! Syncs on other threads, and the zeros that the log writes ahead of its frames. The crate
//! `storage` tests all orders in which syncs can end.

use std::thread;

use raft_log::Error;
use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation};
use test_support::wait_until;

use crate::support::{entries, last_segment, open};

fn entries_after_power_cut(disk: &FaultFs) -> usize {
    let (_, recovered) = open(&disk.fork().crash(CrashMode::LoseAll)).unwrap();
    recovered.entries.len()
}

#[test]
fn pending_sync_covers_the_earlier_batches_even_after_a_rotation() {
    let disk = FaultFs::new();
    let (mut log, _) = open(&disk).unwrap();
    let mut pending = Vec::new();
    for index in 1..=100 {
        log.append(&[entries(1, [index])]).unwrap();
        pending.push(log.pending_sync());
    }
    assert!(log.stats().segments > 1);

    for (count, sync) in (1..).zip(pending) {
        sync.run().unwrap();
        assert!(entries_after_power_cut(&disk) >= count);
    }
}

#[test]
fn sync_fails_if_an_overlapping_one_has_lost_its_data() {
    let disk = FaultFs::new();
    let (mut log, _) = open(&disk).unwrap();
    disk.fail_nth(1, Fault::IoLosingData, |it| {
        matches!(it, Operation::SyncData { .. })
    });
    disk.hold_syncs();

    let [first, second] = [0, 1].map(|number| {
        log.append(&[entries(1, [number as u64 + 1])]).unwrap();
        let sync = log.pending_sync();
        let running = thread::spawn(|| sync.run());
        wait_until("the sync begins", || disk.held_syncs() > number);
        running
    });
    for (number, running) in [(1, second), (0, first)] {
        disk.release_sync(number);
        assert!(matches!(
            running.join().unwrap(),
            Err(Error::Poisoned { .. })
        ));
    }
    assert!(matches!(log.sync(), Err(Error::Poisoned { .. })));
}

#[test]
fn tail_of_zeros_is_cut_without_a_report() {
    let disk = FaultFs::new();
    let (mut log, _) = open(&disk).unwrap();
    for index in 1..=12 {
        log.append(&[entries(1, [index])]).unwrap();
    }
    log.sync().unwrap();
    let len = |disk: &FaultFs| disk.read(&last_segment(disk)).unwrap().len() as u64;
    assert!(len(&disk) > log.stats().bytes);

    let disk = disk.crash(CrashMode::LoseAll);
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!((recovered.entries.len(), recovered.tail), (12, None));
    assert_eq!(len(&disk), log.stats().bytes);
}
