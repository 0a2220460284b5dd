//! `noir demo`: a program from its artifact to a contract call on a temporary local EVM.

use std::fmt;
use std::path::PathBuf;
use std::time::Instant;

use alloy_primitives::{Address, U256};
use application::milliseconds;
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use noir::{NoirProgram, samples};
use proof::key::Origin;
use proof::prove::Prover;
use proof::{setup, solidity};
use serde::Serialize;
use smart_contracts::chain::{Block, Chain};
use smart_contracts::verifier::{MAX_INPUTS, VerifierError, creation_code};

use super::{execute, load};
use crate::commands::Outcome;
use crate::error::CliError;
use crate::output::Output;
use crate::progress::Bar;

#[derive(Serialize)]
struct Demo<'a> {
    name: &'a str,
    constraints: usize,
    setup_ms: f64,
    proving_ms: f64,
    deployment_gas: u64,
    verification_gas: u64,
    /// True if the contract refused every call with a changed public input.
    changed_inputs_refused: bool,
}

/// Runs the demo for an artifact and its inputs, or for the sample `membership`.
pub(super) fn run(files: Option<(PathBuf, PathBuf)>, output: Output) -> Result<Outcome, CliError> {
    let (program, execution) = match files {
        Some((artifact, input)) => {
            let program = load(&artifact)?;
            let execution = execute(&program, &input)?;
            (program, execution)
        }
        None => {
            let program = NoirProgram::from_artifact("membership", samples::MEMBERSHIP);
            let program = program.expect("a test translates the sample");
            let execution = program.execute(samples::MEMBERSHIP_INPUTS);
            (program, execution.expect("a test runs the sample"))
        }
    };
    let (circuit, public) = (program.circuit(), execution.public());
    if !(1..=MAX_INPUTS).contains(&public.len()) {
        return Err(contract_error(VerifierError::Inputs(public.len())));
    }
    let spinner = Bar::spinner("creating the key and the proof");
    let began = Instant::now();
    let key = setup::insecure_setup(&circuit.r1cs, &mut OsRng)?;
    let setup_ms = milliseconds(began.elapsed());
    let prover = Prover::new(key)?;
    let began = Instant::now();
    let proof = prover.prove(execution.wires(), &mut OsRng)?;
    let proving_ms = milliseconds(began.elapsed());

    let mut chain = Chain::new(
        1,
        Block {
            number: 1,
            timestamp: 1,
        },
    );
    let code = creation_code(prover.verifier().key(), Origin::Insecure).map_err(contract_error)?;
    let contract = chain
        .deploy(Address::ZERO, &code, &[])
        .map_err(contract_error)?;
    let mut verify = |public: &[Fr]| {
        let data = solidity::calldata(&proof, public).into();
        chain.send(Address::ZERO, contract.created, U256::ZERO, data)
    };
    let verification_gas = verify(public).map_err(contract_error)?.gas;
    let changed_inputs_refused = (0..public.len()).all(|index| {
        let mut changed = public.to_vec();
        changed[index] += Fr::from(1);
        verify(&changed).is_err()
    });
    drop(spinner);
    output.print(&Demo {
        name: &circuit.name,
        constraints: circuit.r1cs.constraints(),
        setup_ms,
        proving_ms,
        deployment_gas: contract.gas,
        verification_gas,
        changed_inputs_refused,
    })?;
    Ok(Outcome::of(changed_inputs_refused))
}

fn contract_error(error: impl Into<application::Error>) -> CliError {
    CliError::Application(error.into())
}

impl fmt::Display for Demo<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}: {} constraints", self.name, self.constraints)?;
        writeln!(
            out,
            "  created a key for this demo only in {} ms",
            self.setup_ms
        )?;
        writeln!(out, "  created a proof in {} ms", self.proving_ms)?;
        writeln!(
            out,
            "  deployed the verifier contract for {} gas",
            self.deployment_gas
        )?;
        writeln!(
            out,
            "  the contract accepted the proof for {} gas",
            self.verification_gas
        )?;
        match self.changed_inputs_refused {
            true => writeln!(
                out,
                "  the contract refused the proof with each public input changed"
            ),
            false => writeln!(out, "  ERROR: the contract accepted a changed public input"),
        }
    }
}
