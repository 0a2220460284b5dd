//! `zk-prove`: proves and verifies statements from a shell, creates keys, and runs the applications against a local EVM.
//!
//! # What it guarantees
//!
//! A proof is verified before it is written, with a key that was checked. Keys and files of a ceremony are never overwritten. A file gets
//! its name only when it is complete. Files with secrets can be read only by their owner (mode 0600), and such a file that other users can
//! read is refused.
//!
//! # Limits
//!
//! `setup` creates insecure keys for development, and marks them as such. `ptau` and `zkey` create secure ones.
//!
//! # How it works
//!
//! ```text
//!   args: command line      commands: one module for each group       statements: what can be proved, by name
//!   output: text or JSON    paths: files                              error: errors with their remedies
//!   prover: a statement with its loaded key                           formats: the files of circom and snarkjs
//!   devnet: a directory with a local EVM, contracts and keys          apps: the applications in it      demo: all of them
//!   stores: the locations of the applications' data
//!   outside: proof systems that are separate programs                 compare: the costs of all proof systems
//! ```

mod apps;
mod args;
mod commands;
mod compare;
mod demo;
mod devnet;
mod error;
mod formats;
mod output;
mod outside;
mod paths;
mod progress;
mod prover;
mod statements;
mod stores;

use std::process::ExitCode;

use commands::Outcome;

/// Exit code for an invalid command line.
const MISUSE: u8 = 2;

/// Runs the program, and returns its exit code.
pub fn main() -> ExitCode {
    match commands::run(command_line::parse::<args::Arguments>()) {
        Ok(Outcome::Done) => ExitCode::SUCCESS,
        Ok(Outcome::Rejected) => ExitCode::FAILURE,
        Err(error) if error.is_closed_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("zk-prove: {error}");
            match error.is_misuse() {
                true => ExitCode::from(MISUSE),
                false => ExitCode::FAILURE,
            }
        }
    }
}
