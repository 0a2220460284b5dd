//! Tests of the server program and the client program together: options, output, exit codes, and
//! the data after a kill.

use std::path::Path;
use std::process::{Command, Output};

use stages::run::{Tier, assert_passes};
use tempfile::TempDir;
use test_support::Server;

fn directory() -> TempDir {
    tempfile::tempdir().unwrap()
}

fn server_command(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-server-3"));
    command
        .args(arguments)
        .current_dir(directory)
        .env_remove("RUST_LOG");
    command
}

fn start(directory: &Path, arguments: &[&str]) -> Server {
    Server::start(server_command(directory, arguments))
}

/// Runs a server program that must refuse to start. Returns its exit code and standard error.
fn failed_server(directory: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let output = server_command(directory, arguments).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    (output.status.code(), stderr)
}

fn client(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kvs-client-3"))
        .args(arguments)
        .output()
        .unwrap()
}

/// Runs the client program, and checks its exit code, standard output and standard error.
fn check(server: &Server, arguments: &[&str], expected: (i32, &str, &str)) {
    let output = client(&[arguments, &["--addr", &server.addr.to_string()]].concat());
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let said = (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    );
    let (code, stdout, stderr) = expected;
    let expected = (Some(code), stdout.to_owned(), stderr.to_owned());
    assert_eq!(said, expected, "{arguments:?}");
}

fn a_session_with(engine: &str) {
    let directory = directory();
    let server = start(directory.path(), &["--engine", engine]);
    check(&server, &["get", "a"], (0, "Key not found\n", ""));
    check(&server, &["set", "a", "1"], (0, "", ""));
    check(&server, &["get", "a"], (0, "1\n", ""));
    check(&server, &["set", "a", "2"], (0, "", ""));
    check(&server, &["set", "b", "3"], (0, "", ""));
    drop(server);

    // Without an option, the server uses the engine of the existing data.
    let server = start(directory.path(), &[]);
    assert!(server.first_line.contains(&format!("engine={engine}")));
    check(&server, &["get", "a"], (0, "2\n", ""));
    check(&server, &["rm", "a"], (0, "", ""));
    check(&server, &["rm", "a"], (1, "", "Key not found\n"));
    check(&server, &["get", "a"], (0, "Key not found\n", ""));
    check(&server, &["get", "b"], (0, "3\n", ""));
}

#[test]
fn data_of_engine_kvs_survives_a_killed_server() {
    a_session_with("kvs");
}

#[test]
fn data_of_engine_sled_survives_a_killed_server() {
    a_session_with("sled");
}

#[test]
fn the_server_logs_version_address_and_engine_to_standard_error() {
    let directory = directory();
    let server = start(directory.path(), &[]);
    let line = &server.first_line;
    assert!(line.contains(env!("CARGO_PKG_VERSION")), "{line}");
    assert!(line.contains(&server.addr.to_string()), "{line}");
    assert!(line.contains("engine=kvs"), "{line}");
}

#[test]
fn server_refuses_data_of_another_engine_and_names_it() {
    let directory = directory();
    drop(start(directory.path(), &["--engine", "sled"]));
    let (code, stderr) = failed_server(directory.path(), &["--engine", "kvs"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("--engine sled"), "{stderr}");
}

#[test]
fn a_second_server_on_the_same_directory_or_address_is_refused() {
    let first = directory();
    let second = directory();
    let server = start(first.path(), &[]);
    let (code, stderr) = failed_server(first.path(), &["--addr", "127.0.0.1:0"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("in use"), "{stderr}");

    let addr = server.addr.to_string();
    let (code, stderr) = failed_server(second.path(), &["--addr", &addr]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains(&addr), "{stderr}");
}

#[test]
fn server_exits_with_code_2_and_names_the_invalid_option() {
    let directory = directory();
    for (arguments, named) in [
        (&["--addr", "nonsense"][..], "--addr"),
        (&["--addr", "0.0.0.0:4000"], "loopback"),
        (&["--engine", "nonsense"], "--engine"),
        (&["extra"], "extra"),
    ] {
        let (code, stderr) = failed_server(directory.path(), arguments);
        assert_eq!(code, Some(2), "{arguments:?}");
        assert!(stderr.contains(named), "{arguments:?}: {stderr}");
    }
}

#[test]
fn invalid_client_options_exit_with_code_2_and_use_stderr() {
    let misuses: &[&[&str]] = &[
        &[],
        &["set"],
        &["set", "key"],
        &["set", "key", "value", "extra"],
        &["get"],
        &["get", "key", "extra"],
        &["rm"],
        &["rm", "key", "extra"],
        &["unknown", "key"],
        &["get", "key", "--addr", "nonsense"],
        &["get", "key", "--unknown"],
    ];
    for misuse in misuses {
        let output = client(misuse);
        assert_eq!(output.status.code(), Some(2), "{misuse:?}");
        assert!(output.stdout.is_empty(), "{misuse:?}");
        assert!(!output.stderr.is_empty(), "{misuse:?}");
    }
}

#[test]
fn the_client_prints_the_address_if_no_server_listens() {
    let addr = format!("127.0.0.1:{}", test_support::free_ports(1).start);
    let output = client(&["get", "key", "--addr", &addr]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains(&addr));
}

#[test]
fn both_programs_print_their_version() {
    let version = env!("CARGO_PKG_VERSION");
    let output = client(&["-V"]);
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        format!("kvs-client-3 {version}\n")
    );
    let output = server_command(directory().path(), &["-V"])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        format!("kvs-server-3 {version}\n")
    );
}

#[test]
fn passes_the_stages_of_lesson_3() {
    assert_passes(
        "3",
        Tier::SelfContained,
        &[env!("CARGO_BIN_EXE_kvs-server-3")],
    );
}

#[test]
#[ignore = "needs redis-cli"]
fn works_with_redis_cli() {
    assert_passes("3", Tier::External, &[env!("CARGO_BIN_EXE_kvs-server-3")]);
}
