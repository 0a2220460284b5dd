//! Values stay on disk. This test has a process of its own, because it measures peak memory.

use project_2::{KvStore, Options};
use storage::SyncPolicy;

const VALUE_BYTES: usize = 4096;
const KEYS: usize = (1 << 30) / VALUE_BYTES;

#[test]
#[ignore = "slow: writes 3 GiB"]
fn gigabyte_is_written_compacted_and_reopened_in_100_mb() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let key = |index: usize| format!("key-{index:012}");
    let value = |index: usize, round: u8| format!("{round}{index:07}").repeat(VALUE_BYTES / 8);

    let options = Options::default().with_sync(SyncPolicy::Never);
    let mut store = KvStore::open_with(directory.path(), options).unwrap();
    for round in 0..2 {
        for index in 0..KEYS {
            store.set(key(index), value(index, round)).unwrap();
        }
    }
    drop(store);

    let files = directory.path().read_dir().unwrap();
    let disk_bytes: u64 = files
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert!(disk_bytes < 1100 << 20, "not compacted: {disk_bytes} bytes");

    let store = KvStore::open(directory.path()).unwrap();
    for index in 0..KEYS {
        assert_eq!(store.get(key(index)).unwrap(), Some(value(index, 1)));
    }

    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    let peak_kib: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    println!("peak resident memory: {peak_kib} KiB");
    assert!(peak_kib * 1024 < 100_000_000);
}
