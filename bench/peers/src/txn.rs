//! `txn`: compares transactions with the store's raw keys, on three nodes on loopback. TiKV's
//! published client generates the load for both.
//!
//! Each measurement runs in its own process (the program `load` of this crate). Within a
//! run, all measurements use the same cluster, in an order that changes from run to run. Limits of
//! the comparison: the load shares the cores with the nodes, and a transaction costs the client
//! itself more than a raw call.

use std::path::Path;
use std::process::Command;

use super::job::{Figures, quiet_disk};
use super::raft::{Cluster, Setup, Side};
use super::report::Section;
use super::{Bench, Result, doing, in_turn};

/// Numbers of keys per transaction.
const SIZES: [usize; 3] = [1, 2, 8];
/// Options for the measured kinds of transactions. With only 64 keys, transactions often conflict.
const WRITES: [&str; 6] = [
    "--commit=two-phase --keys=100000",
    "--commit=async --keys=100000",
    "--commit=one-phase --keys=100000",
    "--commit=two-phase --keys=100000 --pessimistic",
    "--commit=two-phase --keys=64",
    "--commit=two-phase --keys=64 --pessimistic",
];

/// Returns the arguments of the load program for each measurement. The names of the measured values
/// in the results begin with these arguments.
fn cases() -> Vec<String> {
    let mut cases: Vec<String> = ["raw-get", "get", "begin-and-get"]
        .map(|work| format!("{work} --clients=64"))
        .into();
    for size in SIZES {
        cases.push(format!("raw-put --size={size} --clients=64"));
        let writes = WRITES.map(|kind| format!("write --size={size} {kind} --clients=64"));
        cases.extend(writes);
    }
    cases
}

/// Measures raw keys and transactions in each run of the benchmark.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let load = test_support::build("load")?;
    let runtime = tokio::runtime::Runtime::new().map_err(doing("start tokio"))?;
    for run in 0..bench.runs {
        let dir = bench.temporary()?;
        quiet_disk();
        let setup = Setup::default_of(Side::Kvs);
        let cluster = runtime.block_on(Cluster::start(setup, &kvs_node, dir.path()))?;
        let drive = |case: &str| drive(&load, case, &cluster, bench.quick, run);
        drive("fill")?;
        let mut figures = Figures::new();
        for case in in_turn(run, &cases()) {
            let named = drive(&case)?.into_iter();
            figures.extend(named.map(|(what, value)| (format!("{case} {what}"), value)));
        }
        cluster.stop()?;
        section.add(run, "kvs-node", figures);
    }
    Ok(())
}

/// Runs the program `load` with the options in `case` against a cluster, and returns its results.
pub(crate) fn drive(
    load: &Path,
    case: &str,
    cluster: &Cluster,
    quick: bool,
    run: usize,
) -> Result<Figures> {
    eprintln!("bench: run {}: {case}", run + 1);
    let seconds = if quick { 0.3 } else { 4.0 };
    let output = Command::new(load)
        .args(case.split(' '))
        .arg(format!("--endpoints={}", cluster.peer_addrs().join(",")))
        .arg(format!("--seconds={seconds}"))
        .arg(format!("--warm-up={}", seconds / 4.0))
        .arg(format!("--seed={}", run + 1))
        .output()
        .map_err(doing("run the load"))?;
    if output.status.success() {
        serde_json::from_slice(&output.stdout)
            .map_err(doing("parse the results of the load program"))
    } else {
        Err(format!("`load`: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
    }
}
