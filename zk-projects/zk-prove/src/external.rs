//! The proof systems that are separate programs, so that `zk-prove` does not depend on their
//! libraries, and snarkjs for the commands that `zk-prove` lacks.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use crate::error::CliError;

/// Set for snarkjs, to end the recursion if `snarkjs` is a link to this program or a wrapper of it.
const DELEGATED_VARIABLE: &str = "ZK_PROVE_DELEGATED";

/// The arguments for a separate program, which parses them itself.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Forwarded {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Returns the shell command that builds the program for `zk-prove COMMAND`.
pub(crate) fn build_command(command: &str) -> &'static str {
    match command {
        "zkvm" => "cargo xtask install --zkvm",
        _ => "cargo xtask install",
    }
}

/// Returns the path of the program for `zk-prove COMMAND`.
pub(crate) fn find(command: &'static str) -> Result<PathBuf, CliError> {
    application::find_program(&format!("zk-prove-{command}")).ok_or(CliError::NotBuilt(command))
}

/// Replaces this process with the program for `zk-prove COMMAND`. Returns only if that fails.
pub(crate) fn run(command: &'static str, forwarded: &Forwarded, json: bool) -> CliError {
    match find(command) {
        Ok(program) => {
            let error = Command::new(&program)
                .args(json.then_some("--json"))
                .args(&forwarded.arguments)
                .exec();
            CliError::io("start", &program)(error)
        }
        Err(error) => error,
    }
}

/// Replaces this process with snarkjs. Returns only if that fails.
pub(crate) fn run_snarkjs(command: &'static str, arguments: &[OsString]) -> CliError {
    let is_recursive = std::env::var_os(DELEGATED_VARIABLE).is_some();
    let Some(program) = application::find_program("snarkjs").filter(|_| !is_recursive) else {
        return CliError::NeedsSnarkjs(command);
    };

    application::notice(format_args!("passing `{command}` to {}", program.display()));
    let error = Command::new(&program)
        .args(arguments)
        .env(DELEGATED_VARIABLE, "1")
        .exec();
    CliError::io("start", &program)(error)
}
