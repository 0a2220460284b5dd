//! A running server or node keeps clients away from an unfinished copy.

use std::path::Path;

use resp::Reply;
use serde_json::json;
use test_support::status_page::wait_for;
use test_support::{Server, ask, call, connect, free_addrs, http_get};

use crate::copy::{copy, report, spawn_node};
use crate::support::{redis_file, serve_with};

const KEYS: u32 = 3;

/// Leaves the server on `port` as a copy does that was killed after the first key.
fn interrupt_copy(port: u16, from: &Path, is_whole: bool) {
    std::fs::write(from, redis_file(1, KEYS, "value")).unwrap();
    let marker = json!({"from": from.canonicalize().unwrap(), "is_whole": is_whole}).to_string();
    let reply = ask(port, &["MSET", "keyproof:copy", &marker, "key:0", "value"]);
    assert_eq!(reply, Reply::OK);
}

fn health(port: u16) -> u16 {
    http_get(("127.0.0.1", port), "/healthz").unwrap().0
}

fn assert_closed(port: u16, metrics_port: u16) {
    for command in [
        &["GET", "key:0"][..],
        &["SET", "new", ""],
        &["SAVE"],
        &["EVAL", "return 1", "0"],
    ] {
        let reply = call(&mut connect(port), command);
        assert!(
            matches!(&reply, Reply::Error(text) if text.starts_with("LOADING a copy")),
            "{command:?}: {reply:?}"
        );
    }
    assert_eq!(call(&mut connect(port), &["DBSIZE"]), Reply::Integer(2));
    assert_eq!(health(metrics_port), 503);
    wait_for(
        &format!("127.0.0.1:{metrics_port}"),
        "/has_unfinished_copy",
        true,
    );
}

fn assert_open(port: u16, metrics_port: u16) {
    assert_eq!(
        call(&mut connect(port), &["GET", "key:0"]),
        Reply::bulk("value")
    );
    assert_eq!(health(metrics_port), 200);
}

fn resume(from: &Path, port: u16) {
    let mut copy = copy(from.to_str().unwrap(), &format!("redis://127.0.0.1:{port}"));
    let resumed = report(&copy.output().unwrap());
    assert_eq!(
        (&resumed["was_resumed"], &resumed["keys"]),
        (&json!(true), &json!(KEYS))
    );
}

fn start_server(dir: &Path) -> (Server, u16) {
    let [metrics, _] = free_addrs(1)[0];
    let server = serve_with(&dir.join("data"), &[&format!("--metrics-addr={metrics}")]);
    (server.unwrap(), metrics.port())
}

#[test]
fn server_stays_closed_until_the_copy_is_resumed() {
    let dir = tempfile::tempdir().unwrap();
    let from = dir.path().join("source.rdb");
    let (server, metrics) = start_server(dir.path());
    interrupt_copy(server.addr.port(), &from, true);
    assert_closed(server.addr.port(), metrics);

    drop(server);
    let (server, metrics) = start_server(dir.path());
    assert_closed(server.addr.port(), metrics);
    resume(&from, server.addr.port());
    assert_open(server.addr.port(), metrics);
}

#[test]
fn node_stays_closed_until_the_copy_is_resumed() {
    let dir = tempfile::tempdir().unwrap();
    let from = dir.path().join("source.rdb");
    let ([addr, peer], [metrics, _]) = (free_addrs(1)[0], free_addrs(1)[0]);
    let node = spawn_node(&format!(
        "--addr={addr} --peer-addr={peer} --metrics-addr={metrics} --data-dir={}",
        dir.path().join("node").display()
    ));
    ask(addr.port(), &["DBSIZE"]);

    interrupt_copy(addr.port(), &from, true);
    assert_closed(addr.port(), metrics.port());
    resume(&from, addr.port());
    assert_open(addr.port(), metrics.port());
    node.shutdown_background();
}

#[test]
fn operator_can_give_the_copy_up() {
    let dir = tempfile::tempdir().unwrap();
    let (server, metrics) = start_server(dir.path());
    for command in [
        &["DEL", "keyproof:copy"][..],
        &["FLUSHALL"],
        &["FLUSHALL", "ASYNC"],
    ] {
        interrupt_copy(server.addr.port(), &dir.path().join("source.rdb"), true);
        server.call(command);
        assert_eq!(server.call(&["SET", "key:0", "value"]), Reply::OK);
        assert_open(server.addr.port(), metrics);
    }
}

#[test]
fn copy_of_some_keys_stops_no_client() {
    let dir = tempfile::tempdir().unwrap();
    let (server, metrics) = start_server(dir.path());
    interrupt_copy(server.addr.port(), &dir.path().join("source.rdb"), false);
    assert_open(server.addr.port(), metrics);
}

#[test]
fn copy_of_other_keys_is_not_taken_for_the_unfinished_one() {
    let dir = tempfile::tempdir().unwrap();
    let from = dir.path().join("source.rdb");
    std::fs::write(&from, redis_file(1, KEYS, "copied")).unwrap();
    let (server, metrics) = start_server(dir.path());
    let marker = json!({"from": from.canonicalize().unwrap(), "pattern": "key:1"}).to_string();
    server.call(&["MSET", "keyproof:copy", &marker, "key:0", "value"]);

    for (options, succeeds) in [
        (&[][..], false),
        (&["--match=key:0"], false),
        (&["--match=key:1"], true),
    ] {
        let mut copy = copy(from.to_str().unwrap(), &format!("redis://{}", server.addr));
        assert_eq!(
            copy.args(options).output().unwrap().status.success(),
            succeeds
        );
        assert_open(server.addr.port(), metrics);
    }
}
