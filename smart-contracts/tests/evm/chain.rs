//! Tests of the local EVM.

use std::fs;

use alloy_primitives::{Address, Bytes, U256};
use smart_contracts::abi::{DemoToken, Mixer};
use smart_contracts::contracts;
use smart_contracts::evm::{Block, CallError, ChainFileError, Evm};

use crate::mixer::{NOBODY, scene};
use crate::support::{
    ALICE, BOB, CHAIN_ID, arbitrary, assert_reverts, call, deploy, ether, new_chain, view,
};

#[test]
fn chain_state_survives_reopening() {
    let directory = tempfile::tempdir().unwrap();
    assert!(!Evm::exists(directory.path()));
    let mut before = scene();
    let withdrawal = before.withdrawal(arbitrary(2), BOB, NOBODY, U256::ZERO);
    before.chain.save(directory.path()).unwrap();
    assert!(Evm::exists(directory.path()));
    let first = fs::read(directory.path().join("chain.json")).unwrap();
    let mut chain = Evm::load(directory.path()).unwrap();
    assert_eq!(chain.chain_id(), CHAIN_ID);
    assert_eq!(chain.block(), before.chain.block());
    assert_eq!(chain.events(), before.chain.events());
    assert_eq!(chain.code(before.mixer), before.chain.code(before.mixer));
    chain.save(directory.path()).unwrap();
    assert_eq!(
        fs::read(directory.path().join("chain.json")).unwrap(),
        first
    );
    // Both chains have the same nonces, storage and balances, so the same calls have the same
    // results.
    let there = call(&mut before.chain, before.mixer, &withdrawal);
    let here = call(&mut chain, before.mixer, &withdrawal);
    assert_eq!((here.gas, here.events), (there.gas, there.events));
    assert_eq!(
        deploy(&mut chain, contracts::DEMO_TOKEN, &()),
        deploy(&mut before.chain, contracts::DEMO_TOKEN, &())
    );
    assert_eq!(chain.balance(BOB), ether(1001));
}

#[test]
fn damaged_chain_file_is_refused_with_reason() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("chain.json");
    assert!(matches!(
        Evm::load(directory.path()),
        Err(ChainFileError::Io { .. })
    ));
    scene().chain.save(directory.path()).unwrap();
    let good = fs::read_to_string(&path).unwrap();
    let damages = [
        (good[..good.len() / 2].to_owned(), "chain.json"),
        (
            good.replacen("\"version\":4", "\"version\":3,\"names\":{}", 1),
            "Start again in a new directory",
        ),
        (
            good.replacen("\"balance\":\"0x", "\"balance\":\"0xzz", 1),
            "balance",
        ),
        (good.replacen("\"block\"", "\"blok\"", 1), "blok"),
        (
            good.replacen("\"topics\":[", "\"topics\":[\"0x12\",", 1),
            "events[0]",
        ),
    ];
    for (damaged, named) in damages {
        assert_ne!(damaged, good, "{named}");
        fs::write(&path, damaged).unwrap();
        let error = Evm::load(directory.path()).unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
    }
}

#[test]
fn contract_sees_the_chosen_block_number_time_and_payment() {
    // The code writes the results of TIMESTAMP, NUMBER, CHAINID and CALLVALUE to memory, and
    // returns all four.
    let code = [
        0x42, 0x5f, 0x52, 0x43, 0x60, 0x20, 0x52, 0x46, 0x60, 0x40, 0x52, 0x34, 0x60, 0x60, 0x52,
        0x60, 0x80, 0x5f, 0xf3,
    ];
    let mut chain = new_chain();
    let contract = Address::repeat_byte(0x55);
    chain.put_code(contract, Bytes::from(code.to_vec()));
    chain.set_block(Block {
        number: 99,
        timestamp: 1234,
    });
    let returned = chain
        .send(ALICE, contract, U256::from(5), Bytes::new())
        .unwrap()
        .returned;
    let words: Vec<U256> = returned.chunks(32).map(U256::from_be_slice).collect();
    assert_eq!(words, [1234, 99, CHAIN_ID, 5].map(U256::from));
    assert_eq!(chain.balance(contract), U256::from(5));
}

#[test]
fn failed_transaction_changes_only_the_nonce() {
    let mut chain = new_chain();
    let arguments = (crate::support::Prover::of(3).deploy(&mut chain), ether(1));
    let mixer = deploy(&mut chain, contracts::MIXER, &arguments);
    let commitment = arbitrary(1);
    let deposit = Mixer::depositCall { commitment };
    let expected = ether(1);
    let outcome = chain.call(ALICE, mixer, ether(2), &deposit);
    assert_reverts(outcome, &Mixer::WrongValue { expected });
    assert!(matches!(
        chain.call(ALICE, mixer, ether(5000), &deposit),
        Err(CallError::InvalidTransaction { .. })
    ));
    assert!(chain.events().is_empty());
    assert_eq!(chain.balance(ALICE), ether(1000));
    // An account without code returns no data, which is not a valid result.
    let nothing = chain.view(ALICE, BOB, &Mixer::leafCountCall {});
    assert!(matches!(
        nothing,
        Err(CallError::UnexpectedReturnData { .. })
    ));
    // The code is PUSH0 JUMP, a jump to an invalid destination.
    chain.put_code(BOB, Bytes::from_static(&[0x5f, 0x56]));
    assert!(matches!(
        chain.send(ALICE, BOB, U256::ZERO, Bytes::new()),
        Err(CallError::Halted { .. })
    ));
    // The nonce counts the deployments of verifier and mixer and the two failed transactions, but
    // not the transaction that could not start.
    let token = deploy(&mut chain, contracts::DEMO_TOKEN, &());
    assert_eq!(token, ALICE.create(4));
}

#[test]
fn view_call_changes_no_state() {
    let mut chain = new_chain();
    let token = deploy(&mut chain, contracts::DEMO_TOKEN, &());
    let mint = DemoToken::mintCall {
        to: BOB,
        amount: U256::from(5),
    };
    let balance = DemoToken::balanceOfCall(BOB);
    view(&chain, token, &mint);
    assert_eq!(view(&chain, token, &balance), U256::ZERO);
    assert!(chain.events().is_empty());
    // The same call changes the balance if it is sent as a transaction.
    call(&mut chain, token, &mint);
    assert_eq!(view(&chain, token, &balance), U256::from(5));
}
