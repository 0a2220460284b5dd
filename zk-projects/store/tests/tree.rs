//! Tests of Merkle trees and sets of numbers in a storage engine.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

use ark_bn254::Fr;
use gadgets::merkle::{Quaternary, Tree};
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Engine, MemoryEngine};
use zk_store::{NullifierSet, StoreError, TreeStore, number_bytes, read_number};

const SHAPE: Quaternary = Quaternary::new(3);
const TREE: TreeStore<3> = TreeStore::new("tree", SHAPE);

fn append(engine: &impl Engine, leaves: &[Fr]) -> (u64, Fr) {
    let mut batch = Batch::new();
    let appended = TREE.append(engine, leaves, &mut batch).unwrap();
    engine.write(&batch).unwrap();
    appended
}

fn numbers(range: std::ops::Range<u64>) -> Vec<Fr> {
    range.map(Fr::from).collect()
}

#[test]
fn stored_merkle_tree_matches_a_tree_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let mut memory = Tree::new(SHAPE);
    let mut roots = vec![(memory.root(), 0)];
    for piece in [1..2, 2..8, 8..9, 9..40] {
        let engine = LogEngine::open(dir.path(), Options::small()).unwrap();
        let leaves = numbers(piece);
        let first = memory.append(&leaves).unwrap();
        assert_eq!(append(&engine, &leaves), (first, memory.root()));
        assert_eq!(TREE.root(&engine).unwrap(), memory.root());
        roots.push((memory.root(), memory.leaves()));
        for position in 0..memory.leaves() {
            assert_eq!(
                TREE.path(&engine, position).unwrap(),
                memory.path(position).unwrap()
            );
        }
        for (root, leaves) in &roots {
            assert_eq!(
                TREE.leaf_count_at_root(&engine, *root).unwrap(),
                Some(*leaves)
            );
        }
        assert_eq!(TREE.leaf_count_at_root(&engine, Fr::from(5)).unwrap(), None);
        engine.close().unwrap();
    }
}

#[test]
fn appended_leaves_are_stored_only_when_the_batch_is_written() {
    let engine = MemoryEngine::new();
    let before = TREE.root(&engine).unwrap();
    TREE.append(&engine, &numbers(1..3), &mut Batch::new())
        .unwrap();
    assert_eq!(TREE.root(&engine).unwrap(), before);
    assert_eq!(TREE.leaves(&engine).unwrap(), 0);
}

#[test]
fn lookup_of_a_repeated_leaf_returns_its_first_position() {
    let engine = MemoryEngine::new();
    append(&engine, &[7, 8, 7].map(Fr::from));
    append(&engine, &[7, 9].map(Fr::from));
    for (leaf, position) in [(7, Some(0)), (8, Some(1)), (9, Some(4)), (10, None)] {
        assert_eq!(
            TREE.position(&engine, Fr::from(leaf)).unwrap(),
            position,
            "{leaf}"
        );
    }
    // The tree contains the repeated leaf at its later positions too.
    let path = TREE.path(&engine, 3).unwrap();
    assert_eq!(path.siblings[0], [7, 8, 7].map(Fr::from));
}

#[test]
fn full_tree_and_damaged_node_return_errors() {
    let engine = MemoryEngine::new();
    append(&engine, &numbers(1..65));
    let error = TREE
        .append(&engine, &numbers(1..2), &mut Batch::new())
        .unwrap_err();
    assert_eq!(error.to_string(), "the tree is full: it holds 64 leaves");
    let error = TREE.path(&engine, 64).unwrap_err();
    assert_eq!(
        error.to_string(),
        "there is no leaf 64: the tree has 64 leaves"
    );
    engine
        .put(
            b"tree/node/\x00\x00\x00\x00\x00\x00\x00\x00\x01",
            &[0xff; 32],
        )
        .unwrap();
    let error = TREE.path(&engine, 0).unwrap_err();
    assert!(
        matches!(&error, StoreError::Damaged { key } if key.starts_with("tree/node/")),
        "{error}"
    );
}

#[test]
fn nullifier_set_contains_a_number_once_its_batch_is_written() {
    let (engine, set) = (MemoryEngine::new(), NullifierSet::new("spent"));
    let mut batch = Batch::new();
    set.insert(&mut batch, Fr::from(3));
    assert!(!set.contains(&engine, Fr::from(3)).unwrap());
    engine.write(&batch).unwrap();
    assert!(set.contains(&engine, Fr::from(3)).unwrap());
    assert!(!set.contains(&engine, Fr::from(4)).unwrap());
}

#[test]
fn each_number_has_only_one_encoding() {
    let number = -Fr::from(1);
    let mut bytes = number_bytes(number);
    assert_eq!(read_number(&bytes), Some(number));
    assert_eq!(read_number(&bytes[1..]), None);
    bytes[31] += 1;
    assert_eq!(read_number(&bytes), None, "r is accepted");
}
