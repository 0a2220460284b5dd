//! Clients that wait in a blocking command, or for messages.

use resp::Reply;
use test_support::tracking::check_tracking;
use test_support::waiting::{Players, PublishCounts, check_waiting_clients};
use test_support::{ask, info_number, leader, until};

use crate::support::place;

#[test]
fn clients_wait_and_receive_on_all_nodes() {
    let place = place(3, 3);
    let _nodes = [1, 2, 3].map(|id| place.start(id));
    for id in 1..=3 {
        place.ask(id, &["SET", "has", "started"]);
    }
    let id = leader(place.port(1));
    let ports = [id % 3 + 1, id].map(|id| place.port(id));
    check_tracking(ports);
    check_waiting_clients(ports, PublishCounts::AllServers);
}

#[test]
fn nodes_count_the_clients_of_the_other_nodes() {
    let place = place(3, 3);
    let mut nodes = [1, 2, 3].map(|id| place.start(id));
    let leader = leader(place.port(1));
    let [first, second] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let publish = |id| place.ask(id, &["PUBLISH", "news", "x"]);
    place.ask(first, &["SET", "has", "started"]);

    let mut players = Players::new([place.port(first), place.port(leader)]);
    players.play(
        "
        a1 CLIENT SETNAME worker
        a1 PSUBSCRIBE n* => *3 psubscribe n* :1
        b1 PUBLISH news x => :1
        b1 CLIENT LIST TYPE pubsub => id=...
        b1 CLIENT KILL ID #a1 => :0
        ",
    );

    // A node that starts learns the numbers from the others.
    nodes[second - 1].kill();
    nodes[second - 1].restart().unwrap();
    until("the subscriber is counted", || {
        (publish(second) == Reply::Integer(1)).then_some(())
    });

    nodes[first - 1].kill();
    until("the subscriber of the dead node is not counted", || {
        (publish(second) == Reply::Integer(0)).then_some(())
    });
}

#[test]
fn waiting_clients_survive_the_death_of_the_leader() {
    let place = place(3, 3);
    let mut nodes = [1, 2, 3].map(|id| place.start(id));
    let dead = leader(place.port(1));
    let ports = [dead, dead + 1].map(|id| place.port(id % 3 + 1));
    let mut players = Players::new(ports);
    players.play(
        "
        a1 BLPOP q 0 => waits
        a2 SUBSCRIBE news => *3 subscribe news :1
        a3 HELLO 3 => ...
        a3 CLIENT TRACKING ON
        a3 GET cached => $-1
        ",
    );

    nodes[dead - 1].kill();
    ask(ports[1], &["SET", "has", "a leader"]);
    players.play(
        "
        b1 RPUSH q x => :1
        b1 PUBLISH news x => :1
        b1 SET cached 1
        a3 => *2 invalidate *1 cached
        a1 => *2 q x
        a2 => *3 message news x
        ",
    );
}

#[test]
fn waiting_for_an_empty_list_adds_no_log_entries() {
    const CALLS: u64 = 200;
    let place = place(1, 1);
    let _node = place.start(1);
    let port = place.port(leader(place.port(1)));
    let before = info_number(port, "raft_applied");
    Players::new([port; 2]).play(&"a1 BLPOP q 0.001 => *-1\n".repeat(CALLS as usize));
    assert!(info_number(port, "raft_applied") < before + CALLS / 2);
}
