//! Rank-1 constraint systems, and two small circuits.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Returns the index of the first constraint that the witness does not satisfy.
pub fn first_broken(constraints: &[Constraint], witness: &[Fr]) -> Option<usize> {
    todo!("first_broken")
}

/// Returns the wires [1, y, x, h] for y = x^3 + x + 5, with the helper h = x^2.
pub fn cubic_witness(x: Fr) -> Vec<Fr> {
    todo!("cubic_witness")
}

/// Returns constraints on the wires [1, y, x, h] that allow only y = x^3 + x + 5.
pub fn cubic_constraints() -> Vec<Constraint> {
    todo!("cubic_constraints")
}

/// Returns the wires [1, y, x, h], where y is 1 if x is 0, and otherwise 0. You choose h.
pub fn is_zero_witness(x: Fr) -> Vec<Fr> {
    todo!("is_zero_witness")
}

/// Returns constraints on the wires of `is_zero_witness` that allow only the correct y.
pub fn is_zero_constraints() -> Vec<Constraint> {
    todo!("is_zero_constraints")
}

/// Returns the constraint a * b = c on four wires.
fn constraint(a: [i64; 4], b: [i64; 4], c: [i64; 4]) -> Constraint {
    let [a, b, c] = [a, b, c].map(|row| row.map(Fr::from).to_vec());
    Constraint { a, b, c }
}
