//! A timestamp oracle, a store and a client, after Figure 6 of the Percolator paper.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};

use crate::{Node, number, text};

const LOCK_LIFETIME_MS: u64 = 1000;
/// The pause before a client asks again for a locked key.
const PAUSE_MS: u64 = 50;

#[derive(Default)]
pub struct Oracle {
    last: u64,
}

impl Oracle {
    pub fn handle(&mut self, _request: &Value, _now: u64) -> Value {
        self.last += 1;
        json!({"ts": self.last})
    }
}

#[derive(Default)]
pub struct Store {
    rows: HashMap<String, Row>,
}

impl Store {
    pub fn handle(&mut self, request: &Value, now: u64) -> Value {
        let row = self.rows.entry(text(&request["key"]).into()).or_default();
        let field = |name: &str| number(&request[name]);
        match text(&request["type"]) {
            "get" => row.get(field("ts")),
            "prewrite" => {
                let lock = Lock {
                    start_ts: field("start_ts"),
                    primary: text(&request["primary"]).into(),
                    expires: now + LOCK_LIFETIME_MS,
                };
                row.prewrite(lock, text(&request["value"]))
            }
            "commit" => row.commit(field("start_ts"), field("commit_ts")),
            "rollback" => row.rollback(field("start_ts")),
            _ => json!({"status": "unknown request"}),
        }
    }
}

/// The three columns of one key. The keys of the maps are start timestamps.
#[derive(Default)]
struct Row {
    data: HashMap<u64, String>,
    lock: Option<Lock>,
    write: HashMap<u64, Record>,
}

struct Lock {
    start_ts: u64,
    primary: String,
    /// The time in milliseconds from which other clients may roll the transaction back.
    expires: u64,
}

/// The end of a transaction. A record never changes.
enum Record {
    Committed { commit_ts: u64 },
    RolledBack,
}

impl Row {
    fn get(&self, ts: u64) -> Value {
        // An older transaction that holds a lock may still commit below `ts`.
        if let Some(lock) = self.lock.as_ref().filter(|lock| lock.start_ts <= ts) {
            return locked(lock);
        }

        let visible = self.commits().filter(|(commit_ts, _)| *commit_ts <= ts);
        let value = visible.max().map(|(_, start_ts)| &self.data[&start_ts]);
        json!({"status": "ok", "value": value})
    }

    fn prewrite(&mut self, lock: Lock, value: &str) -> Value {
        let start_ts = lock.start_ts;
        if self.write.contains_key(&start_ts) {
            // This is a late copy of the request.
            return self.outcome(start_ts);
        }
        if self.commits().any(|(commit_ts, _)| commit_ts > start_ts) {
            return json!({"status": "conflict"});
        }
        if let Some(other) = self.lock.as_ref().filter(|held| held.start_ts != start_ts) {
            return locked(other);
        }

        self.data.insert(start_ts, value.into());
        self.lock = Some(lock);
        json!({"status": "ok"})
    }

    fn commit(&mut self, start_ts: u64, commit_ts: u64) -> Value {
        if self.unlock(start_ts) {
            self.write.insert(start_ts, Record::Committed { commit_ts });
        }
        self.outcome(start_ts)
    }

    fn rollback(&mut self, start_ts: u64) -> Value {
        self.unlock(start_ts);
        // A commit stays. Otherwise, the record refuses all late requests of this transaction.
        self.write.entry(start_ts).or_insert(Record::RolledBack);
        self.outcome(start_ts)
    }

    /// Removes the lock if it belongs to this transaction. Returns whether it did.
    fn unlock(&mut self, start_ts: u64) -> bool {
        let lock = self.lock.take_if(|lock| lock.start_ts == start_ts);
        lock.is_some()
    }

    fn outcome(&self, start_ts: u64) -> Value {
        match self.write.get(&start_ts) {
            Some(Record::Committed { commit_ts }) => {
                json!({"status": "ok", "commit_ts": commit_ts})
            }
            Some(Record::RolledBack) | None => json!({"status": "aborted"}),
        }
    }

    /// Returns the commit timestamp and the start timestamp of each committed transaction.
    fn commits(&self) -> impl Iterator<Item = (u64, u64)> {
        self.write
            .iter()
            .filter_map(|(start_ts, record)| match record {
                Record::Committed { commit_ts } => Some((*commit_ts, *start_ts)),
                Record::RolledBack => None,
            })
    }
}

fn locked(lock: &Lock) -> Value {
    json!({
        "status": "locked",
        "start_ts": lock.start_ts,
        "primary": lock.primary,
        "expires": lock.expires,
    })
}

#[derive(Default)]
pub struct Client {
    start_ts: u64,
    /// Sorted: all clients lock in the same order, so two clients never wait for each other.
    writes: BTreeMap<String, String>,
}

impl Client {
    pub fn begin(&mut self, node: &mut Node) {
        self.start_ts = timestamp(node);
        self.writes.clear();
    }

    pub fn get(&mut self, node: &mut Node, key: &str) -> Option<String> {
        if let Some(value) = self.writes.get(key) {
            return Some(value.clone());
        }
        let reply = ask(node, key, json!({"type": "get", "ts": self.start_ts}));
        reply["value"].as_str().map(String::from)
    }

    pub fn set(&mut self, key: &str, value: &str) {
        self.writes.insert(key.into(), value.into());
    }

    pub fn commit(&mut self, node: &mut Node) -> &'static str {
        let start_ts = self.start_ts;
        let Some(primary) = self.writes.keys().next() else {
            return "committed";
        };

        for (key, value) in &self.writes {
            let prewrite = json!({"type": "prewrite", "start_ts": start_ts, "primary": primary, "value": value});
            if ask(node, key, prewrite)["status"] != "ok" {
                return self.abort(node);
            }
        }

        // Every reader with a higher timestamp now finds either the locks or the commit.
        let commit_ts = timestamp(node);
        if commit_key(node, primary, start_ts, commit_ts).is_none() {
            return self.abort(node);
        }

        // The primary key has decided. If this client stops now, readers commit the other keys.
        for key in self.writes.keys().skip(1) {
            commit_key(node, key, start_ts, commit_ts);
        }
        "committed"
    }

    fn abort(&self, node: &mut Node) -> &'static str {
        for key in self.writes.keys() {
            roll_back_key(node, key, self.start_ts);
        }
        "aborted"
    }
}

/// Returns the commit timestamp, or `None` if another client has rolled the transaction back.
fn commit_key(node: &mut Node, key: &str, start_ts: u64, commit_ts: u64) -> Option<u64> {
    let request = json!({"type": "commit", "start_ts": start_ts, "commit_ts": commit_ts});
    ask(node, key, request)["commit_ts"].as_u64()
}

/// Returns the commit timestamp if it is too late for a rollback.
fn roll_back_key(node: &mut Node, key: &str, start_ts: u64) -> Option<u64> {
    let request = json!({"type": "rollback", "start_ts": start_ts});
    ask(node, key, request)["commit_ts"].as_u64()
}

/// Sends a request to the store of the key, until no lock of another transaction blocks it.
fn ask(node: &mut Node, key: &str, mut request: Value) -> Value {
    let store = if key < "m" { "store-1" } else { "store-2" };
    request["key"] = key.into();
    loop {
        let reply = retry(node, store, &request);
        if reply["status"] != "locked" {
            return reply;
        }

        if node.now < number(&reply["expires"]) {
            node.wait(PAUSE_MS);
        } else {
            resolve(node, key, &reply);
        }
    }
}

/// Removes an expired lock. The primary key decides whether its transaction is committed.
///
/// Rolling the primary back asks and decides in one step: it either finds the commit, or makes a
/// later commit impossible.
fn resolve(node: &mut Node, key: &str, lock: &Value) {
    let start_ts = number(&lock["start_ts"]);
    match roll_back_key(node, text(&lock["primary"]), start_ts) {
        Some(commit_ts) => commit_key(node, key, start_ts, commit_ts),
        None => roll_back_key(node, key, start_ts),
    };
}

fn timestamp(node: &mut Node) -> u64 {
    number(&retry(node, "oracle", &json!({"type": "timestamp"}))["ts"])
}

/// Repeats a request until a reply arrives. So a client always learns the outcome of its commit.
fn retry(node: &mut Node, to: &str, request: &Value) -> Value {
    loop {
        if let Some(reply) = node.request(to, request.clone()) {
            return reply;
        }
    }
}
