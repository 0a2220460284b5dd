//! The costs of a log-structured store: an append with and without fsync, a read through the
//! keydir, and the recovery that rebuilds the keydir.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::time::Duration;

use criterion::{Bencher, Criterion};
use project_2::{KvStore, Options};
use storage::SyncPolicy;
use tempfile::TempDir;

const KEYS: usize = 10_000;
const VALUE_BYTES: usize = 100;

fn main() {
    let criterion = &mut Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(2))
        .configure_from_args();

    criterion
        .benchmark_group("project-2")
        .bench_with_input("set with fsync", &SyncPolicy::Always, set)
        .bench_with_input("set without fsync", &SyncPolicy::Never, set)
        .bench_function("get", get)
        .bench_function("recover 10,000 keys", recover);
    criterion.final_summary();
}

/// Overwrites the keys in turn, so the time includes compaction.
fn set(bencher: &mut Bencher<'_>, &sync: &SyncPolicy) {
    let directory = filled_directory();
    let options = Options::default().with_sync(sync);
    let mut store = KvStore::open_with(directory.path(), options).unwrap();

    let mut numbers = (0..KEYS).cycle();
    bencher.iter(|| {
        let number = numbers.next().unwrap();
        store.set(number.to_string(), value(number)).unwrap();
    });
}

fn get(bencher: &mut Bencher<'_>) {
    let directory = filled_directory();
    let store = KvStore::open(directory.path()).unwrap();

    let mut numbers = (0..KEYS).cycle();
    bencher.iter(|| {
        let number = numbers.next().unwrap();
        assert_eq!(store.get(number.to_string()).unwrap(), Some(value(number)));
    });
}

fn recover(bencher: &mut Bencher<'_>) {
    let directory = filled_directory();

    bencher.iter(|| {
        let store = KvStore::open(directory.path()).unwrap();
        assert_eq!(store.get(0.to_string()).unwrap(), Some(value(0)));
    });
}

fn value(number: usize) -> String {
    format!("{number:0VALUE_BYTES$}")
}

/// Returns the directory of a closed store with all keys.
fn filled_directory() -> TempDir {
    // `/tmp` may be in memory, where a sync takes no time.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let options = Options::default().with_sync(SyncPolicy::Never);
    let mut store = KvStore::open_with(directory.path(), options).unwrap();

    for number in 0..KEYS {
        store.set(number.to_string(), value(number)).unwrap();
    }
    store.sync().unwrap();
    directory
}
