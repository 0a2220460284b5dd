//! The status page, and the commands that stop and start the nodes of `kvs-node dev`.

use serde_json::Value;
use test_support::status_page::{rendered, wait_for};
use test_support::{http_get, stderr, until};

use crate::rollback::cluster_with_untrusted_node_3;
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
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let (mut cluster, printed) = start_dev(dir, "--log-level=error");
    let addr = printed["status_addr"].as_str().unwrap();

    let killed = kvs_node(dir, "dev kill leader").output().unwrap();
    assert!(killed.status.success(), "{killed:?}");
    until("Chromium shows the leader", || {
        let leader = &nodes_in_states(addr, &["follower", "leader", "unreachable"])[1];
        rendered(addr).find(&format!("Node {} is the leader", leader["id"]))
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

#[test]
fn page_shows_a_full_cluster_on_every_node() {
    let cluster = start_cluster(2, "--max-data-size=1mb");
    cluster.ask(2, &["SET", "large", &"x".repeat(2 << 20)]);
    cluster.play(2, "0 SET more 1 => -OOM");
    cluster.wait_for_log(2, "writes are rejected");

    let addr = cluster.metrics_addr(1);
    wait_for(&addr, "/nodes/0/load/capacity/full", "data");
    wait_for(&addr, "/nodes/1/load/capacity/full", "data");
    wait_for(&addr, "/nodes/1/load/capacity/rejected_writes", 1);
}

#[test]
fn page_shows_the_lag_of_a_node_that_is_down() {
    let mut cluster = start_cluster(3, "");
    let addr = cluster.metrics_addr(1);
    let down = if cluster.leader() == 3 { 2 } else { 3 };
    let lag = format!("/nodes/{}/lag/entries", down - 1);
    cluster.ask(down, &["SET", "key", "value"]);
    wait_for(&addr, &lag, 0);

    cluster.kill(down);
    for _ in 0..20 {
        cluster.ask(1, &["INCR", "counter"]);
    }
    until("the page shows the lag", || {
        let nodes = nodes_in_states(&addr, &["follower", "leader", "unreachable"]);
        // A new leader does not know the log of a node that has never answered it.
        let lag = &nodes[2]["lag"];
        lag.as_object()?;
        lag["entries"]
            .as_u64()
            .is_none_or(|entries| entries >= 20)
            .then_some(())
    });
}

#[test]
fn page_names_an_untrusted_node() {
    let cluster = cluster_with_untrusted_node_3();
    let status = wait_for(&cluster.metrics_addr(1), "/nodes/2/state", "untrusted");
    let evidence = status["nodes"][2]["evidence"].as_str().unwrap();
    assert!(evidence.contains("older copy"), "{evidence}");
}

#[test]
#[ignore = "needs Chromium"]
fn browser_shows_an_untrusted_node_and_a_full_cluster() {
    let cluster = cluster_with_untrusted_node_3();
    let shows = |text: &str| until(text, || rendered(&cluster.metrics_addr(1)).find(text));
    shows("Node 3 is untrusted</h1>");
    shows("Keep its data directory");

    cluster.ask(1, &["CONFIG", "SET", "max-data-size", "1"]);
    shows("Writes are rejected: the data is at its size limit</h1>");
}
