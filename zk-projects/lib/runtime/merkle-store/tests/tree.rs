//! Tests of Merkle trees in a storage engine.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

use ark_bn254::Fr;
use gadgets::encoding::{number_bytes, read_number};
use gadgets::merkle::{Quaternary, Tree};
use merkle_store::{StoreError, Transaction, TreeStore};
use storage::kvs::{LogEngine, Options};
use storage::{Engine, MemoryEngine};

const SHAPE: Quaternary = Quaternary::new(3);
const TREE: TreeStore<3> = TreeStore::new("tree", SHAPE);

fn append(engine: &impl Engine, leaves: &[Fr]) -> (u64, Fr) {
    let mut transaction = Transaction::new(engine);
    let appended = TREE.append(&mut transaction, leaves).unwrap();
    transaction.commit().unwrap();
    appended
}

fn scalars(range: std::ops::Range<u64>) -> Vec<Fr> {
    range.map(Fr::from).collect()
}

#[test]
fn stored_merkle_tree_matches_a_tree_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let mut memory = Tree::new(SHAPE);
    let mut roots = vec![(memory.root(), 0)];
    for piece in [1..2, 2..8, 8..9, 9..40] {
        let engine = LogEngine::open(dir.path(), Options::small()).unwrap();
        let leaves = scalars(piece);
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

fn root_of(leaves: &[Fr]) -> Fr {
    let mut tree = Tree::new(SHAPE);
    tree.append(leaves).unwrap();
    tree.root()
}

#[test]
fn transaction_reads_its_own_changes_and_stores_them_together() {
    let engine = MemoryEngine::new();
    let mut transaction = Transaction::new(&engine);
    let (_, early) = TREE.append(&mut transaction, &scalars(1..4)).unwrap();
    let (_, root) = TREE.append(&mut transaction, &scalars(4..20)).unwrap();
    let expected = scalars(1..20);
    assert_eq!(root, root_of(&expected));
    assert_eq!(TREE.leaves(&engine).unwrap(), 0);

    transaction.commit().unwrap();
    assert_eq!(TREE.path(&engine, 2).unwrap().root(expected[2]), root);
    let known = [early, root].map(|root| TREE.leaf_count_at_root(&engine, root).unwrap());
    assert_eq!(known, [Some(3), Some(19)]);
}

/// Each case keeps the first `kept` of 20 leaves, and appends `added` different ones.
#[test]
fn tree_follows_a_list_whose_last_leaves_were_replaced() {
    for (kept, added) in [(0, 0), (0, 3), (1, 0), (4, 1), (16, 0), (17, 9), (20, 2)] {
        let engine = MemoryEngine::new();
        let (_, old) = append(&engine, &scalars(1..21));
        let leaves = [scalars(1..kept + 1), scalars(100..100 + added)].concat();
        let root = root_of(&leaves);

        TREE.follow(&engine, &leaves, root).unwrap();
        for (position, leaf) in (0..).zip(&leaves) {
            assert_eq!(TREE.path(&engine, position).unwrap().root(*leaf), root);
        }
        assert_eq!(TREE.load(&engine, root).unwrap().all_leaves(), leaves);
        let is_known = TREE.leaf_count_at_root(&engine, old).unwrap().is_some();
        assert_eq!(is_known, kept == 20);
    }
}

#[test]
fn tree_follows_a_list_that_begins_with_0() {
    let engine = MemoryEngine::new();
    for leaves in [scalars(0..1), scalars(0..1), scalars(0..2)] {
        TREE.follow(&engine, &leaves, root_of(&leaves)).unwrap();
        assert_eq!(TREE.leaves(&engine).unwrap(), leaves.len() as u64);
    }
}

#[test]
fn changed_records_are_detected_and_repaired() {
    let leaves = scalars(1..7);
    let node = |level: u8| [b"tree/node/", &[level][..], &[0; 8]].concat();
    for key in [node(0), node(1), node(3), b"tree/leaves".to_vec()] {
        let engine = MemoryEngine::new();
        let (_, root) = append(&engine, &leaves[..5]);
        engine.put(&key, &number_bytes(Fr::from(77))).unwrap();
        assert_eq!(TREE.load(&engine, root).is_err(), key == node(0));

        TREE.follow(&engine, &leaves, root_of(&leaves)).unwrap();
        let local = TREE.load(&engine, root_of(&leaves)).unwrap();
        assert_eq!(local.path_of(leaves[5]).unwrap().position, 5);

        let wrong = TREE.follow(&engine, &leaves, root);
        assert!(matches!(wrong, Err(StoreError::WrongRoot { .. })));
    }
}

#[test]
fn full_tree_and_damaged_node_return_errors() {
    let engine = MemoryEngine::new();
    append(&engine, &scalars(1..65));
    let error = TREE
        .append(&mut Transaction::new(&engine), &scalars(1..2))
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
fn each_number_has_only_one_encoding() {
    let number = -Fr::from(1);
    let mut bytes = number_bytes(number);
    assert_eq!(read_number(&bytes), Some(number));
    assert_eq!(read_number(&bytes[1..]), None);
    bytes[31] += 1;
    assert_eq!(read_number(&bytes), None, "r is accepted");
}
