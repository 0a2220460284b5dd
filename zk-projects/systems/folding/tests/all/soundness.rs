//! Steps of a dishonest prover. Each of them violates only one kind of constraint.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use gadgets::merkle::{Path, Quaternary, Tree};
use gadgets::poseidon::hash;
use zk_prove_fold::step::{State, Step};

const LEAF: u64 = 1000;

/// Returns a tree of two levels with `size` leaves.
fn tree(size: u64) -> Tree<3> {
    let mut tree = Tree::new(Quaternary::new(2));
    let leaves: Vec<Fr> = (1..=size).map(Fr::from).collect();
    tree.append(&leaves).unwrap();
    tree
}

/// Returns the step that appends [`LEAF`] to a tree with `size` leaves.
fn honest(size: u64) -> Step {
    let before = State {
        root: tree(size).root(),
        size,
        digest: Fr::from(7),
    };
    Step::new(before, Fr::from(LEAF), &tree(size + 1).path(size).unwrap())
}

fn is_valid(step: &Step) -> bool {
    let wires = step.witness().unwrap();
    step.constraints()
        .unwrap()
        .first_unsatisfied(&wires)
        .is_none()
}

#[test]
fn step_gives_the_root_of_the_tree_at_every_position() {
    for size in 0..16 {
        let mut tree = tree(size);
        tree.append(&[Fr::from(LEAF)]).unwrap();
        let step = honest(size);
        assert!(is_valid(&step) && step.after.root == tree.root(), "{size}");
    }
}

#[test]
fn no_wire_is_free() {
    let step = honest(6);
    let (r1cs, mut wires) = (step.constraints().unwrap(), step.witness().unwrap());
    for wire in 1..wires.len() {
        wires[wire] += Fr::ONE;
        assert!(r1cs.first_unsatisfied(&wires).is_some(), "wire {wire}");
        wires[wire] -= Fr::ONE;
    }
}

#[test]
fn existing_leaf_cannot_be_replaced() {
    // The last of six leaves is 6. The step adds the difference between the new leaf and 0 to it.
    let path = tree(6).path(5).unwrap();
    let mut step = honest(5);
    step.before.root = tree(6).root();
    step.children[0][1] = Fr::from(6);
    step.children[1][1] = hash(&step.children[0]);
    step.after.root = path.root(Fr::from(6 + LEAF));
    assert!(!is_valid(&step));
}

#[test]
fn position_cannot_be_skipped() {
    let mut siblings = tree(6).path(5).unwrap().siblings;
    siblings[0] = [5, 0, 0].map(Fr::from);
    let path = Path {
        position: 6,
        siblings,
    };
    let mut step = Step::new(honest(5).before, Fr::from(LEAF), &path);
    assert!(!is_valid(&step));
    (step.before.size, step.after.size) = (6, 7);
    assert!(is_valid(&step));
}

#[test]
fn bits_of_the_position_must_be_0_or_1() {
    // 2 + 2 * 0 is the position 2, but these bits select -1 times the first child and 2 times the
    // second.
    let mut step = honest(0);
    (step.before.size, step.after.size) = (2, 3);
    step.bits[0] = [Fr::from(2), Fr::ZERO];
    let mut parents = step.children[1];
    parents[0] = hash(&[-step.leaf, step.leaf.double(), Fr::ZERO, Fr::ZERO]);
    step.after.root = hash(&parents);
    assert!(!is_valid(&step));
}

#[test]
fn each_part_of_the_state_is_constrained() {
    let changes: [fn(&mut Step); 5] = [
        |step| step.before.root += Fr::ONE,
        |step| step.before.digest += Fr::ONE,
        |step| step.after.root += Fr::ONE,
        |step| step.after.size += 1,
        |step| step.after.digest += Fr::ONE,
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut step = honest(6);
        change(&mut step);
        assert!(!is_valid(&step), "change {index}");
    }
}
