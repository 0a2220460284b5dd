//! Uses the web pages in Chromium. Tests the JavaScript package. The steps are in `browser/tests`.

use std::process::Command;

use test_support::{Anvil, is_installed, root, skip, stderr, stdout};

fn run(scenario: &str) {
    if !crate::is_full_run() {
        return;
    }

    run_with(Command::new("node"), "pages.mjs", &[scenario]);
}

fn run_with(mut node: Command, script: &str, arguments: &[&str]) {
    let projects = root().join("zk-projects");
    if !projects.join("node_modules/playwright-core").exists() || !is_installed("chromium") {
        return skip("needs chromium, and `npm ci` in zk-projects");
    }
    let output = node
        .arg(projects.join("browser/tests").join(script))
        .args(arguments)
        .env("ZK_PROVE", env!("CARGO_BIN_EXE_zk-prove"))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        stdout(&output),
        stderr(&output)
    );
}

#[test]
fn packed_package_replaces_snarkjs() {
    if crate::is_full_run() {
        run_with(Command::new("node"), "package.mjs", &[]);
    }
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

#[test]
fn organiser_replaces_and_withdraws_invitations() {
    run("invitations");
}

#[test]
fn served_vote_waits_for_its_trustee() {
    run("voteWithTrustee");
}

#[test]
fn three_invited_people_vote_once_each_despite_faults() {
    let Some(anvil) = Anvil::start(&["--slots-in-an-epoch", "1"]) else {
        return;
    };
    let mut node = Command::new("node");
    anvil.account("olga");
    anvil.configure(&mut node);
    run_with(node, "pages.mjs", &["voteOnNode"]);
}
