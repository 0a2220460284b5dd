//! Tests of the example programs. The code in `docs/tikv.md` must be the same as in the tested
//! example.

use std::process::Command;

use test_support::until;

use crate::support::{Cluster, example};

const PAGE: &str = include_str!("../../../../../docs/tikv.md");
const GREETING: &str = include_str!("../../examples/greeting.rs");

/// Runs an example program and returns its output. Returns `None` if it fails, for example because
/// there is no leader yet.
fn prints(name: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(example(name)).args(arguments).output();
    let output = output.expect("cargo has built the example");
    let said = String::from_utf8(output.stdout).expect("it prints text");
    output.status.success().then_some(said)
}

#[test]
fn documented_greeting_example_matches_the_tested_program() {
    let (_, code) = GREETING
        .split_once("\n\n")
        .expect("the example begins with a comment");
    assert!(PAGE.contains(&format!("```rust\n{code}```\n")));
}

#[test]
fn greeting_example_works_with_every_node() {
    let cluster = Cluster::start(3);
    for node in cluster.endpoints() {
        let said = until("a greeting", || prints("greeting", &[&node]));
        assert_eq!(said, "greeting/en hello\ngreeting/fr salut\n");
    }
}

#[test]
fn notebook_example_works_with_a_directory_and_a_cluster() {
    let cluster = Cluster::start(3);
    let dir = tempfile::tempdir().expect("there is room for a directory");
    let there = dir.path().join("notes").display().to_string();
    let address = format!("tikv://{}/notes", cluster.endpoints().join(","));
    for store in [there, address] {
        let notebook = |words: &[&str]| {
            let arguments = [&["--store", &store], words].concat();
            until("a notebook answers", || prints("notebook", &arguments))
        };
        notebook(&["put", "monday", "plant beans"]);
        notebook(&["put", "sunday", "eat"]);
        notebook(&["put", "monday", "water beans"]);
        assert_eq!(notebook(&["get", "monday"]), "water beans\n");
        let all = notebook(&["list"]);
        assert_eq!(all.lines().count(), 2, "{all}");
        assert!(all.contains("monday") && all.contains("water beans"));
        assert!(prints("notebook", &["--store", &store, "get", "tuesday"]).is_none());
    }
}

#[test]
fn client_faults_example_reproduces_all_three_faults() {
    use std::io::{BufRead, BufReader};
    use std::process::Stdio;

    let mut cluster = Cluster::start(1);
    let address = &cluster.endpoints()[0];
    cluster.engine("ready");
    assert!(
        prints("client-faults", &["no-timeout"])
            .unwrap()
            .ends_with("false\n")
    );
    assert!(
        prints("client-faults", &["endless-scan", address])
            .unwrap()
            .ends_with("got 3\n")
    );
    let mut command = Command::new(example("client-faults"));
    command
        .args(["lost-error", address])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    cluster.kill(1);
    child.wait().unwrap();
    assert!(lines.next().unwrap().unwrap().ends_with("got Ok(())"));
}
