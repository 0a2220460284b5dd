//! Compares the gas of every contract function with `tests/golden/gas.txt`.

use std::fmt::Display;

use alloy_primitives::{Address, B256, U256};
use smart_contracts::abi::{DemoToken, Hashes, Membership, Registry};
use smart_contracts::contracts;
use smart_contracts::evm::Receipt;

use crate::support::{
    ALICE, BOB, CAROL, Prover, arbitrary, arbitrary_inputs, assert_generated, call, deploy, ether,
    new_chain, view,
};
use crate::{membership, mixer, registry, token};

struct Table(String);

impl Table {
    fn line<T>(&mut self, what: &str, receipt: &Receipt<T>) {
        self.row(what, receipt.gas, receipt.execution_gas);
    }

    fn row(&mut self, what: &str, gas: impl Display, execution: impl Display) {
        self.0 += format!("{what:<58} {gas:>9} {execution:>9}").trim_end();
        self.0.push('\n');
    }
}

#[test]
fn contract_gas_costs_match_the_recorded_costs() {
    let mut table = Table(String::new());
    table.row("entry point", "gas", "execution");
    hashes(&mut table);
    measure_mixer(&mut table);
    measure_token(&mut table);
    measure_registry(&mut table);
    measure_membership(&mut table);
    measure_verifiers(&mut table);
    assert_generated("tests/golden/gas.txt", &table.0);
}

fn hashes(table: &mut Table) {
    let mut chain = new_chain();
    let contract = deploy(&mut chain, contracts::HASHES, &());
    let paths = view(&chain, contract, &Hashes::gasOfPathsCall {});
    for (what, gas) in [
        ("arity 2, depth 20", paths.arity2),
        ("arity 4, depth 10", paths.arity4),
    ] {
        table.row(&format!("Poseidon: path of 2^20 leaves, {what}"), "", gas);
    }
}

fn measure_mixer(table: &mut Table) {
    let mut chain = new_chain();
    let verifier = Prover::of(3).deploy(&mut chain);
    let code = contracts::MIXER.creation_code();
    let arguments = alloy_sol_types::SolValue::abi_encode(&(verifier, ether(1)));
    table.line(
        "Mixer: creation",
        &chain.deploy(ALICE, &code, &arguments).unwrap(),
    );
    let mut scene = mixer::scene();
    let mut gas = Vec::new();
    for index in 1..64_u64 {
        let receipt = scene.deposit(arbitrary(100 + index)).unwrap();
        gas.push(receipt.gas);
        match index {
            1 => table.line("Mixer.deposit: leaf 1", &receipt),
            3 => table.line("Mixer.deposit: leaf 3, fills a node", &receipt),
            63 => table.line("Mixer.deposit: leaf 63, fills three levels", &receipt),
            _ => {}
        }
    }
    let mean = gas.iter().sum::<u64>() / gas.len() as u64;
    table.row("Mixer.deposit: mean of leaves 1 to 63", mean, "");
    table.line(
        "Mixer.deposit: worst, all siblings are loaded",
        &worst_deposit(),
    );
    let recipient = Address::repeat_byte(0x77);
    for (what, nullifier, recipient, relayer, fee) in [
        ("new recipient, relayer with a fee", 2, recipient, BOB, 1000),
        ("known recipient, no fee", 3, BOB, mixer::NOBODY, 0),
    ] {
        let fee = U256::from(fee);
        let withdrawal = scene.withdrawal(arbitrary(nullifier), recipient, relayer, fee);
        let receipt = scene.withdraw(&withdrawal).unwrap();
        table.line(&format!("Mixer.withdraw: {what}"), &receipt);
    }
}

/// Deposits leaf 2^20 - 2, which needs the most gas: the tree loads three nodes on each of nine
/// levels, loads two nodes on the lowest level, and writes a new storage slot.
fn worst_deposit() -> Receipt<smart_contracts::abi::Mixer::depositReturn> {
    let mut scene = mixer::scene();
    scene
        .chain
        .set_storage(scene.mixer, U256::ZERO, U256::from((1 << 20) - 2));
    for slot in 0..30 {
        scene
            .chain
            .set_storage(scene.mixer, U256::from(2 + slot), arbitrary(slot));
    }
    scene
        .chain
        .set_storage(scene.mixer, U256::from(2 + 2), U256::ZERO);
    scene.deposit(arbitrary(500)).unwrap()
}

fn measure_token(table: &mut Table) {
    let mut scene = token::scene();
    let mint = DemoToken::mintCall {
        to: BOB,
        amount: U256::ONE,
    };
    call(&mut scene.chain, scene.token, &mint);
    for (what, n, amount_in, amount_out, fee) in [
        ("first deposit", 1, 500, 0, 0),
        ("deposit", 2, 500, 0, 0),
        ("transfer", 3, 0, 0, 0),
        ("withdrawal with a fee", 4, 0, 100, 5),
    ] {
        let transaction = scene.transaction(n, amount_in, amount_out, fee);
        let receipt = scene.transact(&transaction).unwrap();
        table.line(&format!("ShieldedToken.transact: {what}"), &receipt);
    }
}

fn measure_registry(table: &mut Table) {
    let mut scene = registry::scene();
    let register = Registry::registerCall {
        user: B256::repeat_byte(1),
        commitment: arbitrary(1),
    };
    let registered = scene.chain.call(BOB, scene.registry, U256::ZERO, &register);
    table.line("Registry.register", &registered.unwrap());
    let first = scene.login(0);
    table.line(
        "Registry.login: first",
        &call(&mut scene.chain, scene.registry, &first),
    );
    let second = scene.login(1);
    table.line(
        "Registry.login: later",
        &call(&mut scene.chain, scene.registry, &second),
    );
    let commitment = arbitrary(5);
    let action = (registry::CHANGE, commitment.into());
    let change = Registry::changeCall {
        proof: scene.prove(arbitrary(1), 2, action, ALICE),
        user: first.user,
        commitment,
        expiry: first.expiry,
    };
    table.line(
        "Registry.change",
        &call(&mut scene.chain, scene.registry, &change),
    );
}

fn measure_membership(table: &mut Table) {
    let mut scene = membership::scene();
    let signal = scene.signal(arbitrary(2), b"yes");
    table.line("Membership.signal", &scene.send(&signal).unwrap());
    let change = Membership::setRootCall {
        root_: arbitrary(7),
    };
    table.line(
        "Membership.setRoot",
        &call(&mut scene.chain, scene.group, &change),
    );
}

fn measure_verifiers(table: &mut Table) {
    for count in 1..=smart_contracts::verifier::MAX_TEMPLATE_INPUTS {
        let mut chain = new_chain();
        let prover = Prover::of(count);
        let code = smart_contracts::verifier::creation_code(
            &prover.verifying_key(),
            proof::key::Origin::Insecure,
        );
        let created = chain.deploy(ALICE, &code.unwrap(), &[]).unwrap();
        table.line(&format!("Verifier: creation, {count} inputs"), &created);
        let data = prover.calldata(&arbitrary_inputs(count));
        let receipt = chain
            .send(CAROL, created.created, U256::ZERO, data.into())
            .unwrap();
        table.line(&format!("Verifier.verify: {count} inputs"), &receipt);
    }
}
