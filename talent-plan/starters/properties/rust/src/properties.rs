//! Your property tests. Each must return for a correct component, and panic for one with a bug.

use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};

use crate::{Codec, Merkle, Operation, Record, Store};

/// Stage `round-trip`. This test is right, but too weak: it misses all four bugs.
pub fn round_trip(codec: &dyn Codec) {
    proptest!(|(record in records())| {
        let bytes = codec.encode(&record);
        prop_assert_eq!(codec.decode(&bytes), Some((record, bytes.len())));
    });
}

fn records() -> impl Strategy<Value = Record> {
    let values = prop::collection::vec(any::<u8>(), 1..10);
    ("[a-z]{1,5}", values).prop_map(|(key, value)| Record {
        key,
        value: Some(value),
    })
}

/// Stage `damage`.
pub fn damage(_codec: &dyn Codec) {}

/// Stage `model`.
pub fn model(new_store: &dyn Fn() -> Box<dyn Store>) {
    proptest!(|(operations in operations())| compare(&mut *new_store(), &operations));
}

/// Applies the operations to the store and to a model. Panics if their answers differ.
fn compare(_store: &mut dyn Store, _operations: &[Operation]) {}

/// Computes 60 operations from one random number. The stage `model` needs more varied values, and
/// the stage `shrinking` a strategy that can shrink.
fn operations() -> impl Strategy<Value = Vec<Operation>> {
    any::<u64>().prop_map(|mut state| {
        let mut next = || {
            // A linear congruential generator.
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            let key = format!("key{}", state >> 62);
            let value = (state % 10).to_string();
            match (state >> 32) % 6 {
                0 => Operation::Compact,
                1 => Operation::Restart,
                2 => Operation::Remove(key),
                _ => Operation::Set(key, value),
            }
        };
        (0..60).map(|_| next()).collect()
    })
}

/// Stage `shrinking`. Returns the failing input of `model` after shrinking. Keep this function.
pub fn counterexample(new_store: &dyn Fn() -> Box<dyn Store>) -> Option<Vec<Operation>> {
    let result = TestRunner::default().run(&operations(), |operations| {
        compare(&mut *new_store(), &operations);
        Ok(())
    });
    match result {
        Err(TestError::Fail(_, operations)) => Some(operations),
        _ => None,
    }
}

/// Stage `merkle`.
pub fn merkle(_tree: &dyn Merkle) {}
