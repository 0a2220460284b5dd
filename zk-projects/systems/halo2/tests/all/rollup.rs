//! A stored aggregate of rollup batches in the contracts.
//!
//! To replace it, follow `zk-projects/rollup/aggregation.md`. Copy `key.json` from the operator's
//! keys. In `rollup/stored`, save `cast tx HASH input` of the operator's last transaction as
//! `settle.hex`, and `cast code VERIFIER` as `verifier.hex`. Then record the circuits:
//!
//! ```sh
//! KEYPROOF_RECORD_CIRCUITS=tests/stored cargo test -p zk-prove-halo2 digests::rollup
//! ```

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::SolCall;
use rollup::operation::Operation;
use rollup::settlement::{OPERATOR, Replay, Settlement};
use smart_contracts::abi::Aggregator::{BatchNotProved, NotOperator, settleCall, verifyCall};
use smart_contracts::abi::Rollup::{self, submitCall};
use smart_contracts::abi::Verifier::ProofRejected;
use smart_contracts::evm::{CallError, Evm, assert_reverts};
use zk_prove_halo2::aggregation;
use zk_prove_halo2::contract::{self, Deployed};
use zk_prove_halo2::outer::Key;

/// A rollup whose deposits wait for the stored call.
struct Scene {
    chain: Evm,
    aggregator: Address,
    honest: settleCall,
}

impl Scene {
    fn new() -> Self {
        let settlement = Settlement::stored();
        let Replay { chain, aggregator } = settlement.replay().unwrap();
        Self {
            chain,
            aggregator,
            honest: settlement.call,
        }
    }

    fn send(&mut self, from: Address, call: &impl SolCall) -> Result<(), CallError> {
        self.chain
            .call(from, self.aggregator, U256::ZERO, call)
            .map(drop)
    }

    /// Sends the stored call after a change.
    fn settle(&mut self, change: impl FnOnce(&mut settleCall)) -> Result<(), CallError> {
        let mut call = self.honest.clone();
        change(&mut call);
        self.send(OPERATOR, &call)
    }

    fn published(&self) -> Vec<Rollup::Batch> {
        self.chain.events_of(self.honest.rollup).collect()
    }
}

fn batches() -> Vec<submitCall> {
    Settlement::stored().batches()
}

#[test]
#[ignore = "needs solc"]
fn stored_verifier_is_the_contract_of_the_stored_key() {
    let compiler = contract::compiler().unwrap();
    let key = Key::load(&crate::stored::stored("rollup"), aggregation::PROTOCOL).unwrap();
    let source = aggregation::contract(&key).unwrap();
    let deployed = Deployed::new(&contract::compile(compiler, &source).unwrap()).unwrap();

    let code = deployed.chain.code(deployed.address);
    assert!(
        code == Settlement::stored().verifier,
        "with the solc of smart-contracts, verifier.hex must be {code}"
    );
}

#[test]
fn one_proof_advances_the_rollup_by_all_batches_once() {
    let mut scene = Scene::new();
    scene.settle(|_| ()).unwrap();
    let expected = batches().into_iter().map(|it| Rollup::Batch {
        root: it.newRoot,
        operations: it.operations,
    });
    assert_eq!(scene.published(), Vec::from_iter(expected));
    assert_reverts(scene.settle(|_| ()), &Rollup::RequestsOutOfOrder);

    // The second batch has only transfers, which the queue does not protect.
    assert_reverts(
        scene.settle(|call| drop(call.calls.remove(0))),
        &BatchNotProved,
    );
}

#[test]
fn changed_data_is_refused() {
    let mut scene = Scene::new();
    let changes: [fn(&mut submitCall); 4] = [
        |batch| batch.newRoot += U256::ONE,
        |batch| batch.operations[0] += U256::ONE,
        |batch| batch.operations[1] = Operation::EMPTY.word(),
        |batch| batch.operations.swap(0, 1),
    ];
    for change in changes {
        let mut batch = batches().remove(1);
        change(&mut batch);
        let outcome = scene.settle(|call| call.calls[1] = batch.abi_encode().into());
        assert_reverts(outcome, &BatchNotProved);
    }

    for input in 0..scene.honest.publicInputs.len() {
        assert_reverts(
            scene.settle(|call| call.publicInputs[input] += U256::ONE),
            &ProofRejected,
        );
    }
    assert_eq!(scene.published(), []);
}

#[test]
fn batches_must_have_the_proved_order() {
    let mut scene = Scene::new();
    assert_reverts(scene.settle(|call| call.calls.swap(0, 1)), &BatchNotProved);
    assert_reverts(
        scene.settle(|call| call.calls.push(call.calls[1].clone())),
        &BatchNotProved,
    );

    let with_inputs = |call: &mut settleCall| {
        call.calls.rotate_left(1);
        call.publicInputs.rotate_left(3);
    };
    assert_reverts(scene.settle(with_inputs), &ProofRejected);

    scene.settle(|call| call.calls.truncate(1)).unwrap();
    assert_eq!(scene.published().len(), 1);
}

#[test]
fn proof_is_refused_on_another_chain() {
    let mut scene = Scene::new();
    scene.chain = scene.chain.with_chain_id(1);
    assert_reverts(scene.settle(|_| ()), &BatchNotProved);
}

#[test]
fn batch_needs_the_operator_and_the_aggregate() {
    let mut scene = Scene::new();
    let honest = scene.honest.clone();
    assert_reverts(scene.send(Address::repeat_byte(9), &honest), &NotOperator);

    let direct = scene
        .chain
        .call(OPERATOR, honest.rollup, U256::ZERO, &batches()[0]);
    assert_reverts(direct, &Rollup::NotOperator);

    let verify = verifyCall::new((Bytes::new(), honest.publicInputs[..3].to_vec()));
    assert_reverts(scene.send(OPERATOR, &verify), &BatchNotProved);
}
