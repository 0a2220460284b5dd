//! Uses the web pages in Chromium. The steps are in `browser/tests/pages.mjs`.

use std::process::Command;

use test_support::{is_installed, root, skip, stderr};

fn run(scenario: &str) {
    let projects = root().join("zk-projects");
    if !projects.join("node_modules/playwright-core").exists() || !is_installed("chromium") {
        return skip("needs chromium, and `npm ci` in zk-projects");
    }
    let output = Command::new("node")
        .arg(projects.join("lib/runtime/browser/tests/pages.mjs"))
        .arg(scenario)
        .env("ZK_PROVE", env!("CARGO_BIN_EXE_zk-prove"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", stderr(&output));
}

#[test]
fn holder_logs_in_until_the_revocation() {
    run("login");
}

#[test]
fn prover_page_proves_without_a_network() {
    run("prover");
}

#[test]
fn result_page_verifies_its_own_counts() {
    run("vote");
}
