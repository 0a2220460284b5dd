//! Multiplies eight points by scalars at once, in affine coordinates. All points of a batch do each
//! step together, so that a step needs only one inversion.
//!
//! The GLV split writes each scalar as k1 + k2 lambda, where k1 and k2 have at most 127 bits.
//! Multiplying a point P by the constant lambda takes only one field multiplication.
//!
//! ```text
//! k1 or k2             5 -3 0 8 ... -7        32 digits of four bits, from -8 to 8
//! multiples of P       0, P, 2 P, ... 8 P     for k1; the same multiples of lambda P for k2
//! for each digit       sum = 16 sum + one multiple of P + one of lambda P
//! ```
//!
//! A product takes 131 doublings with 7 multiplications each, and 70 additions with 6
//! multiplications each.

use std::array;

use ark_ec::short_weierstrass::Affine;
use zeroize::Zeroizing;

use super::Ifma;
use super::affine::{AffineX8, add, add_and_subtract, double};
use super::groups::WideGroup;
use super::inversion::Step;
use super::lanes::{LANES, Lanes};
use super::packed::Packed;
use crate::multiply::Factor;

/// Number of points that share their inversions. An inversion takes as long as two hundred
/// multiplications in lanes. With 2048 points this time is small, and the multiples of the points
/// still fit into the processor's cache.
pub(crate) const CHUNK_SIZE: usize = 2048;

/// Number of bits of a digit.
const WINDOW: usize = 4;
/// Number of digits of k1, and of k2. Their absolute values are below 2^127, so the last digit has
/// no carry.
const WINDOWS: usize = 32;
/// Number of multiples that are computed for each point: one for each digit from 0 to 8.
const MULTIPLES: usize = (1 << (WINDOW - 1)) + 1;

/// Multiplies each point by its scalar.
pub(crate) fn products<C: WideGroup>(_: Ifma, pairs: &[&(Factor, Affine<C>)]) -> Vec<Affine<C>> {
    // SAFETY: an `Ifma` is only made where the processor has the instructions.
    unsafe {
        let mut batch = ProductBatch::<C>::new(pairs);
        batch.run();
        from_blocks(&batch.sums, pairs.len())
    }
}

/// Returns the sum and the difference of the two points of each pair.
pub(crate) fn sums_and_differences<C: WideGroup>(
    _: Ifma,
    pairs: &[[Affine<C>; 2]],
) -> Vec<[Affine<C>; 2]> {
    // SAFETY: an `Ifma` is only made where the processor has the instructions.
    unsafe {
        let mut left = to_blocks::<C>(pairs.iter().map(|[left, _]| left));
        let mut right = to_blocks::<C>(pairs.iter().map(|[_, right]| right));
        let mut steps = vec![Step::new(); left.len()];
        add_and_subtract(&mut left, &mut right, &mut steps);
        let sums = from_blocks(&left, pairs.len());
        sums.into_iter()
            .zip(from_blocks(&right, pairs.len()))
            .map(Into::into)
            .collect()
    }
}

/// Converts points to blocks of eight, filled up with infinity.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
unsafe fn to_blocks<'a, C: WideGroup>(
    points: impl Iterator<Item = &'a Affine<C>>,
) -> Vec<AffineX8<C::Wide>> {
    let points: Vec<&Affine<C>> = points.collect();
    let blocks = points.chunks(LANES);
    blocks.map(|block| AffineX8::from_affine(block)).collect()
}

/// Returns the first `count` points of `blocks` in arkworks' representation.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
unsafe fn from_blocks<K: Packed>(blocks: &[AffineX8<K>], count: usize) -> Vec<Affine<K::Curve>> {
    let points = blocks.iter().flat_map(|block| block.to_affine());
    points.take(count).collect()
}

/// A batch of products that is being computed.
///
/// Everything that depends on the scalars is wiped, because they may be secret. The sums are wiped
/// too: intermediate sums reveal digits.
struct ProductBatch<C: WideGroup> {
    /// The multiples 0, 1, 2 and so on of each point, and of lambda times the point.
    tables: [Vec<C::Wide>; 2],
    /// The digits of all scalars, ordered by window (lowest first), then k1 before k2, then by
    /// scalar.
    digits: Zeroizing<Vec<i8>>,
    sums: Zeroizing<Vec<AffineX8<C::Wide>>>,
    /// The multiples that the next addition adds to the sums.
    chosen: Zeroizing<Vec<AffineX8<C::Wide>>>,
    steps: Zeroizing<Vec<Step<<C::Wide as Packed>::Lanes>>>,
}

impl<C: WideGroup> ProductBatch<C> {
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    unsafe fn new(pairs: &[&(Factor, Affine<C>)]) -> Self {
        let blocks = pairs.len().div_ceil(LANES);
        let points = blocks * LANES;
        let mut batch = Self {
            tables: array::from_fn(|_| vec![C::Wide::ZERO; MULTIPLES * points]),
            digits: digits(pairs, points),
            sums: Zeroizing::new(to_blocks::<C>(pairs.iter().map(|(_, point)| point))),
            chosen: Zeroizing::new(vec![AffineX8::infinity(); blocks]),
            steps: Zeroizing::new(vec![Step::new(); blocks]),
        };
        batch.tabulate();
        batch
    }

    /// Fills the tables with multiples of the points, by adding each point repeatedly. `sums` must
    /// contain the points.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    unsafe fn tabulate(&mut self) {
        self.chosen.clone_from(&self.sums);
        // lambda (x, y) = (beta x, y). The factor 16 converts beta to the form of the lanes.
        let beta =
            <C::Wide as Packed>::Lanes::splat(C::ENDO_COEFFS[0] * C::BaseField::from(16_u64));

        for multiple in 1..MULTIPLES {
            match multiple {
                1 => {}
                2 => double(&mut self.sums, &mut self.steps),
                _ => add(&mut self.sums, &self.chosen, &mut self.steps),
            }

            let [plain, by_lambda] = &mut self.tables;
            let first = multiple * self.sums.len() * LANES;
            for (at, sum) in self.sums.iter().enumerate() {
                let indices = array::from_fn(|lane| first + at * LANES + lane);
                sum.store(plain, indices);
                sum.with_scaled_x(beta).store(by_lambda, indices);
            }
        }
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    unsafe fn run(&mut self) {
        self.sums.fill(AffineX8::infinity());
        for window in (0..WINDOWS).rev() {
            if window < WINDOWS - 1 {
                for _ in 0..WINDOW {
                    double(&mut self.sums, &mut self.steps);
                }
            }
            for side in 0..2 {
                self.choose(window, side);
                add(&mut self.sums, &self.chosen, &mut self.steps);
            }
        }
    }

    /// Looks up the multiples for the digits of one window. `side` selects a part of each scalar's
    /// GLV split: 0 for k1, 1 for k2.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    unsafe fn choose(&mut self, window: usize, side: usize) {
        let points = self.sums.len() * LANES;
        let table = &self.tables[side];
        let digits = &self.digits[(2 * window + side) * points..][..points];

        for (at, digits) in digits.as_chunks::<LANES>().0.iter().enumerate() {
            let multiples = array::from_fn(|lane| {
                let multiple = usize::from(digits[lane].unsigned_abs());
                &table[multiple * points + at * LANES + lane]
            });
            // Bit i of the mask is set if the digit in lane i is negative.
            let push_sign_bit = |mask, digit: &i8| mask << 1 | u8::from(*digit < 0);
            let negative = digits.iter().rev().fold(0, push_sign_bit);
            self.chosen[at] = AffineX8::load(multiples).negated(negative);
        }
    }
}

/// Returns the digits of all scalars, ordered by window (lowest first), then k1 before k2, then by
/// scalar. If k1 or k2 is negative, its digits are negated.
fn digits<C: WideGroup>(pairs: &[&(Factor, Affine<C>)], points: usize) -> Zeroizing<Vec<i8>> {
    let mut digits = Zeroizing::new(vec![0; WINDOWS * 2 * points]);
    for (at, (factor, _)) in pairs.iter().enumerate() {
        for (side, (negative, half)) in factor.halves.iter().enumerate() {
            let mut carry = 0;
            for window in 0..WINDOWS {
                let bits = half >> (window * WINDOW) & ((1 << WINDOW) - 1);
                let digit = bits as i8 + carry;
                // A digit above 8 becomes `digit - 16`, and carries 1 into the next window.
                carry = i8::from(digit > 1 << (WINDOW - 1));
                let digit = digit - (carry << WINDOW);
                digits[(2 * window + side) * points + at] = if *negative { -digit } else { digit };
            }
        }
    }
    digits
}
