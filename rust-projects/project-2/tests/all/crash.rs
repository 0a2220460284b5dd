//! Fault injection on a simulated disk: power cuts, killed processes, failed operations and bit
//! rot.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use project_2::{KvStore, KvsError, Options, Result};
use storage::file::FileSystem;
use storage::file::fault::{CrashMode, Fault, FaultFs, Operation, SplitMix64, Tearing};

const DIRECTORY: &str = "/store";
const KEYS: [&str; 6] = ["", "a", "b", "c", "d", "e"];
/// Around the end of a sector, so that headers and bodies tear, and larger than a segment.
const VALUE_LENGTHS: [usize; 7] = [0, 1, 487, 494, 495, 496, 1500];

type Model = BTreeMap<&'static str, String>;

fn open(disk: &FaultFs) -> Result<KvStore> {
    let options = Options {
        segment_bytes: 1024,
        files: Arc::new(disk.clone()),
        ..Options::default()
    };
    KvStore::open_with(DIRECTORY, options)
}

fn content(store: &KvStore) -> Model {
    let entry = |key: &'static str| Some((key, store.get(key.into()).unwrap()?));
    KEYS.into_iter().filter_map(entry).collect()
}

/// Runs random writes until one fails. Returns the states that recovery may find: without and with
/// the failed write.
fn run_workload(disk: &FaultFs, seed: u64, writes: u8) -> [Model; 2] {
    let Ok(mut store) = open(disk) else {
        return Default::default();
    };
    let mut random = SplitMix64::new(seed);
    let mut below = |limit: usize| random.below(limit as u64) as usize;

    let mut model = content(&store);
    for letter in (b'0'..).take(writes.into()).map(char::from) {
        let acknowledged = model.clone();
        let key = KEYS[below(KEYS.len())];
        let result = if below(3) == 0 && model.remove(key).is_some() {
            store.remove(key.into())
        } else {
            let value = String::from(letter).repeat(VALUE_LENGTHS[below(VALUE_LENGTHS.len())]);
            model.insert(key, value.clone());
            store.set(key.into(), value)
        };

        if result.is_err() {
            assert!(store.set("after".into(), "a failure".into()).is_err());
            return [acknowledged, model];
        }
    }

    assert_eq!(content(&store), model);
    [model.clone(), model]
}

/// Runs workloads once for each of their file operations. `inject` plans a fault at that operation,
/// and `check` receives the disk and the allowed states.
fn at_every_operation(inject: impl Fn(&FaultFs, u64), check: impl Fn(&FaultFs, &[Model])) {
    const WRITES: u8 = 40;

    for seed in 0..test_support::size(2, 10) {
        let healthy = FaultFs::new();
        run_workload(&healthy, seed, WRITES);
        let merges = healthy.count(|operation| matches!(operation, Operation::Rename { .. }));
        assert!(merges >= 3, "the workload must compact");

        for operation in 1..=healthy.operations() {
            println!("seed {seed}, operation {operation}");
            let disk = FaultFs::new();
            inject(&disk, operation);
            check(&disk, &run_workload(&disk, seed, WRITES));
        }
    }
}

/// Cuts the power in several ways. Each time the store must recover, and keep later writes too.
fn assert_survives_power_cut(disk: &FaultFs, allowed: &[Model]) {
    let random = (0..4).map(|seed| CrashMode::Random(seed + disk.operations()));
    for mode in random.chain([CrashMode::LoseAll, CrashMode::KeepAll]) {
        let disk = disk.crash_torn(mode, Tearing::Byte);
        assert!(
            allowed.contains(&content(&open(&disk).unwrap())),
            "{mode:?}"
        );

        let [written, _] = run_workload(&disk, 99, 2);
        assert_eq!(content(&open(&disk.crash(mode)).unwrap()), written);
    }
}

#[test]
fn power_cut_at_every_operation_loses_no_acknowledged_write() {
    at_every_operation(
        |disk, operation| disk.crash_at_torn(operation, operation as usize % 40),
        assert_survives_power_cut,
    );
}

/// Restarts the process with the power still on. What it then reads must survive a power cut.
fn assert_restart_is_durable(disk: &FaultFs, allowed: &[Model]) {
    let disk = disk.fork();
    let recovered = content(&open(&disk).unwrap());
    assert!(allowed.contains(&recovered));
    assert_survives_power_cut(&disk, &[recovered]);
}

#[test]
fn state_recovered_after_a_kill_survives_a_power_cut() {
    at_every_operation(FaultFs::crash_at, assert_restart_is_durable);
}

#[test]
fn failed_operation_stops_writes_and_loses_nothing() {
    let is_change = |it: &Operation| !matches!(it, Operation::Open { .. } | Operation::Read { .. });
    at_every_operation(
        |disk, operation| disk.fail_nth(operation, Fault::IoLosingData, is_change),
        assert_restart_is_durable,
    );
}

#[test]
fn flipped_bit_before_the_last_record_is_reported() {
    let disk = FaultFs::new();
    let path = Path::new(DIRECTORY).join("0000000001.v1.bitcask");
    let mut store = open(&disk).unwrap();
    store.set("a".into(), "first".into()).unwrap();
    let first_len = disk.read(&path).unwrap().len() as u64;
    store.set("b".into(), "last".into()).unwrap();

    for offset in 0..first_len {
        for bit in 0..8 {
            disk.flip_bit(&path, offset, bit);
            let copy = disk.fork();
            for error in [store.get("a".into()).err(), open(&copy).err()] {
                assert!(matches!(error, Some(KvsError::Corrupt { offset: 0, .. })));
            }
            assert_eq!(copy.read(&path).unwrap(), disk.read(&path).unwrap());

            disk.flip_bit(&path, offset, bit);
        }
    }
}

#[test]
fn missing_segment_is_reported() {
    let disk = FaultFs::new();
    let mut store = open(&disk).unwrap();
    for key in KEYS {
        store.set(key.into(), "x".repeat(1024)).unwrap();
    }
    drop(store);

    let name = "0000000002.v1.bitcask";
    disk.remove(&Path::new(DIRECTORY).join(name)).unwrap();
    assert!(open(&disk).err().unwrap().to_string().contains(name));
}
