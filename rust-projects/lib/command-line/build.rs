//! Sets `KEYPROOF_VERSION`, the text of `--version`. Only release builds include the commit:
//! otherwise every commit would recompile the programs.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let mut version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if is_release && let Some(commit) = git(&["rev-parse", "--short=10", "HEAD"]) {
        version = format!("{version} ({commit})");
        // Git appends a line to this file whenever HEAD changes.
        if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]) {
            println!("cargo::rerun-if-changed={log}");
        }
    }
    println!("cargo::rustc-env=KEYPROOF_VERSION={version}");
}

/// Returns the output of a git command; `None` if git is missing or the command fails.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
