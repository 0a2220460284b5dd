//! Rehearsals on a fork, which has the id, the contracts and the accounts of the real chain.

use chain::{Chain, Error, Node, NodeOptions};
use serde_json::Value;
use test_support::{Anvil, Fault, RpcProxy, until};

use crate::missing_answers::PUBLIC;
use crate::{Scene, mint, submit};

/// Returns a chain on whose fork Ann has minted 100. The fork does not identify itself.
fn after_rehearsal() -> Scene {
    let scene = Scene::start(PUBLIC);
    let fork = Anvil::start(&["--fork-url", &scene.anvil.url(), "--no-storage-caching"]);
    let proxy = RpcProxy::start(&fork.url());
    proxy.inject(|request| (request["method"] == "hardhat_metadata").then_some(Fault::Status(403)));

    let directory = scene.anvil.home().join("ann");
    std::fs::create_dir(&directory).unwrap();
    let url = proxy.url().parse().unwrap();
    let node = Node::connect(&url, Some(&directory), NodeOptions::default()).unwrap();
    submit(&node, &scene.signer, mint(scene.token, 100)).unwrap();
    node.mark_reported();

    scene.anvil.mine(5);
    scene
}

#[test]
#[ignore = "needs anvil"]
fn rehearsal_is_not_replayed_and_frees_its_nonce() {
    let scene = after_rehearsal();

    for amount in [1, 2] {
        let mut other = mint(scene.token, amount);
        other.what = format!("the mint of {amount}");
        submit(&scene.node(), &scene.signer, other).unwrap();
    }
    assert_eq!(scene.minted(), 3);
}

#[test]
#[ignore = "needs anvil"]
fn command_repeated_at_another_endpoint_takes_effect_once() {
    let scene = after_rehearsal();

    let repeated = submit(&scene.node(), &scene.signer, mint(scene.token, 100));
    assert!(matches!(repeated, Err(Error::AlreadyDone { .. })));
    assert_eq!(scene.minted(), 100);
}

#[test]
#[ignore = "needs anvil"]
fn repetition_with_other_calldata_is_left_to_the_user() {
    let scene = after_rehearsal();

    let error = scene.mint(1).unwrap_err();
    assert!(error.to_string().contains("--rebroadcast"), "{error}");
    assert_eq!(scene.minted(), 0);

    scene.node_in(
        "ann",
        NodeOptions {
            rebroadcast: true,
            ..NodeOptions::default()
        },
    );
    until("the call is mined", || {
        (scene.minted() == 100).then_some(())
    });

    // A node without an index of transactions must not make it look foreign.
    scene.proxy.inject(|request| {
        (request["method"] == "eth_getTransactionByHash").then_some(Fault::Result(Value::Null))
    });
    assert!(matches!(scene.mint(1), Err(Error::AlreadyDone { .. })));
}
