//! The course's comparison of thread pools in the server of milestone 4, with 1, 2 and 4 threads.
//!
//! The engines don't sync here, or all results would only show the speed of the disk.

use std::net::SocketAddr;
use std::thread;

use criterion::{BenchmarkId, Criterion};
use project_3::KvsClient;
use project_4::engine::Store;
use project_4::thread_pool::{NaiveThreadPool, RayonThreadPool, SharedQueueThreadPool};
use project_4::{KvsEngine, Server, ThreadPool};

use crate::engines::{unsynced_kvs, unsynced_sled};
use crate::{directory, group};

const CLIENTS: usize = 8;
const REQUESTS_EACH: usize = 64;

pub(crate) fn bench(criterion: &mut Criterion) {
    let kvs_dir = directory();
    let sled_dir = directory();
    let kvs = Store::new(unsynced_kvs(kvs_dir.path()));
    let sled = Store::new(unsynced_sled(sled_dir.path()));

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
    for (subject, request) in [("pools/set", set), ("pools/get", get)] {
        let mut group = group(criterion, subject, CLIENTS * REQUESTS_EACH);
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
