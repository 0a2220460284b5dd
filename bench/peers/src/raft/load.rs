//! The load generator for kvs-node and etcd. Each client has its own connection to the leader, and
//! sends one request at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};
use tokio::sync::Barrier;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Connection};
use crate::Result;
use crate::job::Figures;
use crate::report::percentile;

/// Length of a value, in bytes.
const VALUE_BYTES: usize = 100;
/// Number of different keys. Each request chooses one of them at random.
const KEYS: u64 = 10_000;

/// The kind of request that all clients send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Put,
    Get,
}

/// Percentiles that are recorded.
const PERCENTILES: [(&str, f64); 2] = [("p50", 0.5), ("p99", 0.99)];

fn key(number: u64) -> Vec<u8> {
    format!("bench-{number:010}").into_bytes()
}

/// Runs `clients` clients, first for the duration `warm_up`, which does not count, and then for the
/// measured duration `length`.
pub(crate) async fn drive(
    cluster: &Cluster,
    work: Work,
    clients: usize,
    (warm_up, length): (Duration, Duration),
) -> Result<Figures> {
    let leader = cluster.leader().await?;
    let ready = Arc::new(Barrier::new(clients + 1));
    let stop = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for client in 0..clients {
        let connection = cluster.connect(leader).await?;
        let (ready, stop) = (Arc::clone(&ready), Arc::clone(&stop));
        tasks.spawn(async move {
            ready.wait().await;
            one(connection, work, client as u64, &stop).await
        });
    }
    ready.wait().await;
    tokio::time::sleep(warm_up).await;
    let from = Instant::now();
    tokio::time::sleep(length).await;
    stop.store(true, Ordering::Relaxed);
    let to = Instant::now();
    let mut latencies = Vec::new();
    while let Some(done) = tasks.join_next().await {
        let counted = done??
            .into_iter()
            .filter(|(at, _)| (from..=to).contains(at));
        latencies.extend(counted.map(|(_, took)| took.as_secs_f64()));
    }
    latencies.sort_by(f64::total_cmp);
    let per_s = latencies.len() as f64 / (to - from).as_secs_f64();
    let name = match work {
        Work::Put => format!("put_{clients}"),
        Work::Get => format!("get_{clients}"),
    };
    let mut figures = Figures::from([(format!("{name}_per_s"), per_s)]);
    for (percentile_name, share) in PERCENTILES {
        let value = percentile(&latencies, share);
        let value = value.ok_or("no request was answered")?;
        figures.insert(format!("{name}_{percentile_name}_s"), value);
    }
    Ok(figures)
}

/// Runs one client until `stop` is true. Returns the time of each reply and the latency of its
/// request.
async fn one(
    mut connection: Connection,
    work: Work,
    seed: u64,
    stop: &AtomicBool,
) -> std::result::Result<Vec<(Instant, Duration)>, String> {
    let mut rng = SmallRng::seed_from_u64(seed + 1);
    let mut value = [0; VALUE_BYTES];
    let mut done = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let key = key(rng.random_range(0..KEYS));
        if work == Work::Put {
            rng.fill_bytes(&mut value);
        }
        let began = Instant::now();
        match work {
            Work::Put => connection.put(&key, &value).await?,
            Work::Get => match connection.get(&key).await? {
                Some(VALUE_BYTES) => {}
                other => {
                    return Err(format!(
                        "a read returned a value of the wrong length: {other:?}"
                    ));
                }
            },
        }
        let ended = Instant::now();
        done.push((ended, ended - began));
    }
    Ok(done)
}

/// Writes every key once, so that later reads find a value.
pub(crate) async fn fill(cluster: &Cluster) -> Result<()> {
    const WRITERS: u64 = 64;
    let leader = cluster.leader().await?;
    let mut tasks = JoinSet::new();
    for writer in 0..WRITERS {
        let mut connection = cluster.connect(leader).await?;
        tasks.spawn(async move {
            for number in (writer..KEYS).step_by(WRITERS as usize) {
                connection.put(&key(number), &[b'x'; VALUE_BYTES]).await?;
            }
            Ok::<(), String>(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}
