//! Damage to data that was recorded as durable is reported, whichever byte is damaged, and the log
//! opens only if nothing is lost. Other damage at the end of the log is cut off and reported (S3
//! and R6 in `docs/internals/bug-classes.md`).

use std::path::PathBuf;

use raft::{SnapshotMeta, Write};
use raft_log::{Damage, Error, Recovered};
use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs};

use crate::support::{
    HEADER_BYTES, Model, Op, content, dir, entries, id, last, last_segment, members, name, open,
    segments, vote, workload,
};

/// Returns the content of the log, or the damage for which it is refused.
fn recover(disk: &FaultFs) -> Result<Recovered, Damage> {
    match open(disk) {
        Ok((_, recovered)) => Ok(recovered),
        Err(Error::Damaged(damage)) => Err(damage),
        Err(error) => panic!("{error}"),
    }
}

/// Returns the content of a log that may have harmless damage.
fn intact(mut recovered: Recovered) -> Model {
    recovered.damage.clear();
    content(&recovered)
}

/// Checks that a damaged log is refused, or reports the damage and has the `expected` content. The
/// result must be the same after a power cut. Returns true if the log is refused.
fn check_detected(disk: &FaultFs, expected: &Model, what: &str) -> bool {
    let first = recover(disk);
    let disk = disk.crash(CrashMode::LoseAll);
    let second = recover(&disk);
    assert_eq!(second.map(intact), first.clone().map(intact), "{what}");
    let Ok(recovered) = first else {
        return true;
    };

    assert!(
        !recovered.damage.is_empty() || recovered.tail.is_some(),
        "{what}"
    );
    assert_eq!(&intact(recovered), expected, "{what}");

    // The damaged bytes must not become necessary when older segments are removed.
    open(&disk).unwrap().0.reclaim().unwrap();
    let reclaimed = recover(&disk.crash(CrashMode::LoseAll)).map(intact);
    assert_eq!(reclaimed.as_ref(), Ok(expected), "{what}");
    false
}

/// Creates a log of one segment: syncs `batches` one by one and then kills the process. Returns the
/// offset of each batch.
fn killed_after(batches: &[Write]) -> (FaultFs, Vec<u64>) {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    let mut offsets = Vec::new();
    for batch in batches {
        offsets.push(disk.read(&last_segment(&disk)).unwrap().len() as u64);
        log.append(std::slice::from_ref(batch)).unwrap();
        log.sync().unwrap();
    }
    (disk.fork(), offsets)
}

fn first_segment() -> PathBuf {
    dir().join("0000000001.segment")
}

#[test]
fn log_that_lost_a_batch_is_refused_and_stays_unchanged() {
    // An entry, a vote, and a replacement of an entry that is still readable.
    for lost in [entries(1, [3]), vote(7, 3), entries(7, [2])] {
        let (disk, offsets) = killed_after(&[entries(1, 1..=2), lost, entries(7, [3])]);
        disk.flip_bit(&first_segment(), offsets[1] + 33, 0);
        let before = disk.read(&first_segment()).unwrap();

        for _ in 0..3 {
            let damage = recover(&disk).unwrap_err();
            assert_eq!(damage.offset, offsets[1]);
            assert!(damage.to_string().contains("0000000001.segment"));
            assert_eq!(disk.read(&first_segment()).unwrap(), before);
        }
    }
}

#[test]
fn log_is_intact_if_later_records_replace_lost_ones() {
    let snapshot = Write {
        snapshot: Some(SnapshotMeta {
            id: 1,
            last: id(3, 9),
            configuration: members([1]),
        }),
        ..vote(3, 1)
    };
    let (disk, offsets) = killed_after(&[
        entries(1, 1..=2),
        entries(1, 3..=3),
        snapshot.clone(),
        entries(3, 10..=10),
    ]);
    disk.flip_bit(&first_segment(), offsets[1] + 35, 0);
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!(
        recovered.damage.len(),
        1,
        "the damage must be reported even if no data is lost"
    );
    assert_eq!(recovered.entries, entries(3, 10..=10).entries);

    // A snapshot alone does not replace a lost vote.
    let snapshot = Write {
        hard_state: None,
        ..snapshot
    };
    let (disk, offsets) = killed_after(&[vote(3, 1), snapshot]);
    disk.flip_bit(&first_segment(), offsets[0] + 35, 0);
    assert_eq!(recover(&disk).unwrap_err().offset, offsets[0]);
}

#[test]
fn damaged_last_frame_is_cut_off_only_after_a_crash() {
    let batches = [entries(1, 1..=1), entries(1, 2..=2)];
    let (disk, offsets) = killed_after(&batches);
    let closed = disk.fork();
    open(&closed).unwrap().0.close().unwrap();
    for disk in [&disk, &closed] {
        disk.flip_bit(&first_segment(), offsets[1] + 35, 0);
    }

    // After a crash, the damage looks like a torn write.
    let (mut log, recovered) = open(&disk).unwrap();
    let tail = recovered.tail.clone().unwrap();
    assert_eq!((&tail.path, tail.offset), (&first_segment(), offsets[1]));
    assert!(tail.bytes > 32, "{tail:?}");
    assert_eq!(content(&recovered).entries, entries(1, 1..=1).entries);
    log.append(&[entries(1, 2..=2)]).unwrap();

    // After a clean close, the frame is known to have been durable.
    assert_eq!(recover(&closed).unwrap_err().offset, offsets[1]);
}

/// Creates a log of several segments. Some of them were begun after a clean close. Also returns the
/// log's content.
fn long_log() -> (FaultFs, Model) {
    let disk = FaultFs::new();
    let progress = workload(&disk, 24, 45);
    assert!(progress.finished);

    // The workload purges often. Add entries that span several segments.
    let mut model = progress.states.last().unwrap().clone();
    let mut log = open(&disk).unwrap().0;
    while log.stats().segments < 5 {
        let next = last(&model).index + 1;
        let op = Op::Append(vec![entries(model.hard_state.term, next..next + 5)]);
        op.apply(&mut model);
        op.run(&mut log).unwrap();
    }
    log.close().unwrap();
    (disk, model)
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
            if path.ends_with("KEYPROOF") {
                assert!(open(&disk).is_err(), "{what}");
            } else if !check_detected(&disk, &expected, &what) {
                spared += 1;
            }
        }
    }

    assert!(flips > 3000, "{flips} bits flipped");
    assert!(spared > 100, "only {spared} flipped bits were harmless");
}

#[test]
fn missing_segment_of_a_raft_log_is_detected() {
    let (disk, expected) = long_log();
    let all = segments(&disk);
    let with_frames: Vec<_> = all
        .iter()
        .filter(|path| disk.read(path).unwrap().len() > HEADER_BYTES)
        .collect();

    let mut harmful = 0;
    for path in &with_frames {
        let disk = disk.fork();
        disk.remove(path).unwrap();
        disk.sync_dir(&dir()).unwrap();
        harmful += usize::from(check_detected(&disk, &expected, &name(path)));
    }
    assert!(harmful > 1, "only {harmful} missing segments lost data");
}

#[test]
fn spare_segment_alone_is_not_an_empty_log() {
    let (disk, _) = long_log();
    for path in segments(&disk) {
        if disk.read(&path).unwrap().len() > HEADER_BYTES {
            disk.remove(&path).unwrap();
        }
    }

    let damage = recover(&disk).unwrap_err().to_string();
    assert!(damage.contains("the segment is missing"), "{damage}");
}

#[test]
fn missing_end_of_a_raft_log_is_detected() {
    let (disk, _) = long_log();
    let mut all = segments(&disk);
    while all.len() > 1 {
        let path = all.pop().unwrap();
        let had_frames = disk.read(&path).unwrap().len() > HEADER_BYTES;
        disk.remove(&path).unwrap();
        disk.sync_dir(&dir()).unwrap();
        assert_eq!(
            recover(&disk.fork()).is_err(),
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
        let had_frames = disk.read(&path).unwrap().len() > HEADER_BYTES;
        disk.remove(&path).unwrap();
        if had_frames {
            break;
        }
    }
    disk.sync_dir(&dir()).unwrap();
    let expected = recover(&disk.fork()).unwrap_err();

    // An open needs fewer than 200 operations.
    for failing in 1..=200 {
        let disk = disk.fork();
        disk.fail_nth(failing, Fault::Io, |_| true);
        drop(open(&disk));
        disk.clear_faults();
        for mode in [CrashMode::KeepAll, CrashMode::LoseAll] {
            let damage = recover(&disk.crash(mode)).unwrap_err();
            assert_eq!(damage, expected, "{failing} {mode:?}");
        }
    }
}

#[test]
fn damaged_spare_segments_do_not_look_like_a_missing_end() {
    let disk = FaultFs::new();
    let mut log = open(&disk).unwrap().0;
    let mut last = 0;
    while log.stats().segments == 1 {
        last += 1;
        log.append(&[entries(1, [last])]).unwrap();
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
        assert_eq!(intact(recovered).entries.len() as u64, last - 1);
        log.sync().unwrap();
    }

    let mut log = open(&disk).unwrap().0;
    log.append(&[entries(1, last..last + 50)]).unwrap();
    log.close().unwrap();

    // The damaged files are removed together with the entries before them.
    let mut log = open(&disk).unwrap().0;
    log.purge(id(1, last), &members([1])).unwrap();
    log.reclaim().unwrap();
    log.close().unwrap();
    content(&open(&disk).unwrap().1);
}
