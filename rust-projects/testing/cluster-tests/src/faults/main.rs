//! Runs real nodes under load and faults, and checks what clients saw.
//!
//! # What it is
//!
//! The program runs `kvs-node` processes on loopback, with a [`proxy`] for each directed link. A
//! seed determines a [`mod@plan`] of faults. There are two loads. With keys, clients record what
//! they see, and each key's history must be linearizable (`simulation::history`). Other clients
//! change large [`collections`] at the same time. With transactions, TiKV's published client
//! transfers money, and the transactions must see snapshot isolation ([`mod@bank`]).
//!
//! With `--server`, the clients use one `kvs-server` instead, which loses its power again and
//! again.
//!
//! # What it guarantees
//!
//! A run fails if one of the following happens: a history has no valid order; a read at the end
//! does not find an acknowledged write; a node ends by itself, unless it was rolled back; the nodes
//! do not agree after the last fault; a client gets an invalid reply; a clock jump changes a TTL; a
//! node refuses writes after its disk has space again; no fault was injected. A check of a history
//! that takes too long counts as inconclusive.
//!
//! # Limits
//!
//! A seed determines the plan and the clients' requests, but not the timing of processes and
//! network. So the same seed gives the same faults, not the same run. A power cut loses the
//! page cache of ext4, but does not tear or reorder the writes that have reached the device.
//!
//! # How it works
//!
//! ```text
//!   clients ------> node 1 --proxy--> node 2        plan --> director --> signals, links, disks, clocks
//!      |               ^ '---proxy--> node 3 ...
//!      '--> recorder --> history of each key --> search
//! ```

mod bank;
mod collections;
mod director;
mod load;
mod members;
mod plan;
mod proxy;
mod record;
mod requests;
mod server;
mod summary;

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use clap::Parser;
use tempfile::TempDir;
use test_support::{SlowSyncs, SmallDisk};
use tokio::task::JoinHandle;

use self::bank::Bank;
use self::director::{Director, Programs};
use self::load::Shared;
use self::plan::{Kind, plan};
use self::summary::Summary;
use test_support::{Error, build, build_example, doing, free_addrs};

/// Size of a node's disk: enough for its log and its data, as long as nothing else is on the disk.
const DISK_MIB: u32 = 768;

const EXAMPLES: &str = "\
Examples:
  cargo run --release -p cluster-tests --bin faults -- --minutes 5 --without rollback
  cargo run --release -p cluster-tests --bin faults -- --load transactions --seed 2026
  cargo run --release -p cluster-tests --bin faults -- --server --sync-ms 4 --minutes 5";

/// Runs real nodes under load and faults, and checks what clients saw.
#[derive(clap::Parser)]
#[command(name = "faults", after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// Kind of load
    #[arg(long, value_enum, default_value_t = Load::Keys)]
    load: Load,
    /// Duration of the faults, in minutes
    #[arg(long, default_value_t = 30.0, value_parser = minutes)]
    minutes: f64,
    /// Seed of the faults and the clients' requests [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = nodes)]
    nodes: usize,
    /// Test one kvs-server with kills and power cuts, instead of a cluster
    #[arg(long, conflicts_with_all = ["load", "nodes", "without", "json"])]
    server: bool,
    /// Let each sync take at least this long, as on a slow disk
    #[arg(long, value_name = "MILLISECONDS")]
    sync_ms: Option<u16>,
    /// Number of clients [default: 64 for --load keys, 16 for --load transactions]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1000))]
    clients: Option<u16>,
    /// Operations per second of all clients together; only for --load keys
    #[arg(long, default_value_t = 2500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Kinds of faults to leave out, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS")]
    without: Vec<Kind>,
    /// Directory for the data, on a disk [default: below the build directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Directory with kvs-server, kvs-node, kvs-admin and, for --load transactions, examples/bank
    /// [default: build them]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// File for the results, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// File for the history of each key, as JSON lines for Porcupine; only for --load keys
    #[arg(long, value_name = "FILE")]
    histories: Option<PathBuf>,
}

/// The load of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Load {
    /// Single keys and large collections over RESP; all replies must be linearizable
    Keys,
    /// A bank with TiKV's published client; it must see snapshot isolation and a constant total
    Transactions,
}

impl Arguments {
    fn clients(&self) -> u16 {
        let usual = match self.load {
            Load::Keys => 64,
            Load::Transactions => 16,
        };
        self.clients.unwrap_or(usual)
    }
}

fn minutes(text: &str) -> Result<f64, String> {
    let minutes: f64 = text.parse().map_err(|_| "not a number".to_owned())?;
    if (0.2..=10_000.0).contains(&minutes) {
        Ok(minutes)
    } else {
        Err("expected 0.2 to 10000".to_owned())
    }
}

fn nodes(text: &str) -> Result<usize, String> {
    match text {
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("expected 3 or 5".to_owned()),
    }
}

fn main() -> ExitCode {
    test_support::exit_code(run(&Arguments::parse()))
}

fn run(arguments: &Arguments) -> Result<(), Error> {
    let program = |name| match &arguments.programs {
        Some(dir) => Ok(dir.join(name)),
        None => build(name),
    };
    let delay = arguments.sync_ms.map(|ms| Duration::from_millis(ms.into()));
    let slow_syncs = delay.map(SlowSyncs::build).transpose()?;
    let runtime = tokio::runtime::Runtime::new().map_err(doing("start tokio"))?;
    if arguments.server {
        let program = program("kvs-server")?;
        return keep_if_failed(data_dir(arguments.dir.as_deref())?, |dir| {
            runtime.block_on(server::run(arguments, &program, slow_syncs.as_ref(), dir))
        });
    }

    let programs = Programs {
        slow_syncs,
        node: program("kvs-node")?,
        admin: program("kvs-admin")?,
    };
    let bank = match (arguments.load, &arguments.programs) {
        (Load::Keys, _) => None,
        (Load::Transactions, Some(dir)) => Some(dir.join("examples/bank")),
        (Load::Transactions, None) => Some(build_example("bank")?),
    };

    keep_if_failed(data_dir(arguments.dir.as_deref())?, |dir| {
        let summary = runtime.block_on(inject(arguments, programs, bank.as_deref(), dir))?;
        println!("{summary}");
        if let Some(path) = &arguments.json {
            summary.write(path)?;
        }
        test_support::check(summary.findings())
    })
}

/// Locks a mutex, even if another task panicked while it held the lock. The summary reports this
/// panic.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Calls `run` with a temporary directory. If it fails, keeps the directory, which contains the
/// nodes' logs.
fn keep_if_failed(dir: TempDir, run: impl FnOnce(&Path) -> Result<(), Error>) -> Result<(), Error> {
    let outcome = run(dir.path());
    if outcome.is_err() {
        let kept = dir.keep();
        eprintln!(
            "faults: the nodes' data and logs and the histories of the clients are kept in {}",
            kept.display()
        );
    }
    outcome
}

fn data_dir(given: Option<&Path>) -> Result<TempDir, Error> {
    let own = std::env::current_exe().map_err(doing("find this program"))?;
    let dir = match (given, own.parent()) {
        (Some(dir), _) => dir.to_owned(),
        (None, Some(build)) => build.join("fault-runs"),
        (None, None) => std::env::temp_dir(),
    };
    std::fs::create_dir_all(&dir).map_err(doing("create the directory for the data"))?;
    let made = tempfile::Builder::new().prefix("faults-").tempdir_in(&dir);
    made.map_err(doing("create a directory for the data"))
}

/// Mounts a disk for each node if possible. Returns the disks, the kinds of faults that can be
/// injected, and descriptions of those that cannot.
fn prepare_faults(dir: &Path, nodes: usize) -> (Vec<SmallDisk>, Vec<Kind>, Vec<String>) {
    let mut kinds = Kind::ALL.to_vec();
    let mut skipped = vec![
        "network namespaces (TCP proxies cut the links instead)".to_owned(),
        "netem (TCP proxies delay the messages instead)".to_owned(),
    ];

    let dirs = || (1..=nodes).map(|place| members::disk_dir(dir, place));
    let disks: Result<_, _> = dirs()
        .map(|dir| SmallDisk::mount_ext4(&dir, DISK_MIB))
        .collect();
    let disks = disks.or_else(|why| {
        kinds.retain(|kind| !matches!(kind, Kind::PowerCut | Kind::PowerCutAll));
        skipped.push(format!(
            "power cuts (cannot mount ext4 on a loop device: {why})"
        ));
        dirs().map(|dir| SmallDisk::mount(&dir, DISK_MIB)).collect()
    });
    let disks = disks.unwrap_or_else(|why| {
        kinds.retain(|kind| !matches!(kind, Kind::FullDisk | Kind::AllDisksFull));
        skipped.push(format!("full disks (cannot mount a small disk: {why})"));
        Vec::new()
    });

    if members::node_clock(dir, 1).is_none() {
        kinds.retain(|kind| !matches!(kind, Kind::ClockJump | Kind::AllClocksJump));
        skipped.push("clock jumps (libfaketime is not installed)".to_owned());
    }

    for what in &skipped {
        eprintln!("faults: SKIPPED {what}");
    }
    (disks, kinds, skipped)
}

/// The running clients, depending on the kind of load.
enum Clients {
    Keys(JoinHandle<()>),
    Transactions(Box<Bank>),
}

impl Clients {
    fn progress(&self, shared: &Shared) -> String {
        match self {
            Self::Keys(_) => {
                let counts = shared.recorder.counts();
                format!(
                    "requests: {} answered, {} with unknown outcome, {} refused",
                    counts.answered, counts.unknown, counts.not_done
                )
            }
            Self::Transactions(bank) => {
                bank.check_for_exit(shared);
                let figures = bank.figures();
                format!(
                    "{} transfers, {} reads of all accounts, {} transfers with unknown outcome, {} without effect",
                    figures.transfers, figures.looks, figures.unknown, figures.aborted
                )
            }
        }
    }
}

/// Starts the cluster and the clients, carries out a plan of faults, and checks the results.
async fn inject(
    arguments: &Arguments,
    programs: Programs,
    bank: Option<&Path>,
    dir: &Path,
) -> Result<Summary, Error> {
    let seed = arguments.seed.unwrap_or_else(rand::random);
    let length = Duration::from_secs_f64(arguments.minutes * 60.0);
    let addrs = free_addrs(arguments.nodes);
    let endpoints: Vec<_> = addrs.iter().map(|[_, peer]| peer.to_string()).collect();
    let shared = Arc::new(Shared::new(
        addrs.iter().map(|&[client, _]| client).collect(),
    ));
    let (disks, mut kinds, skipped) = prepare_faults(dir, arguments.nodes);
    kinds.retain(|kind| !arguments.without.contains(kind));
    eprintln!(
        "faults: seed {seed}, {} nodes, {} minutes",
        arguments.nodes, arguments.minutes
    );

    let steps = plan(seed, arguments.nodes, length, &kinds);
    let mut director = Director::start(programs, dir, addrs, disks, Arc::clone(&shared)).await?;
    let clients = match bank {
        None => {
            let clients = usize::from(arguments.clients());
            let rate = arguments.rate;
            Clients::Keys(tokio::spawn(load::run(
                Arc::clone(&shared),
                clients,
                rate,
                seed,
            )))
        }
        Some(program) => {
            let bank = Bank::start(program, arguments, seed, &endpoints, dir)?;
            Clients::Transactions(Box::new(bank))
        }
    };

    let began = Instant::now();
    let interrupted = tokio::select! {
        done = director.inject(steps, |active| {
            progress(&clients.progress(&shared), began, length, active);
        }) => {
            done?;
            false
        }
        _ = tokio::signal::ctrl_c() => true,
    };

    director.heal()?;
    let lasted = began.elapsed();
    if std::io::stderr().is_terminal() {
        eprintln!();
    }

    let transactions = stop_and_check(clients, &mut director, &shared).await?;
    let summary = Summary::of(
        &shared,
        &director,
        seed,
        arguments,
        lasted,
        (skipped, interrupted, transactions),
    );
    // The directory is kept if the run has failed.
    let kept = dir.join("histories.jsonl");
    shared
        .recorder
        .write(arguments.histories.as_ref().unwrap_or(&kept))?;
    Ok(summary)
}

/// Stops the clients after the last fault, and checks their results.
async fn stop_and_check(
    clients: Clients,
    director: &mut Director,
    shared: &Arc<Shared>,
) -> Result<Option<bank::Figures>, Error> {
    let figures = match clients {
        Clients::Keys(load) => {
            shared.stop.store(true, Ordering::Relaxed);
            if let Err(error) = load.await {
                shared.report_violation(format!("the task that runs the clients failed: {error}"));
            }
            None
        }
        Clients::Transactions(bank) => {
            let figures = bank.end(shared).await?;
            shared.stop.store(true, Ordering::Relaxed);
            Some(figures)
        }
    };

    if let Some(what) = director.wait_for_agreement().await? {
        shared.report_violation(what);
    }
    if figures.is_none() {
        let before = shared.violations().len();
        load::read_all(shared, director::TIMEOUT).await;
        if shared.violations().len() > before {
            eprintln!(
                "faults: the last violation was found only when all keys were read again after the run"
            );
        }
    }
    Ok(figures)
}

/// Prints the progress of the run, but only if stderr is a terminal.
fn progress(clients: &str, began: Instant, length: Duration, active: usize) {
    let mut out = std::io::stderr();
    if out.is_terminal() {
        // Ignore errors, because the progress is not important.
        let _ = write!(
            out,
            "\r{:.0} of {:.0} s: {clients}; {active} fault(s) on   ",
            began.elapsed().as_secs_f64(),
            length.as_secs_f64(),
        );
    }
}
