//! Inputs of dishonest provers. `is_accepted` evaluates the constraints. Keys, signatures and
//! hashes come from `attestation`, so these tests also compare that crate with `gadgets`.

use ark_bn254::Fr;
use attestation::Hash;
use light_client::statement::{Quorum, inputs};
use proof::statement::Statement;
use testkit::is_accepted;

use crate::{CLUSTER, Small, committee, key, signed};

const MESSAGE: &Hash = &[7; 32];

testkit::statement_tests! {
    Small,
    constraints: 13_454,
    digest: "8b9109b7b4fc9efb7bead5281f40fe9f5372b9527ef8914aa102040025caed2c",
    uses_curve
}

#[test]
fn deployed_circuit_still_fits_existing_keys() {
    testkit::circuit_still_fits_existing_keys::<Quorum>(
        31_611,
        "7e26b12dc6d9654851c52351ec240f6194be96803254aa8ab5b517fbb184391f",
    );
}

#[test]
#[ignore = "slow"]
fn every_changed_private_input_is_refused() {
    testkit::changed_private_inputs_are_refused::<Small>(0, &[]);
}

#[test]
#[ignore = "slow"]
fn more_than_two_thirds_must_sign() {
    for (size, needed) in (1..).zip([1, 2, 3, 3, 4, 5, 5, 6, 7, 7]) {
        let committee = committee(1, 0..size);
        assert!(is_accepted::<Quorum>(&signed(
            &committee,
            MESSAGE,
            0..needed
        )));
        assert!(!is_accepted::<Quorum>(&signed(
            &committee,
            MESSAGE,
            1..needed
        )));
    }
}

#[test]
fn no_signer_counts_twice() {
    for signers in [[0, 0, 1], [0, 1, 0], [1, 0, 0]] {
        assert!(!is_accepted::<Quorum>(&signed(
            &committee(1, 0..4),
            MESSAGE,
            signers
        )));
    }
}

#[test]
fn replaced_member_does_not_count() {
    let (public, mut private) = signed(&committee(2, 1..4), MESSAGE, 0..3);
    assert!(!is_accepted::<Quorum>(&(public.clone(), private.clone())));
    // The prover puts it in the place of the padding.
    let (_, alone) = signed(&committee(1, 0..1), MESSAGE, 0..1);
    private.members.extend([Fr::from(0), alone.members[0]]);
    assert!(!is_accepted::<Quorum>(&(public, private)));
}

#[test]
fn signatures_for_another_cluster_do_not_count() {
    let signatures = (0..3).map(|node| key(node).sign(CLUSTER + 1, MESSAGE));
    let input = inputs(CLUSTER, &committee(1, 0..3), MESSAGE, signatures);
    assert!(!is_accepted::<Quorum>(&input));
}

#[test]
fn member_with_an_impossible_address_does_not_block_the_others() {
    for address in [[0; 32], [0xff; 32]] {
        let mut committee = committee(1, 0..3);
        committee.members.insert(address);
        assert!(is_accepted::<Small>(&signed(&committee, MESSAGE, 0..3)));
    }
}

#[test]
fn too_large_committee_is_reported() {
    let (public, private) = signed(&committee(1, 0..11), MESSAGE, 0..8);
    let error = Quorum::check(&public, &private).unwrap_err();
    assert_eq!(
        error.to_string(),
        "private.members: has more than 10 elements"
    );
}
