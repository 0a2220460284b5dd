//! The exported contract in the local EVM. Without a Solidity compiler, these tests print `SKIPPED`.

use std::sync::LazyLock;

use alloy_primitives::U256;
use ark_bn254::Fr;
use ark_ff::PrimeField;
use zk_prove_halo2::contract::{self, Deployed};

use crate::PROVED;

const SELECTOR: usize = 4;

static CODE: LazyLock<Option<Vec<u8>>> = LazyLock::new(|| {
    let compiler = contract::compiler().inspect_err(|reason| eprintln!("SKIPPED: {reason}"));
    let source = contract::source(&PROVED.keys).unwrap();
    Some(contract::compile(compiler.ok()?, &source).unwrap())
});

/// Runs `test` with the contract and the calldata of a valid proof.
fn with_contract(test: impl FnOnce(Deployed, Vec<u8>)) {
    if let Some(code) = &*CODE {
        let calldata = contract::calldata(&PROVED.public, &PROVED.proof).unwrap();
        test(Deployed::new(code).unwrap(), calldata);
    }
}

/// Returns the contract's error for each word of the calldata, after `amount` was added to this word.
fn errors_after_adding(contract: &mut Deployed, calldata: &[u8], amount: U256) -> Vec<String> {
    let call = |at: usize| {
        let mut changed = calldata.to_vec();
        let word = &mut changed[at..at + 32];
        word.copy_from_slice(&(U256::from_be_slice(word) + amount).to_be_bytes::<32>());
        contract.call(&changed).unwrap_err().to_string()
    };
    (SELECTOR..calldata.len()).step_by(32).map(call).collect()
}

#[test]
fn valid_proof_is_accepted_within_size_and_gas() {
    with_contract(|mut contract, calldata| {
        let (gas, bytes) = (contract.call(&calldata).unwrap(), contract.code_bytes());
        assert!(gas < 400_000 && bytes < 20_000, "{gas} gas, {bytes} bytes");
        assert!(contract.call(&calldata[..calldata.len() - 1]).is_err());
    });
}

#[test]
fn each_changed_word_is_refused() {
    with_contract(|mut contract, calldata| {
        let errors = errors_after_adding(&mut contract, &calldata, U256::ONE);
        for error in &errors[errors.len() - 4..] {
            assert_eq!(error, "the contract reverted with ProofRejected()");
        }
    });
}

#[test]
fn nullifier_or_any_other_word_plus_r_is_refused() {
    with_contract(|mut contract, calldata| {
        let errors = errors_after_adding(&mut contract, &calldata, U256::from_limbs(Fr::MODULUS.0));
        for error in &errors[errors.len() - 4..] {
            assert_eq!(error, "the contract reverted with NotInField()");
        }
    });
}

#[test]
fn contract_of_an_insecure_key_says_so() {
    assert!(contract::source(&PROVED.keys).unwrap().contains("INSECURE"));
}
