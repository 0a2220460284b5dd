//! The permutation argument of PLONK (Gabizon, Williamson and Ciobotaru, 2019, section 5).

use super::field::F;
use super::messages::{Columns, Openings, Quotients, SHIFTS, Wiring};
use super::polynomial::Polynomial;

/// Returns a permutation with one cycle for each group of connected cells.
pub fn permutation(cells: usize, copies: &[[usize; 2]]) -> Vec<usize> {
    let mut sigma: Vec<usize> = (0..cells).collect();
    for &[left, right] in copies {
        let mut cell = sigma[left];
        while cell != left && cell != right {
            cell = sigma[cell];
        }

        // The swap joins two cycles, but would split a cycle that contains both cells.
        if cell != right {
            sigma.swap(left, right);
        }
    }
    sigma
}

/// Returns the label of `sigma[cell]` for each cell.
///
/// Cells are numbered column by column. The label of a cell is `SHIFTS[column]` * ω^row.
pub fn targets(sigma: &[usize]) -> Columns {
    let rows = sigma.len() / 3;
    let omega = F::root_of_unity(rows);
    let label = |&cell: &usize| SHIFTS[cell / rows] * omega.pow((cell % rows) as u64);
    [0, 1, 2].map(|column| sigma[column * rows..][..rows].iter().map(label).collect())
}

/// Returns the running product before each row, and after the last row.
///
/// Each value enters the numerator with its own label, and the denominator with that of its target.
/// If all copies hold, both have the same factors in another order, so the last product is 1.
pub fn grand_product(wiring: &Wiring) -> Vec<F> {
    let rows = wiring.values[0].len();
    let omega = F::root_of_unity(rows);

    let mut products = vec![F::ONE];
    for row in 0..rows {
        let mut product = products[row];
        for (column, &shift) in SHIFTS.iter().enumerate() {
            let factor = |label| wiring.values[column][row] + wiring.beta * label + wiring.gamma;
            let own = shift * omega.pow(row as u64);
            let target = wiring.targets[column][row];
            product = product * factor(own) / factor(target);
        }
        products.push(product);
    }
    products
}

/// Returns the quotients for the polynomial `z` of the grand product.
///
/// `start` shows that z(1) = 1. `step` shows that z(X) * numerator = z(ωX) * denominator in each
/// row. The last row wraps around to the first, so the whole product must be 1.
pub fn quotients(wiring: &Wiring, z: &Polynomial) -> Quotients {
    let rows = wiring.values[0].len();
    let mut left = z.clone();
    let mut right = z.scale_argument(F::root_of_unity(rows));
    for (column, &shift) in SHIFTS.iter().enumerate() {
        let value = Polynomial::interpolate(&wiring.values[column]);
        let factor =
            |label| value.clone() + Polynomial::from(wiring.beta) * label + wiring.gamma.into();
        left = left * factor(Polynomial(vec![F::ZERO, shift]));
        right = right * factor(Polynomial::interpolate(&wiring.targets[column]));
    }

    Quotients {
        start: (z.clone() - F::ONE.into()).divide_by_vanishing(1),
        step: (left - right).divide_by_vanishing(rows),
    }
}

/// Returns whether the openings prove that all copies hold.
pub fn verify(at: &Openings) -> bool {
    let factor = |column: usize, label| at.values[column] + at.beta * label + at.gamma;
    let numerator: F = (0..3).map(|i| factor(i, SHIFTS[i] * at.x)).product();
    let denominator: F = (0..3).map(|i| factor(i, at.targets[i])).product();
    let vanishing = at.x.pow(at.rows as u64) - F::ONE;

    let starts_at_one = at.z - F::ONE == at.start * (at.x - F::ONE);
    let steps_hold = at.z * numerator - at.z_next * denominator == at.step * vanishing;
    starts_at_one && steps_hold
}
