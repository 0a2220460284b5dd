//! Tests of [`storage::Durability`]. The model test (`../model.rs`) covers submits, commits, syncs
//! and reopens.

use std::collections::BTreeSet;
use std::sync::Mutex;

use storage::{Batch, Durability, Engine, Error, Reader, Seq};

use super::{Subject, fresh};

macro_rules! tests {
    ($subject:ty) => {
        super::cases!($subject, durability:
            batches_are_numbered_in_order,
            batches_of_concurrent_writers_have_different_numbers,
            refused_batch_gets_no_number,
            latest_snapshot_shows_exactly_the_applied_batches,
        );
    };
}
pub(crate) use tests;

fn batch(key: &str, value: &str) -> Batch {
    let mut batch = Batch::new();
    batch.put(key.to_owned(), value.to_owned());
    batch
}

pub(crate) fn batches_are_numbered_in_order<S: Subject<Engine: Durability>>() {
    let (_dir, engine) = fresh::<S>();
    assert_eq!(engine.applied(), 0);
    assert_eq!(engine.acknowledged(), 0);
    assert_eq!(engine.submit(&batch("a", "1")).unwrap(), 1);
    assert_eq!(engine.submit(&batch("b", "1")).unwrap(), 2);
    engine.write(&batch("c", "1")).unwrap();
    assert_eq!(engine.applied(), 3);
    engine.submit(&Batch::new()).unwrap();
    assert_eq!(engine.applied(), 3, "an empty batch has no position");
    assert_eq!(engine.poisoned(), None);
}

pub(crate) fn batches_of_concurrent_writers_have_different_numbers<
    S: Subject<Engine: Durability>,
>() {
    let (_dir, engine) = fresh::<S>();
    let seen = Mutex::new(BTreeSet::<Seq>::new());
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let engine = &engine;
            let seen = &seen;
            scope.spawn(move || {
                let mut last = 0;
                for number in 0..20 {
                    let key = format!("{thread}-{number}");
                    let position = engine.submit(&batch(&key, "")).unwrap();
                    assert!(position > last);
                    last = position;
                    assert!(engine.commit().unwrap() >= position);
                    assert!(engine.acknowledged() >= position);
                    assert!(engine.contains(key.as_bytes()).unwrap());
                    assert!(seen.lock().unwrap().insert(position));
                }
            });
        }
    });
    let seen = seen.into_inner().unwrap();
    assert!(seen.into_iter().eq(1..=160));
    assert_eq!(engine.acknowledged(), 160);
}

pub(crate) fn refused_batch_gets_no_number<S: Subject<Engine: Durability>>() {
    let (_dir, engine) = fresh::<S>();
    let too_long = vec![0; engine.limits().key_bytes + 1];
    let refused = engine.submit(Batch::new().put(too_long, ""));
    assert!(matches!(refused, Err(Error::KeyTooLarge { .. })));
    assert_eq!(engine.applied(), 0);
    assert_eq!(engine.submit(&batch("a", "")).unwrap(), 1);
    assert_eq!(engine.poisoned(), None);
}

pub(crate) fn latest_snapshot_shows_exactly_the_applied_batches<S: Subject<Engine: Durability>>() {
    let (_dir, engine) = fresh::<S>();
    engine.submit(&batch("a", "old")).unwrap();
    let Some(snapshot) = engine.latest_snapshot() else {
        return;
    };

    // These are enough versions for an index to discard those that it considers unused.
    for number in 0..1000 {
        let mut later = batch("a", "new");
        engine.submit(later.put(format!("a{number}"), "")).unwrap();
        if number == 500 {
            engine.commit().unwrap();
        }
        assert_eq!(snapshot.get(b"a").unwrap().unwrap(), "old");
    }
    assert_eq!(snapshot.usage(b'a').unwrap().keys, 1);
}
