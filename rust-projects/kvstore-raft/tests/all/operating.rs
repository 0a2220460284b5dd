//! Operators' tasks: adding, promoting, removing and stopping nodes, transferring leadership, and
//! the errors for nodes and operators without access.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kvstore_raft::messages::StatusReply;
use kvstore_raft::messages::command_request::AdminCommand;
use kvstore_raft::{AdminError, Credentials, Operator, Token};
use resp::Reply;
use test_support::{Place, Process, leader, private_file, until};

use crate::support::place;

/// The exit code of a node whose disk or data failed.
const FATAL: i32 = 3;
/// The exit code of a node that is not a member of the cluster.
const NO_MEMBER: i32 = 4;
const KEYS: usize = 200;

struct Admin {
    runtime: tokio::runtime::Runtime,
    token: Token,
}

impl Admin {
    /// Reads the cluster's token from the directory of node 1, after waiting for the file.
    fn new(place: &Place) -> Self {
        let token = until("node 1 has stored the token", || {
            Token::read(&place.token_file(1)).ok()
        });
        Self {
            runtime: tokio::runtime::Runtime::new().unwrap(),
            token,
        }
    }

    fn operator(&self, addr: String) -> Operator {
        Operator::new(addr, Some(self.token.clone()), Credentials::default())
    }

    fn status(&self, place: &Place, id: usize) -> Option<StatusReply> {
        let operator = self.operator(place.peer_addr(id));
        self.runtime.block_on(operator.status()).ok()
    }

    /// Sends an operator's command to a node. Repeats the command until it is carried out, or until
    /// it is refused with a permanent error.
    fn execute(
        &self,
        place: &Place,
        id: usize,
        admin_command: &AdminCommand,
    ) -> Result<(), AdminError> {
        until(
            &format!("{admin_command:?} is carried out or refused"),
            || {
                let mut operator = self.operator(place.peer_addr(id));
                match self
                    .runtime
                    .block_on(operator.execute(admin_command.clone()))
                {
                    Ok(_) => Some(Ok(())),
                    Err(AdminError::NotNow(_) | AdminError::Unreachable { .. }) => None,
                    Err(error) => Some(Err(error)),
                }
            },
        )
    }

    /// Gives a vote to a new node, after waiting until its log has caught up.
    fn promote(&self, place: &Place, by: usize, id: u64) {
        until("the new node has caught up", || {
            match self.execute(place, by, &AdminCommand::Promote(id)) {
                Ok(()) => Some(()),
                Err(AdminError::Refused(why))
                    if why.contains("behind") || why.contains("not a member") =>
                {
                    None
                }
                Err(error) => panic!("{error}"),
            }
        });
    }
}

fn founders(place: &Place) -> Vec<Option<Process>> {
    (1..=3).map(|id| Some(place.start(id))).collect()
}

fn fill(place: &Place, id: usize) {
    for key in 0..KEYS {
        let key = format!("key-{key}");
        assert_eq!(place.ask(id, &["SET", &key, "value"]), Reply::OK);
    }
}

fn assert_all_there(place: &Place, id: usize) {
    for key in 0..KEYS {
        let key = format!("key-{key}");
        assert_eq!(place.ask(id, &["GET", &key]), Reply::bulk("value"));
    }
}

#[test]
fn dead_node_is_replaced_without_losing_writes() {
    let place = place(4, 3);
    let mut nodes = founders(&place);
    let admin = Admin::new(&place);
    fill(&place, 1);

    nodes.push(Some(place.join(4, 1, &place.token_file(1), &[])));
    admin.promote(&place, 1, 4);
    let dead = (1..=3).find(|&id| id != leader(place.port(1))).unwrap();
    nodes[dead - 1].take().unwrap().kill();
    admin
        .execute(&place, 4, &AdminCommand::Remove(dead as u64))
        .unwrap();
    assert_all_there(&place, 4);

    // The removed node learns that it is not a member, although the others no longer send it
    // messages.
    let mut removed = place.start(dead);
    assert_eq!(removed.wait().unwrap().code(), Some(NO_MEMBER));

    let voters = until("all members vote", || {
        let status = admin.status(&place, 4)?;
        let votes = status.members.iter().all(|member| member.votes);
        votes.then_some(status.members.len())
    });
    assert_eq!(voters, 3);
    admin
        .execute(&place, 4, &AdminCommand::Transfer(4))
        .unwrap();
    let status = until("node 4 leads", || {
        admin.status(&place, 4).filter(|status| status.leader == 4)
    });
    assert_eq!(status.role, "leader");
    let client_addr = format!("127.0.0.1:{}", place.port(4));
    let own = status.members.iter().find(|member| member.node == 4);
    assert_eq!(own.unwrap().client_addr, client_addr);
    assert_eq!(place.ask(4, &["SET", "after", "it"]), Reply::OK);

    // A leader that is removed stops, and another node becomes the leader.
    let other = (1..=3).find(|&id| id != dead).unwrap();
    admin
        .execute(&place, other, &AdminCommand::Remove(4))
        .unwrap();
    assert_eq!(
        nodes[3].as_mut().unwrap().wait().unwrap().code(),
        Some(NO_MEMBER)
    );
    assert_eq!(place.ask(other, &["GET", "after"]), Reply::bulk("it"));
    assert_all_there(&place, other);
}

#[test]
fn learner_that_was_removed_while_it_was_stopped_exits() {
    let place = place(2, 1);
    let _first = place.start(1);
    let admin = Admin::new(&place);
    let mut learner = place.join(2, 1, &place.token_file(1), &[]);
    assert_eq!(place.ask(2, &["SET", "key", "value"]), Reply::OK);
    learner.terminate().unwrap();
    admin.execute(&place, 1, &AdminCommand::Remove(2)).unwrap();
    learner.restart().unwrap();
    assert_eq!(learner.wait().unwrap().code(), Some(NO_MEMBER));
}

#[test]
fn node_warns_if_another_node_has_the_address_of_a_peer() {
    let place = place(1, 1);
    let _node = place.start(1);
    let add = kvstore_raft::messages::Add {
        node: 2,
        peer_addr: place.peer_addr(1),
        format: kvstore_raft::FORMAT.into(),
        ..Default::default()
    };
    let admin = Admin::new(&place);
    admin.execute(&place, 1, &AdminCommand::Add(add)).unwrap();
    place.logs(1, "reached node 1, but was meant for node 2");
}

#[test]
fn only_member_of_a_cluster_warns_about_the_peer_option() {
    let place = place(2, 1);
    let mut node = place.start(1);
    assert_eq!(place.ask(1, &["SET", "key", "value"]), Reply::OK);
    node.terminate().unwrap();
    let _node = place.start_with(1, &[format!("--peer=2={}", place.peer_addr(2))]);
    place.logs(1, "--peer does not add members");
}

#[test]
fn node_follows_a_leader_that_joined_while_it_was_stopped() {
    let place = place(4, 3);
    let mut nodes = founders(&place);
    let admin = Admin::new(&place);
    fill(&place, 3);
    nodes[2].take().unwrap().kill();
    nodes.push(Some(place.join(4, 1, &place.token_file(1), &[])));
    admin.promote(&place, 1, 4);
    admin.execute(&place, 4, &AdminCommand::Remove(2)).unwrap();
    admin
        .execute(&place, 4, &AdminCommand::Transfer(4))
        .unwrap();
    assert_eq!(place.ask(4, &["SET", "after", "it"]), Reply::OK);
    nodes[0].take().unwrap().kill();
    // Nodes 3 and 4 are a majority, but the log of node 3 does not mention node 4.
    let _again = place.start(3);
    assert_eq!(place.ask(3, &["GET", "after"]), Reply::bulk("it"));
}

#[test]
fn stopped_leader_transfers_leadership_and_can_restart() {
    let place = place(3, 3);
    let mut nodes = founders(&place);
    let admin = Admin::new(&place);
    fill(&place, 1);
    let first = leader(place.port(1));
    let term = admin.status(&place, first).unwrap().term;
    let other = first % 3 + 1;
    let mut stopped = nodes[first - 1].take().unwrap();
    assert_eq!(stopped.terminate().unwrap().code(), Some(0));
    let after = until("another node leads", || {
        let status = admin.status(&place, other)?;
        (status.leader != 0 && status.leader != first as u64).then_some(status.term)
    });
    assert_eq!(after, term + 1, "expected exactly one election");
    let _again = place.start_with(first, &[]);
    assert_all_there(&place, first);
}

#[test]
fn peers_reconnect_to_a_node_with_a_new_address() {
    let place = place(4, 3);
    let mut nodes = founders(&place);
    let admin = Admin::new(&place);
    fill(&place, 1);
    until("all nodes are in the registry", || {
        let status = admin.status(&place, 1)?;
        let mut members = status.members.iter();
        members
            .all(|member| !member.peer_addr.is_empty())
            .then_some(())
    });
    for node in &mut nodes {
        let mut node = node.take().unwrap();
        assert_eq!(node.terminate().unwrap().code(), Some(0));
    }
    let _nodes = [(1, 1), (2, 4), (3, 3)].map(|(id, at)| place.start_at(id, at));
    assert_all_there(&place, 4);
    assert_eq!(place.ask(4, &["SET", "from", "there"]), Reply::OK);
    assert_eq!(place.ask(1, &["GET", "from"]), Reply::bulk("there"));
    let moved = place.peer_addr(4);
    until("the other nodes know the new address", || {
        let status = admin.status(&place, 1)?;
        let member = status.members.into_iter().find(|member| member.node == 2)?;
        (member.peer_addr == moved).then_some(())
    });
}

#[test]
fn initial_member_that_lost_its_data_directory_is_refused() {
    let place = place(3, 3);
    let mut nodes = founders(&place);
    fill(&place, 1);
    nodes[1].take().unwrap().kill();
    fs::remove_dir_all(place.data_dir(2)).unwrap();
    let mut wiped = place.start(2);
    assert_eq!(wiped.wait().unwrap().code(), Some(NO_MEMBER));
    // A node with a log but without the file `NODE` is refused too.
    fs::create_dir_all(place.data_dir(2).join("log")).unwrap();
    fs::remove_file(place.data_dir(2).join("NODE")).unwrap();
    let mut nobody = place.start(2);
    assert_eq!(nobody.wait().unwrap().code(), Some(FATAL));
    fs::remove_dir_all(place.data_dir(2)).unwrap();
    // A node that lost its directory cannot join either, because its number belongs to the lost
    // data.
    let mut wiped = place.join(2, 1, &place.token_file(1), &[]);
    assert_eq!(wiped.wait().unwrap().code(), Some(NO_MEMBER));
    assert_all_there(&place, 3);
}

#[test]
fn node_with_a_damaged_log_exits_with_code_3() {
    let place = place(1, 1);
    let mut node = place.start(1);
    fill(&place, 1);
    assert_eq!(node.terminate().unwrap().code(), Some(0));
    let log = fs::read_dir(place.data_dir(1).join("log")).unwrap();
    let segment = log.map(|entry| entry.unwrap().path());
    let segment = segment
        .filter(|path| path.extension().is_some_and(|kind| kind == "segment"))
        .min()
        .unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    bytes[1000] ^= 1;
    fs::write(&segment, bytes).unwrap();
    let mut damaged = place.start(1);
    assert_eq!(damaged.wait().unwrap().code(), Some(FATAL));
}

#[test]
fn joining_nodes_and_admin_commands_need_the_cluster_token() {
    let place = place(4, 3);
    let _nodes = founders(&place);
    let mut admin = Admin::new(&place);
    let wrong = place.path().join("wrong");
    private_file(&wrong, "not-the-token\n");
    let mut joining = place.join(4, 1, &wrong, &[]);
    assert_eq!(joining.wait().unwrap().code(), Some(NO_MEMBER));
    fs::set_permissions(&wrong, fs::Permissions::from_mode(0o644)).unwrap();
    let mut careless = place.join(4, 1, &wrong, &[]);
    assert_eq!(careless.wait().unwrap().code(), Some(2));
    assert!(!place.data_dir(4).exists(), "a failed join left files");
    place.logs(1, "the token is wrong or missing");

    private_file(&wrong, "not-the-token\n");
    admin.token = Token::read(&wrong).unwrap();
    for admin_command in [AdminCommand::Remove(3), AdminCommand::Transfer(0)] {
        let refused = admin.execute(&place, 1, &admin_command);
        assert!(matches!(refused, Err(AdminError::Token(_))), "{refused:?}");
    }
    assert_eq!(place.ask(3, &["SET", "still", "three"]), Reply::OK);
}

#[test]
fn only_one_of_two_simultaneous_nodes_gets_a_number() {
    let place = place(4, 3);
    let _nodes = founders(&place);
    let admin = Admin::new(&place);
    place.ask(1, &["SET", "key", "value"]);
    let mut accepted = 0;
    for node in 4..10 {
        let join = async |incarnation: u8| {
            let add = kvstore_raft::messages::Add {
                node,
                peer_addr: place.peer_addr(4),
                format: kvstore_raft::FORMAT.into(),
                incarnation: vec![incarnation; 16].into(),
                ..Default::default()
            };
            let mut operator = admin.operator(place.peer_addr(1));
            operator.execute(AdminCommand::Add(add)).await
        };
        let (first, second) = admin
            .runtime
            .block_on(async { tokio::join!(join(1), join(2)) });
        assert!(first.is_err() || second.is_err(), "node {node}");
        accepted += usize::from(first.is_ok() || second.is_ok());
    }
    assert!(accepted > 0);
}

#[test]
fn first_node_of_a_grown_cluster_repairs_its_state() {
    let place = place(3, 1);
    let mut first = place.start(1);
    assert_eq!(place.ask(1, &["SET", "photo", "precious"]), Reply::OK);
    let admin = Admin::new(&place);
    let _others = [2, 3].map(|id| place.join(id, 1, &place.token_file(1), &[]));
    for id in [2, 3] {
        admin.promote(&place, 1, id);
    }
    first.terminate().unwrap();
    crate::cluster::damage_value(&place, 1, true);
    first.restart().unwrap();
    place.logs(1, "repaired the state");
    assert_eq!(place.ask(1, &["GET", "photo"]), Reply::bulk("precious"));
}
