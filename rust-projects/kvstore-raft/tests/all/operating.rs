//! Operators' tasks: adding, promoting, removing and stopping nodes, transferring leadership, and
//! the errors for nodes and operators without access.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kvstore_raft::messages::StatusReply;
use kvstore_raft::messages::command_request::AdminCommand;
use kvstore_raft::{AdminError, Credentials, Operator, Token};
use resp::Reply;
use test_support::{Cluster, connect, size, until, wait_until};

use crate::cluster::{Hints, assert_repaired, damage_value};
use crate::support::{
    EXIT_FATAL, EXIT_MISUSE, EXIT_NO_MEMBER, block_on, kvs_node, operator, prepare_cluster,
    start_cluster, token,
};

/// Returns the number of keys that [`fill`] writes.
fn key_count() -> usize {
    size(20, 200)
}

fn status(cluster: &Cluster, id: usize) -> Option<StatusReply> {
    block_on(operator(cluster, id).status()).ok()
}

/// Sends an operator's command to a node. Repeats the command until it is carried out, or until it
/// is refused with a permanent error.
fn execute(cluster: &Cluster, id: usize, command: &AdminCommand) -> Result<(), AdminError> {
    until(
        &format!("{command:?} is carried out or refused"),
        || match block_on(operator(cluster, id).execute(command.clone())) {
            Err(AdminError::NotNow(_) | AdminError::Unreachable { .. }) => None,
            result => Some(result.map(drop)),
        },
    )
}

/// Starts a new node, and gives it a vote when its log has caught up.
fn add_voter(cluster: &mut Cluster, id: usize) {
    cluster.join(id, "1/TOKEN", "");
    let is_temporary = |reason: &str| reason.contains("behind") || reason.contains("not a member");
    wait_until("the new node has caught up", || {
        match execute(cluster, 1, &AdminCommand::Promote(id as u64)) {
            Ok(()) => true,
            Err(AdminError::Refused(reason)) if is_temporary(&reason) => false,
            Err(error) => panic!("{error}"),
        }
    });
}

fn fill(cluster: &Cluster, id: usize) {
    for key in 0..key_count() {
        let key = format!("key-{key}");
        assert_eq!(cluster.ask(id, &["SET", &key, "value"]), Reply::OK);
    }
}

fn assert_all_there(cluster: &Cluster, id: usize) {
    let keys = Vec::from_iter((0..key_count()).map(|key| format!("key-{key}")));
    let mut request = vec!["MGET"];
    request.extend(keys.iter().map(String::as_str));
    let values = vec![Reply::bulk("value"); keys.len()];
    assert_eq!(cluster.ask(id, &request), Reply::Array(values));
}

#[test]
#[ignore = "slow"]
fn dead_node_is_replaced_without_losing_writes() {
    let mut cluster = start_cluster(3, "");
    fill(&cluster, 1);

    add_voter(&mut cluster, 4);
    let dead = (1..=3).find(|&id| id != cluster.leader()).unwrap();
    cluster.kill(dead);
    execute(&cluster, 4, &AdminCommand::Remove(dead as u64)).unwrap();
    assert_all_there(&cluster, 4);

    // The removed node learns that it is not a member, although the others no longer send it
    // messages.
    cluster.start(dead, "");
    cluster.assert_exits(dead, EXIT_NO_MEMBER);

    let voters = until("all members vote", || {
        let status = status(&cluster, 4)?;
        let votes = status.members.iter().all(|member| member.votes);
        votes.then_some(status.members.len())
    });
    assert_eq!(voters, 3);
    execute(&cluster, 4, &AdminCommand::Transfer(4)).unwrap();
    let status = until("node 4 leads", || {
        status(&cluster, 4).filter(|status| status.leader == 4)
    });
    assert_eq!(status.role, "leader");
    let client_addr = cluster.addr(4);
    let own = status.members.iter().find(|member| member.node == 4);
    assert_eq!(own.unwrap().client_addr, client_addr);
    assert_eq!(cluster.ask(4, &["SET", "after", "it"]), Reply::OK);

    // A leader that is removed stops, and another node becomes the leader.
    let other = (1..=3).find(|&id| id != dead).unwrap();
    execute(&cluster, other, &AdminCommand::Remove(4)).unwrap();
    cluster.assert_exits(4, EXIT_NO_MEMBER);
    assert_eq!(cluster.ask(other, &["GET", "after"]), Reply::bulk("it"));
    assert_all_there(&cluster, other);
}

#[test]
fn learner_that_was_removed_while_it_was_stopped_exits() {
    let mut cluster = start_cluster(1, "");
    token(&cluster);
    cluster.join(2, "1/TOKEN", "");
    assert_eq!(cluster.ask(2, &["SET", "key", "value"]), Reply::OK);
    cluster.stop(2);
    execute(&cluster, 1, &AdminCommand::Remove(2)).unwrap();
    cluster.restart(2);
    cluster.assert_exits(2, EXIT_NO_MEMBER);
}

#[test]
fn node_warns_if_another_node_has_the_address_of_a_peer() {
    let cluster = start_cluster(1, "");
    let add = kvstore_raft::messages::Add {
        node: 2,
        peer_addr: cluster.peer_addr(1),
        format: kvstore_raft::MESSAGE_FORMAT.into(),
        ..Default::default()
    };
    execute(&cluster, 1, &AdminCommand::Add(add)).unwrap();
    cluster.wait_for_log(1, "reached node 1, but was meant for node 2");
}

#[test]
fn only_member_of_a_cluster_warns_about_the_peer_option() {
    let mut cluster = start_cluster(1, "");
    assert_eq!(cluster.ask(1, &["SET", "key", "value"]), Reply::OK);
    cluster.stop(1);
    cluster.start(1, &format!("--peer=2={}", cluster.peer_addr(2)));
    cluster.wait_for_log(1, "--peer does not add members");
}

#[test]
fn node_follows_a_leader_that_joined_while_it_was_stopped() {
    let mut cluster = start_cluster(3, "");
    fill(&cluster, 3);
    cluster.kill(3);
    add_voter(&mut cluster, 4);
    execute(&cluster, 4, &AdminCommand::Remove(2)).unwrap();
    execute(&cluster, 4, &AdminCommand::Transfer(4)).unwrap();
    assert_eq!(cluster.ask(4, &["SET", "after", "it"]), Reply::OK);
    cluster.kill(1);
    // Nodes 3 and 4 are a majority, but the log of node 3 does not mention node 4.
    cluster.start(3, "");
    assert_eq!(cluster.ask(3, &["GET", "after"]), Reply::bulk("it"));
}

#[test]
fn stopped_leader_transfers_leadership_and_can_restart() {
    let mut cluster = start_cluster(3, "");
    fill(&cluster, 1);
    let first = cluster.leader();
    let term = status(&cluster, first).unwrap().term;
    let other = first % 3 + 1;
    cluster.stop(first);
    let after = until("another node leads", || {
        let status = status(&cluster, other)?;
        (status.leader != 0 && status.leader != first as u64).then_some(status.term)
    });
    assert_eq!(after, term + 1, "expected exactly one election");
    cluster.run(first, cluster.command(first, ""));
    assert_all_there(&cluster, first);
}

/// Increments `key` until the node closes the connection. Returns the last acknowledged number.
fn count_until_closed(port: u16, key: &str) -> i64 {
    let mut client = connect(port);
    let mut acknowledged = 0;
    while let Ok(reply) = client.call(&[b"INCR", key.as_bytes()]) {
        acknowledged += 1;
        assert_eq!(reply, Reply::Integer(acknowledged));
    }
    acknowledged
}

#[test]
fn stopping_node_answers_what_it_executes_and_sends_no_error() {
    const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut cluster = start_cluster(3, "");
    let leader = cluster.leader();
    let follower = leader % 3 + 1;

    // Half of the clients stay on the follower while the leader restarts.
    let mut ports = [leader, follower]
        .map(|id| cluster.port(id))
        .into_iter()
        .cycle();
    let writers = KEYS.map(|key| {
        let port = ports.next().unwrap();
        test_support::ask(port, &["DEL", key]);
        let writer = std::thread::spawn(move || count_until_closed(port, key));
        wait_until("the client writes", || {
            cluster.ask(leader, &["GET", key]) != Reply::Null
        });
        writer
    });
    for id in [leader, follower] {
        cluster.stop(id);
        cluster.restart(id);
        cluster.ask(id, &["SET", "has", "started"]);
    }

    for (key, writer) in KEYS.into_iter().zip(writers) {
        let acknowledged = writer.join().unwrap().to_string();
        assert_eq!(
            cluster.ask(leader, &["GET", key]),
            Reply::bulk(acknowledged)
        );
    }
}

#[test]
fn peers_reconnect_to_a_node_with_a_new_address() {
    let mut cluster = start_cluster(3, "");
    fill(&cluster, 1);
    until("all nodes are in the registry", || {
        let status = status(&cluster, 1)?;
        let mut members = status.members.iter();
        members
            .all(|member| !member.peer_addr.is_empty())
            .then_some(())
    });

    (1..=3).for_each(|id| cluster.stop(id));
    for (id, slot) in [(1, 1), (2, 4), (3, 3)] {
        let addrs = [cluster.addr(slot), cluster.peer_addr(slot)];
        cluster.run(id, cluster.command_on(id, addrs, ""));
    }
    assert_all_there(&cluster, 4);
    assert_eq!(cluster.ask(4, &["SET", "from", "there"]), Reply::OK);
    assert_eq!(cluster.ask(1, &["GET", "from"]), Reply::bulk("there"));
    let moved = cluster.peer_addr(4);
    until("the other nodes know the new address", || {
        let status = status(&cluster, 1)?;
        let member = status.members.into_iter().find(|member| member.node == 2)?;
        (member.peer_addr == moved).then_some(())
    });
}

#[test]
fn initial_member_that_lost_its_data_directory_is_refused() {
    let mut cluster = start_cluster(3, "");
    fill(&cluster, 1);
    cluster.kill(2);
    fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.start(2, "");
    cluster.assert_exits(2, EXIT_NO_MEMBER);
    // A node with a log but without the file `NODE` is refused too.
    fs::create_dir_all(cluster.data_dir(2).join("log")).unwrap();
    fs::remove_file(cluster.data_dir(2).join("NODE")).unwrap();
    cluster.start(2, "");
    cluster.assert_exits(2, EXIT_FATAL);
    fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    // A node that lost its directory cannot join either, because its number belongs to the lost
    // data.
    cluster.join(2, "1/TOKEN", "");
    cluster.assert_exits(2, EXIT_NO_MEMBER);
    assert_all_there(&cluster, 3);
}

#[test]
fn node_with_a_damaged_log_exits_with_code_3() {
    let mut cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "long", &"x".repeat(2000)]);
    fill(&cluster, 1);
    cluster.stop(1);
    let log = fs::read_dir(cluster.data_dir(1).join("log")).unwrap();
    let segment = log.map(|entry| entry.unwrap().path());
    let segment = segment
        .filter(|path| path.extension().is_some_and(|kind| kind == "segment"))
        .min()
        .unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    bytes[1000] ^= 1;
    fs::write(&segment, bytes).unwrap();
    cluster.start(1, "");
    cluster.assert_exits(1, EXIT_FATAL);
}

#[test]
fn joining_nodes_and_admin_commands_need_the_cluster_token() {
    let mut cluster = start_cluster(3, "");
    token(&cluster);
    let wrong = cluster.write_file("wrong", "not-the-token\n");
    let wrong_token = Token::read(&wrong).unwrap();
    cluster.join(4, "wrong", "");
    cluster.assert_exits(4, EXIT_NO_MEMBER);
    fs::set_permissions(&wrong, fs::Permissions::from_mode(0o644)).unwrap();
    cluster.join(4, "wrong", "");
    cluster.assert_exits(4, EXIT_MISUSE);
    assert!(!cluster.data_dir(4).exists(), "a failed join left files");
    cluster.wait_for_log(1, "the token is wrong or missing");

    for admin_command in [AdminCommand::Remove(3), AdminCommand::Transfer(0)] {
        let token = Some(wrong_token.clone());
        let mut intruder = Operator::new(cluster.peer_addr(1), token, Credentials::default());
        let refused = block_on(intruder.execute(admin_command));
        assert!(matches!(refused, Err(AdminError::Token(_))), "{refused:?}");
    }
    assert_eq!(cluster.ask(3, &["SET", "still", "three"]), Reply::OK);
}

#[test]
fn only_one_of_two_simultaneous_nodes_gets_a_number() {
    let cluster = start_cluster(3, "");
    cluster.ask(1, &["SET", "key", "value"]);
    let mut accepted = 0;
    for node in 4..10 {
        let join = async |incarnation: u8| {
            let add = kvstore_raft::messages::Add {
                node,
                peer_addr: cluster.peer_addr(4),
                format: kvstore_raft::MESSAGE_FORMAT.into(),
                incarnation: vec![incarnation; 16].into(),
                ..Default::default()
            };
            operator(&cluster, 1).execute(AdminCommand::Add(add)).await
        };
        let (first, second) = block_on(async { tokio::join!(join(1), join(2)) });
        assert!(first.is_err() || second.is_err(), "node {node}");
        accepted += usize::from(first.is_ok() || second.is_ok());
    }
    assert!(accepted > 0);
}

#[test]
fn first_node_of_a_grown_cluster_repairs_its_state() {
    let mut cluster = prepare_cluster(3, 1);
    cluster.start(1, "");
    assert_eq!(cluster.ask(1, &["SET", "photo", "precious"]), Reply::OK);
    add_voter(&mut cluster, 2);
    add_voter(&mut cluster, 3);

    cluster.stop(1);
    damage_value(&cluster, 1, Hints::Remove);
    assert_repaired(&mut cluster, 1);
}

#[test]
fn new_cluster_does_not_start_beside_the_data_of_redis() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("dump.rdb"), "REDIS").unwrap();

    let arguments = "run --id=1 --data-dir=. --port=0 --peer-addr=127.0.0.1:0";
    let output = kvs_node(dir.path(), arguments).output().unwrap();
    test_support::assert_failure(&output, EXIT_MISUSE, "copy --from ./dump.rdb --to redis://");
}
