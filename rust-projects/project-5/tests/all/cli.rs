//! Tests of the programs. The stages of the course cover the protocol, redis-cli and concurrency.

use std::path::Path;
use std::process::Command;

use stages::run::{Tier, assert_passes};
use test_support::{Server, stderr, stdout};

const SERVER: &str = env!("CARGO_BIN_EXE_kvs-server-5");

fn server_command(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(SERVER);
    command.args(arguments).current_dir(directory);
    command.env_remove("RUST_LOG");
    command
}

/// Runs the client program, and checks its exit code, standard output and standard error.
fn check(server: &Server, arguments: &[&str], expected: (i32, &str, &str)) {
    let mut client = Command::new(env!("CARGO_BIN_EXE_kvs-client-5"));
    client.args(["--addr", &server.addr.to_string()]);
    let output = client.args(arguments).output().unwrap();
    let code = output.status.code().unwrap();
    assert_eq!((code, &*stdout(&output), &*stderr(&output)), expected);
}

#[test]
fn data_survives_a_kill_with_both_engines() {
    for engine in ["kvs", "sled"] {
        let directory = tempfile::tempdir().unwrap();
        let server = Server::start(server_command(directory.path(), &["--engine", engine]));
        check(&server, &["set", "a", "1"], (0, "", ""));
        check(&server, &["set", "b", "2"], (0, "", ""));
        check(&server, &["rm", "b"], (0, "", ""));
        drop(server);

        let server = Server::start(server_command(directory.path(), &[]));
        assert!(server.first_line.contains(&format!("engine={engine}")));
        check(&server, &["get", "a"], (0, "1\n", ""));
        check(&server, &["get", "b"], (0, "Key not found\n", ""));
        check(&server, &["rm", "b"], (1, "", "Key not found\n"));
    }
}

#[test]
fn server_listens_only_on_loopback() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = server_command(directory.path(), &["--addr", "0.0.0.0:4000"]);
    assert!(stderr(&server.output().unwrap()).contains("loopback"));
}

#[test]
fn passes_the_stages_of_lessons_3_to_5() {
    for name in ["3", "4", "5"] {
        assert_passes(name, Tier::SelfContained, &[SERVER]);
    }
}

#[test]
#[ignore = "needs redis-cli and strace"]
fn passes_the_external_stages_of_lessons_3_and_5() {
    for name in ["3", "5"] {
        assert_passes(name, Tier::External, &[SERVER]);
    }
}
