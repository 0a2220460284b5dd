//! Tests that readers do not see data that a power loss could remove, under
//! [`storage::SyncPolicy::Always`].

use std::sync::atomic::{AtomicBool, Ordering};

use storage::{Batch, Durability, Reader};

use super::{Subject, fresh};

macro_rules! tests {
    ($subject:ty) => {
        super::cases!($subject, visibility:
            reader_sees_only_acknowledged_batches,
            concurrent_readers_see_only_acknowledged_batches,
        );
    };
}
pub(crate) use tests;

/// Returns the position that [`submit`] last stored, as `reader` sees it; 0 if there is none.
fn visible_position(reader: &dyn Reader) -> u64 {
    let value = reader.get(b"position").unwrap();
    value.map_or(0, |value| u64::from_be_bytes(value[..].try_into().unwrap()))
}

/// Submits a batch that stores its own position under the key `position`.
fn submit(engine: &impl Durability) {
    let position = engine.applied() + 1;
    let mut batch = Batch::new();
    batch.put("position", position.to_be_bytes().to_vec());
    assert_eq!(engine.submit(&batch).unwrap(), position);
}

pub(crate) fn reader_sees_only_acknowledged_batches<S: Subject<Engine: Durability>>() {
    let (_dir, engine) = fresh::<S>();
    for round in 1..=5 {
        submit(&engine);
        submit(&engine);
        assert_eq!(visible_position(engine.latest()), round * 2);
        assert!(visible_position(&engine) <= engine.acknowledged());
        engine.commit().unwrap();
        assert_eq!(visible_position(&engine), round * 2);
    }
}

pub(crate) fn concurrent_readers_see_only_acknowledged_batches<S: Subject<Engine: Durability>>() {
    let (_dir, engine) = fresh::<S>();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    let seen = visible_position(&engine);
                    assert!(seen <= engine.acknowledged());
                }
            });
        }
        for _ in 0..100 {
            submit(&engine);
            engine.commit().unwrap();
        }
        done.store(true, Ordering::Relaxed);
    });
}
