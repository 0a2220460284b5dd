//! Runs `kvs-admin` as a process.

use std::process::{Command, Output};

pub(crate) fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kvs-admin"))
        .args(arguments)
        .output()
        .expect("kvs-admin starts")
}

pub(crate) fn assert_code(output: &Output, code: i32) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
}
