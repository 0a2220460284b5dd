//! Checks of the commands about connections, which both servers must pass. Each function takes the
//! port of a new server, and panics if the check fails.

use std::io::{Read, Write};
use std::net::TcpStream;

use resp::Reply;

use crate::{DEADLINE, ask, connect, until};

/// Sends `requests` on a new connection, and returns all that the server sends until it closes the
/// connection.
pub fn exchange(port: u16, requests: &str) -> String {
    let mut replies = String::new();
    let done = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(requests.as_bytes())?;
        stream.read_to_string(&mut replies)
    });
    done.unwrap_or_else(|error| panic!("{error} after {replies:?}"));
    replies
}

/// Checks that CLIENT REPLY suppresses exactly the chosen replies, and that their commands are
/// still executed.
pub fn check_reply_modes(port: u16) {
    ask(port, &["SET", "n", "0"]);
    for (requests, replies) in [
        ("INCR n\nCLIENT REPLY SKIP\nINCR n\nINCR n", ":1\r\n:3"),
        (
            "SET a 1\nCLIENT REPLY OFF\nINCR n\nNONSENSE\nCLIENT REPLY SKIP\nINCR n\nINCR n\nCLIENT REPLY ON\nINCR n",
            "+OK\r\n+OK\r\n:7",
        ),
        (
            "CLIENT REPLY OFF\nMULTI\nINCR n\nEXEC\nRESET\nINCR n",
            "+RESET\r\n:9",
        ),
        (
            "CLIENT REPLY SKIP\nSUBSCRIBE c",
            "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1",
        ),
    ] {
        assert_eq!(
            exchange(port, &format!("{requests}\nQUIT\n")),
            format!("{replies}\r\n+OK\r\n")
        );
    }
    assert!(exchange(port, "MULTI\nCLIENT REPLY OFF\nEXEC\nQUIT\n").contains("-EXECABORT"));
    // The requests after a slow script are executed although the client has closed the connection.
    ask(port, &["CONFIG", "SET", "max-script-time-ms", "1000"]);
    let requests = b"CLIENT REPLY OFF\nEVAL 'while 1 do end' 0\nSET last 1\n";
    let sent = TcpStream::connect(("127.0.0.1", port)).and_then(|mut to| to.write_all(requests));
    sent.expect("the server receives the requests");
    until("the last request is executed", || {
        (ask(port, &["GET", "last"]) == Reply::bulk("1")).then_some(())
    });
}

/// Checks that the server drops the pipelined slow scripts of a client that has gone.
pub fn check_scripts_of_closed_connection(port: u16) {
    ask(port, &["CONFIG", "SET", "max-script-time-ms", "1000"]);
    // The server cannot receive these requests with one read, and they would take more than two
    // hours.
    let scripts = "EVAL 'while 1 do end' 0\n".repeat(8000);
    let requests = format!("CLIENT SETNAME gone\n{scripts}");
    let is_listed = || exchange(port, "CLIENT LIST\nQUIT\n").contains("name=gone");
    let sent = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
        stream.write_all(requests.as_bytes())?;
        until("the connection is listed", || is_listed().then_some(()));
        Ok(())
    });
    sent.expect("the server receives the requests");
    until("the connection is closed", || (!is_listed()).then_some(()));
}

/// Checks that wrong passwords are counted and logged, and that the right one, `s3cret`, still
/// works. `log` returns the server's log.
pub fn check_wrong_passwords(port: u16, log: impl Fn() -> String) {
    drop(connect(port));
    for _ in 0..3 {
        let replies = exchange(port, "AUTH guess\nHELLO 2 AUTH default guess\nQUIT\n");
        assert_eq!(replies.matches("-WRONGPASS").count(), 2, "{replies}");
    }
    let info = exchange(port, "AUTH s3cret\nINFO stats\nQUIT\n");
    assert!(info.contains("acl_access_denied_auth:6\r"), "{info}");
    until("the warning", || {
        log().find("wrong password peer=127.0.0.1")
    });
    assert!(!log().contains("guess"));
}
