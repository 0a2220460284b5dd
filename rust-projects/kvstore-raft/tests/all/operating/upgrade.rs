//! Upgrade of a running cluster. The environment variable `KEYPROOF_OLD_NODE` names a `kvs-node` of
//! release 0.1.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use resp::{Client, Reply};
use test_support::{DEADLINE, Info, Place, skip, until};

/// Clients that write until they are stopped.
#[derive(Default)]
struct Load {
    acknowledged: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Load {
    /// Writes through each of `ports` in turn. Returns the keys whose writes were acknowledged. The
    /// value of each key is the key itself.
    fn write(&self, client: usize, ports: [u16; 3]) -> Vec<String> {
        let large = "x".repeat(100_000);
        let mut keys = Vec::new();
        for round in (client..).take_while(|_| !self.is_stopped.load(Ordering::Relaxed)) {
            let key = format!("{client}-{round}");
            // The two releases store large values and expiry times differently.
            let others: [&[&str]; 8] = [
                &["SET", "shared", &large],
                &["APPEND", "shared", "more"],
                &["PEXPIRE", "shared", "30"],
                &["SETRANGE", "shared", "150000", "x"],
                &["SET", "shared", "1", "EXAT", "4000000000"],
                &["SET", "shared", "2"],
                &["RENAME", "shared", "renamed"],
                &["EVAL", "redis.call('set', 'shared', 3)", "0"],
            ];
            let Ok(mut node) = Client::connect(("127.0.0.1", ports[round % 3]), DEADLINE) else {
                continue;
            };
            let other: Vec<_> = others[round % others.len()]
                .iter()
                .map(|word| word.as_bytes())
                .collect();
            let _ = node.call(&other);
            let reply = node.call(&[b"SET", key.as_bytes(), key.as_bytes(), b"EX", b"3600"]);
            if reply.is_ok_and(|reply| reply == Reply::OK) {
                keys.push(key);
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
        }
        keys
    }

    fn wait_for_writes(&self) {
        let goal = self.acknowledged.load(Ordering::Relaxed) + 500;
        until("the cluster acknowledges more writes", || {
            (self.acknowledged.load(Ordering::Relaxed) >= goal).then_some(())
        });
    }
}

fn assert_equal_states(place: &Place) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let info = |id| runtime.block_on(Info::of(([127, 0, 0, 1], place.port(id)).into()));
    let all = until("all nodes have applied the same entries", || {
        let all: Vec<_> = (1..=4).map(info).collect::<Option<_>>()?;
        all.iter()
            .all(|info| info.applied == all[0].applied)
            .then_some(all)
    });
    assert!(all.iter().all(|info| info.hash == all[0].hash), "{all:?}");
}

#[test]
fn upgrade_under_load_keeps_all_acknowledged_writes() {
    let Some(old) = std::env::var_os("KEYPROOF_OLD_NODE") else {
        return skip("KEYPROOF_OLD_NODE is not set");
    };
    for api_version in ["2", "1-txn", "1-raw"] {
        upgrade_under_load(old.as_ref(), api_version);
    }
}

fn upgrade_under_load(old: &Path, api_version: &str) {
    let dir = tempfile::tempdir().unwrap();
    let installed = dir.path().join("kvs-node");
    symlink(old, &installed).unwrap();
    let place = Place::new(installed.to_str().unwrap(), 4, 3);
    let api = [format!("--api-version={api_version}")];
    let mut nodes: Vec<_> = (1..=3).map(|id| place.found_with(id, &api)).collect();
    let (load, ports) = (
        Arc::new(Load::default()),
        [1, 2, 3].map(|id| place.port(id)),
    );
    let clients = [0, 1, 2, 3].map(|client| {
        let load = Arc::clone(&load);
        std::thread::spawn(move || load.write(client, ports))
    });
    load.wait_for_writes();

    std::fs::remove_file(&installed).unwrap();
    symlink(env!("CARGO_BIN_EXE_kvs-node"), &installed).unwrap();
    let _joined = place.join(4, 1, &place.token_file(1), &["--allow-old-nodes".into()]);
    place.ask(4, &["GET", "shared"]);
    for (id, node) in (1..).zip(&mut nodes) {
        assert!(node.terminate().unwrap().success());
        node.restart().unwrap();
        place.ask(id, &["GET", "shared"]);
        load.wait_for_writes();
    }
    assert_eq!(place.ask(1, &["EVAL", "return 1", "0"]), Reply::Integer(1));

    load.is_stopped.store(true, Ordering::Relaxed);
    let keys = clients.map(|client| client.join().unwrap()).concat();
    let request: Vec<_> = ["MGET"]
        .into_iter()
        .chain(keys.iter().map(String::as_str))
        .collect();
    let expected = Reply::Array(keys.iter().cloned().map(Reply::bulk).collect());
    for id in 1..=4 {
        assert!(
            place.ask(id, &request) == expected,
            "node {id} lost a write"
        );
    }
    assert_equal_states(&place);
    println!("all nodes have all {} acknowledged writes", keys.len());
}
