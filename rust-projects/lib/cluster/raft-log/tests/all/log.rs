//! Tests of appending, purging and reopening, and of the calls that the log rejects.

use std::sync::Arc;

use raft::{HardState, Write};
use raft_log::{Error, Options, RaftLog};
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation};
use storage::file::{FileSystem, RealFs};
use storage::{EngineKind, Owner};

use crate::support::{
    SEGMENT_BYTES, content, dir, entries, id, last_segment, members, open, segments, vote,
};

fn rejection_reason(log: &mut RaftLog, write: Write) -> &'static str {
    let before = log.appended();
    match log.append(&[write]) {
        Err(Error::Invalid { what }) => {
            assert_eq!(log.appended(), before);
            what
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn appended_entries_are_read_back_after_reopening_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let open = || RaftLog::open(Arc::new(RealFs), dir.path(), Options::default()).unwrap();
    let (mut log, recovered) = open();
    assert!(recovered == raft_log::Recovered::default());

    log.append(&[vote(3, 2), entries(3, 1..=3)]).unwrap();
    log.append(&[entries(4, 3..=3)]).unwrap();
    let number = log.purge(id(3, 1), &members([1, 2, 3])).unwrap();
    assert_eq!(log.sync().unwrap(), number);
    drop(log);

    let (log, recovered) = open();
    assert_eq!(
        recovered.hard_state,
        HardState {
            term: 3,
            voted_for: Some(2)
        }
    );
    assert_eq!(recovered.base.as_ref().unwrap().last, id(3, 1));
    assert_eq!(
        recovered.base.as_ref().unwrap().configuration,
        members([1, 2, 3])
    );
    let ids: Vec<_> = recovered.entries.iter().map(|entry| entry.id).collect();
    assert_eq!(ids, [id(3, 2), id(4, 3)]);

    log.close().unwrap();
    assert_eq!(open().1, recovered);
}

#[test]
fn batch_with_a_write_that_breaks_raft_rules_is_refused() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    log.append(&[vote(5, 2), entries(5, 1..=4)]).unwrap();
    log.purge(id(5, 2), &members([1])).unwrap();

    let before = log.appended();
    assert_eq!(
        rejection_reason(&mut log, vote(4, 2)),
        "the term is lower than the current one"
    );
    assert_eq!(
        rejection_reason(&mut log, vote(5, 3)),
        "the vote of a term cannot change"
    );
    assert!(rejection_reason(&mut log, entries(5, 6..=6)).contains("gap"));
    assert!(rejection_reason(&mut log, entries(5, 2..=5)).contains("purged"));
    assert!(rejection_reason(&mut log, entries(5, [5, 7])).contains("consecutive"));
    let error = log.append(&[vote(6, 1), vote(5, 2)]).unwrap_err();
    assert!(matches!(error, Error::Invalid { .. }));
    let error = log.purge(id(5, 5), &members([1])).unwrap_err();
    assert!(matches!(error, Error::Invalid { .. }));

    // Entries that are already purged are skipped, and so are writes without content.
    assert_eq!(log.purge(id(5, 1), &members([1])).unwrap(), before);
    assert_eq!(log.append(&[Write::default()]).unwrap(), before);

    log.sync().unwrap();
    drop(log);
    let found = content(&open(&disk).unwrap().1);
    assert_eq!(found.hard_state.term, 5);
    assert_eq!(found.entries, entries(5, 3..=4).entries);
}

#[test]
fn one_sync_makes_all_batches_durable() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    let is_sync = |operation: &Operation| matches!(operation, Operation::SyncData { .. });
    log.sync().unwrap();
    let before = disk.count(is_sync);

    log.append(&[vote(1, 1), entries(1, 1..=2)]).unwrap();
    let number = log.append(&[entries(1, 3..=3)]).unwrap();
    assert!(log.durable() < number);
    assert!(!disk.is_durable(&last_segment(&disk)));

    assert_eq!(log.sync().unwrap(), number);
    assert_eq!(log.durable(), number);
    assert_eq!(disk.count(is_sync) - before, 1);
    assert!(disk.is_durable(&last_segment(&disk)));

    log.sync().unwrap();
    assert_eq!(disk.count(is_sync) - before, 1);
}

#[test]
fn failed_sync_poisons_the_log_and_is_never_retried() {
    for fault in [Fault::Io, Fault::IoLosingData] {
        let disk = FaultFs::new();
        let mut log = open(&disk).unwrap().0;
        log.append(&[entries(1, 1..=1)]).unwrap();
        log.sync().unwrap();

        let is_sync = |operation: &Operation| matches!(operation, Operation::SyncData { .. });
        disk.fail_nth(1, fault, is_sync);
        log.append(&[entries(1, 2..=2)]).unwrap();
        assert!(matches!(log.sync(), Err(Error::Poisoned { .. })));

        let operations = disk.operations();
        // The disk works again, but the log must not write: a retried sync could succeed although
        // the data is lost.
        assert!(matches!(log.sync(), Err(Error::Poisoned { .. })));
        assert!(matches!(
            log.append(&[entries(1, 3..=3)]),
            Err(Error::Poisoned { .. })
        ));
        assert!(matches!(log.reclaim(), Err(Error::Poisoned { .. })));
        assert!(matches!(log.close(), Err(Error::Poisoned { .. })));
        assert_eq!(disk.operations(), operations);

        let found = content(&open(&disk.crash(CrashMode::LoseAll)).unwrap().1);
        assert_eq!(found.entries, entries(1, 1..=1).entries);
    }
}

#[test]
fn a_failed_write_poisons_the_log() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    log.append(&[entries(1, 1..=1)]).unwrap();
    log.sync().unwrap();

    disk.fail_nth(1, Fault::Io, |operation| {
        matches!(operation, Operation::Write { .. })
    });
    let error = log.append(&[entries(1, 2..=2)]).unwrap_err();
    assert!(matches!(error, Error::Poisoned { .. }), "{error}");
    assert!(matches!(
        log.append(&[entries(1, 2..=2)]),
        Err(Error::Poisoned { .. })
    ));

    let found = content(&open(&disk.crash(CrashMode::KeepAll)).unwrap().1);
    assert_eq!(found.entries, entries(1, 1..=1).entries);
}

/// After the first start, a crash removed the content of the segment and its reserved space.
#[test]
fn opening_an_empty_log_on_a_full_disk_fails_with_disk_full() {
    let disk = FaultFs::new();
    drop(open(&disk).unwrap());
    let disk = disk.crash(CrashMode::LoseAll);
    disk.set_capacity(Some(disk.used_bytes()));
    let refused = open(&disk);
    assert!(
        matches!(&refused, Err(Error::DiskFull { .. })),
        "{refused:?}"
    );
    disk.set_capacity(None);
    open(&disk).unwrap();
}

/// After a crash there may be no free space after the last frame. If the log then changes to the
/// segment created in advance, there is no room for the footer.
#[test]
fn log_stays_usable_if_the_disk_is_too_full_for_a_footer() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    while log.stats().segments < 3 {
        let last = log.appended();
        log.append(&[entries(1, last + 1..=last + 1)]).unwrap();
    }
    log.sync().unwrap();
    drop(log);
    let crashed = disk.crash(CrashMode::KeepAll);

    let mut refusals = 0;
    for free in 0..SEGMENT_BYTES {
        let disk = crashed.fork();
        disk.set_capacity(Some(disk.used_bytes() + free));
        let mut log = open(&disk).unwrap().0;
        let appended = log.append(&[vote(2, 1)]);
        let is_full = matches!(&appended, Err(Error::DiskFull { .. }));
        assert!(is_full || appended.is_ok(), "{free} bytes: {appended:?}");
        refusals += u64::from(is_full);
        disk.set_capacity(None);
        log.append(&[vote(2, 1)]).unwrap();
        log.sync().unwrap();
    }
    assert!(0 < refusals && refusals < SEGMENT_BYTES);
}

/// Appends entries until the disk is full, and returns their number.
fn fill_disk(log: &mut RaftLog) -> u64 {
    let refused = (1..5000).find(|&index| {
        let appended = log.append(&[entries(1, index..=index)]);
        let is_full = matches!(appended, Err(Error::DiskFull { .. }));
        assert!(is_full || appended.is_ok(), "{appended:?}");
        is_full
    });
    refused.expect("the disk becomes full in the end") - 1
}

#[test]
fn full_disk_rejects_entries_but_accepts_votes_and_purges() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    log.append(&[entries(1, 1..=1)]).unwrap();
    disk.set_capacity(Some(disk.used_bytes() + 20_000));
    let last = fill_disk(&mut log);
    assert!(last > 200, "{last}");

    let number = log.appended();
    let stats = log.stats();
    let error = log.append(&[entries(1, last + 1..=last + 1)]).unwrap_err();
    assert!(matches!(&error, Error::DiskFull { path } if *path == dir()));
    assert!(
        error
            .to_string()
            .contains("purge old entries or free some space")
    );
    assert_eq!((log.appended(), log.stats()), (number, stats));

    // The log is not poisoned, and no part of the rejected batch was written.
    log.append(&[vote(2, 1)]).unwrap();
    log.sync().unwrap();
    log.purge(id(1, last - 1), &members([1])).unwrap();
    assert!(log.reclaim().unwrap() > 5);
    let next = entries(2, last + 1..=last + 40);
    log.append(std::slice::from_ref(&next)).unwrap();
    log.sync().unwrap();
    drop(log);

    let found = content(&open(&disk.crash(CrashMode::LoseAll)).unwrap().1);
    assert_eq!(found.entries[1..], next.entries);
    assert_eq!(found.hard_state.term, 2);
}

#[test]
fn log_can_be_purged_when_disk_and_segment_are_full() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    disk.set_capacity(Some(disk.used_bytes() + 9000));
    let last = fill_disk(&mut log);

    // Votes still fit: first in the rest of the active segment, then in the one created in advance.
    let before = log.stats().segments;
    let mut term = 2;
    while log.stats().segments == before {
        log.append(&[vote(term, 1)]).unwrap();
        term += 1;
    }

    log.purge(id(1, last), &members([1])).unwrap();
    assert!(log.reclaim().unwrap() > 3);
    log.append(&[entries(term, last + 1..=last + 1)]).unwrap();
}

#[test]
fn raft_log_opens_on_a_full_disk() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    disk.set_capacity(Some(disk.used_bytes() + 9000));
    let last = fill_disk(&mut log);
    drop(log);
    disk.set_capacity(Some(disk.used_bytes()));
    let (mut log, recovered) = open(&disk).unwrap();
    assert_eq!(content(&recovered).entries.len() as u64, last);
    log.purge(id(1, last), &members([1])).unwrap();
    log.sync().unwrap();
}

#[test]
fn large_batch_gets_a_larger_segment() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    for _ in 0..3 {
        log.append(&[entries(1, 1..=1000)]).unwrap();
        log.append(&[entries(1, 1..=1)]).unwrap();
    }
    log.append(&[entries(1, 2..=1000)]).unwrap();
    log.sync().unwrap();
    drop(log);
    let found = content(&open(&disk.crash(CrashMode::LoseAll)).unwrap().1);
    assert_eq!(found.entries, entries(1, 1..=1000).entries);
}

#[test]
fn directory_in_use_or_of_another_engine_is_refused() {
    let disk = FaultFs::new();
    let log = open(&disk).unwrap().0;
    let error = open(&disk).unwrap_err();
    assert!(
        matches!(error, Error::Storage(storage::Error::Locked { .. })),
        "{error}"
    );
    drop(log);

    let path = dir().join("KEYPROOF");
    disk.tamper(&path, |bytes| *bytes = b"keyproof kvs 1\n".to_vec());
    let error = open(&disk).unwrap_err();
    let Error::Storage(storage::Error::NotRaftLog { found, .. }) = &error else {
        panic!("{error}");
    };
    assert_eq!(*found, Owner::Engine(EngineKind::Kvs));
    assert!(error.to_string().contains("`kvs`"));

    for format in [1, 3, 8] {
        let line = format!("keyproof raft-log {format}\n");
        disk.tamper(&path, |bytes| *bytes = line.into_bytes());
        let error = open(&disk).unwrap_err();
        assert!(
            matches!(error, Error::Storage(storage::Error::UnknownFormat { found, .. }) if found == format),
            "{error}"
        );
    }

    disk.tamper(&path, |bytes| *bytes = b"keyproof raft-log 2\n".to_vec());
    assert!(open(&disk).is_ok());
    assert!(disk.exists(&path).unwrap());
}

#[test]
fn log_without_entries_takes_little_disk_space() {
    let disk = FaultFs::new();
    let files = std::sync::Arc::new(disk.clone());
    let (mut log, _) = RaftLog::open(files, &dir(), raft_log::Options::default()).unwrap();
    assert!(disk.used_bytes() < 200_000);
    let mut write = entries(1, 1..=1);
    write.entries[0].payload = raft::Payload::Command(vec![7; 3 << 20].into());
    log.append(&[write]).unwrap();
    log.purge(id(1, 1), &members([1])).unwrap();
    assert_eq!(log.reclaim().unwrap(), 1);
    assert!(disk.used_bytes() < 200_000);
}

/// Returns a log whose entries 1 to 300 are purged. Those from 101 on are kept, and 200 was
/// overwritten once.
fn with_kept_entries(disk: &FaultFs) -> RaftLog {
    let (mut log, _) = open(disk).unwrap();
    log.keep_purged(Some(101));
    for index in 1..=300 {
        if index == 200 {
            log.append(&[entries(2, [index])]).unwrap();
        }
        log.append(&[entries(1, [index])]).unwrap();
        if index % 7 == 0 || index == 300 {
            log.purge(id(1, index), &members([1])).unwrap();
            log.reclaim().unwrap();
        }
    }
    log
}

#[test]
fn kept_entries_are_readable_until_they_are_released() {
    let disk = FaultFs::new();
    let mut log = with_kept_entries(&disk);
    assert!(log.reader(1..=300).is_none());

    let mut found = Vec::new();
    while found.len() < 200 {
        let reader = log.reader(101 + found.len() as u64..=300);
        found.extend(reader.unwrap().read().unwrap());
    }
    assert_eq!(found, entries(1, 101..=300).entries);

    assert!(log.stats().segments > 3);
    while log.keep_purged(None) {
        assert!(log.reclaim().unwrap() <= 1);
    }
    assert_eq!(log.stats().segments, 1);
}

#[test]
fn reopened_log_removes_the_kept_entries() {
    let disk = FaultFs::new();
    with_kept_entries(&disk).close().unwrap();
    let (mut log, recovered) = open(&disk).unwrap();
    assert!(recovered.damage.is_empty() && recovered.entries.is_empty());
    log.reclaim().unwrap();
    assert_eq!(log.stats().segments, 1);
}

#[test]
fn kept_entries_are_not_read_from_a_damaged_segment() {
    let disk = FaultFs::new();
    let log = with_kept_entries(&disk);
    let file = disk.open(&segments(&disk)[0]).unwrap();
    file.write_all_at(b"damage", 40).unwrap();
    let read = log.reader(101..=101).unwrap().read();
    assert!(matches!(read, Err(Error::Damaged(_))), "{read:?}");
}

#[test]
fn purges_do_not_end_segments_early_while_entries_are_kept() {
    let disk = FaultFs::new();
    let options = Options {
        segment_bytes: 8 << 20,
        entropy: 42,
    };
    let (mut log, _) = RaftLog::open(Arc::new(disk.clone()), &dir(), options).unwrap();
    log.keep_purged(Some(1));
    for index in 1..=10 {
        let mut write = entries(1, [index]);
        write.entries[0].payload = raft::Payload::Command(vec![7; 600 << 10].into());
        log.append(&[write]).unwrap();
        log.purge(id(1, index), &members([1])).unwrap();
        log.reclaim().unwrap();
    }
    assert_eq!(log.stats().segments, 1);
}
