//! Clients that wait in a blocking command, or for messages.

use test_support::tracking::check_tracking;
use test_support::waiting::{Players, PublishCounts, check_waiting_clients};
use test_support::{call, connect, info_number};

use crate::harness::{on_disk, without_sync};

#[test]
fn clients_wait_and_receive() {
    let (server, _dir) = on_disk(&[]);
    check_waiting_clients([server.addr.port(); 2], PublishCounts::AllServers);
}

#[test]
fn caches_of_clients_are_invalidated() {
    let (server, _dir) = without_sync(&[]);
    check_tracking([server.addr.port(); 2]);
}

#[test]
fn eviction_invalidates_the_key() {
    let (server, _dir) = on_disk(&[]);
    server.play(
        "
        a1 HELLO 3 => ...
        a1 CLIENT TRACKING ON
        a1 SET key 1
        a1 GET key => 1
        a2 CONFIG SET maxmemory-policy allkeys-lru maxmemory 1
        a2 DBSIZE => :0
        a1 => *2 invalidate *1 key
        ",
    );
}

#[test]
fn keys_that_the_server_stops_tracking_are_invalidated() {
    const KEYS: usize = 1000;
    let (server, _dir) = without_sync(&["--max-client-memory-mib=16"]);
    let port = server.addr.port();
    let mut client = connect(port);
    call(&mut client, &["HELLO", "3"]);
    call(&mut client, &["CLIENT", "TRACKING", "ON"]);

    let keys = Vec::from_iter((0..KEYS).map(|number| format!("{number:04000}")));
    let mut request = vec!["EXISTS"];
    request.extend(keys.iter().map(String::as_str));
    call(&mut client, &request);

    let tracked = info_number(port, "tracking_total_items") as usize;
    assert!((1..KEYS).contains(&tracked), "{tracked}");
    for _ in tracked..KEYS {
        assert!(matches!(client.receive(), Ok(resp::Reply::Push(_))));
    }
}

#[test]
fn idle_timeout_spares_a_waiting_client() {
    let (server, _dir) = without_sync(&[]);
    let mut players = Players::new([server.addr.port(); 2]);
    players.play("a1 BLPOP q 0 => waits\n a2 CONFIG SET timeout 2\n a2 => is closed");
    assert_eq!(info_number(server.addr.port(), "blocked_clients"), 1);
}
