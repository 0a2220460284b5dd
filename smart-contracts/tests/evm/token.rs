//! Tests that the shielded token spends each note only once, and reverts if the token contract does
//! not transfer the exact amount.

use alloy_primitives::{Address, Bytes, U256, keccak256};
use alloy_sol_types::{SolCall, SolError, SolValue};
use ark_bn254::Fr;
use gadgets::poseidon;
use smart_contracts::abi::ShieldedToken::{Transaction, depositCall, transactCall};
use smart_contracts::abi::{DemoToken, HostileToken, ShieldedToken};
use smart_contracts::contracts;
use smart_contracts::evm::{CallError, Evm, Receipt};

use crate::support::{
    ALICE, BOB, CAROL, CHAIN_ID, Prover, arbitrary, assert_reverts, call, context, deploy,
    new_chain, number, scalar_modulus, through_a_contract, view, word,
};
use crate::tree::empty_root;

pub(crate) struct Scene {
    pub(crate) chain: Evm,
    pub(crate) pool: Address,
    pub(crate) token: Address,
}

/// The behaviours of the contract `HostileToken`, in the order of its Solidity enum.
#[derive(Clone, Copy)]
enum Behaviour {
    Honest,
    ReturnsNothing,
    ReturnsFalse,
    ReturnsJunk,
    KeepsAFee,
    Reenters,
    MovesNothing,
    Reverts,
    GivesABonus,
    ChargesThePayer,
}

fn scene_with(token: contracts::Artifact) -> Scene {
    let mut chain = new_chain();
    let token = deploy(&mut chain, token, &());
    let verifier = Prover::of(4).deploy(&mut chain);
    let pool = deploy(&mut chain, contracts::SHIELDED_TOKEN, &(verifier, token));
    Scene { chain, pool, token }
}

pub(crate) fn scene() -> Scene {
    let mut scene = scene_with(contracts::DEMO_TOKEN);
    let amount = U256::from(1_000_000);
    let mint = DemoToken::mintCall { to: ALICE, amount };
    call(&mut scene.chain, scene.token, &mint);
    let approve = DemoToken::approveCall {
        spender: scene.pool,
        amount,
    };
    call(&mut scene.chain, scene.token, &approve);
    scene
}

fn hostile_scene() -> Scene {
    let mut scene = scene_with(contracts::HOSTILE_TOKEN);
    let mint = HostileToken::mintCall {
        to: ALICE,
        amount: U256::from(1_000_000),
    };
    call(&mut scene.chain, scene.token, &mint);
    scene
}

fn hash(numbers: &[U256]) -> U256 {
    let numbers: Vec<Fr> = numbers.iter().copied().map(number).collect();
    word(poseidon::hash(&numbers))
}

impl Scene {
    /// Returns an example transaction with the number `n`. Transactions with different numbers have
    /// no notes in common.
    pub(crate) fn transaction(
        &self,
        n: u64,
        amount_in: u64,
        amount_out: u64,
        fee: u64,
    ) -> Transaction {
        let roots = self
            .chain
            .events_of::<ShieldedToken::NotesCreated>(self.pool);
        Transaction {
            root: roots.last().map_or(empty_root(), |made| made.root),
            nullifiers: [arbitrary(4 * n), arbitrary(4 * n + 1)],
            commitments: [arbitrary(4 * n + 2), arbitrary(4 * n + 3)],
            amountIn: U256::from(amount_in),
            amountOut: U256::from(amount_out),
            recipient: BOB,
            relayer: CAROL,
            fee: U256::from(fee),
            ciphertexts: [Bytes::from_static(b"one"), Bytes::from_static(b"two")],
        }
    }

    /// Returns the root, the hash of the new notes, the hash of the nullifiers and amounts, and the
    /// context.
    fn public_inputs(&self, t: &Transaction) -> [U256; 4] {
        let bound = (
            U256::from(CHAIN_ID),
            self.pool,
            self.token,
            t.recipient,
            t.relayer,
            t.fee,
            keccak256(&t.ciphertexts[0]),
            keccak256(&t.ciphertexts[1]),
        );
        [
            t.root,
            hash(&t.commitments),
            hash(&[t.nullifiers[0], t.nullifiers[1], t.amountIn, t.amountOut]),
            context(&bound.abi_encode()),
        ]
    }

    fn call(&self, t: &Transaction) -> transactCall {
        let proof = Prover::of(4).prove_bytes(&self.public_inputs(t));
        transactCall {
            proof,
            t: t.clone(),
        }
    }

    fn deposit_call(&self, t: &Transaction) -> depositCall {
        let transactCall { proof, t } = self.call(t);
        depositCall { proof, t }
    }

    /// Calls `deposit` if the transaction brings tokens in, and otherwise `transact`.
    pub(crate) fn transact(&mut self, t: &Transaction) -> Result<Receipt, CallError> {
        let data = if t.amountIn.is_zero() {
            self.call(t).abi_encode()
        } else {
            self.deposit_call(t).abi_encode()
        };
        self.chain.send(ALICE, self.pool, U256::ZERO, data.into())
    }

    fn balance(&self, account: Address) -> U256 {
        let balance = DemoToken::balanceOfCall(account);
        view(&self.chain, self.token, &balance)
    }

    fn leaf_count(&self) -> U256 {
        view(&self.chain, self.pool, &ShieldedToken::leafCountCall {})
    }

    fn set_token_behaviour(&mut self, behaviour: Behaviour, data: Bytes) {
        let behave = HostileToken::behaveCall {
            behaviour_: behaviour as u8,
            target_: self.pool,
            data_: data,
        };
        call(&mut self.chain, self.token, &behave);
    }
}

#[test]
fn note_cannot_be_spent_twice_even_in_one_call() {
    let mut scene = scene();
    let first = scene.transaction(1, 500, 0, 0);
    scene.transact(&first).unwrap();

    let [nullifier, other] = first.nullifiers;
    assert_reverts(
        scene.transact(&first),
        &ShieldedToken::AlreadySpent { nullifier },
    );

    // A spent nullifier is also refused in the other position.
    for (at, nullifier) in [(0, other), (1, nullifier)] {
        let mut again = scene.transaction(2, 0, 0, 0);
        again.nullifiers[at] = nullifier;
        assert_reverts(
            scene.transact(&again),
            &ShieldedToken::AlreadySpent { nullifier },
        );
    }

    let mut twice = scene.transaction(3, 0, 0, 0);
    let nullifier = twice.nullifiers[0];
    twice.nullifiers[1] = nullifier;
    assert_reverts(
        scene.transact(&twice),
        &ShieldedToken::AlreadySpent { nullifier },
    );
}

#[test]
fn out_of_range_field_elements_and_amounts_are_refused() {
    let mut scene = scene();
    let mut outcome = |change: fn(&mut Transaction)| {
        let mut t = scene.transaction(1, 0, 0, 0);
        change(&mut t);
        scene.transact(&t)
    };

    // The proof is still valid: its public inputs are hashes of these numbers after reduction
    // modulo r.
    let beyond: [fn(&mut Transaction); 4] = [
        |t| t.nullifiers[0] = U256::from(1) + scalar_modulus(),
        |t| t.nullifiers[1] = U256::from(1) + scalar_modulus(),
        |t| t.commitments[0] = U256::from(1) + scalar_modulus(),
        |t| t.commitments[1] = scalar_modulus(),
    ];
    for change in beyond {
        assert_reverts(outcome(change), &ShieldedToken::NotInField);
    }

    let large: [fn(&mut Transaction); 3] = [
        |t| t.amountIn = U256::from(1) << 128,
        |t| t.amountOut = U256::from(1) << 128,
        |t| t.amountOut = scalar_modulus() + U256::ONE,
    ];
    for change in large {
        assert_reverts(outcome(change), &ShieldedToken::AmountTooLarge);
    }

    let t = scene.transaction(1, 0, 5, 6);
    assert_reverts(scene.transact(&t), &ShieldedToken::FeeTooHigh);
}

#[test]
fn tokens_without_return_values_are_supported() {
    let mut scene = hostile_scene();
    for behaviour in [Behaviour::Honest, Behaviour::ReturnsNothing] {
        scene.set_token_behaviour(behaviour, Bytes::new());
        let n = 2 * behaviour as u64;
        let deposit = scene.transaction(n + 1, 500, 0, 0);
        scene.transact(&deposit).unwrap();
        let withdrawal = scene.transaction(n + 2, 0, 500, 10);
        scene.transact(&withdrawal).unwrap();
    }
    assert_eq!(scene.balance(BOB), U256::from(980));
    assert_eq!(scene.balance(scene.pool), U256::ZERO);
}

#[test]
fn failed_token_transfer_reverts_the_transaction() {
    let mut scene = hostile_scene();
    scene.transact(&scene.transaction(1, 500, 0, 0)).unwrap();
    for behaviour in [
        Behaviour::ReturnsFalse,
        Behaviour::ReturnsJunk,
        Behaviour::Reverts,
    ] {
        scene.set_token_behaviour(behaviour, Bytes::new());
        for (amount_in, amount_out, fee) in [(10, 0, 0), (0, 10, 0), (0, 10, 10)] {
            let t = scene.transaction(2, amount_in, amount_out, fee);
            assert_reverts(scene.transact(&t), &ShieldedToken::TransferFailed);
        }
    }
    scene.set_token_behaviour(Behaviour::Honest, Bytes::new());
    scene.transact(&scene.transaction(2, 10, 0, 0)).unwrap();
    assert_eq!(scene.balance(scene.pool), U256::from(510));
}

#[test]
fn token_that_delivers_a_wrong_amount_is_refused() {
    let mut scene = hostile_scene();
    for (behaviour, received) in [
        (Behaviour::KeepsAFee, 9),
        (Behaviour::MovesNothing, 0),
        (Behaviour::GivesABonus, 11),
    ] {
        scene.set_token_behaviour(behaviour, Bytes::new());
        let outcome = scene.transact(&scene.transaction(1, 10, 0, 0));
        let received = U256::from(received);
        assert_reverts(outcome, &ShieldedToken::WrongAmountReceived { received });
    }
}

#[test]
fn payout_of_a_wrong_amount_is_refused() {
    let mut scene = hostile_scene();
    scene.transact(&scene.transaction(1, 500, 0, 0)).unwrap();
    for (behaviour, amount_in, amount_out, fee, sent) in [
        (Behaviour::MovesNothing, 0, 10, 0, 0),
        (Behaviour::MovesNothing, 0, 10, 10, 0),
        (Behaviour::ChargesThePayer, 0, 10, 0, 11),
        // The pool could never pay this token out, so it refuses deposits too.
        (Behaviour::ChargesThePayer, 10, 0, 0, 11),
    ] {
        scene.set_token_behaviour(behaviour, Bytes::new());
        let outcome = scene.transact(&scene.transaction(2, amount_in, amount_out, fee));
        let sent = U256::from(sent);
        assert_reverts(outcome, &ShieldedToken::WrongAmountSent { sent });
    }
}

/// Alice has approved the pool for her own deposits, and relays the call of another user.
#[test]
fn relayer_never_pays_for_a_deposit() {
    let mut scene = scene();
    let relayed = scene.call(&scene.transaction(1, 5000, 20, 10));
    let outcome = scene.chain.call(ALICE, scene.pool, U256::ZERO, &relayed);
    assert_reverts(outcome, &ShieldedToken::UnexpectedDeposit);
}

#[test]
fn reentrant_call_from_token_is_refused() {
    let mut scene = hostile_scene();
    scene.transact(&scene.transaction(1, 500, 0, 0)).unwrap();

    // During the first transaction, the token contract sends a second, valid transaction.
    let inner = scene.call(&scene.transaction(2, 0, 100, 0));
    scene.set_token_behaviour(Behaviour::Reenters, inner.abi_encode().into());
    scene.transact(&scene.transaction(3, 0, 50, 0)).unwrap();

    let succeeded = HostileToken::reentrySucceededCall {};
    assert!(!view(&scene.chain, scene.token, &succeeded));
    let returned = HostileToken::reentryReturnedCall {};
    let returned = view(&scene.chain, scene.token, &returned);
    assert_eq!(
        returned,
        ShieldedToken::ReentrancyGuardReentrantCall.abi_encode()
    );
    assert_eq!(scene.balance(scene.pool), U256::from(450));

    // The contract's lock against reentrant calls is released after the call.
    scene.set_token_behaviour(Behaviour::Honest, Bytes::new());
    call(&mut scene.chain, scene.pool, &inner);
}

/// The shielded pool takes the tokens from its caller, not from the account that signed the
/// transaction: this account can have approved the pool for another purpose.
#[test]
fn deposit_takes_tokens_from_the_calling_contract() {
    let mut scene = scene();
    let batch = deploy(&mut scene.chain, contracts::BATCH, &());
    let deposit = scene.deposit_call(&scene.transaction(1, 500, 0, 0));
    let outcome = through_a_contract(&mut scene.chain, batch, scene.pool, &[&deposit]);
    assert_reverts(outcome, &ShieldedToken::TransferFailed);
}

#[test]
fn one_transaction_can_call_the_shielded_pool_twice() {
    let mut scene = scene();
    let batch = deploy(&mut scene.chain, contracts::BATCH, &());
    let calls = [1, 2].map(|n| scene.call(&scene.transaction(n, 0, 0, 0)));
    let [first, second] = &calls;
    through_a_contract(&mut scene.chain, batch, scene.pool, &[first, second]).unwrap();
    assert_eq!(scene.leaf_count(), U256::from(2));
}

#[test]
fn full_shielded_pool_accepts_only_calls_without_new_notes() {
    let mut scene = scene();
    scene.transact(&scene.transaction(1, 500, 0, 0)).unwrap();

    // Pretend that one leaf is left, and use it.
    let almost = U256::from((1 << 20) - 1);
    scene.chain.set_storage(scene.pool, U256::ZERO, almost);
    assert_eq!(scene.leaf_count(), almost, "the first slot is the count");
    scene.transact(&scene.transaction(2, 0, 100, 0)).unwrap();

    for (n, amount_in, amount_out) in [(3, 10, 0), (4, 0, 0), (5, 0, 100)] {
        let t = scene.transaction(n, amount_in, amount_out, 0);
        assert_reverts(scene.transact(&t), &ShieldedToken::TreeFull);
    }

    // A withdrawal needs no leaf only if both of its outputs are the empty note.
    let empty = hash(&[U256::ZERO; 3]);
    let mut exit = scene.transaction(6, 0, 400, 0);
    exit.commitments[0] = empty;
    assert_reverts(scene.transact(&exit), &ShieldedToken::TreeFull);
    exit.commitments[1] = empty;
    scene.transact(&exit).unwrap();
    assert_eq!(scene.balance(BOB), U256::from(500));
}

#[test]
fn shielded_pool_requires_an_existing_token_contract() {
    let mut chain = new_chain();
    let code = contracts::SHIELDED_TOKEN.creation_code();
    let arguments = (Address::repeat_byte(1), Address::repeat_byte(2)).abi_encode();
    let outcome = chain.deploy(ALICE, &code, &arguments);
    assert_reverts(outcome, &ShieldedToken::NotAToken);
}
