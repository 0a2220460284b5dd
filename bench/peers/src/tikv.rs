//! The operations of TiKV's published client, for the load generator.

use std::time::{Duration, Instant};

use tikv_client::transaction::HeartbeatOption;
use tikv_client::{
    CheckLevel, Config, RawClient, Transaction, TransactionClient, TransactionOptions,
};
use tokio::runtime::Runtime;

use crate::error::{Result, wrong};
use crate::job::Figures;
use crate::load::{Client, Load, Pair};
use crate::raft::Cluster;
use crate::settings::Bench;

/// Number of concurrent clients.
pub(crate) const CLIENTS: usize = 64;
/// Maximum time to wait until all commits in the background have ended.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);

/// The operation that all clients repeat.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Operation {
    RawPut,
    /// A read in a transaction of its own, with a new timestamp.
    BeginAndGet,
    /// A transaction that writes, with two-phase commit.
    TwoPhase,
    /// The same with asynchronous commit.
    Async,
    /// The same with one-phase commit.
    OnePhase,
    /// A transaction that locks its keys before it writes, with two-phase commit.
    Pessimistic,
    /// A transaction that adds 1 to a counter, with one-phase commit.
    Increment,
}

/// Returns the load of the run number `run`, with one key per operation.
pub(crate) fn load(bench: &Bench, run: usize) -> Load {
    Load {
        keys: if bench.quick { 1000 } else { 100_000 },
        keys_per_operation: 1,
        duration: Duration::from_secs_f64(if bench.quick { 0.3 } else { 2.0 }),
        seed: run as u64,
    }
}

/// Writes every key of `load` once as a raw key, and once in a transaction.
pub(crate) fn fill(cluster: &Cluster, load: Load) -> Result<()> {
    Runtime::new()?.block_on(async {
        for operation in [Operation::RawPut, Operation::TwoPhase] {
            let writer = TikvClient::connect(cluster, operation).await?;
            load.fill(vec![writer]).await?;
        }
        wait_for_background_commits().await
    })
}

/// Measures `operation` with a new runtime and new connections.
pub(crate) fn measure(
    cluster: &Cluster,
    name: &str,
    operation: Operation,
    load: Load,
) -> Result<Figures> {
    Runtime::new()?.block_on(async {
        let client = TikvClient::connect(cluster, operation).await?;
        let figures = load.measure(name, vec![client; CLIENTS]).await?;

        // The locks of unfinished commits would disturb the next measurement.
        wait_for_background_commits().await?;
        Ok(figures)
    })
}

/// Returns the key of the counter that lies next to `key`.
pub(crate) fn counter(mut key: Vec<u8>) -> Vec<u8> {
    key.extend(b"-count");
    key
}

/// A client. Its clones share the connections, like the threads of an application.
#[derive(Clone)]
struct TikvClient {
    operation: Operation,
    raw: RawClient,
    transactions: TransactionClient,
}

impl Client for TikvClient {
    async fn execute(&mut self, mut pairs: Vec<Pair>) -> Result<bool> {
        match self.operation {
            Operation::BeginAndGet => self.read(pairs).await?,
            Operation::RawPut if pairs.len() == 1 => {
                let (key, value) = pairs.remove(0);
                self.raw.put(key, value).await?;
            }
            Operation::RawPut => self.raw.batch_put(pairs).await?,
            _ => return self.run_transaction(pairs).await,
        }
        Ok(true)
    }
}

impl TikvClient {
    async fn connect(cluster: &Cluster, operation: Operation) -> Result<Self> {
        let config = Config::default().with_default_keyspace();
        Ok(Self {
            operation,
            raw: RawClient::new_with_config(cluster.peer_addrs(), config.clone()).await?,
            transactions: TransactionClient::new_with_config(cluster.peer_addrs(), config).await?,
        })
    }

    /// Reads the keys of `pairs` at a new timestamp.
    async fn read(&self, pairs: Vec<Pair>) -> Result<()> {
        let timestamp = self.transactions.current_timestamp().await?;
        let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
        let mut snapshot = self.transactions.snapshot(timestamp, options);

        for (key, _) in pairs {
            let value = snapshot.get(key).await?;
            value.ok_or_else(|| wrong("a key is missing"))?;
        }
        Ok(())
    }

    /// Writes `pairs` in a transaction. Returns false after a conflict.
    async fn run_transaction(&self, pairs: Vec<Pair>) -> Result<bool> {
        let optimistic = TransactionOptions::new_optimistic();
        let options = match self.operation {
            Operation::Pessimistic => TransactionOptions::new_pessimistic(),
            Operation::Async => optimistic.use_async_commit(),
            Operation::OnePhase | Operation::Increment => optimistic.try_one_pc(),
            _ => optimistic,
        };
        // The task of a heartbeat would sleep for ten seconds after each transaction.
        let options = options
            .heartbeat_option(HeartbeatOption::NoHeartbeat)
            .drop_check(CheckLevel::None);

        let mut transaction = self.transactions.begin_with_options(options).await?;
        match self.write_and_commit(&mut transaction, pairs).await {
            Ok(()) => Ok(true),
            Err(error) if is_conflict(&error) => {
                transaction.rollback().await?;
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn write_and_commit(
        &self,
        transaction: &mut Transaction,
        pairs: Vec<Pair>,
    ) -> tikv_client::Result<()> {
        for (key, value) in pairs {
            if self.operation == Operation::Increment {
                let key = counter(key);
                let old = transaction.get(key.clone()).await?.unwrap_or_default();
                let new = old.first_chunk().copied().map_or(0, u64::from_be_bytes) + 1;
                transaction.put(key, new.to_be_bytes().to_vec()).await?;
            } else {
                transaction.put(key, value).await?;
            }
        }
        transaction.commit().await.map(drop)
    }
}

/// Waits until the runtime has no tasks left, and thus all commits in the background have ended.
async fn wait_for_background_commits() -> Result<()> {
    let began = Instant::now();
    let metrics = tokio::runtime::Handle::current().metrics();
    while metrics.num_alive_tasks() > 0 {
        if began.elapsed() > BACKGROUND_TIMEOUT {
            return Err("commits in the background take too long".into());
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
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
