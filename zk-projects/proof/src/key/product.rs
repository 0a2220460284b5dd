//! The product of a key's matrices A and B with the wires.

use std::hint::select_unpredictable;
use std::sync::{Mutex, PoisonError};

use curves::fft::Rows;
use curves::{ScalarField, Wiped};

use super::{Coefficient, MatrixName, ReadError};

/// Number of coefficients that one thread takes at a time.
pub(crate) const TERMS_PER_TASK: usize = 1 << 14;
/// Number of sums that a thread collects before it locks the rows.
const SUMS_PER_LOCK: usize = 1 << 9;

/// The rows of both products, to which several threads add terms in any order.
pub(crate) struct MatrixProduct<'a, F: Copy> {
    wires: &'a [F],
    rows: Mutex<[Wiped<F>; 2]>,
}

impl<'a, F: ScalarField> MatrixProduct<'a, F> {
    pub(crate) fn new(domain_size: u32, wires: &'a [F]) -> Self {
        let zeros = || Wiped(vec![F::ZERO; domain_size as usize]);
        let rows = Mutex::new(rayon::join(zeros, zeros).into());
        Self { wires, rows }
    }

    /// Adds each coefficient times its wire to its row. Both must exist.
    pub(crate) fn add(
        &self,
        terms: impl Iterator<Item = Result<Coefficient<F>, ReadError>>,
    ) -> Result<(), ReadError> {
        // Keys list the terms of a row together, so most additions need no lock.
        let mut sums: Wiped<(MatrixName, u32, F)> = Wiped::with_capacity(SUMS_PER_LOCK);
        for term in terms {
            let term = term?;
            let product = self.times_wire(&term);
            match sums.last_mut() {
                Some((matrix, row, sum)) if (*matrix, *row) == (term.matrix, term.constraint) => {
                    *sum = sum.plus(&product);
                }
                _ => {
                    if sums.len() == SUMS_PER_LOCK {
                        self.move_to_rows(&mut sums);
                    }
                    sums.push((term.matrix, term.constraint, product));
                }
            }
        }
        self.move_to_rows(&mut sums);
        Ok(())
    }

    /// In many circuits most wires are bits, which need no multiplication.
    #[inline]
    fn times_wire(&self, term: &Coefficient<F>) -> F {
        let wire = &self.wires[term.wire as usize];
        let difference =
            |other: F| (0..4).fold(0, |all, at| all | wire.words().0[at] ^ other.words().0[at]);
        let (from_zero, from_one) = (difference(F::ZERO), difference(F::ONE));
        match from_zero.min(from_one) {
            0 => *select_unpredictable(from_zero == 0, wire, &term.value),
            _ => term.value.times(wire),
        }
    }

    fn move_to_rows(&self, sums: &mut Vec<(MatrixName, u32, F)>) {
        let mut rows = self.rows.lock().unwrap_or_else(PoisonError::into_inner);
        for (matrix, row, sum) in sums.drain(..) {
            let row = &mut rows[matrix as usize][row as usize];
            *row = row.plus(&sum);
        }
    }

    /// Returns the rows. Each coefficient was given times `scale`.
    pub(crate) fn finish(self, scale: F) -> Rows<F> {
        let [a, b] = self
            .rows
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        Rows { a, b, scale }
    }
}
