//! Compares the store with sled. Both engines get the same data, and flush each batch.

use std::path::Path;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use kvs::{Changes, Engine, SledEngine, Store};

const KEYS: u64 = 100;
const VALUE_BYTES: usize = 1000;

fn engines(criterion: &mut Criterion) {
    measure(criterion, "kvs", |path| Store::open(path).unwrap());
    measure(criterion, "sled", |path| SledEngine::open(path).unwrap());
}

fn measure<E: Engine>(criterion: &mut Criterion, name: &str, open: fn(&Path) -> E) {
    // `/tmp` may be in memory, where fsync costs nothing.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut engine = open(directory.path());

    let pair = |index| (format!("key {index}"), Some("v".repeat(VALUE_BYTES)));
    let changes: Changes = (0..KEYS).map(pair).collect();
    engine.write(changes.clone()).unwrap();

    criterion
        .benchmark_group("write")
        .throughput(Throughput::Elements(KEYS))
        .bench_function(name, |bencher| {
            // sled skips a write that does not change the value, so each batch has new values.
            let mut version = 0;
            let next_batch = || {
                version += 1;
                let value = Some(format!("{version:0VALUE_BYTES$}"));
                Changes::from_iter(changes.keys().map(|key| (key.clone(), value.clone())))
            };
            let write = |batch| engine.write(batch).unwrap();
            bencher.iter_batched(next_batch, write, BatchSize::PerIteration);
        });

    criterion
        .benchmark_group("read")
        .throughput(Throughput::Elements(KEYS))
        .bench_function(name, |bencher| {
            bencher.iter(|| {
                for key in changes.keys() {
                    assert_eq!(engine.get(key).unwrap().unwrap().len(), VALUE_BYTES);
                }
            });
        });
}

criterion_group!(benches, engines);
criterion_main!(benches);
