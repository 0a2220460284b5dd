//! Turns constraints into polynomials: a quadratic arithmetic program.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Returns the polynomial of the lowest degree with f(1) = values[0], f(2) = values[1], and so on.
pub fn interpolate(values: &[Fr]) -> Polynomial {
    todo!("interpolate")
}

/// Returns A, B and C. At 1 they have the values a, b and c of the first constraint, and so on.
pub fn polynomials(constraints: &[Constraint], witness: &[Fr]) -> [Polynomial; 3] {
    todo!("polynomials")
}

/// Returns (A B - C) / ((X - 1) ... (X - n)), or `None` if the division has a remainder.
pub fn quotient(a: &[Fr], b: &[Fr], c: &[Fr], n: usize) -> Option<Polynomial> {
    todo!("quotient")
}
