//! Compares the ratios of pairs of points by a pairing, and finds ratios that anyone can guess.

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{UniformRand, Zero};
use curves::{Curve, G1Affine, G2Affine, ScalarField};
use rand_chacha::rand_core::CryptoRngCore;

/// Returns whether `b = x a` and `d = x c` for the same x. Returns false if a point is
/// the identity. Checks `e(a, d) = e(b, c)`.
///
/// The points must be in their subgroups.
#[must_use]
#[inline(never)]
pub fn same_ratio<E: Curve>(
    (a, b): (G1Affine<E>, G1Affine<E>),
    (c, d): (G2Affine<E>, G2Affine<E>),
) -> bool {
    if a.is_zero() || b.is_zero() || c.is_zero() || d.is_zero() {
        return false;
    }
    // e(a, d) e(-b, c) must be the identity of the target group, which arkworks calls zero.
    E::multi_pairing([a, -b], [d, c]).is_zero()
}

/// Largest numerator and denominator that [`have_small_ratio`] tries.
const MAX_FACTOR: usize = 16;

/// Returns whether `a p = b q` or `a p = -b q` for integers a and b from 1 to 16. Then the ratio of
/// two secrets is publicly known.
///
/// This finds mistakes and simple tricks. It cannot show that a secret is unknown.
#[must_use]
#[inline(never)]
pub fn have_small_ratio<P: AffineRepr>(p: P, q: P) -> bool {
    let multiples = |point: P| {
        std::iter::successors(Some(point.into_group()), move |sum| Some(*sum + point))
            .take(MAX_FACTOR)
    };
    let all: Vec<P::Group> = multiples(p).chain(multiples(q)).collect();
    let all = P::Group::normalize_batch(&all);
    let (of_p, of_q) = all.split_at(MAX_FACTOR);
    // Two points have the same x exactly if they are equal or opposite.
    of_p.iter()
        .any(|one| of_q.iter().any(|other| one.x() == other.x()))
}

/// Draws the factors of a random linear combination. If an attacker cannot predict the factors,
/// invalid points are accepted with a probability of at most 2^-128.
pub fn weights<F: ScalarField>(count: usize, random: &mut dyn CryptoRngCore) -> Vec<F> {
    (0..count).map(|_| F::from(u128::rand(random))).collect()
}
