//! The systems that are compared: their commands, and the facts that are not measured.

use std::path::{Path, PathBuf};

use ark_std::UniformRand;
use ark_std::rand::rngs::OsRng;
use serde::Serialize;

use super::circom;
use crate::error::CliError;
use crate::external;

/// The statement that the systems prove.
pub(super) const STATEMENT: &str = "merkle";

/// The way in which a system's proofs are verified on a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Contract {
    /// By the toolkit's Groth16 verifier.
    Groth16,
    /// By the command `call` of the system's program.
    Call,
    /// There is no contract.
    None,
}

/// Names and contents of files.
pub(super) type Files = Vec<(&'static str, Vec<u8>)>;

/// One row of the comparison. Its commands run in a directory that contains the file `input`.
#[derive(Debug, Clone, Serialize)]
pub(super) struct System {
    pub(super) name: String,
    pub(super) trust: &'static str,
    pub(super) library: &'static str,
    /// Lines of code of the circuit or program.
    pub(super) lines: usize,
    #[serde(skip)]
    pub(super) program: PathBuf,
    /// Path of snarkjs, if it proves and verifies in place of `program`.
    #[serde(skip)]
    pub(super) snarkjs: Option<PathBuf>,
    /// Other files that the commands read, such as a compiled circuit.
    #[serde(skip)]
    pub(super) files: Files,
    /// Arguments that `setup`, `prove` and `verify` take before their options.
    #[serde(skip)]
    pub(super) statement: &'static str,
    /// The option of `prove` that names the file `input`.
    #[serde(skip)]
    pub(super) input_option: &'static str,
    #[serde(skip)]
    pub(super) input: String,
    #[serde(skip)]
    pub(super) contract: Contract,
    /// False if the system has no command `setup`.
    #[serde(skip)]
    pub(super) has_keys: bool,
}

/// Returns the systems that are built, and a remedy for each of the others. `input` is an input
/// document of [`STATEMENT`].
pub(super) fn built(input: &str) -> Result<(Vec<System>, Vec<String>), CliError> {
    let own = std::env::current_exe().map_err(CliError::io("find", Path::new("zk-prove")))?;
    let mut systems = vec![groth16(own, input)];
    let mut missing = Vec::new();

    match circom::systems(&systems[0])? {
        Some(rows) => systems.extend(rows),
        None => missing.push(circom::MISSING.to_owned()),
    }

    #[cfg(feature = "noir")]
    systems.push(noir(systems[0].program.clone(), input));
    #[cfg(not(feature = "noir"))]
    missing.push(CliError::WithoutNoir.to_string());

    match external::find("halo2") {
        Ok(program) => systems.push(halo2(program, input)),
        Err(error) => missing.push(error.to_string()),
    }
    match external::find("zkvm") {
        Ok(program) => systems.push(zkvm(program)),
        Err(error) => missing.push(error.to_string()),
    }
    Ok((systems, missing))
}

fn groth16(program: PathBuf, input: &str) -> System {
    System {
        name: "Groth16".to_owned(),
        trust: "a ceremony for each circuit",
        library: "this toolkit",
        lines: lines(include_str!("../../../merkle-proof/src/circuit.rs")),
        program,
        snarkjs: None,
        files: Vec::new(),
        statement: STATEMENT,
        input_option: "--input",
        input: input.to_owned(),
        contract: Contract::Groth16,
        has_keys: true,
    }
}

#[cfg(feature = "noir")]
fn noir(program: PathBuf, input: &str) -> System {
    System {
        name: "Noir to Groth16".to_owned(),
        library: "acvm, this toolkit",
        lines: lines(include_str!(
            "../../../lib/frontends/noir/samples/membership.nr"
        )),
        files: vec![("program.json", noir::samples::MEMBERSHIP.to_vec())],
        statement: "program.json",
        input: flat_input(input),
        ..groth16(program, input)
    }
}

fn halo2(program: PathBuf, input: &str) -> System {
    System {
        name: "Halo2".to_owned(),
        trust: "one ceremony for all circuits",
        library: "halo2-axiom, snark-verifier",
        lines: lines(include_str!("../../../systems/halo2/src/circuit.rs"))
            + lines(include_str!("../../../systems/halo2/src/layout.rs")),
        program,
        snarkjs: None,
        files: Vec::new(),
        statement: "",
        input_option: "--input",
        input: input.to_owned(),
        contract: Contract::Call,
        has_keys: true,
    }
}

fn zkvm(program: PathBuf) -> System {
    System {
        name: "RISC Zero".to_owned(),
        trust: "none",
        library: "risc0-zkvm",
        lines: lines(include_str!(
            "../../../systems/zkvm/guest/src/bin/preimage.rs"
        )),
        program,
        snarkjs: None,
        files: Vec::new(),
        statement: "preimage",
        input_option: "--input",
        input: format!("{:032x}", u128::rand(&mut OsRng)),
        contract: Contract::None,
        has_keys: false,
    }
}

/// Returns the public and private inputs of a document in one JSON object.
pub(super) fn flat_input(input: &str) -> String {
    let document: serde_json::Value = serde_json::from_str(input).expect("an example is JSON");
    let parts = ["public", "private"].into_iter();
    let fields = parts.filter_map(|part| document[part].as_object().cloned());
    serde_json::Value::Object(fields.flatten().collect()).to_string()
}

/// Counts the lines of a source file, without empty lines, comments and imports.
pub(super) fn lines(source: &str) -> usize {
    let skipped = ["//", "use ", "include "];
    let is_code =
        |line: &&str| !line.is_empty() && !skipped.iter().any(|start| line.starts_with(start));
    source.lines().map(str::trim).filter(is_code).count()
}
