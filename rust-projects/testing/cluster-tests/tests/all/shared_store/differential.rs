//! Compares the replies to random commands with those of Redis, and then checks the stored data.
//! The crate `kvs-server` has the same test for its own engine.

use commands::integrity;
use storage::kvs::{LogEngine, Options};
use storage::{Direction, KeyRange, Reader};
use test_support::differential::{play_round, seeds};

use super::server;
use crate::support::TikvCluster;

fn assert_consistent(data: &dyn Reader, seed: u64) {
    let mut keys = data.scan_keys(&KeyRange::prefix(b"r"), Direction::Forward);
    assert!(keys.next().is_some(), "database 0 has no keys to check");
    assert_eq!(integrity::check(data).unwrap(), [], "seed {seed}");
}

#[test]
#[ignore = "needs redis-server"]
fn raft_backend_gives_the_replies_of_redis() {
    for seed in seeds(50) {
        let mut cluster = TikvCluster::start(1);
        cluster.nodes.ask(1, &["DBSIZE"]);
        play_round(cluster.nodes.port(1), seed, 2000);
        cluster.nodes.kill(1);
        let state = cluster.nodes.data_dir(1).join("state");
        assert_consistent(&LogEngine::open(&state, Options::small()).unwrap(), seed);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn any_tikv_gives_the_replies_of_redis() {
    for seed in seeds(140) {
        // These boundaries separate expiry entries, two ranges of keys, and the elements.
        let splits = ["r", "rm", "s"].map(|key| format!("--split-at=keyproof/shop%00{key}"));
        let cluster = TikvCluster::any_tikv(splits.into());
        let engine = cluster.engine("shop");
        let (_server, port) = server(&cluster);
        test_support::ask(port, &["DBSIZE"]);
        // Each read of a record is a request to the cluster, so the rounds are shorter.
        play_round(port, seed, 500);
        assert_consistent(&engine.view().unwrap(), seed);
    }
}
