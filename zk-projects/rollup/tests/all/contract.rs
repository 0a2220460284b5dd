//! Tests of the contract in the local EVM.
//!
//! A real proof takes seconds, so these tests use a circuit that only binds its payload, and proves
//! any words. The contract must refuse the attacks although their proofs are valid. `zk-prove
//! rollup demo` runs the real circuit with the contract.

use std::sync::LazyLock;

use alloy_primitives::{Address, U256};
use ark_bn254::Fr;
use ark_std::rand::{CryptoRng, RngCore};
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack};
use proof::payload::{self, Payload};
use proof::statement::{InputError, PublicInput, Statement};
use rollup::ledger::{Ledger, escape_call};
use rollup::operation::{Operation, Order};
use rollup::statement::Steps;
use smart_contracts::abi::Rollup::{self, Request};
use smart_contracts::contracts::ROLLUP;
use smart_contracts::evm::{Block, CallError, Evm, assert_reverts};
use smart_contracts::words::{number, word};
use testkit::contract::{ALICE as OPERATOR, ContractFixture, assert_gas, create, is_rejected};

use crate::statement::wallet;

const BATCH_SIZE: usize = 16;
const FREEZE_DELAY_S: u64 = 1_000;
pub(crate) const ETHER: u128 = 10_u128.pow(18);

static FIXTURE: LazyLock<ContractFixture<AnyWords>> = LazyLock::new(ContractFixture::create);

struct AnyWords;

impl Statement for AnyWords {
    const NAME: &'static str = "any-words";
    const PUBLIC_INPUTS: &'static [PublicInput] = payload::PUBLIC_INPUTS;
    type Public = Payload;
    type Private = Vec<U256>;

    fn public_inputs(public: &Payload) -> Vec<Fr> {
        public.to_vec()
    }

    fn check(_: &Payload, _: &Vec<U256>) -> Result<(), InputError> {
        Ok(())
    }

    fn example<R: RngCore + CryptoRng>(_: &mut R) -> (Payload, Vec<U256>) {
        (
            Payload::of(&[Fr::from(0); 3 + 3 * BATCH_SIZE]),
            vec![U256::ZERO; 3 + 3 * BATCH_SIZE],
        )
    }
}

impl R1csCircuit for AnyWords {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        words: &Vec<U256>,
    ) -> Result<(), SynthesisError> {
        let words: Result<Vec<_>, _> = words
            .iter()
            .map(|word| private_input(cs, "word", || Ok(number(*word))))
            .collect();
        gadgets::payload::enforce(unpack(public), &words?)
    }
}

/// A rollup in which the users 1 and 2 have deposited 5 ether each. No batch contains the deposits
/// yet.
#[derive(Clone)]
pub(crate) struct Scene {
    chain: Evm,
    contract: Address,
}

impl Scene {
    pub(crate) fn new() -> Self {
        let mut chain = FIXTURE.chain();
        let contract = create(
            &mut chain,
            ROLLUP,
            &(
                FIXTURE.verifier(),
                OPERATOR,
                U256::from(BATCH_SIZE),
                U256::from(FREEZE_DELAY_S),
            ),
        );
        let mut scene = Self { chain, contract };
        for user in [1, 2] {
            scene.open(user).unwrap();
        }
        scene
    }

    /// Returns the scene after a batch with both deposits.
    pub(crate) fn funded() -> Self {
        let mut scene = Self::new();
        scene.run(&[]).unwrap();
        scene
    }

    /// Returns the ledger, in which all blocks are final.
    pub(crate) fn ledger(&self) -> Ledger {
        Ledger::read(&(&self.chain).into(), self.contract.into(), u64::MAX).unwrap()
    }

    /// Runs `step` in a new block, and returns the ledger in which only that block is not final.
    pub(crate) fn in_new_block(&mut self, step: impl FnOnce(&mut Self)) -> Ledger {
        let last = self.chain.block();
        self.chain.set_block(Block {
            number: last.number + 1,
            ..last
        });
        step(self);
        Ledger::read(&(&self.chain).into(), self.contract.into(), last.number).unwrap()
    }

    /// Sends a call with `wei` from the owner of an account, and returns the gas.
    pub(crate) fn pay<C: alloy_sol_types::SolCall>(
        &mut self,
        user: u16,
        wei: u128,
        call: &C,
    ) -> Result<u64, CallError> {
        self.chain.fund(wallet(user).owner(), U256::from(wei));
        Ok(self
            .chain
            .call(wallet(user).owner(), self.contract, U256::from(wei), call)?
            .gas)
    }

    fn send(&mut self, user: u16, call: &impl alloy_sol_types::SolCall) -> Result<u64, CallError> {
        self.pay(user, 0, call)
    }

    pub(crate) fn open(&mut self, user: u16) -> Result<u64, CallError> {
        self.pay(
            user,
            5 * ETHER,
            &Rollup::openCall {
                key: wallet(user).public_key().map(word),
            },
        )
    }

    fn opening(&self, user: u16) -> Request {
        self.ledger().opening(user).unwrap().request.clone()
    }

    pub(crate) fn deposit_call(&self, account: u16) -> Rollup::depositCall {
        self.ledger().opening(account).unwrap().deposit_call()
    }

    fn withdraw(&mut self, user: u16, account: u16, wei: u128) -> Result<u64, CallError> {
        let opening = self.opening(account);
        let amount = U256::from(wei);
        self.send(user, &Rollup::withdrawCall { opening, amount })
    }

    pub(crate) fn request_exit(&mut self, user: u16) -> Result<u64, CallError> {
        self.send(
            user,
            &Rollup::requestExitCall {
                opening: self.opening(user),
            },
        )
    }

    fn freeze(&mut self) -> Result<u64, CallError> {
        self.send(
            2,
            &Rollup::freezeCall {
                oldest: self.ledger().waiting()[0].clone(),
            },
        )
    }

    fn ether_of(&self, user: u16) -> u128 {
        self.chain.balance(wallet(user).owner()).to::<u128>() / ETHER
    }

    fn transfer(&self, from: u16, to: u16, amount: u128, nonce: u64) -> Order {
        Order::Signed(wallet(from).sign([from, to], amount, nonce, self.ledger().domain))
    }

    /// Returns the batch with all waiting requests, followed by `orders`.
    fn batch(&self, orders: &[Order]) -> Steps {
        let ledger = self.ledger();
        let all: Vec<Order> = ledger
            .waiting_orders()
            .chain(orders.iter().copied())
            .collect();
        Steps::new(
            &mut ledger.state().unwrap(),
            &all,
            BATCH_SIZE,
            ledger.domain,
        )
        .unwrap()
    }

    fn prove(&self, batch: &Steps) -> Rollup::submitCall {
        let words = batch.words().into_iter().map(word).collect();
        self.ledger()
            .submit_call(batch, FIXTURE.prove(&batch.public(), &words))
    }

    fn submit(&mut self, call: &Rollup::submitCall) -> Result<u64, CallError> {
        Ok(self
            .chain
            .call(OPERATOR, self.contract, U256::ZERO, call)?
            .gas)
    }

    pub(crate) fn run(&mut self, orders: &[Order]) -> Result<u64, CallError> {
        self.submit(&self.prove(&self.batch(orders)))
    }
}

/// Each user deposits 5 ether. User 1 pays 2 to user 3, and takes 1 out by a transfer to account 0.
/// User 3 exits with all 7, and withdraws them in two parts.
#[test]
fn ether_comes_in_moves_and_leaves() {
    let mut scene = Scene::funded();
    assert_gas(scene.open(3).unwrap(), 56_200);
    scene
        .run(&[
            scene.transfer(1, 3, 2 * ETHER, 0),
            scene.transfer(1, 0, ETHER, 1),
        ])
        .unwrap();

    scene.request_exit(3).unwrap();
    assert_reverts(scene.request_exit(3), &Rollup::ExitWaiting);
    scene.run(&[]).unwrap();

    assert_reverts(scene.withdraw(2, 3, ETHER), &Rollup::NotOwner);
    for (user, ether) in [(1, 1), (3, 3), (3, 4)] {
        scene.withdraw(user, user, ether * ETHER).unwrap();
    }
    for user in [1, 2, 3] {
        assert_reverts(scene.withdraw(user, user, 1), &Rollup::NotOwed);
    }
    assert_eq!([1, 2, 3].map(|user| scene.ether_of(user)), [1, 0, 7]);
    scene.request_exit(3).unwrap();
}

#[test]
fn deposit_is_refused_if_its_number_went_to_a_stranger() {
    let mut scene = Scene::new();
    let mut reorganised = Scene::new();
    scene.open(3).unwrap();
    let deposit = scene.deposit_call(3);
    assert_gas(scene.pay(3, ETHER, &deposit).unwrap(), 57_700);

    // The stranger even copies the key.
    let key = wallet(3).public_key().map(word);
    reorganised
        .pay(9, 5 * ETHER, &Rollup::openCall { key })
        .unwrap();
    reorganised.open(3).unwrap();
    assert_reverts(reorganised.pay(3, ETHER, &deposit), &Rollup::UnknownAccount);
    assert_eq!(reorganised.ledger().openings_of(&wallet(3))[0].account, 4);
}

#[test]
fn full_batch_of_transfers_costs_the_documented_gas() {
    let mut scene = Scene::funded();
    let transfers: Vec<Order> = (0..16)
        .map(|nonce| scene.transfer(1, 2, ETHER / 7, nonce))
        .collect();
    assert_gas(scene.run(&transfers).unwrap(), 265_800);
}

#[test]
fn batch_is_accepted_once_and_only_as_it_was_proved() {
    let mut scene = Scene::funded();
    let honest = scene.prove(&scene.batch(&[scene.transfer(1, 2, 5, 0)]));

    let changes: [fn(&mut Rollup::submitCall); 3] = [
        |call| call.newRoot += U256::ONE,
        |call| call.operations[0] += U256::ONE,
        |call| call.operations.swap(0, 15),
    ];
    for change in changes {
        let mut changed = honest.clone();
        change(&mut changed);
        assert!(is_rejected(scene.submit(&changed)));
    }

    assert_reverts(scene.send(1, &honest), &Rollup::NotOperator);
    scene.submit(&honest).unwrap();
    assert!(is_rejected(scene.submit(&honest)));
}

#[test]
#[ignore = "slow"]
fn operator_cannot_invent_a_queued_operation() {
    let mut scene = Scene::funded();
    for operation in [
        Operation {
            amount: 1,
            to: 1,
            ..Operation::EMPTY
        },
        Operation {
            amount: 1,
            to: 1,
            ..Operation::default()
        },
        Operation {
            amount: 1,
            from: 1,
            to: 2,
            ..Operation::EMPTY
        },
        Operation {
            to: 3,
            opens: true,
            ..Operation::EMPTY
        },
    ] {
        let mut batch = scene.batch(&[]);
        batch.steps[0].operation = operation;
        assert_reverts(
            scene.submit(&scene.prove(&batch)),
            &Rollup::InvalidOperation,
        );
    }
}

#[test]
fn operator_cannot_change_or_reorder_requests() {
    let mut scene = Scene::new();
    let batch = scene.batch(&[]);
    let honest = scene.prove(&scene.batch(&[]));

    let mut changed = batch.clone();
    changed.steps[0].operation.amount += 1;
    assert_reverts(
        scene.submit(&scene.prove(&changed)),
        &Rollup::InvalidOperation,
    );

    // The operator puts its own key into a new account, first in the proof and then in the request
    // too.
    let mut changed = batch;
    changed.steps[0].receiver.key = wallet(9).public_key();
    let mut with_own_key = scene.prove(&changed);
    assert!(is_rejected(scene.submit(&with_own_key)));
    with_own_key.waiting[0].key = wallet(9).public_key().map(word);
    assert_reverts(scene.submit(&with_own_key), &Rollup::UnknownRequest);

    let mut swapped = honest;
    swapped.waiting.swap(0, 1);
    swapped.operations.swap(0, 1);
    assert_reverts(scene.submit(&swapped), &Rollup::RequestsOutOfOrder);
}

#[test]
fn requests_that_cannot_be_proved_are_not_queued() {
    let mut scene = Scene::new();
    assert_reverts(
        scene.pay(
            3,
            ETHER,
            &Rollup::openCall {
                key: [U256::MAX, U256::ONE],
            },
        ),
        &Rollup::InvalidKey,
    );

    for account in [0, 3] {
        assert_reverts(
            scene.pay(
                1,
                ETHER,
                &Rollup::depositCall {
                    account,
                    ..scene.deposit_call(1)
                },
            ),
            &Rollup::UnknownAccount,
        );
    }

    for wei in [ETHER / 100 - 1, u128::MAX] {
        assert_reverts(
            scene.pay(1, wei, &scene.deposit_call(1)),
            &Rollup::InvalidAmount,
        );
    }

    // A deposit to an account does not make its sender the owner.
    scene.pay(2, ETHER, &scene.deposit_call(1)).unwrap();
    let opening = scene.ledger().waiting()[2].clone();
    assert_reverts(
        scene.send(2, &Rollup::requestExitCall { opening }),
        &Rollup::NotOwner,
    );
}

#[test]
fn rollup_freezes_only_for_an_overdue_request() {
    let mut scene = Scene::funded();
    scene.chain.skip_time(100 * FREEZE_DELAY_S);
    assert_reverts(
        scene.send(
            1,
            &Rollup::freezeCall {
                oldest: scene.opening(1),
            },
        ),
        &Rollup::NotOverdue,
    );

    // A processed request is never overdue, but a waiting one is after exactly the delay.
    scene.request_exit(1).unwrap();
    scene.chain.skip_time(FREEZE_DELAY_S - 1);
    assert_reverts(scene.freeze(), &Rollup::NotOverdue);
    let escape = escape_call(&scene.ledger().state().unwrap(), &scene.opening(1)).unwrap();
    assert_reverts(scene.send(1, &escape), &Rollup::NotFrozen);

    scene.chain.skip_time(1);
    scene.freeze().unwrap();
    assert_reverts(scene.run(&[]), &Rollup::IsFrozen);
    assert_reverts(scene.open(3), &Rollup::IsFrozen);
}

#[test]
fn frozen_rollup_pays_each_wei_once() {
    let mut scene = Scene::funded();
    scene
        .run(&[
            scene.transfer(1, 2, 2 * ETHER, 0),
            scene.transfer(1, 0, ETHER, 1),
        ])
        .unwrap();

    // The operator never processes the deposit of user 3.
    scene.open(3).unwrap();
    scene.chain.skip_time(FREEZE_DELAY_S);
    scene.freeze().unwrap();

    // Users 1 and 2 escape with a Merkle path to their balance. User 3 gets a refund.
    let [first, second] = [1, 2]
        .map(|user| escape_call(&scene.ledger().state().unwrap(), &scene.opening(user)).unwrap());
    let [processed, waiting] = [2, 3].map(|user| Rollup::refundCall {
        request: scene.opening(user),
    });

    assert_reverts(scene.send(2, &first), &Rollup::NotOwner);
    assert_reverts(
        scene.send(
            1,
            &Rollup::escapeCall {
                balance: 5 * ETHER,
                ..first.clone()
            },
        ),
        &Rollup::WrongPath,
    );
    assert_reverts(scene.send(2, &processed), &Rollup::UnknownRequest);
    assert_reverts(scene.send(2, &waiting), &Rollup::NotOwner);

    scene.send(1, &first).unwrap();
    assert_gas(scene.send(2, &second).unwrap(), 293_100);
    assert_ne!(scene.ledger().waiting_deposits(3), 0);
    scene.send(3, &waiting).unwrap();
    assert_eq!(scene.ledger().waiting_deposits(3), 0);

    assert_reverts(scene.send(1, &first), &Rollup::UnknownRequest);
    assert_reverts(scene.send(3, &waiting), &Rollup::UnknownRequest);
    assert_eq!([1, 2, 3].map(|user| scene.ether_of(user)), [3, 7, 5]);
    assert_eq!(scene.chain.balance(scene.contract), U256::ZERO);
}
