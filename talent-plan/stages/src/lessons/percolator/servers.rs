//! The stages that send requests to one server. Only these stages look into messages.

use serde_json::{Value, json};
use simulation::Random;

use super::cluster::{Answer, fields};
use super::hints;
use crate::{Failure, Hint, JsonLines, StageResult, Stop, Trial};

/// The number of requests that a failure shows.
const SHOWN_REQUESTS: usize = 12;

/// The oracle or a store.
struct Server {
    process: JsonLines,
    timeline: Vec<String>,
    hint: Hint,
}

impl Server {
    fn start(trial: &Trial, name: &str, hint: Hint) -> StageResult<Self> {
        let mut process = JsonLines::start(trial, name)?;
        process.ask::<Answer>(&json!({"now": 0, "event": "start", "id": name}))?;
        Ok(Self {
            process,
            timeline: Vec::new(),
            hint,
        })
    }

    /// Sends a request, and returns the reply.
    fn ask(&mut self, now: u64, from: &str, mut request: Value) -> StageResult<Value> {
        let line = format!("{now:6}  {from}  {}", fields(&request));
        let id = self.timeline.len() + 1;
        request["id"] = id.into();
        let event = json!({"now": now, "event": "message", "from": from, "message": request});
        let answer: Answer = self.process.ask(&event)?;

        match &answer.send.unwrap_or_default()[..] {
            [sent] if sent.to == from && sent.message["id"] == id => {
                self.timeline
                    .push(format!("{line}  => {}", fields(&sent.message)));
                Ok(sent.message.clone())
            }
            other => {
                self.timeline.push(line);
                let expected = format!("one message to {from} with \"id\": {id}");
                let why = "a server replies to each request at once, and repeats its `id`.";
                Err(self.failure(expected, json!({"send": other}).to_string(), why))
            }
        }
    }

    /// Sends a request, and checks that the reply has the fields of `expected`.
    fn expect(&mut self, request: Value, expected: &Value, why: &str) -> StageResult<()> {
        let reply = self.ask(0, "client-1", request)?;
        let mut wanted = expected.as_object().into_iter().flatten();
        if wanted.all(|(name, value)| reply[name] == *value) {
            return Ok(());
        }
        Err(self.failure(format!("a reply with {expected}"), reply.to_string(), why))
    }

    fn prewrite(&mut self, key: &str, value: &str, start_ts: u64) -> StageResult<()> {
        let why = "the key has no lock and no commit after `start_ts`, so the prewrite succeeds.";
        self.expect(
            prewrite(key, value, start_ts),
            &json!({"status": "ok"}),
            why,
        )
    }

    fn commit(&mut self, key: &str, start_ts: u64, commit_ts: u64) -> StageResult<()> {
        let request =
            json!({"type": "commit", "key": key, "start_ts": start_ts, "commit_ts": commit_ts});
        let why = "the transaction has prewritten the key, so the commit succeeds.";
        self.expect(request, &json!({"status": "ok"}), why)
    }

    fn reads(&mut self, key: &str, ts: u64, value: Option<&str>, why: &str) -> StageResult<()> {
        self.expect(get(key, ts), &json!({"status": "ok", "value": value}), why)
    }

    fn failure(&self, expected: String, got: String, why: &str) -> Stop {
        Stop::from(Failure {
            timeline: self.timeline[self.timeline.len().saturating_sub(SHOWN_REQUESTS)..].to_vec(),
            commands: vec![self.process.replay()],
            expected,
            got,
            why: why.into(),
            hint: self.hint,
        })
    }
}

fn get(key: &str, ts: u64) -> Value {
    json!({"type": "get", "key": key, "ts": ts})
}

fn prewrite(key: &str, value: &str, start_ts: u64) -> Value {
    json!({"type": "prewrite", "key": key, "value": value, "start_ts": start_ts, "primary": "bob"})
}

pub(super) fn oracle(trial: &Trial) -> StageResult {
    let mut oracle = Server::start(trial, "oracle", hints::ORACLE)?;
    let mut last = 0;
    for (now, from) in [
        (5, "client-1"),
        (9, "client-1"),
        (9, "client-2"),
        (9, "client-1"),
        (10, "client-3"),
    ] {
        let reply = oracle.ask(now, from, json!({"type": "timestamp"}))?;
        let Some(ts) = reply["ts"].as_u64().filter(|ts| *ts > last) else {
            let expected = format!("a reply whose field \"ts\" is an integer above {last}");
            let why = "each timestamp is positive, and higher than all earlier timestamps of all clients.";
            return Err(oracle.failure(expected, reply.to_string(), why));
        };
        last = ts;
    }
    Ok(None)
}

pub(super) fn versions(trial: &Trial) -> StageResult {
    let mut store = Server::start(trial, "store-1", hints::VERSIONS)?;
    store.reads("bob", 5, None, "a key without a commit has the value null.")?;
    store.prewrite("bob", "a", 10)?;
    store.commit("bob", 10, 20)?;
    let why = "a read returns the value with the highest `commit_ts` that is not above its `ts`.";
    store.reads("bob", 25, Some("a"), why)?;
    store.reads("joe", 25, None, "each key has its own versions.")?;

    store.prewrite("bob", "b", 90)?;
    store.commit("bob", 90, 100)?;
    for (ts, value) in [
        (105, Some("b")),
        (25, Some("a")),
        (95, Some("a")),
        (100, Some("b")),
        (15, None),
    ] {
        store.reads("bob", ts, value, why)?;
    }
    Ok(None)
}

pub(super) fn locks(trial: &Trial) -> StageResult {
    let mut store = Server::start(trial, "store-1", hints::LOCKS)?;
    store.prewrite("bob", "a", 10)?;
    store.prewrite("joe", "b", 10)?;

    let locked = json!({"status": "locked", "start_ts": 10, "primary": "bob"});
    let why = "transaction 10 may still commit below 15, so the store reports its lock.";
    store.expect(get("joe", 15), &locked, why)?;
    store.reads(
        "joe",
        5,
        None,
        "transaction 10 cannot commit below 5, so this read ignores its lock.",
    )?;

    for start_ts in [12, 8] {
        let why = "a key has at most one lock, so the store reports the lock of transaction 10.";
        store.expect(prewrite("joe", "c", start_ts), &locked, why)?;
    }

    store.commit("bob", 10, 20)?;
    store.commit("joe", 10, 20)?;
    store.reads(
        "joe",
        25,
        Some("b"),
        "a commit removes the lock, and a refused prewrite changes nothing.",
    )?;

    let why = "transaction 14 has not seen the commit at 20, so it must not overwrite it.";
    store.expect(
        prewrite("bob", "d", 14),
        &json!({"status": "conflict"}),
        why,
    )?;
    store.prewrite("bob", "e", 30)?;
    Ok(None)
}

/// Compares a store with a model. It tests one key after another, so that a failure is short.
pub(super) fn model(trial: &Trial) -> StageResult {
    for seed in trial.seeds(3) {
        let mut store = Server::start(trial, "store-1", hints::LOCKS)?;
        let mut random = Random::new(seed);
        // The keys begin with each other. The timestamps gain a digit, or outgrow 32 bits.
        for (key, clock) in [("a1", 1), ("a", 980), ("A", 9980), ("", (1 << 32) - 20)] {
            let mut row = Row {
                key,
                clock,
                ..Row::default()
            };
            for _ in 0..150 {
                match random.below(5) {
                    0 | 1 => row.prewrite(&mut store, &mut random)?,
                    2 => row.commit(&mut store, &mut random)?,
                    _ => row.get(&mut store, &mut random)?,
                }
            }
        }
    }
    Ok(None)
}

/// The model of one key. Start timestamps are even and commit timestamps odd, so they never meet.
#[derive(Default)]
struct Row {
    key: &'static str,
    /// The latest timestamp.
    clock: u64,
    /// The `start_ts` of the lock.
    lock: Option<u64>,
    /// The oldest commit comes first.
    commits: Vec<Commit>,
}

#[derive(Clone, Copy)]
struct Commit {
    start_ts: u64,
    commit_ts: u64,
}

impl Row {
    fn get(&self, store: &mut Server, random: &mut Random) -> StageResult<()> {
        let oldest = if random.chance(700) { 6 } else { 150 };
        let ts = self.clock.saturating_sub(random.below(oldest)).max(1);
        if let Some(lock) = self.lock.filter(|&lock| lock <= ts) {
            let why = "a read reports a lock whose `start_ts` is at most `ts`. Only its own transaction's commit removes the lock.";
            return store.expect(get(self.key, ts), &locked_by(lock), why);
        }

        let visible = self.commits.iter().rfind(|commit| commit.commit_ts <= ts);
        let value = visible.map(|commit| value_of(commit.start_ts));
        let why = "a read returns the value with the highest `commit_ts` up to `ts`. A refused or repeated request changes nothing.";
        store.reads(self.key, ts, value.as_deref(), why)
    }

    fn prewrite(&mut self, store: &mut Server, random: &mut Random) -> StageResult<()> {
        self.clock = (self.clock + 1).next_multiple_of(2);
        let start_ts = self.clock.saturating_sub(2 * random.below(4)).max(2);
        let mut request = prewrite(self.key, &value_of(start_ts), start_ts);
        request["primary"] = primary_of(start_ts).into();

        // The learner chooses the reply to a transaction that has already committed.
        if self
            .commits
            .iter()
            .any(|commit| commit.start_ts == start_ts)
        {
            return store.ask(0, "client-1", request).map(drop);
        }

        let why = "a prewrite is refused exactly if the key has a commit after `start_ts`, or a lock of another transaction.";
        let has_conflict = self
            .commits
            .iter()
            .any(|commit| commit.commit_ts > start_ts);
        match self.lock.filter(|&lock| lock != start_ts) {
            Some(_) if has_conflict => {
                let reply = store.ask(0, "client-1", request)?;
                if reply["status"] == "conflict" || reply["status"] == "locked" {
                    return Ok(());
                }
                let expected = "the status `conflict` or `locked`".to_owned();
                Err(store.failure(expected, reply.to_string(), why))
            }
            Some(lock) => store.expect(request, &locked_by(lock), why),
            None if has_conflict => store.expect(request, &json!({"status": "conflict"}), why),
            None => {
                self.lock = Some(start_ts);
                store.expect(request, &json!({"status": "ok"}), why)
            }
        }
    }

    /// Commits the transaction that has the lock, or repeats an earlier commit.
    fn commit(&mut self, store: &mut Server, random: &mut Random) -> StageResult<()> {
        if let Some(start_ts) = self.lock.take_if(|_| random.chance(700)) {
            self.clock = self.clock.next_multiple_of(2) + 1;
            let commit_ts = self.clock;
            self.commits.push(Commit {
                start_ts,
                commit_ts,
            });
            store.commit(self.key, start_ts, commit_ts)?;
        } else if let Some(old) = random.pick(&self.commits) {
            store.commit(self.key, old.start_ts, old.commit_ts)?;
        }
        Ok(())
    }
}

/// Returns the value that a transaction writes. Some are empty.
fn value_of(start_ts: u64) -> String {
    if start_ts.is_multiple_of(5) {
        String::new()
    } else {
        format!("v{start_ts}")
    }
}

/// Returns the primary key of a transaction. It belongs to the other store.
fn primary_of(start_ts: u64) -> String {
    format!("p{start_ts}")
}

fn locked_by(start_ts: u64) -> Value {
    json!({"status": "locked", "start_ts": start_ts, "primary": primary_of(start_ts)})
}
