//! Tests of the server's replies to valid and invalid input.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use project_3::{KvStore, Server};
use resp::{Client, Reply};
use test_support::DEADLINE;

/// Starts a server that runs as long as the test process.
fn server() -> SocketAddr {
    server_with_idle_timeout(2 * DEADLINE)
}

fn server_with_idle_timeout(timeout: Duration) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        let directory = tempfile::tempdir().unwrap();
        let store = KvStore::open(directory.path()).unwrap();
        Server::new(store).with_idle_timeout(timeout).run(&listener)
    });
    addr
}

fn client(addr: SocketAddr) -> Client<TcpStream> {
    Client::connect(addr, DEADLINE).unwrap()
}

fn error(reply: Reply) -> String {
    match reply {
        Reply::Error(message) => message.into_owned(),
        other => panic!("not an error: {other:?}"),
    }
}

/// Sends `bytes`, closes the sending side, and returns everything that the server sends until it
/// closes the connection.
fn exchange(addr: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.write_all(bytes).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn ping_set_get_and_del_reply_as_in_redis() {
    let mut client = client(server());
    let mut call = |args: &[&[u8]]| client.call(args).unwrap();
    assert_eq!(call(&[b"PING"]), Reply::Simple("PONG".into()));
    assert_eq!(call(&[b"ping", b"hello"]), Reply::bulk("hello"));
    assert_eq!(call(&[b"GET", b"k"]), Reply::Null);
    assert_eq!(call(&[b"SET", b"k", b"v"]), Reply::OK);
    assert_eq!(call(&[b"GET", b"k"]), Reply::bulk("v"));
    assert_eq!(call(&[b"DEL", b"k", b"k", b"other"]), Reply::Integer(1));
    assert_eq!(call(&[b"GET", b"k"]), Reply::Null);
}

#[test]
fn a_refused_request_changes_nothing_and_keeps_the_connection() {
    let mut client = client(server());
    let mut call = |args: &[&[u8]]| client.call(args).unwrap();
    assert!(error(call(&[b"NONSENSE"])).starts_with("ERR unknown command"));
    assert!(error(call(&[b"GET"])).starts_with("ERR wrong number of arguments"));
    assert!(error(call(&[b"SET", b"k", b"v", b"EX", b"1"])).contains("kvs-server"));
    assert!(error(call(&[b"SET", b"k", b"\xff"])).contains("UTF-8"));
    assert!(error(call(&[b"INCR", b"k"])).contains("kvs-server-5"));
    let too_long = vec![b'k'; 1 << 20];
    assert!(error(call(&[b"SET", &too_long, b"v"])).contains("limit"));
    assert_eq!(call(&[b"GET", b"k"]), Reply::Null);
}

#[test]
fn malformed_input_gets_an_error_and_the_server_continues() {
    let addr = server();
    for bytes in [
        &b"*1\r\n$nonsense\r\n"[..],
        b"*-99999999999999999999\r\n",
        b"*1\r\n$999999999999\r\n",
        b"*99999999\r\n",
    ] {
        let answer = exchange(addr, bytes);
        assert!(answer.starts_with("-ERR"), "{bytes:?} gave {answer:?}");
    }
    // The request is incomplete, so there is no reply.
    assert_eq!(exchange(addr, b"*2\r\n$3\r\nGET\r\n$5\r\nab"), "");
    assert_eq!(exchange(addr, b"*1\r\n$4\r\nPING\r\n"), "+PONG\r\n");
}

#[test]
fn silent_connection_is_closed_so_the_next_client_is_served() {
    let addr = server_with_idle_timeout(Duration::from_millis(200));
    let silent = TcpStream::connect(addr).unwrap();
    let mut half_open = TcpStream::connect(addr).unwrap();
    half_open.write_all(b"*2\r\n$3\r\nGE").unwrap();
    let next = TcpStream::connect(addr).unwrap();

    // The server takes one connection at a time, so each end shows that it has left the earlier
    // ones.
    for mut stream in [&silent, &half_open, &next] {
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
}
