//! Tests with existing Redis programs and libraries.

use std::process::{Command, Output};

use stages::run::{Tier, assert_passes};
use test_support::{LibraryTests, check_session, size, stderr, stdout};

use crate::harness::{SERVER, on_disk, start_with_password};

fn run(program: &str, args: &[&str]) -> Output {
    test_support::require(program);
    Command::new(program).args(args).output().unwrap()
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_works_with_resp3_and_scans_keys() {
    let (server, _dir) = on_disk(&[]);
    let steps = [
        ("MSET greeting hello visits 42", "OK".into()),
        ("-3 --raw GET greeting", "hello".into()),
        ("--raw --scan --pattern *it*", "visits".into()),
    ];
    check_session(SERVER, &steps, |command| {
        format!("redis-cli -p {} {command}", server.addr.port())
    });
}

#[test]
#[ignore = "needs redis-benchmark"]
fn redis_benchmark_completes() {
    let (server, _dir) = on_disk(&["--sync", "interval"]);
    let port = server.addr.port().to_string();
    let requests = size(320, 2000);
    for pipeline in ["1", "16"] {
        let args = format!(
            "-p {port} -c 20 -n {requests} -r 1000 -d 100 -P {pipeline} -t ping,set,get,incr,mset --csv"
        );
        let args: Vec<_> = args.split(' ').collect();
        let output = run("redis-benchmark", &args);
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
#[ignore = "needs Redis client libraries"]
fn python_and_javascript_libraries_work() {
    let languages = [LibraryTests::python(), LibraryTests::javascript()];
    for tests in languages {
        let (server, _dir) = start_with_password();
        tests.run(server.addr.port(), "s3cret");
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_shows_the_help_from_the_server() {
    let (server, _dir) = on_disk(&[]);
    let port = server.addr.port().to_string();
    let output = run("redis-cli", &["-p", &port, "help", "@string"]);
    let help = stdout(&output);
    for expected in [
        "key [IFEQ value|IFNE value]",
        "key value [key value ...]",
        "Deletes a key if it has this value.",
    ] {
        assert!(help.contains(expected), "no {expected} in {help}");
    }
}

const LESSON_COMMAND: [&str; 4] = ["env", "LESSON_READY=listening", "RUST_LOG=info", SERVER];

#[test]
fn passes_the_stages_of_lesson_5() {
    assert_passes("5", Tier::SelfContained, &LESSON_COMMAND);
}

#[test]
#[ignore = "needs strace"]
fn passes_the_durability_stages_of_lesson_5() {
    assert_passes("5", Tier::External, &LESSON_COMMAND);
}
