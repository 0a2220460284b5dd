//! Helpers for tests and benchmarks: builds programs of the workspace, starts them as processes,
//! sends them requests, and checks scenarios.

pub mod administration;
mod anvil;
#[cfg(feature = "certificates")]
pub mod certificates;
mod client;
pub mod client_commands;
mod client_memory;
mod clock;
mod cluster;
#[cfg(feature = "async")]
mod connection;
mod console;
pub mod costs;
pub mod differential;
mod disk;
pub mod frozen;
mod geth;
mod libraries;
pub mod memory_budget;
pub mod monitoring;
mod ports;
mod process;
mod provider;
mod rpc_proxy;
mod scenarios;
pub mod scripts;
mod seeds;
mod server;
mod slow_syncs;
pub mod status_page;
pub mod tracking;
pub mod waiting;

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

pub use anvil::Anvil;
pub use client::{ask, call, connect, http_get, leader, number};
pub use client_memory::{check_client_memory_budget, info_number};
pub use clock::FakeClock;
pub use cluster::{Cluster, initial_token, node_command};
#[cfg(feature = "async")]
pub use connection::{Info, Resp};
pub use console::{assert_failure, check_session, matches, session, skip, stderr, stdout};
pub use disk::SmallDisk;
pub use geth::{Geth, MinedTransaction};
pub use libraries::LibraryTests;
pub use monitoring::Metrics;
pub use ports::{free_addrs, free_ports};
pub use process::{
    DEADLINE, Process, is_installed, memory_bytes, poll, require, require_path, sibling_program,
    until, wait_until,
};
pub use provider::{Mined, Provider, Seen};
pub use rpc_proxy::{Fault, RpcProxy};
pub use rustix::process::Signal;
pub use scenarios::{check_scenarios, scenarios, show_next_reply, show_reply};
pub use seeds::{Seeds, failed_seed, seeds};
pub use server::{RawConnection, Server};
pub use slow_syncs::SlowSyncs;

/// Returns the size of a test: `full` with `KEYPROOF_FULL_TESTS=1`, and otherwise `default`.
pub fn size<T>(default: T, full: T) -> T {
    let is_full = std::env::var_os("KEYPROOF_FULL_TESTS").is_some_and(|value| value == "1");
    if is_full { full } else { default }
}

/// An error of a test or benchmark that runs programs.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An operation on a file, a socket or a process failed.
    #[error("cannot {action}: {source}")]
    Io {
        /// The action that failed, such as "start the program".
        action: String,
        /// The cause.
        source: io::Error,
    },
    /// A program failed, or did not behave as expected.
    #[error("`{program}`: {reason}")]
    Program {
        /// Name of the program.
        program: String,
        /// Description of the failure.
        reason: String,
    },
    /// Descriptions of the violated guarantees that a test or benchmark has found.
    #[error("{}", .0.join("\n"))]
    Findings(Vec<String>),
}

/// The result of a function that runs programs.
pub type Result<T> = std::result::Result<T, Error>;

/// Converts an I/O error to an [`Error`] that names the failed action. For use with `map_err`.
pub fn doing(action: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
    let action = action.into();
    move |source| Error::Io { action, source }
}

/// Returns an error if `findings`, the descriptions of violated guarantees, is not empty.
///
/// # Errors
/// [`Error::Findings`] with all `findings`.
pub fn check(findings: Vec<String>) -> Result<()> {
    if findings.is_empty() {
        Ok(())
    } else {
        Err(Error::Findings(findings))
    }
}

/// Prints the error if there is one, and returns the exit code for the program.
pub fn exit_code(result: Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the root directory of the workspace.
pub fn root() -> &'static Path {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = own.ancestors().nth(3);
    root.expect("this crate lies three levels below the workspace")
}

/// Builds a program of the workspace in release mode and returns its path.
///
/// # Errors
/// Returns an error if cargo fails.
pub fn build(program: &str) -> Result<PathBuf> {
    let options: &[&str] = match program {
        "kvs-server" => &["--features=kvs-server/tikv,kvs-server/fjall", "--bin"],
        _ => &["--bin"],
    };
    build_target(options, program, program)
}

/// Builds an example of `cluster-tests` in release mode, and returns its path.
///
/// # Errors
/// Returns an error if cargo fails.
pub fn build_example(example: &str) -> Result<PathBuf> {
    let options = ["--package=cluster-tests", "--example"];
    build_target(&options, example, &format!("examples/{example}"))
}

/// Prepares Cargo to run in the workspace, as if the user had started it.
fn cargo() -> Command {
    // With these variables, `cargo run` describes the running package. The build script of `ring`
    // watches them, so Cargo would compile `ring` again, and all crates that depend on it.
    let mut cargo = Command::new(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }

    cargo.current_dir(root());
    cargo
}

fn build_target(options: &[&str], program: &str, place: &str) -> Result<PathBuf> {
    let failed = |reason: &str| Error::Program {
        program: program.into(),
        reason: reason.into(),
    };

    let status = cargo()
        .args(["build", "--release"])
        .args(options)
        .arg(program)
        .status()
        .map_err(doing("run cargo"))?;
    if !status.success() {
        return Err(failed("the program could not be built"));
    }

    // The running program is in the directory `debug` or `release` of the build directory.
    let own = std::env::current_exe().map_err(doing("find this program"))?;
    let path = own
        .parent()
        .and_then(|profile| profile.parent())
        .map(|build| build.join("release").join(place));
    match path {
        Some(path) if path.exists() => Ok(path),
        _ => Err(failed("the built program was not found")),
    }
}

/// Creates a file with this text, which only its owner can read.
///
/// # Panics
/// Panics if the file cannot be written.
pub fn private_file(path: &Path, text: &str) {
    fs::write(path, text).expect("the directory can be written");
    let owner_only = fs::Permissions::from_mode(0o600);
    fs::set_permissions(path, owner_only).expect("this process owns the file");
}
