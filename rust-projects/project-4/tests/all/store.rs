//! What `KvStore` adds to the engine contract: lock-free reads, compaction and crash safety.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;

use project_2::Options;
use project_4::{KvStore, KvsEngine, Result};
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation, SplitMix64};

const KEYS: [&str; 4] = ["", "a", "b", "c"];

type Model = BTreeMap<&'static str, String>;

/// Opens a store that compacts after 1 KiB of garbage.
fn open(disk: &FaultFs) -> Result<KvStore> {
    let options = Options {
        segment_bytes: 1024,
        files: Arc::new(disk.clone()),
        ..Options::default()
    };
    KvStore::open_with("/store", options)
}

fn set(store: &KvStore, key: &str, value: &str) {
    store.set(key.into(), value.into()).unwrap();
}

fn content(store: &KvStore) -> Model {
    let entry = |key: &'static str| Some((key, store.get(key.into()).unwrap()?));
    KEYS.into_iter().filter_map(entry).collect()
}

fn wait_until(event: &str, mut has_happened: impl FnMut() -> bool) {
    test_support::until(event, || has_happened().then_some(()));
}

/// Leaves so much garbage that the next write starts a compaction.
fn make_garbage(store: &KvStore) {
    set(store, "garbage", &"x".repeat(2000));
    store.remove("garbage".into()).unwrap();
}

#[test]
fn reader_does_not_wait_for_a_writer() {
    let disk = FaultFs::new();
    let store = open(&disk).unwrap();
    set(&store, "a", "old");

    disk.hold_syncs();
    let used_bytes = disk.used_bytes();
    thread::scope(|scope| {
        scope.spawn(|| set(&store, "a", "new"));
        wait_until("the record is written", || disk.used_bytes() > used_bytes);

        let during_sync = content(&store);
        disk.release_syncs();
        assert_eq!(during_sync["a"], "old");
    });
    assert_eq!(content(&store)["a"], "new");
}

#[test]
fn writes_during_a_compaction_outlast_it() {
    let disk = FaultFs::new();
    let store = open(&disk).unwrap();
    set(&store, "a", "old");
    set(&store, "b", "old");
    make_garbage(&store);

    disk.hold_reads(true);
    set(&store, "c", "new");
    wait_until("compaction copies `a`", || disk.waiting_reads() == 1);
    set(&store, "a", "new");
    store.remove("b".into()).unwrap();
    disk.hold_reads(false);

    wait_until("the garbage is gone", || disk.used_bytes() < 1000);
    let expected = Model::from([("a", "new".into()), ("c", "new".into())]);
    assert_eq!(content(&store), expected);
    drop(store);
    assert_eq!(content(&open(&disk).unwrap()), expected);
}

#[test]
fn reader_never_misses_a_key_or_goes_back_in_time() {
    let store = open(&FaultFs::new()).unwrap();
    set(&store, "a", "0");

    thread::scope(|scope| {
        let writer = scope.spawn(|| (1..20_000).for_each(|n| set(&store, "a", &n.to_string())));
        let mut latest = 0;
        while !writer.is_finished() {
            let number: u32 = store.get("a".into()).unwrap().unwrap().parse().unwrap();
            assert!(number >= latest);
            latest = number;
        }
    });
}

#[test]
fn failed_compaction_leaves_the_store_writable() {
    let disk = FaultFs::new();
    let store = open(&disk).unwrap();
    set(&store, "a", "kept");
    let is_rename = |operation: &Operation| matches!(operation, Operation::Rename { .. });
    disk.fail_nth(1, Fault::Io, is_rename);

    wait_until("a later compaction has deleted a segment", || {
        make_garbage(&store);
        disk.count(|operation| matches!(operation, Operation::Remove { .. })) > 1
    });
    assert_eq!(content(&store)["a"], "kept");
}

/// Runs random writes until one fails. Returns the states that recovery may find: without and with
/// the failed write.
fn run_workload(disk: &FaultFs) -> [Model; 2] {
    let Ok(store) = open(disk) else {
        return Default::default();
    };
    let mut random = SplitMix64::new(1);

    let mut model = Model::new();
    for number in 0..60 {
        let acknowledged = model.clone();
        let key = KEYS[random.below(KEYS.len() as u64) as usize];
        let result = if random.below(3) == 0 && model.remove(key).is_some() {
            store.remove(key.into())
        } else {
            model.insert(key, format!("{number:300}"));
            store.set(key.into(), model[key].clone())
        };

        if result.is_err() {
            return [acknowledged, model];
        }
    }
    [model.clone(), model]
}

#[test]
fn power_cut_at_any_operation_loses_no_acknowledged_write() {
    let healthy = FaultFs::new();
    run_workload(&healthy);

    for operation in 1..=healthy.operations() {
        let disk = FaultFs::new();
        disk.crash_at(operation);
        let allowed = run_workload(&disk);

        for mode in [CrashMode::LoseAll, CrashMode::Random(operation)] {
            let recovered = content(&open(&disk.crash(mode)).unwrap());
            assert!(allowed.contains(&recovered), "{operation} {mode:?}");
        }
    }
}
