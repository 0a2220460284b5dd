//! Requests that arrive while a write waits for its sync.

use std::net::Shutdown;

use test_support::wait_until;

use super::*;

const OLD: &str = "$3\r\nold\r\n";
const NEW: &str = "$3\r\nnew\r\n";

impl TestServer {
    /// Starts a server on which `key` is `old`.
    fn with_key() -> Self {
        let server = Self::start(SyncPolicy::Always);
        assert_eq!(call(&mut server.client(), "SET key old"), Reply::OK);
        server
    }

    /// Holds all syncs, and waits until the server has executed the write `request` of `stream`.
    fn write_pending(&self, stream: &mut TcpStream, request: &str) {
        let position = self.engine.applied();
        self.disk.hold_syncs();
        stream.write_all(request.as_bytes()).unwrap();
        self.wait_until_applied(position + 1);
    }

    /// Works like [`Self::write_pending`] on a new connection.
    fn pending(&self, request: &str) -> TcpStream {
        let mut stream = self.send("");
        self.write_pending(&mut stream, request);
        stream
    }
}

#[test]
fn write_is_answered_only_after_its_sync() {
    let server = TestServer::with_key();
    let mut writer = server.pending("SET key new\r\n");
    // This write changes nothing, but its reply reveals the pending one.
    let mut other = server.send("SET key other NX GET\r\n");
    assert_silent(&mut writer);
    assert_silent(&mut other);

    server.disk.release_syncs();
    assert_receives(&mut writer, "+OK\r\n");
    assert_receives(&mut other, NEW);
}

#[test]
fn read_neither_waits_for_a_pending_write_nor_sees_it() {
    let server = TestServer::with_key();
    let mut writer = server.pending("MSET key new added 1\r\n");
    let mut reader = server.send("GET key\r\nEXISTS added\r\nMULTI\r\nGET key\r\nEXEC\r\n");
    assert_receives(
        &mut reader,
        &format!("{OLD}:0\r\n+OK\r\n+QUEUED\r\n*1\r\n{OLD}"),
    );

    server.disk.release_syncs();
    assert_receives(&mut writer, "+OK\r\n");
    reader.write_all(b"GET key\r\n").unwrap();
    assert_receives(&mut reader, NEW);
}

#[test]
fn connection_executes_further_requests_during_a_sync() {
    let server = TestServer::with_key();
    let mut client = server.pending("SET key new\r\n");
    for request in [
        "GET key\r\nINCR n\r\n",
        "PING\r\nMULTI\r\nINCR n\r\nEXEC\r\n",
    ] {
        server.write_pending(&mut client, request);
    }
    client.write_all(b"GET key\r\n").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    assert_silent(&mut client);

    server.disk.release_syncs();
    let replies = format!("+OK\r\n{NEW}:1\r\n+PONG\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n{NEW}");
    assert_receives(&mut client, &replies);
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
}

#[test]
fn each_reply_leaves_after_its_own_sync() {
    let server = TestServer::with_key();
    let mut client = server.pending("INCR n\r\n");
    wait_until("the sync begins", || server.disk.held_syncs() == 1);
    server.write_pending(&mut client, "INCR n\r\n");

    server.disk.release_sync(0);
    assert_receives(&mut client, ":1\r\n");
    assert_silent(&mut client);
    server.disk.release_syncs();
    assert_receives(&mut client, ":2\r\n");
}

#[test]
fn all_held_replies_become_unknown_after_a_failed_sync() {
    let server = TestServer::with_key();
    let mut client = server.pending("SET key new\r\n");
    server.write_pending(&mut client, "GET key\r\nINCR n\r\n");
    client.shutdown(Shutdown::Write).unwrap();
    server.disk.fail_from(1, Fault::IoLosingData, is_sync);
    server.disk.release_syncs();

    let replies = std::io::read_to_string(client).unwrap();
    let errors = Vec::from_iter(replies.lines().map(|line| line.starts_with("-UNKNOWN")));
    assert_eq!(errors, [true; 3], "{replies}");
}

#[test]
fn held_replies_precede_the_end_of_the_connection() {
    for (last, reply) in [("QUIT\r\n", "+OK\r\n"), ("*1\r\n?", "-ERR Protocol error")] {
        let server = TestServer::with_key();
        let mut client = server.pending("INCR n\r\n");
        server.write_pending(&mut client, &format!("INCR n\r\n{last}"));
        server.disk.release_syncs();
        assert_receives(&mut client, &format!(":1\r\n:2\r\n{reply}"));
    }
}

#[test]
fn key_does_not_expire_if_a_pending_write_has_renewed_it() {
    let server = TestServer::with_key();
    // The key must still exist when it is renewed, however slow this test is.
    let mut writer = server.client();
    for ttl_ms in (5..).map(|power| 1 << power) {
        call(&mut writer, &format!("SET key old PX {ttl_ms}"));
        let expiry_ms = server.store.host.clock.now().steady_ms + ttl_ms;
        let _renewal = server.pending("MULTI\r\nPERSIST key\r\nINCR n\r\nEXEC\r\n");
        if server.store.host.clock.now().steady_ms < expiry_ms - ttl_ms / 2 {
            wait_until("the old TTL ends", || {
                server.store.host.clock.now().steady_ms > expiry_ms
            });
            break;
        }
        server.disk.release_syncs();
    }

    let mut reader = server.send("GET key\r\n");
    let mut scanner = server.send("SCAN 0 TYPE string\r\n");
    assert_silent(&mut reader);
    assert_silent(&mut scanner);
    server.disk.release_syncs();
    assert_receives(&mut reader, OLD);
    assert_receives(&mut scanner, "*2\r\n$1\r\n0\r\n*2\r\n$3\r\nkey\r\n");
}

#[test]
fn client_that_will_be_told_of_changes_sees_the_pending_ones() {
    for (setup, read, reply) in [
        ("CLIENT TRACKING ON\r\n", "GET key\r\n", NEW),
        ("CLIENT TRACKING ON BCAST\r\n", "GET key\r\n", NEW),
        (
            "SELECT 0\r\n",
            "XREAD BLOCK 0 STREAMS events 0\r\n",
            "*1\r\n",
        ),
    ] {
        let server = TestServer::with_key();
        let _writer = server.pending("MULTI\r\nSET key new\r\nXADD events * a 1\r\nEXEC\r\n");
        let mut reader = server.send(setup);
        assert_receives(&mut reader, "+OK\r\n");
        reader.write_all(read.as_bytes()).unwrap();
        assert_silent(&mut reader);

        server.disk.release_syncs();
        assert_receives(&mut reader, reply);
    }
}

#[test]
fn watch_notices_a_write_that_a_read_has_ignored() {
    let server = TestServer::with_key();
    let mut client = server.client();
    call(&mut client, "WATCH key");
    let _writer = server.pending("SET key new\r\n");
    assert_eq!(call(&mut client, "GET key"), Reply::bulk("old"));

    server.disk.release_syncs();
    call(&mut client, "MULTI");
    call(&mut client, "SET key older");
    assert_eq!(call(&mut client, "EXEC"), Reply::NullArray);
}

#[test]
fn pending_write_does_not_appear_after_a_kill_or_a_new_setting() {
    for command in [
        "CLIENT KILL TYPE normal",
        "CONFIG SET notify-keyspace-events KEA",
    ] {
        let server = TestServer::with_key();
        let _writer = server.pending("SET key new\r\n");
        let reply = call(&mut server.client(), command);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");

        let mut reader = server.send("GET key\r\n");
        assert_silent(&mut reader);
        server.disk.release_syncs();
        assert_receives(&mut reader, NEW);
    }
}
