//! Checks of the commands about connections, which both servers must pass. Each function takes the
//! port of a new server, and panics if the check fails.

use std::io::{Read, Write};
use std::net::TcpStream;

use resp::Reply;

use crate::{DEADLINE, ask, call, connect, until};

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

/// Checks that CLIENT LIST shows another connection, and that CLIENT KILL closes only the chosen
/// one.
pub fn check_list_and_kill(port: u16) {
    ask(port, &["SELECT", "3"]);
    let (mut operator, mut worker) = (connect(port), connect(port));
    let Reply::Integer(id) = call(&mut worker, &["CLIENT", "ID"]) else {
        panic!("the id is a number");
    };
    for request in [
        "CLIENT SETNAME worker",
        "CLIENT SETINFO lib-ver 1.2",
        "SELECT 3",
        "MULTI",
        "GET a",
    ] {
        call(&mut worker, &request.split(' ').collect::<Vec<_>>());
    }
    let list = exchange(port, &format!("CLIENT LIST ID {id}\nQUIT\n"));
    let fields: Vec<_> = list.split_whitespace().collect();
    let expected = format!(
        "id={id} laddr=127.0.0.1:{port} name=worker flags=x db=3 multi=1 cmd=get lib-ver=1.2"
    );
    assert!(
        expected.split(' ').all(|field| fields.contains(&field)),
        "{list}"
    );
    assert_eq!(list.matches(" addr=").count(), 1, "{list}");
    for killed in [1, 0] {
        let reply = call(&mut operator, &["CLIENT", "KILL", "ID", &id.to_string()]);
        assert_eq!(reply, Reply::Integer(killed));
    }
    assert!(worker.receive().is_err());
    call(&mut operator, &["CLIENT", "KILL", "TYPE", "normal"]);
    // Only the operator and the new connection are left.
    assert_eq!(
        exchange(port, "CLIENT KILL USER default SKIPME no\n"),
        ":2\r\n"
    );
}

/// Checks the entries of the slow log. The server must run with `--slowlog-ms 0`.
pub fn check_slowlog(port: u16) {
    ask(port, &["SET", "long", &"x".repeat(200)]);
    exchange(port, "AUTH s3cret\nAUHT s3cret\nQUIT\n");
    let log = exchange(port, "SLOWLOG GET -1\nQUIT\n");
    assert!(
        log.contains("xxx... (72 more bytes)") && !log.contains("s3cret"),
        "{log}"
    );
    let mut client = connect(port);
    for _ in 0..130 {
        call(&mut client, &["GET", "other"]);
    }
    assert_eq!(call(&mut client, &["SLOWLOG", "LEN"]), Reply::Integer(128));
    assert!(!exchange(port, "SLOWLOG RESET\nSLOWLOG GET\nQUIT\n").contains("other"));
}

/// Checks that MONITOR shows the commands of another client, without passwords.
pub fn check_monitor(port: u16) {
    let mut monitor = connect(port);
    assert_eq!(call(&mut monitor, &["MONITOR"]), Reply::OK);
    exchange(
        port,
        "SET k \"a\\r\\n\\x1b\"\nauth s3cret\nAUHT s3cret\nHELLO 2 AUTH default s3cret\nQUIT\n",
    );
    for expected in [
        r#"] "SET" "k" "a\r\n\x1b""#,
        r#"] "auth" "(redacted)""#,
        r#"] "HELLO" "2" "(redacted)" "(redacted)" "(redacted)""#,
    ] {
        let line = monitor.receive();
        assert!(
            matches!(&line, Ok(Reply::Simple(line)) if line.ends_with(expected)),
            "{line:?}"
        );
    }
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
