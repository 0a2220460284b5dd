//! READONLY: a node without a majority still answers reads from its own state, for clients that asked for this.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod support;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use support::place;
use test_support::{call, connect, leader, until};
use wire::Reply;

#[test]
fn node_without_majority_answers_only_stale_reads() {
    let place = place(3, 3);
    let mut nodes: Vec<_> = (1..=3).map(|id| Some(place.start(id))).collect();
    assert_eq!(place.ask(1, &["SET", "key", "value"]), Reply::OK);
    let survivor = leader(place.port(1)) % 3 + 1;
    assert_eq!(place.ask(survivor, &["GET", "key"]), Reply::bulk("value"));
    let mut stale = connect(place.port(survivor));
    assert_eq!(call(&mut stale, &["READONLY"]), Reply::OK);
    for other in (1..=3).filter(|&id| id != survivor) {
        nodes[other - 1].take().unwrap().kill();
    }
    let mut strict = connect(place.port(survivor));
    let is_refused =
        |reply: &Reply| matches!(reply, Reply::Error(text) if text.starts_with("CLUSTERDOWN"));
    until("the node notices that no node leads", || {
        is_refused(&call(&mut strict, &["GET", "key"])).then_some(())
    });
    assert_eq!(call(&mut stale, &["GET", "key"]), Reply::bulk("value"));
    assert_eq!(call(&mut stale, &["MULTI"]), Reply::OK);
    call(&mut stale, &["GET", "key"]);
    call(&mut stale, &["EXISTS", "other"]);
    assert_eq!(
        call(&mut stale, &["EXEC"]),
        Reply::Array(vec![Reply::bulk("value"), Reply::Integer(0)])
    );
    let written = call(&mut stale, &["SET", "key", "other"]);
    assert!(is_refused(&written), "{written:?}");
    assert_eq!(call(&mut stale, &["READWRITE"]), Reply::OK);
    let read = call(&mut stale, &["GET", "key"]);
    assert!(is_refused(&read), "{read:?}");
}

#[test]
fn stale_reads_that_have_waited_five_seconds_are_refused() {
    let place = place(1, 1);
    let mut node = place.start(1);
    assert_eq!(place.ask(1, &["SET", "k", &"x".repeat(65_000)]), Reply::OK);
    let line = |stream: &TcpStream| BufReader::new(stream).lines().next().unwrap().unwrap();
    let readonly = |_| {
        let mut stream = TcpStream::connect(("127.0.0.1", place.port(1))).unwrap();
        stream.write_all(b"READONLY\r\n").unwrap();
        assert_eq!(line(&stream), "+OK");
        stream
    };
    let streams: Vec<_> = (0..50).map(readonly).collect();
    let slow = format!("MGET{}\r\n", " k".repeat(9000));
    for mut stream in &streams {
        stream.write_all(slow.as_bytes()).unwrap();
    }
    line(&streams[0]);
    // The other reads are in the queue, and reach the time limit during the pause.
    assert!(node.pause(true));
    std::thread::sleep(Duration::from_secs(5));
    assert!(node.pause(false));
    assert!(streams[1..].iter().any(|it| line(it).starts_with("-BUSY")));
}
