//! The statements that can be proved, by name, behind a trait without type parameters.

use std::marker::PhantomData;

use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use circuit_audit::AuditOptions;
use program::{Circuit, Program, StatementProgram};
use proof::circuit::{R1csCircuit, constraints, witness};
use proof::input;
use proof::r1cs::R1cs;
use proof::statement::PublicInput;
use zeroize::Zeroizing;

use crate::error::CliError;

/// A statement that can be proved. The trait hides the type of the statement.
pub(crate) trait BuiltIn: Sync {
    /// Returns the statement's name on the command line.
    fn name(&self) -> &'static str;
    /// Returns a description of the statement in one line.
    fn about(&self) -> &'static str;
    /// Returns the statement's public inputs in order.
    fn public_inputs(&self) -> &'static [PublicInput];
    /// Returns the options for an audit of the circuit.
    fn audit_options(&self) -> AuditOptions;
    /// Returns a random valid input as a JSON document.
    fn sample(&self) -> Zeroizing<String>;
    /// Returns the constraints, and the witness of a random valid input.
    fn sampled(&self) -> Result<(R1cs, Zeroizing<Vec<Fr>>), CliError>;
    /// Returns the circuit, for which keys are created.
    fn circuit(&self) -> Result<Circuit, CliError>;
    /// Returns the program that computes witnesses from input documents.
    fn program(&self) -> Result<Box<dyn Program>, CliError>;
}

/// All statements, in the order in which the course in `talent-plan` covers them.
pub(crate) const ALL: &[&dyn BuiltIn] = &[
    &Proves::<password_verifier::Login>::new("log in with a password that the verifier never sees"),
    &Proves::<merkle_proof::Membership>::new(
        "send a message as a member of a group, one on each subject",
    ),
    &Proves::<merkle_proof::PublicMembership>::new("show that a public value is in a list"),
    &Proves::<mixer::Withdraw>::new(
        "withdraw from a pool of equal deposits without showing which was yours",
    ),
    &Proves::<token_transfer::JoinSplit>::new(
        "transfer notes of a token without showing amounts or owners",
    ),
];

/// Returns the statement with the name `name`.
pub(crate) fn find(name: &str) -> Result<&'static dyn BuiltIn, CliError> {
    let found = ALL.iter().find(|app| app.name() == name);
    found
        .copied()
        .ok_or_else(|| CliError::UnknownStatement(name.to_owned()))
}

/// Implements [`BuiltIn`] for the statement `S`.
struct Proves<S> {
    about: &'static str,
    statement: PhantomData<fn() -> S>,
}

impl<S> Proves<S> {
    const fn new(about: &'static str) -> Self {
        Self {
            about,
            statement: PhantomData,
        }
    }
}

impl<S: R1csCircuit + 'static> BuiltIn for Proves<S> {
    fn name(&self) -> &'static str {
        S::NAME
    }

    fn about(&self) -> &'static str {
        self.about
    }

    fn public_inputs(&self) -> &'static [PublicInput] {
        S::PUBLIC_INPUTS
    }

    fn audit_options(&self) -> AuditOptions {
        AuditOptions::of_statement::<S>()
    }

    fn sample(&self) -> Zeroizing<String> {
        let (public, private) = S::example(&mut OsRng);
        input::write::<S>(&public, &private, true)
    }

    fn sampled(&self) -> Result<(R1cs, Zeroizing<Vec<Fr>>), CliError> {
        let (public, private) = S::example(&mut OsRng);
        let r1cs = constraints::<S>(&public, &private).map_err(CliError::Synthesis)?;
        let wires = witness::<S>(&public, &private).map_err(CliError::Synthesis)?;
        Ok((r1cs, Zeroizing::new(wires)))
    }

    fn circuit(&self) -> Result<Circuit, CliError> {
        Ok(Circuit::of_statement::<S>()?)
    }

    fn program(&self) -> Result<Box<dyn Program>, CliError> {
        Ok(Box::new(StatementProgram::<S>::new()?))
    }
}
