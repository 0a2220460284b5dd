//! The benchmarks of the store, with one module for each subject. A wrong result causes a panic.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

mod engines;
mod percolator;
mod pools;
mod project_5;
mod raft;

use std::time::Duration;

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion, SamplingMode, Throughput};
use tempfile::TempDir;

fn main() {
    let mut criterion = Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .configure_from_args();
    engines::bench(&mut criterion);
    pools::bench(&mut criterion);
    project_5::bench(&mut criterion);
    raft::bench(&mut criterion);
    percolator::bench(&mut criterion);
    criterion.final_summary();
}

/// Returns a group of benchmarks that perform `operations` operations in each iteration.
fn group<'a>(
    criterion: &'a mut Criterion,
    name: &str,
    operations: usize,
) -> BenchmarkGroup<'a, WallTime> {
    let mut group = criterion.benchmark_group(name);
    group.sampling_mode(SamplingMode::Flat);
    group.throughput(Throughput::Elements(operations as u64));
    group
}

/// Creates a directory below `target`, because `/tmp` may be in memory, where a sync takes no time.
fn directory() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}
