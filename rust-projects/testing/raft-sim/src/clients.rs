//! The clients of a simulation. Each client sends a request to a server, waits for the answer, and
//! pauses before the next request. The history of each key is recorded, and must be linearizable.

use std::collections::BTreeMap;

use executor::{Request, Watch};
use raft::{NodeId, Time};
use redis_replica::Answer;
use replica::Client;
use resp::Reply;
use simulation::Random;
use simulation::history::{Call, Operation, Response, Verdict, search};

use crate::cluster::{Cluster, Notification, Stepped, request};
use crate::counters::Sometimes;
use crate::invariants::{ExactlyOnce, MonotonicReads, Violation, broken};

/// Maximum number of operations on a key. Clients then use a new key, so that the check of the
/// history does not take too long.
const MAX_OPERATIONS: usize = 48;
/// Maximum number of states that the linearizability check of one key's history visits.
const MAX_STATES: usize = 50_000;
/// Length of the elements of collections. A few of them need records outside of the metadata.
const ELEMENT_BYTES: usize = 200;

/// Increments a counter by a read and a write, so that a script that sees an outdated value loses
/// an increment.
const INCREMENT_SCRIPT: &str =
    "local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n";

/// The request that the client has sent last. An increment with WATCH consists of three requests.
#[derive(Debug)]
enum WatchStage {
    Watch(Request),
    Get(Vec<Watch>),
    Exec { value: i64 },
}

/// A key with the history of its operations.
#[derive(Debug, Default)]
struct Key {
    name: String,
    calls: Vec<Call>,
    /// Number of operations on the key that have no answer yet.
    open: usize,
}

/// One operation of a request that has no answer yet.
#[derive(Clone, Debug)]
struct Part {
    /// Position in `Clients::keys`.
    key: usize,
    /// Position in the key's history.
    call: usize,
    /// The result of [`MonotonicReads::begin`] for this operation.
    at_least: i64,
}

/// A request that has no answer yet.
#[derive(Debug)]
struct Waiting {
    client: usize,
    node: NodeId,
    reads: bool,
    parts: Vec<Part>,
    stage: Option<WatchStage>,
}

/// All clients of a simulation, and the histories of the keys that they use.
#[derive(Debug)]
pub(crate) struct Clients {
    random: Random,
    /// Time of each client's next request; `None` while the client waits for an answer.
    next: Vec<Option<Time>>,
    /// Maximum pause between an answer and the client's next request, in microseconds.
    think_us: u64,
    retired: bool,
    waiting: BTreeMap<Client, Waiting>,
    /// All keys that the clients have used.
    keys: Vec<Key>,
    /// Positions in `keys` of the keys in use. Clients choose one of them at random.
    current: Vec<usize>,
    /// Number of requests and answers so far. It serves as the time in the histories, and as a
    /// unique value for each write.
    logical_time: u64,
    exactly_once: ExactlyOnce,
    monotonic_reads: MonotonicReads,
    /// Number of linearizable histories.
    pub(crate) linearizable: u64,
    /// Number of histories whose check took too long.
    pub(crate) inconclusive: u64,
    /// Number of requests that were executed.
    pub(crate) served: u64,
}

/// Returns whether the key at position `slot` of `Clients::current` is a counter. At even
/// positions, the keys are registers.
fn is_counter(slot: usize) -> bool {
    slot % 2 == 1
}

/// Returns the request that reads a key. The name of a key ends with its type, except for a string.
/// A list is a counter whose value is its length. A register can also be a field of the key `hash`.
pub(crate) fn read_request(name: &str) -> Vec<Request> {
    match name.rsplit_once(':') {
        Some((_, "list")) => request(&["LLEN", name]),
        Some((_, "field")) => request(&["HGET", "hash", name]),
        _ => request(&["GET", name]),
    }
}

impl Clients {
    pub(crate) fn new(mut random: Random) -> Self {
        let clients = random.between(2, 6);
        Self::with_count(clients, random)
    }

    /// Creates this number of clients.
    pub(crate) fn with_count(clients: u64, mut random: Random) -> Self {
        let slots = usize::try_from(random.between(2, 6)).unwrap_or(2);
        let think_us = random.between(1, 10) * 4000;
        let mut all = Self {
            next: (0..clients)
                .map(|client| Some(Time::from_millis(200 + client)))
                .collect(),
            random,
            think_us,
            retired: false,
            waiting: BTreeMap::new(),
            keys: Vec::new(),
            current: Vec::new(),
            logical_time: 0,
            exactly_once: ExactlyOnce::default(),
            monotonic_reads: MonotonicReads::default(),
            linearizable: 0,
            inconclusive: 0,
            served: 0,
        };

        for slot in 0..slots {
            let key = all.new_key(slot);
            all.current.push(key);
        }
        all
    }

    /// Adds a key and returns its position. Its name begins with `c` for a counter or `r` for a
    /// register. Every third key is stored in a collection.
    fn new_key(&mut self, slot: usize) -> usize {
        let kind = if is_counter(slot) { 'c' } else { 'r' };
        let suffix = match (self.keys.len() % 3, is_counter(slot)) {
            (0, true) => ":list",
            (0, false) => ":field",
            _ => "",
        };
        let name = format!("{kind}{slot}.{}{suffix}", self.keys.len());
        self.keys.push(Key {
            name,
            ..Key::default()
        });
        self.keys.len() - 1
    }

    /// Returns the time at which a client sends the next request; `None` if all clients wait for
    /// answers.
    pub(crate) fn next_time(&self) -> Option<Time> {
        self.next.iter().flatten().min().copied()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Stops all clients from sending further requests.
    pub(crate) fn retire(&mut self) {
        self.retired = true;
        self.next.fill(None);
    }

    /// Sends the requests whose time has come.
    pub(crate) fn ask(&mut self, cluster: &mut Cluster) -> Stepped {
        let now = cluster.now();
        for client in 0..self.next.len() {
            if self.next[client].is_some_and(|at| at <= now) {
                self.ask_one(client, cluster)?;
            }
        }
        Ok(())
    }

    fn ask_one(&mut self, client: usize, cluster: &mut Cluster) -> Stepped {
        let now = cluster.now();
        let running: Vec<_> = cluster
            .ids()
            .filter(|&id| cluster.replica(id).is_some())
            .collect();
        let Some(node) = self.random.pick(&running) else {
            self.next[client] = Some(now + Time::from_millis(50));
            return Ok(());
        };
        self.next[client] = None;

        let reads = self.random.chance(400);
        let mut parts = Vec::new();
        let mut requests = Vec::new();
        let count = if self.random.chance(150) { 2 } else { 1 };
        for _ in 0..count {
            let (part, request) = self.operation(reads);
            parts.push(part);
            requests.extend(request);
        }
        if !reads && self.random.chance(50) {
            // Write a key that expires. No client reads it, but the servers' hashes include it.
            requests.extend(request(&["SET", "expiring", "x", "PX", "40"]));
        }
        if cluster.network.is_partitioned() {
            cluster.counters.add(Sometimes::AskedInPartition);
        }

        // Some increments become a transaction: WATCH, GET, and then SET.
        let mut stage = None;
        let key = &self.keys[parts[0].key];
        if requests.len() == 1
            && key.calls[parts[0].call].operation == Operation::Increment
            && !key.name.ends_with(":list")
            && self.random.chance(250)
        {
            requests[0] = Request::watch(Default::default(), &[key.name.clone().into()]);
            stage = Some(WatchStage::Watch(requests[0].clone()));
        }

        let waiting = Waiting {
            client,
            node,
            reads,
            parts,
            stage,
        };
        self.send(waiting, requests, cluster)
    }

    /// Sends the next request of an increment with WATCH, or ends the increment.
    fn continue_watch(
        &mut self,
        mut waiting: Waiting,
        replies: &[Reply],
        cluster: &mut Cluster,
    ) -> Stepped {
        let key = self.keys[waiting.parts[0].key].name.clone();
        let (stage, request) = match waiting.stage.take() {
            Some(WatchStage::Watch(watch)) => {
                let watches = watch
                    .watches(&replies[0])
                    .expect("WATCH has no reason to fail");
                (WatchStage::Get(watches), request(&["GET", &key]))
            }
            Some(WatchStage::Get(watches)) => {
                let value = value(replies.last())? + 1;
                let set = vec!["SET".into(), key.into(), value.to_string().into()];
                let exec = Request::transaction(Default::default(), vec![set], watches);
                (
                    WatchStage::Exec { value },
                    vec![exec.expect("SET is valid")],
                )
            }
            Some(WatchStage::Exec { value }) if replies != [Reply::NullArray] => {
                cluster.counters.add(Sometimes::WatchHeld);
                let answer = Answer::Replies(vec![Reply::Integer(value)]);
                return self.answered(&waiting, &answer, cluster.now());
            }
            _ => {
                cluster.counters.add(Sometimes::WatchAborted);
                return self.answered(&waiting, &Answer::Stale, cluster.now());
            }
        };

        waiting.reads = matches!(stage, WatchStage::Get(_));
        waiting.stage = Some(stage);
        self.send(waiting, request, cluster)
    }

    fn send(&mut self, waiting: Waiting, request: Vec<Request>, cluster: &mut Cluster) -> Stepped {
        let node = waiting.node;
        let asked = if waiting.reads {
            cluster.read(node, request)?
        } else {
            cluster.write(node, request)?
        };
        self.waiting.insert(asked, waiting);

        // The server may have crashed while it processed this request.
        if cluster.replica(node).is_none() {
            self.stopped(node, cluster)?;
        }
        Ok(())
    }

    /// Chooses a random operation on a random key, and records its start. If `reads` is true, the
    /// operation only reads.
    fn operation(&mut self, reads: bool) -> (Part, Vec<Request>) {
        let slot = usize::try_from(self.random.below(self.current.len() as u64)).unwrap_or(0);
        if self.keys[self.current[slot]].calls.len() >= MAX_OPERATIONS {
            self.current[slot] = self.new_key(slot);
        }
        let key = self.current[slot];

        self.logical_time += 1;
        let operation = match (reads || self.random.chance(100), is_counter(slot)) {
            (true, _) => Operation::Get,
            (false, true) => Operation::Increment,
            (false, false) => Operation::Set(i64::try_from(self.logical_time).unwrap_or(0)),
        };

        let name = &self.keys[key].name;
        let request = match operation {
            Operation::Get => read_request(name),
            Operation::Increment if name.ends_with(":list") => {
                request(&["RPUSH", name, &"x".repeat(ELEMENT_BYTES)])
            }
            Operation::Set(value) if name.ends_with(":field") => {
                request(&["HSET", "hash", name, &format!("{value:0ELEMENT_BYTES$}")])
            }
            Operation::Increment if self.random.chance(300) => {
                request(&["EVAL", INCREMENT_SCRIPT, "1", name])
            }
            Operation::Increment => request(&["INCR", name]),
            Operation::Set(value) => request(&["SET", name, &value.to_string()]),
            Operation::Delete => request(&["DEL", name]),
        };

        let known = &mut self.keys[key];
        known.open += 1;
        known.calls.push(Call {
            operation,
            called: self.logical_time,
            returned: None,
        });

        let at_least = self.monotonic_reads.begin(&known.name);
        let call = known.calls.len() - 1;
        let part = Part {
            key,
            call,
            at_least,
        };
        (part, request)
    }

    /// Processes a notification from the cluster: a server has answered a client, or has stopped.
    pub(crate) fn notify(&mut self, notification: &Notification, cluster: &mut Cluster) -> Stepped {
        match notification {
            Notification::Stopped(node) => self.stopped(*node, cluster),
            Notification::Answered {
                node,
                client,
                answer,
            } => {
                let Some(waiting) = self.waiting.remove(client) else {
                    return Ok(());
                };
                if let Answer::Replies(replies) = answer {
                    count_served(*node, &waiting, cluster);
                    if waiting.stage.is_some() {
                        return self.continue_watch(waiting, replies, cluster);
                    }
                }
                self.answered(&waiting, answer, cluster.now())
            }
        }
    }

    /// Handles the stop of a server. Its clients never learn the outcome of their open requests.
    fn stopped(&mut self, node: NodeId, cluster: &Cluster) -> Stepped {
        let orphaned: Vec<_> = self
            .waiting
            .extract_if(.., |_, waiting| waiting.node == node)
            .collect();
        orphaned
            .into_iter()
            .try_for_each(|(_, waiting)| self.answered(&waiting, &Answer::Unknown, cluster.now()))
    }

    fn answered(&mut self, waiting: &Waiting, answer: &Answer, now: Time) -> Stepped {
        let think = self.random.micros(0, self.think_us);
        if !self.retired {
            self.next[waiting.client] = Some(now + think);
        }

        self.logical_time += 1;
        for (position, part) in waiting.parts.iter().enumerate() {
            match answer {
                Answer::Replies(replies) => {
                    let value = value(replies.get(position))?;
                    self.returned(part, value)?;
                }
                Answer::Unknown => self.outcome_unknown(part),
                Answer::Refused(_)
                | Answer::MembershipError(_)
                | Answer::Stale
                | Answer::NoLeader
                | Answer::Leads(_)
                | Answer::Readable(_)
                | Answer::Claim(_)
                | Answer::Done(_) => self.not_executed(part),
            }
        }
        self.served += u64::from(matches!(answer, Answer::Replies(_)));

        let keys = waiting.parts.iter().map(|part| part.key);
        for key in keys.collect::<std::collections::BTreeSet<_>>() {
            let is_done = self.keys[key].calls.len() >= MAX_OPERATIONS && self.keys[key].open == 0;
            if is_done && !self.current.contains(&key) {
                self.check_history(key)?;
            }
        }
        Ok(())
    }

    fn returned(&mut self, part: &Part, value: i64) -> Stepped {
        let key = &mut self.keys[part.key];
        key.open -= 1;
        let call = &mut key.calls[part.call];
        let response = match call.operation {
            Operation::Set(_) => Response::Done,
            // A missing value is read as 0, which no client writes.
            Operation::Get => Response::Value((value != 0).then_some(value)),
            Operation::Increment | Operation::Delete => Response::Number(value),
        };
        call.returned = Some((self.logical_time, response));

        match call.operation {
            Operation::Set(_) | Operation::Delete => return Ok(()),
            Operation::Increment => self.exactly_once.incremented(&key.name, value)?,
            Operation::Get => {}
        }
        if key.name.starts_with('c') {
            self.monotonic_reads.end(&key.name, part.at_least, value)?;
        }
        Ok(())
    }

    /// Records the end of an operation that may have taken effect.
    fn outcome_unknown(&mut self, part: &Part) {
        let key = &mut self.keys[part.key];
        key.open -= 1;
        if key.calls[part.call].operation == Operation::Increment {
            self.exactly_once.unknown(&key.name);
        }
    }

    /// Records the end of an operation that certainly had no effect.
    fn not_executed(&mut self, part: &Part) {
        let key = &mut self.keys[part.key];
        key.open -= 1;
        // A read without an answer has no influence on the check of the history.
        key.calls[part.call].operation = Operation::Get;
    }

    /// Checks that the complete history of a key is linearizable.
    fn check_history(&mut self, key: usize) -> Stepped {
        let key = &mut self.keys[key];
        let calls = std::mem::take(&mut key.calls);
        match search(&calls, MAX_STATES) {
            Verdict::Linearizable => self.linearizable += 1,
            Verdict::Inconclusive => self.inconclusive += 1,
            Verdict::Impossible => {
                return broken(
                    "linearizability",
                    format!("the history of {} is not linearizable: {calls:?}", key.name),
                );
            }
        }
        Ok(())
    }

    /// Checks the histories of all keys that are not checked yet.
    pub(crate) fn check_histories(&mut self) -> Stepped {
        (0..self.keys.len()).try_for_each(|key| self.check_history(key))
    }

    /// Returns the names of all counters that the clients have used.
    pub(crate) fn counters(&self) -> impl Iterator<Item = &str> {
        let names = self.keys.iter().map(|key| key.name.as_str());
        names.filter(|name| name.starts_with('c'))
    }

    /// Checks the final value of a counter against the number of its increments.
    pub(crate) fn counter_ended(&self, counter: &str, reply: Option<&Reply>) -> Stepped {
        self.exactly_once.ended(counter, value(reply)?)
    }
}

fn count_served(node: NodeId, waiting: &Waiting, cluster: &mut Cluster) {
    let leads = cluster.leader() == Some(node);
    match (waiting.reads, leads) {
        (true, true) => cluster.counters.add(Sometimes::ReadOnLeader),
        (true, false) => cluster.counters.add(Sometimes::ReadOnFollower),
        (false, false) => cluster.counters.add(Sometimes::WriteOnFollower),
        (false, true) => {}
    }
}

/// Returns the number in a reply. Returns 0 if the reply is OK or the value is missing.
fn value(reply: Option<&Reply>) -> Stepped<i64> {
    let value = match reply {
        Some(Reply::Integer(value)) => Some(*value),
        Some(Reply::Null | Reply::Simple(_)) => Some(0),
        Some(Reply::Bulk(text)) => std::str::from_utf8(text)
            .ok()
            .and_then(|text| text.parse().ok()),
        _ => None,
    };
    value.ok_or_else(|| Violation {
        invariant: "replies",
        description: format!("a client received the unexpected reply {reply:?}"),
    })
}
