//! Tests of the limits on the effects of one request. The engine accepts only small batches.

use std::collections::BTreeMap;

use proptest::prelude::*;
use storage::{Limits, MemoryEngine};

use super::*;

const SERVER: NodeId = 1;
const BOOT: u64 = 1;

/// Opens a state machine whose engine accepts batches of at most 100 kB.
fn machine() -> Machine {
    let limits = Limits {
        batch_bytes: 100_000,
        ..Limits::default()
    };
    let engine = Arc::new(MemoryEngine::with_limits(limits));
    opened(engine)
}

/// Opens a state machine with low limits that fit an engine with batches of 100 kB.
fn opened(engine: Arc<dyn StateEngine>) -> Machine {
    let mut machine = Machine::open(engine, &Configuration::of_voters([SERVER])).unwrap();
    machine.bounds.written = 50_000;
    machine.bounds.read_by_writes = 100_000;
    machine.bounds.read_by_reads = 100_000;
    machine
}

/// Returns the log entry at `index`, with commands that a client of server `node` has sent.
fn entry(index: Index, node: NodeId, commands: &[&str]) -> Entry {
    let words = |command: &&str| {
        let words = command.split(' ');
        words.map(|word| Bytes::from(word.to_owned())).collect()
    };
    let origin = RequestId {
        node,
        boot: BOOT,
        sequence: index,
        oldest: index,
    };
    let body = Body::Request(origin, commands.iter().map(words).collect());
    let record = Record { stamp_ms: 1, body };
    Entry {
        id: LogId::new(1, index),
        payload: Payload::Command(record.encode()),
    }
}

/// Applies all entries, and returns the replies to the clients of this server.
fn apply(machine: &mut Machine, mut entries: &[Entry]) -> Vec<Reply> {
    let mut replies = Vec::new();
    while !entries.is_empty() {
        let (applied, effects) = machine.apply(entries, SERVER, BOOT, 10_000).unwrap();
        replies.extend(effects.requests.into_iter().flat_map(|done| done.replies));
        entries = &entries[applied..];
    }
    replies
}

fn contents(machine: &Machine) -> BTreeMap<Bytes, Bytes> {
    let pairs = machine.engine.latest();
    let pairs = pairs.scan(&KeyRange::all(), Direction::Forward);
    pairs.map(|pair| pair.unwrap()).collect()
}

fn is_refused(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.contains("send fewer commands"))
}

#[test]
fn commands_that_together_exceed_one_batch_are_all_applied() {
    let mut machine = machine();
    let entries = (1..=100).map(|index| entry(index, 1, &[&format!("SETRANGE {index} 6000 x")]));
    let replies = apply(&mut machine, &entries.collect::<Vec<_>>());
    assert_eq!(replies, vec![Reply::Integer(6001); 100]);
}

#[test]
fn commands_beyond_the_write_limit_of_a_log_entry_are_refused() {
    let mut machine = machine();
    let commands: Vec<_> = (0..100)
        .map(|key| format!("SETRANGE {key} 6000 x"))
        .collect();
    let mut commands: Vec<_> = commands.iter().map(String::as_str).collect();
    commands.push("SET small value");
    let replies = apply(&mut machine, &[entry(1, 1, &commands)]);
    let refused = replies.iter().map(is_refused);
    assert_eq!(refused.filter(|&refused| refused).count(), 100 - 8);
    assert_eq!(replies.last(), Some(&Reply::OK), "it still fits");
}

/// A refused GETDEL must not delete the value, because the client has not received it.
#[test]
fn a_refused_command_changes_nothing() {
    let mut machine = machine();
    let commands = ["SETRANGE a 30000 x", "SETRANGE b 30000 x"];
    apply(
        &mut machine,
        &[entry(1, 1, &commands[..1]), entry(2, 1, &commands[1..])],
    );
    let replies = apply(
        &mut machine,
        &[entry(3, 1, &["GETDEL a", "GETDEL b", "STRLEN b"])],
    );
    assert!(is_refused(&replies[1]));
    assert_eq!(replies[2], Reply::Integer(30_001));
}

#[test]
fn write_commands_that_read_too_much_are_refused() {
    let mut machine = machine();
    apply(&mut machine, &[entry(1, 1, &["SETRANGE large 30000 x"])]);
    let replies = apply(&mut machine, &[entry(2, 1, &["EXPIRE large 9 XX"; 1000])]);
    assert_eq!(replies[..3], vec![Reply::Integer(0); 3]);
    assert!(replies[3..].iter().all(is_refused));
}

#[test]
fn read_commands_beyond_the_read_limit_are_refused() {
    let mut machine = machine();
    apply(&mut machine, &[entry(1, 1, &["SETRANGE large 30000 x"])]);
    let many = format!("EXISTS{}", " large".repeat(1000));
    let replies = apply(&mut machine, &[entry(2, 1, &["SET a 1", &many, "INCR a"])]);
    assert!(is_refused(&replies[1]));
    assert_eq!((&replies[0], &replies[2]), (&Reply::OK, &Reply::Integer(2)));
}

#[test]
fn reply_and_changes_of_a_command_are_limited_separately() {
    let mut machine = machine();
    apply(&mut machine, &[entry(1, 1, &["SETRANGE large 30000 x"])]);
    let replies = apply(&mut machine, &[entry(2, 1, &["GETEX large EX 9"])]);
    assert!(matches!(&replies[0], Reply::Bulk(value) if value.len() == 30_001));
}

#[test]
fn batch_of_entries_ends_after_an_entry_that_reads_much_data() {
    let mut machine = machine();
    apply(&mut machine, &[entry(1, 1, &["SETRANGE large 30000 x"])]);
    let entries = [2, 3].map(|index| entry(index, 1, &["EXPIRE large 9 XX"]));
    let (applied, _) = machine.apply(&entries, SERVER, BOOT, 10_000).unwrap();
    assert_eq!(applied, 1);
}

#[test]
fn request_that_reads_much_data_is_answered_in_parts() {
    let mut machine = machine();
    apply(&mut machine, &[entry(1, 1, &["SETRANGE large 30000 x"])]);
    let lengths = vec![vec![Bytes::from("STRLEN"), "large".into()]; 100];
    let decided = machine.read(&lengths).unwrap();
    assert_eq!(decided.replies, vec![Reply::Integer(30_001); 3]);
}

#[test]
fn single_read_command_that_reads_too_much_is_refused() {
    let mut machine = machine();
    apply(&mut machine, &[entry(1, 1, &["SETRANGE large 30000 x"])]);
    let mut exists = vec![Bytes::from("large"); 1000];
    exists[0] = "EXISTS".into();
    let keys = vec!["KEYS".into(), "*".into()];
    let decided = machine.read(&vec![exists, keys]).unwrap();
    assert!(is_refused(&decided.replies[0]));
}

/// The test uses the command SCAN, because a server that executes it stores a cursor. A later SCAN shows whether the cursor exists.
#[test]
fn only_the_answering_server_executes_reads_in_a_log_entry() {
    let commands = ["SET a 1", "SET b 1", "SCAN 0 COUNT 1"];
    let goes_on = |node| {
        let mut machine = machine();
        apply(&mut machine, &[entry(1, node, &commands)]);
        let scan = vec!["SCAN".into(), "1".into()];
        !matches!(
            machine.read(&vec![scan]).unwrap().replies[0],
            Reply::Error(_)
        )
    };
    assert!(goes_on(SERVER));
    assert!(!goes_on(SERVER + 1));
}

fn command() -> impl Strategy<Value = String> {
    let key = || prop::sample::select(vec!["a", "b", "c"]);
    prop_oneof![
        (key(), 0..9000).prop_map(|(key, at)| format!("SETRANGE {key} {at} x")),
        (key(), key()).prop_map(|(key, value)| format!("APPEND {key} {value}")),
        key().prop_map(|key| format!("GETDEL {key}")),
        key().prop_map(|key| format!("EXPIRE {key} 100")),
        Just("FLUSHALL".to_owned()),
        Just("KEYS *".to_owned()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The entries are applied in batches of different sizes, also with restarts in between, and on a server that does not answer the clients. The
    /// state must always be the same.
    #[test]
    fn state_does_not_depend_on_how_entries_are_batched(
        requests in prop::collection::vec(prop::collection::vec(command(), 1..12), 1..20),
        batch_bytes in 1..30_000_usize,
        stops: bool,
    ) {
        let entries = requests.iter().zip(1..).map(|(commands, index)| {
            let commands: Vec<_> = commands.iter().map(String::as_str).collect();
            entry(index, SERVER, &commands)
        });
        let entries: Vec<_> = entries.collect();
        let mut one = machine();
        apply(&mut one, &entries);
        let mut other = machine();
        let mut rest = &entries[..];
        while !rest.is_empty() {
            let (applied, _) = other.apply(rest, SERVER + 1, BOOT, batch_bytes).unwrap();
            rest = &rest[applied..];
            if stops {
                other = opened(Arc::clone(&other.engine));
                    }
        }
        prop_assert_eq!(one.hash(), other.hash());
        prop_assert_eq!(contents(&one), contents(&other));
    }
}
