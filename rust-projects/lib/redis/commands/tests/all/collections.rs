//! Large collections, and the removal of their records.

use std::collections::BTreeSet;

use commands::clock::StoreTime;
use commands::eviction::{MemoryLimit, Policy};
use commands::keyspace;
use resp::Reply;
use storage::{Batch, Direction, Engine, KeyRange, Reader};

use crate::support::store::Store;

/// Adds the elements 0 to `len - 1`. `command` ends with the key. For HSET and ZADD, each number is
/// given twice: as the field and its value, or as the score and the member.
fn fill(store: &mut Store, command: &str, len: usize) {
    let takes_pairs = command.starts_with("HSET") || command.starts_with("ZADD");
    let copies = if takes_pairs { 2 } else { 1 };
    let numbers = (0..len).flat_map(|number| vec![number.to_string(); copies]);
    let numbers = Vec::from_iter(numbers).join(" ");
    let reply = store.call(&format!("{command} {numbers}"));
    assert_eq!(reply, Reply::Integer(len as i64));
}

pub(crate) fn record_count(store: &Store) -> usize {
    let all = store.data.scan_keys(&KeyRange::all(), Direction::Forward);
    all.count()
}

/// Removes the records of deleted collections. Returns the number of steps.
pub(crate) fn reclaim(store: &Store) -> usize {
    let step = || {
        let mut batch = Batch::new();
        let has_more = keyspace::reclaim(&store.data, &mut batch).unwrap();
        store.data.write(&batch).unwrap();
        has_more
    };
    1 + std::iter::repeat_with(step).take_while(|&it| it).count()
}

#[test]
pub(crate) fn records_of_a_replaced_collection_are_removed_in_steps() {
    for removal in [
        "DEL k",
        "SET k x",
        "PEXPIRE k 1",
        "RENAME other k",
        "SUNIONSTORE k nothing",
    ] {
        let store = &mut Store::new();
        fill(store, "SADD k", 2500);
        store.restart();
        store.call("SET other x");

        store.call(removal);
        store.now_ms += 2;
        store.sweep(10);
        store.call("DEL k other");

        // The records no longer count as used, although they are not yet reclaimed.
        assert!(
            keyspace::used_bytes(&store.data).unwrap() < 100,
            "{removal}"
        );
        assert_eq!((reclaim(store), record_count(store)), (3, 0), "{removal}");
    }
}

#[test]
fn job_with_a_payload_of_one_kib_is_one_record() {
    let store = &mut Store::new();
    store.call(&format!("HSET job data {}", "x".repeat(1024)));
    fill(store, "HSET job", 20);

    assert_eq!(record_count(store), 1);
}

#[test]
fn new_collection_does_not_share_records_with_an_old_one() {
    let store = &mut Store::new();
    // After each restart, the same key gets the same random numbers at the same time.
    for (len, removal) in [(900, "RENAME k kept"), (800, "DEL k"), (700, "PING")] {
        store.restart();
        fill(store, "SADD k", len);
        store.call(removal);
    }
    reclaim(store);
    assert_eq!(store.call("SINTERCARD 1 kept"), Reply::Integer(900));
    assert_eq!(store.call("SINTERCARD 1 k"), Reply::Integer(700));
}

#[test]
fn busy_queue_keeps_a_bounded_number_of_records() {
    let store = &mut Store::new();
    fill(store, "ZADD z", 600);
    fill(store, "RPUSH l", 600);
    let before = record_count(store);

    for job in 600..4000 {
        store.call(&format!("ZADD z {job} {job}"));
        store.call(&format!("RPUSH l {job}"));
        store.call("ZPOPMIN z");
        store.call("LPOP l");
    }
    assert!(record_count(store) <= before + 6);
}

#[test]
fn long_members_with_one_start_leave_no_records() {
    let store = &mut Store::new();
    // This set is too large to be packed, and too small for a tree of ranks.
    fill(store, "ZADD z", 200);
    store.call("ZPOPMAX z 100");
    let before = record_count(store);

    let start = "x".repeat(300);
    for job in 0..100 {
        store.call(&format!("ZADD z -1 {start}{}{start}{job}", job % 3));
    }
    store.call("ZPOPMIN z 50");
    store.call("ZREMRANGEBYSCORE z -1 -1");
    assert_eq!(record_count(store), before);
}

#[test]
fn scan_finds_each_member_that_stays_in_the_set() {
    let store = &mut Store::new();
    fill(store, "SADD s", 1000);
    let mut cursor = "0".to_owned();
    let mut seen = BTreeSet::new();

    for round in 0.. {
        let Reply::Array(page) = store.call(&format!("SSCAN s {cursor} COUNT 7")) else {
            panic!("no page");
        };
        let [Reply::Bulk(next), Reply::Array(members)] = &page[..] else {
            panic!("{page:?}");
        };
        seen.extend(members.iter().map(|member| format!("{member:?}")));
        cursor = String::from_utf8(next.to_vec()).unwrap();
        // JavaScript clients would round a larger cursor.
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
        if cursor == "0" {
            break;
        }

        store.call(&format!("SADD s new{round}"));
        store.restart();
    }

    assert_eq!(seen.iter().filter(|it| !it.contains("new")).count(), 1000);
}

#[test]
fn eviction_counts_a_deleted_collection_as_freed() {
    let store = &mut Store::new();
    for key in ["old", "new", "newest"] {
        fill(store, &format!("SADD {key}"), 1000);
        store.call(&format!("EXPIRE {key} {}", 100 + record_count(store)));
    }
    store.local.limit_memory(Some(MemoryLimit::new(
        keyspace::used_bytes(&store.data).unwrap() * 3 / 4,
        Policy::VolatileTtl,
    )));

    // Nothing reclaims the records of `old`, yet the later rounds must not evict more keys.
    for _ in 0..3 {
        let now = StoreTime::at(store.now_ms);
        let eviction = store.local.plan_eviction(&store.data, now).unwrap();
        let mut batch = Batch::new();
        eviction.apply(&store.data, &mut batch).unwrap();
        store.data.write(&batch).unwrap();
    }

    assert_eq!(store.call("EXISTS old"), Reply::Integer(0));
    assert_eq!(store.call("EXISTS new newest"), Reply::Integer(2));
}

#[test]
fn collection_of_another_version_is_rejected() {
    // The metadata begins with the flags, the kind, the length and the tag.
    for (offset, byte) in [(0, 4), (3, 1)] {
        let store = &mut Store::new();
        store.call("SADD k a");
        let mut metadata = store.data.get(b"rk").unwrap().unwrap().to_vec();
        metadata[offset] = byte;
        store.data.put(b"rk", &metadata).unwrap();

        let error = commands::integrity::check(&store.data).unwrap_err();
        assert!(error.to_string().contains("version that wrote"), "{error}");
    }
}
