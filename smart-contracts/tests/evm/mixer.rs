//! Tests that the mixer pays for each note only once, even if a recipient attacks it.

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::{SolCall, SolError, SolValue};
use revm::primitives::hardfork::SpecId;
use smart_contracts::abi::{HostileRecipient, Mixer, Verifier};
use smart_contracts::contracts;
use smart_contracts::evm::{CallError, Evm, Receipt};

use crate::support::{
    ALICE, BOB, CAROL, CHAIN_ID, Prover, arbitrary, assert_reverts, call, context, deploy, ether,
    new_chain, proof_argument, scalar_modulus, view,
};

pub(crate) const NOBODY: Address = Address::ZERO;

/// A mixer with deposits of 1 ether, after its first deposit.
pub(crate) struct Scene {
    pub(crate) chain: Evm,
    pub(crate) mixer: Address,
    /// The root after the first deposit. Withdrawals are proved for this root.
    root: U256,
}

pub(crate) fn scene() -> Scene {
    let mut chain = new_chain();
    let verifier = Prover::of(3).deploy(&mut chain);
    let mixer = deploy(&mut chain, contracts::MIXER, &(verifier, ether(1)));
    let root = U256::ZERO;
    let mut scene = Scene { chain, mixer, root };
    scene.deposit(arbitrary(1)).unwrap();
    scene.root = scene.last_root();
    scene
}

impl Scene {
    pub(crate) fn deposit(
        &mut self,
        commitment: U256,
    ) -> Result<Receipt<Mixer::depositReturn>, CallError> {
        let deposit = Mixer::depositCall { commitment };
        self.chain.call(ALICE, self.mixer, ether(1), &deposit)
    }

    /// Returns the tree's root after the last deposit.
    fn last_root(&self) -> U256 {
        let deposits = self.chain.events_of::<Mixer::Deposited>(self.mixer);
        deposits.last().unwrap().root
    }

    /// Returns the public inputs of the proof for a withdrawal.
    fn public_inputs(
        &self,
        nullifier: U256,
        recipient: Address,
        relayer: Address,
        fee: U256,
    ) -> [U256; 3] {
        let bound = (U256::from(CHAIN_ID), self.mixer, recipient, relayer, fee);
        [self.root, nullifier, context(&bound.abi_encode())]
    }

    /// Returns a withdrawal with a valid proof.
    pub(crate) fn withdrawal(
        &self,
        nullifier: U256,
        recipient: Address,
        relayer: Address,
        fee: U256,
    ) -> Mixer::withdrawCall {
        let inputs = self.public_inputs(nullifier, recipient, relayer, fee);
        Mixer::withdrawCall {
            proof: Prover::of(3).prove_bytes(&inputs),
            root: self.root,
            nullifierHash: nullifier,
            recipient,
            relayer,
            fee,
        }
    }

    pub(crate) fn withdraw(
        &mut self,
        call: &Mixer::withdrawCall,
    ) -> Result<Receipt<Mixer::withdrawReturn>, CallError> {
        self.chain.call(CAROL, self.mixer, U256::ZERO, call)
    }
}

#[test]
fn invalid_or_repeated_deposits_are_refused() {
    let mut scene = scene();
    let commitment = arbitrary(3);
    for value in [U256::ZERO, ether(1) - U256::ONE, ether(1) + U256::ONE] {
        let deposit = Mixer::depositCall { commitment };
        let outcome = scene.chain.call(ALICE, scene.mixer, value, &deposit);
        let expected = ether(1);
        assert_reverts(outcome, &Mixer::WrongValue { expected });
    }

    assert_reverts(scene.deposit(arbitrary(1)), &Mixer::CommitmentTaken);
    for commitment in [scalar_modulus(), arbitrary(1) + scalar_modulus()] {
        assert_reverts(scene.deposit(commitment), &Mixer::LeafNotInField);
    }

    assert_eq!(scene.chain.balance(scene.mixer), ether(1));
    scene.deposit(scalar_modulus() - U256::ONE).unwrap();
}

#[test]
fn full_mixer_still_allows_withdrawals() {
    let mut scene = scene();
    let withdrawal = scene.withdrawal(arbitrary(2), BOB, NOBODY, U256::ZERO);
    let full = U256::from(1 << 20);
    scene.chain.set_storage(scene.mixer, U256::ZERO, full);
    let count = view(&scene.chain, scene.mixer, &Mixer::leafCountCall {});
    assert_eq!(count, full, "the first slot is the count");
    assert_reverts(scene.deposit(arbitrary(3)), &Mixer::TreeFull);
    scene.withdraw(&withdrawal).unwrap();
}

#[test]
fn note_cannot_be_withdrawn_again_with_a_new_proof() {
    let mut scene = scene();
    scene.deposit(arbitrary(3)).unwrap();
    let first = scene.withdrawal(arbitrary(2), BOB, NOBODY, U256::ZERO);
    scene.withdraw(&first).unwrap();

    // Anyone can make another valid proof from a valid one (bug Z4 in
    // docs/internals/bug-classes.md).
    let proof = Prover::of(3).prove(&scene.public_inputs(arbitrary(2), BOB, NOBODY, U256::ZERO));
    let other = Mixer::withdrawCall {
        proof: proof_argument(&Prover::of(3).rerandomize(&proof)),
        ..first.clone()
    };
    assert_ne!(other.proof, first.proof);

    // The owner can also prove again, for a newer root and another recipient.
    scene.root = scene.last_root();
    let later = scene.withdrawal(arbitrary(2), CAROL, NOBODY, U256::ZERO);

    for again in [first, other, later] {
        assert_reverts(scene.withdraw(&again), &Mixer::AlreadySpent);
    }
    assert_eq!(scene.chain.balance(scene.mixer), ether(1));
}

#[test]
fn mixer_refuses_a_nullifier_outside_the_field() {
    let mut scene = scene();
    scene.deposit(arbitrary(3)).unwrap();
    let small = U256::from(5);
    let mut call = scene.withdrawal(small, BOB, NOBODY, U256::ZERO);
    scene.withdraw(&call).unwrap();
    for multiple in 1..=5_u64 {
        call.nullifierHash = small + scalar_modulus() * U256::from(multiple);
        let index = U256::ONE;
        assert_reverts(scene.withdraw(&call), &Verifier::InputNotInField { index });
    }
}

#[test]
fn reentrant_recipient_is_paid_only_once() {
    let mut scene = scene();
    scene.deposit(arbitrary(3)).unwrap();
    let hostile = deploy(&mut scene.chain, contracts::HOSTILE_RECIPIENT, &());
    let withdrawal = scene.withdrawal(arbitrary(2), hostile, NOBODY, U256::ZERO);

    // When it is paid, the recipient sends the same withdrawal again.
    let behave = HostileRecipient::behaveCall {
        refuses_: false,
        target_: scene.mixer,
        data_: withdrawal.abi_encode().into(),
    };
    call(&mut scene.chain, hostile, &behave);
    scene.withdraw(&withdrawal).unwrap();

    assert_eq!(scene.chain.balance(hostile), ether(1));
    assert_eq!(scene.chain.balance(scene.mixer), ether(1));
    let succeeded = HostileRecipient::reentrySucceededCall {};
    assert!(!view(&scene.chain, hostile, &succeeded));
    let returned = HostileRecipient::reentryReturnedCall {};
    let returned = view(&scene.chain, hostile, &returned);
    assert_eq!(returned, Mixer::AlreadySpent.abi_encode());
}

#[test]
fn note_stays_unspent_if_recipient_or_relayer_reverts() {
    let mut scene = scene();
    let hostile = deploy(&mut scene.chain, contracts::HOSTILE_RECIPIENT, &());
    let refuse = |refuses_| HostileRecipient::behaveCall {
        refuses_,
        target_: NOBODY,
        data_: Bytes::new(),
    };

    call(&mut scene.chain, hostile, &refuse(true));
    let to_hostile = scene.withdrawal(arbitrary(2), hostile, NOBODY, U256::ZERO);
    let by_hostile = scene.withdrawal(arbitrary(2), BOB, hostile, U256::from(1));
    for call in [&to_hostile, &by_hostile] {
        assert_reverts(scene.withdraw(call), &Mixer::PaymentFailed { to: hostile });
    }
    assert_eq!(scene.chain.balance(BOB), ether(1000));

    call(&mut scene.chain, hostile, &refuse(false));
    scene.withdraw(&to_hostile).unwrap();
}

#[test]
fn ether_is_not_paid_to_the_zero_address() {
    let mut scene = scene();
    let to = Address::ZERO;
    for (recipient, relayer) in [(to, CAROL), (BOB, to)] {
        let call = scene.withdrawal(arbitrary(2), recipient, relayer, U256::ONE);
        assert_reverts(scene.withdraw(&call), &Mixer::PaymentFailed { to });
    }
}

#[test]
fn sender_cannot_reduce_the_gas_of_the_recipient() {
    let mut scene = scene();
    let recipient = Address::repeat_byte(0x99);
    scene.chain.put_code(recipient, Bytes::from_static(&[0]));
    let call = scene.withdrawal(arbitrary(2), recipient, NOBODY, U256::ZERO);
    let data = alloy_sol_types::SolCall::abi_encode(&call).into();
    let chain = &mut scene.chain;
    let sent = chain.send_with_gas(BOB, scene.mixer, U256::ZERO, data, 330_000);
    assert_reverts(sent, &Mixer::TooLittleGas);
    scene.withdraw(&call).unwrap();
}

#[test]
fn recipient_cannot_use_up_the_gas_of_the_relayer() {
    let mut scene = scene();
    let hostile = Address::repeat_byte(0x99);
    let withdrawal = scene.withdrawal(arbitrary(2), hostile, CAROL, U256::ONE);
    let endless_loop: &[u8] = &[0x5b, 0x5f, 0x56];
    let revert_with_200_kib: &[u8] = &[0x62, 0x03, 0x20, 0x00, 0x5f, 0xfd];
    for code in [endless_loop, revert_with_200_kib] {
        scene.chain.put_code(hostile, Bytes::from_static(code));
        let error = scene.withdraw(&withdrawal).map(drop).unwrap_err();
        let is_limited = matches!(error, CallError::Reverted { gas, .. } if gas < 400_000);
        assert!(is_limited, "{error:?}");
    }
}

/// Amsterdam (EIP-8037) makes a new account or storage slot several times as expensive.
#[test]
fn note_can_be_withdrawn_after_the_next_hard_fork() {
    let writes_a_log: &[u8] = &[0x5f, 0x5f, 0xa0];
    let fills_a_slot: &[u8] = &[0x34, 0x5f, 0x55];
    let loops_forever: &[u8] = &[0x5b, 0x5f, 0x56];
    let [contract, new_account, new_relayer] = [0x97, 0x98, 0x99].map(Address::repeat_byte);
    for (code, is_paid) in [
        (writes_a_log, true),
        (fills_a_slot, true),
        (loops_forever, false),
    ] {
        let mut scene = scene();
        scene.chain.set_hard_fork(SpecId::AMSTERDAM);
        scene.chain.put_code(contract, Bytes::from_static(code));
        let mut withdraw = |to| {
            let call = scene.withdrawal(arbitrary(2), to, new_relayer, U256::ONE);
            scene.withdraw(&call)
        };
        if is_paid {
            withdraw(contract).unwrap();
        } else {
            assert_reverts(withdraw(contract), &Mixer::PaymentFailed { to: contract });
            withdraw(new_account).unwrap();
        }
    }
}

#[test]
fn no_contract_can_be_created_with_a_wrong_verifier() {
    let mut chain = new_chain();
    let token = deploy(&mut chain, contracts::DEMO_TOKEN, &());
    let of_one_input = Prover::of(1).deploy(&mut chain);
    for verifier in [Address::repeat_byte(0x99), token, of_one_input] {
        for (contract, arguments) in [
            (contracts::MIXER, (verifier, ether(1)).abi_encode()),
            (contracts::SHIELDED_TOKEN, (verifier, token).abi_encode()),
            (contracts::REGISTRY, verifier.abi_encode()),
            (
                contracts::MEMBERSHIP,
                (verifier, ALICE, U256::ONE).abi_encode(),
            ),
        ] {
            let outcome = chain.deploy(ALICE, &contract.creation_code(), &arguments);
            assert_reverts(outcome, &Mixer::NotAVerifier);
        }
    }
}
