//! Damage to data that was recorded as durable is reported for exactly the groups that it affects,
//! whichever byte is damaged. Other damage at the end of the log is cut off and reported (S3 and R6
//! in `docs/security.md`).

use std::path::PathBuf;

use raft::{SnapshotMeta, Write};
use raft_log::{Error, GroupId, Health, RaftLog, Recovered};
use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs};

use crate::support::{
    Model, content, dir, entries, id, last_segment, members, name, open, segments, vote, workload,
};

fn damaged(recovered: &Recovered) -> Vec<GroupId> {
    let groups = recovered.groups.iter();
    groups
        .filter(|(_, group)| group.health != Health::Intact)
        .map(|(group, _)| *group)
        .collect()
}

/// Returns the content of the groups that are reported as intact.
fn intact(recovered: &Recovered) -> Model {
    let mut recovered = recovered.clone();
    recovered.damage.clear();
    recovered.unlisted = Health::Intact;
    recovered
        .groups
        .retain(|_, group| group.health == Health::Intact);
    content(&recovered)
}

/// Creates a log of one segment: syncs `batches` one by one and then kills the process. Returns the
/// offset of each batch.
fn killed_after(batches: &[&[(GroupId, Write)]]) -> (FaultFs, Vec<u64>) {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    let mut offsets = Vec::new();
    for batch in batches {
        offsets.push(disk.read(&last_segment(&disk)).unwrap().len() as u64);
        log.append(batch).unwrap();
        log.sync().unwrap();
    }
    (disk.fork(), offsets)
}

fn first_segment() -> PathBuf {
    dir().join("0000000001.segment")
}

#[test]
fn raft_groups_that_may_have_lost_records_count_as_damaged() {
    let (disk, offsets) = killed_after(&[
        &[
            (1, entries(1, 1..=1)),
            (2, entries(1, 1..=1)),
            (3, entries(1, 1..=1)),
        ],
        &[(1, entries(1, 2..=2)), (4, entries(1, 1..=1))],
        &[(1, entries(1, 3..=3)), (2, entries(1, 2..=2))],
        &[(5, entries(1, 1..=1))],
    ]);
    disk.flip_bit(&first_segment(), offsets[1] + 40, 3);
    let (mut log, recovered) = open(&disk).unwrap();
    // Group 1 lost a record, and group 3 may have lost one. The later records of groups 2 and 5
    // show that these groups lost none.
    assert_eq!(damaged(&recovered), [1, 3]);
    assert_eq!(recovered.tail, None);
    let Health::Damaged(damage) = recovered.health(1) else {
        panic!("group 1 is reported as intact");
    };
    assert_eq!(
        (&damage.path, damage.offset),
        (&first_segment(), offsets[1])
    );
    assert_eq!(recovered.damage, std::slice::from_ref(damage));
    // Nothing is left of group 4, but it may have voted.
    assert!(!recovered.groups.contains_key(&4));
    assert_eq!(recovered.health(4), recovered.health(1));
    assert_eq!(recovered.groups[&2].entries, entries(1, 1..=2).entries);
    let error = log
        .append(&[(2, entries(1, 3..=3)), (1, vote(2, 1))])
        .unwrap_err();
    assert!(
        matches!(&error, Error::GroupDamaged { group: 1, damage: found } if found == damage),
        "{error}"
    );
    assert!(error.to_string().contains("0000000001.segment"));
    let error = log.append(&[(4, vote(1, 1))]).unwrap_err();
    assert!(
        matches!(error, Error::GroupDamaged { group: 4, .. }),
        "{error}"
    );
    log.append(&[(2, entries(1, 3..=3))]).unwrap();
}

#[test]
fn damaged_raft_group_stays_damaged_after_reopening() {
    let (disk, offsets) = killed_after(&[
        &[(1, entries(1, 1..=2)), (2, entries(1, 1..=1))],
        &[(1, vote(7, 3))],
        &[(1, entries(7, 3..=3)), (2, entries(1, 2..=2))],
    ]);
    disk.flip_bit(&first_segment(), offsets[1] + 33, 0);
    let (mut log, recovered) = open(&disk).unwrap();
    assert_eq!(damaged(&recovered), [1]);
    let health = recovered.health(1).clone();
    // Write many more batches, so that the damaged segment would normally be removed.
    for index in 3..400 {
        log.append(&[(2, entries(1, index..=index))]).unwrap();
        if index % 50 == 0 {
            log.purge(&[(2, id(1, index - 1), members([1]))]).unwrap();
            log.reclaim().unwrap();
            log.sync().unwrap();
            drop(log);
            let (opened, recovered) = open(&disk).unwrap();
            assert_eq!(damaged(&recovered), [1], "after {index}");
            assert_eq!(recovered.health(1), &health);
            // The log has no record of group 4, but the damaged bytes may have contained one.
            assert_eq!(recovered.health(4), &health);
            log = opened;
        }
    }
    let error = log.append(&[(1, vote(8, 2))]).unwrap_err();
    assert!(
        matches!(error, Error::GroupDamaged { group: 1, .. }),
        "{error}"
    );
    assert!(
        disk.exists(&first_segment()).unwrap(),
        "the file with the remaining entries of group 1 must not be deleted"
    );
}

#[test]
fn raft_group_is_intact_if_later_records_replace_lost_ones() {
    let snapshot = Write {
        snapshot: Some(SnapshotMeta {
            id: 1,
            last: id(3, 9),
            configuration: members([1]),
        }),
        ..vote(3, 1)
    };
    let (disk, offsets) = killed_after(&[
        &[(1, entries(1, 1..=2))],
        &[(1, entries(1, 3..=3))],
        &[(1, snapshot)],
        &[(1, entries(3, 10..=10))],
    ]);
    disk.flip_bit(&first_segment(), offsets[1] + 35, 0);
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(damaged(&recovered), []);
    assert_eq!(
        recovered.damage.len(),
        1,
        "the damage must be reported even if no group lost data"
    );
    assert_eq!(recovered.groups[&1].entries, entries(3, 10..=10).entries);
}

#[test]
fn damaged_last_frame_is_cut_off_only_after_a_crash() {
    let batches: [&[_]; 2] = [&[(1, entries(1, 1..=1))], &[(1, entries(1, 2..=2))]];
    let (disk, offsets) = killed_after(&batches);
    let closed = disk.fork();
    open(&closed).unwrap().0.close().unwrap();
    for disk in [&disk, &closed] {
        disk.flip_bit(&first_segment(), offsets[1] + 35, 0);
    }
    let (mut log, recovered) = open(&disk).unwrap();
    let tail = recovered.tail.clone().unwrap();
    assert_eq!((&tail.path, tail.offset), (&first_segment(), offsets[1]));
    assert!(tail.bytes > 32, "{tail:?}");
    assert_eq!(content(&recovered)[&1].entries, entries(1, 1..=1).entries);
    log.append(&[(1, entries(1, 2..=2))]).unwrap();

    let (_, recovered) = open(&closed).unwrap();
    assert_eq!(recovered.tail, None);
    assert_eq!(damaged(&recovered), [1]);
    // The list of all groups at the end shows that there is no other group.
    assert_eq!(recovered.health(2), &Health::Intact);
}

/// Creates a log of several segments. Some of them were begun after a clean close. Also returns the
/// log's content.
fn long_log() -> (FaultFs, Model) {
    let disk = FaultFs::new();
    let outcome = workload(&disk, 24, 45);
    assert!(outcome.finished);
    assert!(segments(&disk).len() > 4, "{:?}", segments(&disk));
    (disk, outcome.states.last().unwrap().clone())
}

#[test]
fn any_flipped_bit_in_a_raft_log_is_detected() {
    let (disk, expected) = long_log();
    let clean = open(&disk.fork()).unwrap().1;
    assert_eq!(content(&clean), expected);
    let mut flips = 0;
    let mut spared = 0;
    let mut files = segments(&disk);
    files.push(dir().join("KEYPROOF"));
    for path in files {
        for offset in 0..disk.read(&path).unwrap().len() as u64 {
            let what = format!("{} at {offset}", name(&path));
            let disk = disk.fork();
            disk.flip_bit(&path, offset, (offset % 8) as u8);
            flips += 1;
            let (log, recovered) = match open(&disk) {
                Err(error) => {
                    // Without this file, the owner of the directory is unknown.
                    assert!(path.ends_with("KEYPROOF"), "{what}: {error}");
                    continue;
                }
                Ok(opened) => opened,
            };
            assert!(
                !recovered.damage.is_empty() || recovered.tail.is_some(),
                "{what}"
            );
            for (group, found) in intact(&recovered) {
                assert_eq!(Some(&found), expected.get(&group), "{what}: group {group}");
            }
            for group in expected.keys() {
                let is_known = recovered.groups.contains_key(group);
                assert!(is_known || recovered.unlisted != Health::Intact, "{what}");
            }
            spared +=
                usize::from(!damaged(&recovered).is_empty() && !intact(&recovered).is_empty());
            // Opening the log again must report the same groups as damaged.
            let (again, mended) = reopen(log, &disk);
            drop(again);
            assert_eq!(damaged(&mended), damaged(&recovered), "{what}");
            assert_eq!(intact(&mended), intact(&recovered), "{what}");
        }
    }
    assert!(flips > 3000, "{flips} bits flipped");
    assert!(
        spared > 100,
        "only {spared} flipped bits left another group intact"
    );
}

fn reopen(log: RaftLog, disk: &FaultFs) -> (RaftLog, Recovered) {
    drop(log);
    open(&disk.crash(CrashMode::LoseAll)).unwrap()
}

#[test]
fn missing_segment_of_a_raft_log_is_detected() {
    let (disk, expected) = long_log();
    let all = segments(&disk);
    let with_frames: Vec<_> = all
        .iter()
        .filter(|path| disk.read(path).unwrap().len() > 32)
        .collect();
    let mut harmful = 0;
    for path in &with_frames[..with_frames.len() - 1] {
        let disk = disk.fork();
        disk.remove(path).unwrap();
        disk.sync_dir(&dir()).unwrap();
        let (log, recovered) = open(&disk).unwrap();
        let is_noticed = !damaged(&recovered).is_empty() || !recovered.damage.is_empty();
        assert!(is_noticed, "{}", name(path));
        harmful += usize::from(!damaged(&recovered).is_empty());
        for (group, found) in intact(&recovered) {
            assert_eq!(
                Some(&found),
                expected.get(&group),
                "{}: group {group}",
                name(path)
            );
        }
        let (_, again) = reopen(log, &disk);
        assert_eq!(damaged(&again), damaged(&recovered), "{}", name(path));
    }
    assert!(
        harmful > 1,
        "only {harmful} missing segments affected a group"
    );
}

#[test]
fn missing_end_of_a_raft_log_is_detected() {
    let (disk, _) = long_log();
    let mut all = segments(&disk);
    while all.len() > 1 {
        let path = all.pop().unwrap();
        let had_frames = disk.read(&path).unwrap().len() > 32;
        disk.remove(&path).unwrap();
        disk.sync_dir(&dir()).unwrap();
        let (_, recovered) = open(&disk.fork()).unwrap();
        assert_eq!(
            !damaged(&recovered).is_empty(),
            had_frames,
            "{}",
            name(&path)
        );
    }
}

#[test]
fn missing_end_is_still_detected_after_a_failed_open() {
    let (disk, _) = long_log();
    for path in segments(&disk).into_iter().rev() {
        let had_frames = disk.read(&path).unwrap().len() > 32;
        disk.remove(&path).unwrap();
        if had_frames {
            break;
        }
    }
    disk.sync_dir(&dir()).unwrap();
    let expected = damaged(&open(&disk.fork()).unwrap().1);
    assert!(!expected.is_empty());
    // An open needs fewer than 200 operations.
    for failing in 1..=200 {
        let disk = disk.fork();
        disk.fail_nth(failing, Fault::Io, |_| true);
        drop(open(&disk));
        disk.clear_faults();
        for mode in [CrashMode::KeepAll, CrashMode::LoseAll] {
            let (_, recovered) = open(&disk.crash(mode)).unwrap();
            assert_eq!(damaged(&recovered), expected, "{failing} {mode:?}");
        }
    }
}

#[test]
fn moving_damaged_entries_to_a_new_segment_fails() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    log.append(&[(9, entries(1, 1..=3))]).unwrap();
    let mut index = 0;
    while log.stats().segments < 10 {
        index += 1;
        log.append(&[(1, entries(1, index..=index))]).unwrap();
    }
    log.purge(&[(1, id(1, index), members([1]))]).unwrap();
    disk.flip_bit(&first_segment(), 100, 1);
    let error = log.reclaim().unwrap_err();
    assert!(
        matches!(&error, Error::Damaged(damage) if damage.path == first_segment()),
        "{error}"
    );
    assert!(disk.exists(&first_segment()).unwrap());
    log.append(&[(1, entries(1, index + 1..=index + 1))])
        .unwrap();
    log.sync().unwrap();
    drop(log);
    assert_eq!(damaged(&open(&disk).unwrap().1), [9]);
}

#[test]
fn damaged_spare_segments_do_not_look_like_a_missing_end() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    let mut last = 0;
    while log.stats().segments == 1 {
        last += 1;
        log.append(&[(1, entries(1, [last]))]).unwrap();
    }
    // The first segment has its footer. The frames in the second one were not synced.
    let disk = disk.crash(CrashMode::LoseAll);
    for spare in &segments(&disk)[1..] {
        let file = disk.open(spare).unwrap();
        assert_eq!(file.len().unwrap(), 32);
        file.write_all_at(b"damage", 0).unwrap();
    }
    for _ in 0..3 {
        let (mut log, recovered) = open(&disk).unwrap();
        assert_eq!(intact(&recovered)[&1].entries.len() as u64, last - 1);
        log.sync().unwrap();
    }
    let mut log = open(&disk).unwrap().0;
    log.append(&[(1, entries(1, last..last + 50))]).unwrap();
    log.close().unwrap();
    drop(open(&disk).unwrap());
    content(&open(&disk).unwrap().1);
}
