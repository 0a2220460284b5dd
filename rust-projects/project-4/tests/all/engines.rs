//! Runs the same tests with both engines and many threads, through the interface that the course
//! prescribes.

use std::path::Path;
use std::sync::{Arc, Barrier};
use std::thread;

use project_4::{KvStore, KvsEngine, KvsError, SledKvsEngine};

macro_rules! for_each_engine {
    ($($test:ident)*) => {
        mod kvs {
            $(#[test] fn $test() { super::$test(|dir| super::KvStore::open(dir).unwrap()); })*
        }
        mod sled {
            $(#[test] fn $test() { super::$test(|dir| super::SledKvsEngine::open(dir).unwrap()); })*
        }
    };
}

for_each_engine! {
    a_thousand_threads_can_write_at_once
    many_threads_can_read_at_once
    only_one_of_many_concurrent_removals_succeeds
    clones_of_a_store_share_their_data
    removing_a_missing_key_is_an_error
}

fn text(value: &str) -> String {
    value.to_owned()
}

fn a_thousand_threads_can_write_at_once<E: KvsEngine>(open: impl Fn(&Path) -> E) {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());

    let start = Arc::new(Barrier::new(1000));
    let threads: Vec<_> = (0..1000)
        .map(|i| {
            let store = store.clone();
            let start = Arc::clone(&start);
            thread::spawn(move || {
                start.wait();
                store.set(format!("key{i}"), format!("value{i}")).unwrap();
            })
        })
        .collect();
    for thread in threads {
        thread.join().unwrap();
    }

    let all_there = |store: &E| {
        for i in 0..1000 {
            let value = store.get(format!("key{i}")).unwrap();
            assert_eq!(value, Some(format!("value{i}")));
        }
    };
    all_there(&store);
    drop(store);
    all_there(&open(directory.path()));
}

fn many_threads_can_read_at_once<E: KvsEngine>(open: impl Fn(&Path) -> E) {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    for i in 0..100 {
        store.set(format!("key{i}"), format!("value{i}")).unwrap();
    }

    let threads: Vec<_> = (0..100)
        .map(|reader| {
            let store = store.clone();
            thread::spawn(move || {
                for i in 0..100 {
                    let i = (i + reader) % 100;
                    let value = store.get(format!("key{i}")).unwrap();
                    assert_eq!(value, Some(format!("value{i}")));
                }
            })
        })
        .collect();
    for thread in threads {
        thread.join().unwrap();
    }
}

fn only_one_of_many_concurrent_removals_succeeds<E: KvsEngine>(open: impl Fn(&Path) -> E) {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    for _ in 0..20 {
        store.set(text("a"), text("1")).unwrap();
        let start = Arc::new(Barrier::new(8));
        let threads: Vec<_> = (0..8)
            .map(|_| {
                let store = store.clone();
                let start = Arc::clone(&start);
                thread::spawn(move || {
                    start.wait();
                    store.remove(text("a"))
                })
            })
            .collect();

        let removed = threads
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .filter(Result::is_ok)
            .count();
        assert_eq!(removed, 1);
    }
}

fn clones_of_a_store_share_their_data<E: KvsEngine>(open: impl Fn(&Path) -> E) {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let other = store.clone();
    store.set(text("a"), text("1")).unwrap();
    assert_eq!(other.get(text("a")).unwrap(), Some(text("1")));
    drop(store);
    assert_eq!(other.get(text("a")).unwrap(), Some(text("1")));
}

fn removing_a_missing_key_is_an_error<E: KvsEngine>(open: impl Fn(&Path) -> E) {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    assert_eq!(store.get(text("a")).unwrap(), None);
    assert!(matches!(
        store.remove(text("a")),
        Err(KvsError::KeyNotFound)
    ));
    store.set(text("a"), text("1")).unwrap();
    store.remove(text("a")).unwrap();
    assert!(matches!(
        store.remove(text("a")),
        Err(KvsError::KeyNotFound)
    ));
}
