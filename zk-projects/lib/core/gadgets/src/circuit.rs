//! Small additions to `FpVar` and `Boolean` of `ark-r1cs-std`.
//!
//! The order of factors matters: in `a * b`, only the variables of `b` cost the prover work in G2.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use ark_r1cs_std::boolean::AllocatedBool;

use crate::prelude::*;

/// Returns `if_true` or `if_false`. Adds one constraint. In contrast to `Boolean::select`, the
/// second factor is the bit, which is cheaper for the prover.
pub fn select(bit: &Boolean<Fr>, if_true: &FpVar<Fr>, if_false: &FpVar<Fr>) -> FpVar<Fr> {
    (if_true - if_false) * FpVar::from(bit.clone()) + if_false
}

/// Returns whether `number` is 0. Adds three constraints. `FpVar::is_zero` needs only two, but lets
/// the prover choose the inverse of 0, so its witness is not unique.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn is_zero(number: &FpVar<Fr>) -> Result<Boolean<Fr>, SynthesisError> {
    let cs = number.cs();
    let inverse = hint(&cs, || Ok(number.value()?.inverse().unwrap_or_default()))?;
    let is_nonzero = unchecked_bit(&cs, || Ok(number.value()? != Fr::ZERO))?;
    number.mul_equals(&inverse, &is_nonzero.clone().into())?;

    // If the number is not 0, the first product forces `is_zero` to be 0. If it is 0, the
    // constraint above forces `is_zero` to be 1, and the second product forces the inverse to be 0.
    let is_zero = !is_nonzero;
    for factor in [number, &inverse] {
        factor.mul_equals(&is_zero.clone().into(), &FpVar::zero())?;
    }
    Ok(is_zero)
}

/// Constrains `number` to have an inverse. Adds one constraint.
///
/// # Errors
///
/// If `number` is the constant 0.
pub fn enforce_nonzero(number: &FpVar<Fr>) -> Result<(), SynthesisError> {
    number.inverse().map(drop)
}

/// Constrains `number` to be 0 or 1. Adds one constraint.
///
/// # Errors
///
/// If `number` is another constant.
pub fn enforce_bit(number: &FpVar<Fr>) -> Result<(), SynthesisError> {
    enforce_product(number, &(number - Fr::ONE), &FpVar::zero())
}

/// Allocates a `Boolean` without a constraint. The caller must constrain it to be 0 or 1.
///
/// # Errors
///
/// If `value` fails.
pub fn unchecked_bit(
    cs: &ConstraintSystemRef<Fr>,
    value: impl FnOnce() -> Result<bool, SynthesisError>,
) -> Result<Boolean<Fr>, SynthesisError> {
    if cs.is_none() {
        return value().map(Boolean::Constant);
    }
    AllocatedBool::new_witness_without_booleanity_check(cs.clone(), value).map(Boolean::Var)
}

/// Allocates a value that the caller must constrain. A value that is computed from constants has no
/// constraint system, and becomes a constant.
pub(crate) fn hint(
    cs: &ConstraintSystemRef<Fr>,
    value: impl FnOnce() -> Result<Fr, SynthesisError>,
) -> Result<FpVar<Fr>, SynthesisError> {
    if cs.is_none() {
        return value().map(FpVar::Constant);
    }
    FpVar::new_witness(cs.clone(), value)
}

/// Calls `FpVar::mul_equals`, but refuses a false equation of constants, which arkworks ignores.
pub(crate) fn enforce_product(
    a: &FpVar<Fr>,
    b: &FpVar<Fr>,
    product: &FpVar<Fr>,
) -> Result<(), SynthesisError> {
    match (a, b, product) {
        (FpVar::Constant(a), FpVar::Constant(b), FpVar::Constant(c)) if a * b != *c => {
            Err(SynthesisError::Unsatisfiable)
        }
        _ => a.mul_equals(b, product),
    }
}

/// Calls `FpVar::enforce_equal`, but refuses two different constants, which arkworks ignores.
pub(crate) fn enforce_equal(a: &FpVar<Fr>, b: &FpVar<Fr>) -> Result<(), SynthesisError> {
    match (a, b) {
        (FpVar::Constant(a), FpVar::Constant(b)) if a != b => Err(SynthesisError::Unsatisfiable),
        _ => a.enforce_equal(b),
    }
}

/// Combines bits into a number, lowest first. In contrast to `Boolean::le_bits_to_fp`, it adds no
/// constraints for 254 bits.
pub(crate) fn from_bits<B: Clone + Into<FpVar<Fr>>>(bits: &[B]) -> FpVar<Fr> {
    let weights = std::iter::successors(Some(Fr::ONE), |weight| Some(weight.double()));
    let terms = bits.iter().zip(weights);
    terms.map(|(bit, weight)| bit.clone().into() * weight).sum()
}
