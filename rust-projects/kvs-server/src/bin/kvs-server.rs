//! The server program `kvs-server`. `docs/kvs-server.md` describes how to use it.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use kvs_server::server::{self, Args, Config};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Each write allocates and frees several small buffers. The allocator of glibc is slower at this.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Exit code for invalid arguments.
const MISUSE: u8 = 2;

fn main() -> ExitCode {
    let args = command_line::parse::<Args>();
    resp_server::ignore_hangup();
    let filter = match args.log_level.parse::<Targets>() {
        Ok(filter) => filter,
        Err(error) => {
            command_line::print_to_stderr(format_args!(
                "kvs-server: --log-level {}: {error}",
                args.log_level
            ));
            return ExitCode::from(MISUSE);
        }
    };
    let log = command_line::LogWriter::new(io::stderr());
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(move || log.clone())
        .with_ansi(io::stderr().is_terminal())
        .with_target(false);
    tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .init();
    let config = match Config::new(&args) {
        Ok(config) => config,
        Err(error) => {
            command_line::print_to_stderr(format_args!("kvs-server: {error}"));
            return ExitCode::from(MISUSE);
        }
    };
    match server::run(config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            command_line::print_last_error(format_args!("kvs-server: {error}"));
            ExitCode::FAILURE
        }
    }
}
