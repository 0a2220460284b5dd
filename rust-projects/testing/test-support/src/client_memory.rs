//! A check of the memory budget for clients, which both servers must pass.

use std::io::Write;
use std::net::TcpStream;

use resp::Reply;

use crate::{RawConnection, ask, call, connect, memory_bytes, until};

/// Returns the value of a field of INFO, as a number.
///
/// # Panics
/// Panics if the field is missing or is not a number.
pub fn info_number(port: u16, field: &str) -> u64 {
    let Reply::Bulk(info) = ask(port, &["INFO"]) else {
        panic!("INFO is text");
    };
    let info = String::from_utf8_lossy(&info);
    let mut lines = info.lines();
    let value = lines.find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok());
    value.unwrap_or_else(|| panic!("no number for {field} in {info}"))
}

/// Tests a server that runs with `--max-client-memory-mib 16`: each of 30 clients makes it buffer
/// more than 8 MiB, in several ways.
///
/// # Panics
/// Panics unless the server evicts all but one of these clients, stays small, and still serves a
/// client with small requests.
pub fn check_client_memory_budget(port: u16, process: u32) {
    const CLIENTS: u64 = 30;
    let value = "x".repeat(1 << 20);
    let argument = format!("${}\r\n{value}\r\n", value.len());
    ask(port, &["SET", "k", &value]);
    let mut small_client = connect(port);
    let before = memory_bytes(process, "VmHWM");

    let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n{argument}");
    let unread_replies = format!("MGET{}\r\n", " k".repeat(7)).repeat(4) + &set.repeat(3);
    let half_request = format!(
        "*20\r\n{}$600000\r\n{}",
        argument.repeat(8),
        &value[..500_000]
    );
    // A node gives Redis clients 10 MiB. It may refuse a larger transaction without an eviction.
    let open_transaction = format!("MULTI\r\n{}", set.repeat(9));

    for (name, requests) in [
        ("unread replies", unread_replies),
        ("half a request", half_request),
        ("an open MULTI", open_transaction),
    ] {
        let evicted = info_number(port, "evicted_clients");
        let clients: Vec<_> = (0..CLIENTS).map(|_| send(port, &requests)).collect();
        until(&format!("clients with {name} are evicted"), || {
            (info_number(port, "evicted_clients") >= evicted + CLIENTS - 1).then_some(())
        });
        assert_eq!(call(&mut small_client, &["EXISTS", "k"]), Reply::Integer(1));
        drop(clients);
        until("only the small connections use the budget", || {
            (info_number(port, "mem_clients_normal") <= 128 << 10).then_some(())
        });
    }

    let grown = memory_bytes(process, "VmHWM").saturating_sub(before) >> 20;
    assert!(grown < 200, "the server grew by {grown} MiB");
}

fn send(port: u16, requests: &str) -> TcpStream {
    let mut stream = RawConnection::open(port).stream;
    // The server may close the connection before it has received everything.
    let _ = stream.write_all(requests.as_bytes());
    stream
}
