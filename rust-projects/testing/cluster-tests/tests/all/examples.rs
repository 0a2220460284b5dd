//! Tests of the example programs. The code in `docs/store/tikv.md` must be the same as in the
//! tested example.

use std::process::Command;

use test_support::until;

use crate::support::{TikvCluster, example};

const PAGE: &str = include_str!("../../../../../docs/store/tikv.md");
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
    let cluster = TikvCluster::start(3);
    for node in cluster.endpoints() {
        let said = until("a greeting", || prints("greeting", &[&node]));
        assert_eq!(said, "greeting/en hello\ngreeting/fr salut\n");
    }
}
