//! Turns constraints into polynomials: a quadratic arithmetic program.

use crate::kzg::{divide, evaluate};
use crate::r1cs::dot;
use crate::types::*;

/// Returns the polynomial of the lowest degree with f(1) = values[0], f(2) = values[1], and so on.
pub fn interpolate(values: &[Fr]) -> Polynomial {
    let mut vanishing = vec![Fr::ONE];
    for x in points(values.len()) {
        vanishing = multiply(&vanishing, &[-x, Fr::ONE]);
    }

    let mut f = vec![Fr::ZERO; values.len()];
    for (x, value) in points(values.len()).zip(values) {
        // This polynomial is 0 at all other points.
        let basis = divide(&vanishing, x);
        let factor = *value / evaluate(&basis, x);
        for (sum, k) in f.iter_mut().zip(basis) {
            *sum += factor * k;
        }
    }
    f
}

/// Returns A, B and C. At 1 they have the values a, b and c of the first constraint, and so on.
pub fn polynomials(constraints: &[Constraint], witness: &[Fr]) -> [Polynomial; 3] {
    let mut columns = [vec![], vec![], vec![]];
    for Constraint { a, b, c } in constraints {
        for (column, row) in columns.iter_mut().zip([a, b, c]) {
            column.push(dot(row, witness));
        }
    }
    columns.map(|column| interpolate(&column))
}

/// Returns (A B - C) / ((X - 1) ... (X - n)), or `None` if the division has a remainder.
pub fn quotient(a: &[Fr], b: &[Fr], c: &[Fr], n: usize) -> Option<Polynomial> {
    let mut f = multiply(a, b);
    f.resize(f.len().max(c.len()), Fr::ZERO);
    for (difference, k) in f.iter_mut().zip(c) {
        *difference -= k;
    }

    for x in points(n) {
        // The remainder of a division by X - x is f(x).
        if evaluate(&f, x) != Fr::ZERO {
            return None;
        }
        f = divide(&f, x);
    }
    Some(f)
}

/// Returns 1, 2, ..., n.
fn points(n: usize) -> impl Iterator<Item = Fr> {
    (1..=n as u64).map(Fr::from)
}

fn multiply(f: &[Fr], g: &[Fr]) -> Polynomial {
    let mut product = vec![Fr::ZERO; (f.len() + g.len()).saturating_sub(1)];
    for (i, x) in f.iter().enumerate() {
        for (j, y) in g.iter().enumerate() {
            product[i + j] += *x * y;
        }
    }
    product
}
