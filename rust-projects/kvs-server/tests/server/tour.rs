//! Runs the commands of README.md and docs/store/start.md in blocks marked `console tour`, and
//! compares their output. Also checks that the tests named in docs/internals/bug-classes.md exist.
//!
//! The tests use the programs of this build, an empty directory and a free port.

use std::path::Path;

use test_support::{check_session, session, sibling_program};

use crate::harness::SERVER;

const README: &str = include_str!("../../../../README.md");
const TOUR: &str = include_str!("../../../../docs/store/start.md");
const SECURITY: &str = include_str!("../../../../docs/internals/bug-classes.md");

/// The marker of the code blocks whose commands are run.
const MARKER: &str = "console tour";

/// Gives the programs an explicit port, and shows their standard error, as a terminal does.
fn adapt(command: &str) -> String {
    if let Some(server) = command.strip_suffix('&') {
        let wait = "until grep -q listening log; do sleep 0.02; done";
        return format!(": > log; {server} --port 4000 2>> log & {wait}; cat log");
    }
    // The shell itself may report a killed process.
    if command.starts_with("kill ") {
        return command.to_owned();
    }

    let command = command.replace("kvs-client ", "kvs-client --port 4000 ");
    format!("({command}) 2>&1")
}

#[test]
#[ignore = "needs redis-cli"]
fn commands_of_the_first_steps_print_the_documented_output() {
    let steps = session(TOUR, MARKER, "$ ");
    assert!(steps.len() > 10, "the tour was not found: {steps:?}");
    sibling_program(SERVER, "kvs-admin");
    check_session(SERVER, &steps, adapt);
}

#[test]
#[ignore = "needs redis-cli"]
fn quick_start_commands_print_the_output_in_the_readme() {
    let mut steps = session(README, MARKER, "$ ");
    assert!(steps.len() > 1, "the quick start was not found: {steps:?}");
    steps.insert(0, ("kvs-server &", "...".to_owned()));
    check_session(SERVER, &steps, adapt);
}

/// Appends the Rust code of all crates in a directory to `into`.
fn code(dir: &Path, into: &mut String) {
    const FOREIGN: [&str; 2] = ["target", "node_modules"];
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().and_then(|name| name.to_str());
        if path.is_dir() && name.is_some_and(|name| !FOREIGN.contains(&name)) {
            code(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

#[test]
#[ignore = "slow"]
fn tests_named_in_the_security_page_exist() {
    let mut all = String::new();
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for crates in ["rust-projects", "zk-projects", "smart-contracts"] {
        code(&workspace.join(crates), &mut all);
    }
    // Names of tests are between backticks. A name may be shortened with dots.
    let named = SECURITY.split('`').skip(1).step_by(2);
    let mut count = 0;
    for name in named.filter_map(|code| code.split_once("::").map(|(_, name)| name)) {
        if name == "test" {
            continue;
        }
        let (start, end) = match name.strip_suffix("...") {
            Some(cut) => (cut, ""),
            None => (name, "("),
        };
        let generic = format!("fn {start}<");
        let plain = format!("fn {start}{end}");
        assert!(
            all.contains(&plain) || all.contains(&generic),
            "docs/internals/bug-classes.md names the test {name}, which is not there"
        );
        count += 1;
    }
    assert!(count > 20, "only {count} names were found");
}
