//! Compares the engine, the servers, transactions and the prover with similar projects.
//!
//! # What it guarantees
//!
//! - Each measurement runs in its own process and an empty directory. The order of the compared
//!   projects changes from run to run.
//! - If an engine returns wrong data, or if a proof does not verify, the measurement fails.
//! - `bench` refuses to measure an unoptimised build or a file system in memory.
//!
//! # Limits
//!
//! `bench` can't compensate for other load on the machine, so compare only ratios within one run.

mod data;
mod engine;
mod error;
mod job;
mod load;
mod machine;
mod open;
mod raft;
mod report;
mod server;
mod settings;
#[cfg(feature = "tikv")]
mod shared_store;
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

use clap::Parser;

use data::Scale;
use engine::EngineJob;
use error::{Result, cannot};
use job::Job;
use machine::Machine;
use open::OpenJob;
use report::{Results, Section};
use settings::Bench;

const EXAMPLES: &str = "\
Examples:
  cargo run --release -p bench -- server --runs 3
  cargo run --release -p bench --features tikv -- raft txn --json FILE
  cargo run -p bench -- engine --quick        # a try with tiny sizes
  cargo run --release -p bench --features zk -- zk wallet";

/// Compares keyproof with similar projects and prints a table for each comparison.
#[derive(Debug, Parser)]
#[command(name = "bench", after_help = EXAMPLES)]
struct Arguments {
    /// Comparisons to run
    #[arg(value_enum, required = true)]
    targets: Vec<Target>,
    /// Use tiny sizes to check that everything works; the results mean nothing
    #[arg(long)]
    quick: bool,
    /// Number of repetitions [default: 5, with --quick 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    runs: Option<u32>,
    /// Number of times that `raft` kills the leader [default: 100, with --quick 2]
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
    scaling: zk::scaling::ScalingOptions,
    /// The zk-prove to measure [default: a new optimised build]
    #[cfg(feature = "zk")]
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Target {
    /// The storage engine, compared with sled, redb and fjall
    Engine,
    /// Time to open a store, memory and disk space
    Open,
    /// kvs-server, compared with Valkey and Redis
    Server,
    /// Lua scripts, compared with Valkey and Redis
    Scripts,
    /// Values of four times the cache, compared with Kvrocks
    LargeData,
    /// kvs-node, compared with etcd
    Raft,
    /// Transactions, compared with raw keys
    #[cfg(feature = "tikv")]
    Txn,
    /// kvs-server --store, compared with tikv-client
    #[cfg(feature = "tikv")]
    SharedStore,
    /// The prover, compared with snarkjs and ark-groth16
    #[cfg(feature = "zk")]
    Zk,
    /// Time and memory of the provers, from 2^14 to 2^21 constraints
    #[cfg(feature = "zk")]
    ZkScaling,
    /// A mixer's user on anvil, with a large pool and an empty one
    #[cfg(feature = "zk")]
    Wallet,
}

/// Creates the data directory. Returns an error if the results would mean nothing, for example
/// because the directory is in memory.
fn prepare(arguments: &Arguments) -> Result<Bench> {
    let quick = arguments.quick;
    // Some comparisons may run in a debug build, because they measure only
    // other programs.
    let measures_itself = arguments.targets.iter().any(|target| match target {
        Target::Server | Target::Scripts | Target::LargeData => false,
        #[cfg(feature = "zk")]
        Target::Wallet => false,
        _ => true,
    });
    if cfg!(debug_assertions) && measures_itself && !quick {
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

    let (runs, trials) = if quick { (1, 2) } else { (5, 100) };
    Ok(Bench {
        scale: if quick { Scale::QUICK } else { Scale::FULL },
        quick,
        runs: arguments.runs.map_or(runs, |runs| runs as usize),
        trials: arguments.trials.map_or(trials, |trials| trials as usize),
        #[cfg(feature = "zk")]
        program: arguments.program.clone(),
        dir,
    })
}

/// Runs the comparisons of all targets, and prints their results.
fn run(arguments: &Arguments) -> Result<()> {
    let bench = &prepare(arguments)?;
    let mut results = Results::new(arguments.json.clone());
    let mut compare = |name, measure: &dyn Fn(&Bench, &mut Section) -> Result<()>| {
        eprintln!("bench: measuring {name}");
        let mut section = bench.section();
        measure(bench, &mut section)?;
        results.add(name, section)
    };

    for target in &arguments.targets {
        match target {
            Target::Engine => compare("engine", &engine::section)?,
            Target::Open => compare("open", &open::section)?,
            Target::Server => compare("server", &server::commands)?,
            Target::Scripts => compare("scripts", &server::scripts)?,
            Target::LargeData => compare("large-data", &server::large_data)?,
            Target::Raft => {
                compare("raft", &raft::load)?;
                compare("raft failover", &raft::fail_over)?;
            }
            #[cfg(feature = "tikv")]
            Target::Txn => compare("txn", &txn::section)?,
            #[cfg(feature = "tikv")]
            Target::SharedStore => compare("shared-store", &shared_store::section)?,
            #[cfg(feature = "zk")]
            Target::Zk => compare("zk", &zk::section)?,
            #[cfg(feature = "zk")]
            Target::ZkScaling => compare("zk-scaling", &|bench, section| {
                zk::scaling::section(bench, &arguments.scaling, section)
            })?,
            #[cfg(feature = "zk")]
            Target::Wallet => compare("wallet", &|bench, section| {
                wallet::section(bench, &arguments.wallet, section)
            })?,
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    // A measurement starts this program again with the verb of its job.
    let arguments: Vec<_> = std::env::args().collect();
    let outcome = match &arguments[..] {
        [_, verb, order] if verb == EngineJob::VERB => job::run_child::<EngineJob>(order),
        [_, verb, order] if verb == OpenJob::VERB => job::run_child::<OpenJob>(order),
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
