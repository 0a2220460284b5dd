//! A node without a majority sends its clients away, except those that accept stale data.

use resp::Reply;
use test_support::client_commands::exchange;
use test_support::waiting::Players;
use test_support::{call, connect, until};

use crate::support::start_cluster;

#[test]
#[ignore = "slow"]
fn cut_off_leader_sends_its_clients_away() {
    let mut cluster = start_cluster(3, "");
    cluster.ask(1, &["SET", "key", "value"]);
    let id = cluster.leader();
    let port = cluster.port(id);

    let mut players = Players::new([port; 2]);
    players.play(
        "
        a1 GET key => value
        a2 BLPOP jobs 0 => waits
        a3 SUBSCRIBE news => *3 subscribe news :1
        a4 READONLY
        a4 SUBSCRIBE news => *3 subscribe news :1
        a5 READONLY
        a6 READONLY
        a6 CLIENT TRACKING ON
        ",
    );

    // The connections to paused nodes stay open, as in a network that drops packets.
    for other in (1..=3).filter(|&other| other != id) {
        cluster.node(other).pause();
    }
    players.play(
        "
        a1 => is closed
        a2 => is closed
        a3 => is closed
        a4 => is closed
        a6 => is closed
        a5 GET key => value
        ",
    );

    assert!(exchange(port, "INFO raft\nQUIT\n").contains("raft_leader:none"));
    assert_eq!(exchange(port, "SENTINEL MASTERS\n"), "");
    // The node may be behind, so a new subscriber could get messages for a second time.
    assert!(exchange(port, "SUBSCRIBE news\n").ends_with("news\r\n:1\r\n"));

    for id in 1..=3 {
        cluster.node(id).resume();
    }
    cluster.ask(id, &["SENTINEL", "MASTERS"]);
}

#[test]
#[ignore = "slow"]
fn node_without_majority_answers_only_stale_reads() {
    let mut cluster = start_cluster(3, "");
    assert_eq!(cluster.ask(1, &["SET", "key", "value"]), Reply::OK);
    let survivor = cluster.leader() % 3 + 1;
    assert_eq!(cluster.ask(survivor, &["GET", "key"]), Reply::bulk("value"));

    let mut stale = connect(cluster.port(survivor));
    assert_eq!(call(&mut stale, &["READONLY"]), Reply::OK);
    let mut strict = connect(cluster.port(survivor));
    for other in (1..=3).filter(|&id| id != survivor) {
        cluster.kill(other);
    }
    until("the node closes the connection", || {
        strict.call(&[b"GET", b"key"]).err()
    });

    assert_eq!(call(&mut stale, &["GET", "key"]), Reply::bulk("value"));
    assert_eq!(call(&mut stale, &["MULTI"]), Reply::OK);
    call(&mut stale, &["GET", "key"]);
    call(&mut stale, &["EXISTS", "other"]);
    assert_eq!(
        call(&mut stale, &["EXEC"]),
        Reply::Array(vec![Reply::bulk("value"), Reply::Integer(0)])
    );

    // A local cache that is filled now would never be invalidated.
    let mut caching = connect(cluster.port(survivor));
    assert_eq!(call(&mut caching, &["READONLY"]), Reply::OK);
    let _ = caching.call(&[b"CLIENT", b"TRACKING", b"ON"]);
    until("the node closes the tracking connection", || {
        caching.call(&[b"GET", b"key"]).err()
    });

    let is_refused =
        |reply: &Reply| matches!(reply, Reply::Error(text) if text.starts_with("CLUSTERDOWN"));
    let written = call(&mut stale, &["SET", "key", "other"]);
    assert!(is_refused(&written), "{written:?}");

    assert_eq!(call(&mut stale, &["READWRITE"]), Reply::OK);
    let read = call(&mut stale, &["GET", "key"]);
    assert!(is_refused(&read), "{read:?}");
    assert!(matches!(stale.receive(), Err(resp::ClientError::Closed)));
}
