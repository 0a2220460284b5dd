//! A timestamp oracle, a store and a client, after Figure 6 of the Percolator paper.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use crate::messages::Lock;
use crate::{Network, Outcome, Request, Response, Server};

const LOCK_LIFETIME_MS: u64 = 1000;
/// The pause before a client asks again for a locked key.
const PAUSE_MS: u64 = 50;
/// The response to a successful prewrite or commit.
const OK: Response = Response::Ok { value: None };

#[derive(Default, Serialize, Deserialize)]
pub struct Oracle {
    last: u64,
}

impl Oracle {
    pub fn timestamp(&mut self) -> u64 {
        self.last += 1;
        self.last
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Store {
    rows: HashMap<String, Row>,
}

impl Store {
    pub fn handle(&mut self, request: Request, now: u64) -> Response {
        match request {
            Request::Get { key, ts } => self.row(key).get(ts),
            Request::Prewrite {
                key,
                value,
                start_ts,
                primary,
            } => {
                let lock = Lock {
                    start_ts,
                    primary,
                    expires: now + LOCK_LIFETIME_MS,
                };
                self.row(key).prewrite(lock, value)
            }
            Request::Commit {
                key,
                start_ts,
                commit_ts,
            } => self.row(key).commit(start_ts, commit_ts),
            Request::Rollback { key, start_ts } => self.row(key).rollback(start_ts),
            Request::Timestamp => unreachable!("only the oracle gets this request"),
        }
    }

    fn row(&mut self, key: String) -> &mut Row {
        self.rows.entry(key).or_default()
    }
}

/// The three columns of one key. The keys of the maps are start timestamps.
#[derive(Default, Serialize, Deserialize)]
struct Row {
    data: HashMap<u64, String>,
    lock: Option<Lock>,
    write: HashMap<u64, Record>,
}

/// The end of a transaction. A record never changes.
#[derive(Serialize, Deserialize)]
enum Record {
    Committed { commit_ts: u64 },
    RolledBack,
}

impl Row {
    fn get(&self, ts: u64) -> Response {
        // An older transaction that holds a lock may still commit below `ts`.
        if let Some(lock) = self.lock.as_ref().filter(|lock| lock.start_ts <= ts) {
            return Response::Locked(lock.clone());
        }

        let visible = self.commits().filter(|(commit_ts, _)| *commit_ts <= ts);
        let value = visible.max().map(|(_, start_ts)| &self.data[&start_ts]);
        Response::Ok {
            value: value.cloned(),
        }
    }

    fn prewrite(&mut self, lock: Lock, value: String) -> Response {
        let start_ts = lock.start_ts;
        if self.write.contains_key(&start_ts) {
            // This is a late copy of the request.
            return self.outcome(start_ts);
        }
        if self.commits().any(|(commit_ts, _)| commit_ts > start_ts) {
            return Response::Conflict;
        }
        if let Some(other) = self.lock.as_ref().filter(|held| held.start_ts != start_ts) {
            return Response::Locked(other.clone());
        }

        self.data.insert(start_ts, value);
        self.lock = Some(lock);
        OK
    }

    fn commit(&mut self, start_ts: u64, commit_ts: u64) -> Response {
        if self.unlock(start_ts) {
            self.write.insert(start_ts, Record::Committed { commit_ts });
        }
        self.outcome(start_ts)
    }

    fn rollback(&mut self, start_ts: u64) -> Response {
        self.unlock(start_ts);
        // A commit stays. Otherwise, the record refuses all late requests of this transaction.
        match *self.write.entry(start_ts).or_insert(Record::RolledBack) {
            Record::Committed { commit_ts } => Response::Committed { commit_ts },
            Record::RolledBack => Response::Aborted,
        }
    }

    /// Removes the lock if it belongs to this transaction. Returns whether it did.
    fn unlock(&mut self, start_ts: u64) -> bool {
        let lock = self.lock.take_if(|lock| lock.start_ts == start_ts);
        lock.is_some()
    }

    fn outcome(&self, start_ts: u64) -> Response {
        match self.write.get(&start_ts) {
            Some(Record::Committed { .. }) => OK,
            Some(Record::RolledBack) | None => Response::Aborted,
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

#[derive(Default)]
pub struct Client {
    start_ts: u64,
    /// Sorted: all clients lock in the same order, so two clients never wait for each other.
    writes: BTreeMap<String, String>,
}

impl Client {
    pub fn begin(&mut self, network: &mut impl Network) {
        self.start_ts = timestamp(network);
        self.writes.clear();
    }

    pub fn get(&mut self, network: &mut impl Network, key: &str) -> Option<String> {
        if let Some(value) = self.writes.get(key) {
            return Some(value.clone());
        }

        let request = Request::Get {
            key: key.into(),
            ts: self.start_ts,
        };
        match ask(network, key, &request) {
            Response::Ok { value } => value,
            other => unreachable!("a store does not answer `Get` with {other:?}"),
        }
    }

    pub fn set(&mut self, key: &str, value: &str) {
        self.writes.insert(key.into(), value.into());
    }

    pub fn commit(&mut self, network: &mut impl Network) -> Outcome {
        let start_ts = self.start_ts;
        let Some(primary) = self.writes.keys().next() else {
            return Outcome::Committed;
        };

        for (key, value) in &self.writes {
            let prewrite = Request::Prewrite {
                key: key.clone(),
                value: value.clone(),
                start_ts,
                primary: primary.clone(),
            };
            if ask(network, key, &prewrite) != OK {
                return self.abort(network);
            }
        }

        // Every reader with a higher timestamp now finds either the locks or the commit.
        let commit_ts = timestamp(network);
        if commit_key(network, primary, start_ts, commit_ts) != OK {
            return self.abort(network);
        }

        // The primary key has decided. If this client stops now, readers commit the other keys.
        for key in self.writes.keys().skip(1) {
            commit_key(network, key, start_ts, commit_ts);
        }
        Outcome::Committed
    }

    fn abort(&self, network: &mut impl Network) -> Outcome {
        for key in self.writes.keys() {
            roll_back_key(network, key, self.start_ts);
        }
        Outcome::Aborted
    }
}

/// Returns `Aborted` if another client has rolled the transaction back.
fn commit_key(network: &mut impl Network, key: &str, start_ts: u64, commit_ts: u64) -> Response {
    let request = Request::Commit {
        key: key.into(),
        start_ts,
        commit_ts,
    };
    ask(network, key, &request)
}

/// Returns `Committed` if it is too late for a rollback.
fn roll_back_key(network: &mut impl Network, key: &str, start_ts: u64) -> Response {
    let request = Request::Rollback {
        key: key.into(),
        start_ts,
    };
    ask(network, key, &request)
}

/// Sends a request to the store of the key, until no lock of another transaction blocks it.
fn ask(network: &mut impl Network, key: &str, request: &Request) -> Response {
    loop {
        match retry(network, Server::of_key(key), request) {
            Response::Locked(lock) if network.now() < lock.expires => network.wait(PAUSE_MS),
            Response::Locked(lock) => resolve(network, key, &lock),
            response => return response,
        }
    }
}

/// Removes an expired lock. The primary key decides whether its transaction is committed.
///
/// Rolling the primary back asks and decides in one step: it either finds the commit, or makes a
/// later commit impossible.
fn resolve(network: &mut impl Network, key: &str, lock: &Lock) {
    let start_ts = lock.start_ts;
    match roll_back_key(network, &lock.primary, start_ts) {
        Response::Committed { commit_ts } => commit_key(network, key, start_ts, commit_ts),
        _ => roll_back_key(network, key, start_ts),
    };
}

fn timestamp(network: &mut impl Network) -> u64 {
    match retry(network, Server::Oracle, &Request::Timestamp) {
        Response::Timestamp { ts } => ts,
        other => unreachable!("the oracle does not answer with {other:?}"),
    }
}

/// Repeats a request until a reply arrives. So a client always learns the outcome of its commit.
fn retry(network: &mut impl Network, to: Server, request: &Request) -> Response {
    loop {
        if let Some(response) = network.request(to, request) {
            return response;
        }
    }
}
