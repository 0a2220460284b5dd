//! Tests `kvs-admin cluster` on processes of `kvs-node`.

use std::os::unix::fs::MetadataExt;
use std::process::{Command, Output};

use resp::Reply;
use serde_json::Value;
use test_support::certificates::Authority;
use test_support::{
    Cluster, assert_failure, call, connect, sibling_program, stderr, stdout, until,
};

use crate::support::assert_code;

const ADMIN: &str = env!("CARGO_BIN_EXE_kvs-admin");

/// Starts a cluster, and waits for its leader.
fn start_cluster(nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(sibling_program(ADMIN, "kvs-node"), nodes + 1, nodes);
    cluster.start_all("--segment-mib=1");
    for id in 1..=nodes {
        cluster.ask(id, &["DBSIZE"]);
    }
    cluster
}

/// Runs a `kvs-admin cluster` command with the address and the token of node `id`.
fn admin(cluster: &Cluster, id: usize, arguments: &str) -> Output {
    let target = format!("--addr {} --token-file {id}/TOKEN", cluster.peer_addr(id));
    run(cluster, &format!("cluster {arguments} {target}"))
}

fn status(cluster: &Cluster, id: usize) -> Value {
    until("a leader is known", || {
        let output = admin(cluster, id, "status --json");
        let status = serde_json::from_slice::<Value>(&output.stdout).ok()?;
        status["leader"].is_u64().then_some(status)
    })
}

/// Runs `kvs-admin` in the directory of a cluster.
fn run(cluster: &Cluster, arguments: &str) -> Output {
    let mut command = Command::new(ADMIN);
    command.args(arguments.split_whitespace());
    command.current_dir(cluster.path()).output().unwrap()
}

#[test]
fn admin_commands_reach_the_leader_through_any_node() {
    let mut cluster = start_cluster(3);
    assert_eq!(cluster.ask(1, &["SET", "a", "1"]), Reply::OK);
    let before = status(&cluster, 1);
    assert_eq!(before["members"].as_array().unwrap().len(), 3);
    assert_eq!(before["last_term"], before["term"]);
    let leader = before["leader"].as_u64().unwrap() as usize;
    let other = leader % 3 + 1;

    let output = admin(&cluster, other, &format!("transfer --to {other}"));
    assert_code(&output, 0);
    assert_eq!(status(&cluster, leader)["leader"], other);
    let table = stdout(&admin(&cluster, leader, "status"));
    assert!(table.contains(&format!("node {other} leads")), "{table}");

    let output = admin(&cluster, leader, "promote 9");
    assert_failure(&output, 1, "node 9 is not a member");
    let addr = cluster.peer_addr(1);
    let output = run(&cluster, &format!("cluster status --addr {addr}"));
    assert_failure(&output, 1, "--token-file");
    (1..=3).for_each(|id| cluster.stop(id));
    let output = admin(&cluster, 1, "status");
    assert_failure(&output, 1, "cannot connect to");
}

#[test]
fn a_node_can_be_added_and_removed_before_it_ever_runs() {
    let cluster = start_cluster(1);
    let addr = cluster.peer_addr(2);
    assert_code(&admin(&cluster, 1, &format!("add 2 --peer-addr {addr}")), 0);
    let member = &status(&cluster, 1)["members"][1];
    assert_eq!(
        (&member["node"], &member["votes"]),
        (&2.into(), &false.into())
    );
    assert_eq!(member["reachable"], false);

    let output = admin(&cluster, 1, "promote 2");
    assert_failure(&output, 1, "behind");
    assert_code(&admin(&cluster, 1, "remove 2"), 0);
    let output = admin(&cluster, 1, &format!("add 2 --peer-addr {addr}"));
    assert_failure(&output, 1, "never used");
}

#[test]
fn member_is_unreachable_if_another_node_has_its_address() {
    let cluster = start_cluster(1);
    let addr = cluster.peer_addr(1);
    assert_code(&admin(&cluster, 1, &format!("add 2 --peer-addr {addr}")), 0);
    assert_eq!(status(&cluster, 1)["members"][1]["reachable"], false);
}

#[test]
fn token_file_of_another_cluster_changes_nothing() {
    let own = start_cluster(1);
    let other = start_cluster(1);
    std::fs::copy(own.token_file(1), other.token_file(1)).unwrap();

    let add = "cluster add 2 --peer-addr 127.0.0.1:1 --token-file 1/TOKEN";
    let refused = run(&other, &format!("{add} --addr {}", own.peer_addr(1)));
    assert_failure(&refused, 1, "another cluster");
    assert_eq!(status(&own, 1)["members"].as_array().unwrap().len(), 1);
}

#[test]
fn a_backup_is_restored_as_a_new_cluster_with_all_its_data() {
    let mut cluster = start_cluster(3);
    assert_eq!(cluster.ask(2, &["SET", "kept", "yes"]), Reply::OK);

    let file = cluster.path().join("monday");
    // Hold the lock that a backup in progress would hold.
    let running = std::fs::File::create(file.with_extension("partial")).unwrap();
    running.lock().unwrap();
    let output = admin(&cluster, 3, "backup monday");
    assert!(stderr(&output).contains("another command"), "{output:?}");
    running.unlock().unwrap();

    assert_code(&admin(&cluster, 3, "backup monday"), 0);
    let output = admin(&cluster, 3, "backup monday");
    assert_failure(&output, 1, "exists");

    assert_eq!(cluster.ask(2, &["SET", "kept", "no"]), Reply::OK);
    let before = status(&cluster, 1)["cluster"].clone();
    (1..=3).for_each(|id| cluster.stop(id));

    let new = cluster.path().join("new");
    // The target looks like the root of a new file system.
    std::fs::create_dir_all(cluster.path().join("new/lost+found")).unwrap();
    let restore = "cluster restore monday --id 1 --data-dir new";
    assert_code(&run(&cluster, restore), 0);
    assert_code(&run(&cluster, restore), 1);
    std::fs::remove_dir_all(cluster.data_dir(1)).unwrap();
    std::fs::rename(&new, cluster.data_dir(1)).unwrap();

    cluster.run(1, cluster.command(1, ""));
    assert_eq!(cluster.ask(1, &["GET", "kept"]), Reply::bulk("yes"));
    assert_eq!(cluster.ask(1, &["SET", "new", "too"]), Reply::OK);
    cluster.stop(1);
    cluster.restart(1);
    assert_eq!(cluster.ask(1, &["GET", "new"]), Reply::bulk("too"));
    let after = status(&cluster, 1);
    assert_ne!(after["cluster"], before);
    assert_eq!(after["members"].as_array().unwrap().len(), 1);
}

#[test]
fn backup_of_the_only_survivor_is_restored_with_the_old_options() {
    let mut cluster = start_cluster(3);
    assert_eq!(cluster.ask(2, &["SET", "kept", "yes"]), Reply::OK);
    assert_eq!(cluster.ask(1, &["GET", "kept"]), Reply::bulk("yes"));
    cluster.kill(2);
    cluster.kill(3);

    assert_failure(&admin(&cluster, 1, "backup last"), 1, "--stale");
    let output = admin(&cluster, 1, "backup last --stale");
    assert_code(&output, 0);
    assert!(stdout(&output).contains("lacks any acknowledged writes"));

    cluster.stop(1);
    std::fs::rename(cluster.token_file(1), cluster.path().join("old-token")).unwrap();
    std::fs::remove_dir_all(cluster.data_dir(1)).unwrap();
    let restore = "cluster restore last --id 1 --data-dir 1";
    assert_code(&run(&cluster, restore), 0);

    cluster.run(1, cluster.command(1, "--token-file=old-token"));
    assert_eq!(cluster.ask(1, &["GET", "kept"]), Reply::bulk("yes"));
}

#[test]
fn a_truncated_or_damaged_backup_is_not_restored() {
    let mut cluster = start_cluster(1);
    assert_eq!(cluster.ask(1, &["SET", "kept", "yes"]), Reply::OK);
    let file = cluster.path().join("monday");
    assert_code(&admin(&cluster, 1, "backup monday"), 0);
    cluster.stop(1);
    assert_code(&run(&cluster, "verify monday"), 0);
    assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o077, 0);

    let whole = std::fs::read(&file).unwrap();
    let header_len = whole.iter().position(|&byte| byte == b'\n').unwrap();
    let new = cluster.path().join("new");
    let restore = "cluster restore monday --id 1 --data-dir new";
    let cuts = [
        0,
        header_len,
        header_len + 1,
        header_len + 20,
        whole.len() - 1,
    ];
    let cut = cuts.map(|cut| whole[..cut].to_vec());
    let flips = [
        header_len + 2,
        header_len + 20,
        whole.len() - 40,
        whole.len() - 1,
    ];
    let flipped = flips.map(|at| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        bytes
    });

    for bytes in cut.into_iter().chain(flipped) {
        std::fs::write(&file, bytes).unwrap();
        assert_code(&run(&cluster, "verify monday"), 1);
        let output = run(&cluster, restore);
        assert_failure(&output, 1, "not a backup");
        assert!(!new.exists());
    }

    // The failed attempts leave no files that prevent a new restore.
    std::fs::write(&file, whole).unwrap();
    assert_code(&run(&cluster, restore), 0);
}

#[test]
fn unsafe_recover_command_creates_a_cluster_from_one_node() {
    let mut cluster = start_cluster(3);
    assert_code(&admin(&cluster, 1, "attest --prefix k"), 0);
    assert_eq!(cluster.ask(1, &["SET", "kept", "yes"]), Reply::OK);
    // After this read, node 2 has the entry in its log.
    assert_eq!(cluster.ask(2, &["GET", "kept"]), Reply::bulk("yes"));
    let before = status(&cluster, 1)["cluster"].clone();

    let recover = "cluster unsafe-recover --data-dir 2";
    let confirmed = format!("{recover} --acknowledged-writes-may-be-lost --json");
    let output = run(&cluster, &confirmed);
    assert_failure(&output, 1, "in use");

    (1..=3).for_each(|id| cluster.stop(id));
    assert_code(&run(&cluster, recover), 2);
    let output = run(&cluster, &confirmed);
    assert_code(&output, 0);
    let forced: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(forced["members_before"], serde_json::json!([1, 2, 3]));

    cluster.run(2, cluster.command(2, ""));
    assert_eq!(cluster.ask(2, &["GET", "kept"]), Reply::bulk("yes"));
    assert_eq!(cluster.ask(2, &["SET", "alone", "yes"]), Reply::OK);

    // The state of attestation contains the id of the lost cluster.
    let claim = call(&mut connect(cluster.port(2)), &["ATTEST", "GET", "kept"]);
    assert!(
        format!("{claim:?}").contains("attestation is off"),
        "{claim:?}"
    );

    let after = status(&cluster, 2);
    assert_ne!(after["cluster"], before);
    assert_eq!(after["members"].as_array().unwrap().len(), 1);
}

#[test]
fn a_node_with_tls_accepts_only_certificates_of_its_ca() {
    let mut cluster = start_cluster(1);
    let authority = Authority::new("this cluster");
    let node = authority.issue(cluster.path(), "node").options();
    cluster.run(1, cluster.command(1, &node));
    cluster.ask(1, &["DBSIZE"]);

    let operator = authority.issue(cluster.path(), "operator").options();
    let known = admin(&cluster, 1, &format!("status {operator}"));
    assert_code(&known, 0);
    assert!(stdout(&known).contains("cluster keyproof"), "{known:?}");

    let foreign = Authority::new("another")
        .issue(cluster.path(), "foreign")
        .options();
    let without_ca = operator.replace("--tls-ca=operator.ca", "");
    for (options, code, message) in [
        ("", 1, "--tls-cert"),
        (&foreign, 1, "the certificate of the other side is invalid"),
        (&without_ca, 2, "must be used together"),
    ] {
        let output = admin(&cluster, 1, &format!("status {options}"));
        assert_failure(&output, code, message);
    }
}

#[test]
fn cluster_token_is_not_sent_unencrypted_to_another_machine() {
    let output = crate::support::run(&["cluster", "status", "--addr", "192.0.2.1:2379"]);
    assert_failure(&output, 1, "--tls-cert");
}

#[test]
fn copy_to_tikv_needs_no_round_trip_for_each_key() {
    let mut cluster = Cluster::new(sibling_program(ADMIN, "kvs-node"), 1, 1);
    cluster.start_all("--imitate-tikv");
    let fill = "for job = 1, 1000 do
        redis.call('HSET', job, 'name', 'mail')
        redis.call('ZADD', 'delayed', job, job)
        redis.call('XADD', 'events', '*', 'added', job)
    end";
    cluster.ask(1, &["EVAL", fill, "0"]);

    let from = format!("redis://{}", cluster.addr(1));
    let to = format!("tikv://{}/shop", cluster.peer_addr(1));
    let output = crate::copy::copy(&from, &to).output().unwrap();
    assert_eq!(crate::copy::report(&output)["keys"], 1002);

    let metrics = cluster.metrics(1);
    for kind in ["batch_get", "scan"] {
        let requests = metrics.tikv_requests(kind, "answered");
        assert!(requests < 200.0, "{requests} of {kind}");
    }
}
