//! `noir`: the commands for compiled Noir programs. They use the same keys, prover and contracts as
//! the other commands.

mod audit;
mod demo;
mod describe;

use std::path::Path;

use noir::{Execution, NoirProgram};
use program::KeyDirectory;
use proof::solidity::{self, ExportError};

use super::{Outcome, export, statement};
use crate::args::Abi;
use crate::args::noir::Noir;
use crate::error::CliError;
use crate::output::{self, Output};
use crate::paths;
use crate::progress::Bar;

pub(super) fn run(command: Noir, output: Output) -> Result<Outcome, CliError> {
    match command {
        Noir::Describe(program) => describe::run(&load(&program.artifact)?, output),
        Noir::Audit { program, input } => {
            let program = load(&program.artifact)?;
            let execution = input.map(|path| execute(&program, &path)).transpose()?;
            audit::run(&program, execution.as_ref(), output)
        }
        Noir::Setup {
            program,
            zkey,
            ptau,
            out,
        } => {
            let program = load(&program.artifact)?;
            KeyDirectory::new(&out).refuse_existing()?;
            audit::warn(&program);
            let ceremony = zkey.as_deref().zip(ptau.as_deref());
            statement::setup(program.circuit(), ceremony, &out, output)
        }
        Noir::Prove {
            program,
            keys,
            input,
            out,
        } => {
            let input = statement::read_private_input(&input)?;
            statement::prove(&load(&program.artifact)?, &keys, &input, &out, output)
        }
        Noir::Verify {
            program,
            keys,
            proof,
            public,
        } => {
            let program = load(&program.artifact)?;
            statement::verify(Some(program.circuit()), &keys, &proof, &public, output)
        }
        Noir::Export {
            program,
            keys,
            contract,
            abi,
        } => output::text(&verifier_source(
            &load(&program.artifact)?,
            &keys,
            &contract,
            abi,
        )?),
        Noir::R1cs { program, out } => {
            export::write_r1cs(&load(&program.artifact)?.circuit().r1cs, &out, output)
        }
        Noir::Demo { artifact, input } => demo::run(artifact.zip(input), output),
    }
}

/// Reads and translates an artifact. The name of the file becomes the name of the program.
fn load(path: &Path) -> Result<NoirProgram, CliError> {
    let _spinner = Bar::spinner("translating the program");
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    NoirProgram::from_artifact(&name, &paths::read(path)?).map_err(CliError::file(path))
}

fn execute(program: &NoirProgram, input: &Path) -> Result<Execution, CliError> {
    let bytes = statement::read_private_input(input)?;
    program.execute(&bytes).map_err(CliError::file(input))
}

fn verifier_source(
    program: &NoirProgram,
    keys: &Path,
    contract: &str,
    abi: Abi,
) -> Result<String, CliError> {
    let (verifier, manifest) = KeyDirectory::new(keys).load_verifier(Some(program.circuit()))?;
    let inputs = manifest.public_inputs.iter();
    let mut names: Vec<String> = inputs.map(|input| identifier(&input.name)).collect();
    let source = |names: &[String]| {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        solidity::export_as(
            abi.into(),
            verifier.key(),
            manifest.origin,
            contract,
            &names,
        )
    };
    let source = match source(&names) {
        // Noir allows names that Solidity reserves, such as `address`. With the position as a
        // prefix, all names are valid and different.
        Err(ExportError::Name(_)) => {
            for (index, name) in names.iter_mut().enumerate() {
                *name = format!("input{index}_{name}");
            }
            source(&names)
        }
        other => other,
    };
    Ok(export::with_warning(manifest.origin, source?))
}

/// Turns a name such as `return.path[2]` into `returned_path_2`.
fn identifier(name: &str) -> String {
    let parts = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    let parts = parts.filter(|part| !part.is_empty());
    let parts = parts.map(|part| if part == "return" { "returned" } else { part });
    Vec::from_iter(parts).join("_")
}
