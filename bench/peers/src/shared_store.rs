//! `shared-store`: compares `kvs-server --store` with TiKV's published client, on the same three
//! nodes. The regions split and merge every 100 ms.
//!
//! `tikv-client` runs one transaction with one-phase commit for each operation.

use resp::Reply;
use test_support::{DEADLINE, Resp};

use super::error::{Result, cannot, wrong};
use super::job::{Figures, quiet_disk};
use super::load::{Client, Load, Pair};
use super::queue::SHARED_STORE;
use super::raft::{Cluster, Side};
use super::report::Section;
use super::server::connection::Connection;
use super::settings::{Bench, rotated};
use super::tikv::{self, CLIENTS, Operation, counter};

/// The measured Redis commands, each with the operation of `tikv-client` that does the same.
const CASES: [(&str, Operation); 3] = [
    ("get", Operation::BeginAndGet),
    ("set", Operation::OnePhase),
    ("incr", Operation::Increment),
];

/// Number of times that a command is repeated while its reads are counted.
const COUNTED_COMMANDS: usize = 100;

/// Measures both sides with 64 clients in each run of the benchmark.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let kvs_node = test_support::build("kvs-node")?;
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
        quiet_disk();
        let cluster = runtime.block_on(Cluster::start_with(
            Side::Kvs,
            &kvs_node,
            dir.path(),
            |command| _ = command.args(&options),
        ))?;

        let (mut server, port) = cluster.start_shared_store()?;

        let load = tikv::load(bench, run);
        for side in rotated(run, &[SHARED_STORE, "tikv-client"]) {
            let figures = match side {
                SHARED_STORE => runtime.block_on(measure_server(port, load))?,
                _ => measure_tikv_client(&cluster, load)?,
            };
            section.add(run, side, figures);
        }
        section.add(run, SHARED_STORE, count_reads(port)?);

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
    Ok(figures)
}

/// Counts how often some commands read from the cluster, one after the other.
fn count_reads(port: u16) -> Result<Figures> {
    let mut client = Connection::open(port)?;
    client.call_all((0..1000).map(|n| format!("ZADD zset {n} old:{n}")), 100)?;
    let script = client.load_script("for _, key in ipairs(KEYS) do redis.call('INCR', key) end")?;

    let commands = [
        ("set_reads", "SET string {n}"),
        ("get_reads", "GET string"),
        ("mget_reads", "MGET a b c d e f g h i j"),
        ("hset_reads", "HSET hash field {n}"),
        ("lpush_reads", "LPUSH list {n}"),
        ("zadd_reads", "ZADD zset {n} new:{n}"),
        ("xadd_reads", "XADD stream * job {n}"),
        ("script_reads", &format!("EVALSHA {script} 3 a b c")),
    ];

    let mut figures = Figures::new();
    for (name, command) in commands {
        let before = client.counter("store_reads")?;
        for n in 0..COUNTED_COMMANDS {
            client.call(&command.replace("{n}", &n.to_string()))?;
        }
        let reads = client.counter("store_reads")? - before;
        figures.insert(name.to_owned(), reads as f64 / COUNTED_COMMANDS as f64);
    }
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
