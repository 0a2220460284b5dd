//! Tests of the command line of `kvs-2`: output, exit codes, and data that later runs find.

use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

fn kvs(directory: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_kvs-2"))
        .args(arguments)
        .current_dir(directory)
        .output()
        .expect("kvs-2 starts")
}

/// Runs `kvs-2` and returns its exit code and standard output.
fn outcome(directory: &TempDir, arguments: &[&str]) -> (Option<i32>, String) {
    let output = kvs(directory.path(), arguments);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code(), stdout)
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn said(code: i32, stdout: &str) -> (Option<i32>, String) {
    (Some(code), stdout.to_owned())
}

#[test]
fn values_are_found_by_later_runs_of_the_program() {
    let directory = directory();
    assert_eq!(outcome(&directory, &["set", "a", "1"]), said(0, ""));
    assert_eq!(outcome(&directory, &["get", "a"]), said(0, "1\n"));
    assert_eq!(outcome(&directory, &["set", "a", "2"]), said(0, ""));
    assert_eq!(outcome(&directory, &["get", "a"]), said(0, "2\n"));
}

#[test]
fn get_command_succeeds_and_reports_a_missing_key() {
    let directory = directory();
    let absent = said(0, "Key not found\n");
    assert_eq!(outcome(&directory, &["get", "a"]), absent);
}

#[test]
fn rm_command_fails_and_reports_a_missing_key() {
    let directory = directory();
    let absent = said(1, "Key not found\n");
    assert_eq!(outcome(&directory, &["rm", "a"]), absent);
    assert_eq!(outcome(&directory, &["set", "a", "1"]), said(0, ""));
    assert_eq!(outcome(&directory, &["rm", "a"]), said(0, ""));
    assert_eq!(outcome(&directory, &["rm", "a"]), absent);
    assert_eq!(outcome(&directory, &["get", "a"]).1, "Key not found\n");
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
        assert_eq!(outcome(&directory, misuse), said(2, ""), "{misuse:?}");
    }
    let mut left = directory.path().read_dir().expect("readable");
    assert!(left.next().is_none());
}

#[test]
fn the_version_flag_prints_the_version_of_the_package() {
    let version = concat!("kvs-2 ", env!("CARGO_PKG_VERSION"), "\n");
    assert_eq!(outcome(&directory(), &["-V"]), said(0, version));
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
fn overwriting_a_key_does_not_fill_the_disk() {
    const RUNS: u64 = 60;
    const VALUE_BYTES: usize = 100_000;
    let directory = directory();
    let value = "x".repeat(VALUE_BYTES);
    for _ in 0..RUNS {
        assert_eq!(outcome(&directory, &["set", "a", &value]), said(0, ""));
    }
    let files = std::fs::read_dir(directory.path()).expect("the directory is there");
    let sizes = files.map(|file| {
        file.and_then(|file| file.metadata())
            .map_or(0, |file| file.len())
    });
    let total: u64 = sizes.sum();
    assert!(
        total < RUNS * VALUE_BYTES as u64 / 2,
        "{total} bytes for one value"
    );
}

#[test]
fn passes_the_stages_of_the_lesson() {
    lesson::run::assert_passes("2", &[env!("CARGO_BIN_EXE_kvs-2")]);
}
