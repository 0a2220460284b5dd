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
mod load;

use std::time::Duration;

use tokio::runtime::Runtime;

pub(crate) use self::cluster::{Cluster, Setup, Side};
use self::load::Work;
use super::job::{Figures, quiet_disk};
use super::report::Section;
use super::{Bench, Result, doing, in_turn};

/// Numbers of concurrent writing clients.
const WRITERS: [usize; 4] = [1, 16, 64, 256];
/// Number of concurrent reading clients.
const READERS: usize = 64;

/// The clusters in the failover measurement: etcd with its default election timeout, kvs-node with
/// the same timeout, and kvs-node with its own default.
const FAILOVERS: [Setup; 3] = [
    Setup {
        side: Side::Etcd,
        election_timeout_ms: 1000,
    },
    Setup {
        side: Side::Kvs,
        election_timeout_ms: 1000,
    },
    Setup {
        side: Side::Kvs,
        election_timeout_ms: 500,
    },
];

/// Returns the setups whose programs are installed. If etcd is missing, adds a note to the section.
fn installed(setups: &[Setup], section: &mut Section) -> Vec<Setup> {
    let has_etcd = test_support::is_installed("etcd");
    if !has_etcd {
        section.note(
            "SKIPPED: etcd is not installed (Debian: etcd-server); only kvs-node is measured",
        );
    }
    let mut setups = setups.to_vec();
    setups.retain(|setup| has_etcd || setup.side != Side::Etcd);
    setups
}

/// Measures throughput and latency of reads and writes.
pub(crate) fn load(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let runtime = Runtime::new().map_err(doing("start tokio"))?;
    let length = Duration::from_secs_f64(if bench.quick { 0.3 } else { 8.0 });
    let spans = (length / 4, length);
    let setups = installed(&Side::ALL.map(Setup::default_of), section);
    for run in 0..bench.runs {
        for setup in in_turn(run, &setups) {
            let side = setup.side.text();
            let dir = bench.temporary()?;
            quiet_disk();
            let figures = runtime.block_on(async {
                let cluster = Cluster::start(setup, &kvs_node, dir.path()).await?;
                let mut figures = Figures::new();
                for clients in WRITERS {
                    eprintln!("bench: run {}: {side}, {clients} clients write", run + 1);
                    figures.extend(load::drive(&cluster, Work::Put, clients, spans).await?);
                }
                load::fill(&cluster).await?;
                eprintln!("bench: run {}: {side}, {READERS} clients read", run + 1);
                figures.extend(load::drive(&cluster, Work::Get, READERS, spans).await?);
                cluster.stop()?;
                Result::Ok(figures)
            })?;
            section.add(run, side, figures);
        }
    }
    Ok(())
}

/// Measures the time from a crash of the leader to the next acknowledged write.
pub(crate) fn fail_over(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let runtime = Runtime::new().map_err(doing("start tokio"))?;
    let setups = installed(&FAILOVERS, section);
    // Run the trials in blocks, and continue with the next cluster after each block.
    let block = bench.trials.div_ceil(bench.runs);
    for run in 0..bench.runs {
        for setup in in_turn(run, &setups) {
            let dir = bench.temporary()?;
            quiet_disk();
            let mut cluster = runtime.block_on(Cluster::start(setup, &kvs_node, dir.path()))?;
            let subject = format!("{}, {} ms", setup.side.text(), setup.election_timeout_ms);
            for trial in run * block..bench.trials.min((run + 1) * block) {
                let seconds = runtime.block_on(failover::trial(&mut cluster, trial))?;
                let millis = seconds * 1e3;
                eprintln!(
                    "bench: {subject}: trial {}: first write {millis:.0} ms after the crash of the leader",
                    trial + 1
                );
                let figures = Figures::from([("downtime_s".to_owned(), seconds)]);
                section.add(trial, &subject, figures);
            }
            cluster.stop()?;
        }
    }
    Ok(())
}
