//! The commands for other proof systems. These tests do not need the programs in
//! `zk-projects/systems`.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Output};

use tempfile::TempDir;

use super::json;

/// Returns a directory that contains only `zk-prove`, so that the program does not find the systems
/// of the repository.
fn installed() -> TempDir {
    let directory = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = directory.path().join("zk-prove");
    fs::hard_link(env!("CARGO_BIN_EXE_zk-prove"), program).unwrap();
    directory
}

fn run(directory: &TempDir, command: &str) -> Output {
    Command::new(directory.path().join("zk-prove"))
        .args(command.split(' '))
        .current_dir(directory)
        .env("PATH", "")
        .output()
        .unwrap()
}

#[test]
fn missing_system_says_how_to_build_it() {
    for (command, build) in [
        ("halo2 demo", "cargo xtask install"),
        ("zkvm demo", "cargo xtask install --zkvm"),
    ] {
        let output = run(&installed(), command);
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(errors.contains(build), "{errors}");
    }
}

#[test]
fn arguments_reach_the_program_of_the_system() {
    let directory = installed();
    symlink("/bin/echo", directory.path().join("zk-prove-halo2")).unwrap();
    for (command, forwarded) in [
        ("halo2 prove --keys k --json", "prove --keys k --json\n"),
        ("--json halo2 demo", "--json demo\n"),
        ("halo2 --help setup", "--help setup\n"),
    ] {
        let output = run(&directory, command);
        assert_eq!(String::from_utf8(output.stdout).unwrap(), forwarded);
    }
}

#[test]
#[ignore = "slow"]
fn compare_has_rows_only_for_systems_that_are_built() {
    let directory = installed();
    let output = run(&directory, "compare --runs 1 --out out/page.md --json");
    assert!(output.status.success(), "{output:?}");
    let result = json(&String::from_utf8(output.stdout).unwrap());
    let rows = result["rows"].as_array().unwrap();
    assert_eq!(rows.len(), if cfg!(feature = "noir") { 2 } else { 1 });
    for row in rows {
        assert_eq!(row["proof_bytes"], 256.0);
        assert!(row["gas"].as_f64().unwrap() > 200_000.0);
    }
    let page = fs::read_to_string(directory.path().join("out/page.md")).unwrap();
    assert!(page.contains("| Groth16 |") && page.contains("`zk-prove halo2` is not built"));
    assert!(page.contains("(plots/systems-size.svg)"));
    assert!(directory.path().join("out/plots/systems-size.svg").exists());
}

#[test]
#[ignore = "needs circom"]
fn compare_proves_the_circom_circuit_with_both_provers() {
    let programs = crate::circom::npm_programs();
    // The inherited PATH could contain the slow systems.
    let directory = installed();
    let node = application::find_program("node").unwrap();
    symlink(node, directory.path().join("node")).unwrap();
    let output = Command::new(directory.path().join("zk-prove"))
        .args(["compare", "--runs", "1", "--json"])
        .current_dir(&directory)
        .env(
            "PATH",
            std::env::join_paths([directory.path(), &programs]).unwrap(),
        )
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let rows = &json(&String::from_utf8(output.stdout).unwrap())["rows"];
    for (row, name) in [(&rows[1], "Circom"), (&rows[2], "Circom, snarkjs")] {
        assert_eq!(row["name"], name);
        assert_eq!(row["verifying_key_bytes"], rows[0]["verifying_key_bytes"]);
        assert!(row["proving_ms"].is_number() && row["verifying_ms"].is_number());
    }
}
