//! Blocking requests to servers on this machine. The functions panic if a server does not answer in
//! time.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use resp::{Client, Reply};

use crate::{DEADLINE, until};

/// Waits until a server on this port has opened its data, and connects to it.
pub fn connect(port: u16) -> Client<TcpStream> {
    until("the server listens", || {
        let mut client = Client::connect(("127.0.0.1", port), DEADLINE).ok()?;
        // An unknown command needs no leader, and changes no statistics of commands.
        let reply = client.call(&[b"PROBE"]);
        (!matches!(reply, Ok(Reply::Error(text)) if text.starts_with("LOADING"))).then_some(client)
    })
}

/// Sends a request with these arguments, and returns the reply.
pub fn call<S: Read + Write>(client: &mut Client<S>, request: &[&str]) -> Reply {
    let arguments: Vec<_> = request.iter().map(|argument| argument.as_bytes()).collect();
    let reply = client.call(&arguments);
    reply.unwrap_or_else(|error| panic!("{request:?}: {error}"))
}

/// Repeats a request until the server answers without an error. A node that has just started may
/// not listen yet, or may have no leader.
pub fn ask(port: u16, request: &[&str]) -> Reply {
    let arguments: Vec<_> = request.iter().map(|argument| argument.as_bytes()).collect();
    until(&format!("{request:?} is answered"), || {
        let mut client = Client::connect(("127.0.0.1", port), DEADLINE).ok()?;
        let reply = client.call(&arguments).ok()?;
        (!matches!(reply, Reply::Error(_))).then_some(reply)
    })
}

/// Returns the number in an integer or a string. A missing value counts as 0, as for INCR.
pub fn number(reply: &Reply) -> i64 {
    match reply {
        Reply::Integer(number) => *number,
        Reply::Bulk(text) => String::from_utf8_lossy(text).parse().expect("a number"),
        Reply::Null => 0,
        other => panic!("{other:?} is not a number"),
    }
}

/// Returns the number of the leader, as known to the node on this port.
pub fn leader(port: u16) -> usize {
    until("a leader is known", || {
        let Reply::Bulk(info) = ask(port, &["INFO"]) else {
            panic!("INFO is text");
        };
        let (_, rest) = std::str::from_utf8(&info)
            .ok()?
            .split_once("\nraft_leader:")?;
        rest.lines().next()?.parse().ok()
    })
}

/// Requests a page over HTTP. Returns its status and its body.
///
/// # Errors
/// Returns an error if the connection fails, or if the answer is not HTTP.
pub fn http_get(addr: impl ToSocketAddrs, path: &str) -> io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let page = response.split_once("\r\n\r\n").and_then(|(head, body)| {
        let status = head.split(' ').nth(1)?.parse().ok()?;
        Some((status, body.to_owned()))
    });
    page.ok_or_else(|| io::ErrorKind::InvalidData.into())
}
