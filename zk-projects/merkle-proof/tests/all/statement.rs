//! Tests of the inputs that the statements accept or refuse.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::merkle::Tree;
use gadgets::nullifier;
use merkle_proof::statement::TREE;
use merkle_proof::{
    Identity, Membership, Private, Public, PublicMembership, PublicValue, ValuePath,
};
use testkit as suite;

mod membership {
    use super::*;

    testkit::statement_tests! {
        Membership,
        constraints: 5_288,
        digest: "28756979964a4f0b6de74702c62485f326c52014463f33c3bf1f03cc7c2f005a",
        computed: ["root"]
    }
}

mod public_membership {
    use super::*;

    testkit::statement_tests! {
        PublicMembership,
        constraints: 5_071,
        digest: "890c819c0228447923b3276109cbb0d5ddf98659e0e1d41b4d1afcbe7aad70ae",
        computed: ["root"]
    }
}

#[test]
#[ignore = "slow"]
fn every_changed_private_input_is_refused() {
    suite::changed_private_inputs_are_refused::<Membership>(0, &[]);
    suite::changed_private_inputs_are_refused::<PublicMembership>(0, &[]);
}

/// An attacker who has the list of leaves must not be able to prove membership (bug Z17 in
/// docs/internals/bug-classes.md).
#[test]
fn knowing_the_leaves_is_not_enough_to_prove_membership() {
    let member = Identity::random(&mut StdRng::seed_from_u64(1));
    let scope = Fr::from(1);
    let signal = Fr::from(2);
    let mut tree = Tree::new(TREE);
    tree.append(&[member.leaf(), Fr::from(5)]).unwrap();
    // The attacker uses a leaf as the secret. A circuit that does not hash the secret would accept
    // it.
    for known in [member.leaf(), Fr::from(5), Fr::from(0)] {
        for position in 0..2 {
            let path = tree.path(position).unwrap();
            let public = Public {
                root: tree.root(),
                nullifier: nullifier::scoped(known, scope),
                scope,
                signal,
            };
            let private = Private {
                secret: known,
                position,
                path: path.siblings,
            };
            assert!(!suite::is_accepted::<Membership>(&(public, private)));
        }
    }
}

/// Members and public values share a tree (bug Z20 in docs/internals/bug-classes.md).
#[test]
fn public_value_is_not_the_secret_of_a_member() {
    let (value, path) = suite::sample::<PublicMembership>(1);
    let public = Public {
        root: value.root,
        nullifier: nullifier::scoped(value.leaf, Fr::from(1)),
        scope: Fr::from(1),
        signal: value.signal,
    };
    let private = Private {
        secret: value.leaf,
        position: path.position,
        path: path.path,
    };
    assert!(!suite::is_accepted::<Membership>(&(public, private)));
}

/// A message cannot be sent again on another subject (scope), because a member has another
/// nullifier for each subject (bug Z6 in docs/internals/bug-classes.md).
#[test]
fn nullifier_is_valid_only_for_the_topic_of_its_message() {
    let (public, private) = suite::sample::<Membership>(5);
    let mut replayed = public.clone();
    replayed.scope += Fr::from(1);
    assert!(!suite::is_accepted::<Membership>(&(
        replayed.clone(),
        private.clone()
    )));
    replayed.nullifier = nullifier::scoped(private.secret, replayed.scope);
    assert_ne!(replayed.nullifier, public.nullifier);
    assert!(suite::is_accepted::<Membership>(&(replayed, private)));
}

/// The circuit accepts neither an inner node nor an empty leaf as a leaf (bug Z15 in
/// docs/internals/bug-classes.md).
#[test]
fn inner_nodes_and_empty_leaves_are_not_members() {
    let values: Vec<Fr> = (1..=4).map(Fr::from).collect();
    let leaves: Vec<Fr> = values
        .iter()
        .map(|v| merkle_proof::statement::leaf_of_value(*v))
        .collect();
    let mut tree = Tree::new(TREE);
    tree.append(&leaves).unwrap();
    let accepts = |leaf, position, path: Vec<[Fr; 3]>| {
        let public = PublicValue {
            root: tree.root(),
            leaf,
            signal: Fr::from(1),
        };
        let private = ValuePath { position, path };
        suite::is_accepted::<PublicMembership>(&(public, private))
    };
    let path = tree.path(1).unwrap().siblings;
    assert!(accepts(values[1], 1, path.clone()));
    assert!(
        !accepts(leaves[1], 1, path.clone()),
        "the hash of the value instead of the value"
    );
    let inner = gadgets::poseidon::hash(&leaves);
    let mut raised = path.clone();
    raised.rotate_left(1);
    assert!(!accepts(inner, 0, raised));
    let mut empty = path;
    empty[0] = [Fr::from(0); 3];
    empty[1][0] = inner;
    assert!(!accepts(Fr::from(0), 4, empty), "an empty leaf");
}
