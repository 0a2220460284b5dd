//! The cost of a command does not grow with the size of the value or the number of keys.

use std::ops::Range;

use commands::keyspace;
use resp::Reply;
use storage::{Batch, Engine};

use crate::support::store::{MeteredReader, Store};
use crate::support::{stored, words};

const VALUE_BYTES: usize = 2_000_000;

fn with_large_value() -> Store {
    let mut store = Store::new();
    store.run(&["SET", "k", &"x".repeat(VALUE_BYTES), "EX", "100"]);
    store
}

/// The numbers of bytes that a command reads and writes.
#[derive(Debug, PartialEq)]
struct Cost {
    read: u64,
    written: usize,
}

fn cost(store: &Store, line: &str) -> Cost {
    let reader = MeteredReader::new(&store.data);
    let (reply, changes) = store.dry_run(&reader, &words(line));
    assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    Cost {
        read: reader.read().bytes,
        written: changes.ops().iter().map(keyspace::op_bytes).sum(),
    }
}

#[test]
fn key_commands_do_not_read_or_copy_a_large_value() {
    let store = with_large_value();
    for line in
        "EXPIRE k 5,PERSIST k,STRLEN k,EXISTS k,TTL k,DEL k,RENAME k j,SET k 1,SCAN 0".split(',')
    {
        let Cost { read, written } = cost(&store, line);
        assert!(read < 100 && written < 1000, "{line}: {read} {written}");
    }
    assert!(cost(&store, "GETEX k EX 5").written < 1000);
}

#[test]
fn commands_about_a_part_of_a_value_touch_only_one_chunk() {
    let store = with_large_value();
    for line in
        "APPEND k y,SETRANGE k 99999 y,SETRANGE k 500000000 y,SETBIT k 0 1,GETRANGE k 99999 100000"
            .split(',')
    {
        let Cost { read, written } = cost(&store, line);
        assert!(
            read < 140_000 && written < 70_000,
            "{line}: {read} {written}"
        );
    }
}

#[test]
fn value_in_one_record_is_split_into_chunks_when_it_changes() {
    for change in ["EXPIRE k 5", "SETRANGE k 7 x"] {
        let mut store = Store::new();
        set_as_one_record(&store, &"x".repeat(VALUE_BYTES));
        store.call(change);
        assert!(cost(&store, change).written < 10_000, "{change}");
        assert!(store.call("GET k") == Reply::bulk("x".repeat(VALUE_BYTES)));
    }
}

#[test]
fn dense_hyperloglog_is_changed_and_counted_in_parts() {
    let pfadd = |key: &str, numbers: Range<u32>| {
        let elements = Vec::from_iter(numbers.map(|number| number.to_string()));
        format!("PFADD {key} {}", elements.join(" "))
    };
    let mut store = Store::new();
    store.call(&pfadd("k", 0..3000));
    for number in 3000..3050 {
        let line = pfadd("k", number..number + 1);
        let Cost { read, written } = cost(&store, &line);
        assert!(read < 2500 && written < 2500, "{line}: {read} {written}");
        store.call(&line);
    }
    assert!(cost(&store, "PFCOUNT k").read < 100);

    // So many elements also reach the registers that lie in two pages.
    store.call(&pfadd("k", 3050..40_000));
    store.call(&pfadd("whole", 0..40_000));
    assert!(store.call("GET k") == store.call("GET whole"));

    // With two keys, the count comes from the registers.
    for change in [
        "EXPIRE k 5",
        "BITFIELD k SET i64 800 0 SET i64 864 0",
        "PFADD k a b c d e f",
    ] {
        store.call(change);
        assert_eq!(
            store.call("PFCOUNT k"),
            store.call("PFCOUNT k k"),
            "{change}"
        );
    }
}

#[test]
fn reading_a_value_with_a_missing_chunk_is_an_error() {
    let mut store = with_large_value();
    let (chunk, _) = stored(&store.data)
        .into_iter()
        .find(|(_, value)| value.len() > 1000)
        .unwrap();
    store.data.write(Batch::new().delete(chunk)).unwrap();
    for line in ["GET k", "GETRANGE k 0 9"] {
        assert!(matches!(store.call(line), Reply::Error(text) if text.contains("is missing")));
    }
    assert_eq!(store.call("DEL k"), Reply::Integer(1));
}

#[test]
fn plain_set_and_dbsize_read_no_records() {
    let mut store = with_large_value();
    store.call("SET plain 1");
    for line in ["SET plain 2", "MSET plain 2 new 3", "DBSIZE"] {
        let reader = MeteredReader::new(&store.data);
        store.dry_run(&reader, &words(line));
        assert_eq!(reader.read().keys, 0, "{line}");
    }
}

#[test]
fn repeated_expired_key_is_read_once() {
    let mut store = Store::new();
    store.run(&["SET", "k", "value", "PX", "1"]);
    store.now_ms += 2;
    for (once, repeated) in [
        ("EXISTS k", "EXISTS k k k"),
        ("MGET k", "MGET k k k"),
        ("MSETNX k 1", "MSETNX k 1 k 1 k 1"),
    ] {
        assert_eq!(
            cost(&store, once).read,
            cost(&store, repeated).read,
            "{once}"
        );
    }
}

#[test]
fn repeated_key_in_one_command_is_read_once() {
    let store = with_large_value();
    for name in ["EXISTS", "TOUCH"] {
        let [once, repeated] = ["k", "k k k"].map(|keys| cost(&store, &format!("{name} {keys}")));
        assert_eq!(once, repeated, "{name}");
    }
}

#[test]
fn value_that_grows_by_appending_has_few_records() {
    for step in [1000, 1024, 5000] {
        let mut store = Store::new();
        let mut expected = String::new();
        for letter in ('a'..='z').cycle().take(1_000_000 / step) {
            let part = letter.to_string().repeat(step);
            store.run(&["APPEND", "k", &part]);
            expected += &part;
        }

        // The pages of the last chunk are not joined yet.
        assert!(stored(&store.data).len() < 50, "steps of {step} bytes");
        assert!(store.call("GET k") == Reply::bulk(expected));
    }
}

#[test]
fn setrange_at_page_and_chunk_boundaries_keeps_all_bytes() {
    const PAGE: usize = 1 << 10;
    const CHUNK: usize = 64 << 10;
    let around = |boundary: usize| [boundary - 1, boundary, boundary + 1];

    for len in [1000, 20_000, CHUNK - 1, CHUNK, CHUNK + 1] {
        let page_end = len.next_multiple_of(PAGE);
        for offset in [len, page_end, page_end + PAGE]
            .into_iter()
            .flat_map(around)
        {
            for end in around((offset + 2).next_multiple_of(CHUNK)) {
                // The last write exposes overlapping chunks, which a read alone can miss.
                let middle = offset.midpoint(end);
                check_writes(&[0..len, offset..end, middle..middle + 1]);
            }
        }
    }
}

/// Fills each range with another letter, and checks the whole value after each write.
fn check_writes(ranges: &[Range<usize>]) {
    let mut store = Store::new();
    let mut expected = Vec::new();

    for (range, letter) in ranges.iter().zip('a'..) {
        let patch = letter.to_string().repeat(range.len());
        store.run(&["SETRANGE", "k", &range.start.to_string(), &patch]);

        expected.resize(expected.len().max(range.end), 0);
        expected[range.clone()].copy_from_slice(patch.as_bytes());
        let is_intact = store.call("GET k") == Reply::bulk(expected.clone());
        assert!(is_intact, "after {range:?} of {ranges:?}");
    }
}

/// Otherwise a short request could copy millions of tiny records.
#[test]
fn only_the_last_chunk_can_be_shorter_than_a_page() {
    let mut store = Store::new();
    let mut expected = vec![0; 990_001];
    for offset in (0..expected.len()).step_by(10_000).chain([20_001]) {
        store.call(&format!("SETRANGE k {offset} x"));
        expected[offset] = b'x';
    }
    let records = stored(&store.data);
    let short = records.iter().filter(|(_, value)| value.len() < 1024);
    // The other three are the metadata, the entry in the list of large values, and the next id.
    assert_eq!(short.count(), 1 + 3);
    assert!(store.call("GET k") == Reply::bulk(expected));
}

#[test]
fn error_reply_repeats_only_the_start_of_a_long_argument() {
    let reply = Store::new().run(&[&b"EXPIRE"[..], b"k", b"1", &[0xff; 100_000]]);
    assert!(matches!(reply.0, Reply::Error(text) if text.len() < 2000));
}

fn set_as_one_record(store: &Store, value: &str) {
    let mut batch = Batch::new();
    keyspace::set(&mut batch, b"k", value.as_bytes(), None);
    store.data.write(&batch).unwrap();
}

#[test]
fn outdated_expiry_entry_does_not_remove_the_new_value() {
    let mut store = Store::new();
    store.call("SET k old PX 5");
    set_as_one_record(&store, "new");
    store.now_ms += 10;
    assert_eq!(store.call("DBSIZE"), Reply::Integer(1));
    assert_eq!(store.sweep(usize::MAX).len(), 1);
    assert_eq!(store.call("GET k"), Reply::bulk("new"));
}
