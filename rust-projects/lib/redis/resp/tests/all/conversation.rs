//! Tests of the blocking client and the server's connection, over a prepared stream.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};

use bytes::Bytes;
use resp::{Client, ClientError, Connection, ConnectionError, Limits, Reply, ReplyError, Request};

/// A stream with prepared reads that records its writes.
#[derive(Debug, Default)]
struct Script {
    reads: VecDeque<io::Result<Vec<u8>>>,
    writes: Vec<Vec<u8>>,
}

impl Script {
    fn new(reads: impl IntoIterator<Item = &'static [u8]>) -> Self {
        let reads = reads.into_iter().map(|read| Ok(read.to_vec())).collect();
        Self {
            reads,
            writes: Vec::new(),
        }
    }

    fn then(mut self, failure: ErrorKind) -> Self {
        self.reads.push_back(Err(failure.into()));
        self
    }

    fn then_reads(mut self, read: &[u8]) -> Self {
        self.reads.push_back(Ok(read.to_vec()));
        self
    }
}

impl Read for Script {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let Some(read) = self.reads.pop_front().transpose()? else {
            return Ok(0);
        };
        buf[..read.len()].copy_from_slice(&read);
        Ok(read.len())
    }
}

impl Write for Script {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.writes.push(buf.to_vec());
        Ok(buf.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn connection(script: Script) -> Connection<Script> {
    Connection::new(script, Limits::default())
}

fn args(request: Option<Request>) -> Vec<Bytes> {
    request.expect("a request").args
}

#[test]
fn a_pipeline_is_answered_in_order_with_one_write_on_each_side() {
    let script = Script::new([&b"PING a\nPING b\n*2\r\n$4\r\nPI"[..], b"NG\r\n$1\r\nc\r\n"]);
    let mut server = connection(script);
    for expected in ["a", "b", "c"] {
        let args = args(server.read_request().unwrap());
        assert_eq!(args[1], expected);
        server.write_reply(&Reply::Bulk(args[1].clone())).unwrap();
    }
    assert!(server.read_request().unwrap().is_none());
    // The first two requests arrived together, and the third one later. So the server wrote two
    // replies at once, and then one.
    let writes = &server.stream().writes;
    assert_eq!(writes.len(), 2, "{writes:?}");
    assert_eq!(writes[0], b"$1\r\na\r\n$1\r\nb\r\n");
}

#[test]
fn many_replies_are_written_before_the_pipeline_ends() {
    let mut server = connection(Script::default());
    let reply = Reply::bulk(vec![b'v'; 1000]);
    for _ in 0..200 {
        server.write_reply(&reply).unwrap();
    }
    let writes = &server.stream().writes;
    assert_eq!(writes.len(), 3, "200 kB in pieces of 64 KiB");
}

#[test]
fn stream_that_ends_in_the_middle_of_a_request_is_an_error() {
    for cut in [&b"*1\r\n$4\r\nPI"[..], b"*1\r\n", b"PING", b"*"] {
        let end = connection(Script::new([cut])).read_request();
        assert!(matches!(end, Err(ConnectionError::Closed)), "{end:?}");
    }
    for clean in [&b""[..], b"\r\n", b"*0\r\n"] {
        let end = connection(Script::new([clean])).read_request().unwrap();
        assert!(end.is_none(), "{end:?}");
    }
}

#[test]
fn server_can_continue_a_request_after_a_read_timeout() {
    let script = Script::new([&b"*1\r\n$4\r\nPI"[..]])
        .then(ErrorKind::Interrupted)
        .then(ErrorKind::WouldBlock)
        .then_reads(b"NG\r\n");
    let mut server = connection(script);
    let timeout = server.read_request();
    assert!(
        matches!(&timeout, Err(ConnectionError::Io(error)) if error.kind() == ErrorKind::WouldBlock),
        "{timeout:?}"
    );
    assert_eq!(args(server.read_request().unwrap()), ["PING"]);
}

#[test]
fn a_client_writes_a_pipeline_at_once_and_reads_in_order() {
    let mut client = Client::new(Script::new([&b":1\r\n:2"[..], b"\r\n+OK\r\n"]));
    client.send(&[b"INCR", b"n"]).unwrap();
    client.send(&[b"INCR", b"n"]).unwrap();
    let early = client.call(&[b"PING"]);
    assert!(
        matches!(early, Err(ClientError::Unreceived(2))),
        "{early:?}"
    );
    assert_eq!(client.receive().unwrap(), Reply::Integer(1));
    assert_eq!(client.receive().unwrap(), Reply::Integer(2));
    assert_eq!(client.call(&[b"SET", b"n", b"0"]).unwrap(), Reply::OK);
    let incr = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
    let set = b"*3\r\n$3\r\nSET\r\n$1\r\nn\r\n$1\r\n0\r\n".to_vec();
    assert_eq!(client.stream().writes, [incr.repeat(2), set]);
}

#[test]
fn client_skips_push_messages_while_it_waits_for_a_reply() {
    let push = b">1\r\n+news\r\n";
    let mut client = Client::new(Script::new([&push[..], b"+OK\r\n", push]));
    assert_eq!(client.call(&[b"PING"]).unwrap(), Reply::OK);
    let news = Reply::Push(vec![Reply::Simple("news".into())]);
    assert_eq!(client.receive().unwrap(), news);
}

#[test]
fn client_refuses_further_calls_after_a_timeout() {
    let script = Script::default()
        .then(ErrorKind::WouldBlock)
        .then_reads(b"+late\r\n+OK\r\n");
    let mut client = Client::new(script);
    let timeout = client.call(&[b"GET", b"slow"]);
    assert!(matches!(timeout, Err(ClientError::TimedOut)), "{timeout:?}");
    let next = client.call(&[b"PING"]);
    assert!(matches!(next, Err(ClientError::Closed)), "{next:?}");
}

#[test]
fn closed_connection_and_malformed_reply_are_distinct_errors() {
    for cut in [&b""[..], b"$5\r\nab"] {
        let end = Client::new(Script::new([cut])).call(&[b"PING"]);
        assert!(matches!(end, Err(ClientError::Closed)), "{end:?}");
    }
    let mut client = Client::new(Script::new([&b"HTTP/1.1 400\r\n"[..], b"+OK\r\n"]));
    let refused = client.call(&[b"PING"]);
    assert!(
        matches!(
            refused,
            Err(ClientError::Protocol(ReplyError::UnknownType(b'H')))
        ),
        "{refused:?}"
    );
    let next = client.call(&[b"PING"]);
    assert!(matches!(next, Err(ClientError::Closed)), "{next:?}");
}
