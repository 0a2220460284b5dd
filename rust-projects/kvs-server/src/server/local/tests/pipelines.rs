//! Tests with requests that arrive together: which changes they see, and how many batches they
//! form.

use super::*;

/// Sends `requests`, one per line, in a single write and expects `replies`, one per line.
fn assert_replies(stream: &mut TcpStream, requests: &[&str], replies: &[&str]) {
    let lines = |lines: &[&str]| lines.iter().map(|line| format!("{line}\r\n")).collect();
    let request: String = lines(requests);
    stream.write_all(request.as_bytes()).unwrap();
    let expected: String = lines(replies);
    assert_receives(stream, &expected);
}

#[test]
fn pipelined_commands_see_all_earlier_changes() {
    for policy in [SyncPolicy::Always, SyncPolicy::Never] {
        let server = TestServer::start(policy);
        let mut stream = server.send("");
        assert_replies(
            &mut stream,
            &[
                "SET a 1",
                "GET a",
                "SET a 41",
                "INCR a",
                "MSET b 2 c 3",
                "SET d 4",
                "DEL b c x",
                "EXISTS a b c d",
                "SET e 5",
                "DBSIZE",
                "SET f 6",
                "SETNX f 7",
                "FLUSHALL",
                "SET g 8",
                "KEYS *",
                "SETEX h 100 9",
                "TTL h",
            ],
            &[
                "+OK",
                "$1\r\n1",
                "+OK",
                ":42",
                "+OK",
                "+OK",
                ":2",
                ":2",
                "+OK",
                ":3",
                "+OK",
                ":0",
                "+OK",
                "+OK",
                "*1\r\n$1\r\ng",
                "+OK",
                ":100",
            ],
        );
    }
}

#[test]
fn consecutive_pipelined_writes_form_one_batch() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut stream = server.send("");
    let sets: Vec<String> = (0..16).map(|n| format!("SET key:{n} {n}")).collect();
    let mut requests: Vec<&str> = sets.iter().map(String::as_str).collect();
    assert_replies(&mut stream, &requests, &["+OK"; 16]);
    assert_eq!(server.engine.applied(), 1);

    // The read splits the writes into two batches: one before it, and one after it.
    requests.insert(8, "GET key:7");
    let mut replies = vec!["+OK"; 17];
    replies[8] = "$1\r\n7";
    assert_replies(&mut stream, &requests, &replies);
    assert_eq!(server.engine.applied(), 3);

    // Transactions and commands without changes do not split the batch.
    assert_replies(
        &mut stream,
        &[
            "SET a 1", "PING", "MULTI", "SET b 2", "EXEC", "HELLO", "SET c",
        ],
        &["+OK", "+PONG", "+OK", "+QUEUED", "*1\r\n+OK", "*14"],
    );
    assert_eq!(server.engine.applied(), 4);
}

#[test]
fn many_pipelined_writes_are_split_into_batches() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut stream = server.send("");
    let requests = vec!["SET k v"; 300];
    assert_replies(&mut stream, &requests, &["+OK"; 300]);
    // 128 changes per batch, plus at most one batch for each time that the network split the
    // pipeline.
    let batches = server.engine.applied();
    assert!((3..=12).contains(&batches), "{batches} batches");
}

#[test]
fn info_includes_earlier_writes_of_the_pipeline() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut stream = server.send("SET a 1\r\nSET b 2\r\nINFO keyspace\r\n");
    assert_receives(
        &mut stream,
        "+OK\r\n+OK\r\n$44\r\n# Keyspace\r\ndb0:keys=2,expires=0,avg_ttl=0\r\n\r\n",
    );
}

#[test]
fn watch_detects_only_changes_made_after_the_watch_command() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut stream = server.send("");
    assert_replies(
        &mut stream,
        &["SET k 1", "WATCH k", "MULTI", "INCR k", "EXEC", "GET k"],
        &["+OK", "+OK", "+OK", "+QUEUED", "*1\r\n:2", "$1\r\n2"],
    );
    assert_replies(
        &mut stream,
        &["WATCH k", "SET k 5", "MULTI", "SET k 6", "EXEC", "GET k"],
        &["+OK", "+OK", "+OK", "+QUEUED", "*-1", "$1\r\n5"],
    );
    let mut watcher = server.send("");
    assert_replies(
        &mut watcher,
        &["WATCH k", "MULTI", "SET k 7"],
        &["+OK", "+OK", "+QUEUED"],
    );
    assert_replies(&mut stream, &["SET j 1", "SET k 8"], &["+OK", "+OK"]);
    assert_replies(&mut watcher, &["EXEC", "GET k"], &["*-1", "$1\r\n8"]);
}

#[test]
fn on_a_full_disk_only_the_set_commands_of_a_pipeline_fail() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut client = server.client();
    let value = "x".repeat(1000);
    let (stored, _) = fill_disk(&server, &mut client, &value);
    let full = "-ERR disk full: no space left on the device of /data";
    // The value is larger than a deleted one. Otherwise the engine would accept both together.
    let set = format!("SET new {value}{value}");
    // The second SET and the PING are executed before the changes of the DEL are submitted to the
    // engine.
    let request =
        format!("{set}\r\nPING\r\nDEL key:0\r\n{set}\r\nPING\r\nGET new\r\nDEL key:1\r\n{set}\r\n");
    let stream = server.send(&request);
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut replies = std::io::BufRead::lines(std::io::BufReader::new(stream));
    let expected = [full, "+PONG", ":1", full, "+PONG", "$-1", ":1", full];
    for expected in expected {
        let reply = replies.next().unwrap().unwrap();
        assert!(reply.starts_with(expected), "{reply} and not {expected}");
    }
    assert_eq!(call(&mut client, "DBSIZE"), Reply::Integer(stored - 2));
}

#[test]
fn writes_fail_and_reads_succeed_after_a_failed_sync() {
    let server = TestServer::start(SyncPolicy::Always);
    let mut client = server.client();
    assert_eq!(call(&mut client, "SET key safe"), Reply::OK);
    server.disk.fail_from(1, Fault::IoLosingData, is_sync);
    error_of(call(&mut client, "SET key lost"));
    let stream = server.send("SET a 1\r\nSET b 2\r\nGET key\r\nSET c 3\r\nPING\r\n");
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut replies = std::io::BufRead::lines(std::io::BufReader::new(stream));
    let refused = "-ERR the engine stopped writing";
    for expected in [refused, refused, "$4", "safe", refused, "+PONG"] {
        let reply = replies.next().unwrap().unwrap();
        assert!(reply.starts_with(expected), "{reply} and not {expected}");
    }
}

#[test]
fn pipeline_of_large_reads_does_not_block_other_clients() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut reader = server.send("");
    let mut writer = server.send("");
    let keys = (0..50).map(|number| format!(" k{number}"));
    for key in keys.clone() {
        let set = format!("SET{key} {}", "x".repeat(60_000));
        assert_replies(&mut reader, &[&set], &["+OK"]);
    }
    // Block the server's only thread until both requests have arrived.
    let (sent, has_sent) = std::sync::mpsc::channel::<()>();
    let wait = move || assert!(has_sent.recv().is_err(), "only the end is sent");
    server.blocking.send(Box::new(wait)).unwrap();
    let pipeline =
        format!("EXISTS{}\r\n", String::from_iter(keys)).repeat(32) + "EXISTS marker\r\n";
    reader.write_all(pipeline.as_bytes()).unwrap();
    writer.write_all(b"SET marker x\r\n").unwrap();
    drop(sent);
    let replies = ":50\r\n".repeat(32) + ":1\r\n";
    assert_receives(&mut reader, &replies);
}

/// The test server does not remove expired keys in the background.
#[test]
fn clients_that_set_ttls_also_remove_expired_keys() {
    let server = TestServer::start(SyncPolicy::Never);
    let mut batch = storage::Batch::new();
    for number in 0..2 * EXPIRE_SLICE {
        commands::keyspace::set(&mut batch, &number.to_be_bytes(), b"", Some(1));
    }
    server.engine.submit(&batch).unwrap();
    let mut client = server.client();
    for _ in 0..EXPIRE_SLICE * 3 / 2 {
        assert_eq!(call(&mut client, "SET key value EX 999"), Reply::OK);
    }
    assert_eq!(call(&mut client, "DBSIZE"), Reply::Integer(1));
}

#[test]
fn blocking_commands_are_served_before_the_first_is_synced() {
    let server = TestServer::start(SyncPolicy::Always);
    let mut producer = server.client();
    call(&mut producer, "RPUSH jobs a b");
    let before = server.engine.applied();

    server.disk.hold_syncs();
    let mut worker = server.send(&("BRPOPLPUSH jobs taken 0\r\n".repeat(3) + "LLEN taken\r\n"));
    server.wait_until_applied(before + 2);
    assert_silent(&mut worker);
    server.disk.release_syncs();
    assert_receives(&mut worker, "$1\r\nb\r\n$1\r\na\r\n");

    // The third command blocks, and holds back the one behind it.
    call(&mut producer, "RPUSH jobs c");
    assert_receives(&mut worker, "$1\r\nc\r\n:3\r\n");
}

#[test]
fn blocking_command_reports_a_failed_sync() {
    let server = TestServer::start(SyncPolicy::Always);
    let mut client = server.client();
    call(&mut client, "RPUSH jobs a");
    server.disk.fail_from(1, Fault::IoLosingData, is_sync);

    let message = error_of(call(&mut client, "BLPOP jobs 0"));
    assert!(message.starts_with("UNKNOWN outcome: "), "{message}");
}

#[test]
fn only_large_replies_wait_while_clients_use_too_much_memory() {
    let disk = FaultFs::new();
    let engine = open_engine(&disk, SyncPolicy::Always);
    let server = TestServer::start_on(disk, engine, &["--max-client-memory-mib=16"]);
    let mut bystander = server.client();
    let job = "x".repeat(1 << 20);
    for _ in 0..20 {
        call(&mut bystander, &format!("RPUSH jobs {job}"));
    }
    let comment = "x".repeat(30_000);
    let code = format!("#!lua name=l\nredis.register_function('f', function() end) --{comment}");
    let loaded = bystander.call(&[b"FUNCTION", b"LOAD", code.as_bytes()]);
    assert_eq!(loaded.unwrap(), Reply::bulk("l"));
    // This begins a new segment, which needs a sync. The further writes fit into it.
    call(&mut bystander, "SET key small");

    // These replies fill the memory for as long as their sync takes.
    server.disk.hold_syncs();
    let mut workers = Vec::from_iter((0..20).map(|_| server.send("LPOP jobs\r\n")));
    test_support::wait_until("the server pauses", || {
        server.store.host.clients.is_paused()
    });
    let position = server.engine.applied();
    assert_eq!(call(&mut bystander, "GET key"), Reply::bulk("small"));
    let _writer = server.send("INCR n\r\n");
    server.wait_until_applied(position + 1);
    let mut lister = server.send("FUNCTION LIST WITHCODE\r\n");
    assert_silent(&mut lister);
    assert!(server.store.host.clients.is_paused());

    server.disk.release_syncs();
    thread::scope(|scope| {
        for worker in &mut workers {
            scope.spawn(|| assert_receives(worker, &format!("${}\r\n{job}\r\n", job.len())));
        }
    });
    assert_receives(&mut lister, "*1\r\n");
}
