//! `zk-prove`: the command-line tool for zk-SNARKs. It runs trusted setups, proves and verifies
//! statements, and runs the applications on the built-in chain or on an Ethereum node.
//!
//! # What it guarantees
//!
//! A proof is verified before it is written, with a validated key. A key directory is never
//! overwritten, a replaced ceremony file with contributions is kept as a backup, and a file appears
//! atomically once it is complete. Files with secrets are created with mode 0600, and are rejected
//! if other users can read them. The commands `groth16`, `wtns`, `audit` and `--wtns` do not check
//! the permissions of the files that they read.
//!
//! # Limits
//!
//! `setup` runs a single-party setup for development, and marks its keys as insecure. Secure keys
//! come from a multi-party ceremony: `powersoftau` (phase 1) and `zkey` (phase 2).
//!
//! # How it works
//!
//! ```text
//!   args: command line      commands: one module for each group       statements: what can be proved, by name
//!   output: text or JSON    paths: files                              error: errors with their remedies
//!   applications: the list of applications, which run on the crate `application`     demo: all of them
//!   formats: the files of circom and snarkjs                          source: a circuit in any language
//!   external: snarkjs, and the other proof systems                    compare: the costs of all proof systems
//!   huge_pages: the allocator
//! ```

mod applications;
mod args;
mod commands;
mod compare;
mod demo;
mod error;
mod external;
mod formats;
#[cfg(target_os = "linux")]
mod huge_pages;
mod output;
mod paths;
mod progress;
mod source;
mod statements;

use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use commands::CommandStatus;

/// Exit code for an invalid command line, and for every error of an audit.
const MISUSE: u8 = 2;
/// Exit code for a command that failed although its transaction took effect, or may do so.
const TOOK_EFFECT: u8 = 3;
/// Exit code for an audit that is undecided or incomplete.
const UNDECIDED: u8 = 4;

/// Length of a secret of 32 bytes in hexadecimal.
const SECRET_HEX_DIGITS: usize = 64;
const PASTED_SECRET: &str = "an argument or a variable ZK_PROVE_* contains a secret, but must be the name of its file. Other users and your shell's history may have seen the secret";

fn main() -> ExitCode {
    let variables =
        std::env::vars_os().filter(|(name, _)| name.as_bytes().starts_with(b"ZK_PROVE_"));
    let mut values = std::env::args_os().chain(variables.map(|(_, value)| value));
    // Check this first, because errors and help pages repeat these values.
    if values.any(|value| contains_secret(&value.to_string_lossy())) {
        command_line::print_to_stderr(format_args!("zk-prove: {PASTED_SECRET}"));
        return ExitCode::from(MISUSE);
    }

    if let Err(error) = curves::backend::Backend::requested() {
        command_line::print_to_stderr(format_args!("zk-prove: {error}"));
        return ExitCode::from(MISUSE);
    }

    commands::package::end_with_caller();
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let outcome = match args::snarkjs::delegated_command(&arguments) {
        Some(command) => Err(external::run_snarkjs(command, &arguments)),
        None => commands::run(args::parse()),
    };

    match outcome {
        Ok(CommandStatus::Done) => ExitCode::SUCCESS,
        Ok(CommandStatus::Rejected) => ExitCode::FAILURE,
        Ok(CommandStatus::Undecided) => ExitCode::from(UNDECIDED),
        Ok(CommandStatus::Failed) => ExitCode::from(MISUSE),
        Err(error::CliError::PackageRequest(reason)) => {
            command_line::print_to_stderr(reason);
            ExitCode::from(commands::package::REJECTED)
        }
        Err(error) => {
            command_line::print_to_stderr(format_args!("zk-prove: {error}"));
            let code = if error.is_misuse() {
                ExitCode::from(MISUSE)
            } else if error.took_effect() {
                ExitCode::from(TOOK_EFFECT)
            } else {
                ExitCode::FAILURE
            };

            if let error::CliError::Application(printed) = error {
                printed.acknowledge();
            }
            code
        }
    }
}

/// Returns whether `text` contains a note, a seed, a member's secret or a key file's content.
/// Addresses of wallets look alike, but are public.
fn contains_secret(text: &str) -> bool {
    text.split("keyproof-").skip(1).any(|rest| {
        let has_digits = |part: &str| {
            part.bytes().take_while(u8::is_ascii_hexdigit).count() >= SECRET_HEX_DIGITS
        };
        !rest.starts_with("token-") && rest.split('-').any(has_digits)
    })
}
