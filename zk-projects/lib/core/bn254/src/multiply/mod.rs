//! Products of points and scalars, faster than in `ark-ec`: the curve's endomorphism splits a
//! scalar into k1 and k2 ([GLV]), and both are processed in one sequence of doublings.
//!
//! ```text
//! k P = k1 P + k2 (lambda P)      lambda P costs one multiplication of a coordinate; k1, k2 below 2^127
//! ```
//!
//! Many products are computed together, on all cores: eight at once if the processor has AVX-512
//! IFMA (`avx512`), else one after the other (`portable`).
//!
//! Like `ark-ec`, this code does not run in constant time.
//!
//! [GLV]: https://www.iacr.org/archive/crypto2001/21390189.pdf

mod portable;

use ark_bn254::Fr;
use ark_ec::scalar_mul::glv::GLVConfig;
use ark_ec::short_weierstrass::Affine;
use ark_ff::PrimeField;
use rayon::prelude::*;
use zeroize::Zeroize;

#[cfg(target_arch = "x86_64")]
use crate::avx512::products as avx512;
use crate::msm::{Backend, Curve};

/// A curve with a GLV endomorphism, which allows splitting a scalar into two short parts, k1 and
/// k2.
pub trait Split: Curve + GLVConfig {}

impl<C: Curve + GLVConfig> Split for C {}

/// A scalar, split into k1 and k2 for GLV multiplication in G1 or G2.
#[derive(Clone, Copy, Zeroize)]
pub struct Factor {
    /// For k1 and for k2: true if it is negative, and its absolute value, which is below 2^127.
    pub(crate) halves: [(bool, u128); 2],
}

impl Factor {
    /// Splits a scalar.
    ///
    /// # Panics
    ///
    /// Never: k1 and k2 are below 2^127.
    #[must_use]
    pub fn new<C: Split>(number: Fr) -> Self {
        let half = |(positive, half): (bool, Fr)| {
            // `half` is at most (a + b) / 2. Here a and b are coordinates of the lattice's two
            // short vectors: one is below 2^127, the other below 2^64.
            let [low, high @ ..0x8000_0000_0000_0000, 0, 0] = half.into_bigint().0 else {
                unreachable!("the lattice's short vectors are below 2^127");
            };
            (!positive, u128::from(high) << 64 | u128::from(low))
        };
        let (first, second) = C::scalar_decomposition(number);
        Self {
            halves: [half(first), half(second)],
        }
    }

    fn is_one(&self) -> bool {
        let [(negative, first), (_, second)] = self.halves;
        !negative && first == 1 && second == 0
    }
}

/// Multiplies each point by its scalar. Many products together are faster, because they share
/// inversions.
#[must_use]
pub fn products<C: Split>(pairs: &[(Factor, Affine<C>)]) -> Vec<Affine<C>> {
    products_with(Backend::best(), pairs)
}

fn products_with<C: Split>(backend: Backend, pairs: &[(Factor, Affine<C>)]) -> Vec<Affine<C>> {
    // A product with 1 needs no work.
    let needs_work = |(factor, _): &&(Factor, Affine<C>)| !factor.is_one();
    let nontrivial: Vec<&(Factor, Affine<C>)> = pairs.iter().filter(needs_work).collect();
    let products = match backend {
        #[cfg(target_arch = "x86_64")]
        Backend::Ifma(ifma) if nontrivial.len() >= avx512::MIN_PRODUCTS => {
            in_parts(&nontrivial, avx512::CHUNK_SIZE, |part| {
                avx512::products(ifma, part)
            })
        }
        _ => in_parts(&nontrivial, portable::CHUNK_SIZE, portable::products),
    };

    let mut products = products.into_iter();
    let product = |(factor, point): &(Factor, Affine<C>)| {
        if !factor.is_one() {
            products
                .next()
                .expect("one product for each remaining pair")
        } else {
            *point
        }
    };
    pairs.iter().map(product).collect()
}

/// Returns the sum and the difference of the two points of each pair. Many pairs together are
/// faster, because they share inversions.
#[must_use]
pub fn sums_and_differences<C: Split>(
    pairs: &[(Affine<C>, Affine<C>)],
) -> Vec<(Affine<C>, Affine<C>)> {
    sums_and_differences_with(Backend::best(), pairs)
}

fn sums_and_differences_with<C: Split>(
    backend: Backend,
    pairs: &[(Affine<C>, Affine<C>)],
) -> Vec<(Affine<C>, Affine<C>)> {
    match backend {
        Backend::Portable => in_parts(pairs, portable::CHUNK_SIZE, portable::sums_and_differences),
        #[cfg(target_arch = "x86_64")]
        Backend::Ifma(ifma) => in_parts(pairs, avx512::CHUNK_SIZE, |pairs| {
            avx512::sums_and_differences(ifma, pairs)
        }),
    }
}

/// Splits the work into parts of at most `max_size` elements. Each thread gets the same number of
/// parts of the same size, as far as possible.
fn in_parts<T: Sync, U: Send>(
    all: &[T],
    max_size: usize,
    work: impl Fn(&[T]) -> Vec<U> + Sync + Send,
) -> Vec<U> {
    let threads = rayon::current_num_threads();
    let parts = all
        .len()
        .div_ceil(max_size)
        .max(1)
        .next_multiple_of(threads);
    // Round up to whole blocks of eight.
    let size = all.len().div_ceil(parts).max(1).next_multiple_of(8);
    all.par_chunks(size).flat_map_iter(work).collect()
}

/// Multiplies the point at each index by `number(index)`.
#[must_use]
pub fn multiply<C: Split>(
    points: &[Affine<C>],
    number: impl Fn(usize) -> Fr + Sync,
) -> Vec<Affine<C>> {
    let pairs = points.par_iter().enumerate();
    let pairs = pairs.map(|(index, point)| (Factor::new::<C>(number(index)), *point));
    let mut pairs: Vec<(Factor, Affine<C>)> = pairs.collect();
    let products = products(&pairs);
    for (factor, _) in &mut pairs {
        factor.zeroize();
    }
    products
}

#[cfg(test)]
mod tests;
