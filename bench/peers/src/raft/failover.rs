//! Measures the time from the crash of the leader to the next acknowledged write.
//!
//! After the crash, the benchmark sends a new write to every remaining node every 5 ms, without
//! waiting for earlier writes. So a write that a node still forwards to the crashed leader does not
//! delay the result.

use std::time::{Duration, Instant};

use rand::RngExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Connection, Endpoint};
use crate::error::Result;

/// Interval between two writes to a node. The measured time is not more precise than this interval.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum time to wait for an acknowledged write after the crash. An election is always shorter.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum random delay before the leader is killed. Because of the delay, the crash can happen at
/// any time between two heartbeats.
const MAX_KILL_DELAY: Duration = Duration::from_millis(400);

/// Kills the leader, returns the seconds until the next acknowledged write, and restarts the killed
/// node. `number` is the number of the trial: each trial writes another key.
pub(crate) async fn trial(cluster: &mut Cluster, number: usize) -> Result<f64> {
    let leader = cluster.leader().await?;
    let followers = cluster.ids().filter(|&id| id != leader);
    let endpoints: Vec<_> = followers.map(|id| cluster.endpoint(id)).collect();
    let mut connections = Vec::new();
    for endpoint in &endpoints {
        connections.push(endpoint.connect().await?);
    }

    let pause = MAX_KILL_DELAY.mul_f64(rand::rng().random_range(0.0..1.0));
    tokio::time::sleep(pause).await;
    let killed = Instant::now();
    cluster.kill(leader);

    let (sender, mut receiver) = mpsc::channel(1);
    let mut attempts = JoinSet::new();
    for (endpoint, connection) in endpoints.into_iter().zip(connections) {
        attempts.spawn(keep_trying(endpoint, connection, number, sender.clone()));
    }
    let first = tokio::time::timeout(FAILOVER_TIMEOUT, receiver.recv()).await;
    attempts.abort_all();
    let Ok(Some(at)) = first else {
        return Err("no write was acknowledged after the leader's death".into());
    };

    cluster.restart(leader).await?;
    Ok(at.duration_since(killed).as_secs_f64())
}

/// Starts a new write every few milliseconds, and sends the time of an acknowledgement to
/// `acknowledged`.
async fn keep_trying(
    endpoint: Endpoint,
    connection: Connection,
    number: usize,
    acknowledged: mpsc::Sender<Instant>,
) {
    let mut ticks = tokio::time::interval(WRITE_INTERVAL);
    // If this function is cancelled, dropping the set cancels all attempts.
    let mut attempts = JoinSet::new();
    // gRPC allows many concurrent calls on one connection. RESP answers requests in order, so each
    // write needs a new connection.
    let shared = match &connection {
        Connection::Etcd(etcd) => Some(etcd.clone()),
        Connection::Kvs(_) => None,
    };

    loop {
        ticks.tick().await;
        let shared = shared.clone();
        let acknowledged = acknowledged.clone();
        attempts.spawn(async move {
            let mut connection = match shared {
                Some(etcd) => Connection::Etcd(etcd),
                None => endpoint.connect().await?,
            };
            let key = format!("failover-{number}");
            connection.put(key.as_bytes(), b"served").await?;
            // The channel is full if another write was acknowledged first. Only the first one
            // counts.
            let _ = acknowledged.try_send(Instant::now());
            Ok::<(), String>(())
        });
    }
}
