//! Runs other programs in the workspace's root directory, and defines the errors of xtask.

use std::fmt::Display;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

/// Reasons why a command fails.
#[derive(Debug)]
pub(crate) enum Error {
    /// Violations of a check's rules, one message each.
    Findings(Vec<String>),
    /// A message about an action that failed.
    Failed(String),
}

/// Returns a function for `map_err` that makes the message "cannot ACTION: ERROR".
pub(crate) fn cannot<E: Display>(action: impl Display) -> impl FnOnce(E) -> Error {
    move |error| Error::Failed(format!("cannot {action}: {error}"))
}

/// Returns the root directory of the workspace.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("xtask lies in a folder of the workspace")
}

/// Runs rustfmt with these `options` on both workspaces, and lets it wrap comments.
pub(crate) fn rustfmt(options: &[&str]) -> Result<(), Error> {
    // Stable rustfmt accepts these settings only on its command line, not in `rustfmt.toml`.
    let settings = ["--", "--config=wrap_comments=true,comment_width=100"];
    let zkvm = "--manifest-path=zk-projects/systems/zkvm/Cargo.toml";
    for crates in ["--all", zkvm] {
        run("cargo", &[&["fmt", crates], options, &settings].concat())?;
    }
    Ok(())
}

/// Formats the code and applies clippy's safe suggestions, even if the working tree has uncommitted
/// changes.
pub(crate) fn fix() -> Result<(), Error> {
    let everything = ["clippy", "--workspace", "--all-targets"];
    let changes = ["--fix", "--allow-dirty", "--allow-staged"];
    run("cargo", &[everything, changes].concat())?;
    rustfmt(&[])
}

/// Runs a program in the workspace's root directory. Its output goes to the terminal.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<(), Error> {
    let status = command(program, arguments)
        .status()
        .map_err(cannot(format!("run `{program}`")))?;
    succeeded(program, status)
}

/// Runs a program in the workspace's root directory, and returns its output.
pub(crate) fn output(program: &str, arguments: &[&str]) -> Result<Vec<u8>, Error> {
    let output = command(program, arguments)
        .stderr(Stdio::inherit())
        .output()
        .map_err(cannot(format!("run `{program}`")))?;
    succeeded(program, output.status)?;
    Ok(output.stdout)
}

/// Reads a file of the workspace as text.
pub(crate) fn read(path: &Path) -> Result<String, Error> {
    let text = std::fs::read_to_string(root().join(path));
    text.map_err(cannot(format!("read {}", path.display())))
}

/// Returns an error with `findings`, unless the list is empty.
pub(crate) fn report(findings: Vec<String>) -> Result<(), Error> {
    if findings.is_empty() {
        Ok(())
    } else {
        Err(Error::Findings(findings))
    }
}

/// Prepares a program to run in the workspace's root directory, as if the user had started it.
pub(crate) fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(root());

    // With these variables, `cargo run` describes xtask's own package. The build script of `ring`
    // watches them, so Cargo would compile `ring` again, and all crates that depend on it.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
}

fn succeeded(program: &str, status: ExitStatus) -> Result<(), Error> {
    if status.success() {
        Ok(())
    } else {
        Err(Error::Failed(format!("`{program}` failed: {status}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_do_not_inherit_the_description_of_our_package() {
        let variables = String::from_utf8(output("env", &[]).unwrap()).unwrap();

        for name in ["CARGO_MANIFEST_DIR", "CARGO_PKG_NAME"] {
            assert!(std::env::var_os(name).is_some(), "Cargo sets {name}");
            assert!(!variables.contains(name), "{name} is inherited");
        }
    }
}
