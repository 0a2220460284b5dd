//! The tour of three nodes in README.md. One shell runs its commands, and the test compares their
//! output.
//!
//! The tour uses the programs of this build, an empty directory and free ports.

use test_support::{check_session, session};

use crate::support::NODE;

const README: &str = include_str!("../../../../README.md");

#[test]
#[ignore = "needs redis-cli"]
fn readme_tour_prints_the_documented_output() {
    let steps = session(README, "console tour of three nodes", "$ ");
    assert!(steps.len() > 5, "the tour was not found: {steps:?}");
    check_session(NODE, &steps, |command| {
        command.replace("dev >", "dev --port 4000 --peer-port 2379 >")
    });
}
