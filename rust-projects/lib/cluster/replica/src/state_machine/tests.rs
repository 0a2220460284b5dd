//! Tests of the limits on the effects of one request. The engine accepts only small batches.

use std::collections::BTreeMap;

use proptest::prelude::*;
use storage::{Direction, KeyRange, Limits, MemoryEngine};

use super::*;

const SERVER: NodeId = 1;
const BOOT: u64 = 1;

/// Opens a state machine whose engine accepts batches of at most 100 kB.
fn machine() -> StateMachine {
    let limits = Limits {
        batch_bytes: 100_000,
        ..Limits::default()
    };
    let engine = Arc::new(MemoryEngine::with_limits(limits));
    opened(engine)
}

/// Opens a state machine with low limits that fit an engine with batches of 100 kB.
fn opened(engine: Arc<dyn StateEngine>) -> StateMachine {
    let mut machine = StateMachine::open(engine, &Configuration::of_voters([SERVER])).unwrap();
    machine.bounds.written = 50_000;
    machine.bounds.read_by_writes = 100_000;
    machine.bounds.read_by_reads = 100_000;
    machine.bounds.read_by_one_read = 100_000;
    machine
}

/// Opens a state machine in which the key `large` has a value of 30,001 bytes.
fn with_large_value() -> StateMachine {
    let mut machine = machine();
    let set = format!("SET large {}", "x".repeat(30_001));
    apply(&mut machine, &[entry(1, 1, &[&set])]);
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
fn apply(machine: &mut StateMachine, mut entries: &[Entry]) -> Vec<Reply> {
    let mut replies = Vec::new();
    while !entries.is_empty() {
        let (applied, results) = machine.apply(entries, SERVER, BOOT, 10_000).unwrap();
        replies.extend(results.requests.into_iter().flat_map(|done| done.replies));
        entries = &entries[applied..];
    }
    replies
}

fn contents(machine: &StateMachine) -> BTreeMap<Bytes, Bytes> {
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
    let mut machine = with_large_value();
    let replies = apply(&mut machine, &[entry(2, 1, &["EXPIRE large 9 XX"; 1000])]);
    assert_eq!(replies[..3], vec![Reply::Integer(0); 3]);
    assert!(replies[3..].iter().all(is_refused));
}

#[test]
fn read_commands_beyond_the_read_limit_are_refused() {
    let mut machine = with_large_value();
    let many = format!("MGET{}", " large".repeat(1000));
    let replies = apply(&mut machine, &[entry(2, 1, &["SET a 1", &many, "INCR a"])]);
    assert!(is_refused(&replies[1]));
    assert_eq!((&replies[0], &replies[2]), (&Reply::OK, &Reply::Integer(2)));
}

#[test]
fn reply_and_changes_of_a_command_are_limited_separately() {
    let mut machine = with_large_value();
    let replies = apply(&mut machine, &[entry(2, 1, &["GETEX large EX 9"])]);
    assert!(matches!(&replies[0], Reply::Bulk(value) if value.len() == 30_001));
}

#[test]
fn batch_of_entries_ends_after_an_entry_that_reads_much_data() {
    let mut machine = with_large_value();
    let entries = [2, 3].map(|index| entry(index, 1, &["EXPIRE large 9 XX"]));
    let (applied, _) = machine.apply(&entries, SERVER, BOOT, 10_000).unwrap();
    assert_eq!(applied, 1);
}

#[test]
fn request_that_reads_much_data_is_answered_in_parts() {
    let machine = with_large_value();
    let lengths = vec![vec![Bytes::from("STRLEN"), "large".into()]; 100];
    let effects = machine.read(&lengths, machine.time()).unwrap();
    assert_eq!(effects.replies, vec![Reply::Integer(30_001); 3]);
}

#[test]
fn single_read_command_that_reads_too_much_is_refused() {
    let machine = with_large_value();
    let mut mget = vec![Bytes::from("large"); 1000];
    mget[0] = "MGET".into();
    let keys = vec!["KEYS".into(), "*".into()];
    let effects = machine.read(&vec![mget, keys], machine.time()).unwrap();
    assert!(is_refused(&effects.replies[0]));
}

#[test]
fn read_commands_in_the_log_run_only_on_the_answering_server() {
    let read_bytes = |node| {
        let entries = [entry(1, node, &["SET a 1", "GET a"])];
        let (_, results) = machine().apply(&entries, SERVER, BOOT, 1).unwrap();
        results.read_bytes
    };
    assert!(read_bytes(SERVER) > 0);
    assert_eq!(read_bytes(SERVER + 1), 0);
}

#[test]
fn select_in_a_log_entry_lasts_until_the_end_of_the_entry() {
    let mut machine = machine();
    let entries = [
        entry(1, SERVER + 1, &["SELECT 3", "SELECT 16", "SET a 3"]),
        entry(2, SERVER, &["GET a", "SELECT 3", "GET a"]),
    ];
    assert_eq!(
        apply(&mut machine, &entries),
        [Reply::Null, Reply::OK, Reply::bulk("3")]
    );
}

#[test]
fn range_deletions_count_towards_the_limits_of_a_request_and_of_a_step() {
    let mut machine = machine();
    machine.bounds.written_before_command = 20_000;
    let entries = [1, 2].map(|index| entry(index, SERVER, &["FLUSHALL"; 10]));
    let (applied, _) = machine.apply(&entries, SERVER, BOOT, 20_000).unwrap();
    assert_eq!(applied, 1);
    let replies = apply(&mut machine, &entries[1..]);
    assert_eq!(replies.iter().position(is_refused), Some(4));
}

#[test]
fn write_of_many_short_keys_is_expensive_and_ends_a_step() {
    let mut machine = opened(Arc::new(MemoryEngine::new()));
    machine.bounds = Bounds::default();
    let pairs: String = (0..10_000).map(|key| format!(" {key} v")).collect();
    let entries = [1, 2].map(|index| entry(index, SERVER, &[&format!("MSET{pairs}")]));
    let (applied, _) = machine.apply(&entries, SERVER, BOOT, 1 << 20).unwrap();
    assert_eq!(applied, 1);
    assert!(machine.apply_state.backlog > 0);
}

#[test]
fn write_with_many_arguments_is_expensive_even_if_it_changes_nothing() {
    let mut machine = opened(Arc::new(MemoryEngine::new()));
    machine.bounds = Bounds::default();
    let commands = ["SET a 1 NO-SUCH-OPTION"; 10_000];
    apply(&mut machine, &[entry(1, SERVER, &commands)]);
    assert!(machine.apply_state.backlog > 0);
    machine.apply_state.backlog = backlog::MAX_BYTES;
    let entries = [entry(2, SERVER, &commands)];
    let (_, results) = machine.apply(&entries, SERVER, BOOT, 1).unwrap();
    assert_eq!((results.refused.len(), results.read_bytes), (1, 0));
}

#[test]
fn replies_without_values_count_towards_the_limit_on_replies() {
    let mut machine = machine();
    machine.bounds.read_replies = 10_000;
    let help = vec![vec![Bytes::from("OBJECT"), "HELP".into()]; 100];
    assert!(machine.read(&help, machine.time()).unwrap().replies.len() < 50);
    let commands = [&["OBJECT HELP"; 100][..], &["SELECT 1", "SET a 1"]].concat();
    let replies = apply(&mut machine, &[entry(1, SERVER, &commands)]);
    assert!(is_refused(&replies[50]) && replies[100..] == [Reply::OK, Reply::OK]);
}

#[test]
fn request_cannot_copy_a_value_without_limit() {
    let mut machine = machine();
    machine.bounds.written_before_command = 250;
    let commands = ["SETRANGE a 100 x", "COPY a b", "COPY a c", "COPY a d"];
    let replies = apply(&mut machine, &[entry(1, 1, &commands)]);
    assert_eq!(replies.iter().position(is_refused), Some(3));
}

#[test]
fn gaps_in_a_large_value_count_as_read() {
    let commands = ["SETRANGE a 60000 x", "GET a", "GET a"];
    let replies = apply(&mut machine(), &[entry(1, 1, &commands)]);
    assert_eq!(replies.iter().position(is_refused), Some(2));
}

#[test]
fn deleted_keys_that_a_scan_skips_count_as_read() {
    let commands = [["SET a 1", "DEL a"].repeat(50), ["SCAN 0"].repeat(50)].concat();
    let replies = apply(&mut machine(), &[entry(1, 1, &commands)]);
    assert!(!is_refused(&replies[100]) && is_refused(&replies[149]));
}

#[test]
fn number_of_scans_in_a_request_is_limited() {
    let replies = apply(&mut machine(), &[entry(1, 1, &["RANDOMKEY"; 3000])]);
    assert!(!is_refused(&replies[2000]) && is_refused(&replies[2999]));
}

/// A restart removes the key from the Bloom filter in `LocalState`, so only the server that does
/// not restart reads the old value for SET.
#[test]
fn reads_of_a_plain_set_do_not_count_towards_the_limit() {
    let hashes = [false, true].map(|restarts| {
        let mut machine = machine();
        apply(&mut machine, &[entry(1, 1, &["SET a 1 EX 9", "PERSIST a"])]);
        if restarts {
            machine = opened(Arc::clone(&machine.engine));
        }
        apply(&mut machine, &[entry(2, 1, &["SET a 2"; 1000])]);
        machine.hash()
    });
    assert_eq!(hashes[0], hashes[1]);
}

#[test]
fn full_backlog_still_blocks_expensive_requests_after_a_restart() {
    let mut machine = machine();
    let gaps = "SETRANGE gaps 500000000 x";
    apply(&mut machine, &[entry(1, 1, &[gaps, "SETRANGE a 16000 x"])]);
    machine.apply_state.backlog = backlog::MAX_BYTES;
    apply(&mut machine, &[entry(2, 1, &["INCR count"])]);
    machine.reload().unwrap();
    let keys: Vec<_> = (0..99)
        .map(|key| format!("SETRANGE {key} 16000 x"))
        .collect();
    let keys: Vec<_> = keys.iter().map(String::as_str).collect();
    let entries = [entry(3, 1, &keys), entry(4, 1, &["GETDEL gaps"])];
    let (_, results) = machine.apply(&entries, SERVER, BOOT, usize::MAX).unwrap();
    assert_eq!(results.refused, [3, 4]);
    let replies = apply(&mut machine, &[entry(5, 1, &["DBSIZE"])]);
    assert_eq!(replies, [Reply::Integer(3)]);
}

#[test]
fn read_commands_in_the_log_are_skipped_after_a_timeout() {
    let mut machine = machine();
    machine.first_awaited = 2;
    let entries = [entry(1, SERVER, &["SET a 1", "GET a"])];
    let (_, results) = machine.apply(&entries, SERVER, BOOT, 1).unwrap();
    assert_eq!(results.read_bytes, 0);
}

fn command() -> impl Strategy<Value = String> {
    let key = || prop::sample::select(vec!["a", "b", "c"]);
    prop_oneof![
        (key(), 0..30_000).prop_map(|(key, at)| format!("SETRANGE {key} {at} x")),
        (key(), key()).prop_map(|(key, value)| format!("APPEND {key} {value}")),
        key().prop_map(|key| format!("GETDEL {key}")),
        key().prop_map(|key| format!("EXPIRE {key} 100")),
        Just("FLUSHALL".to_owned()),
        key().prop_map(|key| format!("SET {key} 1")),
        (0..2).prop_map(|database| format!("SELECT {database}")),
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

/// Otherwise this server would count less work for the entry than the other servers.
#[test]
fn watch_of_an_unreadable_value_stops_the_machine() {
    let mut machine = machine();
    let mut batch = Batch::new();
    batch.put(commands::Database::default().value_key(b"key"), "");
    machine.engine.write(&batch).unwrap();
    let entries = [entry(1, 2, &["WATCH key"])];
    assert!(machine.apply(&entries, SERVER, BOOT, 10_000).is_err());
}

/// Returns a state machine with twenty values of 60 kB that have an expiry, and an MSET command
/// that replaces them.
fn with_large_values() -> (StateMachine, String) {
    let mut machine = machine();
    machine.bounds = Bounds::default();
    let set = |key| entry(key, 1, &[&format!("SET {key} {:060000} EX 9", 0)]);
    apply(&mut machine, &(1..=20).map(set).collect::<Vec<_>>());
    let pairs: String = (1..=20).map(|key| format!(" {key} x")).collect();
    (machine, format!("MSET{pairs}"))
}

/// A restart removes the keys from the Bloom filter in `LocalState`. The decision must not depend
/// on that.
#[test]
fn full_backlog_limits_the_old_values_that_mset_reads() {
    for restarts in [false, true] {
        let (mut machine, mset) = with_large_values();
        let replace = |key: Index| entry(20 + key, 1, &[&format!("SET {key} {:060000}", 1)]);
        apply(&mut machine, &(1..=20).map(replace).collect::<Vec<_>>());
        if restarts {
            machine.reload().unwrap();
        }
        machine.apply_state.backlog = backlog::MAX_BYTES;
        let entries = [entry(41, 1, &[&mset]), entry(42, 1, &["SET 1 x", "INCR a"])];
        let (_, results) = machine.apply(&entries, SERVER, BOOT, usize::MAX).unwrap();
        assert_eq!(results.refused, [41]);
        assert!(results.read_bytes < 400_000);
    }
}

#[test]
fn dry_run_counts_the_old_values_that_mset_reads() {
    let (machine, mset) = with_large_values();
    let words = mset.split(' ').map(|word| Bytes::from(word.to_owned()));
    let (_, work) = machine.dry_run(&vec![words.collect()], None);
    assert!(work > 20 * 60_000);
}

#[test]
fn batch_of_entries_ends_after_a_few_range_deletions() {
    let mut machine = machine();
    let epoch = machine.epoch();
    let deletion = |index: Index| {
        let mut batch = Batch::new();
        batch.delete_range(KeyRange::prefix(format!("k{index}").as_bytes()));
        let body = Body::Changes(crate::Changes {
            term: 1,
            epoch,
            batch,
        });
        Entry {
            id: LogId::new(1, index),
            payload: Payload::Command(Record { stamp_ms: 1, body }.encode()),
        }
    };
    let entries: Vec<_> = (1..=1000).map(deletion).collect();
    let (applied, _) = machine.apply(&entries, SERVER, BOOT, 64 << 20).unwrap();
    assert!(applied <= 64, "{applied}");
}

#[test]
fn upgrade_beyond_the_release_of_this_server_stops_it() {
    let body = Body::Upgrade(Version::of_release("99.0.0"));
    let payload = Payload::Command(Record { stamp_ms: 1, body }.encode());
    let id = LogId::new(1, 1);
    let applied = machine().apply(&[Entry { id, payload }], SERVER, BOOT, 1);
    assert!(matches!(applied, Err(StateMachineError::TooOld(_))));
}
