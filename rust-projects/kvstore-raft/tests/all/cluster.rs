//! A cluster of three nodes: every node serves every client, and no write is lost when the leader
//! dies.

use std::net::{TcpListener, TcpStream};

use resp::{Client, Reply};
use test_support::{
    FakeClock, LibraryTests, Place, Process, call, connect, info_number, leader, private_file,
    skip, until,
};

use crate::support::place;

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
fn new_leader_knows_the_scripts_and_aborts_older_watches() {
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
    place.ask(alive, &["SET", "new", "leader"]);
    call(&mut clients[1], &["UNWATCH"]);
    assert_eq!(call(&mut clients[1], &["WATCH", "n"]), Reply::OK);
    // This SET uses database 0, so it does not change the watched key in database 1.
    assert_eq!(place.ask(alive, &["SET", "n", "10"]), Reply::OK);
    let replies = clients.map(|mut client| {
        call(&mut client, &["MULTI"]);
        call(&mut client, &increment);
        call(&mut client, &["EXEC"])
    });
    let executed = |number| Reply::Array(vec![Reply::Integer(number)]);
    assert_eq!(replies, [Reply::NullArray, executed(1), executed(2)]);
}

#[test]
fn scripts_see_their_node() {
    let place = place(1, 1);
    let _node = place.start(1);
    place.ask(1, &["SET", "is", "ready"]);
    test_support::administration::check_scripts_see_server(place.port(1));
}

#[test]
fn new_leader_calls_the_latest_version_of_a_function() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| place.start(id)).collect();
    for version in 1..=2 {
        let code = format!(
            "#!lua name=app\nredis.register_function('version', function() return {version} end)"
        );
        place.ask(version, &["FUNCTION", "LOAD", "REPLACE", &code]);
        let reply = place.ask(3, &["FCALL", "version", "0"]);
        assert_eq!(reply, Reply::Integer(version as i64));
    }

    let dead = leader(place.port(1));
    nodes.remove(dead - 1).kill();
    let reply = place.ask(dead % 3 + 1, &["FCALL", "version", "0"]);
    assert_eq!(reply, Reply::Integer(2));
}

#[test]
fn unwatch_in_a_transaction_is_queued_and_has_no_effect() {
    let place = place(1, 1);
    let _node = place.start(1);
    assert_eq!(place.ask(1, &["SET", "n", "0"]), Reply::OK);
    let mut client = connect(place.port(1));
    let mut last_reply = |lines: &str| {
        let send = |line: &str| call(&mut client, &line.split(' ').collect::<Vec<_>>());
        lines
            .split(", ")
            .map(send)
            .collect::<Vec<_>>()
            .pop()
            .unwrap()
    };
    assert_eq!(
        last_reply("MULTI, UNWATCH, EXEC"),
        Reply::Array(vec![Reply::OK])
    );
    assert_eq!(
        last_reply("WATCH n, MULTI, INCR n, unwatch, INCR n, UNWATCH, EXEC"),
        Reply::Array(vec![
            Reply::Integer(1),
            Reply::OK,
            Reply::Integer(2),
            Reply::OK
        ])
    );
    assert_eq!(
        last_reply("WATCH n, INCR n, MULTI, UNWATCH, EXEC"),
        Reply::NullArray
    );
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
    command.arg(place.token_option());
    clock.attach(&mut command);
    let _nodes = [
        place.start(1),
        place.start(2),
        Process::start(command).unwrap(),
    ];
    place.logs(3, "the clock of this node differs");
    assert!(info_number(place.port(3), "clock_skew_ms") > 3_000_000);
}

/// Starts a cluster, stores the key `photo`, stops node 2 and changes one byte of the value on its
/// disk.
fn cluster_with_damaged_value(removes_hints: bool) -> (Place, Vec<Process>) {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| place.start(id)).collect();
    assert_eq!(place.ask(2, &["SET", "photo", "precious"]), Reply::OK);
    nodes[1].terminate().unwrap();
    damage_value(&place, 2, removes_hints);
    (place, nodes)
}

/// Changes one byte of the value `precious` on the disk of a node.
pub(crate) fn damage_value(place: &Place, node: usize, removes_hints: bool) {
    for file in std::fs::read_dir(place.data_dir(node).join("state")).unwrap() {
        let path = file.unwrap().path();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("hint") if removes_hints => std::fs::remove_file(path).unwrap(),
            Some("segment") => {
                let mut content = std::fs::read(&path).unwrap();
                if let Some(at) = content.windows(8).rposition(|bytes| bytes == b"precious") {
                    content[at] ^= 1;
                    std::fs::write(path, content).unwrap();
                }
            }
            _ => {}
        }
    }
}

/// Starts node 2, and checks that it repairs itself and has `value`.
fn assert_repaired(place: &Place, node: &mut Process, value: &str) {
    node.restart().unwrap();
    place.logs(2, "repaired the state");
    assert_eq!(
        place.ask(2, &["GET", "photo"]),
        Reply::bulk(value.to_owned())
    );
}

#[test]
fn read_of_a_damaged_value_waits_for_the_repair() {
    let (place, mut nodes) = cluster_with_damaged_value(false);
    nodes[1].restart().unwrap();
    let mut client = connect(place.port(2));
    call(&mut client, &["READONLY"]);
    assert_eq!(
        call(&mut client, &["GET", "photo"]),
        Reply::bulk("precious")
    );
    place.logs(2, "repaired the state");
}

#[test]
fn stale_reads_do_not_return_older_data_after_a_repair() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| place.start(id)).collect();
    assert_eq!(place.ask(1, &["SET", "photo", "old"]), Reply::OK);
    nodes[0].terminate().unwrap();
    assert_eq!(place.ask(2, &["SET", "photo", "precious"]), Reply::OK);
    nodes[1].terminate().unwrap();
    nodes[2].kill();
    damage_value(&place, 2, false);
    nodes[0].restart().unwrap();
    nodes[1].restart().unwrap();
    let mut client = connect(place.port(2));
    call(&mut client, &["READONLY"]);
    let value = until("the read gets a value", || {
        Some(call(&mut client, &["GET", "photo"])).filter(|reply| !matches!(reply, Reply::Error(_)))
    });
    assert_eq!(value, Reply::bulk("precious"));
}

#[test]
fn damaged_value_is_repaired_although_no_client_reads_it() {
    let (place, mut nodes) = cluster_with_damaged_value(false);
    assert_repaired(&place, &mut nodes[1], "precious");
}

#[test]
fn damaged_value_is_repaired_when_a_log_entry_changes_it() {
    let (place, mut nodes) = cluster_with_damaged_value(false);
    place.ask(1, &["SETRANGE", "photo", "8", "!"]);
    nodes[1].restart().unwrap();
    assert_eq!(place.ask(2, &["GET", "photo"]), Reply::bulk("precious!"));
}

#[test]
fn state_that_cannot_be_opened_is_repaired_without_a_majority() {
    let (place, mut nodes) = cluster_with_damaged_value(true);
    place.ask(1, &["GET", "photo"]);
    nodes[2].kill();
    assert_repaired(&place, &mut nodes[1], "precious");
}

#[test]
fn repair_asks_all_nodes_repeatedly_although_the_first_ones_hang() {
    let (place, mut nodes) = cluster_with_damaged_value(true);
    place.ask(3, &["GET", "photo"]);
    nodes[2].terminate().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (hanging, working) = (listener.local_addr().unwrap(), place.peer_addr(3));
    let peers = format!("--peer=1={hanging},3={hanging},4={working}");
    let _node = place.start_with(2, &[peers]);
    place.logs(2, "did not get a copy of the state peer=4");
    nodes[2].restart().unwrap();
    place.logs(2, "repaired the state");
}

#[test]
fn pipelined_commands_use_the_selected_database() {
    let place = place(1, 1);
    let _node = place.start(1);
    assert_eq!(place.ask(1, &["SET", "k", "0"]), Reply::OK);
    let mut client = connect(place.port(1));
    let pipeline = "SELECT 1,SET k 1,MULTI,APPEND k a,SELECT 2,SET k 2,EXEC,APPEND k b,GET k,FLUSHDB,SELECT 1,GET k,RESET,GET k";
    for request in pipeline.split(',') {
        let words: Vec<_> = request.split(' ').map(str::as_bytes).collect();
        client.send(&words).unwrap();
    }
    let replies = pipeline.split(',').map(|_| client.receive().unwrap());
    let values: Vec<_> = replies
        .filter(|reply| matches!(reply, Reply::Bulk(_)))
        .collect();
    assert_eq!(values, ["2b", "1a", "0"].map(Reply::bulk));
    let keyspace =
        "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\ndb1:keys=1,expires=0,avg_ttl=0\r\n";
    assert_eq!(
        call(&mut client, &["INFO", "keyspace"]),
        Reply::bulk(keyspace)
    );
}

/// Waits until the reply to CLUSTER NODES fulfils a condition.
fn wait_for_nodes(client: &mut Client<TcpStream>, is_expected: impl Fn(&str) -> bool) {
    until("CLUSTER NODES has the expected lines", || {
        let Reply::Bulk(text) = call(client, &["CLUSTER", "NODES"]) else {
            return None;
        };
        is_expected(&String::from_utf8_lossy(&text)).then_some(())
    });
}

fn run_with_failover(tests: Option<LibraryTests>) {
    let Some(tests) = tests else { return };
    let place = place(3, 3);
    let password = place.path().join("password");
    private_file(&password, "open sesame");
    let flags = [format!("--password-file={}", password.display())];
    let mut nodes = [1, 2, 3].map(|id| place.found_with(id, &flags));
    let mut client = connect(place.port(1));
    call(&mut client, &["AUTH", "open sesame"]);
    wait_for_nodes(&mut client, |text| text.matches(" connected").count() == 3);
    tests.with_failover().run(place.port(1), "open sesame");
    until("a node was killed", || {
        nodes.iter_mut().find_map(Process::ended)
    });
}

#[test]
fn python_libraries_work_and_fail_over() {
    run_with_failover(LibraryTests::python());
}

#[test]
fn javascript_libraries_work_and_fail_over() {
    run_with_failover(LibraryTests::javascript());
}

#[test]
fn clients_learn_the_new_leader_and_avoid_the_dead_one() {
    let place = place(3, 3);
    let mut nodes =
        [1, 2, 3].map(|id| place.found_with(id, &[format!("--advertise-addr=kv{id}:7000")]));
    let mut clients = [1, 2, 3].map(|id| connect(place.port(id)));
    for client in &mut clients {
        wait_for_nodes(client, |text| text.lines().count() == 3);
        call(client, &["SUBSCRIBE", "+switch-master"]);
    }
    let dead = leader(place.port(1));
    nodes[dead - 1].kill();
    let alive = dead % 3 + 1;
    let change = format!("keyproof kv{dead} 7000 kv");
    until("the subscriber gets the message", || {
        let message = format!("{:?}", clients[alive - 1].receive().unwrap());
        message.contains(&change).then_some(())
    });
    let failed = format!("kv{dead}:7000@0 slave,fail");
    wait_for_nodes(&mut connect(place.port(alive)), |text| {
        text.contains(&failed)
    });
    let slots = format!("{:?}", place.ask(alive, &["CLUSTER", "SLOTS"]));
    assert!(slots.contains(&format!("kv{alive}")), "{slots}");
    assert!(!slots.contains(&format!("kv{dead}")), "{slots}");
}

#[test]
fn single_node_serves_clients_while_many_keys_expire() {
    const KEYS: i64 = 10_000;
    let place = place(1, 1);
    let _node = place.start(1);
    assert_eq!(place.ask(1, &["SET", "0", "v"]), Reply::OK);
    let mut client = connect(place.port(1));
    until("a client sees that some keys are removed", || {
        call(&mut client, &["MULTI"]);
        for key in 0..KEYS {
            call(&mut client, &["SET", &key.to_string(), "v", "PX", "1"]);
        }
        call(&mut client, &["EXEC"]);
        loop {
            match call(&mut client, &["DBSIZE"]) {
                Reply::Integer(0) => return None,
                Reply::Integer(keys) if keys <= KEYS * 9 / 10 => return Some(()),
                reply => assert!(matches!(reply, Reply::Integer(_)), "{reply:?}"),
            }
        }
    });
}
