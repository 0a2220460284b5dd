//! Common mistakes of new users. Each must cause an error message that says what to do.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

mod support;

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use support::place;
use test_support::stderr;

fn kvs_node(arguments: &[&str], dir: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kvs-node"))
        .args(arguments)
        .current_dir(dir)
        .output()
        .unwrap()
}

#[test]
fn cluster_name_is_read_from_the_data_directory() {
    let place = place(1, 1);
    let mut node = place.found_with(1, &["--cluster=dev".to_owned()]);
    place.ask(1, &["SET", "key", "value"]);
    node.kill();
    let (code, said) = place.refusal(&["--cluster=other".to_owned()]);
    assert_eq!(code, Some(1));
    assert!(said.contains("pass `--cluster dev`"), "{said}");
    let _node = place.start(1);
    place.ask(1, &["GET", "key"]);
}

#[test]
fn node_without_its_log_or_with_damaged_state_does_not_start() {
    let place = place(1, 1);
    let mut node = place.found_with(1, &[]);
    place.ask(1, &["SET", "key", "value"]);
    node.kill();
    let assert_refused = |reason| {
        let (code, said) = place.refusal(&[]);
        assert_eq!(code, Some(3));
        assert!(said.contains(reason) && said.contains("replace"), "{said}");
    };
    std::fs::remove_dir_all(place.data_dir(1).join("log")).unwrap();
    assert_refused("log is missing");
    std::fs::write(place.data_dir(1).join("state/0000000001.segment"), "?").unwrap();
    assert_refused("segment is damaged");
}

#[test]
fn kvs_node_refuses_a_data_directory_of_kvs_server() {
    let place = place(1, 1);
    std::fs::create_dir(place.data_dir(1)).unwrap();
    std::fs::write(place.data_dir(1).join("KEYPROOF"), "keyproof kvs 1\n").unwrap();
    let (code, said) = place.refusal(&[]);
    assert_eq!(code, Some(1));
    assert!(said.contains("kvs-client export"), "{said}");
}

#[test]
fn join_refuses_the_directory_of_another_cluster() {
    let place = place(2, 0);
    let mut nodes = [1, 2].map(|id| place.start(id));
    for id in [1, 2] {
        place.ask(id, &["SET", "key", "value"]);
    }
    // The other cluster is running in the first round, and stopped in the second.
    for node in &mut nodes {
        node.kill();
        let (code, said) = place.refusal(&[
            format!("--join={}", place.peer_addr(2)),
            format!("--token-file={}", place.token_file(2).display()),
        ]);
        assert_eq!(code, Some(4));
        assert!(said.contains("use an empty --data-dir"), "{said}");
    }
    let _node = place.join(1, 2, &place.token_file(1), &[]);
    place.ask(1, &["GET", "key"]);
}

#[test]
fn too_low_limit_on_open_files_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let script = "ulimit -n 64; exec timeout 60 \"$0\" run --id=1 --data-dir=node";
    let output = Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_kvs-node")])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("raise it with `ulimit -n`"));
}

#[test]
fn peer_address_without_a_port_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let output = kvs_node(
        &["run", "--id=1", "--data-dir=node", "--peer=2=127.0.0.1"],
        dir.path(),
    );
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("expected ID=HOST:PORT"));
}

#[test]
fn kvs_node_dev_reports_a_port_that_is_in_use() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let dir = tempfile::tempdir().unwrap();
    let output = kvs_node(
        &["dev", "--nodes=1", &format!("--peer-port={port}")],
        dir.path(),
    );
    assert_eq!(output.status.code(), Some(1));
    let said = stderr(&output);
    assert!(
        said.contains(&port.to_string()) && said.contains("--peer-port"),
        "{said}"
    );
}

#[test]
fn kvs_node_dev_exits_quietly_when_its_output_is_closed() {
    let place = place(1, 1);
    let script = format!(
        "{} dev --nodes=1 --port={} --peer-port={} | true",
        env!("CARGO_BIN_EXE_kvs-node"),
        place.port(1),
        place.port(1) + 1,
    );
    let shell = Command::new("sh")
        .args(["-c", &script])
        .current_dir(place.path())
        .env("RUST_LOG", "error")
        .output()
        .unwrap();
    assert!(shell.status.success());
    assert_eq!(stderr(&shell), "");
}
