//! Events, their cache, and finality.

use std::fs;
use std::time::Duration;

use chain::{Chain, Error, Event, Finality};
use serde_json::json;
use smart_contracts::abi::Mint::totalCall;
use test_support::{Fault, until};

use crate::{NodeOptions, Scene, minted};

/// With these options, a block is final after two more.
const FAST: &[&str] = &["--slots-in-an-epoch", "1"];

impl Scene {
    pub(crate) fn events(&self) -> chain::Result<Vec<Event>> {
        let node = self.node_in("reader", NodeOptions::default());
        node.snapshot(Finality::Latest)?.events(self.token)
    }

    /// Mints `count` times, each followed by `gap` empty blocks, and returns the events.
    fn mint_with_gaps(&self, count: usize, gap: u64) -> Vec<Event> {
        let mut events = Vec::new();
        for _ in 0..count {
            events.extend(self.mint(1).unwrap().events);
            self.anvil.mine(gap);
        }
        events
    }

    /// Returns the first block of each query for logs.
    fn queries(&self) -> Vec<String> {
        let requests = self.proxy.requests();
        let starts = requests
            .iter()
            .filter_map(|request| request["params"][0]["fromBlock"].as_str());
        starts.map(str::to_owned).collect()
    }
}

#[test]
#[ignore = "needs anvil"]
fn only_new_and_unfinalised_blocks_are_read_again() {
    let scene = Scene::start(FAST);
    let mut expected = Vec::new();
    for gap in [9, 10, 0, 73, 1, 0] {
        expected.extend(scene.mint(1).unwrap().events);
        scene.anvil.mine(gap);
    }
    scene.proxy.limit_logs(10);
    assert_eq!(scene.events().unwrap(), expected);
    assert!(scene.queries().len() < 20, "{:?}", scene.queries());
    scene.proxy.limit_logs(10);
    assert_eq!(scene.events().unwrap(), expected);
    assert_eq!(scene.queries(), [format!("{:#x}", expected[5].block - 1)]);
    let finalized = scene.node().snapshot(Finality::Finalized).unwrap();
    assert_eq!(finalized.events(scene.token).unwrap(), expected[..5]);
}

#[test]
#[ignore = "needs anvil"]
fn anonymous_reader_stops_at_a_block_that_all_users_share() {
    let scene = Scene::start(&["--slots-in-an-epoch", "1", "--prune-history", "8"]);
    let queries = |directory, is_anonymous| {
        scene.proxy.inject(|_| None);
        let node = scene.node_in(
            directory,
            NodeOptions {
                is_anonymous,
                ..NodeOptions::default()
            },
        );
        node.snapshot(Finality::Latest)
            .unwrap()
            .events(scene.token)
            .unwrap();
        scene.queries()
    };

    for directory in ["old", "recent", "newest"] {
        scene.mint(1).unwrap();
        scene.anvil.mine(700);
        queries(directory, false);
    }

    assert_eq!(queries("old", true), queries("new user", true));
    let since_checkpoint = queries("recent", true);
    assert_eq!(since_checkpoint.len(), 1);
    assert_eq!(queries("newest", true), since_checkpoint);
}

#[test]
#[ignore = "needs anvil"]
fn queries_follow_the_events_and_not_their_age() {
    let queries = |gap| {
        let scene = Scene::start(FAST);
        scene.anvil.mine(128);
        let expected = scene.mint_with_gaps(4, gap);

        scene.proxy.limit_logs(10);
        assert_eq!(scene.events().unwrap(), expected);
        scene.queries().len()
    };

    assert_eq!(queries(10), queries(100));
}

#[test]
#[ignore = "needs anvil"]
fn interrupted_read_resumes_unless_that_would_identify_the_user() {
    let scene = Scene::start(FAST);
    let expected = scene.mint_with_gaps(4, 10);
    let block = |index: usize| json!(format!("{:#x}", expected[index].block));

    for (was_anonymous, is_anonymous) in
        [(false, false), (true, true), (false, true), (true, false)]
    {
        let directory = format!("{was_anonymous}-{is_anonymous}");
        let read = |is_anonymous| {
            let options = NodeOptions {
                is_anonymous,
                timeout: Duration::ZERO,
                ..NodeOptions::default()
            };
            scene
                .node_in(&directory, options)
                .snapshot(Finality::Latest)?
                .events(scene.token)
        };

        // The provider answers for single blocks, and fails before the two oldest events.
        let unavailable = block(1);
        scene.proxy.inject(move |request| {
            let filter = &request["params"][0];
            let fails =
                filter["fromBlock"] != filter["toBlock"] || filter["toBlock"] == unavailable;
            fails.then(|| Fault::Error("unavailable".into()))
        });
        read(was_anonymous).unwrap_err();

        scene.proxy.inject(|_| None);
        assert_eq!(read(is_anonymous).unwrap(), expected);

        let requests = scene.proxy.requests();
        let first = requests
            .iter()
            .find(|request| request["method"] == "eth_getLogs");
        let resumed_at = if was_anonymous == is_anonymous { 1 } else { 3 };
        assert_eq!(first.unwrap()["params"][0]["toBlock"], block(resumed_at));
    }
}

#[test]
#[ignore = "needs anvil"]
fn cache_recovers_from_damage_and_from_any_reorganisation() {
    let mut scene = Scene::start(FAST);
    let kept = scene.mint(1).unwrap().events;
    scene.mint(2).unwrap();
    scene.anvil.mine(5);
    assert_eq!(scene.events().unwrap().len(), 2);
    scene.anvil.reorg(6);
    assert_eq!(scene.events().unwrap(), kept);

    let path = scene
        .anvil
        .home()
        .join(format!("reader/events/{:x}-0", scene.token.address));
    let mut cache = fs::read(&path).unwrap();
    *cache.last_mut().unwrap() ^= 1;
    fs::write(path, cache).unwrap();
    assert_eq!(scene.events().unwrap(), kept);

    scene.anvil.restart();
    scene.anvil.mine(10);
    assert_eq!(scene.events().unwrap(), []);
}

#[test]
#[ignore = "needs anvil"]
fn reorganisation_during_a_read_is_noticed() {
    let scene = Scene::start(FAST);
    scene.mint(1).unwrap();
    scene.anvil.mine(5);
    scene
        .proxy
        .inject(|request| (request["method"] == "eth_getLogs").then_some(Fault::HoldRequest));
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| scene.events());
        until("the logs are asked for", || {
            scene.proxy.is_holding().then_some(())
        });
        scene.anvil.reorg(6);
        scene.proxy.inject(|_| None);
        assert!(matches!(reading.join().unwrap(), Err(Error::Reorganised)));
    });
    assert_eq!(scene.events().unwrap(), []);
}

#[test]
#[ignore = "needs anvil"]
fn snapshot_is_exact_while_anvil_mines() {
    let scene = Scene::start(&[]);
    let node = scene.node();
    let before = node.snapshot(Finality::Latest).unwrap();
    scene.mint(5).unwrap();
    for requests in 1..8 {
        scene.proxy.hide_latest_block(requests);
        let old = before.view(scene.token.address, &totalCall {});
        assert_eq!(old.unwrap().to::<u64>(), 0, "{requests}");
        scene.proxy.hide_latest_block(requests);
        assert_eq!(minted(&node, scene.token), 5, "{requests}");
    }
}

#[test]
#[ignore = "needs anvil"]
fn waiting_for_finality_on_an_idle_node_ends_with_advice() {
    let scene = Scene::start(&[]);
    let error = scene.node_with_timeout().wait_until_final(1).unwrap_err();
    assert!(error.to_string().contains("anvil_mine 64"), "{error}");
    scene.anvil.mine(64);
    scene.node_with_timeout().wait_until_final(1).unwrap();
}
