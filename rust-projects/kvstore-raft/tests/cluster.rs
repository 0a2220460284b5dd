//! A cluster of three nodes: every node serves every client, and no write is lost when the leader dies.

mod support;

use support::place;
use test_support::{FakeClock, Process, call, connect, info_number, leader, skip};
use wire::Reply;

#[test]
fn cluster_keeps_all_writes_when_the_leader_dies() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| Some(place.start(id))).collect();
    assert_eq!(place.ask(1, &["SET", "greeting", "hello"]), Reply::OK);
    for id in 1..=3 {
        assert_eq!(place.ask(id, &["GET", "greeting"]), Reply::bulk("hello"));
    }
    let dead = leader(place.port(1));
    nodes[dead - 1].take().unwrap().kill();
    let alive: Vec<_> = (1..=3).filter(|&id| id != dead).collect();
    assert_eq!(place.ask(alive[0], &["SET", "after", "it"]), Reply::OK);
    for key in [("greeting", "hello"), ("after", "it")] {
        assert_eq!(place.ask(alive[1], &["GET", key.0]), Reply::bulk(key.1));
    }
    // The restarted node receives the entries that it missed, and serves clients again.
    nodes[dead - 1] = Some(place.start(dead));
    assert_eq!(place.ask(dead, &["GET", "after"]), Reply::bulk("it"));
}

#[test]
fn scripts_and_watches_outlive_the_leader() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| place.start(id)).collect();
    let loaded = place.ask(1, &["SCRIPT", "LOAD", "return redis.call('incr', 'n')"]);
    let Reply::Bulk(sha) = loaded else {
        panic!("{loaded:?}")
    };
    let increment = ["EVALSHA", str::from_utf8(&sha).unwrap(), "0"];
    let dead = leader(place.port(1));
    let alive = dead % 3 + 1;
    let mut clients = [(); 3].map(|()| connect(place.port(alive)));
    for client in &mut clients {
        assert_eq!(call(client, &["SELECT", "1"]), Reply::OK);
        assert_eq!(call(client, &["WATCH", "n"]), Reply::OK);
    }
    call(&mut clients[2], &["UNWATCH"]);
    nodes.remove(dead - 1).kill();
    // This changes another key, because it is in database 0.
    assert_eq!(place.ask(alive, &["SET", "n", "10"]), Reply::OK);
    let replies = clients.map(|mut client| {
        call(&mut client, &["MULTI"]);
        call(&mut client, &increment);
        call(&mut client, &["EXEC"])
    });
    let executed = |number| Reply::Array(vec![Reply::Integer(number)]);
    assert_eq!(replies, [executed(1), Reply::NullArray, executed(2)]);
}

#[test]
fn node_with_a_wrong_clock_reports_it() {
    let place = place(3, 3);
    let Some(clock) = FakeClock::new(&place.path().join("clock")) else {
        return skip("libfaketime is not installed");
    };
    clock.set_offset(3600).unwrap();
    let mut command = place.command(
        3,
        [format!("127.0.0.1:{}", place.port(3)), place.peer_addr(3)],
    );
    command.args([1, 2].map(|id| format!("--peer={id}={}", place.peer_addr(id))));
    clock.attach(&mut command);
    let _nodes = [
        place.start(1),
        place.start(2),
        Process::start(command).unwrap(),
    ];
    place.logs(3, "the clock of this node differs");
    assert!(info_number(place.port(3), "clock_skew_ms") > 3_000_000);
}
