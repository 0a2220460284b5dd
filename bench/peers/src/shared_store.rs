//! `shared-store`: compares `kvs-server --store` with TiKV's published client, on the same three
//! nodes. The regions split and merge every 100 ms.
//!
//! The load program of `txn` sends the requests of both sides. `tikv-client` runs one transaction
//! with one-phase commit for each operation.

use std::process::Command;

use test_support::free_ports;

use super::job::{Figures, quiet_disk};
use super::raft::{Cluster, Setup, Side};
use super::report::Section;
use super::{Bench, Result, doing, in_turn, server, txn};

/// The name of each measurement, and the arguments of the load program.
const CASES: [(&str, &str); 3] = [
    ("get", "begin-and-get"),
    ("set", "write --commit=one-phase"),
    ("incr", "increment --commit=one-phase"),
];
/// A measurement only for `kvs-server`: with `tikv-client`, nearly all transactions on one key end
/// in a conflict.
const HOT_KEY: (&str, &str) = ("incr_hot_key", "increment --keys=1");

/// Measures both sides with 64 clients in each run of the benchmark.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let kvs_server = test_support::build("kvs-server")?;
    let load = test_support::build("load")?;
    let runtime = tokio::runtime::Runtime::new().map_err(doing("start tokio"))?;
    let keys = if bench.quick { 1000 } else { 100_000 };
    let mut options = vec!["--split-interval-ms=100".to_owned()];
    for prefix in ["", "keyproof/bench%00r"] {
        let split = |quarter| format!("--split-at={prefix}load-{:010}", keys * quarter / 4);
        options.extend((1..4).map(split));
    }
    for run in 0..bench.runs {
        let (dir, port) = (bench.temporary()?, free_ports(1).start);
        quiet_disk();
        let setup = Setup::default_of(Side::Kvs);
        let cluster =
            runtime.block_on(Cluster::start_with(setup, &kvs_node, dir.path(), &options))?;
        let mut command = Command::new(&kvs_server);
        command.arg(format!(
            "--store=tikv://{}/bench",
            cluster.peer_addrs().join(",")
        ));
        command.args([&format!("--addr=127.0.0.1:{port}"), "--log-level=warn"]);
        let mut server = server::start(command, port)?;
        let through_server = format!(" --redis=127.0.0.1:{port}");
        let sides = [("kvs-server", &through_server[..]), ("tikv-client", "")];
        for (side, option) in in_turn(run, &sides) {
            let drive = |case: &str| {
                let case = format!("{case} --clients=64{option}");
                txn::drive(&load, &case, &cluster, bench.quick, run)
            };
            let cases = CASES.map(|(name, case)| (name, format!("{case} --keys={keys}")));
            let hot_key = (!option.is_empty()).then(|| (HOT_KEY.0, HOT_KEY.1.to_owned()));
            drive(&format!("fill --keys={keys}"))?;
            let mut figures = Figures::new();
            for (name, case) in cases.into_iter().chain(hot_key) {
                let measured = drive(&case)?
                    .into_iter()
                    .filter(|(what, _)| what != "conflicts");
                figures.extend(measured.map(|(what, value)| (format!("{name}_{what}"), value)));
            }
            section.add(run, side, figures);
        }
        server.terminate()?;
        cluster.stop()?;
    }
    Ok(())
}
