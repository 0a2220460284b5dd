//! The exported contract in the local EVM.

use std::sync::LazyLock;

use alloy_primitives::{Address, B256, Bytes, U256};
use alloy_sol_types::SolValue;
use ark_bn254::Fr;
use ark_ff::PrimeField;
use merkle_proof::Membership;
use merkle_proof::signal::{hash_to_field, scope_of};
use proof::statement::Statement;
use rand::rngs::OsRng;
use smart_contracts::abi::Membership::{AlreadySignalled, signalCall};
use smart_contracts::contracts::MEMBERSHIP;
use smart_contracts::evm::assert_reverts;
use smart_contracts::words::word;
use zk_prove_halo2::contract::{self, Deployed};

use crate::PROVED;

const SELECTOR_BYTES: usize = 4;

static CODE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let compiler = contract::compiler().unwrap();
    let source = contract::source(&PROVED.keys).unwrap();
    contract::compile(compiler, &source).unwrap()
});

/// Runs `test` with the contract and the calldata of a valid proof.
fn with_contract(test: impl FnOnce(Deployed, Vec<u8>)) {
    let calldata = contract::calldata(&PROVED.public, &PROVED.proof);
    test(Deployed::new(&CODE).unwrap(), calldata);
}

/// Returns the contract's error for each word of the calldata, after `amount` was added to this
/// word.
fn errors_after_adding(contract: &mut Deployed, calldata: &[u8], amount: U256) -> Vec<String> {
    let call = |at: usize| {
        let mut changed = calldata.to_vec();
        let word = &mut changed[at..at + 32];
        word.copy_from_slice(&(U256::from_be_slice(word) + amount).to_be_bytes::<32>());
        contract.call(&changed).unwrap_err().to_string()
    };
    (SELECTOR_BYTES..calldata.len())
        .step_by(32)
        .map(call)
        .collect()
}

#[test]
#[ignore = "needs solc"]
fn valid_proof_is_accepted_within_size_and_gas() {
    with_contract(|mut contract, calldata| {
        let gas = contract.call(&calldata).unwrap();
        let bytes = contract.code_bytes();
        assert!(gas < 400_000 && bytes < 20_000, "{gas} gas, {bytes} bytes");

        let longer = [&PROVED.proof[..], &[0]].concat();
        assert!(
            contract
                .call(&contract::calldata(&PROVED.public, &longer))
                .is_err()
        );

        let more = [&PROVED.public[..], &[Fr::from(0)]].concat();
        assert!(
            contract
                .call(&contract::calldata(&more, &PROVED.proof))
                .is_err()
        );
    });
}

#[test]
#[ignore = "needs solc"]
fn each_changed_word_is_refused() {
    with_contract(|mut contract, calldata| {
        let errors = errors_after_adding(&mut contract, &calldata, U256::ONE);
        for error in &errors[errors.len() - 4..] {
            assert_eq!(error, "the contract reverted with ProofRejected()");
        }
    });
}

#[test]
#[ignore = "needs solc"]
fn nullifier_or_any_other_word_plus_r_is_refused() {
    with_contract(|mut contract, calldata| {
        let errors = errors_after_adding(&mut contract, &calldata, U256::from_limbs(Fr::MODULUS.0));
        for error in &errors[errors.len() - 4..] {
            assert_eq!(error, "the contract reverted with NotInField()");
        }
    });
}

#[test]
#[ignore = "needs solc"]
fn membership_contract_counts_a_member_once() {
    with_contract(|Deployed { mut chain, address }, _| {
        let sender = Address::repeat_byte(2);
        let topic = B256::repeat_byte(1);
        let (mut public, private) = Membership::example(&mut OsRng);
        let arguments = (address, sender, word(public.root)).abi_encode_params();
        let deployed = chain.deploy(sender, &MEMBERSHIP.creation_code(), &arguments);
        let group = deployed.unwrap().created;

        public.scope = scope_of(chain.chain_id(), group.into_array(), topic.0);
        public.nullifier = gadgets::nullifier::scoped(private.secret, public.scope);
        public.signal = hash_to_field(b"yes");
        let prover = PROVED.keys.prover().unwrap();
        let mut call = signalCall {
            proof: prover.prove(&public, &private).unwrap().into(),
            provedRoot: word(public.root),
            nullifier: word(public.nullifier),
            topic,
            message: Bytes::from_static(b"yes"),
        };

        let mut send = |call: &signalCall| chain.call(sender, group, U256::ZERO, call).map(drop);
        send(&call).unwrap();
        assert_reverts(send(&call), &AlreadySignalled {});
        call.nullifier += U256::from_limbs(Fr::MODULUS.0);
        assert!(send(&call).is_err());
    });
}

#[test]
fn contract_of_an_insecure_key_says_so() {
    assert!(contract::source(&PROVED.keys).unwrap().contains("INSECURE"));
}
