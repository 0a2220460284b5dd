//! Runs the commands of README.md and docs/tour.md in blocks marked `console tour`, and compares
//! their output. Also checks that the tests named in docs/security.md exist.
//!
//! The tests use the programs of this build, an empty directory and a free port.

use std::path::Path;
use std::process::{Command, Stdio};

use test_support::{is_installed, matches, session, skip};

use crate::harness::{SERVER, Server};

const README: &str = include_str!("../../../../README.md");
const TOUR: &str = include_str!("../../../../docs/tour.md");
const SECURITY: &str = include_str!("../../../../docs/security.md");

/// The port used in the documented commands.
const PORT: &str = "4000";

/// The marker of the code blocks whose commands are run.
const MARKER: &str = "console tour";

/// Adapts a documented command to the address and process id of `server`.
fn fit(server: &Server, command: &str) -> String {
    let port = server.addr.port();
    command
        .replace(
            "kvs-client ",
            &format!("kvs-client --addr {} ", server.addr),
        )
        // The option `--no-raw` makes redis-cli print replies as on a terminal.
        .replace(
            &format!("redis-cli -p {PORT}"),
            &format!("redis-cli --no-raw -p {port}"),
        )
        .replace("$!", &server.process.id().to_string())
}

/// Returns the directory of the programs of this build.
fn programs() -> &'static Path {
    Path::new(SERVER).parent().expect("a file has a folder")
}

fn shell(command: &str, dir: &Path) -> String {
    let programs = programs().display();
    let path = std::env::var("PATH").unwrap_or_default();
    let output = Command::new("sh")
        .args(["-c", &format!("exec 2>&1\n{command}")])
        .current_dir(dir)
        .env("PATH", format!("{programs}:{path}"))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn commands_in_docs_tour_md_print_the_documented_output() {
    let steps = session(TOUR, MARKER, "$ ");
    assert!(steps.len() > 10, "the tour was not found: {steps:?}");
    run(steps);
}

#[test]
fn quick_start_commands_print_the_output_in_the_readme() {
    let start = ("kvs-server &", "...".to_owned());
    let steps = session(README, MARKER, "$ ");
    assert!(steps.len() > 1, "the quick start was not found: {steps:?}");
    run([start].into_iter().chain(steps));
}

/// Runs commands in an empty directory and compares their output with the expected output.
fn run(steps: impl IntoIterator<Item = (&'static str, String)>) {
    let dir = tempfile::tempdir().unwrap();
    let has_redis = is_installed("redis-cli");
    let mut server = None;
    for (command, expected) in steps {
        let words: Vec<_> = command.split(' ').collect();
        let printed = match &words[..] {
            ["kvs-server", flags @ .., "&"] => {
                let mut start = Command::new(SERVER);
                start.args(flags).current_dir(dir.path());
                let started = server.insert(Server::run(start).unwrap());
                let own_port = format!(":{} ", started.addr.port());
                started.log().replace(&own_port, &format!(":{PORT} "))
            }
            ["redis-cli", ..] if !has_redis => {
                skip(&format!("redis-cli is not installed: {command}"));
                continue;
            }
            ["kvs-admin", ..] if !programs().join("kvs-admin").exists() => {
                // `kvs-admin` belongs to another package: `cargo test` builds it, `-p
                // kvs-server` does not.
                skip(&format!("kvs-admin is not built: {command}"));
                continue;
            }
            ["kill", ..] => {
                let mut ended = server.take().expect("a server to end");
                let printed = shell(&fit(&ended, command), dir.path());
                ended.process.wait().unwrap();
                printed
            }
            _ => {
                let command = match &server {
                    Some(server) => fit(server, command),
                    None => command.to_owned(),
                };
                shell(&command, dir.path())
            }
        };
        assert!(
            matches(&expected, &printed),
            "$ {command}\n{printed}instead of\n{expected}"
        );
    }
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
            "docs/security.md names the test {name}, which is not there"
        );
        count += 1;
    }
    assert!(count > 20, "only {count} names were found");
}
