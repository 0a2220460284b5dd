//! Tests that malformed, oversized, slow or excessive input affects at most its own connection.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use test_support::{Server, check_client_memory_budget, memory_bytes, size, skip, wait_until};

use crate::harness::{on_disk, start_with_password, without_sync};

fn is_alive(server: &Server) {
    let mut raw = server.raw();
    raw.ask(b"PING\r\n", b"+PONG\r\n");
}

fn resident_bytes(server: &Server) -> u64 {
    memory_bytes(server.process.id(), "VmRSS")
}

#[test]
fn malformed_frames_get_an_error_and_end_the_connection() {
    let (server, _dir) = without_sync(&[]);
    for frame in [
        &b"*x\r\n"[..],
        b"*1\r\n:1\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\r\n$x\r\n",
        b"*1\r\n$4\r\nPINGxx",
        b"*99999999\r\n",
        b"*2147483648\r\n",
        b"GET \"unbalanced\r\n",
        &[b'x'; 70_000],
    ] {
        let mut raw = server.raw();
        raw.ask(b"PING\r\n", b"+PONG\r\n");
        raw.send(frame);
        let answer = raw.until_closed();
        assert!(
            answer.starts_with("-ERR Protocol error"),
            "{:?}: {answer:?}",
            String::from_utf8_lossy(&frame[..frame.len().min(40)])
        );
    }
    is_alive(&server);
    assert_eq!(server.info("protocol_errors"), 9);
}

#[test]
fn commands_in_an_http_request_are_not_executed() {
    let (server, _dir) = without_sync(&[]);
    for head in [
        "POST / HTTP/1.1",
        "SET /k HTTP/1.1\r\nHost: localhost",
        "GET / HTTP/1.1\r\nHost: localhost",
    ] {
        let mut raw = server.raw();
        raw.send(format!("{head}\r\nAccept: */*\r\n\r\nSET k stolen\r\n").as_bytes());
        let answer = raw.until_closed();
        assert!(
            answer.ends_with("-ERR Protocol error: this is HTTP, not RESP\r\n"),
            "{answer}"
        );
    }
    let mut raw = server.raw();
    raw.ask(b"EXISTS k /k\r\n", b":0\r\n");
    server.wait_for_log("HTTP request on the port for Redis clients");
}

#[test]
fn too_long_value_is_refused_before_it_is_received() {
    let (server, _dir) = without_sync(&["--max-value-bytes", "100000"]);
    let mut raw = server.raw();
    raw.set_large(100_000);
    raw.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100001\r\n");
    raw.expect(b"-ERR Protocol error: invalid bulk length");
    // APPEND can't make the value longer than the limit either.
    let mut raw = server.raw();
    raw.ask(
        b"APPEND k y\r\nSTRLEN k\r\n",
        b"-ERR string exceeds maximum allowed size",
    );
    let mut raw = server.raw();
    raw.ask(b"STRLEN k\r\n", b":100000\r\n");
}

#[test]
fn before_authentication_only_small_requests_are_read() {
    let (server, _dir) = start_with_password();
    for frame in [&b"*11\r\n"[..], b"*2\r\n$3\r\nGET\r\n$16385\r\n"] {
        let mut raw = server.raw();
        raw.send(frame);
        assert!(raw.until_closed().starts_with("-ERR Protocol error"));
    }
    let mut raw = server.raw();
    raw.send(b"AUTH s3cret\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n");
    raw.send(&[b'x'; 20_000]);
    raw.ask(b"\r\n", b"+OK\r\n+OK\r\n");
}

#[test]
fn length_announced_by_a_request_allocates_no_memory() {
    let (server, _dir) = without_sync(&[]);
    let before = resident_bytes(&server);
    let half_open: Vec<_> = (0..100)
        .map(|_| {
            let mut raw = server.raw();
            raw.send(b"*1000000\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\nx");
            raw
        })
        .collect();
    is_alive(&server);
    let grown = resident_bytes(&server).saturating_sub(before);
    assert!(
        grown < 20 << 20,
        "{grown} bytes more for {} requests",
        half_open.len()
    );
}

#[test]
fn slow_senders_do_not_delay_other_clients() {
    let (server, _dir) = without_sync(&[]);
    let mut slow: Vec<_> = (0..50).map(|_| server.raw()).collect();
    for byte in b"*2\r\n$3\r\nGET\r\n$1\r\nk\r" {
        for raw in &mut slow {
            raw.send(&[*byte]);
        }
        is_alive(&server);
    }
    for raw in &mut slow {
        raw.ask(b"\n", b"$-1\r\n");
    }
}

#[test]
fn unread_replies_use_only_limited_memory_in_the_server() {
    let (server, _dir) = without_sync(&[]);
    let mut raw = server.raw();
    raw.set_large(100_000);
    let before = resident_bytes(&server);
    // The replies take 20 GB. The server must not buffer more than the sockets hold.
    raw.stream
        .set_write_timeout(Some(Duration::from_millis(200)))
        .unwrap();
    let requests = b"GET k\r\n".repeat(10_000);
    for _ in 0..20 {
        if raw.stream.write_all(&requests).is_err() {
            break;
        }
        is_alive(&server);
    }
    let grown = resident_bytes(&server).saturating_sub(before);
    assert!(grown < 32 << 20, "{grown} bytes more");
}

#[test]
#[ignore = "slow"]
fn all_clients_share_one_memory_budget() {
    let (server, _dir) = without_sync(&["--max-client-memory-mib", "16"]);
    check_client_memory_budget(server.addr.port(), server.process.id());
}

#[test]
fn watched_keys_count_towards_the_memory_budget() {
    let (server, _dir) = without_sync(&[]);
    let mut raw = server.raw();
    for key in 0..100 {
        raw.ask(format!("WATCH {key:0>10000}\r\n").as_bytes(), b"+OK\r\n");
    }
    assert!(server.info("mem_clients_normal") > 900_000);
}

#[test]
fn changes_of_a_transaction_must_fit_into_the_memory_budget() {
    let (server, _dir) = without_sync(&["--max-client-memory-mib", "16"]);
    let mut raw = server.raw();
    raw.set_large(1 << 20);

    let copies: String = (0..20).map(|copy| format!("COPY k {copy}\r\n")).collect();
    raw.send(format!("MULTI\r\n{copies}EXEC\r\n").as_bytes());
    raw.expect(format!("+OK\r\n{}", "+QUEUED\r\n".repeat(20)).as_bytes());
    raw.expect(b"-ERR the request would write more than 16777216 bytes; nothing was done");
}

#[test]
fn idle_server_returns_the_memory_of_a_large_request() {
    let (server, _dir) = without_sync(&[]);
    let before = resident_bytes(&server);

    // The allocator returns blocks of 32 MiB or more by itself.
    let mut raw = server.raw();
    raw.set_large(30 << 20);
    assert!(resident_bytes(&server) > before + (15 << 20));
    raw.ask(b"DEL k\r\n", b":1\r\n");

    wait_until("the memory is returned", || {
        resident_bytes(&server) < before + (15 << 20)
    });
}

#[test]
fn getrange_reply_does_not_keep_the_whole_value_in_memory() {
    let (server, _dir) = on_disk(&[]);
    let mut raw = server.raw();
    raw.set_large(1 << 20);
    let before = memory_bytes(server.process.id(), "VmHWM");
    raw.send(format!("MULTI\r\n{}EXEC\r\n", "GETRANGE k 0 0\r\n".repeat(100)).as_bytes());
    raw.expect(format!("+OK\r\n{}*100\r\n", "+QUEUED\r\n".repeat(100)).as_bytes());
    let grown = memory_bytes(server.process.id(), "VmHWM").saturating_sub(before);
    assert!(grown < 50 << 20, "{grown} bytes more");
}

#[test]
fn size_of_a_reply_with_many_values_is_limited() {
    // The limit on a reply is half of the memory budget plus 1 MiB.
    let (server, _dir) = without_sync(&["--max-client-memory-mib", "126"]);
    let mut raw = server.raw();
    raw.set_large(1_000_000);
    let before = memory_bytes(server.process.id(), "VmHWM");
    raw.send(format!("MGET{}\r\n", " k".repeat(1000)).as_bytes());
    let advice = "(--max-client-memory-mib raises this limit, for changes up to about 1 GiB)\r\n";
    raw.expect(
        b"-ERR the reply would take more than 67108864 bytes: ask for fewer keys at a time ",
    );
    raw.expect(advice.as_bytes());
    raw.send(format!("MULTI\r\n{}EXEC\r\n", "GET k\r\n".repeat(1000)).as_bytes());
    raw.expect(format!("+OK\r\n{}", "+QUEUED\r\n".repeat(1000)).as_bytes());
    raw.expect(b"-ERR the request would return more than 67108864 bytes; nothing was done, ask for less at a time ");
    raw.expect(advice.as_bytes());
    let grown = memory_bytes(server.process.id(), "VmHWM") - before;
    assert!(grown < 100 << 20, "{grown} bytes more");
    // A reply within the limit is sent.
    raw.send(format!("MGET{}\r\nPING\r\n", " k".repeat(2)).as_bytes());
    raw.expect(b"*2\r\n$1000000\r\nxxx");
}

#[test]
fn value_cannot_grow_beyond_the_limit_on_a_reply() {
    let (server, _dir) = without_sync(&["--max-client-memory-mib", "126"]);
    let mut raw = server.raw();
    raw.send(b"SETRANGE k 67108863 x\r\nAPPEND k y\r\n");
    raw.expect(b":67108864\r\n-ERR string exceeds maximum allowed size");
}

#[test]
fn idle_connections_take_little_memory() {
    const BYTES_EACH: u64 = 5 << 10;
    let connections = size(3000, 10_000);
    let limit = getrlimit(Resource::Nofile);
    let needed = connections as u64 + 1000;
    if limit.maximum.is_some_and(|hard| hard < needed) {
        return skip(&format!("the hard limit on open files is below {needed}"));
    }
    if limit.current.is_some_and(|soft| soft < needed) {
        let raised = Rlimit {
            current: Some(needed),
            maximum: limit.maximum,
        };
        setrlimit(Resource::Nofile, raised).unwrap();
    }
    let (server, _dir) = without_sync(&["--max-memory=256mb", "--max-connections=10200"]);

    // Each connection sends one command first, so that it has used buffers, which it must release.
    // They send one after another: requests that wait together need memory too, which the allocator
    // keeps.
    let request = format!("ECHO {}\r\n{}", "x".repeat(10_000), "GET k\r\n".repeat(70));
    let open_idle = |_| {
        let mut stream = server.raw().stream;
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_exact(&mut [0; 10_010 + 70 * 5]).unwrap();
        stream
    };

    // The first connections keep small buffers, and pay for the code and the allocator's first
    // pages.
    let _first: Vec<TcpStream> = (0..150).map(open_idle).collect();
    let before = resident_bytes(&server);
    let _idle: Vec<TcpStream> = (0..connections).map(open_idle).collect();

    let grown = resident_bytes(&server).saturating_sub(before);
    let bytes_each = grown / connections as u64;
    assert!(bytes_each < BYTES_EACH, "{bytes_each} bytes each");
    is_alive(&server);
}
