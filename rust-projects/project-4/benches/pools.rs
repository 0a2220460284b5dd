//! The course's comparison of thread pools in the server of milestone 4, with 1, 2 and 4 threads.
//!
//! The engines don't sync here, or all results would only show the speed of the disk.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use criterion::{BenchmarkId, Criterion, SamplingMode, Throughput};
use project_2::Options;
use project_3::KvsClient;
use project_4::thread_pool::{NaiveThreadPool, RayonThreadPool, SharedQueueThreadPool};
use project_4::{KvStore, KvsEngine, Server, SledKvsEngine, ThreadPool};
use storage::SyncPolicy;

const CLIENTS: usize = 8;
const REQUESTS_EACH: usize = 64;

fn main() {
    let criterion = &mut Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .configure_from_args();

    bench_pools(criterion);
    criterion.final_summary();
}

fn bench_pools(criterion: &mut Criterion) {
    let [kvs_dir, sled_dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let options = Options::default().with_sync(SyncPolicy::Never);
    let kvs = KvStore::open_with(kvs_dir.path(), options).unwrap();
    let sled = SledKvsEngine::open_with(sled_dir.path(), SyncPolicy::Never).unwrap();

    // The naive pool has one thread for each connection.
    bench_pool::<NaiveThreadPool>(criterion, "naive/kvs", &kvs, CLIENTS as u32);
    for threads in [1, 2, 4] {
        bench_pool::<RayonThreadPool>(criterion, "rayon/kvs", &kvs, threads);
        bench_pool::<SharedQueueThreadPool>(criterion, "shared-queue/kvs", &kvs, threads);
        bench_pool::<SharedQueueThreadPool>(criterion, "shared-queue/sled", &sled, threads);
    }
}

fn bench_pool<P: ThreadPool>(
    criterion: &mut Criterion,
    name: &str,
    engine: &impl KvsEngine,
    threads: u32,
) {
    let any_port = "127.0.0.1:0".parse().unwrap();
    let server = Server::bind(any_port, engine.clone(), P::new(threads).unwrap()).unwrap();
    let addr = server.addr();
    let stop = server.stop_handle();
    let running = thread::spawn(move || server.run());

    let set: Request = |client, key| client.set(key, key).unwrap();
    let get: Request = |client, key| assert_eq!(client.get(key).unwrap().unwrap(), key);
    load(addr, set);
    for (subject, request) in [("set", set), ("get", get)] {
        let mut group = criterion.benchmark_group(subject);
        group.sampling_mode(SamplingMode::Flat);
        group.throughput(Throughput::Elements((CLIENTS * REQUESTS_EACH) as u64));
        group.bench_function(BenchmarkId::new(name, threads), |bencher| {
            bencher.iter(|| load(addr, request));
        });
    }

    stop.stop();
    running.join().unwrap();
}

/// A function that sends one request for a key.
type Request = fn(&mut KvsClient, &str);

/// Connects all clients at the same time. Each sends `request` for its own keys.
fn load(addr: SocketAddr, request: Request) {
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            scope.spawn(move || {
                let mut client = KvsClient::connect(addr).unwrap();
                for index in 0..REQUESTS_EACH {
                    request(&mut client, &format!("key {number} {index}"));
                }
            });
        }
    });
}
