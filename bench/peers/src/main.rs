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
mod job;
mod machine;
mod open;
mod raft;
mod report;
mod server;
mod shared_store;
mod stores;
mod txn;
#[cfg(feature = "zk")]
mod wallet;
mod writers;
#[cfg(feature = "zk")]
mod zk;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use test_support::root;

use job::{Figures, Job, Order};
use machine::Machine;
use report::{Results, Section};

/// The error of a measurement, with a message for the user.
pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// The result of a measurement.
pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Returns a function that adds the attempted action to an error, for `map_err`.
pub(crate) fn doing<E: Display>(action: impl Display) -> impl FnOnce(E) -> Error {
    move |error| format!("cannot {action}: {error}").into()
}

/// Returns the error for a measurement with a wrong result.
pub(crate) fn wrong(result: impl Display) -> Error {
    format!("{result}: the result is wrong, so the measurement does not count").into()
}

const EXAMPLES: &str = "\
Examples:
  cargo run --release -p bench -- server --runs 3
  cargo run --release -p bench -- raft txn --json FILE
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
    /// Many threads that write durably
    Writers,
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
    Txn,
    /// kvs-server --store, compared with tikv-client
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

/// A function that runs one comparison, and adds the results to the section.
type Measure = fn(&Bench, &mut Section) -> Result<()>;

impl Target {
    /// Returns the names of the target's comparisons, with their functions.
    fn comparisons(self) -> &'static [(&'static str, Measure)] {
        match self {
            Self::Engine => &[("engine", engine::section)],
            Self::Writers => &[("writers", writers::section)],
            Self::Open => &[("open", open::section)],
            Self::Server => &[("server", server::commands)],
            Self::Scripts => &[("scripts", server::scripts)],
            Self::LargeData => &[("large-data", server::large_data)],
            Self::Raft => &[("raft", raft::load), ("raft failover", raft::fail_over)],
            Self::Txn => &[("txn", txn::section)],
            Self::SharedStore => &[("shared-store", shared_store::section)],
            #[cfg(feature = "zk")]
            Self::Zk => &[("zk", zk::section)],
            #[cfg(feature = "zk")]
            Self::ZkScaling => &[("zk-scaling", zk::scaling::section)],
            #[cfg(feature = "zk")]
            Self::Wallet => &[("wallet", wallet::section)],
        }
    }
}

/// The sizes of the measurements.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Scale {
    /// Number of pairs with keys of 24 bytes and values of 100 bytes.
    pub(crate) pairs: usize,
    /// Number of pairs per batch.
    pub(crate) batch: usize,
    /// Number of pairs with keys and values of up to 100,000 bytes.
    pub(crate) large_pairs: usize,
    /// Duration of the writes from many threads, in seconds.
    pub(crate) seconds: f64,
    /// Maximum size of a log segment in bytes, in measurements of compaction. Small segments are
    /// compacted even in a short run.
    pub(crate) segment_bytes: u64,
    /// Number of appends to a plain file, each with a sync.
    pub(crate) syncs: usize,
    /// Number of times that every value is overwritten.
    pub(crate) rounds: usize,
    /// Number of requests to a server without pipelining.
    pub(crate) requests: usize,
    /// Number of requests to a server with pipelining.
    pub(crate) pipelined_requests: usize,
}

impl Scale {
    const FULL: Self = Self {
        pairs: 1_000_000,
        batch: 1000,
        large_pairs: 1000,
        seconds: 10.0,
        segment_bytes: 64 << 20,
        syncs: 2000,
        rounds: 5,
        requests: 100_000,
        pipelined_requests: 1_000_000,
    };

    const QUICK: Self = Self {
        pairs: 20_000,
        batch: 1000,
        large_pairs: 50,
        seconds: 0.5,
        segment_bytes: 1 << 20,
        syncs: 50,
        rounds: 2,
        requests: 5_000,
        pipelined_requests: 20_000,
    };
}

/// The settings of all measurements.
#[derive(Debug)]
pub(crate) struct Bench {
    pub(crate) scale: Scale,
    pub(crate) quick: bool,
    pub(crate) runs: usize,
    /// Number of times that a leader is killed.
    pub(crate) trials: usize,
    #[cfg(feature = "zk")]
    pub(crate) wallet: wallet::Options,
    #[cfg(feature = "zk")]
    pub(crate) scaling: zk::scaling::ScalingOptions,
    #[cfg(feature = "zk")]
    program: Option<PathBuf>,
    dir: PathBuf,
}

impl Bench {
    /// Creates the data directory. Returns an error if the results would mean nothing, for example
    /// because the directory is in memory.
    fn new(arguments: &Arguments) -> Result<Self> {
        let quick = arguments.quick;
        // Some comparisons may run in a debug build, because they measure only
        // other programs.
        let measures_itself = arguments.targets.iter().any(|target| match target {
            Target::Server
            | Target::Scripts
            | Target::LargeData
            | Target::Txn
            | Target::SharedStore => false,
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
        std::fs::create_dir_all(&dir).map_err(doing("create the data directory"))?;
        let dir = dir
            .canonicalize()
            .map_err(doing("find the directory of the data"))?;
        if Machine::read(&dir).file_system == "tmpfs" {
            let dir = dir.display();
            return Err(format!("{dir} is in memory (tmpfs), where a sync costs nothing: pass --dir with a directory on a disk").into());
        }
        let (runs, trials) = if quick { (1, 2) } else { (5, 100) };
        Ok(Self {
            scale: if quick { Scale::QUICK } else { Scale::FULL },
            quick,
            runs: arguments.runs.map_or(runs, |runs| runs as usize),
            trials: arguments.trials.map_or(trials, |trials| trials as usize),
            #[cfg(feature = "zk")]
            wallet: arguments.wallet.clone(),
            #[cfg(feature = "zk")]
            scaling: arguments.scaling.clone(),
            #[cfg(feature = "zk")]
            program: arguments.program.clone(),
            dir,
        })
    }

    /// Returns the path of the `zk-prove` to measure, and builds it if the user named none.
    #[cfg(feature = "zk")]
    pub(crate) fn zk_prove(&self) -> Result<PathBuf> {
        Ok(match &self.program {
            Some(program) => std::path::absolute(program)?,
            None => test_support::build("zk-prove")?,
        })
    }

    /// Returns a new section for the results of a comparison.
    pub(crate) fn section(&self) -> Section {
        Section {
            machine: Machine::read(&self.dir),
            quick: self.quick,
            runs: self.runs,
            scale: self.scale,
            ..Section::default()
        }
    }

    /// Creates an empty directory on the measured disk.
    pub(crate) fn temporary(&self) -> Result<TempDir> {
        tempfile::Builder::new()
            .prefix("bench-")
            .tempdir_in(&self.dir)
            .map_err(doing("create a directory for the data"))
    }

    /// Returns the [`Order`] that describes `job` in the directory `dir`. Each `run` has its own
    /// seed for the data.
    pub(crate) fn order(&self, run: usize, job: Job, dir: &Path) -> Order {
        Order {
            job,
            scale: self.scale,
            dir: dir.to_owned(),
            seed: run as u64 + 1,
        }
    }

    /// Runs `job` in a new process, with a new directory.
    pub(crate) fn child(&self, run: usize, job: Job) -> Result<Figures> {
        let dir = self.temporary()?;
        eprintln!("bench: run {}: {job:?}", run + 1);
        job::measure(&self.order(run, job, dir.path()))
    }
}

/// Returns `sides` in another order for each run, so that none is always measured first.
pub(crate) fn in_turn<T: Clone>(run: usize, sides: &[T]) -> Vec<T> {
    let mut sides = sides.to_vec();
    let first = run % sides.len().max(1);
    sides.rotate_left(first);
    sides
}

fn run(arguments: &Arguments) -> Result<()> {
    let bench = Bench::new(arguments)?;
    let mut results = Results::new(arguments.json.clone());
    for target in &arguments.targets {
        for (name, measure) in target.comparisons() {
            eprintln!("bench: measuring {name}");
            let mut section = bench.section();
            measure(&bench, &mut section)?;
            results.add(name, section)?;
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    // A measurement starts this program again with the argument `child`.
    let arguments: Vec<_> = std::env::args().collect();
    let outcome = match &arguments[..] {
        [_, verb, order] if verb == job::CHILD => job::run_child(order),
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
