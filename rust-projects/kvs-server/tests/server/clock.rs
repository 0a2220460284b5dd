//! Tests of TTLs while the wall clock jumps.

use std::process::Command;

use redis::Commands;
use test_support::{FakeClock, skip, until};

use crate::harness::{SERVER, Server};

const DAY_S: i64 = 86_400;

#[test]
fn clock_jump_affects_only_absolute_expiry_times() {
    let dir = tempfile::tempdir().unwrap();
    let Some(clock) = FakeClock::new(&dir.path().join("clock")) else {
        return skip("libfaketime is not installed");
    };
    let start = || {
        let mut command = Command::new(SERVER);
        command.arg("--data-dir").arg(dir.path().join("data"));
        clock.attach(&mut command);
        Server::run(command).unwrap()
    };
    let mut server = start();
    let mut db = server.connect();
    let () = db.set_ex("relative", "x", 3600).unwrap();
    let () = db.set("absolute", "x").unwrap();
    let in_an_hour: i64 = db.expire_time("relative").unwrap();
    let () = db.expire_at("absolute", in_an_hour).unwrap();

    clock.set_offset(DAY_S).unwrap();
    until("the server removes the key with the absolute time", || {
        (server.info("expired_keys") == 1).then_some(())
    });
    // The TTL also lasts across restarts, even if the clock is set back in between.
    for offset in [DAY_S, -DAY_S] {
        assert!(server.terminate().success());
        clock.set_offset(offset).unwrap();
        server = start();
        let ttl: i64 = server.connect().ttl("relative").unwrap();
        assert!((1..=3600).contains(&ttl), "{ttl}");
    }
}
