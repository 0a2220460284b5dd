//! The statements that can be proved, by name, behind a trait without type parameters.

use std::marker::PhantomData;

use ark_std::rand::rngs::OsRng;
use circuit_audit::AuditOptions;
use proof::circuit::R1csCircuit;
use proof::input;
use proof::statement::PublicInput;
use zeroize::Zeroizing;
use zk_program::{Circuit, Program, ProgramError, StatementProgram};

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
    /// Returns the circuit, for which keys are created.
    fn circuit(&self) -> Result<Circuit, ProgramError>;
    /// Returns the program that computes witnesses from input documents.
    fn program(&self) -> Result<Box<dyn Program>, ProgramError>;
}

/// Returns the statements of all applications.
pub(crate) fn all() -> impl Iterator<Item = &'static dyn BuiltIn> {
    crate::applications::APPLICATIONS
        .iter()
        .flat_map(|entry| entry.statements)
        .copied()
}

/// Returns the statement with the name `name`.
pub(crate) fn find(name: &str) -> Result<&'static dyn BuiltIn, CliError> {
    let found = all().find(|statement| statement.name() == name);
    found.ok_or_else(|| CliError::UnknownStatement(name.to_owned()))
}

/// The statement `S`, for the list of applications.
pub(crate) struct Proves<S> {
    about: &'static str,
    statement: PhantomData<fn() -> S>,
}

impl<S> Proves<S> {
    /// Creates the entry. `about` describes the statement in one line.
    pub(crate) const fn new(about: &'static str) -> Self {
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
        AuditOptions::from_statement::<S>()
    }

    fn sample(&self) -> Zeroizing<String> {
        let (public, private) = S::example(&mut OsRng);
        let test_only = true;
        input::write::<S>(&public, &private, test_only)
    }

    fn circuit(&self) -> Result<Circuit, ProgramError> {
        Circuit::from_statement::<S>()
    }

    fn program(&self) -> Result<Box<dyn Program>, ProgramError> {
        Ok(Box::new(StatementProgram::<S>::new()?))
    }
}
