//! Finds performance cliffs: runs the scenarios of `costs.txt` on `kvs-server` and on Valkey, and
//! lists the ratios of their CPU times, worst first.
//!
//! Each row starts new servers, which fsync every second, and is the median of five rounds. A write
//! gets fresh copies of its keys in each round. Only the time until the last reply counts, which
//! leaves out most compaction, and the background removal of a deleted collection. A command that
//! uses up a large key, such as `RENAME`, runs only twice in a round, so the network accounts for
//! much of its time.
//!
//! With `--train`, the same scenarios are a part of the release build's [training load](train).

mod server;
mod train;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use resp::Reply;
use test_support::costs::{Case, Key, Order, Scenarios, expand};

use server::{Pipeline, Server};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Maximum number of repetitions in a pipeline.
const DEPTH: usize = 500;
/// Maximum number of elements that a pipeline processes, or that are copied for it.
const ROUND_ELEMENTS: usize = 10_000;
/// A write is repeated on a key once for this many of its elements, so that the size stays similar.
const ELEMENTS_PER_WRITE: usize = 20;
/// The argument that stands for a key which does not exist yet.
const NEW_KEY: &str = "new";

/// Compares the CPU time of every data command and Lua library with Valkey.
///
/// Needs Linux, and valkey-server in PATH.
#[derive(Parser)]
struct Options {
    /// Texts of which a command must contain one, such as ZADD or cjson [default: all commands]
    filters: Vec<String>,
    /// Path of kvs-server [default: a release build of this workspace]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Numbers of elements in a key, each at least 10
    #[arg(long, value_delimiter = ',', default_value = "100,10000", value_parser = clap::value_parser!(u32).range(10..))]
    sizes: Vec<u32>,
    /// Number of measurements of each row, of which the median counts
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Directory with kvs-server and kvs-node, on which to run the training load for
    /// profile-guided optimisation instead of measuring
    #[arg(long, value_name = "DIR", conflicts_with_all = ["filters", "server", "sizes", "rounds"])]
    train: Option<PathBuf>,
    /// Also train `--engine fjall` and `--store`, which need a build with all features
    #[arg(long, requires = "train")]
    all_features: bool,
}

/// A case at one size.
struct Workload<'a> {
    case: &'a Case,
    /// The keys that the case uses.
    keys: Vec<&'a Key>,
    /// Number of elements in each key.
    len: usize,
    /// Number of sets of keys in a round. A write gets fresh copies in each round.
    copies: usize,
    /// Number of repetitions on each set of keys.
    repetitions: usize,
}

/// The CPU time of one repetition of a workload on each server.
struct Row {
    label: String,
    ours: Duration,
    valkey: Duration,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let outcome = match &options.train {
        Some(programs) => train::run(programs, options.all_features),
        None => measure_all(&options).map(print_table),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn measure_all(options: &Options) -> Result<Vec<Row>> {
    let Scenarios { keys, mut cases } = Scenarios::read();
    if !options.filters.is_empty() {
        cases.retain(|case| {
            options
                .filters
                .iter()
                .any(|text| case.command.contains(text))
        });
    }
    if cases.is_empty() {
        return Err(format!(
            "no command in costs.txt contains one of {:?}",
            options.filters
        )
        .into());
    }

    let program = match &options.server {
        Some(path) => std::path::absolute(path)?,
        None => test_support::build("kvs-server")?,
    };

    let mut rows = Vec::new();
    for (done, case) in cases.iter().enumerate() {
        if std::io::stderr().is_terminal() {
            eprint!("{done} of {} commands\r", cases.len());
        }
        for &len in &options.sizes {
            let row = Workload::new(case, &keys, len as usize).measure(&program, options.rounds);
            rows.push(row.map_err(|error| format!("{}: {error}", case.command))?);
        }
    }
    Ok(rows)
}

fn print_table(mut rows: Vec<Row>) {
    let ratio = |row: &Row| row.valkey.div_duration_f64(row.ours);
    rows.sort_by(|one, other| ratio(one).total_cmp(&ratio(other)));

    println!(" ratio kvs-server     Valkey    size  command");
    for row in &rows {
        println!(
            "{:6.3} {:>10.1?} {:>10.1?} {}",
            ratio(row),
            row.ours,
            row.valkey,
            row.label
        );
    }

    let log_sum: f64 = rows.iter().map(|row| ratio(row).ln()).sum();
    let mean = (log_sum / rows.len() as f64).exp();
    println!("\n{} rows, geometric mean {mean:.2}", rows.len());
    for bound in [0.1, 0.2, 0.3, 1.0] {
        println!(
            "below {bound}: {}",
            rows.partition_point(|row| ratio(row) < bound)
        );
    }
}

impl<'a> Workload<'a> {
    fn new(case: &'a Case, keys: &'a [Key], len: usize) -> Self {
        let templates = case.preparation.iter().chain([&case.command]);
        let args = Vec::from_iter(templates.flat_map(|template| expand(template, 2, 0).concat()));
        let keys = keys.iter().filter(|key| args.contains(&key.name)).collect();

        let whole_keys = (ROUND_ELEMENTS / len).clamp(1, DEPTH);
        let (copies, repetitions) = match (case.time, case.changes) {
            (Order::Linear, Order::Zero) => (1, whole_keys.max(2)),
            (_, Order::Zero) => (1, DEPTH),
            (Order::Constant, _) if !case.runs_once => {
                (whole_keys, (len / ELEMENTS_PER_WRITE).clamp(1, DEPTH))
            }
            _ => (whole_keys.max(2), 1),
        };
        Self {
            case,
            keys,
            len,
            copies,
            repetitions,
        }
    }

    /// Measures on new servers, so that no background work of an earlier row counts.
    fn measure(&self, program: &Path, rounds: u32) -> Result<Row> {
        let mut ours = Server::ours(program)?;
        let mut valkey = Server::valkey()?;

        // Both servers get our reply as `{reply}`: Valkey accepts our DUMP payloads.
        let creation = self.creation();
        valkey.run(&creation)?;
        let reply = ours.run(&creation)?;

        // The servers take turns, so that a change in the machine's speed affects both.
        let mut times = [Vec::new(), Vec::new()];
        for round in 0..rounds {
            let [copying, measured] = self.round(round, &reply);
            for (server, times) in [&mut ours, &mut valkey].into_iter().zip(&mut times) {
                server.run(&copying)?;
                times.push(server.measure(&measured)? / (self.copies * self.repetitions) as u32);
            }
        }

        let [ours, valkey] = times.map(|mut times| {
            times.sort_unstable();
            times[times.len() / 2]
        });
        let preparation = self.case.preparation.as_deref().unwrap_or_default();
        let command = self
            .case
            .command
            .replace("{reply}", &format!("({preparation})"));
        let label = format!("{:7}  {command}", self.len);
        Ok(Row {
            label,
            ours,
            valkey,
        })
    }

    /// Returns the commands that create the keys and prepare the case.
    fn creation(&self) -> Pipeline {
        let mut pipeline = Pipeline::default();
        let creations = self.keys.iter().map(|key| &key.creation);
        for template in creations.chain(&self.case.preparation) {
            for args in expand(template, self.len, 0) {
                pipeline.push(&args);
            }
        }
        pipeline
    }

    /// Returns the commands that copy the keys for a round, and the measured ones.
    fn round(&self, round: u32, reply: &Reply) -> [Pipeline; 2] {
        let is_write = self.case.changes != Order::Zero;
        let is_key = |arg: &str| arg == NEW_KEY || self.keys.iter().any(|key| key.name == arg);
        let name_of_copy = |key: &str, copy: usize| format!("{key}:{round}:{copy}");

        let mut copying = Pipeline::default();
        for key in self.keys.iter().filter(|_| is_write) {
            for copy in 0..self.copies {
                copying.push(&["COPY", &key.name, &name_of_copy(&key.name, copy)]);
            }
        }

        let mut measured = Pipeline::default();
        for repetition in 0..self.repetitions {
            let commands = expand(&self.case.command, self.len, repetition);
            for copy in 0..self.copies {
                let resolve = |arg: &String| match reply {
                    Reply::Bulk(bytes) if arg == "{reply}" => bytes.to_vec(),
                    _ if is_write && is_key(arg) => name_of_copy(arg, copy).into_bytes(),
                    _ => arg.clone().into_bytes(),
                };
                for args in &commands {
                    measured.push(&Vec::from_iter(args.iter().map(resolve)));
                }
            }
        }
        [copying, measured]
    }
}
