//! The command-line client `kvs-client`. `docs/store/start.md` describes how to use it.

use std::io::{self, Write};
use std::process::ExitCode;

use kvs_server::client::{self, Args, Failure};

/// Exit code for invalid arguments.
const MISUSE: u8 = 2;

fn main() -> ExitCode {
    let args = command_line::parse::<Args>();
    let mut out = command_line::stdout();
    let done = client::run(args, &mut out).and_then(|()| out.flush().map_err(Failure::Output));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        // Not a failure: a program such as `head` has read enough and closed the output.
        Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(Failure::KeyNotFound) => {
            command_line::print_to_stderr("Key not found");
            ExitCode::FAILURE
        }
        Err(error @ Failure::Options(_)) => {
            command_line::print_to_stderr(format_args!("kvs-client: {error}"));
            ExitCode::from(MISUSE)
        }
        Err(error) => {
            command_line::print_to_stderr(format_args!("kvs-client: {error}"));
            ExitCode::FAILURE
        }
    }
}
