//! A key-value store. Run `lesson` to see what it does not do yet.

use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    eprintln!("not implemented: {arguments:?}");
    ExitCode::FAILURE
}
