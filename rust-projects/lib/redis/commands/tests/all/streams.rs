//! The cost of commands on large streams, and the replies that depend on the time.

use resp::Reply;

use crate::collections::record_count;
use crate::support::store::{MeteredReader, Store};
use crate::support::words;

/// Returns a store whose stream `s` has the entries `1-0` to `len-0`, and the group `g`.
fn store_with_stream(len: usize) -> Store {
    let mut store = Store::new();
    for ms in 1..=len {
        store.call(&format!("XADD s {ms} job {ms}"));
    }
    store.call("XGROUP CREATE s g 0 MKSTREAM");
    store
}

/// Returns the strings and numbers in the reply to `line`, separated by spaces.
fn reply_text(store: &mut Store, line: &str) -> String {
    fn flatten(reply: Reply) -> Vec<String> {
        match reply {
            Reply::Bulk(bytes) => vec![bytes.escape_ascii().to_string()],
            Reply::Integer(number) => vec![number.to_string()],
            Reply::Array(items) => items.into_iter().flat_map(flatten).collect(),
            Reply::Map(pairs) => flatten(Reply::Array(pairs.into_iter().map(|it| it.1).collect())),
            Reply::NestedMap(pairs) => pairs.into_iter().flat_map(|it| flatten(it.1)).collect(),
            other => panic!("{other:?}"),
        }
    }
    flatten(store.call(line)).join(" ")
}

/// The numbers of records that a command reads and writes.
#[derive(Debug, PartialEq)]
struct Cost {
    read: u64,
    written: usize,
}

fn cost(store: &Store, line: &str) -> Cost {
    let reader = MeteredReader::new(&store.data);
    let (reply, batch) = store.dry_run(&reader, &words(line));
    assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    Cost {
        read: reader.read().keys,
        written: batch.len(),
    }
}

#[test]
fn command_without_an_effect_writes_nothing() {
    let store = &mut store_with_stream(0);
    store.call("XGROUP CREATECONSUMER s g a");
    let lines = "XREADGROUP GROUP g a STREAMS s >, XAUTOCLAIM s g a 0 0, XCLAIM s g a 0 1, \
        XACK s g 1, XDEL s 1, XTRIM s MAXLEN 0, XGROUP DELCONSUMER s g b";
    for line in lines.split(", ") {
        assert_eq!(cost(store, line).written, 0, "{line}");
    }
}

#[test]
fn approximate_trim_works_in_bounded_steps() {
    let store = &mut store_with_stream(10_550);
    assert_eq!(
        cost(store, "XTRIM s MAXLEN ~ 10500"),
        Cost {
            read: 1,
            written: 0
        }
    );
    for (options, removed) in [
        ("MINID ~ 100", "0"),
        ("MINID ~ 151", "100"),
        ("MAXLEN ~ 0 LIMIT 30", "30"),
        ("MAXLEN ~ 0", "10000"),
        ("MAXLEN ~ 250 LIMIT 0", "100"),
        ("MAXLEN ~ 0", "320"),
    ] {
        assert_eq!(reply_text(store, &format!("XTRIM s {options}")), removed);
    }
}

#[test]
fn consumer_gets_a_large_backlog_in_parts() {
    let store = &mut store_with_stream(0);
    store.max_reply_bytes = 10 << 20;
    for id in 1..=12 {
        store.run(&["XADD", "s", &id.to_string(), "job", &"x".repeat(1 << 20)]);
    }

    let mut read = |line: &str| reply_text(store, line).matches(" job ").count();
    assert_eq!(read("XREAD STREAMS s 0"), 7);
    assert_eq!(read("XREADGROUP GROUP g a STREAMS s >"), 7);
    assert_eq!(read("XREADGROUP GROUP g a STREAMS s >"), 5);
    assert_eq!(read("XREADGROUP GROUP g a STREAMS s 0"), 7);
    assert_eq!(read("XREADGROUP GROUP g a STREAMS s 7"), 5);
}

#[test]
fn deliveries_fit_into_one_batch() {
    let store = &mut store_with_stream(500);
    store.limits.batch_keys = 400;
    let (_, batch) = store.run(&words("XREADGROUP GROUP g a STREAMS s >"));
    assert!((100..400).contains(&batch.len()), "{}", batch.len());
}

#[test]
fn finished_jobs_and_groups_leave_no_records() {
    let store = &mut store_with_stream(100);
    let before = record_count(store);
    store.call("XGROUP CREATE s other 0");
    for job in 1..=300 {
        store.call(&format!("XADD s {} job x", job + 100));
        store.call("XREADGROUP GROUP g a COUNT 1 STREAMS s >");
        store.call("XREADGROUP GROUP other a COUNT 1 STREAMS s >");
        store.call(&format!("XCLAIM s g b 0 {job}"));
        store.call(&format!("XACK s g {job}"));
        store.call("XTRIM s MAXLEN 100");
    }
    store.call("XGROUP DESTROY s other");
    // The consumers `a` and `b` remain, and the entries may be divided into more pages.
    assert!(record_count(store) <= before + 5);
}

#[test]
fn new_ids_increase_even_if_the_clock_is_behind() {
    let store = &mut Store::new();
    assert_eq!(reply_text(store, "XADD s * a b"), "1000000-0");
    assert_eq!(reply_text(store, "XADD s * a b"), "1000000-1");
    store.call(&format!("XSETID s 2000000-{}", u64::MAX));
    assert_eq!(reply_text(store, "XADD s * a b"), "2000001-0");
}

#[test]
fn only_idle_entries_are_claimed() {
    let store = &mut store_with_stream(2);
    for wait_ms in [70, 30] {
        store.call("XREADGROUP GROUP g a COUNT 1 STREAMS s >");
        store.now_ms += wait_ms;
    }

    // Entry 1 has been idle for 100 ms, and entry 2 for 30 ms. XPENDING shows the id, the consumer,
    // the idle time and the number of deliveries.
    assert_eq!(
        reply_text(store, "XPENDING s g IDLE 31 - + 9"),
        "1-0 a 100 1"
    );
    assert_eq!(reply_text(store, "XCLAIM s g b 101 1 2"), "");
    assert_eq!(reply_text(store, "XAUTOCLAIM s g b 100 -"), "0-0 1-0 job 1");
    store.call("XCLAIM s g b 30 2 IDLE 500 RETRYCOUNT 7");
    assert_eq!(
        reply_text(store, "XPENDING s g - + 9"),
        "1-0 b 0 2 2-0 b 500 7"
    );
    assert_eq!(
        reply_text(store, "XINFO CONSUMERS s g"),
        "a 0 30 30 b 2 0 0"
    );
}

#[test]
fn lag_is_zero_once_a_group_has_passed_removed_entries() {
    // Each removal is followed by `entries-read` and `lag` after one more entry, as in Valkey 9.1.
    for (removal, expected) in [
        ("XTRIM s MAXLEN 2", [Some(5), Some(1)]),
        ("XDEL s 2", [None, None]),
    ] {
        let store = &mut store_with_stream(6);
        let counts_after_reading = |store: &mut Store, count| {
            store.call(&format!("XREADGROUP GROUP g a COUNT {count} STREAMS s >"));
            let Reply::Array(groups) = store.call("XINFO GROUPS s") else {
                panic!("the stream exists");
            };
            let [Reply::Map(fields)] = &groups[..] else {
                panic!("{groups:?}");
            };
            let field = |name| {
                fields
                    .iter()
                    .find(|it| it.0 == Reply::bulk(name))
                    .unwrap()
                    .1
                    .clone()
            };
            ["entries-read", "lag"].map(field)
        };
        let replies =
            |counts: [Option<i64>; 2]| counts.map(|it| it.map_or(Reply::Null, Reply::Integer));

        assert_eq!(counts_after_reading(store, 1), replies([Some(1), Some(5)]));
        store.call(removal);
        assert_eq!(counts_after_reading(store, 1), replies(expected));
        assert_eq!(counts_after_reading(store, 9), replies([Some(6), Some(0)]));
    }
}
