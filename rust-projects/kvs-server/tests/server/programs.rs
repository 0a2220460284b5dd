//! Tests with existing Redis programs and libraries. A test prints a notice and is skipped if its
//! program is not installed.

use std::process::{Command, Output};

use test_support::{LibraryTests, private_file, session, skip, stderr, stdout};

use crate::harness::Server;

/// Runs a program. If it is not installed, prints that the test is skipped and returns `None`.
fn run(program: &str, args: &[&str]) -> Option<Output> {
    match Command::new(program).args(args).output() {
        Ok(output) => Some(output),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            skip(&format!("{program} is not installed"));
            None
        }
        Err(error) => panic!("{program}: {error}"),
    }
}

const MANUAL: &str = include_str!("../../../../docs/kvs-server.md");
const PROMPT: &str = "127.0.0.1:4000> ";

#[test]
fn documented_redis_cli_session_gives_the_documented_output() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    let port = server.addr.port().to_string();
    let session = session(MANUAL, "console", PROMPT);
    assert!(session.len() > 10);
    for (command, expected) in session {
        let words: Vec<&str> = command.split(' ').collect();
        // The option `--no-raw` makes redis-cli print replies as on a terminal.
        let args = [&["--no-raw", "-p", &port], &words[..]].concat();
        let Some(output) = run("redis-cli", &args) else {
            return;
        };
        assert_eq!(stdout(&output).trim_end(), expected.trim_end(), "{command}");
    }
    let resp3 = run("redis-cli", &["-3", "-p", &port, "GET", "greeting"]).unwrap();
    assert_eq!(stdout(&resp3).trim_end(), "hello", "{}", stderr(&resp3));
    let scan = run("redis-cli", &["-p", &port, "--scan", "--pattern", "*it*"]).unwrap();
    assert_eq!(stdout(&scan).trim_end(), "visits");
}

#[test]
fn redis_benchmark_completes() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &["--sync", "interval"]);
    let port = server.addr.port().to_string();
    for pipeline in ["1", "16"] {
        let args = format!(
            "-p {port} -c 20 -n 2000 -r 1000 -d 100 -P {pipeline} -t ping,set,get,incr,mset --csv"
        );
        let args: Vec<_> = args.split(' ').collect();
        let Some(output) = run("redis-benchmark", &args) else {
            return;
        };
        let text = stdout(&output);
        assert!(output.status.success(), "{text}{}", stderr(&output));
        for test in [
            "PING_INLINE",
            "PING_MBULK",
            "SET",
            "GET",
            "INCR",
            "MSET (10 keys)",
        ] {
            assert!(text.contains(&format!("\"{test}\"")), "no {test} in {text}");
        }
        assert!(!stderr(&output).contains("WARNING"), "{}", stderr(&output));
    }
}

#[test]
fn python_and_javascript_libraries_work() {
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    private_file(&password, "open sesame");
    let flag = format!("--password-file={}", password.display());
    for (name, tests) in [
        ("python", LibraryTests::python()),
        ("javascript", LibraryTests::javascript()),
    ] {
        if let Some(tests) = tests {
            let server = Server::start(&dir.path().join(name), &[&flag]);
            tests.run(server.addr.port(), "open sesame");
        }
    }
}

#[test]
fn redis_cli_shows_the_help_from_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[]);
    let port = server.addr.port().to_string();
    let Some(output) = run("redis-cli", &["-p", &port, "help", "@string"]) else {
        return;
    };
    let help = stdout(&output);
    for expected in [
        "key [IFEQ value|IFNE value]",
        "key value [key value ...]",
        "Deletes a key if it has this value.",
    ] {
        assert!(help.contains(expected), "no {expected} in {help}");
    }
}

#[test]
fn passes_the_stages_of_lesson_5() {
    lesson::run::assert_passes(
        "5",
        &[
            "env",
            "LESSON_READY=listening",
            "RUST_LOG=info",
            env!("CARGO_BIN_EXE_kvs-server"),
        ],
    );
}
