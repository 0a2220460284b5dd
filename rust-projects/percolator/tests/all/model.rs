//! Random requests, in any order and repeated, against a model that keeps a plain list of what each
//! transaction did.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use percolator::{
    BatchGet, CheckStatus, Collect, Column, Commit, Get, Intent, LockKind, Mode, Mutation,
    MvccReader, Pair, Prewrite, ReadAt, Refusal, Request as _, Resolve, Rollback, Scan, Timestamp,
    TxnStatus, decode_key, garbage,
};
use proptest::collection::vec;
use proptest::prelude::*;
use storage::{Batch, Direction, Engine, KeyRange, MemoryEngine, Reader};

use crate::support::test_size;

const KEYS: [&str; 4] = ["a", "aaaaaaaa", "aaaaaaaaa", "b"];
/// Number of transactions. They start at odd timestamps and commit at even ones, so that no start
/// equals a commit.
const TRANSACTIONS: u64 = 8;

/// Returns the index in [`KEYS`] of a transaction's primary, which need not be one of the keys that
/// the transaction writes.
fn primary(txn: u64) -> usize {
    (txn as usize / 2) % KEYS.len()
}

#[derive(Clone, Debug)]
enum Request {
    Prewrite {
        txn: u64,
        keys: Vec<(usize, Option<u8>)>,
    },
    Commit {
        txn: u64,
        at: u64,
        keys: BTreeSet<usize>,
    },
    Rollback {
        txn: u64,
        keys: BTreeSet<usize>,
    },
    Resolve {
        txn: u64,
        commit: Option<u64>,
        keys: BTreeSet<usize>,
    },
    Status {
        txn: u64,
        expired: bool,
        force: bool,
    },
}

fn requests() -> impl Strategy<Value = Request> {
    let txn = || (0..TRANSACTIONS).prop_map(|n| 2 * n + 1);
    let even = || (1..TRANSACTIONS + 4).prop_map(|n| 2 * n);
    let key = || 0..KEYS.len();
    let keys = || proptest::collection::btree_set(key(), 1..3);
    let intents = proptest::collection::btree_map(key(), proptest::option::of(any::<u8>()), 1..4);
    prop_oneof![
           3 => (txn(), intents).prop_map(|(txn, keys)| Request::Prewrite { txn, keys: keys.into_iter().collect() }),
           3 => (txn(), even(), keys()).prop_map(|(txn, at, keys)| Request::Commit { txn, at, keys }),
           1 => (txn(), keys()).prop_map(|(txn, keys)| Request::Rollback { txn, keys }),
           1 => (txn(), proptest::option::of(even()), keys())
               .prop_map(|(txn, commit, keys)| Request::Resolve { txn, commit, keys }),
           1 => (txn(), any::<bool>(), any::<bool>()).prop_map(|(txn, expired, force)| Request::Status {
    txn, expired, force }),
       ]
}

/// The outcome of a transaction on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyOutcome {
    Committed(u64, Option<u8>),
    RolledBack,
}

#[derive(Default)]
struct Key {
    /// Start timestamp of the lock's owner, and the value it will write.
    lock: Option<(u64, Option<u8>)>,
    outcomes: BTreeMap<u64, KeyOutcome>,
}

impl Key {
    fn value(&self, ts: u64) -> Option<u8> {
        let commits = self.outcomes.values().filter_map(|end| match end {
            KeyOutcome::Committed(at, value) if *at <= ts => Some((*at, *value)),
            _ => None,
        });
        commits
            .max_by_key(|(at, _)| *at)
            .and_then(|(_, value)| value)
    }

    /// Returns the timestamp of the newest record. A rollback is stored at its start timestamp.
    fn newest_record_ts(&self) -> u64 {
        let timestamps = self.outcomes.iter().map(|(start, end)| match end {
            KeyOutcome::Committed(at, _) => *at,
            KeyOutcome::RolledBack => *start,
        });
        timestamps.max().unwrap_or(0)
    }

    fn finish(&mut self, txn: u64, end: KeyOutcome) {
        self.lock = None;
        self.outcomes.insert(txn, end);
    }
}

#[derive(Default)]
struct Model([Key; KEYS.len()]);

impl Model {
    /// Applies a prewrite. Returns false and changes nothing if the prewrite must be refused.
    fn prewrite(&mut self, txn: u64, keys: &[(usize, Option<u8>)]) -> bool {
        let mut wanted = Vec::new();
        let outcomes = keys.iter().map(|(key, _)| self.0[*key].outcomes.get(&txn));
        // A transaction that is already committed accepts repeated prewrites despite later
        // conflicts.
        let is_committed = outcomes
            .flatten()
            .any(|end| matches!(end, KeyOutcome::Committed(..)));
        for &(key, value) in keys {
            let state = &self.0[key];
            match (state.lock, state.outcomes.get(&txn)) {
                (Some((owner, _)), _) if owner == txn => {}
                (Some(_), _) => return is_committed,
                (None, Some(KeyOutcome::Committed(..))) => {}
                (None, Some(KeyOutcome::RolledBack)) => return is_committed,
                (None, None) if state.newest_record_ts() > txn => return is_committed,
                (None, None) => wanted.push((key, value)),
            }
        }

        for (key, value) in wanted {
            self.0[key].lock = Some((txn, value));
        }
        true
    }

    fn commit(&mut self, txn: u64, at: u64, keys: &BTreeSet<usize>) -> bool {
        let holds = |key: &usize| match self.0[*key].lock {
            Some((owner, _)) if owner == txn => true,
            _ => matches!(
                self.0[*key].outcomes.get(&txn),
                Some(KeyOutcome::Committed(..))
            ),
        };
        let granted = at > txn && keys.iter().all(holds);
        if granted {
            for key in keys {
                if let Some((owner, value)) = self.0[*key].lock
                    && owner == txn
                {
                    self.0[*key].finish(txn, KeyOutcome::Committed(at, value));
                }
            }
        }
        granted
    }

    fn rollback(&mut self, txn: u64, keys: &BTreeSet<usize>) -> bool {
        let is_committed = |key: usize| {
            matches!(
                self.0[key].outcomes.get(&txn),
                Some(KeyOutcome::Committed(..))
            )
        };
        let is_locked = |key: usize| self.0[key].lock.is_some_and(|(owner, _)| owner == txn);
        let granted = !keys
            .iter()
            .any(|&key| is_committed(key) || (is_locked(key) && is_committed(primary(txn))));
        if granted {
            for key in keys {
                let key = &mut self.0[*key];

                // The lock of another transaction survives the rollback.
                let other = key.lock.filter(|(owner, _)| *owner != txn);
                key.finish(txn, KeyOutcome::RolledBack);
                key.lock = other;
            }
        }
        granted
    }

    fn status(&mut self, txn: u64, expired: bool, force: bool) -> Response {
        let state = &mut self.0[primary(txn)];
        match (state.lock, state.outcomes.get(&txn)) {
            (Some((owner, _)), _) if owner == txn && !expired => Response::Alive,
            (Some((owner, _)), _) if owner == txn => {
                state.finish(txn, KeyOutcome::RolledBack);
                Response::RolledBack
            }
            (_, Some(KeyOutcome::Committed(at, _))) => Response::Committed(*at),
            (_, Some(KeyOutcome::RolledBack)) => Response::RolledBack,
            (_, None) if force => {
                state.outcomes.insert(txn, KeyOutcome::RolledBack);
                Response::RolledBack
            }
            (_, None) => Response::Refused,
        }
    }
}

/// The answer to a status request.
#[derive(Debug, PartialEq, Eq)]
enum Response {
    Alive,
    Committed(u64),
    RolledBack,
    Refused,
}

fn key(index: usize) -> Bytes {
    Bytes::from_static(KEYS[index].as_bytes())
}

fn keys(indices: &BTreeSet<usize>) -> Vec<Bytes> {
    indices.iter().map(|&index| key(index)).collect()
}

/// Returns a value for `byte`. Every third value is too long for its commit record.
fn value(byte: u8) -> Bytes {
    vec![byte; if byte.is_multiple_of(3) { 300 } else { 3 }].into()
}

fn prewrite_request(txn: u64, keys: &[(usize, Option<u8>)]) -> Prewrite {
    let intent =
        |value: Option<u8>| value.map_or(Intent::Delete, |byte| Intent::Put(self::value(byte)));
    Prewrite {
        mutations: keys
            .iter()
            .map(|&(index, value)| Mutation::new(key(index), intent(value)))
            .collect(),
        primary: key(primary(txn)),
        start_ts: Timestamp(txn),
        ttl_ms: 100,
        txn_size: 0,
        min_commit_ts: Timestamp::ZERO,
        for_update_ts: Timestamp::ZERO,
        mode: Mode::TwoPhases,
    }
}

/// Compares the reply to a status request with the model, and returns the changes of the request.
/// `expired` is true if the request arrives after the lock's lifetime. `force` is true if the
/// request rolls back a transaction that the store does not know.
fn ask_status(
    columns: MvccReader<'_>,
    model: &mut Model,
    txn: u64,
    expired: bool,
    force: bool,
) -> Batch {
    let request = CheckStatus {
        primary: key(primary(txn)),
        start_ts: Timestamp(txn),
        caller_start_ts: Timestamp::ZERO,
        now: Timestamp::new(if expired { 101 } else { 100 }, 0),
        rollback_if_unknown: force,
        about_pessimistic_lock: false,
        force_two_phases: false,
    };

    let (response, changes) = match request.execute(columns) {
        Ok(effects) => (
            match effects.reply {
                TxnStatus::Alive { .. } => Response::Alive,
                TxnStatus::Committed(at) => Response::Committed(at.0),
                TxnStatus::RolledBack(_) => Response::RolledBack,
                other => panic!("{other:?} without pessimistic locks"),
            },
            effects.changes,
        ),
        Err(_) => (Response::Refused, Batch::new()),
    };
    assert_eq!(response, model.status(txn, expired, force), "{request:?}");
    changes
}

/// Returns the changes of a request, or `None` if it is refused.
fn changes(engine: &MemoryEngine, request: &impl percolator::Request) -> Option<Batch> {
    let effects = request.execute(MvccReader::new(engine));
    effects.ok().map(|effects| effects.changes)
}

/// Executes a request on the store and the model. Both must grant it, or both refuse it.
fn execute_on_both(engine: &MemoryEngine, model: &mut Model, request: &Request) {
    let (granted, changes) = match request {
        Request::Prewrite { txn, keys } => {
            let prewrite = prewrite_request(*txn, keys);
            (model.prewrite(*txn, keys), changes(engine, &prewrite))
        }
        Request::Commit { txn, at, keys } => {
            let commit = Commit {
                keys: self::keys(keys),
                start_ts: Timestamp(*txn),
                commit_ts: Timestamp(*at),
                // An empty range, as on a store that does not hold the primary: the store then
                // accepts commits in any order.
                held: KeyRange::half_open("", ""),
            };
            (model.commit(*txn, *at, keys), changes(engine, &commit))
        }
        Request::Rollback { txn, keys } => {
            let rollback = Rollback {
                keys: self::keys(keys),
                start_ts: Timestamp(*txn),
            };
            (model.rollback(*txn, keys), changes(engine, &rollback))
        }
        Request::Resolve { txn, commit, keys } => {
            // The commit timestamp lies above the start timestamp, as in a real client.
            let commit = commit.map(|at| at.max(txn + 1));
            let resolve = Resolve {
                keys: self::keys(keys),
                start_ts: Timestamp(*txn),
                commit_ts: commit.map(Timestamp),
            };
            let granted = match commit {
                Some(at) => model.commit(*txn, at, keys),
                None => model.rollback(*txn, keys),
            };
            (granted, changes(engine, &resolve))
        }
        Request::Status {
            txn,
            expired,
            force,
        } => {
            let columns = MvccReader::new(engine);
            let changes = ask_status(columns, model, *txn, *expired, *force);
            (true, Some(changes))
        }
    };

    assert_eq!(changes.is_some(), granted, "{request:?}");
    if let Some(changes) = changes {
        engine.write(&changes).unwrap();
    }
}

/// Compares reads at `ts` with the model, for each kind of read request.
fn compare_reads(engine: &MemoryEngine, model: &Model, ts: u64) {
    let columns = MvccReader::new(engine);
    let at = || ReadAt::new(Timestamp(ts));

    let mut expected = Vec::new();
    for (index, state) in model.0.iter().enumerate() {
        let blocked = state.lock.filter(|(owner, _)| *owner <= ts);
        let get = Get {
            key: key(index),
            at: at(),
        };
        let found = get.execute(columns);
        if let Some((owner, value)) = blocked {
            let error = found.unwrap_err();
            let Some(Refusal::Locked(locks)) = error.refusal() else {
                panic!("{error}");
            };
            assert_eq!(locks[0].start_ts, Timestamp(owner));
            let kind = value.map_or(LockKind::Delete, |_| LockKind::Put);
            assert_eq!(locks[0].kind, kind);
            expected.push((key(index), Err(Timestamp(owner))));
        } else {
            let value = state.value(ts).map(self::value);
            assert_eq!(found.unwrap().reply, value, "{} at {ts}", KEYS[index]);
            expected.extend(value.map(|value| (key(index), Ok(value))));
        }
    }

    // Batch gets and scans must agree with the single reads above.
    let short = |pairs: Vec<Pair>| -> Vec<_> {
        let pairs = pairs.into_iter();
        pairs
            .map(|pair| (pair.key, pair.value.map_err(|lock| lock.start_ts)))
            .collect()
    };
    let everything = BatchGet {
        keys: (0..KEYS.len()).map(key).collect(),
        at: at(),
    };
    assert_eq!(short(everything.execute(columns).unwrap().reply), expected);

    for limit in 0..=KEYS.len() {
        let seen = |direction| {
            let scan = Scan {
                range: KeyRange::all(),
                direction,
                limit,
                max_key_bytes: usize::MAX,
                at: at(),
            };
            short(scan.execute(columns).unwrap().reply)
        };
        let forward: Vec<_> = expected.iter().take(limit).cloned().collect();
        let reverse: Vec<_> = expected.iter().rev().take(limit).cloned().collect();
        assert_eq!(seen(Direction::Forward), forward);
        assert_eq!(seen(Direction::Reverse), reverse);
    }
}

/// Commits the remaining locks whose primary is committed, and rolls back the others.
fn resolve_all(engine: &MemoryEngine, model: &mut Model) {
    for index in 0..KEYS.len() {
        if let Some((txn, _)) = model.0[index].lock {
            let keys = BTreeSet::from([index]);
            let commit = match model.0[primary(txn)].outcomes.get(&txn) {
                Some(KeyOutcome::Committed(at, _)) => Some(*at),
                _ => None,
            };
            execute_on_both(engine, model, &Request::Resolve { txn, commit, keys });
        }
    }
}

/// Removes all versions that reads at or above `safe_point` do not need, with two keys per request.
fn collect_all(engine: &MemoryEngine, safe_point: Timestamp) {
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest {
        let found = garbage(MvccReader::new(engine), &range, safe_point, 2).unwrap();
        let least = found.keys.len();
        let collect = Collect {
            keys: found.keys,
            safe_point,
        };
        let effects = collect.execute(MvccReader::new(engine)).unwrap();
        assert!(effects.reply >= least);
        engine.write(&effects.changes).unwrap();
        rest = found.rest;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size(ProptestConfig::default().cases)))]

    #[test]
    fn garbage_collection_does_not_change_reads_at_the_safe_point(
        requests in vec(requests(), 1..40), safe_point in 0..2 * TRANSACTIONS + 8
    ) {
        let engine = MemoryEngine::new();
        let mut model = Model::default();
        for request in &requests {
            execute_on_both(&engine, &mut model, request);
        }

        resolve_all(&engine, &mut model);
        collect_all(&engine, Timestamp(safe_point));
        for ts in safe_point..2 * TRANSACTIONS + 8 {
            compare_reads(&engine, &model, ts);
        }

        let columns = MvccReader::new(&engine);
        for (index, state) in model.0.iter().enumerate() {
            let below: Vec<_> = columns.records(&key(index), Timestamp(safe_point)).collect::<Result<_, _>>().unwrap();
            prop_assert_eq!(below.len(), usize::from(state.value(safe_point).is_some()), "{:?}", below);
        }

        let values = Column::Default.range(&KeyRange::all());
        for entry in engine.scan(&values, Direction::Forward) {
            let (key, start_ts) = decode_key(Column::Default, &entry.unwrap().0).unwrap();
            let is_used = columns.records(&key, Timestamp::MAX).any(|record| record.unwrap().1.start_ts == start_ts);
            prop_assert!(is_used, "the value of {:?} at {} belongs to no record", key, start_ts);
        }
    }

    #[test]
    fn reads_and_replies_agree_with_the_transaction_model(requests in vec(requests(), 1..40)) {
        let engine = MemoryEngine::new();
        let mut model = Model::default();
        for request in &requests {
            execute_on_both(&engine, &mut model, request);
        }
        for ts in 0..2 * TRANSACTIONS + 8 {
            compare_reads(&engine, &model, ts);
        }
    }
}
