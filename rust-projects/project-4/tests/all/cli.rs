//! Tests of the server program: options, log, and the data after a kill.

use std::path::Path;
use std::process::Command;

use resp::{Client, Reply};
use stages::run::{Tier, assert_passes};
use test_support::Server;

fn command(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-server-4"));
    command
        .args(arguments)
        .current_dir(directory)
        .env_remove("RUST_LOG");
    command
}

fn call(server: &Server, args: &[&[u8]]) -> Reply {
    let mut client = Client::connect(server.addr, test_support::DEADLINE).unwrap();
    client.call(args).unwrap()
}

#[test]
fn data_survives_a_kill_with_every_pool_and_engine() {
    for engine in ["kvs", "sled"] {
        let directory = tempfile::tempdir().unwrap();
        for pool in ["naive", "shared-queue", "rayon"] {
            let arguments = ["--engine", engine, "--pool", pool, "--threads", "2"];
            let server = Server::start(command(directory.path(), &arguments));
            let set = call(&server, &[b"SET", pool.as_bytes(), b"was here"]);
            assert_eq!(set, Reply::OK);
        }
        let server = Server::start(command(directory.path(), &[]));
        assert!(server.first_line.contains(&format!("engine={engine}")));
        for pool in ["naive", "shared-queue", "rayon"] {
            let value = call(&server, &[b"GET", pool.as_bytes()]);
            assert_eq!(value, Reply::bulk("was here"));
        }
    }
}

#[test]
fn exit_code_and_message_explain_why_the_server_cannot_start() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("KEYPROOF"), "keyproof sled 1\n").unwrap();
    for (arguments, code, named) in [
        (&["--addr", "nonsense"][..], 2, "--addr"),
        (&["--addr", "0.0.0.0:4000"], 2, "loopback"),
        (&["--engine", "nonsense"], 2, "--engine"),
        (&["--pool", "nonsense"], 2, "--pool"),
        (&["--threads", "0"], 2, "--threads"),
        (&["--engine", "kvs"], 1, "--engine sled"),
    ] {
        let output = command(directory.path(), arguments).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}");
        assert!(stderr.contains(named), "{arguments:?}: {stderr}");
    }
}

#[test]
fn passes_the_stages_of_lesson_4() {
    assert_passes(
        "4",
        Tier::SelfContained,
        &[env!("CARGO_BIN_EXE_kvs-server-4")],
    );
}
