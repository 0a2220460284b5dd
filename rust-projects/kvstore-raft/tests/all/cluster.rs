//! A cluster of three nodes: every node serves every client, and no write is lost when the leader
//! dies.

use std::net::{TcpListener, TcpStream};

use resp::{Client, Reply};
use test_support::client_commands::exchange;
use test_support::{Cluster, FakeClock, LibraryTests, call, connect, info_number, until};

use crate::support::{prepare_cluster, start_cluster};

#[test]
fn cluster_keeps_all_writes_when_the_leader_dies() {
    let mut cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(1, &["SET", "greeting", "hello"]), Reply::OK);
    for id in 1..=3 {
        assert_eq!(cluster.ask(id, &["GET", "greeting"]), Reply::bulk("hello"));
    }
    let dead = cluster.leader();
    cluster.kill(dead);
    let alive: Vec<_> = (1..=3).filter(|&id| id != dead).collect();
    assert_eq!(cluster.ask(alive[0], &["SET", "after", "it"]), Reply::OK);
    for key in [("greeting", "hello"), ("after", "it")] {
        assert_eq!(cluster.ask(alive[1], &["GET", key.0]), Reply::bulk(key.1));
    }
    // The restarted node receives the entries that it missed, and serves clients again.
    cluster.restart(dead);
    assert_eq!(cluster.ask(dead, &["GET", "after"]), Reply::bulk("it"));
}

#[test]
fn new_leader_knows_the_scripts_and_aborts_older_watches() {
    let mut cluster = start_cluster(3, "");
    let loaded = cluster.ask(1, &["SCRIPT", "LOAD", "return redis.call('incr', 'n')"]);
    let Reply::Bulk(sha) = loaded else {
        panic!("{loaded:?}")
    };
    let increment = ["EVALSHA", str::from_utf8(&sha).unwrap(), "0"];
    for version in 1..=2 {
        let code = format!(
            "#!lua name=app\nredis.register_function('v', function() return {version} end)"
        );
        cluster.ask(version, &["FUNCTION", "LOAD", "REPLACE", &code]);
        let reply = cluster.ask(3, &["FCALL", "v", "0"]);
        assert_eq!(reply, Reply::Integer(version as i64));
    }

    let dead = cluster.leader();
    let alive = dead % 3 + 1;
    let mut clients = [(); 3].map(|()| connect(cluster.port(alive)));
    for client in &mut clients {
        assert_eq!(call(client, &["SELECT", "1"]), Reply::OK);
        assert_eq!(call(client, &["WATCH", "n"]), Reply::OK);
    }
    call(&mut clients[2], &["UNWATCH"]);

    cluster.kill(dead);
    cluster.ask(alive, &["SET", "new", "leader"]);
    assert_eq!(cluster.ask(alive, &["FCALL", "v", "0"]), Reply::Integer(2));

    call(&mut clients[1], &["UNWATCH"]);
    assert_eq!(call(&mut clients[1], &["WATCH", "n"]), Reply::OK);
    // This SET uses database 0, so it does not change the watched key in database 1.
    assert_eq!(cluster.ask(alive, &["SET", "n", "10"]), Reply::OK);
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
    let cluster = start_cluster(1, "");
    cluster.ask(1, &["SET", "is", "ready"]);
    test_support::administration::check_scripts_see_server(cluster.port(1));
}

#[test]
fn unwatch_in_a_transaction_is_queued_and_has_no_effect() {
    let cluster = start_cluster(1, "");
    assert_eq!(cluster.ask(1, &["SET", "n", "0"]), Reply::OK);
    for (requests, last_reply) in [
        ("MULTI\nUNWATCH", "*1 +OK"),
        (
            "WATCH n\nMULTI\nINCR n\nunwatch\nINCR n\nUNWATCH",
            "*4 :1 +OK :2 +OK",
        ),
        ("WATCH n\nINCR n\nMULTI\nUNWATCH", "*-1"),
    ] {
        let replies = exchange(cluster.port(1), &format!("{requests}\nEXEC\nQUIT\n"));
        let end = format!("+QUEUED {last_reply} +OK ").replace(' ', "\r\n");
        assert!(replies.ends_with(&end), "{replies}");
    }
}

#[test]
#[ignore = "needs libfaketime"]
fn node_with_a_wrong_clock_reports_it() {
    let mut cluster = prepare_cluster(3, 3);
    let clock = FakeClock::new(&cluster.path().join("clock")).expect("libfaketime is installed");
    clock.set_offset(3600).unwrap();
    let mut command = cluster.member_command(3, "");
    clock.attach(&mut command);
    cluster.start(1, "");
    cluster.start(2, "");
    cluster.run(3, command);

    cluster.wait_for_log(3, "the clock of this node differs");
    assert!(info_number(cluster.port(3), "clock_skew_ms") > 3_000_000);
}

/// The treatment of hint files. Without them, a node finds damage when it opens its state.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Hints {
    Keep,
    Remove,
}

/// Starts a cluster, stores the key `photo`, stops node 2 and changes one byte of the value on its
/// disk.
fn cluster_with_damaged_value(hints: Hints) -> Cluster {
    let mut cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(2, &["SET", "photo", "precious"]), Reply::OK);
    cluster.stop(2);
    damage_value(&cluster, 2, hints);
    cluster
}

/// Changes one byte of the value `precious` on the disk of a node.
pub(crate) fn damage_value(cluster: &Cluster, node: usize, hints: Hints) {
    for file in std::fs::read_dir(cluster.data_dir(node).join("state")).unwrap() {
        let path = file.unwrap().path();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("hint") if hints == Hints::Remove => std::fs::remove_file(path).unwrap(),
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

/// Starts a node again, and checks that it repairs its damaged value.
pub(crate) fn assert_repaired(cluster: &mut Cluster, id: usize) {
    cluster.restart(id);
    cluster.wait_for_log(id, "repaired the state");
    assert_eq!(cluster.ask(id, &["GET", "photo"]), Reply::bulk("precious"));
}

#[test]
fn read_of_a_damaged_value_waits_for_the_repair() {
    let mut cluster = cluster_with_damaged_value(Hints::Keep);
    cluster.restart(2);
    cluster.play(2, "a1 READONLY\n a1 GET photo => precious");
    cluster.wait_for_log(2, "repaired the state");
}

#[test]
fn stale_reads_do_not_return_older_data_after_a_repair() {
    let mut cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(1, &["SET", "photo", "old"]), Reply::OK);
    cluster.stop(1);
    assert_eq!(cluster.ask(2, &["SET", "photo", "precious"]), Reply::OK);
    cluster.stop(2);
    cluster.kill(3);
    damage_value(&cluster, 2, Hints::Keep);
    cluster.restart(1);
    cluster.restart(2);
    let mut client = connect(cluster.port(2));
    call(&mut client, &["READONLY"]);
    let value = until("the read gets a value", || {
        Some(call(&mut client, &["GET", "photo"])).filter(|reply| !matches!(reply, Reply::Error(_)))
    });
    assert_eq!(value, Reply::bulk("precious"));
}

#[test]
#[ignore = "slow"]
fn damaged_value_is_repaired_although_no_client_reads_it() {
    let mut cluster = cluster_with_damaged_value(Hints::Keep);
    assert_repaired(&mut cluster, 2);
}

#[test]
fn damaged_value_is_repaired_when_a_log_entry_changes_it() {
    let mut cluster = cluster_with_damaged_value(Hints::Keep);
    cluster.ask(1, &["SETRANGE", "photo", "8", "!"]);
    cluster.restart(2);
    assert_eq!(cluster.ask(2, &["GET", "photo"]), Reply::bulk("precious!"));
}

#[test]
fn state_that_cannot_be_opened_is_repaired_without_a_majority() {
    let mut cluster = cluster_with_damaged_value(Hints::Remove);
    cluster.ask(1, &["GET", "photo"]);
    cluster.kill(3);
    assert_repaired(&mut cluster, 2);
}

#[test]
#[ignore = "slow"]
fn repair_asks_all_nodes_repeatedly_although_the_first_ones_hang() {
    let mut cluster = cluster_with_damaged_value(Hints::Remove);
    cluster.ask(3, &["GET", "photo"]);
    cluster.stop(3);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let hanging = listener.local_addr().unwrap();
    let working = cluster.peer_addr(3);
    let peers = format!("--peer=1={hanging},3={hanging},4={working}");
    cluster.run(2, cluster.command(2, &peers));
    cluster.wait_for_log(2, "did not get a copy of the state peer=4");
    cluster.restart(3);
    cluster.wait_for_log(2, "repaired the state");
}

#[test]
fn pipelined_commands_use_the_selected_database() {
    let cluster = start_cluster(1, "");
    assert_eq!(cluster.ask(1, &["SET", "k", "0"]), Reply::OK);
    let mut client = connect(cluster.port(1));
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

fn run_with_failover(tests: LibraryTests) {
    let mut cluster = prepare_cluster(3, 3);
    cluster.write_file("password", "s3cret\n");
    cluster.start_all("--password-file=password --emulate-cluster");
    let mut client = connect(cluster.port(1));
    call(&mut client, &["AUTH", "s3cret"]);
    wait_for_nodes(&mut client, |text| text.matches(" connected").count() == 3);
    tests.with_failover().run(cluster.port(1), "s3cret");
    until("a node was killed", || {
        (1..=3).find_map(|id| cluster.node(id).ended())
    });
}

#[test]
#[ignore = "needs Redis client libraries"]
fn python_libraries_work_and_fail_over() {
    run_with_failover(LibraryTests::python());
}

#[test]
#[ignore = "needs Redis client libraries"]
fn javascript_libraries_work_and_fail_over() {
    run_with_failover(LibraryTests::javascript());
}

#[test]
fn sentinel_reports_a_killed_leader_as_down_until_it_returns() {
    let mut cluster = start_cluster(3, "");
    let killed = cluster.leader();
    let survivor = killed % 3 + 1;
    let down_nodes = |cluster: &Cluster| {
        let replicas = cluster.ask(survivor, &["SENTINEL", "REPLICAS", "keyproof"]);
        format!("{replicas:?}").matches("s_down").count()
    };
    until("all nodes are up", || {
        (down_nodes(&cluster) == 0).then_some(())
    });

    cluster.kill(killed);
    assert_eq!(cluster.ask(survivor, &["SET", "key", "1"]), Reply::OK);
    assert_eq!(down_nodes(&cluster), 1);

    cluster.restart(killed);
    until("all nodes are up", || {
        (down_nodes(&cluster) == 0).then_some(())
    });
}

#[test]
fn node_is_a_sentinel_but_no_redis_cluster_by_default() {
    let cluster = start_cluster(1, "");
    assert_eq!(cluster.ask(1, &["SET", "ready", "1"]), Reply::OK);

    let masters = format!("{:?}", cluster.ask(1, &["SENTINEL", "MASTERS"]));
    assert!(masters.contains("keyproof"), "{masters}");
    assert_eq!(
        call(&mut connect(cluster.port(1)), &["CLUSTER", "SLOTS"]),
        Reply::error("ERR This instance has cluster support disabled")
    );
}

#[test]
fn clients_learn_the_new_leader_and_avoid_the_dead_one() {
    let mut cluster = prepare_cluster(3, 3);
    for id in 1..=3 {
        cluster.start(
            id,
            &format!("--advertise-addr=kv{id}:7000 --emulate-cluster"),
        );
    }
    let mut clients = [1, 2, 3].map(|id| connect(cluster.port(id)));
    for client in &mut clients {
        wait_for_nodes(client, |text| text.lines().count() == 3);
        call(client, &["SUBSCRIBE", "+switch-master"]);
    }
    let dead = cluster.leader();
    cluster.kill(dead);
    let alive = dead % 3 + 1;
    let change = format!("keyproof kv{dead} 7000 kv");
    until("the subscriber gets the message", || {
        let message = format!("{:?}", clients[alive - 1].receive().unwrap());
        message.contains(&change).then_some(())
    });
    let failed = format!("kv{dead}:7000@0 slave,fail");
    wait_for_nodes(&mut connect(cluster.port(alive)), |text| {
        text.contains(&failed)
    });
    let slots = format!("{:?}", cluster.ask(alive, &["CLUSTER", "SLOTS"]));
    assert!(slots.contains(&format!("kv{alive}")), "{slots}");
    assert!(!slots.contains(&format!("kv{dead}")), "{slots}");
}

#[test]
#[ignore = "slow"]
fn single_node_serves_clients_while_many_keys_expire() {
    const KEYS: i64 = 10_000;
    let cluster = start_cluster(1, "");
    assert_eq!(cluster.ask(1, &["SET", "0", "v"]), Reply::OK);
    let mut client = connect(cluster.port(1));
    until("a client sees that some keys are removed", || {
        let script = format!("for key = 0, {KEYS} - 1 do redis.call('set', key, 'v', 'px', 1) end");
        assert_eq!(call(&mut client, &["EVAL", &script, "0"]), Reply::Null);
        loop {
            match call(&mut client, &["DBSIZE"]) {
                Reply::Integer(0) => return None,
                Reply::Integer(keys) if keys <= KEYS * 9 / 10 => return Some(()),
                reply => assert!(matches!(reply, Reply::Integer(_)), "{reply:?}"),
            }
        }
    });
}
