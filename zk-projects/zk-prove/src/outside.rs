//! The proof systems that are separate programs, so that `zk-prove` does not depend on their libraries.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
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

/// Returns the directory of the repository in which the program for `zk-prove COMMAND` is built.
pub(crate) fn workspace(command: &str) -> &'static str {
    match command {
        "zkvm" => "zk-projects/systems/zkvm",
        _ => "zk-projects/systems",
    }
}

/// Returns the path of the program for `zk-prove COMMAND`. Looks beside this program, then in the repository in which this program was
/// built, then in `PATH`.
pub(crate) fn find(command: &'static str) -> Result<PathBuf, CliError> {
    let own = env::current_exe().unwrap_or_default();
    let beside = own.parent().map(Path::to_owned);
    let target = own.ancestors().nth(2).filter(|dir| dir.ends_with("target"));
    let built = target.map(|dir| dir.with_file_name("zk-projects/systems/target/release"));
    let path = env::var_os("PATH").unwrap_or_default();
    let installed = env::split_paths(&path).filter(|dir| dir.is_absolute());
    let directories = beside.into_iter().chain(built).chain(installed);
    directories
        .map(|dir| dir.join(format!("zk-prove-{command}")))
        .find(|program| program.is_file())
        .ok_or(CliError::NotBuilt(command))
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
