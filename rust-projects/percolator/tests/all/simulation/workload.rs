//! The workload: transfers between accounts, readers that add up all balances, and appends to
//! lists.

use std::collections::BTreeMap;

use bytes::Bytes;
use percolator::client::{CommitOutcome, CommitProtocol, Config, Transaction};
use percolator::{Client, Timestamp};
use storage::{Direction, KeyRange};

use super::unusual;
use super::world::{Link, World};

pub(crate) const ACCOUNTS: u64 = 5;
/// Initial balance of each account.
pub(crate) const BALANCE: u64 = 10;

/// Number of lists.
pub(crate) const LISTS: u64 = 3;

pub(crate) const CONFIG: Config = Config {
    lock_ttl_ms: 150,
    retries: 4,
    first_pause_ms: 20,
    keys_per_request: 1,
    commit: CommitProtocol::TwoPhases,
};

/// The result of a transaction as reported to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    Committed(Timestamp),
    Aborted,
    /// The outcome is undetermined, or the client crashed.
    Unknown,
}

/// A transaction as its client saw it. The value of an account is `balance:writer`, and the value
/// of a list contains all of its writers. A writer is the start timestamp of a transaction, so no
/// two written values are equal.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    /// Scheduler turn at which the client requested the start timestamp; `to` is the turn at which
    /// it knew the outcome.
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) start_ts: Timestamp,
    pub(crate) reads: BTreeMap<Bytes, Option<Bytes>>,
    /// The values that the pessimistic lock requests returned.
    pub(crate) locked: BTreeMap<Bytes, Option<Bytes>>,
    pub(crate) writes: BTreeMap<Bytes, Option<Bytes>>,
    pub(crate) told: Response,
}

impl Seen {
    /// Returns a transaction that has neither read nor written.
    pub(crate) fn new(from: u64, start_ts: Timestamp) -> Self {
        Self {
            from,
            to: u64::MAX,
            start_ts,
            reads: BTreeMap::new(),
            locked: BTreeMap::new(),
            writes: BTreeMap::new(),
            told: Response::Aborted,
        }
    }
}

pub(crate) fn account(number: u64) -> Bytes {
    format!("account{number}").into()
}

pub(crate) fn list(number: u64) -> Bytes {
    format!("list{number}").into()
}

/// Returns `list` with `writer` appended.
pub(crate) fn appended(list: Option<&Bytes>, writer: Timestamp) -> Bytes {
    let before = list.map_or(&b""[..], Bytes::as_ref);
    [before, format!("{writer} ").as_bytes()].concat().into()
}

fn balance(value: Option<&Bytes>) -> u64 {
    let text = value.map_or(String::from("0:"), |value| {
        String::from_utf8(value.to_vec()).unwrap()
    });
    text.split_once(':').unwrap().0.parse().unwrap()
}

pub(crate) fn total(reads: &BTreeMap<Bytes, Option<Bytes>>) -> u64 {
    reads.values().map(|value| balance(value.as_ref())).sum()
}

/// Runs `transactions` transactions, one after another, each over a new connection. The client may
/// crash during any of them.
pub(crate) fn client(world: &World, client: usize, transactions: u32) -> Vec<Seen> {
    let mut seen = Vec::new();
    for _ in 0..transactions {
        let link = Link::new(world, client);
        let from = world.state().moment;
        let (commit, name) = match world.state().random.below(3) {
            0 => (CommitProtocol::TwoPhases, "committed in two phases"),
            1 => (CommitProtocol::Async, "committed by prewrites"),
            _ => (CommitProtocol::OnePhase, "committed in one phase"),
        };
        let config = Config {
            commit,
            // No transaction here writes more than two keys.
            keys_per_request: if commit == CommitProtocol::OnePhase {
                2
            } else {
                1
            },
            ..CONFIG
        };
        let connection = Client::new(&link, config);
        let Ok(transaction) = connection.begin() else {
            continue;
        };

        let faults = world.state().faults;
        if world.state().random.chance(faults.range_deletion) {
            unusual::write_deleted_table(&link, transaction);
            continue;
        } else if world.state().random.chance(faults.invented_timestamp) {
            let _ = unusual::invent_timestamp(&link, transaction.start_ts());
            continue;
        }

        let mut one = Seen::new(from, transaction.start_ts());
        let body = match world.state().random.below(3) {
            0 => append,
            _ => transfer,
        };
        let outcome = body(&link, transaction, &mut one);
        one.to = world.state().moment;

        let (told, what) = match outcome {
            _ if link.has_crashed() => (
                Response::Unknown,
                "clients that died with a transaction under way",
            ),
            None | Some(CommitOutcome::Aborted(_)) => (Response::Aborted, "aborted"),
            Some(CommitOutcome::Committed(commit_ts)) => (Response::Committed(commit_ts), name),
            Some(CommitOutcome::Undetermined) => (Response::Unknown, "undetermined"),
        };
        one.told = told;
        world.state().counters.count(what);
        seen.push(one);
    }
    seen
}

/// Appends the transaction's start timestamp to one or two lists, and may read another list. The
/// order within a list is the order of the writes.
fn append(
    link: &Link<'_>,
    mut transaction: Transaction<'_, &Link<'_>>,
    seen: &mut Seen,
) -> Option<CommitOutcome> {
    let (first, others, is_pessimistic) = {
        let random = &mut link.world.state().random;
        let others = random.below(3);
        (random.below(LISTS), others, random.below(2) == 0)
    };
    let writer = transaction.start_ts();
    for number in (0..=others).map(|next| (first + next) % LISTS) {
        let key = list(number);
        let is_read_only = others > 0 && number == first;
        // Read each key only once: a locked key is read at a later timestamp than other keys.
        let value = if is_pessimistic {
            match transaction.lock(key.clone()) {
                Ok(value) => {
                    seen.locked.insert(key.clone(), value.clone());
                    value
                }
                Err(_) => {
                    let _ = transaction.rollback();
                    return None;
                }
            }
        } else {
            let value = transaction.get(&key).ok()?;
            seen.reads.insert(key.clone(), value.clone());
            value
        };

        if !is_read_only {
            let value = appended(value.as_ref(), writer);
            transaction.set(key.clone(), value.clone());
            seen.writes.insert(key, Some(value));
        }
    }
    link.world.state().counters.count("appends to lists");
    Some(commit(link, transaction, seen))
}

/// Moves money between two accounts. One call in four only reads all accounts instead.
fn transfer(
    link: &Link<'_>,
    mut transaction: Transaction<'_, &Link<'_>>,
    seen: &mut Seen,
) -> Option<CommitOutcome> {
    let (kind, from, to, amount) = {
        let random = &mut link.world.state().random;
        let from = random.below(ACCOUNTS);
        let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
        (random.below(4), from, to, 1 + random.below(BALANCE))
    };

    if kind == 0 {
        let direction = match amount % 2 {
            0 => Direction::Forward,
            _ => Direction::Reverse,
        };
        let pairs = transaction.scan(&accounts(), direction, 100).ok()?;
        seen.reads = (0..ACCOUNTS)
            .map(|number| (account(number), None))
            .collect();
        seen.reads
            .extend(pairs.into_iter().map(|(key, value)| (key, Some(value))));
        return Some(transaction.commit());
    }

    let is_pessimistic = kind == 1;
    for number in [from, to] {
        let key = account(number);
        if is_pessimistic {
            // Lock in a random order, so that some transactions wait for each other.
            match transaction.lock(key.clone()) {
                Ok(value) => seen.locked.insert(key, value),
                Err(_) => {
                    let _ = transaction.rollback();
                    return None;
                }
            };
        } else {
            let value = transaction.get(&key).ok()?;
            seen.reads.insert(key, value);
        }
    }
    if is_pessimistic {
        link.world
            .state()
            .counters
            .count("locked before they commit");
    }

    let balances = if is_pessimistic {
        &seen.locked
    } else {
        &seen.reads
    };
    let from = account(from);
    let to = account(to);
    let amount = amount.min(balance(balances[&from].as_ref()));
    let writer = transaction.start_ts();
    for (key, balance) in [
        (&from, balance(balances[&from].as_ref()) - amount),
        (&to, balance(balances[&to].as_ref()) + amount),
    ] {
        // An account with balance zero is deleted.
        match balance {
            0 => transaction.delete(key.clone()),
            _ => transaction.set(key.clone(), format!("{balance}:{writer}")),
        }
        let value = (balance > 0).then(|| format!("{balance}:{writer}").into());
        seen.writes.insert(key.clone(), value);
    }
    Some(commit(link, transaction, seen))
}

fn commit(link: &Link<'_>, transaction: Transaction<'_, &Link<'_>>, seen: &Seen) -> CommitOutcome {
    let mode_change = link.world.state().faults.mode_change;
    if seen.locked.is_empty() && link.world.state().random.chance(mode_change) {
        unusual::commit_with_mode_change(link, seen).unwrap_or(CommitOutcome::Undetermined)
    } else {
        transaction.commit()
    }
}

fn accounts() -> KeyRange {
    KeyRange::half_open(account(0), account(ACCOUNTS))
}

/// Runs the first transaction of a simulation, which creates the accounts.
pub(crate) fn set_up(world: &World) {
    let link = Link::new(world, 0);
    let connection = Client::new(&link, CONFIG);
    let mut transaction = connection.begin().unwrap();
    for number in 0..ACCOUNTS {
        transaction.set(account(number), format!("{BALANCE}:0"));
    }
    assert!(transaction.commit().is_committed());
}

/// Runs the last transaction of a simulation, long after all others. It locks all keys, and so
/// resolves all remaining locks.
pub(crate) fn sweep(world: &World) {
    world.state().advance_past_lock_expiry();
    let link = Link::new(world, 0);
    let connection = Client::new(&link, CONFIG);
    let mut transaction = connection.begin().unwrap();
    let keys = (0..ACCOUNTS).map(account).chain((0..LISTS).map(list));
    for key in keys.chain(unusual::TABLE.map(Bytes::from)) {
        transaction.lock(key).unwrap();
    }
    transaction.rollback().unwrap();
}
