//! SCAN with cursors that the server does not know, and RANDOMKEY.

use std::collections::BTreeSet;

use commands::{LocalState, Overlay};
use resp::Reply;

use crate::support::store::{MeteredReader, Store};

/// Returns a long key, so that the search for a cursor among 300 keys needs several calls.
fn long_key(number: usize) -> String {
    format!("{number:03}{}", "k".repeat(30_000))
}

fn store_with_long_keys() -> Store {
    let mut store = Store::new();
    for number in 0..300 {
        store.run(&["SET", &long_key(number), "v"]);
    }
    store
}

/// Returns the next cursor, and the numbers of the keys.
fn scan(store: &mut Store, cursor: u64, count: usize) -> (u64, Vec<usize>) {
    let Reply::Array(parts) = store.call(&format!("SCAN {cursor} COUNT {count}")) else {
        panic!("cursor {cursor} was refused");
    };
    let [Reply::Bulk(next), Reply::Array(keys)] = &parts[..] else {
        panic!("{parts:?}");
    };
    let next = str::from_utf8(next).unwrap().parse().unwrap();
    assert!(next < 1 << 53, "JavaScript rounds {next}");

    let number = |key: &Reply| match key {
        Reply::Bulk(key) => str::from_utf8(&key[..3]).unwrap().parse().unwrap(),
        other => panic!("{other:?}"),
    };
    (next, keys.iter().map(number).collect())
}

#[test]
fn scan_continues_at_the_same_key_after_a_restart() {
    let mut store = store_with_long_keys();
    let (cursor, _) = scan(&mut store, 0, 200);
    store.restart();
    assert_eq!(
        scan(&mut store, cursor, 200),
        (cursor, Vec::new()),
        "the search pauses"
    );
    assert_eq!(scan(&mut store, cursor, 200), (0, (200..300).collect()));
}

#[test]
fn scan_starts_again_if_the_key_of_its_cursor_is_lost() {
    let mut store = store_with_long_keys();
    let (cursor, _) = scan(&mut store, 0, 5);
    store.run(&["DEL", &long_key(5)]);
    store.restart();
    let keys: Vec<_> = (0..3).flat_map(|_| scan(&mut store, cursor, 7).1).collect();
    assert_eq!(keys, [0, 1, 2, 3, 4, 6, 7]);
}

#[test]
fn scan_can_alternate_between_two_servers() {
    let mut store = store_with_long_keys();
    let mut other = LocalState::default();
    let mut cursor = 0;

    for first in (0..300).step_by(30) {
        let (next, keys) = scan(&mut store, cursor, 30);
        assert_eq!(keys, Vec::from_iter(first..first + 30));
        cursor = next;
        std::mem::swap(&mut store.local, &mut other);
    }
    assert_eq!(cursor, 0);
}

#[test]
fn scan_ends_although_ascending_keys_arrive_faster() {
    const JOBS: usize = 100;
    const ARRIVALS_PER_PAGE: usize = 5;
    let job = |number: usize| format!("500:{number:09}");
    let mut store = Store::new();
    store.call("MSET 000 before 999 behind");
    for number in 0..JOBS {
        store.run(&["SET", &job(number), "v"]);
    }

    let mut cursor = 0;
    let mut oldest = 0..;
    let last_page = (0..1000).find_map(|_| {
        for number in oldest.by_ref().take(ARRIVALS_PER_PAGE) {
            store.run(&["RENAME", &job(number), &job(number + JOBS)]);
        }
        let (next, keys) = scan(&mut store, cursor, 2);
        cursor = next;
        (cursor == 0).then_some(keys)
    });
    assert_eq!(last_page.expect("the scan ends").last(), Some(&999));
}

#[test]
fn randomkey_can_return_every_key() {
    let mut store = Store::new();
    let keys = ["", "a", "user:1", "user:10", "user:2", "zz"];
    for key in keys {
        store.run(&["SET", key, "v"]);
    }
    let seen: BTreeSet<_> = (0..500)
        .map(|_| format!("{:?}", store.call("RANDOMKEY")))
        .collect();
    assert_eq!(
        seen,
        keys.map(|key| format!("{:?}", Reply::bulk(key))).into()
    );
}

#[test]
fn randomkey_skips_each_deleted_key_at_most_once() {
    let mut store = Store::new();
    let deleted = Vec::from_iter((0..1000).map(|number| format!("{}{number}", "k".repeat(50))));
    for key in (1..40).map(|len| "k".repeat(len)).chain(deleted.clone()) {
        store.run(&["SET", &key, "v"]);
    }
    let (_, deletion) = store.dry_run(&store.data, &[vec!["DEL".into()], deleted].concat());

    // The deletion is only in the overlay, so each skipped key is a counted read.
    for _ in 0..10 {
        let metered = MeteredReader::new(&store.data);
        let mut overlay = Overlay::new(&metered);
        overlay.apply(deletion.ops());
        store.dry_run(&overlay, &["RANDOMKEY"]);
        assert!(metered.read().keys < 1500);
    }
}
