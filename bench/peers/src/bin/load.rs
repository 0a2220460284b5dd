//! A load generator for measurements. It uses the published TiKV client for raw keys and
//! transactions. It can also send Redis commands. `cargo run --release -p bench -- txn` starts this
//! program for each measurement.
//!
//! The program prints the result as one line of JSON.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};
use resp::Reply;
use test_support::{DEADLINE, Resp};
use tikv_client::transaction::HeartbeatOption;
use tikv_client::{
    CheckLevel, Config, RawClient, Timestamp, TransactionClient, TransactionOptions,
};
use tokio::sync::Barrier;
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Number of reads that use the same timestamp, before a new one is requested.
const GETS_PER_TIMESTAMP: usize = 64;
/// Number of keys in one transaction or raw request while the store is filled.
const FILL_BATCH: usize = 500;
/// Maximum time to wait until all commits in the background have ended.
const BACKGROUND: Duration = Duration::from_secs(10);

#[derive(Parser)]
struct Arguments {
    #[arg(value_enum)]
    work: Work,
    /// Addresses of the nodes' placement drivers
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    /// Address of a Redis server; `fill`, `begin-and-get`, `write` and `increment` then send MSET,
    /// GET, SET and INCR to it
    #[arg(long)]
    redis: Option<SocketAddr>,
    /// Number of tasks; each runs one operation at a time
    #[arg(long, default_value_t = 64)]
    clients: usize,
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Seconds before the measurement begins
    #[arg(long, default_value_t = 1.0)]
    warm_up: f64,
    /// Number of keys to choose from
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// Number of keys per transaction or raw request
    #[arg(long, default_value_t = 1)]
    size: usize,
    #[arg(long, value_enum, default_value_t = Commit::TwoPhase)]
    commit: Commit,
    /// Use pessimistic transactions, which lock keys before they write
    #[arg(long)]
    pessimistic: bool,
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Work {
    /// Write every key once as a raw key, and once in a transaction
    Fill,
    RawGet,
    RawPut,
    /// Read one key at a timestamp that was acquired before
    Get,
    /// Read one key in a transaction of its own, with a new timestamp for each
    BeginAndGet,
    /// Run transactions that write
    Write,
    /// Run transactions that add 1 to a counter
    Increment,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Commit {
    TwoPhase,
    Async,
    OnePhase,
}

/// For each operation, its end and its duration. The duration is `None` if the operation ended in a
/// conflict.
type Done = Vec<(Instant, Option<Duration>)>;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arc::new(Arguments::parse());
    match arguments.work {
        Work::Fill => fill(&arguments).await.map(|()| println!("{{}}")),
        _ => measure(arguments).await,
    }
}

fn config() -> Config {
    Config::default().with_default_keyspace()
}

async fn raw(arguments: &Arguments) -> Result<RawClient> {
    Ok(RawClient::new_with_config(arguments.endpoints.clone(), config()).await?)
}

async fn transactions(arguments: &Arguments) -> Result<TransactionClient> {
    Ok(TransactionClient::new_with_config(arguments.endpoints.clone(), config()).await?)
}

async fn redis(arguments: &Arguments) -> Result<Option<Resp>> {
    Ok(match arguments.redis {
        Some(addr) => Some(Resp::connect(addr, DEADLINE).await?),
        None => None,
    })
}

/// Sends a Redis command. Fails if the reply is an error or null.
async fn call(redis: &mut Resp, command: &str, arguments: &[Vec<u8>]) -> Result<()> {
    let mut request = vec![command.as_bytes()];
    request.extend(arguments.iter().map(Vec::as_slice));
    match redis.call(&request).await? {
        reply @ (Reply::Error(_) | Reply::Null) => {
            Err(format!("unexpected reply to {command}: {reply:?}").into())
        }
        _ => Ok(()),
    }
}

fn key(number: usize) -> Vec<u8> {
    format!("load-{number:010}").into_bytes()
}

async fn fill(arguments: &Arguments) -> Result<()> {
    let (raw, transactions) = (raw(arguments).await?, transactions(arguments).await?);
    let mut redis = redis(arguments).await?;
    let numbers: Vec<usize> = (0..arguments.keys).collect();
    for numbers in numbers.chunks(FILL_BATCH) {
        let value = || vec![b'x'; arguments.value_bytes];
        if let Some(redis) = &mut redis {
            let pairs = numbers.iter().flat_map(|&number| [key(number), value()]);
            call(redis, "MSET", &pairs.collect::<Vec<_>>()).await?;
            continue;
        }
        let pairs = numbers.iter().map(|&number| (key(number), value()));
        raw.batch_put(pairs).await?;
        let mut transaction = transactions.begin_optimistic().await?;
        for &number in numbers {
            transaction.put(key(number), value()).await?;
        }
        transaction.commit().await?;
    }
    Ok(())
}

/// One task of the load generator. All tasks share one TiKV client, like the threads of an
/// application.
struct Worker {
    arguments: Arc<Arguments>,
    raw: RawClient,
    transactions: Arc<TransactionClient>,
    rng: SmallRng,
    acquired: Option<(Timestamp, usize)>,
}

async fn measure(arguments: Arc<Arguments>) -> Result<()> {
    let raw = raw(&arguments).await?;
    let transactions = Arc::new(transactions(&arguments).await?);
    let clients = arguments.clients;
    let ready = Arc::new(Barrier::new(clients + 1));
    let stop = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for client in 0..clients {
        let mut worker = Worker {
            arguments: Arc::clone(&arguments),
            raw: raw.clone(),
            transactions: Arc::clone(&transactions),
            rng: SmallRng::seed_from_u64(arguments.seed << 32 | client as u64),
            acquired: None,
        };
        let (ready, stop) = (Arc::clone(&ready), Arc::clone(&stop));
        let mut redis = redis(&arguments).await?;
        tasks.spawn(async move {
            ready.wait().await;
            let mut done = Done::new();
            while !stop.load(Ordering::Relaxed) {
                let began = Instant::now();
                let is_done = match &mut redis {
                    Some(redis) => worker.send(redis).await.map(|()| true)?,
                    None => worker.once().await?,
                };
                let ended = Instant::now();
                done.push((ended, is_done.then(|| ended - began)));
            }
            Result::Ok(done)
        });
    }
    ready.wait().await;
    tokio::time::sleep(Duration::from_secs_f64(arguments.warm_up)).await;
    let from = Instant::now();
    tokio::time::sleep(Duration::from_secs_f64(arguments.seconds)).await;
    stop.store(true, Ordering::Relaxed);
    let to = Instant::now();
    let mut all = Done::new();
    while let Some(done) = tasks.join_next().await {
        let done = done??.into_iter();
        all.extend(done.filter(|(at, _)| (from..=to).contains(at)));
    }
    drop((raw, transactions));
    if matches!(arguments.work, Work::Write | Work::Increment) {
        // Wait for commits in the background. If the process ended before, their locks would
        // disturb the next measurement.
        background_ends().await?;
    }
    report(all, to - from)
}

/// Waits until the runtime has no tasks left, and thus all commits in the background have ended.
async fn background_ends() -> Result<()> {
    let began = Instant::now();
    let metrics = tokio::runtime::Handle::current().metrics();
    while metrics.num_alive_tasks() > 0 {
        if began.elapsed() > BACKGROUND {
            return Err("commits in the background take too long".into());
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

/// Prints the operations per second, the share of conflicts, and percentiles of the latency in
/// seconds.
fn report(all: Done, lasted: Duration) -> Result<()> {
    let tried = all.len();
    let mut latencies: Vec<_> = all.into_iter().filter_map(|(_, took)| took).collect();
    latencies.sort_unstable();
    let at = |share: f64| {
        let rank = (latencies.len() as f64 * share).ceil() as usize;
        let latency = latencies.get(rank.saturating_sub(1));
        latency
            .ok_or("no operation succeeded")
            .map(Duration::as_secs_f64)
    };
    let figures = serde_json::json!({
        "per_s": latencies.len() as f64 / lasted.as_secs_f64(),
        "conflicts": (tried - latencies.len()) as f64 / tried as f64,
        "p50_s": at(0.5)?,
        "p99_s": at(0.99)?,
    });
    println!("{figures}");
    Ok(())
}

impl Worker {
    /// Runs one operation. Returns false if the operation ended in a conflict.
    async fn once(&mut self) -> Result<bool> {
        match self.arguments.work {
            Work::RawGet => {
                let key = self.key();
                found(self.raw.get(key).await?.as_ref())
            }
            Work::RawPut => self.raw_put().await,
            Work::Get => self.get().await,
            Work::BeginAndGet => {
                let mut transaction = self.transactions.begin_with_options(reading()).await?;
                found(transaction.get(self.key()).await?.as_ref())
            }
            Work::Write | Work::Increment => self.write().await,
            Work::Fill => Err("`fill` is not measured".into()),
        }
    }

    /// Runs one operation as a Redis command.
    async fn send(&mut self, redis: &mut Resp) -> Result<()> {
        match self.arguments.work {
            Work::BeginAndGet => call(redis, "GET", &[self.key()]).await,
            Work::Write => call(redis, "SET", &<[_; 2]>::from(self.pairs().swap_remove(0))).await,
            Work::Increment => call(redis, "INCR", &[counter(self.key())]).await,
            _ => Err("this operation has no Redis command: leave out --redis".into()),
        }
    }

    fn key(&mut self) -> Vec<u8> {
        key(self.rng.random_range(0..self.arguments.keys))
    }

    fn pairs(&mut self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let numbers =
            rand::seq::index::sample(&mut self.rng, self.arguments.keys, self.arguments.size);
        let pair = |number| {
            let mut value = vec![0; self.arguments.value_bytes];
            self.rng.fill_bytes(&mut value);
            (key(number), value)
        };
        numbers.into_iter().map(pair).collect()
    }

    async fn raw_put(&mut self) -> Result<bool> {
        let mut pairs = self.pairs();
        match (pairs.len(), pairs.pop()) {
            (1, Some((key, value))) => self.raw.put(key, value).await?,
            (_, last) => self.raw.batch_put(pairs.into_iter().chain(last)).await?,
        }
        Ok(true)
    }

    async fn get(&mut self) -> Result<bool> {
        let (at, left) = match self.acquired.take() {
            Some((at, left)) if left > 0 => (at, left),
            _ => {
                let at = self.transactions.current_timestamp().await?;
                (at, GETS_PER_TIMESTAMP)
            }
        };
        self.acquired = Some((at.clone(), left - 1));
        // Use a new snapshot for each read, because a snapshot caches the values that it has read.
        let mut snapshot = self.transactions.snapshot(at, reading());
        found(snapshot.get(self.key()).await?.as_ref())
    }

    async fn write(&mut self) -> Result<bool> {
        let pairs = self.pairs();
        let options = if self.arguments.pessimistic {
            TransactionOptions::new_pessimistic()
        } else {
            TransactionOptions::new_optimistic()
        };
        let options = match self.arguments.commit {
            Commit::TwoPhase => options,
            Commit::Async => options.use_async_commit(),
            Commit::OnePhase => options.try_one_pc(),
        };
        // Disable the heartbeat. Otherwise its task would sleep for ten seconds after each
        // transaction.
        let options = options
            .heartbeat_option(HeartbeatOption::NoHeartbeat)
            .drop_check(CheckLevel::None);
        let mut transaction = self.transactions.begin_with_options(options).await?;
        let written = async {
            for (key, value) in pairs {
                if self.arguments.work == Work::Increment {
                    let key = counter(key);
                    let old = transaction.get(key.clone()).await?.unwrap_or_default();
                    let old = old.first_chunk().copied().map_or(0, u64::from_be_bytes);
                    transaction
                        .put(key, (old + 1).to_be_bytes().to_vec())
                        .await?;
                } else {
                    transaction.put(key, value).await?;
                }
            }
            transaction.commit().await
        };
        match written.await {
            Ok(_) => Ok(true),
            Err(error) if is_conflict(&error) => {
                transaction.rollback().await?;
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the key of the counter that lies next to `key`.
fn counter(mut key: Vec<u8>) -> Vec<u8> {
    key.extend(b"-count");
    key
}

fn reading() -> TransactionOptions {
    TransactionOptions::new_optimistic()
        .read_only()
        .drop_check(CheckLevel::None)
}

/// Returns whether the transaction failed because of a conflict with another transaction.
fn is_conflict(error: &tikv_client::Error) -> bool {
    use tikv_client::Error::{
        ExtractedErrors, KeyError, MultipleKeyErrors, PessimisticLockError, ResolveLockError,
    };
    match error {
        KeyError(error) => {
            error.conflict.is_some() || error.deadlock.is_some() || error.locked.is_some()
        }
        ExtractedErrors(errors) | MultipleKeyErrors(errors) => errors.iter().all(is_conflict),
        PessimisticLockError { inner, .. } => is_conflict(inner),
        ResolveLockError(_) => true,
        _ => false,
    }
}

fn found(value: Option<&Vec<u8>>) -> Result<bool> {
    match value {
        Some(_) => Ok(true),
        None => Err("a key has no value: run `fill` first".into()),
    }
}
