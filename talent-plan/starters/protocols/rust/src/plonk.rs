//! Your permutation argument. See zk-plonk.md.

use super::field::F;
use super::messages::{Columns, Openings, Quotients, Wiring};
use super::polynomial::Polynomial;

/// Stage `cycles`: returns a permutation with one cycle for each group of connected cells.
pub fn permutation(cells: usize, _copies: &[[usize; 2]]) -> Vec<usize> {
    (0..cells).collect()
}

/// Stage `labels`: returns the label of `sigma[cell]` for each cell.
pub fn targets(_sigma: &[usize]) -> Columns {
    Columns::default()
}

/// Stage `product`: returns the running product before each row, and after the last row.
pub fn grand_product(_wiring: &Wiring) -> Vec<F> {
    vec![F::ONE]
}

/// Stage `quotients`: returns the quotients for the polynomial `z` of the grand product.
pub fn quotients(_wiring: &Wiring, _z: &Polynomial) -> Quotients {
    Quotients::default()
}

/// Stages `wiring` and `zeros`: returns whether the openings prove that all copies hold.
pub fn verify(_at: &Openings) -> bool {
    true
}
