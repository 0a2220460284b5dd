//! Clients that wait in a blocking command, or for messages.

use test_support::waiting::{Players, check_waiting_clients};
use test_support::{ask, info_number, leader};

use crate::support::place;

#[test]
fn clients_wait_and_receive_on_all_nodes() {
    let place = place(3, 3);
    let _nodes = [1, 2, 3].map(|id| place.start(id));
    for id in 1..=3 {
        place.ask(id, &["SET", "has", "started"]);
    }
    let id = leader(place.port(1));
    check_waiting_clients([id % 3 + 1, id].map(|id| place.port(id)));
}

#[test]
fn waiting_clients_survive_the_death_of_the_leader() {
    let place = place(3, 3);
    let mut nodes = [1, 2, 3].map(|id| place.start(id));
    let dead = leader(place.port(1));
    let ports = [dead, dead + 1].map(|id| place.port(id % 3 + 1));
    let mut players = Players::new(ports);
    players.play("a1 BLPOP q 0 => waits\n a2 SUBSCRIBE news => *3 subscribe news :1");
    nodes[dead - 1].kill();
    ask(ports[1], &["SET", "has", "a leader"]);
    players.play(
        "
        b1 RPUSH q x => :1
        b1 PUBLISH news x => :0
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
