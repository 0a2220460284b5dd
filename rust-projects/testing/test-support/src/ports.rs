//! Ports for servers, which must be known before the servers start.
//!
//! The operating system could use a free port for an outgoing connection before the server listens
//! on the port, or while the server is stopped. So the ports here are below the range for outgoing
//! connections. Each port is checked to be free, and a process never returns the same port twice.

use std::fs;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::process;
use std::sync::{Mutex, PoisonError};

const LOWEST_PORT: u16 = 10_240;
/// Number of ports between the first ports of two processes with consecutive ids. It keeps tests in
/// different processes apart.
const PROCESS_STRIDE: u32 = 509;

static NEXT: Mutex<Option<u16>> = Mutex::new(None);

/// Returns this many consecutive free ports on 127.0.0.1.
///
/// # Panics
/// Panics if there are not enough free ports.
pub fn free_ports(count: u16) -> Range<u16> {
    let end = first_ephemeral_port();
    let span = end.checked_sub(LOWEST_PORT);
    let span =
        u32::from(span.expect("there are free ports below the range for outgoing connections"));
    let by_process = process::id().wrapping_mul(PROCESS_STRIDE) % span;
    let by_process = LOWEST_PORT
        + u16::try_from(by_process).expect("the result is less than the number of ports");

    let mut next = NEXT.lock().unwrap_or_else(PoisonError::into_inner);
    let mut first = next.unwrap_or(by_process);
    for _ in 0..span {
        if end - first < count {
            first = LOWEST_PORT;
        }
        let ports = first..first + count;
        let taken = ports.clone().find(|&port| !is_free(port));
        first = taken.map_or(ports.end, |port| port + 1);
        if taken.is_none() {
            *next = Some(first);
            return ports;
        }
    }
    panic!("there are no {count} consecutive free ports on loopback")
}

fn is_free(port: u16) -> bool {
    let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) else {
        return false;
    };

    // Closing is not enough: a child that another thread is starting has a copy of the socket.
    let _ = TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both);
    true
}

fn first_ephemeral_port() -> u16 {
    if cfg!(target_os = "macos") {
        return 49_152;
    }

    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range");
    let range = range.expect("Linux provides the range of ports for outgoing connections");
    let first = range.split_whitespace().next();
    let first = first.and_then(|first| first.parse().ok());
    first.expect("the range begins with a port number")
}

/// Returns two free loopback addresses for each node of a cluster: the first for clients, the
/// second for other nodes.
pub fn free_addrs(nodes: usize) -> Vec<[SocketAddr; 2]> {
    let addr = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let pair = |_| {
        let ports = free_ports(2);
        [addr(ports.start), addr(ports.start + 1)]
    };
    (0..nodes).map(pair).collect()
}
