//! `txn`: compares transactions with the store's raw keys, on three nodes on loopback. TiKV's
//! published client generates the load for both.
//!
//! Within a run, all measurements use the same cluster, in an order that changes from run to run.
//! Limits of the comparison: the load shares the cores with the nodes, and a transaction costs the
//! client itself more than a raw call.

use super::error::{Result, cannot};
use super::job::{Figures, quiet_disk};
use super::load::Load;
use super::raft::{Cluster, Side};
use super::report::Section;
use super::settings::{Bench, rotated};
use super::tikv::{self, Operation};

/// Numbers of keys per transaction, with their names in the tables.
const SIZES: [(usize, &str); 2] = [(1, "1 key"), (8, "8 keys")];
/// A number of keys that is so small that transactions often conflict.
const CONTENDED_KEYS: usize = 64;

/// Measures raw keys and transactions in each run of the benchmark.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let runtime = tokio::runtime::Runtime::new().map_err(cannot("start tokio"))?;
    for run in 0..bench.runs {
        let dir = bench.temporary()?;
        quiet_disk();
        let cluster = runtime.block_on(Cluster::start(Side::Kvs, &kvs_node, dir.path()))?;
        let load = tikv::load(bench, run);
        tikv::fill(&cluster, load)?;

        for (keys_per_operation, subject) in SIZES {
            let load = Load {
                keys_per_operation,
                ..load
            };
            let mut figures = Figures::new();
            for (name, operation, load) in rotated(run, &cases(load)) {
                figures.extend(tikv::measure(&cluster, &name, operation, load)?);
            }
            section.add(run, subject, figures);
        }

        cluster.stop()?;
    }
    Ok(())
}

/// Returns the measured operations, each with its name and its variant of `load`.
fn cases(load: Load) -> Vec<(String, Operation, Load)> {
    use Operation::{Async, BeginAndGet, OnePhase, Pessimistic, RawPut, TwoPhase};

    let mut cases = Vec::new();
    for operation in [BeginAndGet, RawPut, TwoPhase, Async, OnePhase, Pessimistic] {
        cases.push((format!("{operation:?}"), operation, load));
    }

    let contended = Load {
        keys: CONTENDED_KEYS,
        ..load
    };
    for operation in [TwoPhase, Pessimistic] {
        cases.push((format!("{operation:?}_contended"), operation, contended));
    }
    cases
}
