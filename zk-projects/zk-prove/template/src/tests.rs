//! Tests that try to cheat with the circuit and with the contract.

use application::{CheckedKeyCache, Devnet};

use super::APPLICATIONS;
use super::statement::Preimage;

// If you change the circuit, `circuit_still_fits_existing_keys` prints the new number and digest.
testkit::statement_tests! {
    Preimage,
    constraints: 215,
    digest: "39cbb83efd48bd57e00dc7bc6777fe33604aed2c9bf4a65b04780347337e2154",
    computed: ["hash"]
}

#[test]
fn no_constraint_is_redundant() {
    testkit::no_constraint_is_redundant::<Preimage>();
}

#[test]
fn every_changed_private_input_is_refused() {
    testkit::changed_private_inputs_are_refused::<Preimage>(0, &[]);
}

#[test]
fn contract_accepts_the_proof_and_refuses_the_attacks() {
    let directory = tempfile::tempdir().unwrap();
    let mut devnet = Devnet::open(directory.path(), CheckedKeyCache::disabled(), None).unwrap();
    let report = APPLICATIONS[0]
        .0
        .demo(&mut devnet, directory.path())
        .unwrap();
    assert!(report.is_as_expected(), "{report:#?}");
}
