//! Finds the circuit that the arguments of `setup`, `prove` and `verify` name.

use std::path::Path;

use program::Circuit;

use super::{Outcome, statement};
use crate::args::keys::{Prove, Setup, Verify};
use crate::error::CliError;
use crate::formats::{read_labelled_r1cs, read_names};
use crate::output::Output;
use crate::statements;

pub(super) fn setup(arguments: &Setup, output: Output) -> Result<Outcome, CliError> {
    let circuit = match &arguments.r1cs {
        Some(path) => read_circuit(path)?,
        None => statements::find(arguments.statement.as_deref().unwrap_or_default())?.circuit()?,
    };
    let ceremony = arguments.zkey.as_deref().zip(arguments.ptau.as_deref());
    statement::setup(&circuit, ceremony, &arguments.out, output)
}

/// Reads a `.r1cs` file. Takes the names of the public inputs from the `.sym` file beside it, if
/// that belongs to the circuit.
fn read_circuit(path: &Path) -> Result<Circuit, CliError> {
    let (r1cs, labels) = read_labelled_r1cs(path)?;
    let names = read_names(&path.with_extension("sym"), &labels).unwrap_or_default();
    let mut circuit = Circuit::new(path.file_stem().unwrap_or_default().to_string_lossy(), r1cs);
    for (wire, input) in (1..).zip(&mut circuit.public_inputs) {
        if let Some(name) = names.get(&wire).and_then(|name| name.strip_prefix("main.")) {
            name.clone_into(&mut input.name);
        }
    }
    Ok(circuit)
}

pub(super) fn prove(arguments: &Prove, output: Output) -> Result<Outcome, CliError> {
    let program = statements::find(&arguments.statement)?.program()?;
    let input = statement::read_private_input(&arguments.input)?;
    statement::prove(&*program, &arguments.keys, &input, &arguments.out, output)
}

pub(super) fn verify(arguments: &Verify, output: Output) -> Result<Outcome, CliError> {
    let name = arguments.statement.as_deref();
    let circuit = name
        .map(|name| Ok::<_, CliError>(statements::find(name)?.circuit()?))
        .transpose()?;
    let Verify {
        keys,
        proof,
        public,
        ..
    } = arguments;
    statement::verify(circuit.as_ref(), keys, proof, public, output)
}
