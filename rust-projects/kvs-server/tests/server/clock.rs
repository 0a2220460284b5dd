//! Tests of TTLs while the wall clock jumps.

use std::path::Path;
use std::process::Command;

use resp::Reply;
use test_support::{FakeClock, Server, call, number, wait_until};

use crate::harness::SERVER;

const DAY_S: i64 = 86_400;

fn start(dir: &Path, clock: &FakeClock) -> Server {
    let mut command = Command::new(SERVER);
    command.arg("--data-dir").arg(dir.join("data"));
    clock.attach(&mut command);
    Server::start(command)
}

#[test]
#[ignore = "needs libfaketime"]
fn clock_jump_affects_only_absolute_expiry_times() {
    let dir = tempfile::tempdir().unwrap();
    let clock = FakeClock::new(&dir.path().join("clock")).expect("libfaketime is installed");
    let mut server = start(dir.path(), &clock);
    server.play("a1 SET relative x EX 3600");
    let in_an_hour = number(&server.call(&["EXPIRETIME", "relative"]));
    server.play(&format!(
        "a1 SET absolute x\n a1 EXPIREAT absolute {in_an_hour} => :1"
    ));

    clock.set_offset(DAY_S).unwrap();
    wait_until("the server removes the key with the absolute time", || {
        server.info("expired_keys") == 1
    });
    // The TTL also lasts across restarts, even if the clock is set back in between.
    for offset in [DAY_S, -DAY_S] {
        assert!(server.terminate().success());
        clock.set_offset(offset).unwrap();
        server = start(dir.path(), &clock);
        let ttl = number(&server.call(&["TTL", "relative"]));
        assert!((1..=3600).contains(&ttl), "{ttl}");
    }
}

#[test]
#[ignore = "needs libfaketime"]
fn expired_key_stays_gone_if_the_clock_is_set_back() {
    let dir = tempfile::tempdir().unwrap();
    let clock = FakeClock::new(&dir.path().join("clock")).expect("libfaketime is installed");
    for (days, option) in [(1, "PXAT"), (2, "PX")] {
        let mut server = start(dir.path(), &clock);
        let mut db = server.connect();
        let Reply::Array(now) = call(&mut db, &["TIME"]) else {
            panic!("TIME returns seconds and microseconds")
        };
        let now_ms = number(&now[0]) * 1000 + number(&now[1]) / 1000;
        let time = if option == "PXAT" { now_ms + 5 } else { 5 };
        let set = ["SET", "key", "x", option, &time.to_string()];
        assert_eq!(call(&mut db, &set), Reply::OK);

        // The server usually stops before its next search for expired keys.
        while number(&call(&mut db, &["EXISTS", "key"])) == 1 {}
        assert!(server.terminate().success());
        clock.set_offset(-days * DAY_S).unwrap();
        assert_eq!(start(dir.path(), &clock).keys(), 0, "{option}");
    }
}
