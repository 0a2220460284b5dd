//! Tests of `keyspace::repair` on data that has lost records.

use commands::{Database, keyspace};
use resp::Reply;
use storage::{Batch, Engine, KeyRange};

use crate::support::store::Store;
use crate::support::stored;

/// Removes all records whose first byte is in `columns`.
fn lose(store: &Store, columns: &[u8]) {
    for &column in columns {
        let mut batch = Batch::new();
        batch.delete_range(KeyRange::prefix(&[column]));
        store.data.write(&batch).unwrap();
    }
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
    let repair = |store: &Store| keyspace::repair(&store.data).unwrap();
    assert_eq!(repair(&store), keyspace::Repair::default());
    lose(&store, &[b'e', 0x93, 0xb0, 0xb3, 0xc0]);
    assert_eq!(repair(&store).restored_records, 5);
    assert!(stored(&store.data) == before);
}

#[test]
fn new_value_does_not_get_the_id_of_lost_chunks() {
    let mut store = Store::new();
    store.call("SETRANGE old 70000 a");
    lose(&store, &[0xa0, 0xb0, 0xc0]);
    keyspace::repair(&store.data).unwrap();
    store.call("SETRANGE new 70000 b");
    let reply = store.call("GETRANGE old 70000 70000");
    assert_ne!(reply, Reply::bulk("b"));
}

#[test]
fn new_value_does_not_get_the_chunks_of_a_lost_key() {
    let mut store = Store::new();
    store.call("SETRANGE old 70000 a");
    lose(&store, &[b'r', 0xb0, 0xc0]);
    keyspace::repair(&store.data).unwrap();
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
    let removed = keyspace::repair(&store.data).unwrap().removed_keys;
    let saved_as = "kvs-admin-recovered:0";
    let expected = ["new", "old"].map(|key| (Database::default(), key.into(), saved_as.into()));
    assert_eq!(removed, expected);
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
    store.data.write(&old_records).unwrap();
    keyspace::repair(&store.data).unwrap();
    let again = keyspace::repair(&store.data).unwrap();
    assert_eq!(again, keyspace::Repair::default());
    assert_eq!(store.call("RENAME kvs-admin-recovered:0 live"), Reply::OK);
    assert!(store.call("GET live") == value);
    assert_eq!(store.call("DBSIZE"), Reply::Integer(1));
}
