//! The store within one process: its data after a restart, and its refusals.

use percolator::client::{AskError, ClientError, CommitOutcome, Config, Store};
use percolator::{
    CheckSecondaries, Client, Commit, Error, Fate, Intent, Local, Mode, Mutation, MvccReader,
    OracleError, Prewrite, Request, Timestamp,
};
use storage::{Batch, Direction, Engine, KeyRange, Limits, MemoryEngine};

use crate::support::world::VirtualClock;

type Process = Local<MemoryEngine, VirtualClock>;

fn open(engine: MemoryEngine, now_ms: u64) -> Process {
    Local::open(engine, VirtualClock::at(now_ms)).unwrap()
}

#[test]
fn data_and_timestamp_order_survive_reopening_the_store() {
    let store = open(MemoryEngine::new(), 9_000_000);
    let client = Client::new(&store, Config::default());
    let mut writer = client.begin().unwrap();
    writer.set("k", "v");
    let CommitOutcome::Committed(commit_ts) = writer.commit() else {
        panic!("not committed");
    };

    let store = open(store.into_engine(), 5);
    let client = Client::new(&store, Config::default());
    let mut reader = client.begin().unwrap();
    assert!(reader.start_ts() > commit_ts);
    assert_eq!(reader.get(b"k").unwrap().unwrap(), "v");
}

#[test]
fn a_value_over_the_limit_aborts_the_transaction() {
    let limits = Limits {
        value_bytes: 1000,
        ..Limits::default()
    };
    let store = open(MemoryEngine::with_limits(limits), 1000);
    let client = Client::new(&store, Config::default());
    let mut writer = client.begin().unwrap();
    writer.set("k", vec![0; 1001]);
    let outcome = writer.commit();
    assert!(
        matches!(
            outcome,
            CommitOutcome::Aborted(ClientError::Store(Error::Storage(
                storage::Error::ValueTooLarge { .. }
            )))
        ),
        "{outcome:?}"
    );
    assert_eq!(client.begin().unwrap().get(b"k").unwrap(), None);
}

#[test]
fn timestamp_oracle_errors_are_reported_to_the_caller() {
    let engine = MemoryEngine::new();
    let mut batch = Batch::new();
    batch.put("owindow", "123");
    engine.write(&batch).unwrap();
    let error = Local::open(engine, VirtualClock::at(0)).err().unwrap();
    assert!(error.to_string().contains("eight bytes"), "{error}");

    let store = open(MemoryEngine::new(), u64::MAX);
    let error = store.timestamp().unwrap_err();
    assert!(
        matches!(error, AskError::Oracle(OracleError::EndOfTime { .. })),
        "{error}"
    );
}

#[test]
fn a_snapshot_shows_the_commits_up_to_its_timestamp() {
    let store = open(MemoryEngine::new(), 1000);
    let client = Client::new(&store, Config::default());
    let mut commits = Vec::new();
    for value in ["first", "second"] {
        let mut writer = client.begin().unwrap();
        writer.set("k", value);
        let CommitOutcome::Committed(commit_ts) = writer.commit() else {
            panic!("not committed");
        };
        commits.push((commit_ts, value));
    }

    for (commit_ts, value) in commits {
        let mut snapshot = client.snapshot(commit_ts);
        assert_eq!(snapshot.get(b"k").unwrap().unwrap(), value);
        let all = snapshot.scan(&KeyRange::all(), Direction::Forward, 9);
        assert_eq!(all.unwrap(), [("k".into(), value.into())]);
    }
}

/// A store in which a slow client commits its primary key just before another client checks the
/// secondaries.
struct CommitsLate<S> {
    store: S,
    commit: Commit,
}

impl<S: Store> Store for CommitsLate<S> {
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, AskError> {
        if R::NAME == CheckSecondaries::NAME {
            self.store.ask(&self.commit)?;
        }
        self.store.ask(request)
    }

    fn timestamp(&self) -> Result<Timestamp, AskError> {
        self.store.timestamp()
    }

    fn pause(&self, ms: u64) {
        self.store.pause(ms);
    }
}

#[test]
fn resolver_uses_the_commit_timestamp_of_the_primary() {
    let store = open(MemoryEngine::new(), 1000);
    let start_ts = store.timestamp().unwrap();
    let prewrite = Prewrite {
        mutations: ["a", "b"]
            .map(|key| Mutation::new(key, Intent::Put("v".into())))
            .into(),
        primary: "a".into(),
        start_ts,
        ttl_ms: 1,
        txn_size: 2,
        min_commit_ts: Timestamp::ZERO,
        for_update_ts: Timestamp::ZERO,
        mode: Mode::Async {
            secondaries: vec!["b".into()],
            max_read_ts: Timestamp::ZERO,
        },
    };
    store.ask(&prewrite).unwrap();

    // The locks expire, and their owner prepares a second phase at a later timestamp.
    store.pause(10);
    let commit_ts = store.timestamp().unwrap();
    let commit = Commit {
        keys: vec!["a".into()],
        start_ts,
        commit_ts,
        held: KeyRange::all(),
    };
    let racing = CommitsLate {
        store: &store,
        commit,
    };

    // The reader must commit `b` at the timestamp of `a`, not at the minimum in its lock.
    let reader = Client::new(racing, Config::default());
    assert_eq!(reader.begin().unwrap().get(b"b").unwrap().unwrap(), "v");
    let fate = MvccReader::new(store.engine()).fate(b"b", start_ts);
    assert_eq!(fate.unwrap(), Some(Fate::Committed(commit_ts)));
}
