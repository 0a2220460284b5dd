//! Additions and products of eight points of BN254, for processors with AVX-512 F, DQ and IFMA. The
//! code for all other processors is in [`crate::affine`].
//!
//! The only requirement of the `unsafe` functions is that the processor has these instructions, so
//! none of the functions has a section on safety. An [`Ifma`] proves that the processor has them.
//! Accesses to memory are in separate `unsafe` blocks.

#![allow(unsafe_code, reason = "vector instructions")]
#![allow(
    unsafe_op_in_unsafe_fn,
    reason = "each unsafe function needs the same instructions as the functions that it calls"
)]

mod affine;
mod groups;
mod halving;
mod inversion;
mod lanes;
mod packed;
mod products;

use std::arch::x86_64::__mmask8;

use affine::AffineX8;
use halving::Pair;
use inversion::{Blocks, Step, finish_all};
use lanes::LANES;

pub(crate) use groups::Accelerated;
pub(crate) use halving::Halving;
#[cfg(test)]
pub(crate) use halving::OneByOne;
pub(crate) use packed::{Packed, PackedG1, PackedG2};

/// Proof that the processor has the instructions that this module needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ifma(());

impl Ifma {
    /// Returns an [`Ifma`] if the processor has AVX-512 F, DQ and IFMA, else `None`.
    #[must_use]
    pub fn detect() -> Option<Self> {
        let has = is_x86_feature_detected!("avx512f")
            && is_x86_feature_detected!("avx512dq")
            && is_x86_feature_detected!("avx512ifma");
        has.then_some(Self(()))
    }
}

/// Number of blocks of eight pairs that share one inversion. An inversion takes as long as several
/// hundred multiplications. With 512 blocks this time is small, and the intermediate results still
/// fit into the processor's cache.
const BLOCKS_PER_CHUNK: usize = 512;

/// Adds pairs of neighbouring points, eight pairs at once. Writes each sum to the pair's index in
/// `sums`.
#[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
unsafe fn add_pairs<K: Packed>(points: &[K], pairs: &[Pair], sums: &mut [K]) {
    let blocks = pairs.len().div_ceil(LANES);
    let mut steps = vec![Step::<K::Lanes>::new(); BLOCKS_PER_CHUNK.min(blocks)];
    for pairs in pairs.chunks(BLOCKS_PER_CHUNK * LANES) {
        let mut neighbours = Neighbours {
            points,
            pairs,
            sums,
        };
        let blocks = pairs.len().div_ceil(LANES);
        finish_all(&mut neighbours, &mut steps[..blocks]);
    }
}

/// Pairs of neighbouring points, which are added in blocks of eight.
struct Neighbours<'a, K> {
    points: &'a [K],
    pairs: &'a [Pair],
    sums: &'a mut [K],
}

impl<K: Packed> Neighbours<'_, K> {
    /// Returns the pairs of a block. If the last block has fewer than eight pairs, its last pair is
    /// repeated.
    #[inline]
    fn block(&self, at: usize) -> [Pair; LANES] {
        let last = self.pairs.len() - 1;
        std::array::from_fn(|lane| self.pairs[(at * LANES + lane).min(last)])
    }

    /// Loads the left and the right points of pairs.
    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn sides(&self, pairs: &[Pair; LANES]) -> (AffineX8<K>, AffineX8<K>) {
        let from = pairs.map(|pair| pair.from as usize);
        (
            AffineX8::load(from.map(|at| &self.points[at])),
            AffineX8::load(from.map(|at| &self.points[at + 1])),
        )
    }
}

impl<K: Packed> Blocks for Neighbours<'_, K> {
    type Lanes = K::Lanes;

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn denominator(&self, at: usize) -> (K::Lanes, __mmask8) {
        let (left, right) = self.sides(&self.block(at));
        left.denominator(right)
    }

    #[target_feature(enable = "avx512f,avx512dq,avx512ifma")]
    #[inline]
    unsafe fn finish(&mut self, at: usize, one_over_denominator: K::Lanes, special: __mmask8) {
        let pairs = self.block(at);
        let (left, right) = self.sides(&pairs);
        let sums = left.plus(right, one_over_denominator, special);
        sums.store(self.sums, pairs.map(|pair| pair.to as usize));
    }
}
