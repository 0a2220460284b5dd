//! Tests that the simulated disk loses data as a real one does. Otherwise the crash tests of the
//! engines would pass for the wrong reason.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{CrashMode, Fault, FaultFs, Operation, SplitMix64, Tearing};
use crate::file::{File, FileSystem};

fn path(name: &str) -> PathBuf {
    Path::new("/").join(name)
}

/// Returns a disk with the durable file `/a`, which has `len` bytes of value 1.
fn with_file(len: usize) -> (FaultFs, Arc<dyn File>) {
    let fs = FaultFs::new();
    let file = fs.create(&path("a")).unwrap();
    file.write_all_at(&vec![1; len], 0).unwrap();
    file.sync_data().unwrap();
    fs.sync_dir(Path::new("/")).unwrap();
    (fs, file)
}

fn names(fs: &FaultFs) -> Vec<PathBuf> {
    fs.list(Path::new("/")).unwrap()
}

fn is_sync(operation: &Operation) -> bool {
    matches!(operation, Operation::SyncData { .. })
}

#[test]
fn crash_loses_random_unsynced_pages_but_no_synced_ones() {
    let (fs, file) = with_file(3 * 4096);
    file.write_all_at(&[2; 2 * 4096], 2 * 4096).unwrap();
    let mut seen = BTreeSet::new();
    for seed in 0..200 {
        let bytes = fs.crash(CrashMode::Random(seed)).read(&path("a")).unwrap();
        assert_eq!(bytes[..2 * 4096], [1; 2 * 4096]);
        assert!((3 * 4096..=4 * 4096).contains(&bytes.len()));
        let third: BTreeSet<u8> = bytes[2 * 4096..3 * 4096].iter().copied().collect();
        assert_eq!(third.len(), 1, "a page is not torn");
        let fourth: BTreeSet<u8> = bytes[3 * 4096..].iter().copied().collect();
        seen.insert((third.first().copied(), fourth.first().copied()));
    }
    for third in [1, 2] {
        for fourth in [None, Some(0), Some(2)] {
            assert!(seen.contains(&(Some(third), fourth)), "{third} {fourth:?}");
        }
    }
    let lost = fs.crash(CrashMode::LoseAll).read(&path("a")).unwrap();
    assert_eq!(lost, [1; 3 * 4096]);
    let kept = fs.crash(CrashMode::KeepAll).read(&path("a")).unwrap();
    assert_eq!(kept[2 * 4096..], [2; 2 * 4096]);
}

#[test]
fn any_version_of_a_page_can_survive_a_crash() {
    let (fs, file) = with_file(100);
    file.write_all_at(&[2; 50], 0).unwrap();
    file.write_all_at(&[3; 50], 50).unwrap();
    let seen: BTreeSet<(u8, u8)> = (0..100)
        .map(|seed| {
            let bytes = fs.crash(CrashMode::Random(seed)).read(&path("a")).unwrap();
            (bytes[0], bytes[99])
        })
        .collect();
    // Each pair is the first and the last byte of the file. (1, 3) never occurs, because the page
    // cache never contained the write of 3 without the earlier write of 2.
    assert_eq!(seen, [(1, 1), (2, 1), (2, 3)].into());
}

#[test]
fn torn_write_can_end_within_a_page_or_sector() {
    let (fs, file) = with_file(4096);
    file.write_all_at(&[2; 4096], 0).unwrap();
    let cuts = |tearing| -> BTreeSet<usize> {
        (0..50)
            .flat_map(|seed| {
                let disk = fs.crash_torn(CrashMode::Random(seed), tearing);
                let bytes = disk.read(&path("a")).unwrap();
                (1..bytes.len()).filter(move |&at| bytes[at] != bytes[at - 1])
            })
            .collect()
    };
    assert!(cuts(Tearing::Page).is_empty());
    let sectors = cuts(Tearing::Sector);
    assert!(!sectors.is_empty() && sectors.iter().all(|at| at % 512 == 0));
    assert!(cuts(Tearing::Byte).iter().any(|at| at % 512 != 0));
}

#[test]
fn crash_never_mixes_data_from_before_and_after_a_truncation() {
    let (fs, _file) = with_file(2 * 4096);
    let file = fs.create(&path("a")).unwrap();
    file.write_all_at(&[2; 4096], 4096).unwrap();
    let mut uncut = 0;
    let mut cut = 0;
    for seed in 0..100 {
        let bytes = fs.crash(CrashMode::Random(seed)).read(&path("a")).unwrap();
        if bytes.first() == Some(&1) {
            assert_eq!(bytes, [1; 2 * 4096]);
            uncut += 1;
        } else {
            assert!(bytes.iter().all(|byte| [0, 2].contains(byte)));
            cut += 1;
        }
    }
    assert!(uncut > 0 && cut > 0);
}

#[test]
fn file_names_survive_a_crash_after_a_directory_sync() {
    let (fs, _file) = with_file(1);
    fs.create(&path("b")).unwrap();
    fs.remove(&path("a")).unwrap();
    let lost = fs.crash(CrashMode::LoseAll);
    assert_eq!(names(&lost), [path("a")]);
    assert_eq!(lost.read(&path("a")).unwrap(), [1]);
    assert_eq!(names(&fs.crash(CrashMode::KeepAll)), [path("b")]);
    let seen: BTreeSet<usize> = (0..50)
        .map(|seed| names(&fs.crash(CrashMode::Random(seed))).len())
        .collect();
    assert_eq!(seen, [0, 1, 2].into());
}

#[test]
fn file_contents_and_file_names_are_synced_separately() {
    let fs = FaultFs::new();
    let file = fs.create(&path("a")).unwrap();
    file.write_all_at(b"x", 0).unwrap();
    file.sync_data().unwrap();
    assert!(names(&fs.fork().crash(CrashMode::LoseAll)).is_empty());
    fs.sync_dir(Path::new("/")).unwrap();
    file.write_all_at(b"y", 1).unwrap();
    let lost = fs.crash(CrashMode::LoseAll);
    assert_eq!(lost.read(&path("a")).unwrap(), b"x");
}

#[test]
fn crash_keeps_a_rename_completely_or_not_at_all() {
    let (fs, _file) = with_file(1);
    let file = fs.create(&path("b")).unwrap();
    file.write_all_at(&[2], 0).unwrap();
    file.sync_data().unwrap();
    fs.sync_dir(Path::new("/")).unwrap();
    fs.rename(&path("b"), &path("a")).unwrap();
    let mut seen = BTreeSet::new();
    for seed in 0..50 {
        let disk = fs.crash(CrashMode::Random(seed));
        seen.insert((names(&disk).len(), disk.read(&path("a")).unwrap()));
    }
    assert_eq!(seen, [(1, vec![2]), (2, vec![1])].into());
}

#[test]
fn power_fails_at_the_requested_operation_and_stays_off() {
    let (fs, file) = with_file(1);
    let next = fs.operations() + 2;
    fs.crash_at_torn(next, 3);
    file.write_all_at(b"first", 1).unwrap();
    assert!(file.write_all_at(b"second", 6).is_err());
    assert!(fs.is_crashed());
    assert!(file.sync_data().is_err());
    assert!(file.read_exact_at(&mut [0], 0).is_err());
    assert!(fs.list(Path::new("/")).is_err());
    let kept = fs.crash(CrashMode::KeepAll);
    assert_eq!(kept.read(&path("a")).unwrap(), b"\x01firstsec");
    assert!(!kept.is_crashed());
}

#[test]
fn same_seed_gives_the_same_disk_after_a_crash() {
    let run = || {
        let (fs, file) = with_file(9000);
        file.write_all_at(&[2; 9000], 3000).unwrap();
        fs.create(&path("b")).unwrap();
        let disk = fs.crash_torn(CrashMode::Random(7), Tearing::Byte);
        (names(&disk), disk.read(&path("a")).unwrap())
    };
    assert_eq!(run(), run());
    let mut random = SplitMix64::new(0);
    // First output of the reference implementation for seed 0.
    assert_eq!(random.next_u64(), 0xe220_a839_7b1d_cdaf);
}

#[test]
fn retried_sync_succeeds_even_if_the_failed_sync_lost_data() {
    for (fault, left) in [(Fault::Io, [2]), (Fault::IoLosingData, [1])] {
        let (fs, file) = with_file(1);
        file.write_all_at(&[2], 0).unwrap();
        fs.fail_nth(1, fault, is_sync);
        assert!(file.sync_data().is_err());
        assert!(!fs.is_durable(&path("a")));
        file.sync_data().unwrap();
        assert_eq!(fs.is_durable(&path("a")), left == [2]);
        assert_eq!(fs.read(&path("a")).unwrap(), [2]);
        let disk = fs.crash(CrashMode::LoseAll);
        assert_eq!(disk.read(&path("a")).unwrap(), left);
    }
}

#[test]
fn copied_disk_keeps_unsynced_data_and_ignores_later_writes() {
    let (fs, file) = with_file(1);
    file.write_all_at(&[2], 0).unwrap();
    let fork = fs.fork();
    file.write_all_at(&[3], 0).unwrap();
    assert_eq!(fork.read(&path("a")).unwrap(), [2]);
    assert_eq!(
        fork.crash(CrashMode::LoseAll).read(&path("a")).unwrap(),
        [1]
    );
    assert_eq!(fs.read(&path("a")).unwrap(), [3]);
}
