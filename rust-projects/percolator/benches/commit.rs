//! Transactions that increment 1 or 8 counters, with each commit protocol. The store is in memory,
//! so the results show the work of Percolator without network or disk.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::time::Duration;

use criterion::{Bencher, BenchmarkId, Criterion};
use percolator::client::{CommitProtocol, Config};
use percolator::{Client, Clock, Local};
use storage::MemoryEngine;

fn main() {
    let criterion = &mut Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .configure_from_args();

    bench_protocols(criterion);
    criterion.final_summary();
}

fn bench_protocols(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("percolator");
    for (name, commit) in [
        ("two-phase", CommitProtocol::TwoPhases),
        ("async", CommitProtocol::Async),
        ("one-phase", CommitProtocol::OnePhase),
    ] {
        for keys in [1, 8] {
            group.bench_with_input(BenchmarkId::new(name, keys), &(commit, keys), increment);
        }
    }
}

fn increment(bencher: &mut Bencher<'_>, &(commit, keys): &(CommitProtocol, u8)) {
    let store = Local::open(MemoryEngine::new(), SystemClock).unwrap();
    let config = Config {
        commit,
        ..Config::default()
    };
    let client = Client::new(&store, config);

    let mut count = 0_u64;
    bencher.iter(|| {
        let mut transaction = client.begin().unwrap();
        for key in 0..keys {
            let old = transaction.get(&[key]).unwrap();
            assert_eq!(old.as_deref().unwrap_or(&[0; 8]), count.to_be_bytes());
            transaction.set(vec![key], (count + 1).to_be_bytes().to_vec());
        }
        assert!(transaction.commit().is_committed());
        count += 1;
    });
}

struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
    }

    fn pause(&self, _ms: u64) {
        unreachable!("a single client never waits for a lock");
    }
}
