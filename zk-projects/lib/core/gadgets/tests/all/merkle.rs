//! Merkle trees: appends, paths and the circuit.

use std::collections::BTreeMap;
use std::convert::Infallible;

use crate::common::{number, solve};
use ark_bn254::Fr;
use gadgets::merkle::{
    Binary, MerkleError, MerkleParams, PathError, PathVariables, Quaternary, Tree, path_root,
};
use gadgets::poseidon::hash;
use gadgets::prelude::*;
use proptest::prelude::*;

/// Computes the root of a Merkle tree from all its leaves. Missing leaves are 0.
fn whole_root(leaves: &[Fr], arity: usize, depth: u32) -> Fr {
    let mut level = leaves.to_vec();
    level.resize(arity.pow(depth), Fr::from(0));
    for _ in 0..depth {
        level = level.chunks(arity).map(hash).collect();
    }
    level[0]
}

fn distinct_leaves(count: u64) -> Vec<Fr> {
    (1..=count).map(|n| Fr::from(n * n + 1)).collect()
}

/// Appends leaves in pieces of the given sizes. Checks the root and the paths after each piece.
fn check_appends<const SIBLINGS: usize>(shape: MerkleParams<SIBLINGS>, pieces: &[usize]) {
    let leaves = distinct_leaves(shape.capacity());
    let mut tree = Tree::new(shape);
    let mut count = 0;
    for piece in pieces {
        let end = (count + piece).min(leaves.len());
        assert_eq!(tree.append(&leaves[count..end]).unwrap(), count as u64);
        count = end;
        assert_eq!(
            tree.root(),
            whole_root(&leaves[..count], SIBLINGS + 1, shape.depth())
        );
        for (position, leaf) in leaves[..count].iter().enumerate() {
            let path = tree.path(position as u64).unwrap();
            assert_eq!(path.root(*leaf), tree.root(), "leaf {position} of {count}");
        }
    }
}

#[test]
fn empty_tree_has_the_root_of_a_tree_of_zeros() {
    assert_eq!(Tree::new(Quaternary::new(3)).root(), whole_root(&[], 4, 3));
    assert_eq!(Tree::new(Binary::new(4)).root(), whole_root(&[], 2, 4));
}

#[test]
fn path_must_have_the_depth_of_the_tree_and_a_valid_position() {
    let shape = Quaternary::new(2);
    let level = [Fr::from(0); 3];
    assert_eq!(shape.check_path(15, &[level; 2]), Ok(()));
    for levels in [0, 1, 3] {
        let error = shape.check_path(0, &vec![level; levels]).unwrap_err();
        assert_eq!(error, PathError::Levels { levels, depth: 2 });
        assert_eq!(error.field(), "path");
    }
    for position in [16, u64::MAX] {
        let error = shape.check_path(position, &[level; 2]).unwrap_err();
        assert_eq!(error, PathError::Position { capacity: 16 });
        assert_eq!(error.field(), "position");
    }
}

#[test]
fn full_tree_refuses_more_leaves() {
    let mut tree = Tree::new(Quaternary::new(1));
    let full = MerkleError::Full { capacity: 4 };
    assert_eq!(tree.append(&distinct_leaves(5)), Err(full.clone()));
    tree.append(&distinct_leaves(4)).unwrap();
    assert_eq!(tree.append(&distinct_leaves(1)), Err(full));
    assert_eq!(tree.root(), whole_root(&distinct_leaves(4), 4, 1));
}

#[test]
fn position_without_a_leaf_has_no_merkle_path() {
    let mut tree = Tree::new(Quaternary::new(2));
    tree.append(&distinct_leaves(2)).unwrap();
    let error = MerkleError::NoLeaf {
        position: 2,
        leaves: 2,
    };
    assert_eq!(tree.path(2), Err(error));
}

#[test]
fn error_says_which_merkle_tree_node_is_missing() {
    let nodes = BTreeMap::from([((0, 0), Fr::from(1)), ((0, 1), Fr::from(2))]);
    let node = |level, position| Ok::<_, Infallible>(nodes.get(&(level, position)).copied());
    let missing = MerkleError::Missing {
        level: 0,
        position: 2,
    };
    assert_eq!(
        Quaternary::new(2).append(3, &distinct_leaves(1), node),
        Err(missing.clone())
    );
    assert_eq!(Quaternary::new(2).path(3, 1, node), Err(missing));
}

/// Without the check of the path's length, an inner node would be accepted as a leaf with a shorter
/// path.
#[test]
fn inner_node_is_not_accepted_as_leaf() {
    let shape = Quaternary::new(3);
    let mut tree = Tree::new(shape);
    tree.append(&distinct_leaves(16)).unwrap();
    let inner = hash(&distinct_leaves(4));
    let mut path = tree.path(0).unwrap();

    let mut shorter = path.clone();
    shorter.siblings.remove(0);
    assert_eq!(
        shorter.root(inner),
        tree.root(),
        "without a fixed path length, an inner node would be accepted as a leaf"
    );

    path.siblings[0] = path.siblings[1];
    assert_ne!(path.root(inner), tree.root());
}

#[test]
fn quaternary_tree_of_depth_16_can_be_filled_to_its_last_leaf() {
    let shape = Quaternary::new(16);
    let node = |_, _| Ok::<_, Infallible>(Some(Fr::from(7)));
    assert_eq!(shape.capacity(), 1 << 32);
    let last = shape
        .append(shape.capacity() - 1, &distinct_leaves(1), node)
        .unwrap();
    assert_eq!(last.len(), 17);
    assert_eq!(last[0].position, (1 << 32) - 1);
    let full = shape.append(shape.capacity(), &distinct_leaves(1), node);
    assert_eq!(full, Err(MerkleError::Full { capacity: 1 << 32 }));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn leaves_appended_in_batches_or_at_once_give_the_same_tree(pieces in prop::collection::vec(0_usize..9, 1..8)) {
        check_appends(Quaternary::new(2), &pieces);
        check_appends(Binary::new(4), &pieces);
    }

    #[test]
    fn merkle_root_in_the_circuit_matches_native_code(leaves in prop::collection::vec(number(), 1..16), at in any::<prop::sample::Index>()) {
        let position = at.index(leaves.len()) as u64;
        check_circuit_root(Quaternary::new(2), &leaves, position)?;
        check_circuit_root(Binary::new(4), &leaves, position)?;
    }
}

fn check_circuit_root<const SIBLINGS: usize>(
    shape: MerkleParams<SIBLINGS>,
    leaves: &[Fr],
    position: u64,
) -> Result<(), TestCaseError> {
    let mut tree = Tree::new(shape);
    tree.append(leaves).unwrap();
    let path = tree.path(position).unwrap();
    let leaf = leaves[usize::try_from(position).unwrap()];
    let solved = solve(|cs| {
        let wire = private_input(cs, "leaf", || Ok(leaf))?;
        let path = PathVariables::private_input(cs, "path", path.siblings.len(), || {
            Ok((path.clone(), leaf))
        })?;
        let root = path_root(&wire, &path)?;
        Ok([root, path.position()])
    });

    prop_assert_eq!(solved.result.value(), Ok([tree.root(), Fr::from(position)]));
    prop_assert_eq!(solved.unsatisfied(), None);
    Ok(())
}

#[test]
fn changed_leaves_give_the_root_of_a_new_tree() {
    let mut leaves: Vec<Fr> = (1..=21).map(Fr::from).collect();
    let tree_of = |leaves: &[Fr]| {
        let mut tree = Tree::new(Quaternary::new(3));
        tree.append(leaves).unwrap();
        tree
    };
    let mut tree = tree_of(&leaves);

    for position in [0, 1, 6, 11, 20, 20] {
        let old_root = tree.root();
        let old = leaves[position];
        let new = leaves[position] + Fr::from(100);
        leaves[position] = new;
        let path = tree.set(position as u64, new).unwrap();
        assert_eq!(tree.to_bytes(), tree_of(&leaves).to_bytes());
        let solved = solve(|cs| {
            let before = private_input(cs, "old", || Ok(old))?;
            let after = private_input(cs, "new", || Ok(new))?;
            let path = PathVariables::private_input(cs, "path", path.siblings.len(), || {
                Ok((path.clone(), old))
            })?;
            gadgets::merkle::update_roots(&before, &after, &path)
        });
        assert_eq!(solved.unsatisfied(), None);
        assert_eq!(
            solved.result.each_ref().map(|x| x.value().unwrap()),
            [old_root, tree.root()]
        );
    }

    assert!(tree.set(21, Fr::from(1)).is_err());
}

#[test]
fn tree_is_read_only_from_its_complete_bytes() {
    let shape = Quaternary::new(3);
    for count in [0, 1, 5, 64] {
        let mut tree = Tree::new(shape);
        tree.append(&(1..=count).map(Fr::from).collect::<Vec<_>>())
            .unwrap();
        let bytes = tree.to_bytes();
        let read = Tree::from_bytes(shape, &bytes).unwrap();
        assert_eq!((read.root(), read.path(0)), (tree.root(), tree.path(0)));
        assert!(Tree::from_bytes(shape, &bytes[..bytes.len() - 1]).is_none());
        assert!(Tree::from_bytes(shape, &[&bytes[..], &[0; 32]].concat()).is_none());
    }
    assert!(Tree::from_bytes(shape, &[0xff; 40]).is_none());
}
