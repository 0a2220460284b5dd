//! Transfers money between accounts in a TiKV-compatible cluster until its standard input is
//! closed. `cargo run --release -p cluster-tests --bin faults -- --load transactions` runs this
//! program.
//!
//! Each second it prints the number of transactions by outcome as a line of JSON. The last line
//! also contains the result of the consistency check. If the check finds an anomaly, the program
//! writes the history of all transactions to the file given by `--history`.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tikv_client::{Config, TransactionClient};
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;

#[path = "support/bank.rs"]
mod bank;

use bank::Bank;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Maximum time until the cluster serves requests, both at the beginning and at the end.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time without a reply after which a client gives up a transaction.
const GIVING_UP: Duration = Duration::from_secs(20);
/// Pause after a failure, and between two reads of all accounts.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Parser)]
struct Arguments {
    /// Addresses of the nodes' placement drivers
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    /// Number of tasks that transfer money
    #[arg(long, default_value_t = 16)]
    clients: u64,
    #[arg(long, default_value_t = 20)]
    accounts: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// File for the history of all transactions, as JSON lines; written only if the history is
    /// inconsistent
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
}

#[tokio::main]
async fn main() {
    if let Err(error) = run(Arguments::parse()).await {
        eprintln!("bank: {error}");
        // Exit at once. Returning from `main` would wait until the standard input is closed.
        std::process::exit(1);
    }
}

async fn run(arguments: Arguments) -> Result<()> {
    let bank = Arc::new(open(&arguments).await?);
    let found = watch(&arguments, &bank).await;
    if let (Err(_), Some(path)) = (&found, &arguments.history) {
        match bank.write_history(path) {
            Ok(()) => eprintln!(
                "bank: the history of all transactions was written to {}",
                path.display()
            ),
            Err(error) => eprintln!("bank: cannot write {}: {error}", path.display()),
        }
    }
    found
}

/// Runs the clients until the standard input is closed, and then checks the history of all
/// transactions.
async fn watch(arguments: &Arguments, bank: &Arc<Bank>) -> Result<()> {
    let over = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for client in 0..arguments.clients {
        let bank = Arc::clone(bank);
        let over = Arc::clone(&over);
        let mut rng = SmallRng::seed_from_u64(arguments.seed << 32 | client);
        tasks.spawn(async move {
            while !over.load(Ordering::Relaxed) {
                let done = tokio::time::timeout(GIVING_UP, bank.transfer(&mut rng)).await;
                if done != Ok(true) {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        });
    }
    for backwards in [false, true] {
        let bank = Arc::clone(bank);
        let over = Arc::clone(&over);
        tasks.spawn(async move {
            while !over.load(Ordering::Relaxed) {
                let _ = tokio::time::timeout(GIVING_UP, bank.look(backwards)).await;
                tokio::time::sleep(PAUSE).await;
            }
        });
    }
    let mut input = tokio::io::stdin();
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    let mut byte = [0];
    loop {
        tokio::select! {
            _ = ticks.tick() => println!("{}", counts(bank)),
            // A client ends early only if it has found an error.
            Some(ended) = tasks.join_next() => ended?,
            read = input.read(&mut byte) => if read? == 0 {
                break;
            },
        }
    }
    over.store(true, Ordering::Relaxed);
    while let Some(ended) = tasks.join_next().await {
        ended?;
    }
    let began = Instant::now();
    while let Err(error) = bank.look(false).await {
        if began.elapsed() > TIMEOUT {
            return Err(format!("the accounts cannot be read after all faults: {error}").into());
        }
        tokio::time::sleep(PAUSE).await;
    }
    let checked = tokio::task::spawn_blocking({
        let bank = Arc::clone(bank);
        move || bank.check()
    });
    let checked = checked.await??;
    let mut figures = counts(bank);
    figures["committed"] = checked.committed.into();
    figures["told_by_others"] = checked.told_by_others.into();
    figures["dependencies"] = checked.dependencies.into();
    println!("{figures}");
    Ok(())
}

async fn open(arguments: &Arguments) -> Result<Bank> {
    let began = Instant::now();
    loop {
        let config = Config::default().with_default_keyspace();
        let client = TransactionClient::new_with_config(arguments.endpoints.clone(), config).await;
        let bank = match client {
            Ok(client) => Bank::open(client, arguments.accounts).await,
            Err(error) => Err(error),
        };
        match bank {
            Ok(bank) => return Ok(bank),
            Err(error) if began.elapsed() > TIMEOUT => return Err(error.into()),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

fn counts(bank: &Bank) -> serde_json::Value {
    let counts = &bank.counts;
    serde_json::json!({
        "transfers": counts.transfers.load(Ordering::Relaxed),
        "looks": counts.looks.load(Ordering::Relaxed),
        "aborted": counts.aborted.load(Ordering::Relaxed),
        "unknown": counts.unknown.load(Ordering::Relaxed),
        "false_commits": counts.false_commits.load(Ordering::Relaxed),
    })
}
