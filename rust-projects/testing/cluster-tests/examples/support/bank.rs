//! A test of transactions: transfers money between accounts, reads all accounts, and records the
//! reads and writes of each transaction. `history::snapshot` then checks snapshot isolation.
//!
//! The value of an account contains the balance, and the number of the transaction that wrote the
//! value. So all values are different.

mod unsent;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::SmallRng;
use simulation::history;
use simulation::history::snapshot::{Checked, Fate, Writer, check};
use tikv_client::transaction::HeartbeatOption;
use tikv_client::{
    CheckLevel, Error, Timestamp, TimestampExt, Transaction, TransactionClient, TransactionOptions,
};

/// Initial balance of each account.
const OPENING_BALANCE: u64 = 100;
/// Maximum time until an acknowledged commit can be read. The reader may have to wait until the
/// lock of an optimistic transaction expires, so this is longer than the lock's time to live.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts to read an acknowledged commit.
const PAUSE: Duration = Duration::from_millis(20);

/// The number of an account, and the transaction that wrote the value read there. `None` stands for
/// the initial value.
type Seen = (u64, Option<Writer>);

/// The accounts, the TiKV client, and the history of all transactions.
pub(crate) struct Bank {
    client: TransactionClient,
    accounts: u64,
    began: Instant,
    history: Mutex<Vec<history::snapshot::Transaction>>,
    pub(crate) counts: Counts,
}

/// Number of transactions, by outcome.
#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) transfers: AtomicU64,
    pub(crate) looks: AtomicU64,
    pub(crate) aborted: AtomicU64,
    pub(crate) unknown: AtomicU64,
    /// Transfers that the client reported as committed although it had not sent all requests, and
    /// that are missing in the cluster.
    pub(crate) false_commits: AtomicU64,
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

fn account(number: u64) -> Vec<u8> {
    format!("account {number:04}").into_bytes()
}

fn parse(value: &[u8]) -> Option<(u64, Writer)> {
    let (balance, writer) = std::str::from_utf8(value).ok()?.split_once(':')?;
    Some((balance.parse().ok()?, writer.parse().ok()?))
}

/// Returns random options for a transaction, and whether it uses two-phase commit. Only few
/// transactions are pessimistic, because a node that dies during a lock request can leave a lock
/// that blocks the key for 20 seconds. Heartbeats are disabled, because they would keep locks
/// forever if the client panics during a commit.
fn options(rng: &mut SmallRng) -> (TransactionOptions, bool) {
    let options = match rng.random_range(0..10) {
        0 => TransactionOptions::new_pessimistic(),
        _ => TransactionOptions::new_optimistic(),
    };
    let options = options
        .heartbeat_option(HeartbeatOption::NoHeartbeat)
        .drop_check(CheckLevel::None);
    match rng.random_range(0..3) {
        0 => (options, true),
        1 => (options.use_async_commit(), false),
        _ => (options.try_one_pc(), false),
    }
}

/// Returns whether the error means that the transaction has no effect and never will have one.
fn is_definite_refusal(error: &Error) -> bool {
    match error {
        Error::KeyError(error) => error.conflict.is_some() || error.deadlock.is_some(),
        Error::ExtractedErrors(errors) | Error::MultipleKeyErrors(errors) => {
            !errors.is_empty() && errors.iter().all(is_definite_refusal)
        }
        Error::PessimisticLockError { inner, .. } => is_definite_refusal(inner),
        _ => false,
    }
}

/// Rolls back a failed transaction to release its locks. Ignores errors.
async fn abort(mut transaction: Transaction) {
    let _ = transaction.rollback().await;
}

impl Bank {
    /// Creates the accounts in a single transaction.
    pub(crate) async fn open(client: TransactionClient, accounts: u64) -> Result<Self, Error> {
        unsent::listen();
        let bank = Self {
            client,
            accounts,
            began: Instant::now(),
            history: Mutex::default(),
            counts: Counts::default(),
        };

        let writer = bank.begin();
        let mut transaction = bank.client.begin_optimistic().await?;
        for number in 0..accounts {
            let value = format!("{OPENING_BALANCE}:{writer}");
            transaction.put(account(number), value).await?;
        }
        transaction.commit().await?;

        let writes = (0..accounts).map(|number| (number, None)).collect();
        bank.end(writer, Fate::Committed(bank.now()), Vec::new(), writes);
        Ok(bank)
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).expect("no run lasts 500 years")
    }

    fn history(&self) -> MutexGuard<'_, Vec<history::snapshot::Transaction>> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the start of a transaction. Its outcome is unknown until `end` is called.
    fn begin(&self) -> Writer {
        let called = self.now();
        let mut history = self.history();
        history.push(history::snapshot::Transaction {
            called,
            fate: Fate::Unknown,
            reads: Vec::new(),
            writes: Vec::new(),
        });
        history.len() - 1
    }

    fn end(&self, writer: Writer, fate: Fate, reads: Vec<Seen>, writes: Vec<Seen>) {
        let mut history = self.history();
        let transaction = &mut history[writer];
        transaction.fate = fate;
        transaction.reads = reads;
        transaction.writes = writes;
    }

    /// Transfers money between two accounts. Returns whether the transfer was committed.
    pub(crate) async fn transfer(&self, rng: &mut SmallRng) -> bool {
        let from = rng.random_range(0..self.accounts);
        let to = (from + rng.random_range(1..self.accounts)) % self.accounts;
        let (options, two_phases) = options(rng);

        let writer = self.begin();
        let Ok(mut transaction) = self.client.begin_with_options(options.clone()).await else {
            self.end(writer, Fate::Aborted, Vec::new(), Vec::new());
            count(&self.counts.aborted);
            return false;
        };

        let lock = options.is_pessimistic();
        let mut seen = Vec::new();
        let written = self
            .write(&mut transaction, writer, [from, to], lock, &mut seen)
            .await;
        if written.is_err() {
            abort(transaction).await;
            // Ignore what a pessimistic transaction has read: it may have lost its locks, and then
            // the reads do not belong to one snapshot.
            let reads = if lock { Vec::new() } else { seen };
            self.end(writer, Fate::Aborted, reads, Vec::new());
            count(&self.counts.aborted);
            return false;
        }

        // Record the writes before the commit, because other transactions may read them at once.
        self.end(writer, Fate::Unknown, Vec::new(), seen.clone());
        let unsent = unsent::count();
        // Commit in a separate task, because the client sometimes panics if a node dies during an
        // asynchronous commit.
        let committing = tokio::spawn(async move {
            let ended = transaction.commit().await;
            match &ended {
                // Roll back only if the commit was certainly refused. If the primary key may be
                // committed, a rollback could delete the write to the other key.
                Err(error) if two_phases && is_definite_refusal(error) => abort(transaction).await,
                _ => {}
            }
            ended
        });
        let ended = committing.await;
        let all_sent = unsent::count() == unsent;

        let (fate, counter) = match ended {
            Ok(Ok(at)) => {
                let at = at.expect("a transaction with writes has a commit timestamp");
                self.reported(writer, from, &at, all_sent).await
            }
            // The error is final only with two-phase commit. With other kinds of commit, an earlier
            // attempt may have succeeded.
            Ok(Err(error)) if two_phases && is_definite_refusal(&error) => {
                (Fate::Aborted, &self.counts.aborted)
            }
            Ok(Err(_)) | Err(_) => (Fate::Unknown, &self.counts.unknown),
        };
        count(counter);

        match fate {
            Fate::Committed(_) => {}
            Fate::Aborted if lock => seen.clear(),
            Fate::Aborted | Fate::Unknown => {}
        }
        self.end(writer, fate, Vec::new(), seen);
        matches!(fate, Fate::Committed(_))
    }

    /// Checks that a transaction was really committed if the client reports a commit at timestamp
    /// `at`. The cluster must return the value that the transaction wrote to account `number`,
    /// unless the client did not send all requests. Returns the transaction's outcome, and the
    /// counter to increment.
    ///
    /// # Panics
    /// Panics if an acknowledged commit is lost.
    pub(crate) async fn reported(
        &self,
        writer: Writer,
        number: u64,
        at: &Timestamp,
        all_sent: bool,
    ) -> (Fate, &AtomicU64) {
        match self.writer_at(number, at).await {
            None => (Fate::Unknown, &self.counts.unknown),
            Some(found) if found == Some(writer) => {
                (Fate::Committed(self.now()), &self.counts.transfers)
            }
            Some(_) if !all_sent => (Fate::Unknown, &self.counts.false_commits),
            Some(found) => panic!(
                "an acknowledged commit is lost: account {number} at timestamp {} should contain the value of T{writer}, but contains {}",
                at.version(),
                found.map_or("no value".to_owned(), |found| format!(
                    "the value of T{found}"
                ))
            ),
        }
    }

    /// Returns the transaction that wrote the value of account `number` at timestamp `at`. Returns
    /// `None` if the account could not be read in time.
    async fn writer_at(&self, number: u64, at: &Timestamp) -> Option<Option<Writer>> {
        let began = Instant::now();
        while began.elapsed() < READ_TIMEOUT {
            let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
            // Use a new snapshot for each attempt, because a snapshot caches the values that it has
            // read.
            let mut snapshot = self.client.snapshot(at.clone(), options);
            if let Ok(found) = snapshot.get(account(number)).await {
                return Some(found.as_deref().and_then(parse).map(|(_, writer)| writer));
            }
            tokio::time::sleep(PAUSE).await;
        }
        None
    }

    /// Reads the balances of two accounts, and writes the balances after a transfer.
    async fn write(
        &self,
        transaction: &mut Transaction,
        writer: Writer,
        numbers: [u64; 2],
        lock: bool,
        seen: &mut Vec<Seen>,
    ) -> Result<(), Error> {
        let mut balances = [0; 2];
        for (balance, number) in balances.iter_mut().zip(numbers) {
            let key = account(number);
            let value = if lock {
                transaction.get_for_update(key).await?
            } else {
                transaction.get(key).await?
            };
            let value = value.as_deref().and_then(parse);
            let (found, before) =
                value.expect("every account has a value that names the transaction that wrote it");
            seen.push((number, Some(before)));
            *balance = found;
        }

        let moved = balances[0].min(1 + balances[0] / 10);
        let balances = [balances[0] - moved, balances[1] + moved];
        for (balance, number) in balances.iter().zip(numbers) {
            transaction
                .put(account(number), format!("{balance}:{writer}"))
                .await?;
        }
        Ok(())
    }

    /// Reads all accounts at one timestamp, and checks that their sum has not changed. If
    /// `backwards` is true, uses a reverse scan.
    ///
    /// # Errors
    /// Returns an error if the accounts could not be read.
    ///
    /// # Panics
    /// Panics if the sum has changed, or if an account is missing.
    pub(crate) async fn look(&self, backwards: bool) -> Result<(), Error> {
        let writer = self.begin();
        let pairs = match self.read_all(backwards).await {
            Ok(pairs) => pairs,
            Err(error) => {
                self.end(writer, Fate::Aborted, Vec::new(), Vec::new());
                return Err(error);
            }
        };

        let values = pairs.iter().map(|value| parse(value));
        let found: Option<Vec<_>> = values.collect();
        let found = found.expect("every account has a valid balance");
        assert_eq!(found.len() as u64, self.accounts, "an account is missing");
        let sum: u64 = found.iter().map(|(balance, _)| balance).sum();
        assert_eq!(
            sum,
            self.accounts * OPENING_BALANCE,
            "the sum of all accounts has changed: {found:?}"
        );

        let seen = (0..).zip(found);
        let seen = seen.map(|(number, (_, writer))| (number, Some(writer)));
        let seen = seen.collect();
        self.end(writer, Fate::Committed(self.now()), seen, Vec::new());
        count(&self.counts.looks);
        Ok(())
    }

    /// Returns the values of all accounts, ordered by account number. If `backwards` is true, reads
    /// them with a reverse scan.
    async fn read_all(&self, backwards: bool) -> Result<Vec<Vec<u8>>, Error> {
        let options = TransactionOptions::new_optimistic().drop_check(CheckLevel::None);
        let mut transaction = self.client.begin_with_options(options).await?;
        let range = account(0)..account(self.accounts);
        let limit = u32::try_from(2 * self.accounts).expect("a small bank");
        let pairs: Vec<_> = if backwards {
            transaction.scan_reverse(range, limit).await?.collect()
        } else {
            transaction.scan(range, limit).await?.collect()
        };
        abort(transaction).await;

        let values = pairs.into_iter().map(tikv_client::KvPair::into_value);
        let mut values: Vec<_> = values.collect();
        if backwards {
            values.reverse();
        }
        Ok(values)
    }

    /// Checks that all reads and writes so far are possible under snapshot isolation.
    ///
    /// # Errors
    /// Returns a description of the anomaly that was found.
    pub(crate) fn check(&self) -> Result<Checked, String> {
        check(&self.history()).map_err(|anomaly| anomaly.to_string())
    }

    /// Writes the history of all transactions to a file, for the analysis of an anomaly. Each line
    /// is a JSON object for one transaction.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn write_history(&self, path: &Path) -> io::Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        for (writer, transaction) in self.history().iter().enumerate() {
            let (fate, ended) = match transaction.fate {
                Fate::Committed(at) => ("committed", Some(at)),
                Fate::Aborted => ("aborted", None),
                Fate::Unknown => ("unknown", None),
            };
            let line = serde_json::json!({
                "transaction": format!("T{writer}"),
                "began_ns": transaction.called,
                "fate": fate,
                "ended_ns": ended,
                "reads": seen(&transaction.reads),
                "writes": seen(&transaction.writes),
            });
            writeln!(file, "{line}")?;
        }
        file.flush()
    }
}

/// Converts account numbers, with the transactions that wrote their values, to JSON. `null` stands
/// for the initial value.
fn seen(seen: &[Seen]) -> Vec<serde_json::Value> {
    let object = |&(account, writer): &Seen| {
        let version_of = writer.map(|writer| format!("T{writer}"));
        serde_json::json!({ "account": account, "version_of": version_of })
    };
    seen.iter().map(object).collect()
}
