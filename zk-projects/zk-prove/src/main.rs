//! The program `zk-prove`. All code is in the library, so that a test can build the program with
//! other features.

use std::process::ExitCode;

fn main() -> ExitCode {
    zk_prove::main()
}
