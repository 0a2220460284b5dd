//! Tests that acknowledged writes survive crashes, and that concurrent writes share syncs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use redis::Commands;
use test_support::{Signal, until};

use crate::harness::{Server, engines};

#[test]
fn concurrent_increments_are_exact_and_share_syncs() {
    const CLIENTS: u64 = 64;
    const ROUNDS: u64 = 50;
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &["--sync", "always"]);
    let before = server.info("syncs_total");
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let mut db = server.connect();
                let mut last = 0;
                for _ in 0..ROUNDS {
                    let n: u64 = db.incr("n", 1).unwrap();
                    assert!(n > last, "{n} after {last}");
                    last = n;
                }
            });
        }
    });
    let syncs = server.info("syncs_total") - before;
    let total: u64 = server.connect().get("n").unwrap();
    assert_eq!(total, CLIENTS * ROUNDS);
    assert!(syncs > 0, "nothing was synced");
    assert!(
        syncs * 2 < total,
        "{syncs} syncs for {total} acknowledged increments"
    );
    server.kill();
    let server = Server::start(dir.path(), &[]);
    let after: u64 = server.connect().get("n").unwrap();
    assert_eq!(after, total);
}

/// Lets each writer count up its own key until the server is killed. Returns the last acknowledged
/// number of each writer.
fn count_up_until_killed(server: Server, writers: usize, run_for: Duration) -> Vec<u64> {
    let addr = server.addr;
    let counting: Vec<_> = (0..writers)
        .map(|writer| {
            thread::spawn(move || {
                let client = redis::Client::open(format!("redis://{addr}/")).unwrap();
                let Ok(mut db) = client.get_connection() else {
                    return 0;
                };
                let key = format!("writer:{writer}");
                let mut acknowledged = 0;
                while let Ok(n) = db.incr::<_, _, u64>(&key, 1) {
                    acknowledged = n;
                }
                acknowledged
            })
        })
        .collect();
    thread::sleep(run_for);
    server.kill();
    counting
        .into_iter()
        .map(|writer| writer.join().unwrap())
        .collect()
}

#[test]
fn sigkill_under_load_loses_no_acknowledged_write() {
    const KILLS: u64 = 10;
    const WRITERS: usize = 8;
    for sync in ["always", "interval", "never"] {
        let dir = tempfile::tempdir().unwrap();
        let mut progress = 0;
        for round in 0..KILLS {
            let server = Server::start(dir.path(), &["--sync", sync]);
            let run_for = Duration::from_millis(20 + 13 * round);
            let acknowledged = count_up_until_killed(server, WRITERS, run_for);
            let server = Server::start(dir.path(), &["--sync", sync]);
            let mut db = server.connect();
            for (writer, acknowledged) in acknowledged.into_iter().enumerate() {
                let stored: Option<u64> = db.get(format!("writer:{writer}")).unwrap();
                let stored = stored.unwrap_or(0);
                // The store may contain one more write than the client got replies for.
                assert!(
                    stored >= acknowledged,
                    "{sync}, kill {round}: writer {writer} heard {acknowledged}, found {stored}"
                );
                progress = progress.max(acknowledged);
            }
            server.kill();
        }
        assert!(progress > KILLS, "the writers hardly wrote: {progress}");
    }
}

#[test]
fn sigterm_and_ctrl_c_finish_requests_and_keep_all_data() {
    for signal in [Signal::TERM, Signal::INT] {
        let dir = tempfile::tempdir().unwrap();
        let mut server = Server::start(dir.path(), &["--sync", "never"]);
        let addr = server.addr;
        let stopped = AtomicBool::new(false);
        let acknowledged = thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let client = redis::Client::open(format!("redis://{addr}/")).unwrap();
                let mut db = client.get_connection().unwrap();
                let mut acknowledged = 0;
                while let Ok(n) = db.incr::<_, _, u64>("n", 1) {
                    acknowledged = n;
                }
                assert!(stopped.load(Ordering::Acquire), "cut off before the signal");
                acknowledged
            });
            let mut idle = server.raw();
            let mut observer = server.connect();
            until("the writer to be under way", || {
                let n: Option<u64> = observer.get("n").unwrap();
                n.filter(|&n| n > 10)
            });
            stopped.store(true, Ordering::Release);
            let began = Instant::now();
            server.process.signal(signal);
            assert!(server.process.wait().unwrap().success());
            // Idle connections don't delay the stop.
            assert!(began.elapsed() < Duration::from_secs(5));
            assert_eq!(idle.until_closed(), "");
            writer.join().unwrap()
        });
        assert!(acknowledged > 10);
        let server = Server::start(dir.path(), &[]);
        let stored: u64 = server.connect().get("n").unwrap();
        assert_eq!(stored, acknowledged);
    }
}

#[test]
fn client_that_reads_no_replies_does_not_delay_the_shutdown() {
    let (mut server, _dir) = Server::in_memory(&[]);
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
    assert!(began.elapsed() < Duration::from_secs(30));
    until("the log to say so", || {
        server
            .log()
            .contains("did not finish in time")
            .then_some(())
    });
}

#[test]
fn server_waits_until_its_predecessor_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let mut old = Some(Server::start(dir.path(), &[]));
    let mut command = std::process::Command::new(crate::harness::SERVER);
    command.arg("--data-dir").arg(dir.path());
    let new = Server::run_watched(command, |log| {
        if let Some(old) = old.take_if(|_| log.contains("waiting for another process")) {
            old.kill();
        }
    });
    assert_eq!(new.unwrap().keys(), 0);
}

#[test]
fn bgsave_replaces_the_backup_with_the_current_data() {
    for engine in engines(["kvs", "fjall"]) {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(dir.path(), &["--engine", engine]);
        let mut db = server.connect();
        server.raw().ask(b"LASTSAVE\r\n", b":0\r\n");
        for key in ["first", "second"] {
            let () = db.set(key, 1).unwrap();
            server
                .raw()
                .ask(b"BGSAVE\r\n", b"+Background saving started\r\n");
            until("the end of the backup", || {
                (server.info("rdb_bgsave_in_progress") == 0).then_some(())
            });
        }
        assert!(redis::cmd("LASTSAVE").query::<u64>(&mut db).unwrap() > 0);
        server.raw().ask(b"FLUSHALL\r\n", b"+OK\r\n");
        let (_, data_dir): (String, String) = redis::cmd("CONFIG")
            .arg(&["GET", "dir"])
            .query(&mut db)
            .unwrap();
        let backup = std::path::Path::new(&data_dir).join("bgsave");
        assert_eq!(Server::start(&backup, &[]).keys(), 2);
    }
}

#[test]
fn bgsave_replaces_a_partly_deleted_backup() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    let mut db = server.connect();
    let () = db.set("key", 1).unwrap();
    let (_, data_dir): (String, String) = redis::cmd("CONFIG")
        .arg(&["GET", "dir"])
        .query(&mut db)
        .unwrap();
    let backup = std::path::Path::new(&data_dir).join("bgsave");
    std::fs::create_dir(&backup).unwrap();
    std::fs::write(backup.join("LOCK"), "").unwrap();
    server
        .raw()
        .ask(b"BGSAVE\r\n", b"+Background saving started\r\n");
    until("the end of the backup", || {
        (server.info("rdb_bgsave_in_progress") == 0).then_some(())
    });
    assert_eq!(Server::start(&backup, &[]).keys(), 1);
}

#[test]
fn start_removes_the_files_of_an_interrupted_bgsave() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    let (_, data_dir): (String, String) = redis::cmd("CONFIG")
        .arg(&["GET", "dir"])
        .query(&mut server.connect())
        .unwrap();
    server.kill();
    let path = |name| std::path::Path::new(&data_dir).join(name);
    let names = ["bgsave", "bgsave.partial", "bgsave.being-removed"];
    // Without `bgsave`, the server stopped between the two renamings, and the old backup must stay.
    for (first, left) in [(1, [false, false, true]), (0, [true, false, false])] {
        for name in &names[first..] {
            std::fs::create_dir_all(path(*name).join("file")).unwrap();
        }
        let _server = Server::start(dir.path(), &[]);
        assert_eq!(names.map(|name| path(name).exists()), left);
    }
}
