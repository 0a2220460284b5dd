//! Poseidon as a circuit.

use ark_bn254::Fr;
use ark_r1cs_std::fields::fp::AllocatedFp;
use ark_relations::gr1cs::{LinearCombination, Variable};

use super::{Element, parameters, permute};
use crate::prelude::*;

/// Computes [`super::hash`] in a circuit.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
///
/// # Panics
///
/// If there are no inputs or more than [`super::MAX_INPUTS`].
pub fn hash_variables(inputs: &[FpVar<Fr>]) -> Result<FpVar<Fr>, SynthesisError> {
    let cs = inputs.cs();
    let needs_terms = cs
        .borrow()
        .is_some_and(|cs| cs.should_construct_matrices() || cs.should_generate_lc_assignments());
    let sum = |x: &FpVar<Fr>| Sum::new(x, needs_terms);

    let state = [FpVar::zero()].iter().chain(inputs).map(sum).collect();
    let power = |x: Sum| fifth_power(&x.into_variable(&cs)?).map(|power| sum(&power));
    permute(parameters(inputs.len()), state, power)?.into_variable(&cs)
}

/// Returns `x^5`. The fourth power is only a left factor, so that it costs the prover no work in
/// G2.
fn fifth_power(x: &FpVar<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
    Ok(x.square()?.square()? * x)
}

/// A number of the state. With `FpVar`, the constraint system would store and later expand each
/// partial sum of the matrix products. With this type, it stores only the inputs of the S-boxes.
#[derive(Clone)]
struct Sum {
    /// `None` for a variable in setup mode.
    value: Option<Fr>,
    /// `None` if only the witness is computed.
    terms: Option<LinearCombination<Fr>>,
    is_constant: bool,
}

impl Sum {
    fn new(number: &FpVar<Fr>, needs_terms: bool) -> Self {
        Self {
            value: number.value().ok(),
            terms: needs_terms.then(|| match number {
                FpVar::Constant(value) => (*value, Variable::One).into(),
                FpVar::Var(allocated) => allocated.variable.into(),
            }),
            is_constant: number.is_constant(),
        }
    }

    fn into_variable(self, cs: &ConstraintSystemRef<Fr>) -> Result<FpVar<Fr>, SynthesisError> {
        if self.is_constant
            && let Some(value) = self.value
        {
            return Ok(FpVar::Constant(value));
        }
        let variable = cs.new_lc(|| self.terms.expect("terms are kept if arkworks needs them"))?;
        Ok(AllocatedFp::new(self.value, variable, cs.clone()).into())
    }
}

impl Element for Sum {
    fn add_constant(&mut self, constant: Fr) {
        self.value = self.value.map(|value| value + constant);
        if let Some(terms) = &mut self.terms {
            *terms = &*terms + LinearCombination::from((constant, Variable::One));
        }
    }

    fn add_multiple(&mut self, other: &Self, factor: Fr) {
        self.value = self.value.zip(other.value).map(|(a, b)| a + factor * b);
        if let (Some(terms), Some(others)) = (&mut self.terms, &other.terms) {
            *terms = &*terms + (factor, others);
        }
        self.is_constant &= other.is_constant;
    }

    fn times(&self, factor: Fr) -> Self {
        Self {
            value: self.value.map(|value| factor * value),
            terms: self.terms.as_ref().map(|terms| terms * factor),
            is_constant: self.is_constant,
        }
    }
}
