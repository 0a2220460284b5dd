//! The columns of a long multiplication, and their Montgomery reduction.
//!
//! After each row of the product, a multiple of p is added that makes the lowest column zero. In
//! the end, the upper L columns hold the product divided by R. This is the method CIOS of [Koç,
//! Acar, Kaliski: Analyzing and Comparing Montgomery Multiplication Algorithms][kak].
//!
//! [kak]: https://doi.org/10.1109/40.502403

use std::marker::PhantomData;

use ark_ff::MontConfig;

use super::{Limbs, for_each_limb};
use crate::lanes::simd::{MAX_LANES, Simd};

/// A number in all lanes.
type Splat = [u64; MAX_LANES];

#[repr(align(64))]
struct Constants<const L: usize> {
    modulus: [Splat; L],
    /// R - p.
    complement: [Splat; L],
    /// 2^-BITS modulo p.
    limb_inverse: [Splat; L],
    /// -1 / p modulo 2^BITS.
    inverse: Splat,
    mask: Splat,
    /// `2^PRECISION / (highest limb of p + 1)`.
    reciprocal: Splat,
}

/// The sums in 2 L columns. Column i has the weight `2^(i BITS)`.
pub(super) struct Columns<S, M, const W: usize, const L: usize, const BITS: usize> {
    sums: [[S; L]; 2],
    constants: &'static Constants<L>,
    field: PhantomData<M>,
}

impl<S: Simd, M: MontConfig<W>, const W: usize, const L: usize, const BITS: usize>
    Columns<S, M, W, L, BITS>
{
    const MODULUS: [u64; L] = Limbs::<S, M, W, L, BITS>::MODULUS;
    /// The largest precision with which the reciprocal has 32 bits.
    const PRECISION: usize = 31 + Self::MODULUS[L - 1].ilog2() as usize;

    const CONSTANTS: &'static Constants<L> = &{
        let p = Self::MODULUS;
        let mask = (1 << BITS) - 1;
        let inverse = M::INV & mask;
        let mut constants = Constants {
            modulus: [[0; MAX_LANES]; L],
            complement: [[0; MAX_LANES]; L],
            limb_inverse: [[0; MAX_LANES]; L],
            inverse: [inverse; MAX_LANES],
            mask: [mask; MAX_LANES],
            reciprocal: [(1 << Self::PRECISION) / (p[L - 1] + 1); MAX_LANES],
        };

        // 1 + inverse * p is a multiple of 2^BITS. The quotient is `limb_inverse`.
        let mut rest = (1 + inverse * p[0]) >> BITS;
        let mut at = 0;
        while at < L {
            rest += if at < L - 1 { inverse * p[at + 1] } else { 0 };
            constants.modulus[at] = [p[at]; MAX_LANES];
            constants.complement[at] = [mask - p[at] + (at == 0) as u64; MAX_LANES];
            constants.limb_inverse[at] = [rest & mask; MAX_LANES];
            rest >>= BITS;
            at += 1;
        }
        constants
    };

    #[inline(always)]
    pub(super) fn new() -> Self {
        Self {
            sums: [[S::splat(0); L]; 2],
            // As operands in memory, the constants of a vector need no registers.
            constants: match S::LANES {
                1 => Self::CONSTANTS,
                _ => std::hint::black_box(Self::CONSTANTS),
            },
            field: PhantomData,
        }
    }

    #[inline(always)]
    fn get(&self, column: usize) -> S {
        self.sums[column / L][column % L]
    }

    #[inline(always)]
    fn add(&mut self, column: usize, term: S) {
        self.sums[column / L][column % L] = self.get(column).add(term).pin();
    }

    /// Adds `number`, from the column `first` on.
    #[inline(always)]
    pub(super) fn add_number(&mut self, first: usize, number: &Limbs<S, M, W, L, BITS>) {
        for_each_limb!(at, { self.add(first + at, number.0[at]) });
    }

    /// Adds `limb * number`, from the column `first` on.
    #[inline(always)]
    pub(super) fn add_row(&mut self, first: usize, limb: S, number: &Limbs<S, M, W, L, BITS>) {
        for_each_limb!(at, { self.add(first + at, limb.mul(number.0[at])) });
    }

    /// Adds a row of the square of `number`. It counts twice for each pair of different limbs, and
    /// later rows skip these pairs.
    #[inline(always)]
    pub(super) fn add_square_row(&mut self, row: usize, number: &Limbs<S, M, W, L, BITS>) {
        let limb = number.0[row];
        let twice = limb.add(limb);
        self.add(2 * row, limb.mul(limb));
        for_each_limb!(at, {
            if at > row {
                self.add(row + at, twice.mul(number.0[at]));
            }
        });
    }

    /// Moves `column`, which is the lowest one left of a product, into the next L columns. Over all
    /// L columns, this adds less than 1.001 p R to the value.
    #[inline(always)]
    pub(super) fn eliminate(&mut self, column: usize) {
        if column < L - 2 {
            self.fold(column);
        } else {
            self.clear(column);
        }
    }

    /// Adds the multiple of p that makes `column` zero: less than `2^BITS p` times its weight.
    #[inline(always)]
    pub(super) fn clear(&mut self, column: usize) {
        let constants = self.constants;
        let factor = self.get(column).mul(S::load(&constants.inverse));
        let factor = factor.and(S::load(&constants.mask)).pin();
        for_each_limb!(at, {
            self.add(column + at, factor.mul(S::load(&constants.modulus[at])));
            if at == 1 {
                self.add(column + 1, self.get(column).shr(BITS));
            }
        });
    }

    /// Like [`Self::clear`], with one multiplication fewer for the next row to wait for: the lower
    /// bits of `column` move up one column as their product with 2^-BITS. But this adds a multiple
    /// of p that is 2^BITS times as large.
    #[inline(always)]
    fn fold(&mut self, column: usize) {
        let constants = self.constants;
        let low = self.get(column).and(S::load(&constants.mask)).pin();
        self.add(column + 1, self.get(column).shr(BITS));
        for_each_limb!(at, {
            let limb = S::load(&constants.limb_inverse[at]);
            self.add(column + 1 + at, low.mul(limb));
        });
    }

    /// Carries the L columns from `first` on into `out`. Also adds `plus` modulo p, which is then
    /// below 1.01 p. It has a load of at most 8, and is below R and at most 256 p.
    #[inline(always)]
    pub(super) fn finish(
        mut self,
        first: usize,
        plus: Option<&Limbs<S, M, W, L, BITS>>,
        out: &mut Limbs<S, M, W, L, BITS>,
    ) {
        let constants = self.constants;
        if let Some(plus) = plus {
            // The highest limbs give `plus / p`, too small by less than 0.01 before it is rounded
            // down. Adding that many times R - p avoids negative limbs. The mask below drops the R.
            let quotient = plus.0[L - 1].mul(S::load(&constants.reciprocal));
            let quotient = quotient.shr(Self::PRECISION).pin();
            for_each_limb!(at, {
                let multiple = quotient.mul(S::load(&constants.complement[at]));
                self.add(first + at, plus.0[at].add(multiple));
            });
        }

        let mask = S::load(&constants.mask);
        let mut sum = S::splat(0);
        for_each_limb!(at, {
            sum = self.get(first + at).add(sum.shr(BITS));
            out.0[at] = sum.and(mask);
        });
    }
}
