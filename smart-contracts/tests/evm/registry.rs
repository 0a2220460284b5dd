//! Tests of the registry of users: unique names, and logins through another contract.

use alloy_primitives::{Address, B256, Bytes, U256};
use alloy_sol_types::SolValue;
use smart_contracts::abi::{Registry, Verifier};
use smart_contracts::contracts;
use smart_contracts::evm::Evm;

use crate::support::{
    ALICE, BOB, CHAIN_ID, Prover, arbitrary, assert_reverts, call, context, deploy, new_chain,
    scalar_modulus, through_a_contract,
};

const USER: B256 = B256::repeat_byte(0x11);
const ACTION: B256 = B256::repeat_byte(0x22);
/// The values of the contract's enum `Purpose`.
const LOGIN: u8 = 0;
pub(crate) const CHANGE: u8 = 1;
const EXPIRY: u64 = 1_700_000_060;

pub(crate) struct Scene {
    pub(crate) chain: Evm,
    pub(crate) registry: Address,
}

pub(crate) fn scene() -> Scene {
    let mut chain = new_chain();
    let verifier = Prover::of(2).deploy(&mut chain);
    let registry = deploy(&mut chain, contracts::REGISTRY, &verifier);
    let register = Registry::registerCall {
        user: USER,
        commitment: arbitrary(1),
    };
    call(&mut chain, registry, &register);
    Scene { chain, registry }
}

impl Scene {
    /// Creates a login's proof for the user with this commitment.
    pub(crate) fn prove(
        &self,
        commitment: U256,
        nonce: u64,
        (purpose, action): (u8, B256),
        sender: Address,
    ) -> Bytes {
        let bound = (
            U256::from(CHAIN_ID),
            self.registry,
            USER,
            U256::from(nonce),
            U256::from(EXPIRY),
            U256::from(purpose),
            action,
            sender,
        );
        Prover::of(2).prove_bytes(&[commitment, context(&bound.abi_encode())])
    }

    pub(crate) fn login(&self, nonce: u64) -> Registry::loginCall {
        Registry::loginCall {
            proof: self.prove(arbitrary(1), nonce, (LOGIN, ACTION), ALICE),
            user: USER,
            action: ACTION,
            expiry: U256::from(EXPIRY),
        }
    }
}

/// If the user's account counted as the sender, any contract that the user calls could log in as
/// the user.
#[test]
fn login_proof_must_name_the_calling_contract_as_sender() {
    let mut scene = scene();
    let batch = deploy(&mut scene.chain, contracts::BATCH, &());
    let for_alice = scene.login(0);
    let for_batch = Registry::loginCall {
        proof: scene.prove(arbitrary(1), 0, (LOGIN, ACTION), batch),
        ..for_alice.clone()
    };
    let mut send = |call: &_| through_a_contract(&mut scene.chain, batch, scene.registry, &[call]);
    assert_reverts(send(&for_alice), &Verifier::ProofRejected);
    send(&for_batch).unwrap();
    let event = scene
        .chain
        .events_of::<Registry::LoggedIn>(scene.registry)
        .next()
        .unwrap();
    assert_eq!(event.sender, batch);
}

#[test]
fn user_names_are_unique_and_need_a_valid_commitment() {
    let mut scene = scene();
    let mut register = |user, commitment| {
        let call = Registry::registerCall { user, commitment };
        scene.chain.call(BOB, scene.registry, U256::ZERO, &call)
    };
    assert_reverts(register(USER, arbitrary(2)), &Registry::UserTaken);
    let other = B256::repeat_byte(0x12);
    for commitment in [U256::ZERO, scalar_modulus(), U256::MAX] {
        assert_reverts(register(other, commitment), &Registry::NotInField);
    }
    register(other, arbitrary(2)).unwrap();
    let event = scene
        .chain
        .events_of::<Registry::Registered>(scene.registry)
        .last()
        .unwrap();
    assert_eq!((event.user, event.commitment), (other, arbitrary(2)));
}

/// A service chooses the action of a login, and could set it to the action of a change of the
/// password (bug Z19 in docs/internals/bug-classes.md).
#[test]
fn login_proof_cannot_change_the_password() {
    let mut scene = scene();
    let commitment = arbitrary(5);
    let change = |purpose| Registry::changeCall {
        proof: scene.prove(arbitrary(1), 0, (purpose, commitment.into()), ALICE),
        user: USER,
        commitment,
        expiry: U256::from(EXPIRY),
    };
    let stolen = change(LOGIN);
    let meant = change(CHANGE);
    let outcome = scene.chain.call(ALICE, scene.registry, U256::ZERO, &stolen);
    assert_reverts(outcome, &Verifier::ProofRejected);
    call(&mut scene.chain, scene.registry, &meant);
}

#[test]
fn reverts_are_described_by_name() {
    let mut scene = scene();
    let again = Registry::registerCall {
        user: USER,
        commitment: arbitrary(2),
    };
    let outcome = scene.chain.call(BOB, scene.registry, U256::ZERO, &again);
    let error = outcome.map(drop).unwrap_err().to_string();
    assert_eq!(error, "UserTaken: The user name is already registered.");
    assert_eq!(contracts::describe_revert(&[1]), "unknown error 0x01");
}
