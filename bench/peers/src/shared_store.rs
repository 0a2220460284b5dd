//! `shared-store`: compares `kvs-server --store` with TiKV's published client, on the same three
//! nodes. The regions split and merge every 100 ms.
//!
//! `tikv-client` runs one transaction with one-phase commit for each operation.

use std::process::Command;

use resp::Reply;
use test_support::{DEADLINE, Resp, free_ports};

use super::error::{Result, cannot, wrong};
use super::job::{Figures, quiet_disk};
use super::load::{Client, Load, Pair};
use super::raft::{Cluster, Setup, Side};
use super::report::Section;
use super::server;
use super::settings::{Bench, rotated};
use super::tikv::{self, CLIENTS, Operation, counter};

/// The measured Redis commands, each with the operation of `tikv-client` that does the same.
const CASES: [(&str, Operation); 3] = [
    ("get", Operation::BeginAndGet),
    ("set", Operation::OnePhase),
    ("incr", Operation::Increment),
];

/// Measures both sides with 64 clients in each run of the benchmark.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
    let kvs_server = test_support::build("kvs-server")?;
    let runtime = tokio::runtime::Runtime::new().map_err(cannot("start tokio"))?;

    // Split the keys of both sides into quarters.
    let keys = tikv::load(bench, 0).keys;
    let mut options = vec!["--split-interval-ms=100".to_owned()];
    for prefix in ["", "keyproof/bench%00r"] {
        let split = |quarter| format!("--split-at={prefix}load-{:010}", keys * quarter / 4);
        options.extend((1..4).map(split));
    }

    for run in 0..bench.runs {
        let dir = bench.temporary()?;
        let port = free_ports(1).start;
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

        let load = tikv::load(bench, run);
        for side in rotated(run, &["kvs-server", "tikv-client"]) {
            let figures = match side {
                "kvs-server" => runtime.block_on(measure_server(port, load))?,
                _ => measure_tikv_client(&cluster, load)?,
            };
            section.add(run, side, figures);
        }

        server.terminate()?;
        cluster.stop()?;
    }
    Ok(())
}

fn measure_tikv_client(cluster: &Cluster, load: Load) -> Result<Figures> {
    tikv::fill(cluster, load)?;
    let mut figures = Figures::new();
    for (name, operation) in CASES {
        figures.extend(tikv::measure(cluster, name, operation, load)?);
    }
    Ok(figures)
}

async fn measure_server(port: u16, load: Load) -> Result<Figures> {
    load.fill(connect(port, "set").await?).await?;
    let mut figures = Figures::new();
    for (command, _) in CASES {
        figures.extend(load.measure(command, connect(port, command).await?).await?);
    }

    // With `tikv-client`, nearly all transactions on one key would end in a conflict.
    let hot_key = Load { keys: 1, ..load };
    let clients = connect(port, "incr").await?;
    figures.extend(hot_key.measure("incr_hot_key", clients).await?);
    Ok(figures)
}

/// A client that repeats one command of [`CASES`].
struct RedisClient {
    connection: Resp,
    command: &'static str,
}

impl Client for RedisClient {
    async fn execute(&mut self, pairs: Vec<Pair>) -> Result<bool> {
        for (key, value) in pairs {
            let reply = match self.command {
                "get" => self.connection.call(&[b"GET", &key]).await?,
                "set" => self.connection.call(&[b"SET", &key, &value]).await?,
                _ => self.connection.call(&[b"INCR", &counter(key)]).await?,
            };
            if matches!(reply, Reply::Error(_) | Reply::Null) {
                return Err(wrong(format!("the reply to {} is {reply:?}", self.command)));
            }
        }
        Ok(true)
    }
}

async fn connect(port: u16, command: &'static str) -> Result<Vec<RedisClient>> {
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let connection = Resp::connect(([127, 0, 0, 1], port).into(), DEADLINE).await?;
        clients.push(RedisClient {
            connection,
            command,
        });
    }
    Ok(clients)
}
