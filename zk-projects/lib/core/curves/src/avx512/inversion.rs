//! One inversion for many blocks of eight lanes, by Montgomery's trick in each lane (see
//! `msm::batch`).

use std::arch::x86_64::__mmask8;

use ark_ff::{AdditiveGroup, batch_inversion_and_mul};
use zeroize::Zeroize;

use super::lanes::Lanes;

/// A computation in blocks, each of which needs eight field inversions.
pub(crate) trait Blocks {
    /// Eight field elements, one in each lane.
    type Lanes: Lanes;

    /// Returns the denominators of block `at`, which are never zero. The mask contains the lanes to
    /// which the addition formula does not apply. Their denominator is one.
    unsafe fn denominator(&self, at: usize) -> (Self::Lanes, __mmask8);

    /// Computes the results of block `at` from the inverses of its denominators. `special` is the
    /// mask that `denominator` returned.
    unsafe fn finish(&mut self, at: usize, one_over_denominator: Self::Lanes, special: __mmask8);
}

/// Intermediate values of one block, which [`finish_all`] stores in its first pass and uses in its
/// second pass.
#[derive(Clone, Copy, Zeroize)]
pub(crate) struct Step<L> {
    denominator: L,
    /// Product of the denominators of all earlier blocks.
    prefix_product: L,
    special: __mmask8,
}

impl<L: Lanes> Step<L> {
    /// Creates a placeholder, which [`finish_all`] overwrites.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    pub(crate) unsafe fn new() -> Self {
        let zero = L::splat(L::Number::ZERO);
        Self {
            denominator: zero,
            prefix_product: zero,
            special: 0,
        }
    }
}

/// Inverts the denominators of all blocks, and calls `finish` for each block, the last one first.
/// `steps` is a buffer with one element for each block.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
pub(crate) unsafe fn finish_all<B: Blocks>(blocks: &mut B, steps: &mut [Step<B::Lanes>]) {
    let mut product = scaled_one::<B::Lanes>();
    for (at, step) in steps.iter_mut().enumerate() {
        let (denominator, special) = blocks.denominator(at);
        *step = Step {
            denominator,
            prefix_product: product,
            special,
        };
        product = product.mul(denominator);
    }

    // Going backwards, `inverse` is 1 over the product of the denominators up to this block.
    // Multiplying by the earlier ones leaves 1 over its own denominator.
    let mut inverse = inverted(product);
    for (at, step) in steps.iter().enumerate().rev() {
        let one_over_denominator = step.prefix_product.mul(inverse);
        inverse = inverse.mul(step.denominator);
        blocks.finish(at, one_over_denominator, step.special);
    }
}

/// Returns the number 1 in each lane, in the lanes' representation (scaled by 16).
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
#[inline]
pub(crate) unsafe fn scaled_one<L: Lanes>() -> L {
    L::splat(L::Number::from(16_u64))
}

/// Returns the inverses of elements that are not zero.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
unsafe fn inverted<L: Lanes>(numbers: L) -> L {
    let mut numbers = numbers.reduce().to_array();
    // Lanes contain 16 n for an element n. The inverse of that is 1 / (16 n), but 16 / n is needed.
    batch_inversion_and_mul(&mut numbers, &L::Number::from(256_u64));
    L::from_array(numbers)
}
