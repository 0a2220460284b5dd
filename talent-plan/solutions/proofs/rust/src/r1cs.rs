//! Rank-1 constraint systems, and two small circuits.

use crate::types::*;

/// Returns the index of the first constraint that the witness does not satisfy.
pub fn first_broken(constraints: &[Constraint], witness: &[Fr]) -> Option<usize> {
    let is_broken =
        |Constraint { a, b, c }: &Constraint| dot(a, witness) * dot(b, witness) != dot(c, witness);
    constraints.iter().position(is_broken)
}

/// Returns the wires [1, y, x, h] for y = x^3 + x + 5, with the helper h = x^2.
pub fn cubic_witness(x: Fr) -> Vec<Fr> {
    vec![Fr::ONE, x * x * x + x + Fr::from(5), x, x * x]
}

/// Returns constraints on the wires [1, y, x, h] that allow only y = x^3 + x + 5.
pub fn cubic_constraints() -> Vec<Constraint> {
    vec![
        // x * x = h
        constraint([0, 0, 1, 0], [0, 0, 1, 0], [0, 0, 0, 1]),
        // h * x = y - x - 5
        constraint([0, 0, 0, 1], [0, 0, 1, 0], [-5, 1, -1, 0]),
    ]
}

/// Returns the wires [1, y, x, h], where y is 1 if x is 0, and otherwise 0. You choose h.
pub fn is_zero_witness(x: Fr) -> Vec<Fr> {
    let h = x.inverse().unwrap_or(Fr::ZERO);
    vec![Fr::ONE, Fr::ONE - x * h, x, h]
}

/// Returns constraints on the wires of `is_zero_witness` that allow only the correct y.
pub fn is_zero_constraints() -> Vec<Constraint> {
    vec![
        // x * h = 1 - y, so y is 1 if x is 0.
        constraint([0, 0, 1, 0], [0, 0, 0, 1], [1, -1, 0, 0]),
        // x * y = 0, so y is 0 if x is not.
        constraint([0, 0, 1, 0], [0, 1, 0, 0], [0, 0, 0, 0]),
    ]
}

/// Returns the sum of each coefficient times its wire.
pub fn dot(coefficients: &[Fr], witness: &[Fr]) -> Fr {
    coefficients.iter().zip(witness).map(|(k, w)| *k * w).sum()
}

/// Returns the constraint a * b = c on four wires.
fn constraint(a: [i64; 4], b: [i64; 4], c: [i64; 4]) -> Constraint {
    let [a, b, c] = [a, b, c].map(|row| row.map(Fr::from).to_vec());
    Constraint { a, b, c }
}
