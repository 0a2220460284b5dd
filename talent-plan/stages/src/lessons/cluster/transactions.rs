//! The stages of the lab `transactions`.

use simulation::Random;

use super::clients::expect_result;
use super::network::{Cut, Id, Network};
use super::processes::{Cluster, NODES, Reply, Sent};
use crate::{Hint, Rule, StageResult, Trial};

// The two coordinators.
const FIRST: Id = 4;
const SECOND: Id = 5;

const TIMESTAMPS: Rule = Rule {
    why: "BEGIN replies with a new timestamp from the oracle in the cluster. It is higher than all earlier ones of all coordinators.",
    hint: Hint {
        question: "Which process counts the timestamps? What does it do with a request that it cannot decode?",
        idea: "The oracle is a part of the state machine. The coordinator sends `Request::Timestamp` as JSON to a node, until it gets a response. The state machine answers other commands with ERR.",
        solution: ("transactions/rust/src/machine.rs", "fn execute"),
    },
};

pub(super) fn timestamps(trial: &Trial) -> StageResult {
    let mut database = Database::start(trial, &TIMESTAMPS)?;
    for coordinator in [FIRST, FIRST, SECOND, FIRST, SECOND] {
        database.begin(coordinator)?;
    }

    // redis-cli sends this command first. A panic in the state machine would stop each node.
    let error = Reply::Error("ERR".into());
    expect_result(&mut database.cluster, 1, &["COMMAND", "DOCS"], &error)?;
    database.begin(FIRST)?;
    Ok(None)
}

const ISOLATION: Rule = Rule {
    why: "a transaction reads the data as it was at BEGIN, and its own writes. Of two concurrent writers of a key, the second gets ABORTED. COMMIT ends the transaction, and an unknown id or command gets ERR.",
    hint: Hint {
        question: "Two transactions are open at the same coordinator. Where are their writes and their start timestamps?",
        idea: "Keep a table with one Percolator client for each id. Call its `begin` during BEGIN. COMMIT removes it from the table, and turns each outcome into its own reply.",
        solution: ("transactions/rust/src/coordinator/mod.rs", "fn commit"),
    },
};

pub(super) fn isolation(trial: &Trial) -> StageResult {
    let mut database = Database::start(trial, &ISOLATION)?;
    database.write(FIRST, &["bob", "sue"], "old")?;

    let reader = database.begin(SECOND)?;
    let loser = database.begin(FIRST)?;
    database.set(&loser, &["ann", "sue"], "lost")?;
    database.expect(&loser, &["ann", "sue"], Some("lost"))?;

    let new = "café \"1\"\r\n";
    database.write(FIRST, &["bob", "sue"], new)?;
    database.expect(&reader, &["bob", "sue"], Some("old"))?;
    for error in ["ABORTED", "ERR"] {
        let error = Reply::Error(error.into());
        database
            .cluster
            .expect(FIRST, &["COMMIT", &loser.id], &error)?;
    }

    let error = Reply::Error("ERR".into());
    for unknown in [
        &["GET", &loser.id, "ann"][..],
        &["SET", "0", "ann", "1"],
        &["FLY"],
    ] {
        database.cluster.expect(FIRST, unknown, &error)?;
    }

    let reader = database.begin(SECOND)?;
    database.expect(&reader, &["bob", "sue"], Some(new))?;
    database.expect(&reader, &["ann"], None)?;
    Ok(None)
}

const WAITING: Rule = Rule {
    why: "while up to eight requests wait for the cluster, the coordinator serves other transactions. SET needs no node.",
    hint: Hint {
        question: "A Percolator client blocks until it has a response. Which thread and which lock does it hold in that time?",
        idea: "Run each job in your thread pool. Take the client out of the table, release the lock, and put the client back afterwards.",
        solution: ("transactions/rust/src/coordinator/mod.rs", "fn get"),
    },
};

pub(super) fn waiting(trial: &Trial) -> StageResult {
    const MOST_WAITING: usize = 8;
    let mut database = Database::start(trial, &WAITING)?;
    let reader = database.begin(FIRST)?;
    let writer = database.begin(FIRST)?;
    let other = database.begin(FIRST)?;
    database.set(&writer, &["bob"], "1")?;

    database.cluster.cut(Cut::Both(FIRST));
    let get = ["GET", &reader.id, "ann"];
    let commit = ["COMMIT", &writer.id];
    let mut requests = vec![&get[..], &commit];
    requests.resize(MOST_WAITING, &["BEGIN"]);

    for words in requests {
        let sent = database.cluster.send(FIRST, words)?;
        if let Some(reply) = database.cluster.receive_unless(sent, Network::is_holding)?
            && !matches!(reply, Reply::Error(_))
        {
            return Err(database.cluster.fail("no result without the nodes", &reply));
        }
        database.set(&other, &["sue"], "1")?;
    }
    Ok(None)
}

const DEAD_NODE: Rule = Rule {
    why: "transactions go on while any two nodes run, also those that began before the failure.",
    hint: Hint {
        question: "What does your `Network::request` return after TRYAGAIN, UNKNOWN or a broken connection? Which node gets the next request?",
        idea: "Return `None`, as for a lost message: your Percolator client repeats the request. Pause briefly, and ask the next node.",
        solution: ("transactions/rust/src/coordinator/network.rs", "fn request"),
    },
};

pub(super) fn dead_node(trial: &Trial) -> StageResult {
    let mut database = Database::start(trial, &DEAD_NODE)?;
    database.write(FIRST, &["bob", "sue"], "0")?;
    for node in NODES {
        let reader = database.begin(SECOND)?;
        database.cluster.kill(node);

        database.write(FIRST, &["bob", "sue"], &node.to_string())?;
        database.expect(&reader, &["bob", "sue"], Some(&(node - 1).to_string()))?;
        database.cluster.start(node)?;
    }
    Ok(None)
}

const RESTART: Rule = Rule {
    why: "after a restart of all processes, the data is still there, and new timestamps are higher than all earlier ones.",
    hint: Hint {
        question: "A node starts from a snapshot. What does its oracle count from?",
        idea: "The oracle and the store must both be fields of the state machine, and serde must save all their fields. JSON allows only strings and numbers as the keys of maps.",
        solution: ("transactions/rust/src/machine.rs", "pub struct Machine"),
    },
};

pub(super) fn restart(trial: &Trial) -> StageResult {
    let mut database = Database::start(trial, &RESTART)?;
    database.write(FIRST, &["bob", "sue"], "1")?;
    // Each node takes a snapshot during these requests.
    for _ in 0..60 {
        database.begin(FIRST)?;
    }

    database.cluster.restart_all()?;
    let reader = database.begin(SECOND)?;
    database.expect(&reader, &["bob", "sue"], Some("1"))?;
    Ok(None)
}

const DEAD_COORDINATOR: Rule = Rule {
    why: "if a coordinator dies during a commit, another one removes its locks, and sees all writes of the transaction or none.",
    hint: Hint {
        question: "One coordinator has created a lock, and another decides whether it has expired. From which moment does each of them count the time?",
        idea: "Use the milliseconds since 1970 in `Network::now`. Send this time with each request, and pass it to the store. Reply OK only after `commit` has returned.",
        solution: ("transactions/rust/src/coordinator/network.rs", "fn now"),
    },
};

pub(super) fn dead_coordinator(trial: &Trial) -> StageResult {
    /// A commit of two keys needs five replies from the nodes, unless it repeats requests.
    const MAX_REPLIES: usize = 20;
    let mut database = Database::start(trial, &DEAD_COORDINATOR)?;

    // Each transaction has its own keys, so that the stage waits only once for locks to expire.
    let mut attempts = Vec::new();
    for pieces in 0..MAX_REPLIES {
        let bob = format!("bob-{pieces}");
        let sue = format!("sue-{pieces}");
        let writer = database.begin(FIRST)?;
        database.set(&writer, &[&bob, &sue], "new")?;

        let cluster = &mut database.cluster;
        cluster.cut(Cut::Incoming { id: FIRST, pieces });
        let commit = cluster.send(FIRST, &["COMMIT", &writer.id])?;
        let reply = cluster.receive_unless(commit, Network::is_holding)?;
        cluster.kill(FIRST);
        cluster.heal();
        cluster.start(FIRST)?;

        let is_finished = reply.is_some();
        attempts.push((bob, sue, reply.unwrap_or(Reply::Closed)));
        if is_finished {
            break;
        }
    }

    let reader = database.begin(SECOND)?;
    for (bob, sue, outcome) in attempts {
        let is_committed = database.is_committed(&reader, &sue, &outcome)?;
        database.expect(&reader, &[&bob, &sue], is_committed.then_some("new"))?;
    }
    Ok(None)
}

const BANK: Rule = Rule {
    why: "the balances are the result of exactly the committed transfers, and OK and ABORTED are always true. A silent node does not stop the bank.",
    hint: Hint {
        question: "A node accepts a request, and then says nothing, or UNKNOWN. What does your Percolator client learn, and when?",
        idea: "Give each request a timeout of about a second. Never turn an error into a response such as `Conflict`: the request may have been executed. Return `None`, and ask the next node.",
        solution: ("transactions/rust/src/coordinator/network.rs", "fn ask"),
    },
};

const ACCOUNTS: [&str; 5] = ["ann", "bob", "joe", "sue", "tom"];
const FIRST_BALANCE: i64 = 100;

/// A transaction of the bank. `from` and `to` are positions in [`ACCOUNTS`].
struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
    /// A key that only this transaction writes. It shows whether the transaction is committed.
    receipt: String,
    outcome: Reply,
}

pub(super) fn bank(trial: &Trial) -> StageResult {
    let mut database = Database::start(trial, &BANK)?;
    let mut random = Random::new(1);
    let mut transfers = Vec::new();
    database.write(FIRST, &ACCOUNTS, &FIRST_BALANCE.to_string())?;

    // In the first round the leader dies. In the others, one node is cut off.
    for cut_off in [None].into_iter().chain(NODES.map(Some)) {
        let leader = database.cluster.leader()?;
        let commits = database.send_transfers(&mut random)?;
        match cut_off {
            Some(node) => database.cluster.cut(Cut::Both(node)),
            None => database.cluster.kill(leader),
        }

        for (mut transfer, commit) in commits {
            transfer.outcome = database.cluster.receive(commit)?;
            transfers.push(transfer);
        }
        database.audit(&transfers)?;

        match cut_off {
            Some(_) => database.cluster.heal(),
            None => database.cluster.start(leader)?,
        }
    }
    database.audit(&transfers)?;
    Ok(None)
}

/// Three nodes and two coordinators.
struct Database<'a> {
    cluster: Cluster<'a>,
    last_timestamp: i64,
}

struct Transaction {
    coordinator: Id,
    id: String,
}

impl<'a> Database<'a> {
    fn start(trial: &'a Trial, rule: &'static Rule) -> StageResult<Self> {
        let mut cluster = Cluster::new(trial, rule)?;
        cluster.start(FIRST)?;
        cluster.start(SECOND)?;
        Ok(Self {
            cluster,
            last_timestamp: 0,
        })
    }

    /// Begins a transaction, and checks its timestamp.
    fn begin(&mut self, coordinator: Id) -> StageResult<Transaction> {
        let last = self.last_timestamp;
        self.last_timestamp = match self.cluster.call(coordinator, &["BEGIN"])? {
            Reply::Integer(timestamp) if timestamp > last => timestamp,
            other => {
                return Err(self
                    .cluster
                    .fail(&format!("an integer above {last}"), &other));
            }
        };

        let id = self.last_timestamp.to_string();
        Ok(Transaction { coordinator, id })
    }

    fn get(&mut self, transaction: &Transaction, key: &str) -> StageResult<Reply> {
        let Transaction { coordinator, id } = transaction;
        self.cluster.call(*coordinator, &["GET", id, key])
    }

    /// Checks that each of the keys has this value.
    fn expect(
        &mut self,
        reader: &Transaction,
        keys: &[&str],
        value: Option<&str>,
    ) -> StageResult<()> {
        let expected = value.map_or(Reply::Null, |value| Reply::Bulk(value.into()));
        for key in keys {
            let reply = self.get(reader, key)?;
            self.cluster.compare(&reply, &expected)?;
        }
        Ok(())
    }

    fn set(&mut self, writer: &Transaction, keys: &[&str], value: &str) -> StageResult<()> {
        for key in keys {
            let words = ["SET", &writer.id, key, value];
            self.cluster
                .expect(writer.coordinator, &words, &Reply::ok())?;
        }
        Ok(())
    }

    /// Commits the same value for all keys.
    fn write(&mut self, coordinator: Id, keys: &[&str], value: &str) -> StageResult<()> {
        // The lab `percolator` lets a client give up if an election takes more than a second.
        const ATTEMPTS: usize = 5;

        let mut outcome = Reply::Closed;
        for _ in 0..ATTEMPTS {
            let writer = self.begin(coordinator)?;
            self.set(&writer, keys, value)?;
            outcome = self.cluster.call(coordinator, &["COMMIT", &writer.id])?;
            if !outcome.is_error("ABORTED") && !outcome.is_error("UNKNOWN") {
                break;
            }
        }
        self.cluster.compare(&outcome, &Reply::ok())
    }

    /// Returns whether the only writer of `key` is committed. Checks that `outcome`, the reply to
    /// its COMMIT, was true.
    fn is_committed(
        &mut self,
        reader: &Transaction,
        key: &str,
        outcome: &Reply,
    ) -> StageResult<bool> {
        match self.get(reader, key)? {
            Reply::Bulk(_) if outcome.is_unknown() || *outcome == Reply::ok() => Ok(true),
            Reply::Null if outcome.is_unknown() || outcome.is_error("ABORTED") => Ok(false),
            other => Err(self.cluster.fail(
                "a value after +OK, and (nil) after -ABORTED",
                &format!("{other} for `{key}`, whose COMMIT got {outcome}"),
            )),
        }
    }

    /// Prepares three random transfers, and then sends their commits at the same time.
    fn send_transfers(&mut self, random: &mut Random) -> StageResult<Vec<(Transfer, Sent)>> {
        let count = ACCOUNTS.len() as u64;
        let mut prepared = Vec::new();
        for coordinator in [FIRST, SECOND, FIRST] {
            let writer = self.begin(coordinator)?;
            let from = random.below(count);
            let transfer = Transfer {
                from: from as usize,
                to: ((from + 1 + random.below(count - 1)) % count) as usize,
                amount: random.between(1, 9) as i64,
                receipt: format!("receipt-{}", writer.id),
                outcome: Reply::Closed,
            };

            self.add(&writer, ACCOUNTS[transfer.from], -transfer.amount)?;
            self.add(&writer, ACCOUNTS[transfer.to], transfer.amount)?;
            self.set(&writer, &[&transfer.receipt], "paid")?;
            prepared.push((transfer, writer));
        }

        let mut commits = Vec::new();
        for (transfer, Transaction { coordinator, id }) in prepared {
            commits.push((transfer, self.cluster.send(coordinator, &["COMMIT", &id])?));
        }
        Ok(commits)
    }

    fn add(&mut self, writer: &Transaction, account: &str, amount: i64) -> StageResult<()> {
        let reply = self.get(writer, account)?;
        if let Reply::Bulk(text) = &reply
            && let Ok(balance) = text.parse::<i64>()
        {
            return self.set(writer, &[account], &(balance + amount).to_string());
        }
        Err(self.cluster.fail("a balance", &reply))
    }

    /// Checks in one transaction that the balances follow from the receipts.
    fn audit(&mut self, transfers: &[Transfer]) -> StageResult<()> {
        let reader = self.begin(SECOND)?;
        let mut balances = [FIRST_BALANCE; ACCOUNTS.len()];
        for transfer in transfers {
            if self.is_committed(&reader, &transfer.receipt, &transfer.outcome)? {
                balances[transfer.from] -= transfer.amount;
                balances[transfer.to] += transfer.amount;
            }
        }

        for (account, balance) in ACCOUNTS.into_iter().zip(balances) {
            self.expect(&reader, &[account], Some(&balance.to_string()))?;
        }
        Ok(())
    }
}
