//! Poseidon as a circuit.

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use ark_relations::gr1cs::SynthesisError;

use super::{Element, parameters, permute};
use crate::circuit::{CircuitBuilder, Variable};

impl Element for Variable {
    fn add_constant(&mut self, constant: Fr) {
        Variable::add_constant(self, constant);
    }

    fn add_multiple(&mut self, other: &Self, factor: Fr) {
        Variable::add_multiple(self, other, factor);
    }

    fn times(&self, factor: Fr) -> Self {
        Variable::times(self, factor)
    }
}

/// Computes [`super::hash`] in a circuit.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
///
/// # Panics
///
/// If there are no inputs or more than [`super::MAX_INPUTS`].
pub fn hash_variables(
    circuit: &CircuitBuilder,
    inputs: &[Variable],
) -> Result<Variable, SynthesisError> {
    let state = std::iter::once(Variable::constant(Fr::ZERO)).chain(inputs.iter().cloned());
    permute(parameters(inputs.len()), state.collect(), |x| {
        fifth_power(circuit, &x)
    })
}

/// Returns `x^5`. The fourth power is only a left factor, so that it costs the prover no work in
/// G2.
fn fifth_power(circuit: &CircuitBuilder, x: &Variable) -> Result<Variable, SynthesisError> {
    let square = circuit.product(x, x)?;
    let fourth = circuit.product(&square, &square)?;
    circuit.product(&fourth, x)
}
