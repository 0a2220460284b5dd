//! `raft`: compares kvs-node with etcd. Each has three nodes on loopback and syncs to the same
//! disk; the load generator is the same.
//!
//! Each measurement uses a new cluster, with nothing else running, and the order changes from run
//! to run. Clients connect to the leader. Limits of the comparison: clients use gRPC for etcd and
//! RESP for kvs-node, as usual for these stores. The load generator shares the cores with the
//! nodes, and needs more time for gRPC.

mod cluster;
mod etcd;
mod failover;

use std::time::Duration;

use tokio::runtime::Runtime;

use self::cluster::Connection;
pub(crate) use self::cluster::{Cluster, Side};
use super::data::VALUE_BYTES;
use super::error::{Result, cannot, wrong};
use super::job::{Figures, quiet_disk};
use super::load::{Client, Load, Pair};
use super::report::Section;
use super::settings::{Bench, rotated};

/// Numbers of concurrent writing clients.
const WRITERS: [usize; 3] = [1, 64, 256];
/// Number of concurrent reading clients.
const READERS: usize = 64;

/// Returns the installed stores. Adds a note to the section if etcd is
/// missing.
fn installed(section: &mut Section) -> Vec<Side> {
    let has_etcd = test_support::is_installed("etcd");
    if !has_etcd {
        section.note(
            "SKIPPED: etcd is not installed (Debian: etcd-server); only kvs-node is measured",
        );
    }

    let mut sides = Vec::from(Side::ALL);
    sides.retain(|side| has_etcd || *side != Side::Etcd);
    sides
}

/// Measures throughput and latency of reads and writes.
pub(crate) fn load(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let runtime = Runtime::new().map_err(cannot("start tokio"))?;
    let load = Load {
        keys: 10_000,
        keys_per_operation: 1,
        duration: Duration::from_secs_f64(if bench.quick { 0.3 } else { 4.0 }),
        seed: 1,
    };
    let sides = installed(section);

    for run in 0..bench.runs {
        for side in rotated(run, &sides) {
            let subject = side.text();
            eprintln!("bench: run {}: {subject}", run + 1);
            let dir = bench.temporary()?;
            quiet_disk();

            let figures = runtime.block_on(async {
                let cluster = Cluster::start(side, &kvs_node, dir.path()).await?;
                let mut figures = Figures::new();
                for count in WRITERS {
                    let writers = connect(&cluster, count, LeaderClient::Writer).await?;
                    figures.extend(load.measure(&format!("put_{count}"), writers).await?);
                }

                let writers = connect(&cluster, READERS, LeaderClient::Writer).await?;
                load.fill(writers).await?;
                let readers = connect(&cluster, READERS, LeaderClient::Reader).await?;
                figures.extend(load.measure(&format!("get_{READERS}"), readers).await?);

                cluster.stop()?;
                Result::Ok(figures)
            })?;
            section.add(run, subject, figures);
        }
    }
    Ok(())
}

/// Measures the time from a crash of the leader to the next acknowledged write.
pub(crate) fn fail_over(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let runtime = Runtime::new().map_err(cannot("start tokio"))?;
    let sides = installed(section);

    // Run the trials in blocks, and continue with the next cluster after each block.
    let block = bench.trials.div_ceil(bench.runs);
    for run in 0..bench.runs {
        for side in rotated(run, &sides) {
            let dir = bench.temporary()?;
            quiet_disk();
            let mut cluster = runtime.block_on(Cluster::start(side, &kvs_node, dir.path()))?;

            let subject = side.text();
            for trial in run * block..bench.trials.min((run + 1) * block) {
                let seconds = runtime.block_on(failover::trial(&mut cluster, trial))?;
                let millis = seconds * 1e3;
                eprintln!(
                    "bench: {subject}: trial {}: first write {millis:.0} ms after the crash of the leader",
                    trial + 1
                );
                let figures = Figures::from([("downtime_s".to_owned(), seconds)]);
                section.add(trial, subject, figures);
            }

            cluster.stop()?;
        }
    }
    Ok(())
}

/// A client with its own connection to the leader.
enum LeaderClient {
    Writer(Connection),
    Reader(Connection),
}

impl Client for LeaderClient {
    async fn execute(&mut self, pairs: Vec<Pair>) -> Result<bool> {
        for (key, value) in pairs {
            match self {
                Self::Writer(connection) => connection.put(&key, &value).await?,
                Self::Reader(connection) => {
                    let length = connection.get(&key).await?;
                    if length != Some(VALUE_BYTES) {
                        return Err(wrong(format!("a value has the length {length:?}")));
                    }
                }
            }
        }
        Ok(true)
    }
}

async fn connect(
    cluster: &Cluster,
    count: usize,
    role: fn(Connection) -> LeaderClient,
) -> Result<Vec<LeaderClient>> {
    let leader = cluster.leader().await?;
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(role(cluster.connect(leader).await?));
    }
    Ok(clients)
}
