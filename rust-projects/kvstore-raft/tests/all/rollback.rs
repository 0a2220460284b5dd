//! Nodes that start from an older copy of their data directory.

use std::fs;
use std::process::Command;

use resp::Reply;
use test_support::{Cluster, leader, until, wait_until};

use crate::support::{EXIT_FATAL, block_on, operator, start_cluster};

/// Copies the directory of a node at one instant, as the snapshot of a disk does.
fn copy_directory(cluster: &mut Cluster, id: usize) {
    cluster.kill(id);
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(cluster.data_dir(id)).arg("copy");
    assert!(copy.current_dir(cluster.path()).status().unwrap().success());
    cluster.restart(id);
}

/// Replaces the directory of a stopped node by the copy, and starts the node.
fn roll_back(cluster: &mut Cluster, id: usize) {
    fs::remove_dir_all(cluster.data_dir(id)).unwrap();
    fs::rename(cluster.path().join("copy"), cluster.data_dir(id)).unwrap();
    cluster.restart(id);
}

/// Starts three nodes, and waits until each has a log.
fn running_cluster() -> Cluster {
    let cluster = start_cluster(3, "");
    for id in 1..=3 {
        cluster.ask(id, &["SET", "old", "value"]);
    }
    cluster
}

/// Returns a cluster whose node 3 has stopped after a start from an older copy.
pub(crate) fn cluster_with_untrusted_node_3() -> Cluster {
    let mut cluster = running_cluster();
    copy_directory(&mut cluster, 3);
    cluster.ask(3, &["SET", "new", "value"]);
    cluster.kill(3);
    cluster.ask(1, &["SET", "newer", "value"]);

    roll_back(&mut cluster, 3);
    cluster.assert_exits(3, EXIT_FATAL);
    cluster
}

#[test]
fn rolled_back_node_stops_and_its_peers_report_it() {
    let mut cluster = cluster_with_untrusted_node_3();
    let log = cluster.log(3);
    assert!(log.contains("its data directory is an older copy"), "{log}");
    assert!(log.contains("kvs-admin cluster remove 3"), "{log}");

    // The node stays stopped, and repeats its report at each start.
    cluster.stop(1);
    cluster.restart(1);
    cluster.ask(1, &["GET", "new"]);
    let evidence = until("node 1 has the report", || {
        cluster.restart(3);
        cluster.assert_exits(3, EXIT_FATAL);
        let status = block_on(operator(&cluster, 1).status()).unwrap();
        status.members[2].untrusted.clone()
    });
    assert!(evidence.contains("older copy"), "{evidence}");
    let alert = r#"kvs_raft_peer_untrusted{peer="3"}"#;
    assert_eq!(cluster.metrics(1).get(alert), 1.0);
}

#[test]
fn forgotten_start_is_noticed_after_an_election() {
    let mut cluster = running_cluster();
    copy_directory(&mut cluster, 3);
    cluster.ask(3, &["SET", "new", "value"]);

    // No leader remembers what node 3 has acknowledged.
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.restart(id));
    cluster.ask(1, &["SET", "newer", "value"]);

    roll_back(&mut cluster, 3);
    cluster.assert_exits(3, EXIT_FATAL);
    assert!(cluster.log(3).contains("a request from its start number 2"));

    // The log of this directory now has requests that a new cluster must not take for its own.
    kvstore_raft::recover(&cluster.data_dir(3)).unwrap();
    cluster.run(3, cluster.command(3, ""));
    assert_eq!(cluster.ask(3, &["INCR", "counter"]), Reply::Integer(1));
}

#[test]
fn only_copy_of_lost_writes_is_kept_and_can_be_recovered() {
    let mut cluster = running_cluster();
    cluster.kill(3);
    copy_directory(&mut cluster, 2);
    cluster.ask(1, &["SET", "lost", "value"]);

    // Nodes 2 and 3 elect a leader without that write.
    let term = |cluster: &Cluster| block_on(operator(cluster, 2).status()).unwrap().term;
    cluster.stop(1);
    let forgotten_term = term(&cluster);
    cluster.kill(2);
    roll_back(&mut cluster, 2);
    cluster.restart(3);
    cluster.ask(3, &["SET", "other", "value"]);

    // The log with the later term prevails, and the nodes with the other one stop.
    while term(&cluster) <= forgotten_term {
        cluster.stop(2);
        cluster.restart(2);
        cluster.stop(3);
        cluster.restart(3);
        cluster.ask(2, &["SET", "other", "value"]);
    }

    cluster.restart(1);
    cluster.assert_exits(1, EXIT_FATAL);
    assert!(cluster.log(1).contains("may hold the only copy"));

    kvstore_raft::recover(&cluster.data_dir(1)).unwrap();
    cluster.run(1, cluster.command(1, ""));
    assert_eq!(cluster.ask(1, &["GET", "lost"]), Reply::bulk("value"));

    cluster.join(4, "1/TOKEN", "");
    assert_eq!(cluster.ask(4, &["GET", "lost"]), Reply::bulk("value"));
    cluster.wait_for_log(4, "snapshot installed");
}

#[test]
fn status_shows_that_all_nodes_agree() {
    let cluster = running_cluster();
    let leads = leader(cluster.port(1));
    let last = block_on(operator(&cluster, leads).status()).unwrap().last;

    for id in 1..=3 {
        wait_until("the node has compared its hash", || {
            block_on(operator(&cluster, id).status()).unwrap().agreed >= last
        });
    }
}
