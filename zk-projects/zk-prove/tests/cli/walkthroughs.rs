//! Runs the commands in the documentation.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use test_support::stderr;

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

/// Returns the lines of a text, with `#` for times, gas, hashes and other long numbers.
fn without_varying_numbers(text: &str) -> Vec<String> {
    let mask = |line: &str| {
        let line = line
            .replace(" ms", "…")
            .replace("index ", "…")
            .replace("it as ", "…");
        let words = line.split_whitespace().map(|word| {
            let varies = word.contains('…') || word.matches(char::is_numeric).count() > 4;
            if varies { "#" } else { word }
        });
        Vec::from_iter(words).join(" ")
    };
    text.lines().map(mask).collect()
}

/// Runs the `sh` and `console` blocks of a page as one script, followed by `more`. All commands
/// must succeed, and must print the output that the `console` blocks show. In `more`,
/// `refused TEXT COMMAND` expects the exit code 1 and an error that contains TEXT.
fn run_page(page: &str, more: &str) {
    let sources = test_support::root();
    let page = fs::read_to_string(sources.join(page)).unwrap();
    let (mut script, mut shown) = (String::new(), String::new());
    for (language, block) in page.split("```").filter_map(|it| it.split_once('\n')) {
        for line in block.replace("\\\n", "").split_inclusive('\n') {
            match (language, line.strip_prefix("$ ")) {
                ("sh", _) if !SKIPPED.iter().any(|start| line.starts_with(start)) => script += line,
                ("console", Some(command)) => script += command,
                ("console", None) => shown += line,
                _ => {}
            }
        }
    }
    assert!(script.contains("zk-prove"), "the page has no commands");
    // Stop the page's servers even if a command fails.
    let script = format!(
        r#"trap 'kill $(jobs -p) 2> /dev/null || true' EXIT
        refused() {{ [[ $("${{@:2}}" 2>&1; echo "code $?") = *$1*"code 1" ]]; }}
        exec 3>&2 2>&1; BASH_XTRACEFD=3
        {}{more}"#,
        script.replace(COMPILE_NOIR[0], COMPILE_NOIR[1])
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
    let (said, trace) = (String::from_utf8_lossy(&output.stdout), stderr(&output));
    assert!(output.status.success(), "{trace}\n{said}");
    let printed = without_varying_numbers(&said);
    for line in without_varying_numbers(&shown) {
        assert!(printed.contains(&line), "`{line}` is not in:\n{said}");
    }
}

#[test]
fn walkthroughs_of_the_toolkit_work() {
    if crate::is_full_run() {
        run_page("docs/zk-architecture.md", "");
        run_page("docs/zk-setup.md", "");
    }
}

#[test]
fn readmes_show_the_output_of_their_commands() {
    for name in [
        "password-verifier",
        "merkle-proof",
        "mixer",
        "token-transfer",
        "vote",
    ] {
        run_page(&format!("zk-projects/{name}/README.md"), "");
    }
}

#[test]
fn walkthrough_of_the_login_works() {
    if !test_support::is_installed("curl") {
        return test_support::skip("curl is not installed");
    }
    let more = "curl -sf --retry 20 --retry-connrefused -o /dev/null http://wallet.localhost:8002
        refused 'not on' zk-prove login answer --service $service --wallet ben.wallet -- $request";
    run_page("zk-projects/login/README.md", more);
}

/// Continues the README, which leaves Ann with 3.5 ether and Ben with 2.5.
const ROLLUP_REFUSALS: &str = "
    ann='zk-prove rollup send --wallet ann.wallet --to'
    zk-prove rollup deposit --wallet cy.wallet 1
    refused 'first deposit' $ann $(zk-prove rollup address --wallet cy.wallet) 1
    refused 'no account' $ann 0x1111111111111111111111111111111111111111 1
    $ann outside 0.5
    zk-prove rollup run --once
    zk-prove rollup withdraw --wallet ann.wallet | grep 0.5
    $ann $ben 1
    refused 'already waiting' $ann $ben 1
    refused 'at most 2 ' $ann $ben 3
    refused 'at most 2.5' zk-prove rollup send --wallet ben.wallet --to outside 3
    mv zk-profile/keys lost-keys
    refused 'restore the key' zk-prove rollup deposit --wallet ann.wallet 5
    zk-prove rollup exit --wallet ann.wallet
    refused 'exit is waiting' $ann $ben 2
    sleep 1 # the exit delay
    zk-prove rollup exit --wallet ann.wallet | grep 'paid you 3 ether'
    zk-prove rollup exit --wallet ben.wallet | grep 'paid you 2.5 ether'
    refused frozen zk-prove rollup run";

#[test]
fn walkthrough_of_the_rollup_works() {
    if crate::is_full_run() {
        run_page("zk-projects/rollup/README.md", ROLLUP_REFUSALS);
    }
}

/// Returns whether the store's programs were built beside `zk-prove`. Prints a notice if not.
pub(crate) fn has_store() -> bool {
    let own = Path::new(env!("CARGO_BIN_EXE_zk-prove"));
    let is_built = ["kvs-node", "kvs-admin", "kvs-client"]
        .iter()
        .all(|name| own.with_file_name(name).exists());
    if !is_built {
        test_support::skip("the light client needs the store's programs: run `cargo test`");
    }
    is_built
}

#[test]
fn walkthrough_of_the_light_client_works() {
    if has_store() {
        let more = "zk-prove light-client import orders/18 | grep 'node 4 .* signed'
            refused 'attests only' zk-prove light-client import salaries/ann
            refused sign kvs-admin cluster remove 4 $admin
            kvs-admin cluster attest --off $admin
            refused attest zk-prove light-client import orders/17";
        run_page("zk-projects/light-client/README.md", more);
    }
}

#[cfg(feature = "noir")]
#[test]
fn walkthrough_of_noir_works() {
    run_page("docs/noir.md", "");
}
