//! The Talent Plan's engine comparison, for the engines `kvs` and sled: 100 writes
//! of random pairs with one fsync at the end, and 1000 reads of these pairs.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::path::Path;
use std::time::Duration;

use criterion::{BatchSize, Criterion, SamplingMode, Throughput};
use project_3::KvsEngine;
use project_3::engine::Store;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::kvs::{LogEngine, Options};
use storage::{Durability, SledEngine, SyncPolicy};
use tempfile::TempDir;

const PAIRS: usize = 100;
const READS: usize = 1000;
/// The Talent Plan allows 100,000 bytes, but the engines limit a key to 64 KiB.
const MAX_KEY_BYTES: usize = 60_000;
const MAX_VALUE_BYTES: usize = 100_000;

fn main() {
    let criterion = &mut Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(3))
        .configure_from_args();

    bench_engine(criterion, "kvs", |directory| {
        LogEngine::open(directory, Options::default().with_sync(SyncPolicy::Never)).unwrap()
    });
    bench_engine(criterion, "sled", |directory| {
        SledEngine::open(directory, SyncPolicy::Never).unwrap()
    });
    criterion.final_summary();
}

fn bench_engine<E: Durability>(criterion: &mut Criterion, name: &str, open: fn(&Path) -> E) {
    let mut random = StdRng::seed_from_u64(3);
    let mut text = |max_bytes| {
        let bytes = random.random_range(1..=max_bytes);
        Alphanumeric.sample_string(&mut random, bytes)
    };
    let pairs = [(); PAIRS].map(|()| (text(MAX_KEY_BYTES), text(MAX_VALUE_BYTES)));

    let create = || {
        let directory = directory();
        (Store::new(open(directory.path())), directory)
    };
    let fill = |store: &mut Store<E>| {
        for (key, value) in &pairs {
            store.set(key.clone(), value.clone()).unwrap();
        }
        store.engine().sync().unwrap();
    };

    let mut group = criterion.benchmark_group(name);
    group.sampling_mode(SamplingMode::Flat);
    group.throughput(Throughput::Elements(PAIRS as u64));
    group.bench_function("write", |bencher| {
        bencher.iter_batched_ref(create, |(store, _)| fill(store), BatchSize::PerIteration);
    });

    let (store, _directory) = &mut create();
    fill(store);
    group.throughput(Throughput::Elements(READS as u64));
    group.bench_function("read", |bencher| {
        bencher.iter(|| {
            for _ in 0..READS {
                let (key, value) = &pairs[random.random_range(0..PAIRS)];
                assert!(store.get(key.clone()).unwrap().as_ref() == Some(value));
            }
        });
    });
}

/// Creates a directory below `target`, because `/tmp` may be in memory, where a sync takes no time.
fn directory() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}
