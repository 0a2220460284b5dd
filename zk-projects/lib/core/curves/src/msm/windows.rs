//! Cuts scalars into windows of signed digits.

use std::ops::RangeInclusive;

use ark_ff::{BigInt, BigInteger};
use rayon::prelude::*;

use super::PIECE;
use crate::scalar::Scalar;

/// The widths of a window, in bits.
const WIDTHS: RangeInclusive<usize> = 2..=16;

/// The bytes of `scalar + bias`, and zeros up to the end of the highest window's four bytes.
pub(crate) type Biased = [u8; 36];

/// A range of a scalar's bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Window {
    /// The lowest bit.
    pub(crate) start: usize,
    pub(crate) width: usize,
}

impl Window {
    /// Returns the number of buckets. A digit and its negative share one, and zero needs none.
    #[inline]
    pub(crate) fn buckets(self) -> usize {
        1 << (self.width - 1)
    }

    /// Returns the digit of a [biased](Windows::biased) scalar. It is at least `-buckets`, and less
    /// than `buckets`.
    #[inline]
    pub(crate) fn digit(self, biased: &Biased) -> i16 {
        let bytes = biased[self.start / 8 % 32..]
            .first_chunk()
            .unwrap_or(&[0; 4]);
        let bits = i32::from_le_bytes(*bytes) >> (self.start % 8);
        ((bits & ((1 << self.width) - 1)) - self.buckets() as i32) as i16
    }
}

/// The windows of a sum, the lowest first, without gaps.
///
/// A signed digit is a window's bits minus half their range. The *bias* has this half in every
/// window, so the digits of `scalar + bias` add up to the scalar, whatever its sign. The bias below
/// any bit is between a half and two thirds of that bit's weight. So a scalar of less than a
/// quarter of this weight causes no carry there, and its higher digits are zero.
#[derive(Debug, Clone)]
pub struct Windows {
    pub(super) all: Vec<Window>,
    bias: BigInt<4>,
}

impl Windows {
    /// Returns the windows with which a sum over these lists of scalars takes the least time.
    #[must_use]
    pub fn for_scalars(lists: &[&[Scalar]]) -> Self {
        let chunks = lists.par_iter().flat_map(|list| list.par_chunks(PIECE));
        let histograms: Vec<_> = chunks.map(histogram).collect();

        // From the highest bit down, find the cheapest windows for the bits from there on.
        let mut best = [(0, 0); Scalar::BITS + 1];
        let mut scalars = 0;
        for start in (0..Scalar::BITS).rev() {
            scalars += histograms
                .iter()
                .map(|counts| counts[start + 1])
                .sum::<u64>();
            if scalars > 0 {
                let total = |width: usize| {
                    let (higher, _) = *best.get(start + width)?;
                    Some((cost(scalars, width).saturating_add(higher), width))
                };
                best[start] = WIDTHS.filter_map(total).min().unwrap_or((u64::MAX, 0));
            }
        }

        let mut start = 0;
        Self::new(std::iter::from_fn(|| {
            let (_, width) = best[start];
            start += width;
            (width > 0).then_some(width)
        }))
    }

    /// Creates windows of these widths. A scalar's [reach](Scalar::reach) must not exceed their
    /// sum.
    pub(crate) fn new(widths: impl Iterator<Item = usize>) -> Self {
        let mut windows = Self {
            all: Vec::new(),
            bias: BigInt::zero(),
        };
        for width in widths {
            let start = windows.end();
            assert!(WIDTHS.contains(&width) && start + width <= Scalar::BITS);
            windows.all.push(Window { start, width });
            windows.bias |= BigInt::one() << (start + width - 1) as u32;
        }
        windows
    }

    /// Returns the bit above the highest window.
    pub(super) fn end(&self) -> usize {
        self.all.last().map_or(0, |last| last.start + last.width)
    }

    /// Returns `scalar + bias`.
    #[inline]
    pub(super) fn biased(&self, scalar: Scalar) -> Biased {
        let mut sum = scalar.0;
        sum.add_with_carry(&self.bias);
        let mut bytes = [0; _];
        bytes[..32].copy_from_slice(sum.0.map(u64::to_le_bytes).as_flattened());
        bytes
    }
}

/// Counts the scalars with each reach.
fn histogram(scalars: &[Scalar]) -> [u64; Scalar::BITS + 1] {
    let mut counts = [0; Scalar::BITS + 1];
    for scalar in scalars {
        counts[scalar.reach()] += 1;
    }
    counts
}

/// Returns the time for a window in which `scalars` scalars have a digit, in thirds of an addition.
fn cost(scalars: u64, width: usize) -> u64 {
    // Weighting takes two additions for each bucket, but the first point of a bucket takes none.
    // Each piece loads and stores the buckets that it touches.
    let buckets = 1 << (width - 1);
    let touched = scalars.min(buckets * scalars.div_ceil(PIECE as u64));
    3 * scalars + 4 * buckets + touched
}

#[cfg(test)]
mod tests {
    use ark_bn254::Fr;
    use ark_ff::Field;

    use super::*;

    fn check_digits<F: crate::ScalarField>() {
        let mut random = ark_std::test_rng();
        let half = F::ONE / F::from(2);
        let mut numbers = Vec::from_iter((0..50).map(|_| F::rand(&mut random)));
        numbers.extend((0..100).map(F::from).chain([half]));
        let powers = (0..255).map(|bits| F::from(2).pow([bits]));
        numbers.extend(powers.flat_map(|power| [power, power - F::ONE]));
        numbers.extend(numbers.clone().iter().map(|number| -*number));
        let scalars = Scalar::from_elements(&numbers);

        let even = [2, 4, 16].map(|width| Windows::new(std::iter::repeat_n(width, 256 / width)));
        for (number, scalar) in numbers.iter().zip(scalars.iter()) {
            assert_eq!(F::from_integer(scalar.to_integer::<F>()), *number);
            let own = Windows::for_scalars(&[&[*scalar; 40]]);
            for windows in even.iter().chain([&own]) {
                let within = windows.all.iter().filter(|w| w.start < scalar.reach());
                let value = within.rev().fold(F::ZERO, |sum, window| {
                    let digit = window.digit(&windows.biased(*scalar));
                    sum * F::from(1 << window.width) + F::from(digit)
                });
                assert_eq!(value, *number);
            }
        }
    }

    #[test]
    fn digits_within_the_reach_add_up_to_the_scalar() {
        check_digits::<Fr>();
        check_digits::<ark_bls12_381::Fr>();
    }

    #[test]
    fn windows_are_wide_where_many_scalars_have_digits() {
        let short = Scalar::from_elements(&vec![Fr::from(u64::MAX); 100_000]);
        let long = Scalar::from_elements(&[Fr::ONE / Fr::from(3); 100]);
        assert!(Windows::for_scalars(&[&short]).end() < 80);

        let both = Windows::for_scalars(&[&short, &long]).all;
        assert!(
            both[0].width > 12 && both[both.len() - 1].width < 8,
            "{both:?}"
        );
    }
}
