//! Records the history of each key during a run, and the times of acknowledged writes.
//!
//! There are two kinds of keys: registers (SET with unique values, GET, DEL) and counters (INCR,
//! GET). Not all of them are strings: see [`words`]. A few keys are in use at a time. After a fixed
//! number of operations, a key is replaced by a new one, and its history is checked once all its
//! operations have ended.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::SmallRng;
use resp::Reply;
use serde_json::json;
use simulation::history::{Call, Operation, Response, Verdict};
use test_support::doing;

use super::locked;

/// Maximum number of operations on a key, not counting the last read at the end of the run.
pub(crate) const MAX_OPERATIONS: usize = 999;
/// Number of keys that clients use at the same time.
const KEYS: usize = 12;
/// Length of a value in bytes. Values are numbers, padded with zeros so that they fill files and
/// disks.
const VALUE_BYTES: usize = 1000;
/// Number of counters among the keys that clients use. The other keys are registers.
const COUNTERS: usize = 3;

/// An operation that a client has started, and that has no answer yet.
#[derive(Debug)]
pub(crate) struct Ticket {
    key: usize,
    call: usize,
    pub(crate) operation: Operation,
    /// The request for this operation: its name and its arguments.
    pub(crate) words: Vec<Vec<u8>>,
}

/// The result of a call, as far as its client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallResult {
    Response(Response),
    /// The outcome is unknown: the operation may have taken effect, or may still do so.
    Unknown,
    /// The operation had no effect and never will have one.
    NotDone,
}

/// Number of operations by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) answered: u64,
    pub(crate) acknowledged_writes: u64,
    pub(crate) unknown: u64,
    pub(crate) not_done: u64,
}

#[derive(Debug, Default)]
struct Key {
    calls: Vec<Call>,
    in_flight: usize,
    is_retired: bool,
}

/// The longest times during which no write was acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unavailable {
    pub(crate) longest: Duration,
    /// The longest time without an acknowledged write during which a majority of the nodes always
    /// worked normally.
    pub(crate) longest_with_majority: Duration,
}

#[derive(Debug, Default)]
struct Inner {
    keys: Vec<Key>,
    in_use: Vec<usize>,
    last_value: i64,
    counts: Counts,
    last_acknowledged: Duration,
    unavailable: Unavailable,
    has_majority: bool,
    /// True if `has_majority` has been true ever since the last acknowledged write.
    had_majority_since: bool,
}

/// The histories of all keys, and the counts of a run.
#[derive(Debug)]
pub(crate) struct Recorder {
    began: Instant,
    inner: Mutex<Inner>,
}

/// Returns the name of a key. It begins with `c` for a counter, and with `r` for a register.
pub(crate) fn name(key: usize) -> String {
    let kind = if is_counter(key) { 'c' } else { 'r' };
    format!("{kind}{key}")
}

/// Returns whether a key is a counter. Otherwise it is a register.
fn is_counter(key: usize) -> bool {
    key % KEYS < COUNTERS
}

/// Returns the request for an operation. A counter is a string, the length of a list, or a score in
/// the key `scores`. A register is a string, or a field of the key `fields`.
fn words(key: usize, operation: Operation) -> Vec<Vec<u8>> {
    let name = name(key);
    let request = match (key % KEYS, operation) {
        (1, Operation::Get) => format!("LLEN {name}"),
        (1, Operation::Increment) => format!("RPUSH {name} element"),
        (2, Operation::Get) => format!("ZSCORE scores {name}"),
        (2, Operation::Increment) => format!("ZINCRBY scores 1 {name}"),
        (3..6, Operation::Get) => format!("HGET fields {name}"),
        (3..6, Operation::Delete) => format!("HDEL fields {name}"),
        (3..6, Operation::Set(value)) => format!("HSET fields {name} {value:0VALUE_BYTES$}"),
        (_, Operation::Get) => format!("GET {name}"),
        (_, Operation::Delete) => format!("DEL {name}"),
        (_, Operation::Increment) => format!("INCR {name}"),
        (_, Operation::Set(value)) => format!("SET {name} {value:0VALUE_BYTES$}"),
    };
    request.split(' ').map(Vec::from).collect()
}

impl Recorder {
    pub(crate) fn new() -> Self {
        let inner = Inner {
            keys: (0..KEYS).map(|_| Key::default()).collect(),
            in_use: (0..KEYS).collect(),
            has_majority: true,
            had_majority_since: true,
            ..Inner::default()
        };
        Self {
            began: Instant::now(),
            inner: Mutex::new(inner),
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        locked(&self.inner)
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Chooses a random operation on a random key, and records its start.
    pub(crate) fn begin(&self, rng: &mut SmallRng) -> Ticket {
        let mut inner = self.inner();
        let slot = rng.random_range(0..KEYS);
        let key = inner.in_use[slot];
        let operation = match (is_counter(key), rng.random_range(0..100)) {
            (_, 0..45) => Operation::Get,
            (true, _) => Operation::Increment,
            (false, 45..50) => Operation::Delete,
            (false, _) => {
                inner.last_value += 1;
                Operation::Set(inner.last_value)
            }
        };
        inner.call(key, operation, self.now())
    }

    /// Records the start of the last read of a key, at the end of the run.
    pub(crate) fn begin_last_read(&self, key: usize) -> Ticket {
        self.inner().call(key, Operation::Get, self.now())
    }

    /// Records the outcome of an operation. If this was the last operation on a key that is not
    /// used any more, returns the key and its history.
    pub(crate) fn end(&self, ticket: &Ticket, outcome: CallResult) -> Option<(usize, Vec<Call>)> {
        let mut inner = self.inner();
        let now = self.now();
        let is_read = ticket.operation == Operation::Get;
        match outcome {
            CallResult::Response(_) => inner.counts.answered += 1,
            CallResult::Unknown => inner.counts.unknown += 1,
            CallResult::NotDone => inner.counts.not_done += 1,
        }

        let key = &mut inner.keys[ticket.key];
        key.in_flight -= 1;
        let call = &mut key.calls[ticket.call];
        match outcome {
            CallResult::Response(response) => call.returned = Some((nanos(now), response)),
            CallResult::Unknown => {}
            // Replace an operation without effect by a read without a result. Such a read fits into
            // every history.
            CallResult::NotDone => call.operation = Operation::Get,
        }

        let is_done = key.is_retired && key.in_flight == 0;
        let history = is_done.then(|| (ticket.key, key.calls.clone()));
        if !is_read && matches!(outcome, CallResult::Response(_)) {
            inner.acknowledged(now);
        }
        history
    }

    /// Records whether a majority of the nodes works normally from now on.
    pub(crate) fn set_majority(&self, has_majority: bool) {
        let mut inner = self.inner();
        inner.has_majority = has_majority;
        inner.had_majority_since &= has_majority;
    }

    pub(crate) fn counts(&self) -> Counts {
        self.inner().counts
    }

    pub(crate) fn unavailable(&self) -> Unavailable {
        self.inner().unavailable
    }

    /// Returns the number of keys, including those that were not used yet.
    pub(crate) fn keys(&self) -> usize {
        self.inner().keys.len()
    }

    /// Returns the history of a key.
    pub(crate) fn history(&self, key: usize) -> Vec<Call> {
        self.inner().keys[key].calls.clone()
    }

    /// Writes the history of each key as a line of JSON, for the program in `porcupine`.
    pub(crate) fn write(&self, path: &Path) -> test_support::Result<()> {
        let write = || {
            let mut file = BufWriter::new(File::create(path)?);
            for (key, Key { calls, .. }) in self.inner().keys.iter().enumerate() {
                if !calls.is_empty() {
                    let calls = Vec::from_iter(calls.iter().map(to_json));
                    writeln!(file, "{}", json!({ "key": name(key), "calls": calls }))?;
                }
            }
            file.flush()
        };
        write().map_err(doing(format!("write {}", path.display())))
    }
}

fn to_json(call: &Call) -> serde_json::Value {
    let (operation, argument) = match call.operation {
        Operation::Get => ("get", 0),
        Operation::Set(value) => ("set", value),
        Operation::Delete => ("delete", 0),
        Operation::Increment => ("increment", 0),
    };
    let result = match call.returned {
        Some((_, Response::Value(Some(number)) | Response::Number(number))) => number,
        Some((_, Response::Value(None) | Response::Done)) | None => 0,
    };

    json!({
        "operation": operation,
        "argument": argument,
        "called": call.called,
        "returned": call.returned.map(|(time, _)| time),
        "result": result,
    })
}

impl Inner {
    fn call(&mut self, key: usize, operation: Operation, now: Duration) -> Ticket {
        let known = &mut self.keys[key];
        known.in_flight += 1;
        known.calls.push(Call {
            operation,
            called: nanos(now),
            returned: None,
        });
        let call = known.calls.len() - 1;

        if known.calls.len() == MAX_OPERATIONS {
            known.is_retired = true;
            let slot = key % KEYS;
            // The new key gets the old number plus `KEYS`. So two keys never have the same number,
            // but some smaller numbers may not be used yet.
            let next = key + KEYS;
            self.keys
                .resize_with(self.keys.len().max(next + 1), Key::default);
            self.in_use[slot] = next;
        }

        Ticket {
            key,
            call,
            operation,
            words: words(key, operation),
        }
    }

    fn acknowledged(&mut self, now: Duration) {
        self.counts.acknowledged_writes += 1;
        let gap = now.saturating_sub(self.last_acknowledged);
        // Ignore the time before the first write, in which the first leader was elected.
        if self.last_acknowledged > Duration::ZERO {
            self.unavailable.longest = self.unavailable.longest.max(gap);
            if self.had_majority_since {
                let longest = self.unavailable.longest_with_majority.max(gap);
                self.unavailable.longest_with_majority = longest;
            }
        }
        self.last_acknowledged = now;
        self.had_majority_since = self.has_majority;
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("no run lasts 500 years")
}

/// Returns the outcome of an operation, given the node's reply. Returns an error if no correct node
/// sends this reply.
pub(crate) fn outcome(operation: Operation, reply: &Reply) -> Result<CallResult, String> {
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<i64>().ok();
    let response = match (operation, reply) {
        (_, Reply::Error(error)) if error.starts_with("UNKNOWN") => return Ok(CallResult::Unknown),
        (_, Reply::Error(error))
            if error.contains("nothing was done") || error.starts_with("LOADING") =>
        {
            return Ok(CallResult::NotDone);
        }
        (Operation::Set(_), Reply::Simple(text)) if text == "OK" => Some(Response::Done),
        (Operation::Set(_), Reply::Integer(0 | 1)) => Some(Response::Done),
        (Operation::Get, Reply::Null | Reply::Integer(0)) => Some(Response::Value(None)),
        (Operation::Get, Reply::Integer(len)) => Some(Response::Value(Some(*len))),
        (Operation::Increment, Reply::Bulk(score)) => number(score).map(Response::Number),
        (Operation::Get, Reply::Bulk(text)) => {
            number(text).map(|value| Response::Value(Some(value)))
        }
        (Operation::Delete | Operation::Increment, Reply::Integer(number)) => {
            Some(Response::Number(*number))
        }
        _ => None,
    };
    response
        .map(CallResult::Response)
        .ok_or_else(|| format!("unexpected reply to {operation:?}: {reply:?}"))
}

/// For each key, the result of the last check of its history.
#[derive(Debug, Default)]
pub(crate) struct Verdicts {
    last: BTreeMap<usize, Verdict>,
    /// Number of keys whose history became invalid only with the last read. In this case an
    /// acknowledged write was lost, or a refused write took effect.
    pub(crate) lost: usize,
}

impl Verdicts {
    /// Records the result of a check of a key's history, which replaces an earlier result. Returns
    /// true if the history is now invalid and was not before.
    pub(crate) fn add(&mut self, key: usize, verdict: Verdict) -> bool {
        let before = self.last.insert(key, verdict);
        let is_new = verdict == Verdict::Impossible && before != Some(Verdict::Impossible);
        if is_new && before == Some(Verdict::Linearizable) {
            self.lost += 1;
        }
        is_new
    }

    /// Returns the keys whose history is not linearizable.
    pub(crate) fn impossible(&self) -> Vec<usize> {
        let last = self.last.iter();
        let last = last.filter(|(_, verdict)| **verdict == Verdict::Impossible);
        last.map(|(&key, _)| key).collect()
    }

    pub(crate) fn count(&self, verdict: Verdict) -> usize {
        self.last
            .values()
            .filter(|&&found| found == verdict)
            .count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use simulation::history::search;

    /// A key-value store in memory that answers the requests of the test.
    #[derive(Default)]
    struct Store(BTreeMap<Vec<u8>, i64>);

    impl Store {
        fn answer(&mut self, words: &[Vec<u8>]) -> Reply {
            let (key, value) = match words[0].as_slice() {
                b"ZSCORE" | b"ZINCRBY" | b"HGET" | b"HDEL" => (words[words.len() - 1].clone(), 0),
                b"HSET" => (words[2].clone(), 3),
                _ => (words[1].clone(), 2),
            };
            match words[0].as_slice() {
                b"GET" | b"LLEN" | b"ZSCORE" | b"HGET" => match self.0.get(&key) {
                    Some(value) => Reply::bulk(value.to_string()),
                    None => Reply::Null,
                },
                b"DEL" | b"HDEL" => Reply::Integer(i64::from(self.0.remove(&key).is_some())),
                b"INCR" | b"RPUSH" | b"ZINCRBY" => {
                    let count = self.0.entry(key).or_default();
                    *count += 1;
                    Reply::Integer(*count)
                }
                _ => {
                    let value = String::from_utf8(words[value].clone()).unwrap();
                    self.0.insert(key, value.parse().unwrap());
                    Reply::OK
                }
            }
        }
    }

    #[test]
    fn recorder_switches_keys_after_a_limited_number_of_operations() {
        let recorder = Recorder::new();
        let mut store = Store::default();
        let mut rng = SmallRng::seed_from_u64(1);
        let mut done = BTreeMap::new();
        while done.len() < KEYS {
            let ticket = recorder.begin(&mut rng);
            let reply = store.answer(&ticket.words);
            let outcome = outcome(ticket.operation, &reply).unwrap();
            done.extend(recorder.end(&ticket, outcome));
        }
        for (key, calls) in done {
            assert_eq!(calls.len(), MAX_OPERATIONS, "{}", name(key));
            assert_eq!(search(&calls, 10_000), Verdict::Linearizable);
        }
    }

    #[test]
    fn error_reply_decides_which_outcome_is_recorded() {
        let outcome_of_error =
            |text: &'static str| outcome(Operation::Increment, &Reply::error(text));
        assert_eq!(
            outcome_of_error("UNKNOWN outcome: read first"),
            Ok(CallResult::Unknown)
        );
        assert_eq!(
            outcome_of_error("BUSY too much; nothing was done, try again"),
            Ok(CallResult::NotDone)
        );
        assert!(outcome_of_error("ERR syntax error").is_err());
        assert!(outcome(Operation::Set(1), &Reply::Null).is_err());
        assert!(outcome(Operation::Get, &Reply::bulk("not a number")).is_err());
    }

    #[test]
    fn history_contains_only_writes_that_may_have_been_executed() {
        let recorder = Recorder::new();
        for (key, end) in [
            (COUNTERS, CallResult::NotDone),
            (COUNTERS + 1, CallResult::Unknown),
        ] {
            let ticket = recorder
                .inner()
                .call(key, Operation::Set(5), recorder.now());
            recorder.end(&ticket, end);
            let read = recorder.begin_last_read(key);
            recorder.end(&read, CallResult::Response(Response::Value(Some(5))));
            let verdict = search(&recorder.history(key), 1000);
            let expected = match end {
                CallResult::NotDone => Verdict::Impossible,
                _ => Verdict::Linearizable,
            };
            assert_eq!(verdict, expected, "{end:?}");
        }
    }

    #[test]
    fn outages_with_a_running_majority_are_measured_separately() {
        let mut inner = Inner {
            has_majority: true,
            had_majority_since: true,
            ..Inner::default()
        };
        let at = Duration::from_secs;
        inner.acknowledged(at(3));
        inner.acknowledged(at(4));
        inner.had_majority_since = false;
        inner.acknowledged(at(10));
        inner.acknowledged(at(12));
        assert_eq!(inner.unavailable.longest, at(6));
        assert_eq!(inner.unavailable.longest_with_majority, at(2));
    }
}
