//! Tests of `integrity::check` and `integrity::repair` on data that has lost records.

use std::collections::BTreeSet;

use bytes::Bytes;
use commands::integrity::{self, Fault};
use commands::keyspace;
use proptest::prelude::*;
use resp::Reply;
use storage::{Batch, Engine, KeyRange, Op};

use crate::support::store::Store;
use crate::support::{stored, words};

// The first bytes of the engine keys of database 0. See `keyspace` for the format.
const METADATA: u8 = b'r';
const EXPIRY: u8 = b'e';
const CHUNKS: u8 = 0xa0;
const LARGE_KEYS: u8 = 0xb0;
const NEXT_ID: u8 = 0xc0;
const RECORDS: u8 = 0xd0;

/// Length of the column and the collection's id, which precede a record's own key.
const RECORD_PREFIX_BYTES: usize = 9;

// The starts of the records' own keys.
const ANY_TAG: &[u8] = b"";
const INNER_PAGE_TAG: &[u8] = b"e1";
const SCORE_TAG: &[u8] = b"s";
const RANK_TAG: &[u8] = b"r";
const PENDING_TAG: &[u8] = b"p";

/// Removes all records whose first byte is in `columns`.
fn lose_columns(store: &Store, columns: &[u8]) {
    for &column in columns {
        let mut batch = Batch::new();
        batch.delete_range(KeyRange::prefix(&[column]));
        store.data.write(&batch).unwrap();
    }
}

/// Repairs the data, and returns the faults. Asserts that a check notices the damage without
/// changing anything, and finds nothing afterwards.
fn repair(store: &Store) -> Vec<Fault> {
    let before = stored(&store.data);
    let found = integrity::check(&store.data).unwrap();
    assert!(stored(&store.data) == before);
    let repaired = integrity::repair(&store.data, &[]).unwrap();
    assert_eq!(found.first(), repaired.first());
    assert_eq!(integrity::check(&store.data).unwrap(), []);
    repaired.into_iter().map(|finding| finding.fault).collect()
}

/// Executes a command, but does not write its changes of the engine keys that `is_lost` selects.
fn lose_changes(store: &Store, command: &str, is_lost: impl Fn(&[u8]) -> bool) {
    let (_, batch) = store.dry_run(&store.data, &words(command));
    let mut kept = Batch::new();
    for op in batch.ops() {
        match op {
            Op::Put { key, value } if !is_lost(key) => kept.put(key.clone(), value.clone()),
            Op::Delete { key } if !is_lost(key) => kept.delete(key.clone()),
            Op::DeleteRange { .. } => kept.push(op.clone()),
            _ => continue,
        };
    }
    store.data.write(&kept).unwrap();
}

/// Returns true for the records of collections whose own key begins with `tag`.
fn is_record(engine_key: &[u8], tag: &[u8]) -> bool {
    engine_key[0] == RECORDS && engine_key[RECORD_PREFIX_BYTES..].starts_with(tag)
}

/// Returns a store in which the key `k` is a large collection of the numbers 0 to 599.
fn store_with_collection(command: &str) -> Store {
    let mut store = Store::new();
    let copies = if ["HSET", "ZADD"].contains(&command) {
        2
    } else {
        1
    };
    let items: Vec<_> = (0..600)
        .map(|number| format!(" {number}").repeat(copies))
        .collect();
    store.call(&format!("{command} k{}", items.concat()));
    assert_eq!(repair(&store), []);
    store
}

fn reclaim_step(store: &Store) -> bool {
    let mut batch = Batch::new();
    let has_more = keyspace::reclaim(&store.data, &mut batch).unwrap();
    store.data.write(&batch).unwrap();
    has_more
}

#[test]
fn repair_restores_the_next_id_and_the_lists_of_keys() {
    let mut store = Store::new();
    store.call("SETRANGE large 70000 a");
    store.call("SET expiring value EX 100");
    store.call("SELECT 3");
    store.call("SETRANGE both 70000 b");
    store.call("EXPIRE both 100");
    let before = stored(&store.data);
    assert_eq!(repair(&store), []);

    let expiry_in_db_3 = 0x93;
    let large_keys_in_db_3 = LARGE_KEYS + 3;
    lose_columns(
        &store,
        &[
            EXPIRY,
            expiry_in_db_3,
            LARGE_KEYS,
            large_keys_in_db_3,
            NEXT_ID,
        ],
    );
    assert_eq!(
        repair(&store),
        [vec![Fault::Unlisted; 3], vec![Fault::NextId]].concat()
    );
    assert!(stored(&store.data) == before);
}

#[test]
fn new_value_does_not_get_the_id_of_lost_chunks() {
    let mut store = Store::new();
    store.call("SETRANGE old 70000 a");
    lose_columns(&store, &[CHUNKS, LARGE_KEYS, NEXT_ID]);
    integrity::repair(&store.data, &[]).unwrap();
    store.call("SETRANGE new 70000 b");
    let reply = store.call("GETRANGE old 70000 70000");
    assert_ne!(reply, Reply::bulk("b"));
}

#[test]
fn new_value_does_not_get_the_chunks_of_a_lost_key() {
    let mut store = Store::new();
    store.call("SETRANGE old 70000 a");
    lose_columns(&store, &[METADATA, LARGE_KEYS, NEXT_ID]);
    repair(&store);
    store.call("SETRANGE new 700000 b");
    assert_eq!(store.call("GETRANGE new 70000 70000"), Reply::bulk("\0"));
}

#[test]
fn repair_removes_keys_that_share_their_chunks() {
    let mut store = Store::new();
    store.call("SETRANGE old 70000 a");
    let mut old_records = Batch::new();
    for (key, value) in stored(&store.data) {
        old_records.put(key, value);
    }

    store.call("FLUSHALL");
    store.call("SETRANGE new 70000 b");
    // The old records return if the engine loses the batch of FLUSHALL.
    store.data.write(&old_records).unwrap();
    store.call("SETRANGE other 70000 c");

    let shared = Fault::SharedValue("kvs-admin-recovered:0".into());
    assert_eq!(repair(&store), vec![shared; 2]);
    assert_eq!(store.call("EXISTS old new"), Reply::Integer(0));
    assert_eq!(store.call("GETRANGE other 70000 70000"), Reply::bulk("c"));
}

#[test]
fn repair_keeps_the_value_of_a_lost_rename() {
    let mut store = Store::new();
    store.call("SETRANGE staging 70000 a");
    let mut old_records = Batch::new();
    for (key, value) in stored(&store.data) {
        if key.ends_with(b"staging") {
            old_records.put(key, value);
        }
    }

    store.call("RENAME staging live");
    store.call("APPEND live b");
    let value = store.call("GET live");

    // The old name returns, so two keys refer to the same chunks.
    store.data.write(&old_records).unwrap();
    repair(&store);
    assert_eq!(store.call("RENAME kvs-admin-recovered:0 live"), Reply::OK);
    assert!(store.call("GET live") == value);
    assert_eq!(store.call("DBSIZE"), Reply::Integer(1));
}

#[test]
fn hash_keeps_the_fields_that_are_left() {
    let mut store = store_with_collection("HSET");
    lose_changes(&store, "HSET k new value", |key| is_record(key, ANY_TAG));
    assert_eq!(repair(&store), [Fault::Size, Fault::Length]);
    assert_eq!(store.call("HLEN k"), Reply::Integer(600));
    lose_changes(&store, "HSET k 7 longer", |key| key == b"rk");
    assert_eq!(repair(&store), [Fault::Size]);
    assert_eq!(store.call("HGET k 7"), Reply::bulk("longer"));
}

#[test]
fn key_without_any_records_is_removed() {
    for command in ["HSET", "SADD", "RPUSH", "ZADD"] {
        let store = store_with_collection(command);
        lose_columns(&store, &[RECORDS]);
        repair(&store);
        assert!(stored(&store.data).is_empty(), "{command}");
    }
}

#[test]
fn two_versions_of_a_page_are_merged() {
    let mut store = store_with_collection("RPUSH");
    let (_, batch) = store.dry_run(&store.data, &words("LINSERT k AFTER 580 new"));
    let writes = batch.into_iter().filter(|op| matches!(op, Op::Put { .. }));
    store.data.write(&writes.collect()).unwrap();

    assert_eq!(repair(&store), [Fault::Size, Fault::Pages]);
    assert_eq!(store.call("LLEN k"), Reply::Integer(601));
    assert_eq!(store.call("LINDEX k 581"), Reply::bulk("new"));
}

#[test]
fn old_versions_of_pages_change_neither_order_nor_number_of_elements() {
    for push in ["LPUSH k #", "RPUSH k #", "LPUSH k equal", "RPUSH k equal"] {
        let mut store = Store::new();
        let mut expected = Store::new();
        for number in 0..600 {
            let command = push.replace('#', &number.to_string());
            expected.call(&command);

            // Lose the deletions of replaced inner pages.
            let (_, batch) = store.dry_run(&store.data, &words(&command));
            let is_lost =
                |op: &Op| matches!(op, Op::Delete { key } if is_record(key, INNER_PAGE_TAG));
            let kept = batch.into_iter().filter(|op| number < 550 || !is_lost(op));
            store.data.write(&kept.collect()).unwrap();
        }

        assert!(repair(&store).contains(&Fault::Pages), "{push}");
        let all = "LRANGE k 0 -1";
        assert_eq!(store.call(all), expected.call(all), "{push}");
    }
}

/// Returns the elements of the key `k`, and of a stream also its pending ids.
fn elements(store: &mut Store, read: &str) -> BTreeSet<String> {
    fn flatten(reply: Reply, found: &mut Vec<String>) {
        match reply {
            Reply::Bulk(text) => found.push(text.escape_ascii().to_string()),
            Reply::Array(items) | Reply::Set(items) => {
                items.into_iter().for_each(|item| flatten(item, found));
            }
            Reply::Map(pairs) => pairs.into_iter().for_each(|(_, item)| flatten(item, found)),
            Reply::Error(text) => panic!("{text}"),
            _ => {}
        }
    }

    let mut found = Vec::new();
    flatten(store.call(read), &mut found);
    found
        .into_iter()
        .filter(|text| text.starts_with('<'))
        .collect()
}

/// Loses each record of the key `k` in turn, and repairs the rest. Afterwards, `read` must return
/// each element that another record has. Elements have the form `<7>`.
fn lose_each_record(mut store: Store, read: &str, check: impl Fn(&mut Store)) {
    store.call("EXPIRE k 100");
    let all = elements(&mut store, read);
    let records = stored(&store.data);

    // Records with the same first bytes are of one kind. Their ends have special cases.
    let kind = |key: &Bytes| (key[0], key.get(RECORD_PREFIX_BYTES).copied(), key.len());
    let kinds = records.chunk_by(|one, other| kind(&one.0) == kind(&other.0));
    let samples = kinds.flat_map(|kind| [0, kind.len() / 2, kind.len() - 1].map(|at| &kind[at].0));

    for lost in BTreeSet::from_iter(samples) {
        let mut damaged = Store::new();
        let mut rest = Vec::new();
        for (key, value) in records.iter().filter(|(key, _)| key != lost) {
            damaged.data.put(key, value).unwrap();
            rest.extend([key, value].map(|part| part.escape_ascii().to_string()));
        }
        let rest = rest.concat();

        let findings = integrity::repair(&damaged.data, std::slice::from_ref(lost)).unwrap();
        assert!(
            findings.iter().any(|it| it.key.as_deref() == Some(b"k")),
            "{lost:?}"
        );
        assert_eq!(integrity::check(&damaged.data).unwrap(), [], "{lost:?}");

        let intact = all
            .iter()
            .filter(|element| rest.contains(*element))
            .cloned();
        assert_eq!(elements(&mut damaged, read), intact.collect(), "{lost:?}");
        assert_eq!(damaged.call("TTL k"), Reply::Integer(100), "{lost:?}");
        check(&mut damaged);
    }
}

#[test]
fn loss_of_any_record_keeps_the_other_elements() {
    for (add, read) in [
        ("HSET k # <#>", "HGETALL k"),
        ("SADD k <#>", "SMEMBERS k"),
        ("ZADD k # <#>", "ZRANGE k 0 -1"),
        ("RPUSH k <#>", "LRANGE k 0 -1"),
        ("LPUSH k <#>", "LRANGE k 0 -1"),
    ] {
        let mut store = Store::new();
        for number in 0..600 {
            store.call(&add.replace('#', &number.to_string()));
        }
        lose_each_record(store, read, |_| ());
    }
}

#[test]
fn loss_of_any_record_keeps_the_rest_of_a_stream() {
    let mut store = Store::new();
    for id in 1..=300 {
        store.call(&format!("XADD k {id} job <{id}>"));
    }
    store.call("XTRIM k MINID 3");
    store.call("XDEL k 200");
    store.call("XGROUP CREATE k billing 0");
    store.call("XREADGROUP GROUP billing ann COUNT 30 STREAMS k >");
    store.call("XREADGROUP GROUP billing bob COUNT 20 STREAMS k >");

    lose_each_record(store, "XRANGE k - +", |store| {
        let groups = format!("{:?}", store.call("XINFO GROUPS k"));
        assert!(
            groups.contains(r#"(Bulk(b"pending"), Integer(50))"#),
            "{groups}"
        );
        assert!(
            groups.contains(r#"(Bulk(b"consumers"), Integer(2))"#),
            "{groups}"
        );
        assert!(matches!(
            store.call("XADD k 300 job again"),
            Reply::Error(_)
        ));
    });
}

#[test]
fn large_string_survives_the_loss_of_its_metadata() {
    let mut store = Store::new();
    store.call("SETRANGE k 200000 end");
    store.call("SETRANGE k 7 start");
    let value = store.call("GET k");

    lose_columns(&store, &[METADATA]);
    assert_eq!(repair(&store), [Fault::LostMetadata]);
    assert!(store.call("GET k") == value);
}

#[test]
fn data_of_an_earlier_version_is_refused() {
    for (key, value) in [
        (&b"\xb0k"[..], &b""[..]),
        (b"rk", b"\x04\x03\0\0\0\0\0\0\0"),
    ] {
        let store = Store::new();
        store.data.put(key, value).unwrap();
        let error = integrity::repair(&store.data, &[]).unwrap_err();
        assert!(error.to_string().contains("version that wrote"), "{error}");
    }
}

#[test]
fn score_index_follows_the_members() {
    let mut store = store_with_collection("ZADD");
    lose_changes(&store, "ZADD k 1000 0", |key| is_record(key, SCORE_TAG));
    assert_eq!(repair(&store), [Fault::ScoreIndex]);
    assert_eq!(store.call("ZRANK k 0"), Reply::Integer(599));
}

#[test]
fn buckets_for_ranks_are_built_again() {
    let mut store = store_with_collection("ZADD");
    lose_changes(&store, "ZADD k -1 first", |key| is_record(key, RANK_TAG));
    assert_eq!(repair(&store), [Fault::Ranks]);
    assert_eq!(store.call("ZRANK k 599"), Reply::Integer(600));
}

#[test]
fn stream_keeps_its_entries_and_their_owners() {
    let mut store = Store::new();
    for id in 1..=9 {
        store.call(&format!("XADD k {id} field {}", "x".repeat(200)));
    }
    store.call("XGROUP CREATE k group 0");

    // Lose the deletions of XDEL, so that the old version of a page remains.
    let (_, batch) = store.dry_run(&store.data, &words("XDEL k 2"));
    let writes = batch.into_iter().filter(|op| matches!(op, Op::Put { .. }));
    store.data.write(&writes.collect()).unwrap();
    assert_eq!(repair(&store), [Fault::Size, Fault::Pages]);

    // Of a delivery, keep only the pending entries.
    let read = "XREADGROUP GROUP group ann COUNT 3 STREAMS k >";
    lose_changes(&store, read, |key| !is_record(key, PENDING_TAG));
    assert_eq!(repair(&store), [Fault::Size, Fault::Groups]);
    assert_eq!(store.call("XLEN k"), Reply::Integer(9));
    assert_eq!(
        store.call("XGROUP DELCONSUMER k group ann"),
        Reply::Integer(3)
    );
}

#[test]
fn records_without_a_name_get_a_new_key() {
    let mut store = store_with_collection("SADD");
    lose_columns(&store, &[METADATA, LARGE_KEYS]);
    assert_eq!(repair(&store), [Fault::LostMetadata, Fault::Length]);

    let Reply::Bulk(key) = store.call("RANDOMKEY") else {
        panic!("no key");
    };
    assert!(key.starts_with(b"kvs-admin-recovered:"));
    assert_eq!(
        store.run(&[Bytes::from("SCARD"), key]).0,
        Reply::Integer(600)
    );
}

#[test]
fn records_that_a_deletion_has_passed_are_orphans() {
    let mut store = store_with_collection("ZADD");
    let mut records = stored(&store.data).into_iter();
    let (key, value) = records.find(|(key, _)| is_record(key, ANY_TAG)).unwrap();
    store.call("DEL k");
    assert!(reclaim_step(&store));
    assert_eq!(repair(&store), []);

    // The first record returns after the background deletion has passed it.
    store.data.put(&key, &value).unwrap();
    assert!(matches!(repair(&store)[..], [Fault::Orphans(_)]));
    while reclaim_step(&store) {}
    assert!(stored(&store.data).is_empty());
}

#[test]
fn existing_key_is_not_deleted_in_the_background() {
    let mut store = store_with_collection("SADD");
    lose_changes(&store, "DEL k", |key| !keyspace::is_garbage(key));
    assert_eq!(repair(&store), [Fault::MarkedAsGarbage]);
    while reclaim_step(&store) {}
    assert_eq!(store.call("SISMEMBER k 7"), Reply::Integer(1));
}

#[test]
fn repair_never_leaves_two_keys_on_one_collection() {
    let mut store = store_with_collection("RPUSH");
    lose_changes(&store, "RENAME k new", |key| key.ends_with(b"k"));
    store.call("RPUSH new last");
    let [Fault::SharedValue(saved_as), Fault::SharedValue(_)] = &repair(&store)[..] else {
        panic!("both keys must be reported");
    };
    assert_eq!(store.call("DBSIZE"), Reply::Integer(1));
    let (last, _) = store.run(&[Bytes::from("RPOP"), saved_as.clone()]);
    assert_eq!(last, Reply::bulk("last"));
}

/// Asserts that a check reports only damage with this `reason`, that a repair changes nothing, and
/// that the deletion of the key `k` removes the damage.
#[track_caller]
fn assert_damaged(mut store: Store, reason: &'static str) {
    let before = stored(&store.data);
    let found = integrity::check(&store.data).unwrap();
    let faults = Vec::from_iter(found.iter().map(|finding| &finding.fault));
    assert_eq!(faults, [&Fault::Damaged(reason)]);

    assert_eq!(integrity::repair(&store.data, &[]).unwrap(), found);
    assert!(stored(&store.data) == before);

    assert_eq!(store.call("DEL k"), Reply::Integer(1));
    assert_eq!(integrity::check(&store.data).unwrap(), []);
}

/// Returns the engine key of a chunk of the first large string.
fn chunk_key(offset: u64) -> Vec<u8> {
    [&[CHUNKS][..], &0_u64.to_be_bytes(), &offset.to_be_bytes()].concat()
}

#[test]
fn chunks_that_break_the_layout_are_reported() {
    for (offset, len, reason) in [
        (1024, 1024, "its chunks overlap"),
        (8193, 1023, "a chunk has an invalid offset or length"),
        (0, 2047, "a chunk has an invalid offset or length"),
        (0, 1024, "its chunks do not add up to its stored length"),
        (8192, 1024, "its chunks do not add up to its stored length"),
    ] {
        let mut store = Store::new();
        store.call("SETRANGE k 70000 end");
        store.call(&format!("SETRANGE k 0 {}", "x".repeat(2048)));
        store.data.put(&chunk_key(offset), &vec![0; len]).unwrap();
        assert_damaged(store, reason);
    }
}

#[test]
fn outdated_tally_of_a_hyperloglog_is_dropped() {
    let add = |numbers: std::ops::Range<u32>| {
        numbers.fold("PFADD k".to_owned(), |line, number| {
            format!("{line} {number}")
        })
    };
    let mut store = Store::new();
    store.call(&add(0..4000));
    let count = store.call("PFCOUNT k");
    assert_eq!(repair(&store), []);

    lose_changes(&store, &add(4000..4100), |key| key[0] == CHUNKS);
    assert_eq!(repair(&store), [Fault::Tally]);
    assert_eq!(store.call("PFCOUNT k"), count);
}

#[test]
fn elements_that_break_an_invariant_are_reported() {
    let out_of_order = "its elements are out of order";
    let wrong_digest = "an element is stored under the wrong digest";
    let wrong_count = "a page has the wrong number of elements";
    for (add, count, old, new, reason) in [
        ("SADD k <#>", 3, "<2>", "<1>", "an element is stored twice"),
        ("HSET k <#> v", 3, "<2>", "<9>", out_of_order),
        ("ZADD k 0 <#>", 3, "<2>", "<9>", out_of_order),
        ("SADD k <#>", 600, "<2>", "<x>", wrong_digest),
        // With this length, the element swallows the next one.
        ("RPUSH k <#>", 600, "\x04<2>", "\x0c<2>", wrong_count),
        (
            "XADD k 1-# f v",
            3,
            "\x02\x01f",
            "\x01\x01f",
            "its entries are out of order",
        ),
    ] {
        let mut store = Store::new();
        for number in 1..=count {
            store.call(&add.replace('#', &number.to_string()));
        }

        for (key, value) in stored(&store.data) {
            if let Some(at) = memchr::memmem::find(&value, old.as_bytes()) {
                let changed = [&value[..at], new.as_bytes(), &value[at + old.len()..]];
                store.data.put(&key, &changed.concat()).unwrap();
            }
        }
        assert_damaged(store, reason);
    }
}

/// Commands that change the keys `a` and `b`. `#` stands for a number, and `*` for many.
const CHANGES: [&str; 22] = [
    "XADD a #-1 *",
    "XGROUP CREATE a g 0 MKSTREAM",
    "XREADGROUP GROUP g # COUNT 2 STREAMS a >",
    "XAUTOCLAIM a g # 0 0 COUNT 1",
    "XTRIM a MAXLEN 1",
    "ZADD a *",
    "ZADD a # #",
    "ZPOPMIN a #",
    "RPUSH b *",
    "LPOP b #",
    "LREM b 0 #",
    "LINSERT b AFTER # #",
    "LTRIM b # -9",
    "XDEL a #-1",
    "HSET a *",
    "SADD b *",
    "SPOP b #",
    "RENAME a b",
    "RENAME b a",
    "COPY a b REPLACE",
    "DEL a",
    "DEL b",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn repair_succeeds_after_any_lost_writes(
        steps in prop::collection::vec((prop::sample::select(&CHANGES[..]), 0..300_u32, 0..4_u8), 1..30)
    ) {
        let mut store = Store::new();
        let damaged = Store::new();
        for (change, number, chance) in steps {
            let many: Vec<_> = (0..2 * number + 2).map(|it| (it + number).to_string()).collect();
            let command = change.replace('#', &number.to_string()).replace('*', &many.join(" "));
            let (_, batch) = store.run(&words(&command));

            // The damaged store loses one batch in four, and one value of another.
            for (index, op) in batch.ops().iter().enumerate() {
                let is_hit = index == number as usize % batch.len() && matches!(op, storage::Op::Put { .. });
                if chance > 1 || (chance == 1 && !is_hit) {
                    damaged.data.write(&[op.clone()].into_iter().collect()).unwrap();
                }
            }
        }
        prop_assert_eq!(repair(&store), []);
        repair(&damaged);
    }
}
