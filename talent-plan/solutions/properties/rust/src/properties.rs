//! Property tests for a codec, a store and a Merkle tree.

use std::collections::HashMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};

use crate::{Codec, Merkle, Operation, Record, Store};

pub fn round_trip(codec: &dyn Codec) {
    proptest!(|(record in records(), following in vec(any::<u8>(), 0..3))| {
        let bytes = codec.encode(&record);
        let log = [&bytes[..], &following].concat();
        prop_assert_eq!(codec.decode(&log), Some((record, bytes.len())));
    });
}

fn records() -> impl Strategy<Value = Record> {
    // An empty value would be rare among the long ones, so it gets its own share of the cases.
    let values = prop_oneof![
        Just(None),
        Just(Some(Vec::new())),
        vec(any::<u8>(), 1..400).prop_map(Some),
    ];
    (".{0,8}", values).prop_map(|(key, value)| Record { key, value })
}

pub fn damage(codec: &dyn Codec) {
    proptest!(|(record in records(), bit in 0..8)| {
        let mut bytes = codec.encode(&record);
        for index in 0..bytes.len() {
            prop_assert_eq!(codec.decode(&bytes[..index]), None, "cut at {}", index);
            bytes[index] ^= 1_u8 << bit;
            prop_assert_eq!(codec.decode(&bytes), None, "changed at {}", index);
            bytes[index] ^= 1_u8 << bit;
        }
    });
}

/// With few keys, the operations often meet at the same key.
const KEYS: [&str; 3] = ["a", "b", "c"];

pub fn model(new_store: &dyn Fn() -> Box<dyn Store>) {
    proptest!(|(operations in operations())| compare(&mut *new_store(), &operations));
}

/// Applies the operations to the store and to a model. Panics if their answers differ.
fn compare(store: &mut dyn Store, operations: &[Operation]) {
    let mut model = HashMap::new();
    for operation in operations {
        match operation {
            Operation::Set(key, value) => {
                store.set(key, value);
                model.insert(key.clone(), value.clone());
            }
            Operation::Remove(key) => assert_eq!(store.remove(key), model.remove(key).is_some()),
            Operation::Compact => store.compact(),
            Operation::Restart => store.restart(),
        }

        for key in KEYS {
            assert_eq!(store.get(key).as_ref(), model.get(key), "get({key:?})");
        }
    }
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let key = || prop::sample::select(&KEYS).prop_map(String::from);
    let operation = prop_oneof![
        3 => (key(), "[xy]?").prop_map(|(key, value)| Operation::Set(key, value)),
        1 => key().prop_map(Operation::Remove),
        1 => Just(Operation::Compact),
        1 => Just(Operation::Restart),
    ];
    vec(operation, 0..40)
}

/// Returns the failing input of `model` after shrinking.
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

pub fn merkle(tree: &dyn Merkle) {
    // With few different leaves, a false claim is often close to a true one.
    proptest!(|(leaves in vec(0..3_u8, 1..10), leaf in 0..3_u8, claimed in 0..20_usize)| {
        let root = tree.root(&leaves);
        prop_assert_ne!(tree.root(&[&leaves[..], &[leaf]].concat()), root);

        for index in 0..leaves.len() {
            let proof = tree.prove(&leaves, index);
            prop_assert!(tree.verify(root, index, leaves[index], &proof));
            if leaves.get(claimed) != Some(&leaf) {
                prop_assert!(!tree.verify(root, claimed, leaf, &proof));
            }
        }
    });
}
