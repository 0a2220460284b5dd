//! Tests of the behaviour that clients see over one or a few connections.

use std::thread;
use std::time::Duration;

use resp::Reply;
use test_support::client_commands::exchange;
use test_support::{assert_failure, call, number, size, stdout, wait_until};

use crate::harness::{CLIENT, engines, on_disk, run, start, start_with_password, without_sync};

#[test]
fn every_engine_works_with_every_sync_policy() {
    for engine in engines(["kvs", "sled", "fjall"]) {
        for sync in ["always", "interval", "never"] {
            let (server, _dir) = on_disk(&["--engine", engine, "--sync", sync]);
            server.play(
                "
                a1 SET greeting hello
                a1 INCRBY counter 41 => :41
                a1 INCR counter => :42
                a1 MSET a 1 b 2
                a1 MGET a absent b greeting => *4 1 $-1 2 hello
                a1 DEL a b absent => :2
                a1 SCAN 0 => *2 0 *2 counter greeting
                a1 INCR greeting => -ERR value is not an integer
                ",
            );
        }
    }
}

#[test]
fn pipelined_requests_are_executed_and_answered_in_order() {
    let (server, _dir) = on_disk(&[]);
    let mut raw = server.raw();
    let mut requests = Vec::new();
    let mut expected = Vec::new();
    for n in 1..=size(1000, 5000) {
        requests.extend_from_slice(b"INCR n\r\nGET n\r\n");
        let digits = n.to_string();
        expected.extend_from_slice(format!(":{n}\r\n${}\r\n{n}\r\n", digits.len()).as_bytes());
    }
    let mut writer = raw.stream.try_clone().unwrap();
    let writing = thread::spawn(move || std::io::Write::write_all(&mut writer, &requests).unwrap());
    raw.expect(&expected);
    writing.join().unwrap();
}

#[test]
fn a_request_may_arrive_byte_by_byte() {
    let (server, _dir) = without_sync(&[]);
    let mut raw = server.raw();
    raw.stream.set_nodelay(true).unwrap();
    for byte in b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nva\r\nl\r\nGET key\r\n" {
        raw.send(&[*byte]);
    }
    raw.expect(b"+OK\r\n$5\r\nva\r\nl\r\n");
}

#[test]
fn requests_before_the_end_of_the_stream_are_answered() {
    let (server, _dir) = without_sync(&[]);
    let mut raw = server.raw();
    raw.send(b"PING\r\nSET a b\r\nGET a\r\n*2\r\n$3\r\nGE");
    raw.stream.shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(raw.until_closed(), "+PONG\r\n+OK\r\n$1\r\nb\r\n");
}

#[test]
fn other_connections_never_see_half_a_transaction() {
    let (server, _dir) = on_disk(&["--sync", "never"]);
    server.play("a1 MSET from 200 to 0");
    let mut raw = server.raw();
    let writer = thread::spawn(move || {
        for moved in 1..=200 {
            raw.send(b"MULTI\r\nDECR from\r\nINCR to\r\nEXEC\r\n");
            raw.expect(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n");
            raw.expect(format!("*2\r\n:{}\r\n:{moved}\r\n", 200 - moved).as_bytes());
        }
    });

    let mut reader = server.connect();
    while !writer.is_finished() {
        let Reply::Array(balances) = call(&mut reader, &["MGET", "from", "to"]) else {
            panic!("MGET returns an array")
        };
        assert_eq!(balances.iter().map(number).sum::<i64>(), 200);
    }
    writer.join().unwrap();
}

#[test]
fn watched_increments_of_many_connections_are_all_counted() {
    let (server, _dir) = without_sync(&["--threads", "2"]);
    let connections = 8;
    let rounds = 25;
    thread::scope(|scope| {
        for _ in 0..connections {
            scope.spawn(|| {
                let mut db = server.connect();
                let mut increments = 0;
                while increments < rounds {
                    call(&mut db, &["WATCH", "n"]);
                    let next = number(&call(&mut db, &["GET", "n"])) + 1;
                    call(&mut db, &["MULTI"]);
                    call(&mut db, &["SET", "n", &next.to_string()]);
                    if call(&mut db, &["EXEC"]) != Reply::NullArray {
                        increments += 1;
                    }
                }
            });
        }
    });
    let total = number(&server.call(&["GET", "n"]));
    assert_eq!(total, connections * rounds);
}

#[test]
fn expired_keys_are_hidden_at_once_and_removed_later() {
    let (mut server, dir) = on_disk(&["--sync", "never"]);
    let sets = String::from_iter((0..1000).map(|key| format!("a1 PSETEX {key} 1 v\n")));
    server.play(&(sets + "a1 SETEX long 100 v"));
    wait_until("the background removal", || {
        server.info("expired_keys") == 1000
    });
    assert_eq!(server.keys(), 1);
    assert!(server.terminate().success());
    let server = start(dir.path(), &[]);
    let left = number(&server.call(&["TTL", "long"]));
    assert!((1..=100).contains(&left), "{left}");
}

#[test]
fn commands_are_refused_before_authentication() {
    let (server, dir) = start_with_password();
    server.play(
        "
        a1 GET a => -NOAUTH Authentication required.
        a1 AUTH wrong => -WRONGPASS
        a1 AUTH nobody s3cret => -WRONGPASS
        a2 AUTH s3cret; SET a b
        a2 => +OK
        a3 HELLO 3 AUTH default s3cret => ...
        a3 GET a => b
        ",
    );

    let get = format!("get a --addr {}", server.addr);
    assert_failure(&run(CLIENT, dir.path(), &get), 1, "NOAUTH");
    let allowed = run(CLIENT, dir.path(), &(get + " --password-file password"));
    assert_eq!(stdout(&allowed), "b\n");
}

#[test]
fn server_answers_the_info_and_config_commands_of_clients() {
    let (server, _dir) = on_disk(&[]);
    let info = exchange(server.addr.port(), "SET a b\nINFO\nQUIT\n");
    for part in [
        "# Server\r\n",
        "# Clients\r\n",
        "# Memory\r\n",
        "# Persistence\r\n",
        "# Stats\r\n",
        "engine:kvs",
        "sync:always",
        "syncs_total:",
    ] {
        assert!(info.contains(part), "no {part} in {info}");
    }
    let keyspace = "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\n";
    assert_eq!(server.call(&["INFO", "keyspace"]), Reply::bulk(keyspace));
    let save = Reply::Array(vec![Reply::bulk("save"), Reply::bulk("")]);
    assert_eq!(server.call(&["CONFIG", "GET", "save"]), save);
}

#[test]
fn only_connections_over_the_limit_get_an_error() {
    let (server, _dir) = without_sync(&["--max-connections", "2"]);
    let mut one = server.raw();
    let mut two = server.raw();
    for raw in [&mut one, &mut two] {
        raw.ask(b"PING\r\n", b"+PONG\r\n");
    }
    assert_eq!(
        server.raw().until_closed(),
        "-ERR max number of clients reached\r\n"
    );
    one.ask(b"PING\r\n", b"+PONG\r\n");
    drop(two);
    wait_until("a place", || {
        let mut raw = server.raw();
        raw.send(b"QUIT\r\n");
        raw.until_closed() == "+OK\r\n"
    });
}

#[test]
fn a_silent_connection_is_closed_after_the_idle_timeout() {
    let (server, _dir) = without_sync(&["--idle-timeout-s", "1"]);
    let mut silent = server.raw();
    let began = std::time::Instant::now();
    assert_eq!(silent.until_closed(), "");
    assert!(began.elapsed() >= Duration::from_millis(900));
}

#[test]
fn server_evicts_unused_keys_above_the_memory_limit() {
    let (server, _dir) = on_disk(&[
        "--max-memory=8kb",
        "--max-data-size=0",
        "--max-memory-policy=allkeys-lru",
    ]);
    let mut watcher = server.raw();
    watcher.ask(b"MSET hot 1 cold 1\r\nWATCH cold\r\n", b"+OK\r\n+OK\r\n");
    let pipeline: String = (0..500)
        .map(|key| format!("SET {key} v\r\nSTRLEN hot\r\n"))
        .collect();
    server
        .raw()
        .ask(pipeline.as_bytes(), &b"+OK\r\n:1\r\n".repeat(500));
    // Each of these keys occupies about 25 bytes, and the keys get three fifths of the budget.
    assert!((150..=250).contains(&server.keys()), "{}", server.keys());
    assert_eq!(server.info("evicted_keys") + server.keys() as u64, 502);
    watcher.ask(b"MULTI\r\nEXEC\r\n", b"+OK\r\n*-1\r\n");
}
