//! Tests of `kvs-admin copy` between directories, the Redis port of a node, and namespaces of its
//! TiKV keys.

use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};

use commands::keyspace;
use resp::Reply;
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Engine, Reader};
use storage_tikv::TikvEngine;
use test_support::{FakeClock, ask, free_addrs, skip, stderr, stdout, until};

#[derive(clap::Parser)]
struct Node {
    #[command(flatten)]
    config: kvstore_raft::Config,
}

fn copy(from: &str, to: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-admin"));
    command.args(["copy", "--json", "--from", from, "--to", to]);
    command
}

fn report(output: &Output) -> serde_json::Value {
    serde_json::from_str(&stdout(output)).unwrap_or_else(|_| panic!("{}", stderr(output)))
}

/// Starts a node in this process. Returns its runtime, and its addresses for Redis and TiKV
/// clients.
fn start_node(dir: &str) -> (tokio::runtime::Runtime, [SocketAddr; 2]) {
    let [addr, peer_addr] = free_addrs(1)[0];
    let arguments = format!("node --id=1 --addr={addr} --peer-addr={peer_addr} --data-dir={dir}");
    let Node { config } = clap::Parser::parse_from(arguments.split(' '));
    let runtime = kvstore_raft::runtime().expect("a runtime");
    runtime.spawn(kvstore_raft::run(config, std::future::pending()));
    ask(addr.port(), &["DBSIZE"]);
    (runtime, [addr, peer_addr])
}

#[test]
fn copy_with_a_wrong_clock_loses_no_keys() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let Some(clock) = FakeClock::new(&dir.path().join("clock")) else {
        return skip("libfaketime is not installed");
    };
    clock.set_offset(86_400).unwrap();
    let (runtime, [addr, peer_addr]) = start_node(&path("node"));
    assert_eq!(
        ask(addr.port(), &["SET", "k", "v", "EX", "3600"]),
        Reply::OK
    );
    let copy_to = |to: &str| {
        let mut command = copy(&format!("redis://{addr}"), to);
        clock.attach(&mut command);
        command.output().unwrap()
    };
    assert_eq!(
        report(&copy_to(&format!("tikv://{peer_addr}/shop")))["keys"],
        1
    );
    assert!(stderr(&copy_to(&path("target"))).contains("clocks of source and target differ"));
    runtime.shutdown_background();
}

#[test]
fn copy_visits_all_kinds_of_places_and_resumes() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (runtime, [addr, peer_addr]) = start_node(&path("node"));
    let mut batch = Batch::new();
    for number in 0..8000 {
        keyspace::set(&mut batch, format!("k{number}").as_bytes(), b"value", None);
    }
    keyspace::set(&mut batch, b"large", &vec![7; 200_000], Some(1 << 42));
    keyspace::set(&mut batch, b"expired", b"", Some(1));
    LogEngine::open(dir.path().join("first").as_path(), Options::small())
        .unwrap()
        .write(&batch)
        .unwrap();

    let (redis, tikv) = (
        format!("redis://{addr}"),
        format!("tikv://{peer_addr}/shop"),
    );
    assert_eq!(
        report(&copy(&path("first"), &redis).output().unwrap())["keys"],
        8001
    );
    assert_eq!(
        ask(addr.port(), &["PEXPIRETIME", "large"]),
        Reply::Integer(1 << 42)
    );
    let mut client = test_support::connect(addr.port());
    test_support::call(&mut client, &["SELECT", "3"]);
    test_support::call(&mut client, &["SET", "other", ""]);

    // Kill the copy after its first batch. If it is already complete by then, the next one must
    // refuse the target.
    let engine = TikvEngine::connect(&tikv.parse().unwrap()).unwrap();
    let mut killed = copy(&redis, &tikv).stdout(Stdio::null()).spawn().unwrap();
    until("a batch is written", || engine.get(b"rk0").unwrap());
    killed.kill().unwrap();
    killed.wait().unwrap();
    if engine.contains(b"rkeyproof:copy").unwrap() {
        assert!(stderr(&copy(&path("first"), &tikv).output().unwrap()).contains("unfinished copy"));
        assert_eq!(
            report(&copy(&redis, &tikv).output().unwrap())["was_resumed"],
            true
        );
    }
    assert!(stderr(&copy(&redis, &tikv).output().unwrap()).contains("already contains keys"));

    let misspelt = copy(&format!("{tikv}s"), &path("last")).output().unwrap();
    assert!(stderr(&misspelt).contains("has no keys"));

    let before = engine.view().unwrap().timestamp();
    engine.put(b"rlater", b"\0").unwrap();
    let last = report(
        &copy(&tikv, &path("last"))
            .arg(format!("--at={before}"))
            .output()
            .unwrap(),
    );
    let direct = report(&copy(&redis, &path("direct")).output().unwrap());
    assert_eq!(
        (&last["keys"], &last["ranges"]),
        (&8002.into(), &direct["ranges"])
    );
    runtime.shutdown_background();
}

#[test]
fn refused_copy_creates_no_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let progress = br#"{"from":"elsewhere","at":null,"last":[0,[]]}"#;
    for (key, reason) in [("k", "--at needs"), ("keyproof:copy", "unfinished copy")] {
        let mut batch = Batch::new();
        keyspace::set(&mut batch, key.as_bytes(), progress, None);
        let source =
            LogEngine::open(dir.path().join("source").as_path(), Options::small()).unwrap();
        source.write(&batch).unwrap();
        source.close().unwrap();
        let refused = copy(&path("source"), &path("new/target"))
            .arg("--at=1")
            .output()
            .unwrap();
        assert!(stderr(&refused).contains(reason), "{}", stderr(&refused));
        assert!(!dir.path().join("new").exists());
    }
}

#[test]
fn refused_copy_does_not_upgrade_the_target() {
    let dir = tempfile::tempdir().unwrap();
    let [source, target] = ["source", "target"].map(|name| {
        let path = dir.path().join(name);
        LogEngine::open(&path, Options::small()).unwrap();
        path.display().to_string()
    });
    let format = || std::fs::read_to_string(format!("{target}/KEYPROOF")).unwrap();
    assert_eq!(format(), "keyproof kvs 1\n");
    assert!(stderr(&copy(&source, &target).output().unwrap()).contains("has no keys"));
    assert_eq!(format(), "keyproof kvs 1\n");
}

#[test]
fn copy_reads_large_values_one_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (runtime, [addr, _]) = start_node(&path("node"));
    for key in ["a", "b", "c"] {
        ask(addr.port(), &["SETRANGE", key, "600000", "x"]);
    }
    let mut monitor = test_support::connect(addr.port());
    test_support::call(&mut monitor, &["MONITOR"]);
    let output = copy(&format!("redis://{addr}"), &path("target")).output();
    assert_eq!(report(&output.unwrap())["keys"], 3);
    // The copy first reads one pair to check that the source has keys, and then begins again.
    let lines = std::iter::repeat_with(|| format!("{:?}", monitor.receive().unwrap()));
    let reads: Vec<_> = lines
        .filter(|line| line.contains("PEXPIRETIME"))
        .take(2)
        .collect();
    assert!(
        reads.iter().all(|line| line.contains(r#"\"a\""#)),
        "{reads:?}"
    );
    runtime.shutdown_background();
}
