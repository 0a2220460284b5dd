//! Long reads beside other clients. A disk that holds its reads stops them after their snapshot.

use bytes::Bytes;
use commands::Database;
use commands::clock::StoreTime;
use executor::Effects;
use storage::{KeyRange, Reader};
use test_support::wait_until;

use super::*;

/// Starts a server on which `BITCOUNT large` is a long read, and `key` is `old`.
fn start() -> (TestServer, Client<TcpStream>) {
    let server = TestServer::start(SyncPolicy::Always);
    let mut client = server.client();
    let large = "\0".repeat(Budget::SHORT_BYTES + 1);
    assert_eq!(
        call(&mut client, &format!("MSET large {large} key old")),
        Reply::OK
    );
    (server, client)
}

/// Returns a connection whose next BITCOUNT goes directly to a snapshot.
fn long_reader(server: &TestServer) -> TcpStream {
    let mut stream = server.send("BITCOUNT large\r\n");
    assert_receives(&mut stream, ":0\r\n");
    stream
}

/// Starts a transaction that reads `large` and `key`, and waits until it is stuck on the disk.
fn start_held_read(server: &TestServer, stream: &mut TcpStream) {
    stream
        .write_all(b"MULTI\r\nBITCOUNT large\r\nGET key\r\n")
        .unwrap();
    assert_receives(stream, "+OK\r\n+QUEUED\r\n+QUEUED\r\n");

    let others = server.disk.waiting_reads();
    server.disk.hold_reads(true);
    stream.write_all(b"EXEC\r\n").unwrap();
    wait_until("the read waits", || server.disk.waiting_reads() > others);
}

fn assert_reads(stream: &mut TcpStream, value: &str) {
    assert_receives(stream, &format!("*2\r\n:0\r\n$3\r\n{value}\r\n"));
}

#[test]
fn concurrent_long_reads_each_keep_their_snapshot() {
    let (server, mut writer) = start();
    let mut first = long_reader(&server);
    let mut second = long_reader(&server);

    start_held_read(&server, &mut first);
    assert_eq!(call(&mut writer, "SET key new"), Reply::OK);
    start_held_read(&server, &mut second);
    assert_eq!(call(&mut writer, "FLUSHALL"), Reply::OK);

    server.disk.hold_reads(false);
    assert_reads(&mut first, "old");
    assert_reads(&mut second, "new");
}

#[test]
fn long_read_neither_waits_for_a_pending_write_nor_sees_it() {
    let (server, _) = start();
    let mut reader = long_reader(&server);
    let position = server.engine.applied();
    server.disk.hold_syncs();
    let _writer = server.send("SET key new\r\n");
    server.wait_until_applied(position + 1);

    start_held_read(&server, &mut reader);
    server.disk.hold_reads(false);
    assert_reads(&mut reader, "old");
}

#[test]
fn long_read_keeps_its_place_in_a_pipeline() {
    let (server, _) = start();
    let mut stream = server.send(
        "SETBIT large 0 1\r\nBITCOUNT large\r\nSETBIT large 1 1\r\nBITCOUNT large\r\nDEL large\r\n",
    );
    assert_receives(&mut stream, ":0\r\n:1\r\n:0\r\n:2\r\n:1\r\n");
}

#[test]
fn long_transaction_aborts_only_if_a_watched_key_changed() {
    for (write, is_aborted) in [("SET other new", false), ("SET key new", true)] {
        let (server, mut writer) = start();
        let mut reader = long_reader(&server);
        reader.write_all(b"WATCH key\r\n").unwrap();
        assert_receives(&mut reader, "+OK\r\n");

        call(&mut writer, write);
        start_held_read(&server, &mut reader);
        server.disk.hold_reads(false);

        if is_aborted {
            assert_receives(&mut reader, "*-1\r\n");
        } else {
            assert_reads(&mut reader, "old");
        }
    }
}

#[test]
fn invalidation_follows_the_reply_to_a_long_read() {
    let (server, mut writer) = start();
    let mut reader = long_reader(&server);
    let setup = b"CLIENT REPLY SKIP\r\nHELLO 3\r\nCLIENT TRACKING ON\r\n";
    reader.write_all(setup).unwrap();
    assert_receives(&mut reader, "+OK\r\n");

    start_held_read(&server, &mut reader);
    call(&mut writer, "SET key new");
    server.disk.hold_reads(false);

    assert_reads(&mut reader, "old");
    assert_receives(
        &mut reader,
        ">2\r\n$10\r\ninvalidate\r\n*1\r\n$3\r\nkey\r\n",
    );
}

#[test]
fn long_read_only_script_is_cached() {
    let (_server, mut client) = start();
    let script = "return(redis.call('bitcount','large'))";
    let sha = "2807105c75a330fc799de8beda7bcfbcd0d854f3";

    for request in [format!("EVAL_RO {script} 0"), format!("EVALSHA_RO {sha} 0")] {
        assert_eq!(call(&mut client, &request), Reply::Integer(0));
    }
    assert!(error_of(call(&mut client, "SCRIPT CACHE return")).contains("unknown subcommand"));
}

#[test]
fn endless_read_only_script_lets_writes_pass_until_killed() {
    let (server, mut client) = start();
    let mut script = server.send("EVAL_RO \"while true do end\" 0\r\n");
    wait_until("the script runs", || server.engine.stats().snapshots > 0);

    assert_eq!(call(&mut client, "INCR n"), Reply::Integer(1));
    wait_until("SCRIPT KILL finds the script", || {
        call(&mut client, "SCRIPT KILL") == Reply::OK
    });
    assert_receives(&mut script, "-ERR the script was stopped");
}

#[test]
fn long_read_may_borrow_a_third_of_the_free_memory() {
    let (_server, mut client) = start();
    call(&mut client, "CONFIG SET maxmemory 256mb");
    let script = "local parts = {}
        for i = 1, ARGV[1] do parts[i] = redis.call('getrange', 'large', i, 256 * 1024) end
        return #parts";
    let mut keep_parts = |count| test_support::call(&mut client, &["EVAL_RO", script, "0", count]);

    assert_eq!(keep_parts("200"), Reply::Integer(200));
    assert!(error_of(keep_parts("500")).contains("Work in batches"));
}

#[test]
fn read_that_becomes_long_while_it_skips_members_is_repeated() {
    let (server, mut writer) = start();
    let member = |rank: usize| "a".repeat(256 + 20 * (60 - rank)) + &"b".repeat(50_000);
    for rank in (0..60).rev() {
        test_support::call(&mut writer, &["ZADD", "z", "0", &member(rank)]);
    }

    // A new connection always begins with the short budget.
    for rank in [0, 5, 30, 59] {
        let reply = call(&mut server.client(), &format!("ZRANGE z {rank} {rank}"));
        assert!(
            reply == Reply::Array(vec![Reply::bulk(member(rank))]),
            "{rank}"
        );
    }
}

#[test]
fn rank_in_a_large_set_is_a_short_read_without_a_tree() {
    const LEN: usize = 10_000;
    let (server, mut writer) = start();
    let mut add = |numbers: std::ops::Range<usize>| {
        let entries = String::from_iter(numbers.map(|number| format!(" {number} {number}")));
        call(&mut writer, &format!("ZADD z{entries}"));
        server.engine.count_keys(&KeyRange::all()).unwrap()
    };

    // Each member has two records. A tree of ranks would add more.
    let before = add(0..200);
    assert_eq!(add(200..LEN) - before, 2 * (LEN as u64 - 200));

    let local = LocalState::default();
    let view = View::new(&server.engine, StoreTime::at(1), &local);
    for (line, expected) in [
        ("ZRANK z 9000", Reply::Integer(9000)),
        (
            "ZRANGE z 5000 5000",
            Reply::Array(vec![Reply::bulk("5000")]),
        ),
    ] {
        let args = line.split(' ').map(Bytes::from).collect();
        let request = Request::command(Database::default(), args).unwrap();
        let budget = Budget::default().shortened(&request);
        let reply = executor::execute(&request, &view, &budget, &mut Effects::default());
        assert_eq!(reply.unwrap(), expected);
    }
}
