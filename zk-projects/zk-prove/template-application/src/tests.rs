//! Tests that try to cheat with the circuit and with the contract.

use alloy_primitives::Address;
use application::{Amount, CheckedKeyCache, ErrorKind, Profile};

use super::APPLICATIONS;
use super::cli::Contract;
use super::statement::Preimage;

// If you change the circuit, `circuit_still_fits_existing_keys` prints the new number and digest.
testkit::statement_tests! {
    Preimage,
    constraints: 215,
    digest: "39cbb83efd48bd57e00dc7bc6777fe33604aed2c9bf4a65b04780347337e2154",
    computed: ["hash"]
}

#[test]
fn every_changed_private_input_is_refused() {
    testkit::changed_private_inputs_are_refused::<Preimage>(0, &[]);
}

#[test]
fn contract_accepts_the_proof_and_refuses_the_attacks() {
    let directory = tempfile::tempdir().unwrap();
    let mut profile = Profile::open(directory.path(), CheckedKeyCache::disabled()).unwrap();
    let mut contract = Contract::open(&mut profile).unwrap();
    let secret = directory.path().join("secret");
    let [ann, thief] = [0xb0, 0xee].map(Address::repeat_byte);
    contract.offer(&secret).unwrap();
    let proved = contract.prove(&secret, ann).unwrap();
    let mut claim = |to| contract.claim(&proved, to).map_err(|error| error.kind());
    assert_eq!(claim(thief), Err(ErrorKind::Rejected), "a copied proof");
    claim(ann).unwrap();
    assert_eq!(claim(ann), Err(ErrorKind::Rejected), "a second claim");
    let paid = profile.latest().unwrap().balance(ann).unwrap();
    assert_eq!(paid.to::<u128>(), Amount::whole(1).0);
}

#[test]
fn demo_runs() {
    let directory = tempfile::tempdir().unwrap();
    let mut profile = Profile::open(directory.path(), CheckedKeyCache::disabled()).unwrap();
    let application = APPLICATIONS[0].0;
    application.demo(&mut profile, directory.path()).unwrap();
}
