//! The Talent Plan's engine comparison, for project 2, the full engine `kvs` and sled: 100 writes
//! of random pairs with one fsync at the end, and 1000 reads of these pairs.

use std::path::Path;
use std::time::Duration;

use criterion::{BatchSize, Criterion};
use project_3::KvsEngine;
use project_3::engine::Store;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use storage::kvs::{LogEngine, Options};
use storage::{Durability, SledEngine, SyncPolicy};

use crate::{directory, group};

const PAIRS: usize = 100;
const READS: usize = 1000;
/// The Talent Plan allows 100,000 bytes, but the engines limit a key to 64 KiB.
const MAX_KEY_BYTES: usize = 60_000;
const MAX_VALUE_BYTES: usize = 100_000;

pub(crate) fn bench(criterion: &mut Criterion) {
    bench_engine(criterion, "project-2", |directory| {
        let options = project_2::Options::default().with_sync(SyncPolicy::Never);
        project_2::KvStore::open_with(directory, options).unwrap()
    });
    bench_engine(criterion, "kvs", |directory| {
        Store::new(unsynced_kvs(directory))
    });
    bench_engine(criterion, "sled", |directory| {
        Store::new(unsynced_sled(directory))
    });
}

/// The operations under measurement.
trait Subject {
    fn write_and_sync(&mut self, pairs: &[(String, String)]);
    fn read(&mut self, key: String) -> Option<String>;
}

impl Subject for project_2::KvStore {
    fn write_and_sync(&mut self, pairs: &[(String, String)]) {
        for (key, value) in pairs {
            self.set(key.clone(), value.clone()).unwrap();
        }
        self.sync().unwrap();
    }

    fn read(&mut self, key: String) -> Option<String> {
        self.get(key).unwrap()
    }
}

impl<E: Durability> Subject for Store<E> {
    fn write_and_sync(&mut self, pairs: &[(String, String)]) {
        for (key, value) in pairs {
            self.set(key.clone(), value.clone()).unwrap();
        }
        self.engine().sync().unwrap();
    }

    fn read(&mut self, key: String) -> Option<String> {
        self.get(key).unwrap()
    }
}

pub(crate) fn unsynced_kvs(directory: &Path) -> LogEngine {
    LogEngine::open(directory, Options::default().with_sync(SyncPolicy::Never)).unwrap()
}

pub(crate) fn unsynced_sled(directory: &Path) -> SledEngine {
    SledEngine::open(directory, SyncPolicy::Never).unwrap()
}

fn bench_engine<S: Subject>(criterion: &mut Criterion, name: &str, open: fn(&Path) -> S) {
    let mut random = StdRng::seed_from_u64(3);
    let mut text = |max_bytes| {
        let bytes = random.random_range(1..=max_bytes);
        Alphanumeric.sample_string(&mut random, bytes)
    };
    let pairs = [(); PAIRS].map(|()| (text(MAX_KEY_BYTES), text(MAX_VALUE_BYTES)));

    let create = || {
        let directory = directory();
        (open(directory.path()), directory)
    };
    let fill = |store: &mut S| store.write_and_sync(&pairs);

    group(criterion, "engines/write", PAIRS)
        .measurement_time(Duration::from_secs(3))
        .bench_function(name, |bencher| {
            bencher.iter_batched_ref(create, |(store, _)| fill(store), BatchSize::PerIteration);
        });

    let (store, _directory) = &mut create();
    fill(store);
    group(criterion, "engines/read", READS).bench_function(name, |bencher| {
        bencher.iter(|| {
            for _ in 0..READS {
                let (key, value) = &pairs[random.random_range(0..PAIRS)];
                assert!(store.read(key.clone()).as_ref() == Some(value));
            }
        });
    });
}
