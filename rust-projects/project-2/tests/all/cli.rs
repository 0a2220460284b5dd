//! Tests of the command line of `kvs-2`: output, exit codes, and data that later runs find.

use std::io::{Seek, Write};
use std::path::Path;
use std::process::{Command, Output};

use stages::run::{Tier, assert_passes};
use tempfile::TempDir;

fn kvs(directory: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kvs-2"))
        .args(arguments)
        .current_dir(directory)
        .output()
        .expect("kvs-2 starts")
}

/// Runs `kvs-2` and returns its exit code and standard output.
fn code_and_stdout(directory: &TempDir, arguments: &[&str]) -> (Option<i32>, String) {
    let output = kvs(directory.path(), arguments);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code(), stdout)
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn exited_with(code: i32, stdout: &str) -> (Option<i32>, String) {
    (Some(code), stdout.to_owned())
}

#[test]
fn invalid_command_line_exits_with_code_2_and_creates_nothing() {
    let directory = directory();
    let misuses: &[&[&str]] = &[
        &[],
        &["set"],
        &["set", "key"],
        &["set", "key", "value", "extra"],
        &["get"],
        &["get", "key", "extra"],
        &["rm"],
        &["rm", "key", "extra"],
        &["unknown", "key"],
    ];
    for misuse in misuses {
        assert_eq!(
            code_and_stdout(&directory, misuse),
            exited_with(2, ""),
            "{misuse:?}"
        );
    }
    let mut left = directory.path().read_dir().expect("readable");
    assert!(left.next().is_none());
}

#[test]
fn batch_stops_at_a_line_that_is_not_a_command() {
    let directory = directory();
    let mut input = tempfile::tempfile().expect("a temporary file");
    input
        .write_all(b"set a 1\nget a\nset a\nrm a\n")
        .expect("writable");
    input.rewind().expect("seekable");

    let mut batch = Command::new(env!("CARGO_BIN_EXE_kvs-2"));
    batch.arg("batch").current_dir(&directory).stdin(input);
    let output = batch.output().expect("kvs-2 starts");

    assert_eq!(output.status.code(), Some(2));
    assert_eq!(output.stdout, b"1\n");
    assert!(String::from_utf8_lossy(&output.stderr).contains("line 3"));
    assert_eq!(
        code_and_stdout(&directory, &["get", "a"]),
        exited_with(0, "1\n")
    );
}

#[test]
fn the_version_flag_prints_the_version_of_the_package() {
    let version = concat!("kvs-2 ", env!("CARGO_PKG_VERSION"), "\n");
    assert_eq!(
        code_and_stdout(&directory(), &["-V"]),
        exited_with(0, version)
    );
}

#[test]
fn directory_of_another_engine_is_refused() {
    let directory = directory();
    std::fs::write(directory.path().join("KEYPROOF"), "keyproof sled 1\n").expect("writable");
    let output = kvs(directory.path(), &["get", "a"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.is_empty());
    assert!(String::from_utf8_lossy(&output.stderr).contains("sled"));
}

#[test]
fn passes_the_stages_of_lessons_1_and_2() {
    for name in ["1", "2"] {
        assert_passes(name, Tier::SelfContained, &[env!("CARGO_BIN_EXE_kvs-2")]);
    }
}

#[test]
#[ignore = "needs strace"]
fn passes_the_crash_stages_of_lesson_2() {
    assert_passes("2", Tier::External, &[env!("CARGO_BIN_EXE_kvs-2")]);
}
