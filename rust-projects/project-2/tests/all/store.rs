//! Tests of the store through the interface that the course prescribes.

use std::path::Path;

use project_2::{KvStore, KvsError, Options};
use storage::kvs::LogEngine;
use storage::{Engine, Reader, SyncPolicy};
use tempfile::TempDir;

fn directory() -> TempDir {
    tempfile::tempdir().unwrap()
}

fn text(value: &str) -> String {
    value.to_owned()
}

#[test]
fn a_value_is_found_before_and_after_reopening_the_store() {
    let directory = directory();
    let mut store = KvStore::open(directory.path()).unwrap();
    store.set(text("a"), text("1")).unwrap();
    store.set(text("b"), text("2")).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), Some(text("1")));

    drop(store);
    let store = KvStore::open(directory.path()).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), Some(text("1")));
    assert_eq!(store.get(text("b")).unwrap(), Some(text("2")));
}

#[test]
fn a_replaced_value_stays_replaced_after_reopening() {
    let directory = directory();
    let mut store = KvStore::open(directory.path()).unwrap();
    store.set(text("a"), text("1")).unwrap();
    store.set(text("a"), text("2")).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), Some(text("2")));

    drop(store);
    let mut store = KvStore::open(directory.path()).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), Some(text("2")));
    store.set(text("a"), text("3")).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), Some(text("3")));
}

#[test]
fn a_key_that_was_never_set_has_no_value() {
    let directory = directory();
    let mut store = KvStore::open(directory.path()).unwrap();
    store.set(text("a"), text("1")).unwrap();
    assert_eq!(store.get(text("b")).unwrap(), None);
    drop(store);
    let store = KvStore::open(directory.path()).unwrap();
    assert_eq!(store.get(text("b")).unwrap(), None);
}

#[test]
fn removing_an_absent_key_returns_the_error_key_not_found() {
    let directory = directory();
    let mut store = KvStore::open(directory.path()).unwrap();
    let error = store.remove(text("a")).unwrap_err();
    assert!(matches!(error, KvsError::KeyNotFound));
    assert_eq!(error.to_string(), "Key not found");
}

#[test]
fn a_removed_key_stays_removed_after_reopening() {
    let directory = directory();
    let mut store = KvStore::open(directory.path()).unwrap();
    store.set(text("a"), text("1")).unwrap();
    store.remove(text("a")).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), None);
    assert!(matches!(
        store.remove(text("a")),
        Err(KvsError::KeyNotFound)
    ));

    drop(store);
    let store = KvStore::open(directory.path()).unwrap();
    assert_eq!(store.get(text("a")).unwrap(), None);
}

#[test]
fn a_directory_can_be_open_in_one_store_at_a_time() {
    let directory = directory();
    let first = KvStore::open(directory.path()).unwrap();
    let error = KvStore::open(directory.path()).err().unwrap();
    assert!(error.to_string().contains("in use"), "{error}");
    drop(first);
    assert!(KvStore::open(directory.path()).is_ok());
}

#[test]
fn overwriting_keys_makes_the_directory_shrink_again() {
    let directory = directory();
    let options = Options {
        segment_bytes: 64 << 10,
        ..Options::small().with_sync(SyncPolicy::Never)
    };
    let mut store = KvStore::open_with(directory.path(), options.clone()).unwrap();
    let mut largest = 0;
    let mut round = 0;
    loop {
        round += 1;
        for key in 0..1000 {
            store.set(format!("key{key}"), round.to_string()).unwrap();
        }
        let size = size_bytes(directory.path());
        if size < largest {
            break;
        }
        largest = size;
        assert!(
            round < 100,
            "after {round} rounds the directory has {size} bytes and never shrank"
        );
    }

    let all_right = |store: &KvStore| {
        for key in 0..1000 {
            let value = store.get(format!("key{key}")).unwrap();
            assert_eq!(value, Some(round.to_string()), "key{key}");
        }
    };
    all_right(&store);
    drop(store);
    all_right(&KvStore::open_with(directory.path(), options).unwrap());
}

/// Returns the size of all files in `directory`, in bytes.
fn size_bytes(directory: &Path) -> u64 {
    directory
        .read_dir()
        .unwrap()
        .filter_map(|entry| entry.ok()?.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}

fn open_engine(directory: &TempDir) -> LogEngine {
    LogEngine::open(directory.path(), storage::kvs::Options::small()).unwrap()
}

#[test]
fn data_of_kvs_server_is_refused_and_stays_intact() {
    // A function and a key of `kvs-server`. They sort before and after the keys of a milestone.
    for key in [b"Fname", b"rname"] {
        let directory = directory();
        open_engine(&directory).put(key, b"value").unwrap();

        let opened = KvStore::open(directory.path());
        assert!(matches!(opened, Err(KvsError::OtherFormat)));
        assert_eq!(open_engine(&directory).get(key).unwrap().unwrap(), "value");
    }
}

#[test]
fn non_utf8_value_is_reported_with_its_key() {
    let directory = directory();

    // This also pins format 1: two checksums, two lengths, the key and the value.
    let record = b"\xbc\x7b\xa6\x2f\x1e\x4f\xd2\xea\x01\0\0\0\x01\0\0\0k\xff";
    std::fs::write(directory.path().join("0000000001.v1.bitcask"), record).unwrap();

    let store = KvStore::open(directory.path()).unwrap();
    let error = store.get(text("k")).unwrap_err();
    assert!(matches!(error, KvsError::NotText { key } if key == "k"));
}

#[test]
fn later_milestones_can_use_the_same_directory() {
    let directory = directory();
    let open = || KvStore::open(directory.path()).unwrap();
    open().set(text("a"), text("1")).unwrap();
    open_engine(&directory).put(b"a", b"2").unwrap();

    assert_eq!(open().get(text("a")).unwrap(), Some(text("1")));
    assert_eq!(open_engine(&directory).get(b"a").unwrap().unwrap(), "2");
}

#[test]
fn segment_of_another_format_version_is_rejected() {
    let directory = directory();
    std::fs::write(directory.path().join("0000000001.v2.bitcask"), "new").unwrap();

    let opened = KvStore::open(directory.path());
    assert!(matches!(opened, Err(KvsError::UnknownVersion(_))));
}
