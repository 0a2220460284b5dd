//! Tests that acknowledged writes survive crashes, and that concurrent writes share syncs.

use std::net::TcpStream;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use resp::{Client, Reply};
use test_support::{Server, Signal, call, number, size, until, wait_until};

use crate::harness::{SERVER, command, engines, kill_under_load, on_disk, start, without_sync};

#[test]
fn concurrent_increments_are_exact_and_share_syncs() {
    const CLIENTS: u64 = 64;
    const ROUNDS: u64 = 50;
    let (server, dir) = on_disk(&["--sync", "always"]);
    let before = server.info("syncs_total");
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let mut db = server.connect();
                let mut last = 0;
                for _ in 0..ROUNDS {
                    let n = number(&call(&mut db, &["INCR", "n"]));
                    assert!(n > last, "{n} after {last}");
                    last = n;
                }
            });
        }
    });
    let syncs = server.info("syncs_total") - before;
    let total = number(&server.call(&["GET", "n"])) as u64;
    assert_eq!(total, CLIENTS * ROUNDS);
    assert!(syncs > 0, "nothing was synced");
    assert!(
        syncs * 2 < total,
        "{syncs} syncs for {total} acknowledged increments"
    );
    server.kill();
    let server = start(dir.path(), &[]);
    let after = number(&server.call(&["GET", "n"])) as u64;
    assert_eq!(after, total);
}

/// Increments `key` until the server stops answering. Returns the last acknowledged number.
fn count_up(mut client: Client<TcpStream>, key: &str) -> i64 {
    let mut acknowledged = 0;
    while let Ok(Reply::Integer(number)) = client.call(&[b"INCR", key.as_bytes()]) {
        acknowledged = number;
    }
    acknowledged
}

#[test]
fn sigkill_under_load_loses_no_acknowledged_write() {
    const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for sync in ["always", "interval", "never"] {
        let (mut server, dir) = on_disk(&["--sync", sync]);
        for round in 0..size(3, 10) {
            let writers = KEYS.map(|key| {
                let client = server.connect();
                thread::spawn(move || count_up(client, key))
            });
            kill_under_load(server, round);
            let acknowledged = writers.map(|writer| writer.join().unwrap());
            assert!(acknowledged.iter().any(|&count| count > 10));

            server = start(dir.path(), &["--sync", sync]);
            for (key, acknowledged) in KEYS.into_iter().zip(acknowledged) {
                // The store may contain one more write than the client got replies for.
                let stored = number(&server.call(&["GET", key]));
                assert!(stored >= acknowledged, "{sync}: {stored} < {acknowledged}");
            }
        }
    }
}

#[test]
fn sigterm_and_ctrl_c_finish_requests_and_keep_all_data() {
    for signal in [Signal::TERM, Signal::INT] {
        let (mut server, dir) = on_disk(&["--sync", "never"]);
        let client = server.connect();
        let writer = thread::spawn(|| count_up(client, "n"));
        let mut idle = server.raw();
        wait_until("the writer is under way", || {
            number(&server.call(&["GET", "n"])) > 10
        });
        assert!(!writer.is_finished(), "cut off before the signal");

        server.process.signal(signal);
        assert!(server.process.wait().unwrap().success());
        // Idle connections don't delay the stop.
        assert!(!server.log().contains("did not finish in time"));
        assert_eq!(idle.until_closed(), "");

        let stored = start(dir.path(), &[]).call(&["GET", "n"]);
        assert_eq!(number(&stored), writer.join().unwrap());
    }
}

#[test]
fn client_that_reads_no_replies_does_not_delay_the_shutdown() {
    let (mut server, _dir) = without_sync(&[]);
    let mut raw = server.raw();
    raw.set_large(1_000_000);
    // Request more data than the sockets' buffers can hold.
    for _ in 0..100 {
        raw.send(b"GET k\r\n");
    }
    let mut before = 0;
    until("the replies to fill the sockets", || {
        let sent = server.info("total_net_output_bytes");
        let has_stalled = sent > 1_000_000 && sent - before < 100_000;
        before = sent;
        thread::sleep(Duration::from_millis(50));
        has_stalled.then_some(())
    });
    let began = Instant::now();
    server.process.signal(Signal::TERM);
    assert!(server.process.wait().unwrap().success());
    // The server gives clients a limited time to read their replies.
    assert!(began.elapsed() > Duration::from_secs(4));
    server.wait_for_log("did not finish in time");
}

#[test]
fn server_waits_until_its_predecessor_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let mut old = Some(start(dir.path(), &[]));
    let command = command(SERVER, dir.path(), "--data-dir=.");
    let new = Server::start_watched(command, |log| {
        if let Some(old) = old.take_if(|_| log.contains("waiting for another process")) {
            old.kill();
        }
    });
    assert_eq!(new.keys(), 0);
}

#[test]
fn bgsave_replaces_the_backup_with_the_current_data() {
    for engine in engines(["kvs", "fjall"]) {
        let (server, _dir) = on_disk(&["--engine", engine]);
        server.play("a1 LASTSAVE => :0");
        set_and_save(&server, "first");
        set_and_save(&server, "second");
        assert!(number(&server.call(&["LASTSAVE"])) > 0);

        server.play("a1 FLUSHALL");
        assert_eq!(start(&data_dir(&server).join("bgsave"), &[]).keys(), 2);
    }
}

#[test]
fn bgsave_replaces_a_partly_deleted_backup() {
    let (server, _dir) = on_disk(&[]);
    let backup = data_dir(&server).join("bgsave");
    std::fs::create_dir(&backup).unwrap();
    std::fs::write(backup.join("LOCK"), "").unwrap();
    set_and_save(&server, "key");
    assert_eq!(start(&backup, &[]).keys(), 1);
}

#[test]
fn start_removes_the_files_of_an_interrupted_bgsave() {
    let (server, dir) = on_disk(&[]);
    let data_dir = data_dir(&server);
    server.kill();
    let path = |name| data_dir.join(name);
    let names = ["bgsave", "bgsave.partial", "bgsave.being-removed"];
    // Without `bgsave`, the server stopped between the two renamings, and the old backup must stay.
    for (first, left) in [(1, [false, false, true]), (0, [true, false, false])] {
        for name in &names[first..] {
            std::fs::create_dir_all(path(*name).join("file")).unwrap();
        }
        let _server = start(dir.path(), &[]);
        assert_eq!(names.map(|name| path(name).exists()), left);
    }
}

/// Sets `key`, and waits for a new backup.
fn set_and_save(server: &Server, key: &str) {
    server.play(&format!("a1 SET {key} 1"));
    server.play("a1 BGSAVE => +Background saving started");
    wait_until("the end of the backup", || {
        server.info("rdb_bgsave_in_progress") == 0
    });
}

/// Returns the directory that the server reports to clients.
fn data_dir(server: &Server) -> PathBuf {
    let mut raw = server.raw();
    raw.ask(b"CONFIG GET dir\r\nQUIT\r\n", b"*2\r\n$3\r\ndir\r\n");
    raw.until_closed().lines().nth(1).unwrap().into()
}
