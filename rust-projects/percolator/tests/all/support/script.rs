//! Scenarios as text: lines that begin with `> ` are commands, the indented lines after them are
//! their output, and everything else is a comment.
//!
//! ```text
//!   prewrite START primary=K [ttl=MS] [min=TS] [update=TS] [read=TS] [async=K,K|one-phase] INTENT...     put:K=V insert:K=V delete:K lock:K absent:K, with ! a pessimistic lock is held
//!   commit START COMMIT [held=FROM,TO] K...      rollback START K...      heartbeat START K MS
//!   lock START primary=K update=TS [ttl=MS] [min=TS] [new] [existing] K...      release START UPDATE K...      secondaries START K...
//!   status START K now=TS [caller=TS] [force] [pessimistic] [two-phases]
//!   resolve START COMMIT|rolled-back K...      resolve-rolled-back START K...
//!   get K TS      batch-get TS K...      scan FROM TO TS [limit=N] [reverse]        get and scan take bypass=START and access=START
//!   locks FROM TO MAX [limit=N]
//!   garbage FROM TO TS LIMIT      collect TS K...      destroy FROM TO
//!   show      the three columns
//! ```
//!
//! A timestamp is a number, `max`, or `12ms` for the first one of a millisecond. `V*300` is V three
//! hundred times. `-` is an open end of a range.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use percolator::{
    Acquire, BatchGet, CheckSecondaries, CheckStatus, Collect, Commit, Error, Get, Heartbeat,
    Intent, Mode, Mutation, MvccReader, Pair, Prewrite, Prewritten, ReadAt, Refusal, Release,
    Request, Resolve, ResolveRolledBack, Rollback, Scan, Secondaries, Timestamp, TxnStatus,
    destroy, garbage, scan_locks,
};
use storage::{Direction, Engine, KeyRange, MemoryEngine};

use super::draw;

/// Runs a scenario and returns its text with the actual output.
pub(crate) fn play(scenario: &str) -> String {
    let engine = MemoryEngine::new();
    let mut out = String::new();
    for line in scenario.lines() {
        if line.starts_with("  ") {
            continue;
        }
        out += line;
        out += "\n";
        if let Some(command) = line.strip_prefix("> ") {
            out += &run(&engine, command);
        }
    }
    out
}

/// The words of a command: named arguments such as `ttl=5`, and the remaining words in order.
struct Words<'a> {
    named: BTreeMap<&'a str, &'a str>,
    plain: Vec<&'a str>,
}

impl<'a> Words<'a> {
    const NAMES: [&'static str; 14] = [
        "read", "async", "primary", "ttl", "min", "update", "now", "caller", "limit", "bypass",
        "access", "held", "latest", "accepts",
    ];

    fn of(command: &'a str) -> Self {
        let mut words = Self {
            named: BTreeMap::new(),
            plain: Vec::new(),
        };
        for word in command.split_whitespace() {
            match word.split_once('=') {
                Some((name, value)) if Self::NAMES.contains(&name) => {
                    words.named.insert(name, value);
                }
                _ => words.plain.push(word),
            }
        }
        words
    }

    fn timestamp(&self, name: &str) -> Timestamp {
        self.named
            .get(name)
            .map_or(Timestamp::ZERO, |ts| timestamp(ts))
    }

    fn number(&self, name: &str, default: u64) -> u64 {
        self.named.get(name).map_or(default, |n| n.parse().unwrap())
    }

    fn at(&self, ts: &str) -> ReadAt {
        let one = |name| self.named.get(name).map(|ts| timestamp(ts)).into_iter();
        ReadAt {
            ts: timestamp(ts),
            bypass: one("bypass").collect(),
            access: one("access").collect(),
            must_be_latest: self.named.contains_key("latest"),
        }
    }

    /// Removes `flag` from the positional arguments. Returns false if it is missing.
    fn flag(&mut self, flag: &str) -> bool {
        let before = self.plain.len();
        self.plain.retain(|word| *word != flag);
        self.plain.len() < before
    }
}

fn run(engine: &MemoryEngine, command: &str) -> String {
    let mut words = Words::of(command);
    let name = words.plain.remove(0);
    let columns = MvccReader::new(engine);
    match name {
        "show" => draw::columns(engine),
        "get" | "batch-get" | "scan" | "locks" | "garbage" => read(columns, name, words),
        _ => change(engine, name, words),
    }
}

fn read(columns: MvccReader<'_>, name: &str, mut words: Words<'_>) -> String {
    let direction = if words.flag("reverse") {
        Direction::Reverse
    } else {
        Direction::Forward
    };
    let limit = usize::try_from(words.number("limit", 100)).unwrap();
    let plain = &words.plain;
    match name {
        "get" => {
            let get = Get {
                key: key(plain[0]),
                at: words.at(plain[1]),
            };
            match get.execute(columns).map(|effects| effects.reply) {
                Ok(Some(value)) => format!("  {}\n", draw::text(&value)),
                Ok(None) => "  (none)\n".to_owned(),
                Err(error) => refused(&error),
            }
        }
        "batch-get" => {
            let batch_get = BatchGet {
                keys: keys(&plain[1..]),
                at: words.at(plain[0]),
            };
            pairs(&batch_get.execute(columns).unwrap().reply)
        }
        "garbage" => {
            let range = range(plain[0], plain[1]);
            let limit = plain[3].parse().unwrap();
            let found = garbage(columns, &range, timestamp(plain[2]), limit).unwrap();
            let names: Vec<_> = found.keys.iter().map(|key| draw::text(key)).collect();
            let more = found.rest.map_or("", |_| ", more to look at");
            format!("  [{}]{more}\n", names.join(" "))
        }
        "scan" => {
            let scan = Scan {
                range: range(plain[0], plain[1]),
                direction,
                limit,
                max_key_bytes: usize::MAX,
                at: words.at(plain[2]),
            };
            pairs(&scan.execute(columns).unwrap().reply)
        }
        _ => {
            let range = range(plain[0], plain[1]);
            let locks = scan_locks(columns, &range, timestamp(plain[2]), limit).unwrap();
            let lines = locks.iter();
            lines
                .map(|lock| format!("  {}: {}\n", draw::text(&lock.key), draw::info(lock)))
                .collect()
        }
    }
}

fn change(engine: &MemoryEngine, name: &str, mut words: Words<'_>) -> String {
    match name {
        "prewrite" => {
            let one_phase = words.flag("one-phase");
            apply(engine, &prewrite_request(&words, one_phase), prewritten)
        }
        "status" => {
            let request = CheckStatus {
                rollback_if_unknown: words.flag("force"),
                about_pessimistic_lock: words.flag("pessimistic"),
                force_two_phases: words.flag("two-phases"),
                start_ts: timestamp(words.plain[0]),
                primary: key(words.plain[1]),
                caller_start_ts: words.timestamp("caller"),
                now: words.timestamp("now"),
            };
            apply(engine, &request, status)
        }
        "lock" => {
            let request = Acquire {
                must_be_new: words.flag("new"),
                only_if_exists: words.flag("existing"),
                keys: keys(&words.plain[1..]),
                primary: key(words.named["primary"]),
                start_ts: timestamp(words.plain[0]),
                for_update_ts: words.timestamp("update"),
                accepts_up_to: words.timestamp("accepts"),
                ttl_ms: words.number("ttl", 100),
                min_commit_ts: words.timestamp("min"),
            };
            apply(engine, &request, |values| {
                let text = |value: &Option<Bytes>| {
                    value
                        .as_ref()
                        .map_or("(none)".to_owned(), |v| draw::text(v))
                };
                let values: Vec<_> = values.iter().map(text).collect();
                format!("locked: {}", values.join(" "))
            })
        }
        "destroy" => {
            let changes = destroy(&range(words.plain[0], words.plain[1]));
            engine.write(&changes).unwrap();
            "  destroyed\n".to_owned()
        }
        _ => finish(engine, name, &words),
    }
}

/// Runs the commands whose first argument is a start timestamp or the safe point.
fn finish(engine: &MemoryEngine, name: &str, words: &Words<'_>) -> String {
    let plain = &words.plain;
    let start_ts = timestamp(plain[0]);
    let rest = &plain[1..];
    match name {
        "commit" => {
            let held = words
                .named
                .get("held")
                .and_then(|held| held.split_once(','));
            let request = Commit {
                keys: keys(&rest[1..]),
                start_ts,
                commit_ts: timestamp(rest[0]),
                held: held.map_or(KeyRange::all(), |(from, to)| range(from, to)),
            };
            apply(engine, &request, |at| format!("committed at {at}"))
        }
        "release" => {
            let request = Release {
                keys: keys(&rest[1..]),
                start_ts,
                for_update_ts: timestamp(rest[0]),
            };
            apply(engine, &request, |()| "released".to_owned())
        }
        "secondaries" => {
            let keys = keys(rest);
            apply(engine, &CheckSecondaries { keys, start_ts }, secondaries)
        }
        "collect" => {
            let request = Collect {
                keys: keys(rest),
                safe_point: start_ts,
            };
            apply(engine, &request, |removed| format!("{removed} removed"))
        }
        "rollback" => {
            let keys = keys(rest);
            let request = Rollback { keys, start_ts };
            apply(engine, &request, |()| "rolled back".to_owned())
        }
        "heartbeat" => {
            let request = Heartbeat {
                primary: key(rest[0]),
                start_ts,
                ttl_ms: rest[1].parse().unwrap(),
            };
            apply(engine, &request, |ttl| format!("lives for {ttl} ms"))
        }
        "resolve" => {
            let request = Resolve {
                keys: keys(&rest[1..]),
                start_ts,
                commit_ts: (rest[0] != "rolled-back").then(|| timestamp(rest[0])),
            };
            apply(engine, &request, |()| "resolved".to_owned())
        }
        "resolve-rolled-back" => {
            let request = ResolveRolledBack {
                keys: keys(rest),
                start_ts,
                held: KeyRange::all(),
            };
            apply(engine, &request, |()| "resolved".to_owned())
        }
        _ => panic!("unknown command {name}"),
    }
}

fn prewrite_request(words: &Words<'_>, one_phase: bool) -> Prewrite {
    let mutation = |word: &&str| {
        let (kind, rest) = word.split_once(':').unwrap();
        let (name, value) = rest.split_once('=').unwrap_or((rest, ""));
        let intent = match kind.trim_end_matches('!') {
            "put" => Intent::Put(self::value(value)),
            "insert" => Intent::Insert(self::value(value)),
            "delete" => Intent::Delete,
            "lock" => Intent::Lock,
            "absent" => Intent::CheckNotExists,
            _ => panic!("unknown intent {kind}"),
        };
        Mutation {
            holds_pessimistic_lock: kind.ends_with('!'),
            ..Mutation::new(key(name), intent)
        }
    };
    Prewrite {
        mutations: words.plain[1..].iter().map(mutation).collect(),
        primary: key(words.named["primary"]),
        start_ts: timestamp(words.plain[0]),
        ttl_ms: words.number("ttl", 100),
        txn_size: 0,
        min_commit_ts: words.timestamp("min"),
        for_update_ts: words.timestamp("update"),
        mode: match words.named.get("async") {
            Some(names) => Mode::Async {
                secondaries: names
                    .split(',')
                    .filter(|name| *name != "-")
                    .map(key)
                    .collect(),
                max_read_ts: words.timestamp("read"),
            },
            None if one_phase => Mode::OnePhase {
                max_read_ts: words.timestamp("read"),
            },
            None => Mode::TwoPhases,
        },
    }
}

/// Executes a request, applies its changes, and formats the reply with `tell`.
fn apply<R: Request>(
    engine: &MemoryEngine,
    request: &R,
    tell: impl FnOnce(&R::Reply) -> String,
) -> String {
    match request.execute(MvccReader::new(engine)) {
        Ok(effects) => {
            engine.write(&effects.changes).unwrap();
            let reply = tell(&effects.reply);
            let changes = draw::changes(&effects.changes);
            format!("  {reply}\n{changes}")
        }
        Err(error) => refused(&error),
    }
}

fn prewritten(reply: &Prewritten) -> String {
    match (reply.committed, reply.min_commit_ts) {
        (Some(ts), _) => format!("committed at {ts}"),
        (None, Timestamp::ZERO) => "prewritten".to_owned(),
        (None, ts) => format!("prewritten, commits from {ts}"),
    }
}

fn secondaries(reply: &Secondaries) -> String {
    match reply {
        Secondaries::Locked(locks) => {
            let highest = locks.iter().map(|lock| lock.min_commit_ts).max();
            let highest = highest.unwrap_or_default();
            format!("{} locked, commits from {highest}", locks.len())
        }
        Secondaries::Committed(at) => format!("committed at {at}"),
        Secondaries::RolledBack => "rolled back".to_owned(),
    }
}

fn status(status: &TxnStatus) -> String {
    match status {
        TxnStatus::Alive { lock, pushed } => {
            format!(
                "alive{}: {}",
                if *pushed { ", pushed" } else { "" },
                draw::info(lock)
            )
        }
        TxnStatus::Committed(ts) => format!("committed at {ts}"),
        TxnStatus::RolledBack(cause) => {
            format!("rolled back: {}", format!("{cause:?}").to_lowercase())
        }
        TxnStatus::PessimisticLockDropped => "pessimistic lock dropped".to_owned(),
        TxnStatus::Unknown => "unknown".to_owned(),
    }
}

fn refused(error: &Error) -> String {
    let mut out = format!("  REFUSED {error}\n");
    match error.refusal().expect("the engine in memory does not fail") {
        Refusal::Locked(locks) => {
            for lock in locks {
                out += &format!(
                    "  {} is locked: {}\n",
                    draw::text(&lock.key),
                    draw::info(lock)
                );
            }
        }
        Refusal::WriteConflict { reason, .. } => out += &format!("  because: {reason:?}\n"),
        _ => {}
    }
    out
}

fn pairs(pairs: &[Pair]) -> String {
    if pairs.is_empty() {
        return "  (none)\n".to_owned();
    }
    pairs
        .iter()
        .map(|pair| match &pair.value {
            Ok(value) => format!("  {} = {}\n", draw::text(&pair.key), draw::text(value)),
            Err(lock) => format!(
                "  {} is locked: {}\n",
                draw::text(&pair.key),
                draw::info(lock)
            ),
        })
        .collect()
}

fn timestamp(word: &str) -> Timestamp {
    match word.strip_suffix("ms") {
        Some(ms) => Timestamp::new(ms.parse().unwrap(), 0),
        None if word == "max" => Timestamp::MAX,
        None => Timestamp(word.parse().unwrap()),
    }
}

fn key(word: &str) -> Bytes {
    Bytes::copy_from_slice(word.as_bytes())
}

fn keys(words: &[&str]) -> Vec<Bytes> {
    words.iter().map(|word| key(word)).collect()
}

fn value(word: &str) -> Bytes {
    match word.split_once('*') {
        Some((unit, times)) => unit.repeat(times.parse().unwrap()).into(),
        None => key(word),
    }
}

fn range(from: &str, to: &str) -> KeyRange {
    let bound = |word| (word != "-").then(|| key(word));
    KeyRange {
        start: bound(from).map_or(Bound::Unbounded, Bound::Included),
        end: bound(to).map_or(Bound::Unbounded, Bound::Excluded),
    }
}
