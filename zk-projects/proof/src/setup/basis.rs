//! The Lagrange points from which the initial key of a circuit is computed, as points or as
//! numbers.

use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::Zero;
use zeroize::{Zeroize, Zeroizing};

use curves::field::Arithmetic;
use curves::msm::msm;
use curves::multiply::Factor;
use curves::{Group, ScalarField, parallel};

/// The Lagrange points and powers from which an initial key is computed, for a domain of size n.
#[derive(Zeroize)]
pub(crate) struct Basis<F: ScalarField, E1, E2> {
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
    pub(crate) inverse_delta: F,
    pub(crate) alpha_g1: E1,
    pub(crate) beta_g1: E1,
    pub(crate) beta_g2: E2,
}

/// A point of type `P`, or its discrete logarithm: a value that can be multiplied by coefficients
/// and summed.
pub(crate) trait Element<P: AffineRepr>: Copy + Send + Sync {
    /// Returns `count` points. Each is the sum of `coefficient * element` over the terms for its
    /// index.
    fn sums<I: Iterator<Item = (P::ScalarField, Self)>>(
        count: usize,
        terms: impl Fn(usize) -> I + Sync,
    ) -> Vec<P>;
}

/// Smallest number of terms for which a multi-scalar multiplication is faster than single products.
const MIN_MSM_TERMS: usize = 64;
/// Number of sums whose products are computed together.
const SUMS_AT_ONCE: usize = 1 << 11;

impl<C: Group> Element<Self> for Affine<C> {
    fn sums<I: Iterator<Item = (C::ScalarField, Self)>>(
        count: usize,
        terms: impl Fn(usize) -> I + Sync,
    ) -> Vec<Self> {
        let some_sums = |start: usize| {
            // Each sum begins as an MSM of all its terms, or as zero with a number of products.
            let mut pairs = Vec::new();
            let begin = |index| {
                let (scalars, points): (Vec<C::ScalarField>, Vec<Self>) = terms(index).unzip();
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
            let sums = Vec::from_iter((start..count).take(SUMS_AT_ONCE).map(begin));

            let mut products = C::products(&pairs).into_iter();
            let finish = |(sum, count)| products.by_ref().take(count).fold(sum, |a, b| a + b);
            Projective::normalize_batch(&Vec::from_iter(sums.into_iter().map(finish)))
        };
        let starts = (0..count).step_by(SUMS_AT_ONCE);
        parallel::map(starts, some_sums).concat()
    }
}

/// A point represented by its discrete logarithm. The logarithm is secret, because tau can be
/// computed from it.
#[derive(Clone, Copy, Zeroize)]
pub(crate) struct DiscreteLog<F: ScalarField>(pub(crate) F);

impl<C: Group> Element<Affine<C>> for DiscreteLog<C::ScalarField> {
    fn sums<I: Iterator<Item = (C::ScalarField, Self)>>(
        count: usize,
        terms: impl Fn(usize) -> I + Sync,
    ) -> Vec<Affine<C>> {
        let sum = |index| {
            let products = terms(index).map(|(coefficient, Self(log))| coefficient.times(&log));
            products.fold(C::ScalarField::zero(), |sum, product| sum.plus(&product))
        };
        let mut sums = Zeroizing::new(vec![C::ScalarField::zero(); count]);
        parallel::map(sums.chunks_mut(SUMS_AT_ONCE).enumerate(), |(part, sums)| {
            for (index, place) in (part * SUMS_AT_ONCE..).zip(sums) {
                *place = sum(index);
            }
        });
        C::multiples(Affine::generator(), &sums)
    }
}
