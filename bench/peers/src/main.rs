//! Benchmarks the engine, the servers, transactions and the prover against similar projects.
//!
//! # What it guarantees
//!
//! - Each measurement runs in its own process and an empty directory. The order of the compared
//!   projects changes from run to run.
//! - If an engine returns wrong data, or if a proof does not verify, the measurement fails.
//! - `bench` refuses to measure an unoptimised build or an in-memory file system.
//!
//! # Limits
//!
//! `bench` can't compensate for other load on the machine, so compare only ratios within one run.

// Only its effect on features is needed.
#[cfg(test)]
use unify_features as _;

mod data;
mod engine;
mod error;
mod job;
mod load;
mod machine;
mod page;
mod queue;
mod raft;
mod report;
mod server;
mod settings;
#[cfg(feature = "tikv")]
mod shared_store;
mod slow_disk;
mod stores;
#[cfg(feature = "tikv")]
mod tikv;
#[cfg(feature = "tikv")]
mod txn;
#[cfg(feature = "zk")]
mod wallet;
#[cfg(feature = "zk")]
mod zk;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};

use data::Scale;
use engine::EngineJob;
use error::{Result, cannot};
use job::Job;
use machine::Machine;
use report::{Results, Section};
use settings::Bench;

const EXAMPLES: &str = "\
Examples:
  cargo run --release -p bench --features tikv -- --page --archive DIR   # all about the store
  cargo run --release -p bench -- rates commands --runs 5
  cargo run --release -p bench --features tikv -- raft txn --json FILE
  cargo run -p bench -- engine --quick        # a try with tiny sizes
  cargo run --release -p bench --features zk -- zk wallet";

/// Compares keyproof with similar projects and prints a table for each comparison.
#[derive(Debug, Parser)]
#[command(name = "bench", after_help = EXAMPLES)]
struct Arguments {
    /// Comparisons to run
    #[arg(value_enum, required_unless_present = "page")]
    targets: Vec<Target>,
    /// Run all comparisons of the store, and write the tables and plots of
    /// docs/store/benchmarks.md; with --quick, write a copy to the data directory instead
    #[arg(long, requires = "archive", conflicts_with_all = ["targets", "runs", "trials"])]
    page: bool,
    /// Directory with the kvs-server and kvs-node of a release archive, which `rates`, `commands`,
    /// `steady-state` and `queue` then measure too
    #[arg(long, value_name = "DIR")]
    archive: Option<PathBuf>,
    /// Use tiny sizes to check that everything works; the results mean nothing
    #[arg(long)]
    quick: bool,
    /// Number of repetitions; `backlog` and `many-keys` run only once [default: 3, with --quick 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    runs: Option<u32>,
    /// Number of times that `failover` kills the leader [default: 9, with --quick 2]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    trials: Option<u32>,
    /// Data directory, on the disk to be measured [default: below the build directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// File to which all samples are written
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    #[cfg(feature = "zk")]
    #[command(flatten)]
    wallet: wallet::Options,
    #[cfg(feature = "zk")]
    #[command(flatten)]
    zk: zk::CircuitOptions,
    #[cfg(feature = "zk")]
    #[command(flatten)]
    scaling: zk::scaling::ScalingOptions,
    /// The zk-prove to measure [default: a new optimised build]
    #[cfg(feature = "zk")]
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Target {
    /// Durable loads if each sync takes 4 ms, as on a network volume, compared with Valkey
    SlowDisk,
    /// The same on a disk whose syncs do not overlap
    SerialDisk,
    /// One client on ext4 with a journal, compared with Valkey; needs root
    Journal,
    /// The storage engine, compared with sled, redb and fjall
    Engine,
    /// SETs and GETs per second, compared with Valkey
    Rates,
    /// CPU time of commands and scripts, compared with Valkey and Kvrocks
    Commands,
    /// CPU time and disk space of overwrites, including compaction, compared with Valkey
    SteadyState,
    /// Values of four times the cache, compared with Kvrocks
    LargeData,
    /// BullMQ on one server and on three nodes, compared with Valkey and its replicas
    Queue,
    /// Memory of a million waiting BullMQ jobs, compared with Valkey
    Backlog,
    /// Memory, restart, a new node and pauses with ten million keys, compared with Valkey
    ManyKeys,
    /// kvs-node, compared with etcd
    Raft,
    /// Time until a cluster writes again after its leader was killed, compared with etcd
    Failover,
    /// Transactions, compared with raw keys
    #[cfg(feature = "tikv")]
    Txn,
    /// kvs-server --store, compared with tikv-client
    #[cfg(feature = "tikv")]
    SharedStore,
    /// From input to proof for Circom circuits, compared with snarkjs, rapidsnark and gnark
    #[cfg(feature = "zk")]
    Zk,
    /// Time and memory of the provers, from 2^14 to 2^21 constraints
    #[cfg(feature = "zk")]
    ZkScaling,
    /// The trusted setup of a circuit, compared with snarkjs
    #[cfg(feature = "zk")]
    ZkSetup,
    /// A mixer's user on anvil, with a large pool and an empty one
    #[cfg(feature = "zk")]
    Wallet,
}

impl Target {
    /// Returns the name on the command line.
    fn name(self) -> String {
        let value = self.to_possible_value();
        value.expect("no target is hidden").get_name().to_owned()
    }

    /// Returns true if other programs do the measured work, so that the speed of `bench` itself
    /// does not matter.
    fn allows_debug_build(self) -> bool {
        match self {
            Self::SlowDisk | Self::SerialDisk | Self::Journal => true,
            Self::Rates | Self::LargeData | Self::Queue | Self::Backlog => true,
            #[cfg(feature = "zk")]
            Self::Zk | Self::ZkSetup | Self::Wallet => true,
            _ => false,
        }
    }
}

/// Returns the targets of `--page`. Fails now, and not after half an hour, if one cannot run.
fn targets_of_page() -> Result<Vec<Target>> {
    let mut missing = Vec::from(machine::PEERS);
    missing.retain(|program| !test_support::is_installed(program));
    if !missing.is_empty() {
        let missing = missing.join(", ");
        return Err(format!("--page needs {missing}: see docs/store/benchmarks.md").into());
    }
    queue::packages()?;

    let target = |name| Target::from_str(name, false);
    let targets = page::sections().into_iter().map(target);
    let targets: std::result::Result<_, _> = targets.collect();
    targets.map_err(|_| "--page needs a build with `--features tikv`".into())
}

/// Creates the data directory. Returns an error if the results would mean nothing, for example
/// because the directory is in memory.
fn prepare(arguments: &Arguments, targets: &[Target]) -> Result<Bench> {
    let quick = arguments.quick;
    let allows_debug_build = quick || targets.iter().all(|target| target.allows_debug_build());
    if cfg!(debug_assertions) && !allows_debug_build {
        return Err("this is an unoptimised build: use `cargo run --release -p bench`, or add --quick to try it".into());
    }

    let dir = match &arguments.dir {
        Some(dir) => dir.clone(),
        None => std::env::current_exe()?.with_file_name("bench-data"),
    };
    std::fs::create_dir_all(&dir).map_err(cannot("create the data directory"))?;
    let dir = dir
        .canonicalize()
        .map_err(cannot("find the directory of the data"))?;
    if Machine::read(&dir).file_system == "tmpfs" {
        let dir = dir.display();
        return Err(format!("{dir} is in memory (tmpfs), where a sync costs nothing: pass --dir with a directory on a disk").into());
    }

    if let Some(archive) = &arguments.archive {
        for program in ["kvs-server", "kvs-node"].map(|name| archive.join(name)) {
            if !test_support::is_installed(&program) {
                let program = program.display();
                return Err(format!("cannot run {program}: pass --archive with the directory `bin` of a release archive").into());
            }
        }
    }

    let (runs, trials) = if quick { (1, 2) } else { (3, 9) };
    Ok(Bench {
        scale: if quick { Scale::QUICK } else { Scale::FULL },
        quick,
        runs: arguments.runs.map_or(runs, |runs| runs as usize),
        trials: arguments.trials.map_or(trials, |trials| trials as usize),
        #[cfg(feature = "zk")]
        program: arguments.program.clone(),
        archive: arguments.archive.clone(),
        slow_syncs: None,
        dir,
    })
}

/// Runs the comparisons of all targets, and prints their results.
fn run(arguments: &Arguments) -> Result<()> {
    let targets = if arguments.page {
        targets_of_page()?
    } else {
        arguments.targets.clone()
    };
    let bench = prepare(arguments, &targets)?;
    let machine = Machine::read(&bench.dir);
    let mut results = Results::new(arguments.json.clone());

    for (number, target) in (1..).zip(&targets) {
        let name = target.name();
        eprintln!("bench: measuring {name} ({number} of {})", targets.len());
        results.add(&name, measure(*target, &bench, arguments)?)?;
    }

    if arguments.page {
        // The figures of `--quick` must not replace the real ones.
        let docs = test_support::root().join("docs/store");
        let target = if bench.quick { &bench.dir } else { &docs };
        page::write(&results, &machine, &docs, target)?;
    }
    Ok(())
}

#[cfg_attr(not(feature = "zk"), expect(unused_variables))]
fn measure(target: Target, bench: &Bench, arguments: &Arguments) -> Result<Section> {
    let mut results = bench.section();
    let section = &mut results;

    match target {
        Target::SlowDisk | Target::SerialDisk => {
            slow_disk::section(bench, target == Target::SerialDisk, section)
        }
        Target::Journal => slow_disk::journal(bench, section),
        Target::Engine => engine::section(bench, section),
        Target::Rates => server::rates::set_and_get(bench, section),
        Target::Commands => server::commands::section(bench, section),
        Target::SteadyState => server::steady_state::section(bench, section),
        Target::LargeData => server::rates::large_data(bench, section),
        Target::Queue => queue::section(bench, section),
        Target::Backlog => queue::backlog(bench, section),
        Target::ManyKeys => server::many_keys::section(bench, section),
        Target::Raft => raft::load(bench, section),
        Target::Failover => raft::fail_over(bench, section),
        #[cfg(feature = "tikv")]
        Target::Txn => txn::section(bench, section),
        #[cfg(feature = "tikv")]
        Target::SharedStore => shared_store::section(bench, section),
        #[cfg(feature = "zk")]
        Target::Zk => zk::section(bench, &arguments.zk, section),
        #[cfg(feature = "zk")]
        Target::ZkScaling => zk::scaling::section(bench, &arguments.scaling, section),
        #[cfg(feature = "zk")]
        Target::ZkSetup => zk::setup::section(bench, section),
        #[cfg(feature = "zk")]
        Target::Wallet => wallet::section(bench, &arguments.wallet, section),
    }?;
    Ok(results)
}

fn main() -> ExitCode {
    // A measurement starts this program again with the verb of its job.
    let arguments: Vec<_> = std::env::args().collect();
    let outcome = match &arguments[..] {
        [_, verb, order] if verb == EngineJob::VERB => job::run_child::<EngineJob>(order),
        #[cfg(feature = "zk")]
        [_, verb, order] if verb == zk::ProofJob::VERB => job::run_child::<zk::ProofJob>(order),
        _ => run(&Arguments::parse()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}
