//! Finds the circuit that the arguments of `setup`, `prove` and `verify` name.

use program::Circuit;

use super::{Outcome, statement};
use crate::args::keys::{Prove, Setup, Verify};
use crate::error::CliError;
use crate::formats::read_r1cs;
use crate::output::Output;
use crate::statements;

pub(super) fn setup(arguments: &Setup, output: Output) -> Result<Outcome, CliError> {
    let circuit = match &arguments.r1cs {
        Some(path) => {
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            Circuit::new(name, read_r1cs(path)?)
        }
        None => statements::find(arguments.statement.as_deref().unwrap_or_default())?.circuit()?,
    };
    let ceremony = arguments.zkey.as_deref().zip(arguments.ptau.as_deref());
    statement::setup(&circuit, ceremony, &arguments.out, output)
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
