//! Checks of long scripts, which all servers must pass. Each check takes the ports of two servers
//! that run the same scripts, or the same port twice.

use std::net::TcpStream;

use resp::{Client, Reply};

use crate::administration::play;
use crate::{ask, call, connect, size, wait_until};

/// Starts a script that writes the key `written` and never ends. Returns its connection.
pub fn start_endless_script(port: u16) -> Client<TcpStream> {
    let script = "redis.call('set', 'written', 1) while true do end";
    let mut client = connect(port);
    let sent = client.send(&["EVAL", script, "0"].map(str::as_bytes));
    sent.and_then(|()| client.flush())
        .expect("the script can be sent");
    client
}

/// Checks that a permitted user can log in and kill a script that has already written.
/// `wait_until_running` must return only after the script has begun.
///
/// This is slow: a server reports a script only after five seconds of CPU time.
pub fn check_kill_by_user(ports: [u16; 2], wait_until_running: impl Fn()) {
    play(
        ports,
        "
        0 ACL SETUSER operator on nopass +script|kill
        0 ACL SETUSER guest on nopass +@all -script|kill
        1 SCRIPT KILL => NOTBUSY
        ",
    );

    let mut script = start_endless_script(ports[0]);
    wait_until_running();
    let mut writer = connect(ports[1]);
    let sent = writer.send(&[b"INCR", b"waiting"]);
    sent.and_then(|()| writer.flush())
        .expect("INCR can be sent");
    play(
        ports,
        "
        1 AUTH guest any
        1 SCRIPT KILL => NOPERM
        2 AUTH operator any
        2 SCRIPT KILL
        ",
    );
    assert_killed(&mut script);
    assert_eq!(writer.receive().ok(), Some(Reply::Integer(1)));
    assert_eq!(ask(ports[1], &["GET", "written"]), Reply::Null);
}

/// Checks that scripts and functions can be killed, and leave no changes.
pub fn check_kill(ports: [u16; 2]) {
    let mut script = start_endless_script(ports[1]);
    let mut operator = connect(ports[0]);
    wait_until("SCRIPT KILL finds the script", || {
        call(&mut operator, &["SCRIPT", "KILL"]) == Reply::OK
    });
    assert_killed(&mut script);

    let library = "#!lua name=endless
        redis.register_function('spin', function() redis.call('set', 'written', 1) while true do end end)";
    ask(ports[0], &["FUNCTION", "LOAD", library]);
    let sent = script.send(&[b"FCALL", b"spin", b"0"]);
    sent.and_then(|()| script.flush())
        .expect("FCALL can be sent");
    wait_until("FUNCTION KILL finds the function", || {
        call(&mut operator, &["FUNCTION", "KILL"]) == Reply::OK
    });
    assert_killed(&mut script);
    assert_eq!(ask(ports[1], &["GET", "written"]), Reply::Null);
}

fn assert_killed(script: &mut Client<TcpStream>) {
    let reply = script.receive();
    let is_killed = matches!(&reply, Ok(Reply::Error(text)) if text.contains("killed by user"));
    assert!(is_killed, "{reply:?}");
}

/// Checks that the default limits allow a large script, and that CONFIG SET changes each limit.
pub fn check_limits(ports: [u16; 2]) {
    let long_text = format!("local n = 0 {} return n", "n = n + 1 ".repeat(10_000));
    assert_eq!(
        ask(ports[1], &["EVAL", &long_text, "0"]),
        Reply::Integer(10_000)
    );

    // Lua's `rep` copies byte by byte, so the script calls it only once.
    let mib = size(2, 70);
    let writes = format!(
        "local value = ('x'):rep(2^20) for i = 1, {mib} do redis.call('set', i, value) end return 1"
    );
    assert_eq!(ask(ports[1], &["EVAL", &writes, "0"]), Reply::Integer(1));

    play(
        ports,
        "
        0 CONFIG SET max-script-size 10
        1 EVAL return(1234567) 0 => --max-script-size
        0 CONFIG SET max-script-size 1mb maxmemory 256mb
        1 EVAL return(#('x'):rep(2^12):rep(2^14)) 0 => Work in batches
        0 CONFIG SET maxmemory 0
        1 EVAL return(#('x'):rep(2^12):rep(2^14)) 0 => :67108864
        0 CONFIG SET max-script-time-ms 100
        1 EVAL repeat(tostring)(1)until(false) 0 => --max-script-time-ms
        ",
    );
}
