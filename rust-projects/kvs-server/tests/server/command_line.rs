//! Tests of the options, exit codes and messages of both programs.

use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Output};

use test_support::{Process, Server, assert_failure, private_file, stderr, stdout, until};

use crate::harness::{CLIENT, SERVER, client, command, engines, on_disk, run, start, without_sync};

fn server(flags: &[&str]) -> Output {
    Command::new(SERVER).args(flags).output().unwrap()
}

fn bare_client(args: &[&str]) -> Output {
    Command::new(CLIENT).args(args).output().unwrap()
}

#[test]
fn server_and_client_print_their_version_and_completions() {
    for program in [SERVER, CLIENT] {
        let output = Command::new(program).arg("-V").output().unwrap();
        assert!(output.status.success());
        assert!(stdout(&output).contains(env!("CARGO_PKG_VERSION")));
    }
    assert!(stdout(&server(&["completions", "bash"])).contains("kvs-server"));
    assert!(stdout(&bare_client(&["completions", "fish"])).contains("kvs-client"));
}

#[test]
fn exit_code_is_kept_if_stderr_is_unwritable() {
    for (program, args, code) in [
        (SERVER, "--addr 127.0.0.1:0 --data-dir /dev/null/data", 1),
        (SERVER, "--password-file /dev/null/password", 2),
        (CLIENT, "get key --password-file /dev/null/password", 2),
    ] {
        let mut command = Command::new(program);
        let (_, closed_pipe) = std::io::pipe().unwrap();
        command.args(args.split(' ')).stderr(closed_pipe);
        assert_eq!(command.status().unwrap().code(), Some(code), "{args}");
    }
}

#[test]
fn server_exits_after_an_error_even_if_stderr_is_blocked() {
    let (mut process, _unread) = start_with_blocked_output(&["-p0", "--data-dir=/dev/null/data"]);
    let status = until("the server exits", || process.ended());
    assert_eq!(status.code(), Some(1));
}

#[test]
fn server_answers_and_stops_even_if_stderr_is_blocked() {
    let port = format!("--port={}", test_support::free_ports(1).start);
    let dir = tempfile::tempdir().unwrap();
    let data_dir = format!("--data-dir={}", dir.path().display());
    let (mut process, _unread) = start_with_blocked_output(&[&port, &data_dir]);
    let answers = || bare_client(&["get", "key", &port]).status.success();
    until("the server answers", || answers().then_some(()));
    assert!(process.terminate().unwrap().success());
}

fn start_with_blocked_output(flags: &[&str]) -> (Process, UnixStream) {
    let (mut full, unread) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while full.write(&[0; 4096]).is_ok() {}
    full.set_nonblocking(false).unwrap();
    let mut command = Command::new(SERVER);
    command.args(flags).stderr(OwnedFd::from(full));
    (Process::start(command).unwrap(), unread)
}

#[test]
fn help_describes_each_program_and_has_examples() {
    let help = |program: &str, args: &[&str]| {
        let output = Command::new(program).args(args).arg("--help").output();
        stdout(&output.unwrap())
    };
    assert!(help(SERVER, &[]).starts_with("A durable key-value server"));
    assert!(help(CLIENT, &[]).starts_with("Talks to a kvs-server"));
    for verb in ["set", "get", "rm", "scan", "completions"] {
        let help = help(CLIENT, &[verb]);
        let (_, examples) = help.split_once("Example").expect(verb);
        assert!(examples.contains(&format!("kvs-client {verb}")), "{help}");
    }
}

#[test]
fn invalid_command_line_exits_with_code_2_and_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    for (program, arguments, message) in [
        (SERVER, "--engine rocks", "rocks"),
        (SERVER, "--addr nowhere", "--addr"),
        (SERVER, "--sync sometimes", "sometimes"),
        (SERVER, "--log-level kvs_server=loud", "loud"),
        (SERVER, "--log-level warn,loud", "loud"),
        (SERVER, "--max-connections 0", "--max-connections"),
        (SERVER, "--threads 0", "--threads"),
        (SERVER, "--sync-interval-ms 0", "--sync-interval-ms"),
        (SERVER, "extra", "extra"),
        (CLIENT, "", "Usage"),
        (CLIENT, "get", "<KEY>"),
        (CLIENT, "get a extra", "extra"),
        (CLIENT, "set a", "<VALUE>"),
        (CLIENT, "set a b extra", "extra"),
        (CLIENT, "rm", "<KEY>"),
        (CLIENT, "unknown", "unknown"),
        (CLIENT, "get a --addr nowhere", "expected HOST:PORT"),
        (CLIENT, "get a --password-file missing", "missing"),
    ] {
        assert_failure(&run(program, dir.path(), arguments), 2, message);
    }
}

#[test]
fn a_public_address_without_a_password_is_refused() {
    let output = server(&["--addr", "0.0.0.0:0"]);
    assert_failure(&output, 2, "--password-file");
}

/// If the server ignored these options, it would accept clients without TLS.
#[test]
fn tls_options_of_kvs_node_are_refused() {
    for option in ["--tls-cert", "--tls-key", "--tls-ca"] {
        assert_failure(&server(&[option, "file"]), 2, "unknown option");
    }
}

#[test]
fn a_password_file_that_everyone_can_read_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    private_file(&path, "s3cret");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    let output = server(&["--password-file", path.to_str().unwrap()]);
    assert_failure(&output, 2, "chmod 600");
}

#[test]
fn log_has_version_address_engine_directory_and_sync_policy() {
    let (server, dir) = on_disk(&["--sync", "interval"]);
    let log = server.log();
    for part in [
        env!("CARGO_PKG_VERSION"),
        &server.addr.to_string(),
        "engine=kvs",
        dir.path().to_str().unwrap(),
        "sync=\"interval\"",
    ] {
        assert!(log.contains(part), "no {part} in {log}");
    }
}

#[test]
fn error_says_which_port_is_in_use() {
    let (first, _dir) = without_sync(&[]);
    let addr = first.addr.to_string();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let output = server(&["--addr", &addr, "--data-dir", path]);
    assert_failure(&output, 1, &addr);
    assert!(stderr(&output).contains("--addr"));
    // Because the port is in use, the server must not create any data.
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_second_server_on_the_same_directory_is_refused() {
    for engine in engines(["kvs", "sled", "fjall"]) {
        let (mut first, dir) = on_disk(&["--engine", engine]);
        let options = format!("-p0 --data-dir=. --engine={engine}");
        assert_failure(&run(SERVER, dir.path(), &options), 1, "in use");
        assert!(first.terminate().success());
        start(dir.path(), &[]);
    }
}

#[test]
fn engine_of_the_existing_data_is_the_default() {
    for (engine, other) in [("kvs", "sled"), ("sled", "kvs")] {
        let (server, dir) = on_disk(&["--engine", engine]);
        assert!(client(&server, &["set", "key", engine]).status.success());
        let warnings = server.log().matches("can lose acknowledged writes").count();
        assert_eq!(warnings, usize::from(engine == "sled"));
        server.kill();
        let options = format!("-p0 --data-dir=. --engine={other}");
        let refusal = stderr(&run(SERVER, dir.path(), &options));
        assert!(refusal.contains(&format!("engine `{engine}`")), "{refusal}");
        let server = start(dir.path(), &[]);
        assert!(server.log().contains(&format!("engine={engine}")));
        assert_eq!(
            stdout(&client(&server, &["get", "key"])),
            format!("{engine}\n")
        );
    }
}

#[test]
fn missing_feature_is_refused_with_the_command_that_builds_it() {
    for (is_built, remedy, option) in [
        (
            cfg!(feature = "fjall"),
            "`cargo xtask install --fjall`",
            "--engine=fjall",
        ),
        (
            cfg!(feature = "tikv"),
            "`cargo xtask install`",
            "--store=tikv://127.0.0.1:1/shop",
        ),
    ] {
        if !is_built {
            let dir = tempfile::tempdir().unwrap();
            let refusal = stderr(&run(SERVER, dir.path(), &format!("-p0 {option}")));
            assert!(refusal.contains(remedy), "{refusal}");
            assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        }
    }
}

#[test]
fn port_replaces_the_port_of_the_address() {
    let port = test_support::free_ports(1).start.to_string();
    let (server, _dir) = without_sync(&["--port", &port]);
    bare_client(&["set", "key", "value", "--port", &port]);
    assert_eq!(server.keys(), 1);
}

#[test]
fn client_output_and_exit_codes_match_the_talent_plan_course() {
    let (server, _dir) = without_sync(&[]);
    let set = client(&server, &["set", "key", "value"]);
    assert!(set.status.success() && set.stdout.is_empty() && set.stderr.is_empty());
    assert_eq!(stdout(&client(&server, &["get", "key"])), "value\n");
    let rm = client(&server, &["rm", "key"]);
    assert!(rm.status.success() && rm.stdout.is_empty());
    // A negative number is accepted as a value and not taken for an option.
    assert!(client(&server, &["set", "n", "-5"]).status.success());
    assert_eq!(stdout(&client(&server, &["get", "n"])), "-5\n");
    let absent = client(&server, &["get", "key"]);
    assert!(absent.status.success());
    assert_eq!(stdout(&absent), "Key not found\n");
    let rm = client(&server, &["rm", "key"]);
    assert_eq!(rm.status.code(), Some(1));
    assert!(rm.stdout.is_empty());
    assert_eq!(stderr(&rm), "Key not found\n");
}

#[test]
fn client_reports_that_no_server_is_running() {
    let addr = format!("127.0.0.1:{}", test_support::free_ports(1).start);
    let output = bare_client(&["get", "key", "--addr", &addr]);
    assert_failure(&output, 1, &addr);
}

#[test]
fn server_refuses_the_directories_of_a_node() {
    let node = tempfile::tempdir().unwrap();
    let state = node.path().join("state");
    std::fs::create_dir(&state).unwrap();
    std::fs::write(node.path().join("NODE"), "").unwrap();
    // A server that accepts the directory fails at this address, and does not run forever.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    for dir in [node.path(), &state] {
        let output = server(&["--addr", &addr, "--data-dir", dir.to_str().unwrap()]);
        assert_failure(&output, 1, "kvs-node");
    }
}

#[test]
#[ignore = "needs root"]
fn data_directory_that_another_user_has_prepared_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    for name in ["foreign", "shared", "own"] {
        std::fs::create_dir(path(name)).unwrap();
    }
    std::fs::set_permissions(path("shared"), std::fs::Permissions::from_mode(0o1777)).unwrap();
    std::fs::write(path("shared/KEYPROOF"), "").unwrap();
    std::os::unix::fs::symlink(path("own"), path("link")).unwrap();
    for name in ["foreign", "shared/KEYPROOF", "link"] {
        if std::os::unix::fs::lchown(path(name), Some(12345), None).is_err() {
            return test_support::skip("only root can change the owner of a file");
        }
    }
    for name in ["foreign", "shared", "link/"] {
        // The server refuses the last two options only after it has opened the directory.
        let output = server(&[
            "--addr=127.0.0.1:0",
            &format!("--data-dir={}", path(name).display()),
            "--engine=sled",
            "--max-memory-policy=allkeys-lru",
        ]);
        let message = stderr(&output);
        assert!(message.contains("belongs to user 12345"), "{message}");
    }
}

#[test]
fn keyspace_events_can_be_turned_on_at_the_start() {
    let (server, _dir) = without_sync(&["--notify-keyspace-events=K$"]);
    server.play(
        "
        a1 SUBSCRIBE __keyspace@0__:route => ...
        a2 SET route shop
        a1 => *3 message __keyspace@0__:route set
        ",
    );
}

#[test]
fn new_store_does_not_start_beside_the_data_of_redis() {
    for (file, option, advice) in [
        ("dump.rdb", "", "--from ./dump.rdb --to kvs-data"),
        (
            "a b/6379.rdb",
            "--dir=a b",
            "--from 'a b/6379.rdb' --to 'a b'",
        ),
        (
            "appendonly.aof",
            "--dir=.",
            "--appendfilename appendonly.aof",
        ),
        (
            "log/my.aof.manifest",
            "",
            "--appenddirname log --appendfilename my.aof",
        ),
        ("redis.db", "", "--from ./redis.db"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, "REDIS0011").unwrap();

        // The first attempt creates the store, which does not change the second one.
        for _ in 0..2 {
            let mut server = command(SERVER, dir.path(), "--port=0");
            server.args(Some(option).filter(|option| !option.is_empty()));
            assert_failure(&server.output().unwrap(), 1, advice);
        }

        let elsewhere = command(SERVER, dir.path(), "--data-dir=new");
        assert_eq!(Server::start(elsewhere).keys(), 0);
    }
}
