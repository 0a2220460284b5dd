//! The status page, and the commands that stop and start the nodes of `kvs-node dev`.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use test_support::{http_get, stderr, until};

use crate::support::{kvs_node, start_cluster, start_dev};

/// Waits until the page at `addr` shows these states in any order. Returns the nodes in this order.
fn nodes_in_states(addr: &str, sorted_states: &[&str]) -> Vec<Value> {
    until(&format!("the page shows {sorted_states:?}"), || {
        let status: Value = serde_json::from_str(&http_get(addr, "/status.json").ok()?.1).unwrap();
        let mut nodes = status["nodes"].as_array().unwrap().clone();
        nodes.sort_by_key(|node| node["state"].to_string());
        let states = nodes.iter().map(|node| node["state"].as_str().unwrap());
        states.eq(sorted_states.iter().copied()).then_some(nodes)
    })
}

#[test]
fn page_of_a_node_shows_all_members() {
    let cluster = start_cluster(2, "");
    let addr = cluster.metrics_addr(1);
    for id in [1, 2] {
        cluster.ask(id, &["SET", "key", "value"]);
    }
    for node in nodes_in_states(&addr, &["follower", "leader"]) {
        for figure in [
            "/raft/term",
            "/raft/applied",
            "/load/requests",
            "/load/disk/total_bytes",
        ] {
            assert!(node.pointer(figure).unwrap().as_u64() > Some(0), "{node}");
        }
    }
}

#[test]
#[ignore = "needs Chromium"]
fn browser_shows_the_new_leader_after_a_kill() {
    test_support::require("chromium");
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let (mut cluster, printed) = start_dev(dir, "--log-level=error");
    let addr = printed["status_addr"].as_str().unwrap();

    let killed = kvs_node(dir, "dev kill leader").output().unwrap();
    assert!(killed.status.success(), "{killed:?}");
    until("Chromium shows the leader", || {
        let leader = &nodes_in_states(addr, &["follower", "leader", "unreachable"])[1];
        rendered(addr, dir).find(&format!("Node {} is the leader", leader["id"]))
    });
    assert!(cluster.terminate().unwrap().success());
}

#[test]
fn page_shows_the_new_leader_after_a_kill() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let (mut cluster, printed) = start_dev(dir, "--log-level=error");
    let addr = printed["status_addr"].as_str().unwrap();
    let run = |verb, node: &str| {
        let arguments = format!("dev --json {verb} {node}");
        kvs_node(dir, &arguments).output().unwrap()
    };

    let killed: Value = serde_json::from_slice(&run("kill", "leader").stdout).unwrap();
    let nodes = nodes_in_states(addr, &["follower", "leader", "unreachable"]);
    assert_eq!(nodes[2]["id"], killed["id"]);

    assert!(run("start", "leader").status.success());
    assert!(stderr(&run("start", "leader")).contains("no node was stopped"));
    assert!(run("restart", "leader").status.success());
    nodes_in_states(addr, &["follower", "follower", "leader"]);
    assert!(stderr(&run("stop", "4")).contains("1 to 3"));
    assert!(cluster.terminate().unwrap().success());
    assert!(stderr(&run("stop", "1")).contains("--data-dir"));
}

/// Returns the page's HTML after its script has run.
fn rendered(addr: &str, dir: &Path) -> String {
    let output = Command::new("timeout")
        .args([
            "60",
            "chromium",
            "--headless",
            "--no-sandbox",
            "--no-proxy-server",
        ])
        .args([
            "--disable-background-networking",
            "--virtual-time-budget=600",
            "--dump-dom",
        ])
        .arg(format!("--user-data-dir={}/browser", dir.display()))
        .arg(format!("http://{addr}/"))
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}
