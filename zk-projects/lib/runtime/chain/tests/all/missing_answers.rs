//! A public provider whose nodes lag or lack data. No missing answer may count as a fact.

use std::sync::Arc;

use alloy_primitives::U256;
use chain::{Chain, Error, Finality, NodeOptions, Transaction};
use serde_json::{Value, json};
use test_support::{Fault, until};

use crate::{FINALITY_DEPTH, Scene, mint, submit};

/// A public test network with short blocks.
pub(crate) const PUBLIC: &[&str] = &["--chain-id", "84532"];

impl Scene {
    fn payment(&self) -> Transaction {
        Transaction {
            value: U256::ONE,
            ..mint(self.token, 1)
        }
    }

    fn sent_count(&self) -> u64 {
        self.anvil.nonce(&self.anvil.account("ann"))
    }
}

#[test]
#[ignore = "needs anvil"]
fn incomplete_events_are_neither_returned_nor_cached() {
    let scene = Scene::start(PUBLIC);
    let expected = scene.mint(1).unwrap().events;
    scene.anvil.mine(70);
    let read = || {
        scene
            .node_with_timeout()
            .snapshot(Finality::Latest)?
            .events(scene.token)
    };

    // The last list has the right length, but is from another branch.
    let mut replaced = scene
        .anvil
        .rpc("eth_getLogs", json!([{"fromBlock": "0x0"}]));
    replaced[0]["data"] = json!(format!("{:#066x}", 2));

    for logs in [json!([]), Value::Null, replaced] {
        scene.proxy.inject(move |request| {
            (request["method"] == "eth_getLogs").then(|| Fault::Result(logs.clone()))
        });
        assert!(matches!(read(), Err(Error::NotKnown(_))));
    }

    scene.proxy.inject(|_| None);
    assert_eq!(read().unwrap(), expected);
}

#[test]
#[ignore = "needs anvil"]
fn events_are_found_although_no_attempt_sees_all() {
    let scene = Scene::start(PUBLIC);
    let mut expected = Vec::new();
    for amount in 1..=5 {
        expected.extend(scene.mint(amount).unwrap().events);
    }
    scene.anvil.mine(130);

    // Each query shows only one of the events and its link, in turns.
    let logs = scene
        .anvil
        .rpc("eth_getLogs", json!([{"fromBlock": "0x0"}]));
    let mut turns = (0..10).step_by(2).cycle();
    scene.proxy.inject(move |request| {
        request["params"][0].get("fromBlock")?;
        let event = turns.next()?;
        Some(Fault::Result(json!([logs[event], logs[event + 1]])))
    });
    assert_eq!(scene.events().unwrap(), expected);
}

#[test]
#[ignore = "needs anvil"]
fn next_command_does_not_accept_an_older_block() {
    let scene = Scene::start(PUBLIC);
    let old = scene
        .anvil
        .rpc("eth_getBlockByNumber", json!(["latest", false]));
    scene.mint(1).unwrap();

    scene
        .proxy
        .inject(move |request| match request["method"].as_str()? {
            "eth_blockNumber" => Some(Fault::Result(old["number"].clone())),
            _ => (request["params"][0] == "latest").then(|| Fault::Result(old.clone())),
        });
    let latest = scene.node_with_timeout().snapshot(Finality::Latest);
    assert!(matches!(latest, Err(Error::NotKnown(_))));
}

#[test]
#[ignore = "needs anvil"]
fn missing_final_block_is_not_block_zero() {
    let scene = Scene::start(PUBLIC);
    scene.anvil.mine(199);

    let mut faults = vec![
        Fault::Error("internal error".into()),
        Fault::Result(Value::Null),
    ];
    scene
        .proxy
        .inject(move |request| faults.pop_if(|_| request["params"][0] == "finalized"));

    let finalized = scene.node().snapshot(Finality::Finalized).unwrap();
    assert_eq!(finalized.block().number, 200 - 64);
}

/// The proxy passes the transaction on, but answers with an error and then denies knowing it.
#[test]
#[ignore = "needs anvil"]
fn refusal_of_an_accepted_transaction_does_not_pay_twice() {
    let scene = Arc::new(Scene::start(PUBLIC));

    for (count, error) in (1..).zip(["nonce too low", "insufficient funds", "method not found"]) {
        let shared = Arc::downgrade(&scene);
        let mut error = Some(error);
        scene
            .proxy
            .inject(move |request| match request["method"].as_str()? {
                method @ "eth_sendRawTransaction" => {
                    let error = error.take()?;
                    shared
                        .upgrade()?
                        .anvil
                        .rpc(method, request["params"].clone());
                    Some(Fault::Error(error.into()))
                }
                "eth_getTransactionByHash" => Some(Fault::Result(Value::Null)),
                _ => None,
            });

        scene.mint(1).unwrap();
        assert_eq!(scene.minted(), count);
    }
}

#[test]
#[ignore = "needs anvil"]
fn old_transaction_is_found_without_its_receipt_and_state() {
    let scene = Scene::start(PUBLIC);
    scene.anvil.mine(70);

    let node = scene.node();
    let prepared = node.prepare(&scene.signer, scene.payment()).unwrap();
    drop(node.send(prepared).unwrap());
    until("the payment is mined", || {
        (scene.sent_count() == 1).then_some(())
    });
    scene.anvil.mine(200);

    // Some pruned nodes show an old account as empty, and an old block without transactions.
    let mut pruned = scene
        .anvil
        .rpc("eth_getBlockByNumber", json!(["0x48", true]));
    assert_eq!(pruned["transactions"][0]["value"], "0x1");
    pruned["transactions"] = json!([]);

    let mut pruned = Some(pruned);
    scene.proxy.inject(move |request| {
        let params = &request["params"];
        let is_old = |block: &str| block.len() <= 4 && block < "0xc0";
        Some(Fault::Result(match request["method"].as_str()? {
            "eth_getTransactionReceipt" => Value::Null,
            "eth_getTransactionCount" if is_old(params[1].as_str()?) => json!("0x0"),
            _ => pruned.take_if(|_| *params == json!(["0x48", true]))?,
        }))
    });
    let repeated = submit(&scene.node(), &scene.signer, scene.payment());
    assert!(
        matches!(repeated, Err(Error::AlreadyDone { .. })),
        "{repeated:?}"
    );
}

#[test]
#[ignore = "needs anvil"]
fn nonce_that_was_used_on_a_replaced_branch_proves_nothing() {
    let scene = Arc::new(Scene::start(PUBLIC));
    let node = scene.node_with_timeout();
    let prepared = node.prepare(&scene.signer, mint(scene.token, 1)).unwrap();
    let pending = node.send(prepared).unwrap();
    let receipt = || {
        scene
            .anvil
            .rpc("eth_getTransactionReceipt", json!([pending.hash]))
    };
    until("the call is mined", || receipt().is_object().then_some(()));

    // The computer sleeps after it has read the nonce. Another branch becomes final meanwhile.
    let shared = Arc::downgrade(&scene);
    scene.proxy.inject(move |request| {
        let scene = shared.upgrade()?;
        if request["method"] == "eth_getTransactionReceipt" {
            scene.anvil.reorg(1);
            scene.anvil.mine(FINALITY_DEPTH);
        }
        None
    });

    let outcome = pending.wait();
    assert!(matches!(outcome, Err(Error::Unknown { .. })), "{outcome:?}");
}

#[test]
#[ignore = "needs anvil"]
fn ether_waits_until_its_contract_is_final() {
    let scene = Scene::start(PUBLIC);

    let error = submit(&scene.node_with_timeout(), &scene.signer, scene.payment()).unwrap_err();
    assert!(
        error.to_string().contains("block 1 is not final"),
        "{error}"
    );
    assert_eq!(scene.sent_count(), 0);

    scene.anvil.mine(FINALITY_DEPTH);
    submit(&scene.node(), &scene.signer, scene.payment()).unwrap();
}

#[test]
#[ignore = "needs anvil"]
fn failed_payment_is_repeated_only_when_its_failure_is_final() {
    let scene = Scene::start(PUBLIC);
    scene.anvil.mine(FINALITY_DEPTH);

    // The payment overflows the total.
    let set_total = |total: U256| {
        let params = json!([scene.token.address, "0x1", format!("{total:#066x}")]);
        scene.anvil.rpc("anvil_setStorageAt", params);
    };
    let node = scene.node();
    let prepared = node.prepare(&scene.signer, scene.payment()).unwrap();
    set_total(U256::MAX);
    node.send(prepared).unwrap().wait().unwrap_err();
    node.mark_reported();
    set_total(U256::ZERO);

    let error = submit(&scene.node_with_timeout(), &scene.signer, scene.payment()).unwrap_err();
    assert!(error.to_string().contains("is not final"), "{error}");
    assert_eq!(scene.sent_count(), 1);

    scene.anvil.mine(FINALITY_DEPTH);
    submit(&scene.node(), &scene.signer, scene.payment()).unwrap();
}

#[test]
#[ignore = "needs anvil"]
fn call_before_its_contract_is_not_a_success() {
    let scene = Scene::start(PUBLIC);
    let node = scene.node_in("ann", NodeOptions::default());
    let prepared = node.prepare(&scene.signer, mint(scene.token, 1)).unwrap();

    scene.anvil.reorg(1);
    scene
        .anvil
        .set_balance(&scene.anvil.account("ann"), 10_u128.pow(18));
    let error = node.send(prepared).unwrap().wait().unwrap_err();
    assert!(error.to_string().contains("had no effect"), "{error}");
}

#[test]
#[ignore = "needs anvil"]
fn state_of_the_final_block_is_not_needed() {
    let scene = Scene::start(&[PUBLIC, &["--prune-history", "8"]].concat());
    let expected = scene.mint(1).unwrap().events;
    scene.anvil.mine(FINALITY_DEPTH);

    submit(&scene.node(), &scene.signer, scene.payment()).unwrap();
    let finalized = scene.node().snapshot(Finality::Finalized).unwrap();
    finalized.code(scene.token.address).unwrap_err();
    assert_eq!(finalized.events(scene.token).unwrap(), expected);
}
