//! The stages that send requests to one server. Only these stages look into messages.

use serde_json::{Value, json};

use super::cluster::{Answer, fields};
use super::hints;
use crate::{Failure, Hint, JsonLines, StageResult, Stop, Trial};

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
            timeline: self.timeline.clone(),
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
