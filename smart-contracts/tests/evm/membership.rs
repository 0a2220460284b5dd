//! Tests that only the administrator can change the members' root.

use alloy_primitives::{Address, B256, Bytes, U256};
use alloy_sol_types::SolValue;
use smart_contracts::abi::Membership;
use smart_contracts::contracts;
use smart_contracts::evm::{CallError, Evm, Receipt};

use crate::support::{
    ALICE, BOB, CHAIN_ID, Prover, arbitrary, assert_reverts, call, context, deploy, new_chain,
    scalar_modulus, through_a_contract,
};

const TOPIC: B256 = B256::repeat_byte(0x31);

pub(crate) struct Scene {
    pub(crate) chain: Evm,
    pub(crate) group: Address,
}

pub(crate) fn scene() -> Scene {
    let mut chain = new_chain();
    let verifier = Prover::of(4).deploy(&mut chain);
    let arguments = (verifier, ALICE, arbitrary(1));
    let group = deploy(&mut chain, contracts::MEMBERSHIP, &arguments);
    Scene { chain, group }
}

impl Scene {
    pub(crate) fn signal(&self, nullifier: U256, message: &'static [u8]) -> Membership::signalCall {
        let scope = context(&(U256::from(CHAIN_ID), self.group, TOPIC).abi_encode());
        let inputs = [arbitrary(1), nullifier, scope, context(message)];
        Membership::signalCall {
            proof: Prover::of(4).prove_bytes(&inputs),
            provedRoot: arbitrary(1),
            nullifier,
            topic: TOPIC,
            message: Bytes::from_static(message),
        }
    }

    pub(crate) fn send(
        &mut self,
        call: &Membership::signalCall,
    ) -> Result<Receipt<Membership::signalReturn>, CallError> {
        self.chain.call(BOB, self.group, U256::ZERO, call)
    }
}

#[test]
fn only_the_administrator_can_replace_the_tree_root() {
    let mut scene = scene();
    let change = Membership::setRootCall {
        root_: arbitrary(7),
    };
    let by_bob = scene.chain.call(BOB, scene.group, U256::ZERO, &change);
    assert_reverts(by_bob, &Membership::NotAdministrator);
    // If the administrator calls another contract, that contract does not become the administrator.
    let batch = deploy(&mut scene.chain, contracts::BATCH, &());
    let by_contract = through_a_contract(&mut scene.chain, batch, scene.group, &[&change]);
    assert_reverts(by_contract, &Membership::NotAdministrator);
    let beyond = Membership::setRootCall {
        root_: scalar_modulus(),
    };
    let beyond = scene.chain.call(ALICE, scene.group, U256::ZERO, &beyond);
    assert_reverts(beyond, &Membership::InvalidRoot);
    call(&mut scene.chain, scene.group, &change);
    let roots = scene
        .chain
        .events_of::<Membership::RootChanged>(scene.group);
    let roots: Vec<U256> = roots.map(|changed| changed.root).collect();
    assert_eq!(roots, [arbitrary(1), arbitrary(7)]);
}
