//! The real prover and verifier.

use std::sync::LazyLock;

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use gadgets::merkle::Tree;
use merkle_proof::statement::TREE;
use systems_common::powers::Powers;
use zk_prove_fold::claim::Claim;
use zk_prove_fold::keys::{Keys, POWER};

static KEYS: LazyLock<Keys> = LazyLock::new(|| Keys::new(&Powers::insecure(POWER)).unwrap());

/// A claim about three new leaves, and its proof.
static PROVED: LazyLock<(Claim, Vec<u8>)> = LazyLock::new(|| {
    let claim = Claim::new(&tree([1, 2, 3]), [4, 5, 6].map(Fr::from).to_vec()).unwrap();
    let proof = KEYS.prove(tree([1, 2, 3]), &claim).unwrap();
    (claim, proof)
});

fn tree(leaves: [u64; 3]) -> Tree<3> {
    let mut tree = Tree::new(TREE);
    tree.append(&leaves.map(Fr::from)).unwrap();
    tree
}

#[test]
fn proof_is_valid_for_its_claim_only() {
    let (claim, proof) = &*PROVED;
    KEYS.verify(claim, proof).unwrap();
    let changes: [fn(&mut Claim); 9] = [
        |claim| claim.from += Fr::ONE,
        |claim| claim.to += Fr::ONE,
        |claim| claim.size += 1,
        |claim| claim.size = u64::MAX,
        |claim| claim.leaves[1] += Fr::ONE,
        |claim| claim.leaves.swap(0, 1),
        |claim| claim.leaves.push(Fr::ONE),
        |claim| claim.leaves.truncate(2),
        |claim| claim.leaves.clear(),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut changed = claim.clone();
        change(&mut changed);
        assert!(KEYS.verify(&changed, proof).is_err(), "change {index}");
    }
}

#[test]
fn changed_proof_is_refused() {
    let (claim, proof) = &*PROVED;
    for byte in (0..proof.len()).step_by(127) {
        let mut changed = proof.clone();
        changed[byte] ^= 1 << (byte % 8);
        assert!(KEYS.verify(claim, &changed).is_err(), "byte {byte}");
    }
    assert!(KEYS.verify(claim, &proof[..proof.len() - 1]).is_err());
    assert!(KEYS.verify(claim, &[&proof[..], &[0]].concat()).is_err());
}

#[test]
fn steps_of_another_tree_give_no_valid_proof() {
    // The last state is that of the steps, so only the constraints of the first step are violated.
    let mut claim = Claim::new(&tree([1, 2, 3]), [4, 5].map(Fr::from).to_vec()).unwrap();
    claim.from = tree([1, 2, 9]).root();
    assert!(KEYS.prove(tree([1, 2, 3]), &claim).is_err());
}

#[test]
fn zero_is_not_a_leaf() {
    assert!(Claim::new(&tree([1, 2, 3]), vec![Fr::ONE, Fr::ZERO]).is_err());
}

#[test]
fn proof_size_does_not_depend_on_the_number_of_leaves() {
    // `demo_accepts_the_proof_and_refuses_changes` checks the same size for one leaf.
    assert_eq!(PROVED.1.len(), crate::cli::PROOF_BYTES);
}
