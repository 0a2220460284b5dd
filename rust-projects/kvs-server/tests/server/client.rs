//! Tests of the output of `kvs-client`.

use std::process::Command;

use test_support::{stderr, stdout};

use crate::harness::{CLIENT, client, without_sync};

#[test]
fn scan_prints_keys_up_to_a_limit() {
    let (server, _dir) = without_sync(&[]);
    server.play("a1 MSET user:1 v user:2 v user:3 v other v");
    let lines = |args: &[&str]| {
        let output = client(&server, args);
        assert!(output.status.success(), "{}", stderr(&output));
        let mut lines: Vec<String> = stdout(&output).lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(lines(&["scan"]), ["other", "user:1", "user:2", "user:3"]);
    assert_eq!(lines(&["scan", "user:*"]), ["user:1", "user:2", "user:3"]);
    assert_eq!(lines(&["scan", "user:*", "--limit", "2"]).len(), 2);
    assert_eq!(lines(&["scan", "none*"]).len(), 0);
}

#[test]
#[ignore = "needs script"]
fn control_characters_are_escaped_only_for_a_terminal() {
    let (server, _dir) = without_sync(&[]);
    let value = b"\x1b[2J\xc2\x9b\xff caf\xc3\xa9";
    server.connect().call(&[b"SET", b"k", value]).unwrap();
    assert_eq!(
        client(&server, &["get", "k"]).stdout.trim_ascii_end(),
        value
    );
    test_support::require("script");
    let command = format!("'{CLIENT}' get k --addr {}", server.addr);
    let output = Command::new("script")
        .args(["-qec", &command, "/dev/null"])
        .output()
        .unwrap();
    assert_eq!(stdout(&output).trim_end(), r"\u001b[2J\u009b\xff café");
}
