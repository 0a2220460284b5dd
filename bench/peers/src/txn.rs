//! `txn`: compares transactions with the store's raw keys, on three nodes on loopback. TiKV's
//! published client generates the load for both.
//!
//! Within a run, all measurements use the same cluster, in an order that changes from run to run.
//! Limits of the comparison: the load shares the cores with the nodes, and a transaction costs the
//! client itself more than a raw call.

use super::error::{Result, cannot};
use super::job::{Figures, quiet_disk};
use super::load::Load;
use super::raft::{Cluster, Setup, Side};
use super::report::Section;
use super::settings::{Bench, rotated};
use super::tikv::{self, Operation};

/// Numbers of keys per transaction.
const SIZES: [usize; 3] = [1, 2, 8];
/// A number of keys that is so small that transactions often conflict.
const CONTENDED_KEYS: usize = 64;

/// Measures raw keys and transactions in each run of the benchmark.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let runtime = tokio::runtime::Runtime::new().map_err(cannot("start tokio"))?;
    for run in 0..bench.runs {
        let dir = bench.temporary()?;
        quiet_disk();
        let setup = Setup::default_of(Side::Kvs);
        let cluster = runtime.block_on(Cluster::start(setup, &kvs_node, dir.path()))?;
        let load = tikv::load(bench, run);
        tikv::fill(&cluster, load)?;

        let mut figures = Figures::new();
        for (operation, load) in rotated(run, &cases(load)) {
            let name = format!(
                "{operation:?}_{}_of_{}_keys",
                load.keys_per_operation, load.keys
            );
            figures.extend(tikv::measure(&cluster, &name, operation, load)?);
        }

        cluster.stop()?;
        section.add(run, "kvs-node", figures);
    }
    Ok(())
}

/// Returns the measured operations, each with its variant of `load`.
fn cases(load: Load) -> Vec<(Operation, Load)> {
    use Operation::{Async, BeginAndGet, Get, OnePhase, Pessimistic, RawGet, RawPut, TwoPhase};

    let mut cases = vec![(RawGet, load), (Get, load), (BeginAndGet, load)];
    for keys_per_operation in SIZES {
        let load = Load {
            keys_per_operation,
            ..load
        };
        cases.extend([RawPut, TwoPhase, Async, OnePhase, Pessimistic].map(|write| (write, load)));

        let contended = Load {
            keys: CONTENDED_KEYS,
            ..load
        };
        cases.extend([(TwoPhase, contended), (Pessimistic, contended)]);
    }
    cases
}
