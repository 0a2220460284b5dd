//! The start of a cache that is above its limit, and the log of its evictions.

use resp::Reply;
use test_support::{Server, stderr};

use crate::harness::{SERVER, on_disk, run, start};

const CACHE: [&str; 2] = ["--maxmemory=1mb", "--maxmemory-policy=allkeys-lru"];

/// Tries to write `count` values of 100 kB. Returns the number that the server has accepted.
pub(crate) fn write_values(server: &Server, count: usize) -> usize {
    let value = "x".repeat(100_000);
    let replies = (0..count).map(|key| server.call(&["SET", &key.to_string(), &value]));
    replies.filter(|reply| *reply == Reply::OK).count()
}

#[test]
fn data_far_above_the_implied_limit_stops_the_start() {
    let (mut server, dir) = on_disk(&[]);
    write_values(&server, 12);
    server.terminate();

    let options = format!("--data-dir=. --addr=127.0.0.1:0 {}", CACHE.join(" "));
    let refusal = run(SERVER, dir.path(), &options);
    assert_eq!(refusal.status.code(), Some(2));
    assert!(stderr(&refusal).contains("pass --max-data-size 1048576"));

    for (remedy, keys) in [("--max-data-size=0", 12), ("--max-data-size=1048576", 10)] {
        let server = start(dir.path(), &[CACHE[0], CACHE[1], remedy]);
        assert_eq!(server.keys(), keys);
    }
}

#[test]
fn data_slightly_above_the_implied_limit_is_evicted() {
    let (mut server, dir) = on_disk(&[]);
    write_values(&server, 11);
    server.terminate();
    assert_eq!(start(dir.path(), &CACHE).keys(), 10);
}

#[test]
fn idle_cache_restarts_after_a_large_write() {
    let (mut server, dir) = on_disk(&CACHE);
    write_values(&server, 10);
    server.call(&["SET", "large", &"x".repeat(500_000)]);
    server.wait_for_log("evicting keys");
    server.terminate();
    assert_eq!(start(dir.path(), &CACHE).keys(), 6);
}

#[test]
fn eviction_is_logged_once_with_its_limit() {
    let (mut server, _dir) = on_disk(&CACHE);
    write_values(&server, 30);
    server.terminate();
    server.wait_for_log("has stopped");
    let line = "evicting keys, because the data has reached its size limit";
    assert_eq!(server.log().matches(line).count(), 1);

    let (server, _dir) = on_disk(&[CACHE[0], CACHE[1], "--max-data-size=0"]);
    for number in 0..100 {
        server.call(&["SET", &format!("{number}:{}", "x".repeat(20_000)), "1"]);
    }
    server.wait_for_log("evicting keys, because the keys have filled the memory budget");
}
