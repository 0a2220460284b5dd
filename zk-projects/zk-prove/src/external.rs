//! The proof systems that are separate programs, so that `zk-prove` does not depend on their
//! libraries.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use crate::error::CliError;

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
