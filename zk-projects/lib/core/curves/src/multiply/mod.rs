//! Products of points and scalars, faster than in `ark-ec`: the curve's endomorphism splits a
//! scalar into k1 and k2 ([GLV]), and both are processed in one sequence of doublings.
//!
//! ```text
//! k P = k1 P + k2 (lambda P)      lambda P costs one multiplication of a coordinate; k1, k2 have up to 128 bits
//! ```
//!
//! Many products are computed together, on all cores and in all lanes (`ladder`).
//!
//! Like `ark-ec`, this code does not run in constant time.
//!
//! [GLV]: https://www.iacr.org/archive/crypto2001/21390189.pdf

mod ladder;
#[cfg(test)]
mod tests;

use ark_ec::AffineRepr;
use ark_ec::short_weierstrass::Affine;
use ark_ff::PrimeField;
use rayon::prelude::*;
use zeroize::Zeroize;

use crate::affine::{Point, Reference};
use crate::backend::{Backend, Job};
use crate::group::{LaneGroup, LanesOf};
use crate::lanes::Engine;
use crate::msm::{Groups, add_groups};
use crate::{Group, Wiped, parallel};

/// A scalar, split into k1 and k2 for GLV multiplication in G1 or G2.
#[derive(Clone, Copy, Zeroize)]
pub struct Factor {
    /// For k1 and for k2: true if it is negative, and its absolute value. That is below 2^127 on
    /// BN254, and below 2^127.5 on BLS12-381.
    pub(crate) halves: [(bool, u128); 2],
}

impl Factor {
    /// Splits a scalar.
    ///
    /// # Panics
    ///
    /// Never: k1 and k2 have at most 128 bits.
    #[must_use]
    #[inline(never)]
    pub fn new<C: Group>(number: C::ScalarField) -> Self {
        let short = |number: C::ScalarField| match number.into_bigint().0 {
            [low, high, 0, 0] => Some(u128::from(high) << 64 | u128::from(low)),
            _ => None,
        };
        for (is_negative, magnitude) in [(false, number), (true, -number)] {
            if let Some(k1) = short(magnitude).filter(|k1| *k1 < 1 << 127) {
                let halves = [(is_negative, k1), (false, 0)];
                return Self { halves };
            }
        }

        // A half is at most a + b, for coordinates a and b of the lattice's two short vectors. One
        // has about half the bits of r, and the other is below 2^64.
        let half = |(is_positive, half): (bool, C::ScalarField)| {
            (!is_positive, short(half).expect("a short vector"))
        };
        let (first, second) = C::scalar_decomposition(number);
        Self {
            halves: [half(first), half(second)],
        }
    }

    /// Returns the number of bits of k2, and that of k1.
    fn length(&self) -> [u32; 2] {
        let [(_, k1), (_, k2)] = self.halves;
        [k2, k1].map(|half| u128::BITS - half.leading_zeros())
    }
}

/// Multiplies each point by its scalar.
pub(crate) fn products<C: LaneGroup>(
    backend: Backend,
    pairs: &[(Factor, Affine<C>)],
) -> Vec<Affine<C>> {
    // A product with 1 or -1 needs no work. The others are fastest among scalars of their length.
    let mut products = Vec::with_capacity(pairs.len());
    let mut work = Vec::new();
    for (index, (factor, point)) in pairs.iter().enumerate() {
        let [(is_negative, _), _] = factor.halves;
        products.push(if is_negative { -*point } else { *point });
        if factor.length() != [0, 1] && !point.is_zero() {
            work.push(index);
        }
    }
    work.sort_by_key(|index| {
        let [k2, k1] = pairs[*index].0.length();
        if k2 == 0 { k1 } else { u32::MAX }
    });

    let sorted = Vec::from_iter(work.iter().map(|index| &pairs[*index]));
    let computed = in_parts(&sorted, |part| backend.run(ladder::Products(part)));
    for (index, product) in work.into_iter().zip(computed) {
        products[index] = product;
    }
    products
}

/// Returns the sum and the difference of the two points of each pair.
pub(crate) fn sums_and_differences<C: LaneGroup>(
    backend: Backend,
    pairs: &[[Affine<C>; 2]],
) -> Vec<[Affine<C>; 2]> {
    in_parts(pairs, |pairs| {
        backend.run(SumsAndDifferences(pairs.as_flattened()))
    })
}

/// The points of pairs, one pair after the other.
struct SumsAndDifferences<'a, C: LaneGroup>(&'a [Affine<C>]);

impl<C: LaneGroup> Job for SumsAndDifferences<'_, C> {
    type Output = Vec<[Affine<C>; 2]>;

    fn run<E: Engine>(self) -> Self::Output {
        let mut points = vec![Point::<LanesOf<C, E>>::INFINITY; self.0.len()];
        Point::import(&mut points, |at| &self.0[at]);

        let mut groups = Groups::with_capacity(points.len(), 2 * points.len());
        for target in 0..points.len() {
            let (left, is_difference) = (target / 2 * 2, target % 2 == 1);
            let terms = [(left, false), (left + 1, is_difference)].into_iter();
            let finite = terms.filter(|(at, _)| !self.0[*at].is_zero());
            groups.push(target, finite.map(|(at, sign)| Reference::new(at, sign)));
        }
        let mut sums = vec![Point::INFINITY; points.len()];
        add_groups(&points, &groups, &mut sums);
        Point::export(&sums).as_chunks().0.to_vec()
    }
}

/// Splits the work into parts that fit into the cache. Each thread gets the same number of
/// parts of the same size, as far as possible.
fn in_parts<T: Sync, U: Clone + Send>(
    all: &[T],
    work: impl Fn(&[T]) -> Vec<U> + Sync + Send,
) -> Vec<U> {
    let threads = rayon::current_num_threads();
    let parts = all
        .len()
        .div_ceil(ladder::CHUNK_SIZE)
        .max(1)
        .next_multiple_of(threads);
    // Round up to whole blocks of eight.
    let size = all.len().div_ceil(parts).max(1).next_multiple_of(8);
    parallel::map(all.chunks(size), work).concat()
}

/// Multiplies the point at each index by `factor(index)`.
#[must_use]
pub fn multiply<C: Group>(
    points: &[Affine<C>],
    factor: impl Fn(usize) -> Factor + Sync,
) -> Vec<Affine<C>> {
    let pairs = points.par_iter().enumerate();
    let pairs = pairs.map(|(index, point)| (factor(index), *point));
    C::products(&Wiped(pairs.collect()))
}
