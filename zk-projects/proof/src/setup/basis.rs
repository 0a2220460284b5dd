//! The Lagrange points from which the initial key of a circuit is computed, as points or as
//! numbers.

use ark_bn254::Fr;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::Zero;
use rayon::prelude::*;
use zeroize::{Zeroize, Zeroizing};

use bn254::Curve;
use bn254::field::Arithmetic;
use bn254::msm::msm;
use bn254::multiply::Factor;

/// The Lagrange points and powers from which an initial key is computed, for a domain of size n.
#[derive(Zeroize)]
pub(crate) struct Basis<E1, E2> {
    /// The n Lagrange points of tau in G1.
    pub(crate) tau_g1: Vec<E1>,
    /// The n Lagrange points of tau in G2.
    pub(crate) tau_g2: Vec<E2>,
    /// The n Lagrange points times alpha, in G1.
    pub(crate) alpha_tau_g1: Vec<E1>,
    /// The n Lagrange points times beta, in G1.
    pub(crate) beta_tau_g1: Vec<E1>,
    /// The Lagrange points with odd index of the domain of size 2n, in G1.
    pub(crate) odd_g1: Vec<E1>,
    /// `tau^i (tau^n - 1)` in G1, for i below [`hashed_powers`](super::circuit::hashed_powers).
    pub(crate) vanishing_g1: Vec<E1>,
    /// The factor for the points L and H of the key: 1, unless the caller knows the secret delta
    /// and divides by it in advance.
    pub(crate) inverse_delta: Fr,
    pub(crate) alpha_g1: E1,
    pub(crate) beta_g1: E1,
    pub(crate) beta_g2: E2,
}

/// A point of type `P`, or its discrete logarithm: a value that can be multiplied by coefficients
/// and summed.
pub(crate) trait Element<P>: Copy + Send + Sync {
    /// Returns `count` points. Each is the sum of `coefficient * element` over the terms for its
    /// index.
    fn sums<I: Iterator<Item = (Fr, Self)>>(
        count: usize,
        terms: impl Fn(usize) -> I + Sync,
    ) -> Vec<P>;
}

/// Smallest number of terms for which a multi-scalar multiplication is faster than single products.
const MIN_MSM_TERMS: usize = 64;
/// Number of sums whose products are computed together.
const SUMS_AT_ONCE: usize = 1 << 11;

impl<C: Curve> Element<Self> for Affine<C> {
    fn sums<I: Iterator<Item = (Fr, Self)>>(
        count: usize,
        terms: impl Fn(usize) -> I + Sync,
    ) -> Vec<Self> {
        let some_sums = |indices: Vec<usize>| {
            // Each sum begins as an MSM of all its terms, or as zero with a number of products.
            let mut pairs = Vec::new();
            let begin = |index| {
                let (scalars, points): (Vec<Fr>, Vec<Self>) = terms(index).unzip();
                if points.len() >= MIN_MSM_TERMS {
                    return (msm(&points, &scalars), 0);
                }
                pairs.extend(
                    scalars
                        .iter()
                        .map(|scalar| Factor::new::<C>(*scalar))
                        .zip(points),
                );
                (Projective::zero(), scalars.len())
            };
            let sums = Vec::from_iter(indices.into_iter().map(begin));

            let mut products = C::products(&pairs).into_iter();
            let finish = |(sum, count)| products.by_ref().take(count).fold(sum, |a, b| a + b);
            Projective::normalize_batch(&Vec::from_iter(sums.into_iter().map(finish)))
        };
        let parts = (0..count).into_par_iter().chunks(SUMS_AT_ONCE);
        parts.flat_map_iter(some_sums).collect()
    }
}

/// A point represented by its discrete logarithm. The logarithm is secret, because tau can be
/// computed from it.
#[derive(Clone, Copy, Zeroize)]
pub(crate) struct DiscreteLog(pub(crate) Fr);

impl<C: Curve> Element<Affine<C>> for DiscreteLog {
    fn sums<I: Iterator<Item = (Fr, Self)>>(
        count: usize,
        terms: impl Fn(usize) -> I + Sync,
    ) -> Vec<Affine<C>> {
        let sum = |index| {
            let products = terms(index).map(|(coefficient, Self(log))| coefficient.times(&log));
            products.fold(Fr::zero(), |sum, product| sum.plus(&product))
        };
        let sums: Zeroizing<Vec<Fr>> =
            Zeroizing::new((0..count).into_par_iter().map(sum).collect());
        C::multiples(Affine::generator(), &sums)
    }
}
