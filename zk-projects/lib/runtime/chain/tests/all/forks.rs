//! Rehearsals on a fork, which has the id, the contracts and the accounts of the real chain.

use chain::{Chain, Error, Node, NodeOptions};
use test_support::{Anvil, Fault, RpcProxy};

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
fn rehearsal_is_not_replayed_and_blocks_nothing() {
    let scene = after_rehearsal();

    scene.mint(1).unwrap();
    scene.mint(2).unwrap();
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
