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
    /// `2^PRECISION / (leading bits of p + 1)`.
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
    /// The *leading bits* of a number are its highest limb without this many bits. Those of 256 p
    /// fit into 32 bits.
    const DROPPED: usize = Self::MODULUS[L - 1].ilog2().saturating_sub(22) as usize;
    /// The largest precision with which the reciprocal has 32 bits.
    const PRECISION: usize = 31 + Self::MODULUS[L - 1].ilog2() as usize - Self::DROPPED;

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
            reciprocal: [(1 << Self::PRECISION) / ((p[L - 1] >> Self::DROPPED) + 1); MAX_LANES],
        };

        // 1 + inverse * p is a multiple of 2^BITS. The quotient is `limb_inverse`.
        let mut rest = (1 + inverse as u128 * p[0] as u128) >> BITS;
        let mut at = 0;
        while at < L {
            if at < L - 1 {
                rest += inverse as u128 * p[at + 1] as u128;
            }
            constants.modulus[at] = [p[at]; MAX_LANES];
            constants.complement[at] = [mask - p[at] + (at == 0) as u64; MAX_LANES];
            constants.limb_inverse[at] = [rest as u64 & mask; MAX_LANES];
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

    /// Adds the product of two limbs. The upper half of a wide one goes to the next column, if
    /// there is one.
    #[inline(always)]
    fn add_product(&mut self, column: usize, a: S, b: S) {
        self.sums[column / L][column % L] = self.get(column).add_low(a, b).pin();
        let next = column + 1;
        if const { Limbs::<S, M, W, L, BITS>::IS_WIDE } && next < 2 * L {
            self.sums[next / L][next % L] = self.get(next).add_high(a, b);
        }
    }

    /// Adds `number`, from the column `first` on.
    #[inline(always)]
    pub(super) fn add_number(&mut self, first: usize, number: &Limbs<S, M, W, L, BITS>) {
        for_each_limb!(at, { self.add(first + at, number.0[at]) });
    }

    /// Adds `limb * number`, from the column `first` on.
    #[inline(always)]
    pub(super) fn add_row(&mut self, first: usize, limb: S, number: &Limbs<S, M, W, L, BITS>) {
        for_each_limb!(at, { self.add_product(first + at, limb, number.0[at]) });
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
        let factor = S::splat(0).add_low(self.get(column), S::load(&constants.inverse));
        let factor = factor.and(S::load(&constants.mask)).pin();
        for_each_limb!(at, {
            self.add_product(column + at, factor, S::load(&constants.modulus[at]));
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
            self.add_product(column + 1 + at, low, limb);
        });
    }

    /// Carries the L columns from `first` on into `out`. Also adds `plus` modulo p, which is then
    /// below 1.01 p. It has a load of at most 8, and is at most 256 p.
    #[inline(always)]
    pub(super) fn finish(
        mut self,
        first: usize,
        plus: Option<&Limbs<S, M, W, L, BITS>>,
        out: &mut Limbs<S, M, W, L, BITS>,
    ) {
        let constants = self.constants;
        if let Some(plus) = plus {
            // The leading bits give `plus / p`, too small by less than 0.01 before it is rounded
            // down. Adding that many times R - p avoids negative limbs. The mask below drops the R.
            let quotient = plus.0[L - 1]
                .shr(Self::DROPPED)
                .mul(S::load(&constants.reciprocal));
            let quotient = quotient.shr(Self::PRECISION).pin();
            for_each_limb!(at, {
                self.add(first + at, plus.0[at]);
                self.add_product(first + at, quotient, S::load(&constants.complement[at]));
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
