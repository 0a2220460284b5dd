//! The two rows for Circom: one circuit, proved by this toolkit and by snarkjs.

use std::path::Path;
use std::process::Command;

use application::find_program;

use super::systems::{Files, System, flat_input, lines};
use crate::error::CliError;
use crate::paths;

pub(super) const MISSING: &str = "The rows for Circom need `circom2` and `snarkjs`: run `npm ci` in zk-projects, and add its `node_modules/.bin` to PATH.";
/// Name of the script that proves and verifies with snarkjs.
pub(super) const SCRIPT: &str = "snarkjs.cjs";

const CIRCUIT: &str = include_str!("membership.circom");
#[rustfmt::skip]
const SOURCES: [(&str, &str); 4] = [
    ("membership.circom", CIRCUIT),
    ("merkle.circom", include_str!("../../../mixer-circom/merkle.circom")),
    ("poseidon.circom", include_str!("../../../mixer-circom/poseidon.circom")),
    ("constants.circom", include_str!("../../../mixer-circom/constants.circom")),
];

/// Returns the rows for the input of `groth16`, or `None` if a program is not installed.
pub(super) fn systems(groth16: &System) -> Result<Option<[System; 2]>, CliError> {
    let [Some(compiler), Some(snarkjs)] = ["circom2", "snarkjs"].map(find_program) else {
        return Ok(None);
    };

    let own = System {
        name: "Circom".to_owned(),
        library: "circom, this toolkit",
        lines: lines(CIRCUIT),
        files: compile(&compiler)?,
        statement: "membership.r1cs",
        input: flat_input(&groth16.input).replace("\"signal\"", "\"message\""),
        ..groth16.clone()
    };

    let mut other = System {
        name: "Circom, snarkjs".to_owned(),
        library: "circom, snarkjs",
        snarkjs: Some(snarkjs),
        ..own.clone()
    };
    other
        .files
        .push((SCRIPT, include_bytes!("snarkjs.cjs").to_vec()));
    Ok(Some([own, other]))
}

/// Returns the circuit's constraints and its witness generator.
fn compile(compiler: &Path) -> Result<Files, CliError> {
    let directory = paths::temporary_directory()?;
    for (name, source) in SOURCES {
        paths::write(&directory.path().join(name), source.as_bytes())?;
    }

    let output = Command::new(compiler)
        .args(["membership.circom", "--r1cs", "--wasm", "--O2"])
        .args(["--prime", "bn128"])
        .current_dir(&directory)
        .output()
        .map_err(CliError::io("run", compiler))?;
    if !output.status.success() {
        return Err(CliError::Compare {
            system: "Circom".to_owned(),
            problem: String::from_utf8_lossy(&output.stderr).into_owned(),
        });
    }

    let read = |name| paths::read(&directory.path().join(name));
    Ok(vec![
        ("membership.r1cs", read("membership.r1cs")?),
        ("membership.wasm", read("membership_js/membership.wasm")?),
    ])
}
