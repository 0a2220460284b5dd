//! A stored aggregate of rollup batches in the contracts.
//!
//! To replace it, follow `zk-projects/rollup/aggregation.md`. Copy `key.json` from the operator's
//! keys, and save `cast tx HASH input` of the operator's last transaction as `settle.hex`. Then
//! record the circuits:
//!
//! ```sh
//! KEYPROOF_RECORD_CIRCUITS=tests/stored cargo test -p zk-prove-halo2 digests::rollup
//! ```

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use alloy_primitives::{Address, Bytes, U256};
use alloy_sol_types::{SolCall, SolValue};
use rollup::operation::Operation;
use smart_contracts::abi::Aggregator::{BatchNotProved, NotOperator, settleCall, verifyCall};
use smart_contracts::abi::Rollup::{self, submitCall};
use smart_contracts::abi::Verifier::ProofRejected;
use smart_contracts::contracts::{AGGREGATOR, ROLLUP};
use smart_contracts::evm::{Block, CallError, Evm, assert_reverts};
use zk_prove_halo2::aggregation;
use zk_prove_halo2::contract::{self, Deployed};
use zk_prove_halo2::outer::Key;

const OPERATOR: Address = Address::repeat_byte(7);
const ANVIL_CHAIN_ID: u64 = 31_337;

/// A rollup whose deposits wait for the stored call.
#[derive(Clone)]
struct Scene {
    chain: Evm,
    aggregator: Address,
    honest: settleCall,
}

static SCENE: LazyLock<Option<Scene>> = LazyLock::new(|| {
    let skip = |reason: &anyhow::Error| test_support::skip(&reason.to_string());
    let compiler = contract::compiler().inspect_err(skip).ok()?;
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/rollup");
    let source = aggregation::contract(&Key::load(&stored, aggregation::PROTOCOL).unwrap());
    let verifier = Deployed::new(&contract::compile(compiler, &source.unwrap()).unwrap());
    let calldata = fs::read_to_string(stored.join("settle.hex")).unwrap();
    let honest = settleCall::abi_decode(&calldata.trim().parse::<Bytes>().unwrap());
    let mut scene = Scene::deploy(verifier.unwrap(), honest.unwrap());
    scene.deposit();
    Some(scene)
});

impl Scene {
    fn deploy(verifier: Deployed, honest: settleCall) -> Self {
        let mut chain = verifier.chain.with_chain_id(ANVIL_CHAIN_ID);
        let arguments = (verifier.address, OPERATOR, honest.calls.len() as u64).abi_encode();
        let created = chain.deploy(OPERATOR, &AGGREGATOR.creation_code(), &arguments);
        let aggregator = created.unwrap().created;

        // The signatures name the rollup's address, so run the constructor at that address.
        let arguments = (aggregator, aggregator, 2, 1_000).abi_encode();
        chain.put_code(
            honest.rollup,
            [ROLLUP.creation_code(), arguments].concat().into(),
        );
        let code = chain.send(OPERATOR, honest.rollup, U256::ZERO, Bytes::new());
        chain.put_code(honest.rollup, code.unwrap().returned);
        Self {
            chain,
            aggregator,
            honest,
        }
    }

    fn deposit(&mut self) {
        for request in batches(&self.honest).into_iter().flat_map(|it| it.waiting) {
            let wei = U256::from(Operation::from_word(request.operation).amount);
            let open = Rollup::openCall { key: request.key };
            self.chain.set_block(Block {
                number: 1,
                timestamp: request.time,
            });
            self.chain.fund(request.sender, wei);
            self.chain
                .call(request.sender, self.honest.rollup, wei, &open)
                .unwrap();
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

fn batches(call: &settleCall) -> Vec<submitCall> {
    call.calls
        .iter()
        .map(|data| submitCall::abi_decode(data).unwrap())
        .collect()
}

#[test]
fn one_proof_advances_the_rollup_by_all_batches_once() {
    let Some(mut scene) = SCENE.clone() else {
        return;
    };
    scene.settle(|_| ()).unwrap();
    let expected = batches(&scene.honest).into_iter().map(|it| Rollup::Batch {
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
    let Some(mut scene) = SCENE.clone() else {
        return;
    };
    let changes: [fn(&mut submitCall); 4] = [
        |batch| batch.newRoot += U256::ONE,
        |batch| batch.operations[0] += U256::ONE,
        |batch| batch.operations[1] = Operation::EMPTY.word(),
        |batch| batch.operations.swap(0, 1),
    ];
    for change in changes {
        let mut batch = batches(&scene.honest).remove(1);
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
    let Some(mut scene) = SCENE.clone() else {
        return;
    };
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
    let Some(mut scene) = SCENE.clone() else {
        return;
    };
    scene.chain = scene.chain.with_chain_id(1);
    assert_reverts(scene.settle(|_| ()), &BatchNotProved);
}

#[test]
fn batch_needs_the_operator_and_the_aggregate() {
    let Some(mut scene) = SCENE.clone() else {
        return;
    };
    let honest = scene.honest.clone();
    assert_reverts(scene.send(Address::repeat_byte(8), &honest), &NotOperator);

    let direct = scene
        .chain
        .call(OPERATOR, honest.rollup, U256::ZERO, &batches(&honest)[0]);
    assert_reverts(direct, &Rollup::NotOperator);

    let verify = verifyCall::new((Bytes::new(), honest.publicInputs[..3].to_vec()));
    assert_reverts(scene.send(OPERATOR, &verify), &BatchNotProved);
}
