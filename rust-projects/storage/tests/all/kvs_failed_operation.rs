//! Lets one file operation fail once, and continues with deletes, compaction and restarts.
//! Whichever operation failed, the engine then holds exactly the acknowledged data (S1 and S6 in
//! `docs/internals/bug-classes.md`).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation, SplitMix64};
use storage::kvs::{self, LogEngine};
use storage::{Batch, Durability, Engine, Error, Op, Reader};

use crate::support::{self, Map, apply, content, fault_points, has_extension, open};

const KEYS: u64 = 24;

/// An engine on a simulated disk, and the content that it must have.
struct Run {
    disk: FaultFs,
    /// `None` only during a restart.
    engine: Option<LogEngine>,
    state: Map,
    random: SplitMix64,
}

impl Run {
    fn new(disk: FaultFs) -> Self {
        let engine = open(&disk).or_else(|_| open(&disk)).unwrap();
        Self {
            disk,
            engine: Some(engine),
            state: Map::new(),
            random: SplitMix64::new(7),
        }
    }

    fn engine(&self) -> &LogEngine {
        self.engine.as_ref().unwrap()
    }

    /// Puts a value, or deletes the key.
    fn change(&mut self, key: u64, value: Option<Vec<u8>>) {
        let key = Bytes::from(format!("key{key:02}"));
        let op = match value.map(Bytes::from) {
            Some(value) => Op::Put { key, value },
            None => Op::Delete { key },
        };
        let batch = Batch::from_iter([op]);
        let mut after = self.state.clone();
        apply(&mut after, batch.ops());

        if self.engine().write(&batch).is_ok() {
            self.state = after;
        } else if self.engine().poisoned().is_some() {
            // The outcome is unknown until the engine is opened again.
            self.restart();
            let found = content(self.engine());
            assert!(found == self.state || found == after);
            self.state = found;
        }
        assert_eq!(content(self.engine()), self.state);
    }

    fn change_any(&mut self) {
        let key = self.random.below(KEYS);
        let len = self.random.below(120) as usize;
        let value = (self.random.below(10) < 7).then(|| vec![b'v'; len]);
        self.change(key, value);
    }

    fn compact(&mut self) {
        let _ = self.engine().maintain();
        if self.engine().poisoned().is_some() {
            self.restart();
        }
        assert_eq!(content(self.engine()), self.state, "after compaction");
    }

    /// Opens the engine again; the disk keeps its unsynced data.
    fn restart(&mut self) {
        let _ = self.engine.take().unwrap().close();
        // The operation that fails may be part of opening.
        let opened = open(&self.disk).or_else(|_| open(&self.disk));
        self.engine = Some(opened.unwrap());
    }

    fn workload(&mut self) {
        for step in 1..=70 {
            self.change_any();
            if step % 9 == 0 {
                self.compact();
            }
            if step % 31 == 0 {
                self.restart();
                assert_eq!(content(self.engine()), self.state, "after a restart");
            }
        }

        // Delete half of the keys, and write garbage so that the tombstones get compacted. No
        // deleted key may come back.
        for key in (0..KEYS).step_by(2) {
            self.change(key, None);
        }
        for _ in 0..3 {
            for _ in 0..20 {
                self.change(KEYS, Some(vec![b'x'; 200]));
            }
            self.compact();
        }
    }
}

fn changes_disk(operation: &Operation) -> bool {
    !matches!(operation, Operation::Open { .. } | Operation::Read { .. })
}

/// Repeats the workload, each time with another operation that fails.
fn fail_each(fault: Fault) {
    let mut whole = Run::new(FaultFs::new());
    whole.workload();
    assert!(whole.engine().stats().compacted_segments > 3);
    let operations = whole.disk.operations();
    assert!(operations > 300, "{operations} operations");

    for at in fault_points(1..=operations) {
        let disk = FaultFs::new();
        disk.fail_nth(at, fault, changes_disk);
        let mut run = Run::new(disk.clone());
        run.workload();
        let failed = disk.log().into_iter().find(|record| !record.ok);
        let what = format!("operation {at} failed: {failed:?}");
        assert!(failed.is_some(), "{what}");

        run.restart();
        assert_eq!(content(run.engine()), run.state, "{what}");
        let left = disk.crash(CrashMode::LoseAll);
        assert_eq!(content(&open(&left).unwrap()), run.state, "{what}");
    }
}

fn removes_segment(operation: &Operation) -> bool {
    matches!(operation, Operation::Remove { path } if has_extension(path, "segment"))
}

/// Lets the first removal of a segment fail, and then deletes keys that are in this segment and in
/// an older one.
fn fail_removal(fault: Fault) {
    let mut run = Run::new(FaultFs::new());
    run.disk.fail_nth(1, fault, removes_segment);
    let garbage = |run: &mut Run, count: u64| {
        (0..count).for_each(|_| run.change(KEYS, Some(vec![b'x'; 200])));
        run.compact();
    };

    // These records fill the first segment, which has too little garbage to be compacted.
    run.change(0, Some(b"oldest".to_vec()));
    run.change(10, Some(vec![b'v'; 1300]));
    (0..9).for_each(|key| run.change(key, Some(b"old".to_vec())));

    // Only the second segment is compacted.
    garbage(&mut run, 6);
    assert!(run.disk.log().iter().any(|record| !record.ok));

    (0..9).for_each(|key| run.change(key, None));
    (0..4).for_each(|_| garbage(&mut run, 20));
    assert!(run.engine().stats().maintenance_error.is_none());
    run.restart();
    assert_eq!(content(run.engine()), run.state, "deleted keys are back");
}

#[test]
fn deleted_keys_stay_deleted_if_removing_a_segment_fails() {
    fail_removal(Fault::Io);
    fail_removal(Fault::NoSpace);
}

/// After a failed sync, Linux may treat the removals as saved: a later sync would succeed although
/// they are lost.
#[test]
fn failed_sync_after_removing_segments_poisons_the_engine() {
    let disk = FaultFs::new();
    let engine = open(&disk).unwrap();
    for _ in 0..20 {
        engine.put(b"key", &[b'x'; 200]).unwrap();
    }

    // Fail the first sync of the directory that follows the removal of a segment.
    let is_removed = AtomicBool::new(false);
    disk.fail_nth(1, Fault::Io, move |operation| {
        is_removed.fetch_or(removes_segment(operation), Ordering::Relaxed);
        is_removed.load(Ordering::Relaxed) && matches!(operation, Operation::SyncDir { .. })
    });
    let error = engine.maintain().unwrap_err();
    assert!(matches!(error, Error::Poisoned { .. }), "{error}");

    let before = disk.operations();
    assert!(engine.maintain().is_err());
    assert_eq!(disk.operations(), before, "the sync is not repeated");
    assert_eq!(engine.get(b"key").unwrap().unwrap().len(), 200);
}

#[test]
fn failed_hint_file_of_a_compaction_does_not_stop_writes() {
    let mut run = Run::new(FaultFs::new());

    // Fail the temporary file that is created right after compaction's output: its hint file.
    let is_compacting = AtomicBool::new(false);
    run.disk
        .fail_nth(1, Fault::Io, move |operation| match operation {
            Operation::Create { path } if has_extension(path, "tmp") => {
                is_compacting.load(Ordering::Relaxed)
            }
            Operation::Create { path } => {
                is_compacting.store(has_extension(path, "segment-new"), Ordering::Relaxed);
                false
            }
            _ => false,
        });

    run.change(0, Some(b"kept".to_vec()));
    (0..20).for_each(|_| run.change(1, Some(vec![b'x'; 200])));
    assert!(run.engine().maintain().is_err());
    assert!(run.engine().poisoned().is_none());

    run.engine().maintain().unwrap();
    assert!(run.engine().stats().compacted_segments > 0);
    run.restart();
    assert_eq!(content(run.engine()), run.state);
}

#[test]
fn one_failed_disk_operation_loses_no_successful_write() {
    fail_each(Fault::Io);
}

#[test]
#[ignore = "slow"]
fn one_failed_sync_loses_no_successful_write() {
    fail_each(Fault::IoLosingData);
}

#[test]
#[ignore = "slow"]
fn one_disk_full_error_loses_no_successful_write() {
    fail_each(Fault::NoSpace);
}

#[cfg(target_os = "linux")]
#[test]
fn number_of_open_segment_files_is_limited() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().canonicalize().unwrap();
    let options = kvs::Options {
        segment_bytes: 100,
        background: false,
        ..kvs::Options::small()
    };
    let check = |engine: LogEngine| {
        assert!(engine.stats().segments >= 160);
        assert_eq!(support::content(&engine).len(), 160);
        let links = std::fs::read_dir("/proc/self/fd").unwrap();
        let targets = links.filter_map(|link| link.unwrap().path().read_link().ok());
        let open = targets.filter(|file| file.starts_with(&path)).count();
        assert!(open < 135, "{open} files are open");
    };

    let engine = LogEngine::open(&path, options.clone()).unwrap();
    for key in 0..160 {
        engine.put(&[key], &[key; 100]).unwrap();
    }
    check(engine);
    check(LogEngine::open(&path, options).unwrap());
}

#[test]
fn each_missing_segment_is_noticed() {
    let whole = FaultFs::new();
    let dir = Path::new(support::DIR);
    Run::new(whole.clone()).workload();
    let segments = support::segments(&whole);
    assert!(segments.len() > 1);
    for path in segments {
        let disk = whole.fork();
        disk.remove(&path).unwrap();
        let error = open(&disk).unwrap_err();
        assert!(matches!(error, Error::Corrupt { path: named, .. } if named == path));
        let files: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let repaired = kvs::repair(dir, &files, &mut |_| {}).unwrap();
        assert!(!repaired.before.is_sound());
        assert_eq!(repaired.dropped().next().unwrap().path, path);
        open(&disk).unwrap();
    }
}

#[test]
fn upgraded_directory_needs_its_list_of_segments() {
    let disk = FaultFs::new();
    let dir = Path::new(support::DIR);
    Run::new(disk.clone()).workload();
    let list = dir.join("segments.hint");
    disk.remove(&list).unwrap();
    open(&disk).unwrap().list_segments().unwrap();
    storage::Identity::upgrade(&disk, dir).unwrap();
    open(&disk).unwrap();

    disk.remove(&list).unwrap();
    let error = open(&disk).unwrap_err();
    assert!(matches!(error, Error::Corrupt { path, .. } if path == list));
    let files: Arc<dyn FileSystem> = Arc::new(disk.clone());
    let repaired = kvs::repair(dir, &files, &mut |_| {}).unwrap();
    assert!(!repaired.before.is_sound());
    assert_eq!(kvs::verify(dir, &disk, &mut |_| {}).unwrap().findings, []);
    open(&disk).unwrap();
}

#[test]
fn files_of_other_programs_are_not_removed() {
    let disk = FaultFs::new();
    let dir = Path::new(support::DIR);
    disk.create_dir_all(dir).unwrap();
    let paths = ["thesis.tmp", "7.hint", "a.segment-new"].map(|name| dir.join(name));
    for path in &paths {
        disk.create(path).unwrap();
    }
    Run::new(disk.clone()).workload();
    assert!(paths.iter().all(|path| disk.exists(path).unwrap()));
}
