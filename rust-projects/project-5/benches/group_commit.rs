//! The server of milestone 5 with 1, 8 and 64 clients. Each write is synced before its reply, so
//! the results show what group commit gains.

#![allow(clippy::unwrap_used, reason = "a benchmark that fails has no result")]

use std::time::Duration;

use criterion::{BenchmarkId, Criterion, SamplingMode, Throughput};
use project_5::{KvsClient, Store, serve};
use storage::kvs::{LogEngine, Options};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

const REQUESTS_EACH: usize = 16;

#[derive(Clone, Copy)]
enum Command {
    Set,
    Get,
}

fn main() {
    let criterion = &mut Criterion::default()
        .sample_size(10)
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .configure_from_args();

    bench_server(criterion);
    criterion.final_summary();
}

fn bench_server(criterion: &mut Criterion) {
    // `/tmp` may be in memory, where a sync takes no time.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let engine = LogEngine::open(directory.path(), Options::default()).unwrap();
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let addr = listener.local_addr().unwrap();
    runtime.spawn(serve(listener, Store::start(engine)));

    for count in [1, 8, 64] {
        let connect = |_| runtime.block_on(KvsClient::connect(addr)).unwrap();
        let mut clients = (0..count).map(connect).collect();
        runtime.block_on(load(&mut clients, Command::Set));

        let mut group = criterion.benchmark_group("project-5");
        group.sampling_mode(SamplingMode::Flat);
        group.throughput(Throughput::Elements((count * REQUESTS_EACH) as u64));
        for (name, command) in [("set", Command::Set), ("get", Command::Get)] {
            group.bench_function(BenchmarkId::new(name, count), |bencher| {
                bencher.iter(|| runtime.block_on(load(&mut clients, command)));
            });
        }
    }
}

/// Runs one task for each client, which sends `command` for its own keys.
async fn load(clients: &mut Vec<KvsClient>, command: Command) {
    let mut tasks = JoinSet::new();
    for (number, mut client) in clients.drain(..).enumerate() {
        tasks.spawn(async move {
            for index in 0..REQUESTS_EACH {
                let key = format!("key {number} {index}");
                match command {
                    Command::Set => client.set(&key, &key).await.unwrap(),
                    Command::Get => assert_eq!(client.get(&key).await.unwrap(), Some(key)),
                }
            }
            client
        });
    }
    *clients = tasks.join_all().await;
}
