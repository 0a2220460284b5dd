//! The program `zk-prove` with the feature `tikv`, for the tests of this crate. Cargo builds this
//! program together with the tests.

use std::process::ExitCode;

fn main() -> ExitCode {
    zk_prove::main()
}
