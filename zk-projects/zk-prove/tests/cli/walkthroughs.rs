//! Runs the commands in the documentation.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// Beginnings of lines that are not run: the program is already built, circom and npm may be
/// missing, and the demo has its own test.
const SKIPPED: [&str; 5] = [
    "cargo build ",
    "export PATH=",
    "circom ",
    "npm ",
    "zk-prove demo",
];

/// The line that compiles a Noir program, and its replacement, which copies the same program from
/// the samples.
const COMPILE_NOIR: [&str; 2] = [
    r#"node "$SOURCES/zk-projects/lib/frontends/noir/compile.cjs""#,
    r#"samples="$SOURCES/zk-projects/lib/frontends/noir/samples"; cmp "$samples/age.nr" src/main.nr; install -D "$samples/age.json" target/age.json"#,
];

/// Runs all `sh` blocks of a page as one script. A command must fail if its comment begins with
/// `refused`; all others must succeed.
fn run_page(page: &str) {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = fs::read_to_string(sources.join(page)).unwrap();
    let blocks = page.split("```sh\n").skip(1);
    let lines = blocks.flat_map(|block| block.lines().take_while(|line| *line != "```"));
    let lines = lines.filter(|line| !SKIPPED.iter().any(|start| line.starts_with(start)));
    let script: Vec<_> = lines
        .map(|line| match line.split_once("# refused") {
            Some((command, _)) => format!("status=0; {command} || status=$?; [ $status = 1 ]"),
            None => line.replace(COMPILE_NOIR[0], COMPILE_NOIR[1]),
        })
        .collect();
    assert!(script.len() > 10, "the page has too few commands");
    // Stop the page's servers even if a command fails.
    let script = format!(
        "trap 'kill $(jobs -p) 2> /dev/null || true' EXIT\n{}",
        script.join("\n")
    );
    let place = TempDir::new().unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_zk-prove")).parent().unwrap();
    let output = Command::new("bash")
        .args(["-euxo", "pipefail", "-c", &script])
        .current_dir(place.path())
        .env(
            "PATH",
            format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()),
        )
        .env("SOURCES", sources)
        .env("TMPDIR", place.path())
        .env("XDG_CACHE_HOME", place.path())
        .env("XDG_STATE_HOME", place.path())
        .env_remove("ZK_PROVE_DIR")
        .env_remove("ZK_PROVE_STORE")
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn walkthrough_of_the_toolkit_works() {
    run_page("docs/zk-architecture.md");
}

#[test]
fn walkthrough_of_a_ceremony_works() {
    run_page("docs/zk-setup.md");
}

#[test]
fn walkthrough_of_the_login_works() {
    match test_support::is_installed("curl") {
        true => run_page("zk-projects/login/README.md"),
        false => test_support::skip("curl is not installed"),
    }
}

#[test]
fn walkthrough_of_the_vote_works() {
    run_page("zk-projects/vote/README.md");
}

#[test]
fn walkthrough_of_the_rollup_works() {
    run_page("zk-projects/rollup/README.md");
}

/// Returns whether the store's programs were built beside `zk-prove`. Prints a notice if not.
pub(crate) fn has_store() -> bool {
    let own = Path::new(env!("CARGO_BIN_EXE_zk-prove"));
    let is_built = ["kvs-node", "kvs-admin", "kvs-client"]
        .iter()
        .all(|name| own.with_file_name(name).exists());
    if !is_built {
        test_support::skip(
            "the light client needs the store's programs: run `cargo test --workspace`",
        );
    }
    is_built
}

#[test]
fn walkthrough_of_the_light_client_works() {
    if has_store() {
        run_page("zk-projects/light-client/README.md");
    }
}

#[cfg(feature = "noir")]
#[test]
fn walkthrough_of_noir_works() {
    run_page("docs/noir.md");
}
