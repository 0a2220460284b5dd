//! The setup of Groth16: it hides a circuit and five secrets in the points of two keys.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Returns K = beta u(tau) + alpha v(tau) + w(tau) for each wire. There is at least one constraint.
pub fn wire_terms(constraints: &[Constraint], secrets: &Secrets) -> Vec<Fr> {
    todo!("wire_terms")
}

/// Returns the keys of a circuit. The wires 1 to `input_count` are its public inputs.
pub fn setup(constraints: &[Constraint], input_count: usize, secrets: &Secrets) -> Keys {
    todo!("setup")
}
