//! Tests of TTLs while the wall clock jumps.

use std::path::Path;
use std::process::Command;

use redis::Commands;
use test_support::{FakeClock, skip, until};

use crate::harness::{SERVER, Server};

const DAY_S: i64 = 86_400;

fn start(dir: &Path, clock: &FakeClock) -> Server {
    let mut command = Command::new(SERVER);
    command.arg("--data-dir").arg(dir.join("data"));
    clock.attach(&mut command);
    Server::run(command).unwrap()
}

#[test]
fn clock_jump_affects_only_absolute_expiry_times() {
    let dir = tempfile::tempdir().unwrap();
    let Some(clock) = FakeClock::new(&dir.path().join("clock")) else {
        return skip("libfaketime is not installed");
    };
    let mut server = start(dir.path(), &clock);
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
        server = start(dir.path(), &clock);
        let ttl: i64 = server.connect().ttl("relative").unwrap();
        assert!((1..=3600).contains(&ttl), "{ttl}");
    }
}

#[test]
fn expired_key_stays_gone_if_the_clock_is_set_back() {
    let dir = tempfile::tempdir().unwrap();
    let Some(clock) = FakeClock::new(&dir.path().join("clock")) else {
        return skip("libfaketime is not installed");
    };
    for (days, option) in [(1, "PXAT"), (2, "PX")] {
        let server = start(dir.path(), &clock);
        let mut db = server.connect();
        let (s, us): (u64, u64) = redis::cmd("TIME").query(&mut db).unwrap();
        let time = 5 + u64::from(option == "PXAT") * (s * 1000 + us / 1000);
        let set = ("key", "x", option, time);
        redis::cmd("SET").arg(set).exec(&mut db).unwrap();
        // The server usually stops before its next search for expired keys.
        while db.exists("key").unwrap() {}
        assert!(server.terminate().success());
        clock.set_offset(-days * DAY_S).unwrap();
        assert_eq!(start(dir.path(), &clock).keys(), 0, "{option}");
    }
}
