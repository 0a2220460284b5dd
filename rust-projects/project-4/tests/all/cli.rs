//! Tests of the server program: options, log, and the data after a kill.

use std::path::Path;
use std::process::Command;

use project_3::KvsEngine;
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

/// Release 0.4.0 of this server used the same format as milestone 3.
#[test]
fn directory_of_the_full_engine_is_refused_and_stays_intact() {
    let directory = tempfile::tempdir().unwrap();
    let open = || project_3::KvStore::open(directory.path()).unwrap();
    open().set("a".into(), "1".into()).unwrap();

    for arguments in [&[][..], &["--engine", "kvs"], &["--engine", "sled"]] {
        let output = command(directory.path(), arguments).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("kvs-server-3"), "{arguments:?}: {stderr}");
    }
    assert_eq!(open().get("a".into()).unwrap().unwrap(), "1");
}

#[test]
fn other_engines_refuse_a_directory_of_this_server() {
    let directory = tempfile::tempdir().unwrap();
    drop(Server::start(command(directory.path(), &[])));

    let output = command(directory.path(), &["--engine", "sled"]).output();
    let stderr = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(stderr.contains("--engine kvs"), "{stderr}");

    let error = project_3::KvStore::open(directory.path()).err().unwrap();
    assert!(error.to_string().contains("kvs-server-4"), "{error}");
}

#[test]
fn passes_the_stages_of_lesson_4() {
    assert_passes(
        "4",
        Tier::SelfContained,
        &[env!("CARGO_BIN_EXE_kvs-server-4")],
    );
}
