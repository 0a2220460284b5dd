//! The last stage: clients transfer money while the network loses, repeats and delays messages, and
//! clients die.
//!
//! A value is a balance and the transaction that wrote it, such as `97 by T12`. So each read shows
//! which write it has seen.

use serde_json::{Value, json};
use simulation::Random;
use simulation::history::snapshot::{self, Anomaly, Fate, Transaction};

use super::cluster::{CALL_LIMIT, Cluster, working_network};
use super::faults::LOST_COMMIT;
use super::hints;
use crate::{StageResult, Stop, Trial};

/// The keys. The number in a key is its index, which the messages of the checker use.
const ACCOUNTS: [&str; 4] = ["bob-0", "sue-1", "joe-2", "tom-3"];
const OPENING_BALANCE: i64 = 100;
const CLIENTS: usize = 3;
const SEEDS: u64 = 5;
/// The number of transactions that begin during the faults. A fixed time would not do, because the
/// locks of dead clients may block the bank for most of it.
const TRANSACTIONS: usize = 80;
/// The number of transactions between the deaths of two clients.
const KILL_INTERVAL: usize = 20;
/// The time in milliseconds after which the faults end even if the clients are stuck.
const LONGEST_DURATION_MS: u64 = 120_000;

/// The work of a new transaction.
#[derive(Clone, Copy, PartialEq)]
enum Workload {
    Audit,
    TransferOrAudit,
}

/// A transaction that has not ended. It is a transfer if it reads two accounts, and an audit if it
/// reads all.
struct Running {
    client: String,
    /// Its index in the history.
    number: usize,
    accounts: Vec<usize>,
    balances: Vec<i64>,
    /// The number of calls that have returned.
    step: usize,
}

struct Bank<'a> {
    cluster: Cluster<'a>,
    history: Vec<Transaction>,
    /// For each transaction, its client and what it has read and written.
    stories: Vec<String>,
}

pub(super) fn run(trial: &Trial) -> StageResult {
    let mut transfers = 0;
    let mut killed = 0;
    for seed in trial.seeds(SEEDS) {
        let mut bank = Bank::open(trial, seed)?;
        bank.run_with_faults()?;
        let is_transfer =
            |txn: &&Transaction| matches!(txn.fate, Fate::Committed(_)) && !txn.writes.is_empty();
        // Transaction 0 only opens the accounts.
        transfers += bank.history[1..].iter().filter(is_transfer).count();
        killed += bank.cluster.killed();
    }

    Ok(Some(format!(
        "{transfers} transfers committed, {killed} clients killed"
    )))
}

impl<'a> Bank<'a> {
    fn open(trial: &'a Trial, seed: u64) -> StageResult<Self> {
        let mut cluster = Cluster::start(trial, hints::OWNER)?;
        cluster.random = Random::new(seed);
        cluster.write("client-1", &ACCOUNTS, &format!("{OPENING_BALANCE} by T0"))?;

        let opening = Transaction {
            called: 0,
            fate: Fate::Committed(0),
            reads: Vec::new(),
            writes: (0..).zip(ACCOUNTS).map(|(key, _)| (key, None)).collect(),
        };
        let stories = vec![format!(
            "T0  client-1  sets all accounts to {OPENING_BALANCE}"
        )];
        Ok(Self {
            cluster,
            history: vec![opening],
            stories,
        })
    }

    fn run_with_faults(&mut self) -> StageResult<()> {
        let network = &mut self.cluster.network;
        network.delay_low_us = 1000;
        network.delay_high_us = 20_000;
        // These rates are per thousand messages.
        network.loss = 50;
        network.duplicate = 50;
        network.straggle = 30;
        network.old = 30;

        let mut running = Vec::new();
        for client in 1..=CLIENTS {
            running.push(self.begin(format!("client-{client}"), Workload::TransferOrAudit)?);
        }

        while self.history.len() < TRANSACTIONS && self.cluster.now() < LONGEST_DURATION_MS {
            let has_result = |cluster: &Cluster<'_>| {
                running
                    .iter()
                    .any(|txn: &Running| !cluster.is_busy(&txn.client))
            };
            self.cluster.run_until(100, has_result)?;
            for txn in &mut running {
                if let Some(result) = self.cluster.take_result(&txn.client) {
                    if !self.advance(txn, &result)? {
                        *txn = self.begin(txn.client.clone(), Workload::TransferOrAudit)?;
                    }
                } else if txn.is_committing()
                    && self.history.len() > KILL_INTERVAL * (self.cluster.killed() + 1)
                    && self.cluster.random.chance(200)
                {
                    self.cluster.kill(&txn.client);
                    self.stories[txn.number] += ", killed";
                    *txn = self.begin(
                        format!("client-{}", CLIENTS + self.cluster.killed()),
                        Workload::TransferOrAudit,
                    )?;
                }
            }
        }

        self.cluster.network = working_network();
        self.cluster.note("the network works again");
        // The last copies of old messages arrive in this time.
        self.cluster.run_for(CALL_LIMIT)?;

        let auditor = running[0].client.clone();
        for txn in running {
            self.finish(txn)?;
        }
        let audit = self.begin(auditor, Workload::Audit)?;
        self.finish(audit)
    }

    fn finish(&mut self, mut txn: Running) -> StageResult<()> {
        loop {
            let result = self.cluster.finish_call(&txn.client)?;
            if !self.advance(&mut txn, &result)? {
                return Ok(());
            }
        }
    }

    fn begin(&mut self, client: String, workload: Workload) -> StageResult<Running> {
        let random = &mut self.cluster.random;
        let count = ACCOUNTS.len() as u64;
        let first = random.below(count);
        let distance = random.between(1, count - 1);
        let offsets = if workload == Workload::Audit || random.chance(250) {
            (0..count).collect()
        } else {
            vec![0, distance]
        };
        let accounts = offsets
            .iter()
            .map(|offset| ((first + offset) % count) as usize)
            .collect();

        let number = self.history.len();
        let called = self.cluster.now();
        self.history.push(Transaction {
            called,
            fate: Fate::Unknown,
            reads: Vec::new(),
            writes: Vec::new(),
        });
        self.stories
            .push(format!("T{number}  {client}  begins at {called} ms"));

        self.cluster
            .begin_call(&client, json!({"event": "begin"}))?;
        Ok(Running {
            client,
            number,
            accounts,
            balances: Vec::new(),
            step: 0,
        })
    }

    /// Checks the result of a call, and begins the next call. Returns false if the transaction has
    /// ended.
    fn advance(&mut self, txn: &mut Running, result: &Value) -> StageResult<bool> {
        let number = txn.number;
        let reads = txn.accounts.len();
        if txn.is_committing() {
            let outcome = result["outcome"].as_str().unwrap_or_default();
            let now = self.cluster.now();
            self.stories[number] += &format!(", {outcome} at {now} ms");
            self.history[number].fate = match outcome {
                "committed" => Fate::Committed(now),
                "aborted" => Fate::Aborted,
                _ => Fate::Unknown,
            };
            self.check(txn)?;
            return Ok(false);
        }

        if (1..=reads).contains(&txn.step) {
            self.record_read(txn, &result["value"])?;
        }
        txn.step += 1;

        let call = if txn.step <= reads {
            json!({"event": "get", "key": ACCOUNTS[txn.accounts[txn.step - 1]]})
        } else if txn.is_committing() {
            json!({"event": "commit"})
        } else {
            // The first write takes the amount from one account, and the second adds it to the
            // other.
            let index = txn.step - reads - 1;
            let amount = [-1, 1][index] * (number as i64 % 9 + 1);
            let key = ACCOUNTS[txn.accounts[index]];
            let balance = txn.balances[index] + amount;
            let transaction = &mut self.history[number];
            // The history describes a write by the version that it replaces: the one that was read.
            transaction.writes.push(transaction.reads.remove(0));
            self.stories[number] += &format!(", sets {key} = {balance}");
            json!({"event": "set", "key": key, "value": format!("{balance} by T{number}")})
        };
        self.cluster.begin_call(&txn.client, call)?;
        Ok(true)
    }

    fn record_read(&mut self, txn: &mut Running, value: &Value) -> StageResult<()> {
        let account = txn.accounts[txn.step - 1];
        let parts = value.as_str().and_then(|text| text.split_once(" by T"));
        let parsed =
            parts.and_then(|(balance, writer)| Some((balance.parse().ok()?, writer.parse().ok()?)));
        let Some((balance, writer)) = parsed else {
            let why = "All accounts were opened before this transaction began.";
            return Err(self.cluster.failure(
                &txn.client,
                "a value that a transaction has set",
                &value.to_string(),
                why,
            ));
        };

        txn.balances.push(balance);
        self.stories[txn.number] +=
            &format!(", reads {} = {balance} by T{writer}", ACCOUNTS[account]);
        self.history[txn.number]
            .reads
            .push((account as u64, Some(writer)));
        self.check_commits(txn)?;
        self.check(txn)?;

        let total = txn.balances.iter().sum::<i64>();
        let expected = OPENING_BALANCE * ACCOUNTS.len() as i64;
        if txn.balances.len() == ACCOUNTS.len() && total != expected {
            let expected = format!("a total of {expected}");
            let got = format!("a total of {total}");
            let writers = self.history[txn.number]
                .reads
                .iter()
                .filter_map(|(_, writer)| *writer);
            let involved = writers.chain([txn.number]).collect();
            return Err(self.failure(
                txn,
                involved,
                &expected,
                &got,
                "A transfer does not change the total.",
            ));
        }
        Ok(())
    }

    /// Checks that the reads of `txn` miss no write of a transaction that returned `committed`
    /// before `txn` began, or whose other write it has seen.
    fn check_commits(&self, txn: &Running) -> StageResult<()> {
        let reader = &self.history[txn.number];
        for (number, writer) in self.history.iter().enumerate() {
            let Some((missed, _)) = writer.writes.iter().find(|old| reader.reads.contains(old))
            else {
                continue;
            };
            let seen = reader.reads.iter().find(|(_, by)| *by == Some(number));

            let fact = match (writer.fate, seen) {
                (Fate::Committed(at), _) if at < reader.called => {
                    format!("returned \"committed\" at {at} ms")
                }
                (_, Some((key, _))) => format!("has committed {}", ACCOUNTS[*key as usize]),
                _ => continue,
            };
            let missed = ACCOUNTS[*missed as usize];
            let expected = format!("all writes of T{number}, or none and no \"committed\"");
            let got = format!(
                "a wrong commit: T{number} {fact}, but T{} does not see its write of {missed}",
                txn.number
            );
            return Err(self.failure(txn, vec![number, txn.number], &expected, &got, LOST_COMMIT));
        }
        Ok(())
    }

    /// Checks that snapshot isolation explains all results so far.
    fn check(&self, txn: &Running) -> StageResult<()> {
        let Err(anomaly) = snapshot::check(&self.history) else {
            return Ok(());
        };

        let (involved, why) = match &*anomaly {
            Anomaly::NeverWritten { reader, writer, .. }
            | Anomaly::AbortedRead { reader, writer, .. } => (
                vec![*reader, *writer],
                "A transaction reads only committed writes.",
            ),
            Anomaly::LostUpdate { writers, .. } => (
                writers.to_vec(),
                "Of two transactions that overwrite the same value, only one may commit.",
            ),
            Anomaly::Cycle(cycle) => (
                cycle.iter().map(|(number, _)| *number).collect(),
                "A transaction has missed a write that belongs to its snapshot. The circle ends where it begins.\n\
                 A --1-> B: B read A's write of key 1. A ~~1~> B: A did not see B's write of key 1. A --time-> B: B began after A.",
            ),
        };
        Err(self.failure(
            txn,
            involved,
            "snapshot isolation",
            &anomaly.to_string(),
            why,
        ))
    }

    /// Returns a failure whose timeline shows only the `involved` transactions.
    fn failure(
        &self,
        txn: &Running,
        mut involved: Vec<usize>,
        expected: &str,
        got: &str,
        why: &str,
    ) -> Stop {
        involved.sort_unstable();
        involved.dedup();

        let mut stop = self.cluster.failure(&txn.client, expected, got, why);
        if let Stop::Failed(failure) = &mut stop {
            failure.timeline = involved
                .iter()
                .filter_map(|number| self.stories.get(*number).cloned())
                .collect();
            failure
                .timeline
                .push("(the file timeline.txt has all messages)".into());
        }
        stop
    }
}

impl Running {
    /// Returns whether the current call is `commit`. It follows `begin`, the reads, and the two
    /// writes of a transfer.
    fn is_committing(&self) -> bool {
        let writes = if self.accounts.len() == 2 { 2 } else { 0 };
        self.step == 1 + self.accounts.len() + writes
    }
}
