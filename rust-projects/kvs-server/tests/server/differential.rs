//! Compares the replies to random commands with those of Redis, and then checks the stored data.

use commands::integrity;
use storage::kvs::{LogEngine, Options};
use test_support::differential::{play_round, seeds};

use crate::harness::Server;

#[test]
fn random_commands_give_the_replies_of_redis() {
    for seed in seeds(200) {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(dir.path(), &[]);
        play_round(server.addr.port(), seed, 5000);
        server.kill();
        let engine = LogEngine::open(dir.path(), Options::small()).unwrap();
        assert_eq!(integrity::check(&engine).unwrap(), [], "seed {seed}");
    }
}
