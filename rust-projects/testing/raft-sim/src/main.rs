//! Runs seeds of the Raft simulation, in parallel on all cores.
//!
//! After a violation, it shrinks the run, writes its trace as JSON, and prints the command that
//! reproduces it. A run of many seeds also fails if an event that must happen sometimes never did,
//! because that is a gap in its coverage.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use clap::Parser;
use raft_sim::{Counters, Fault, Options, RunReport};

/// A run with at least this many seeds must contain all events of [`raft_sim::Sometimes`].
const MANY_SEEDS: u64 = 500;
/// Number of failed runs that are shrunk and get a trace.
const EXPLAINED_FAILURES: usize = 3;

const EXAMPLES: &str = "\
Examples:
  cargo run --release --bin raft-sim -- --seeds 1000
  cargo run --release --bin raft-sim -- --start 366 --seeds 1     repeats one seed, event by event
  cargo run --release --bin raft-sim -- --without crash,members
  cargo run --release --bin raft-sim -- --rollbacks";

/// Deterministic simulation of Raft clusters: injects faults, and checks invariants and
/// linearizability.
#[derive(Parser)]
#[command(name = "raft-sim", after_help = EXAMPLES)]
struct Arguments {
    /// Number of seeds
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    start: u64,
    /// Number of events that servers process in each run before the faults stop
    #[arg(long, default_value_t = 10_000)]
    events: u64,
    /// Fault types to disable, separated by commas
    #[arg(long, value_delimiter = ',')]
    without: Vec<Fault>,
    /// Also restart servers from older copies of their disks, and count the lost writes
    #[arg(long)]
    rollbacks: bool,
    /// Directory for the trace of a violation
    #[arg(long, default_value = "target/sim")]
    traces: PathBuf,
}

#[derive(Default)]
struct Total {
    counters: Counters,
    seeds: u64,
    events: u64,
    served: u64,
    linearizable: u64,
    inconclusive: u64,
    failed: Vec<(Options, String)>,
}

impl Total {
    fn add(&mut self, options: Options, outcome: &RunReport) {
        self.counters.join(&outcome.counters);
        self.seeds += 1;
        self.events += outcome.events;
        self.served += outcome.served;
        self.linearizable += outcome.linearizable;
        self.inconclusive += outcome.inconclusive;
        if let Some(violation) = &outcome.violation {
            self.failed.push((options, violation.to_string()));
        }
    }
}

fn main() -> ExitCode {
    let findings = run(&Arguments::parse());
    for finding in &findings {
        eprintln!("{finding}");
    }
    if findings.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs all seeds, and returns a description of each failure.
fn run(arguments: &Arguments) -> Vec<String> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);

    // Do not print the message of a panic, because the results below contain it.
    std::panic::set_hook(Box::new(|_| {}));
    let started = Instant::now();
    let total = run_all(arguments, cores);
    let elapsed = started.elapsed();
    drop(std::panic::take_hook());
    print(&total, elapsed, cores);

    let mut findings = Vec::new();
    for (options, violation) in total.failed.iter().take(EXPLAINED_FAILURES) {
        findings.push(explain(options, violation, arguments));
    }
    for (options, violation) in total.failed.iter().skip(EXPLAINED_FAILURES) {
        findings.push(format!("{violation}\n  {options}"));
    }
    if arguments.seeds >= MANY_SEEDS && !arguments.rollbacks {
        let missing = total.counters.missing().into_iter();
        findings.extend(missing.map(|event| format!("never happened: {}", event.text())));
    }
    findings
}

fn run_all(arguments: &Arguments, cores: usize) -> Total {
    let without: BTreeSet<_> = arguments.without.iter().copied().collect();
    let next = AtomicU64::new(0);
    let total = Mutex::new(Total::default());

    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= arguments.seeds {
                        return;
                    }

                    let options = Options {
                        without: without.clone(),
                        rollbacks: arguments.rollbacks,
                        ..Options::new(arguments.start + seed, arguments.events)
                    };
                    let outcome = raft_sim::run(&options);
                    let mut total = total.lock().unwrap_or_else(PoisonError::into_inner);
                    total.add(options, &outcome);
                    progress(&total, arguments.seeds);
                }
            });
        }
    });
    total.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Prints the progress, but only to a terminal.
fn progress(total: &Total, seeds: u64) {
    let mut out = std::io::stderr();
    if out.is_terminal() {
        let failed = total.failed.len();
        // Ignore errors, because the progress is not important.
        let _ = write!(out, "\r{} of {seeds} seeds, {failed} failed", total.seeds);
        if total.seeds == seeds {
            let _ = writeln!(out);
        }
    }
}

fn print(total: &Total, elapsed: Duration, cores: usize) {
    let seconds = elapsed.as_secs_f64().max(1e-9);
    println!("{}", total.counters);
    println!(
        "{} seeds in {seconds:.1} s: {:.1} seeds per second; {} events: {:.0} per second and core",
        total.seeds,
        total.seeds as f64 / seconds,
        total.events,
        total.events as f64 / seconds / cores as f64,
    );
    println!(
        "{} requests served; {} histories linearizable, {} inconclusive; {} seeds failed",
        total.served,
        total.linearizable,
        total.inconclusive,
        total.failed.len()
    );
}

/// Looks for a shorter run with the same failure, and writes its trace. Returns the violation and
/// the command that reproduces it.
fn explain(options: &Options, violation: &str, arguments: &Arguments) -> String {
    let Some((smaller, outcome)) = raft_sim::shrink(options) else {
        return format!(
            "{violation}\n  {options}\n  does not fail again: the simulation is not deterministic"
        );
    };

    let path = arguments.traces.join(format!("seed-{}.json", smaller.seed));
    let written = std::fs::create_dir_all(&arguments.traces).and_then(|()| {
        let text = serde_json::to_string_pretty(&outcome.lines)?;
        std::fs::write(&path, text)
    });
    let trace = match written {
        Ok(()) => path.display().to_string(),
        Err(error) => format!("cannot write {}: {error}", path.display()),
    };

    let violation = outcome
        .violation
        .map_or_else(|| violation.to_owned(), |violation| violation.to_string());
    format!("{violation}\n  {smaller}\n  trace: {trace}")
}
