//! Checks that many points of G2 are in the subgroup of order r.
//!
//! The curve of G2 has h r points with h = 2 q - r; a pairing is only sound on the subgroup of
//! order r. Checking each point on its own takes 0.1 ms. If one point is outside, then a sum of all
//! points times small random numbers is almost always outside too, and several sums make the
//! probability of an error as small as needed.
//!
//! Guarantees: points in the subgroup are never refused. Points outside the subgroup are accepted
//! with a probability of at most 2^-128. The numbers come from a hash of the points, so that the
//! result is always the same, and an attacker must try 2^128 sets of points to find one
//! that is accepted.
//!
//! Reason: a point P is the sum of a point in the subgroup and a point P' whose order divides h.
//! All prime factors of h are at least 10069 (10069 · 5864401 · 1875725156269 ·
//! 197620364512881247228717050342013327560683201906968909), so each P' that is not zero has at
//! least this order. Let the factors be c_i, each drawn uniformly from 2^w consecutive numbers, 2^w
//! < 10069. If all c_i except that of one such point are fixed, at most one of its 2^w values makes
//! the sum of the c_i P'_i zero: a sum is in the subgroup with a probability of at most 2^-w. The
//! sums are the window sums of one [`msm`](crate::msm), whose digits are the c_i.
//!
//! [Bellare, Garay, Rabin: Fast Batch Verification for Modular Exponentiation and Digital
//! Signatures][bgr], section 3, describes small exponents for checking many equations at once.
//!
//! [bgr]: https://eprint.iacr.org/1998/007

use ark_bn254::G2Affine;
use ark_ec::CurveGroup;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;
use rayon::prelude::*;
use sha2::{Digest, Sha256};

use super::Point;
use crate::msm::random_sums;

/// The check accepts points outside the subgroup with a probability of at most 2^-`SECURITY_BITS`.
const SECURITY_BITS: usize = 128;

/// The smallest prime factor of the cofactor of G2.
const SMALLEST_FACTOR: usize = 10069;

/// Cost of one subgroup check, measured in point additions.
const CHECK_COST: usize = 250;

/// Returns the index of the first point that is not in the subgroup. All points must be on the
/// curve.
#[must_use]
pub(super) fn find_non_subgroup_point(points: &[G2Affine]) -> Option<usize> {
    // The sums show only whether some point is outside. Finding it needs a check of each point.
    if points.len() > SECURITY_BITS && random_sums_are_inside(points) {
        return None;
    }
    points
        .par_iter()
        .position_first(|point| !point.in_subgroup())
}

fn random_sums_are_inside(points: &[G2Affine]) -> bool {
    let window = best_window(points.len());
    let random = &mut ChaCha20Rng::from_seed(seed(points));
    random_sums(points, window, SECURITY_BITS.div_ceil(window), random)
        .par_iter()
        .all(|sum| sum.into_affine().in_subgroup())
}

/// Returns a hash of all points.
fn seed(points: &[G2Affine]) -> [u8; 32] {
    let mut hasher = Sha256::new();
    hasher.update(b"keyproof: subgroup of G2\0");
    let mut bytes = Vec::with_capacity(G2Affine::BYTES);
    for point in points {
        bytes.clear();
        point.write_montgomery(&mut bytes);
        hasher.update(&bytes);
    }
    hasher.finalize().into()
}

/// Returns the size of a window, in bits, with which checking `points` points takes the fewest
/// additions.
fn best_window(points: usize) -> usize {
    let largest = SMALLEST_FACTOR.ilog2() as usize;
    let additions =
        |window: usize| SECURITY_BITS.div_ceil(window) * (points + (1 << window) + CHECK_COST);
    (2..=largest)
        .min_by_key(|window| additions(*window))
        .unwrap_or(largest)
}

#[cfg(test)]
mod tests {
    use ark_bn254::{Fq, Fq2, Fr, G2Projective};
    use ark_ec::AffineRepr;
    use ark_ec::short_weierstrass::SWCurveConfig;
    use ark_ff::{PrimeField, UniformRand, Zero};
    use num_bigint::BigUint;

    use super::*;

    fn cofactor() -> BigUint {
        BigUint::from(Fq::MODULUS) * 2_u32 - BigUint::from(Fr::MODULUS)
    }

    /// Returns a point whose order is the smallest factor of the cofactor. Such a point is the
    /// hardest to detect.
    fn of_small_order() -> G2Affine {
        let order = BigUint::from(Fr::MODULUS) * cofactor();
        let rest = (order / SMALLEST_FACTOR).to_u64_digits();
        (0_u64..)
            .filter_map(|x| {
                G2Affine::get_point_from_x_unchecked(Fq2::from(x), false)
                    .map(|point| ark_bn254::g2::Config::mul_affine(&point, &rest).into_affine())
            })
            .find(|point| !point.is_zero())
            .expect("most points have a part of this order")
    }

    fn inside(count: usize) -> Vec<G2Affine> {
        let mut random = ark_std::test_rng();
        let points: Vec<_> = (0..count)
            .map(|_| G2Projective::rand(&mut random))
            .collect();
        G2Projective::normalize_batch(&points)
    }

    #[test]
    fn smallest_factor_constant_matches_the_g2_cofactor() {
        let cofactor = cofactor();
        let divides = |factor: &u64| (&cofactor % factor).is_zero();
        assert_eq!((2..=10069).find(divides), Some(SMALLEST_FACTOR as u64));
    }

    #[test]
    fn subgroup_check_accepts_infinity_and_duplicate_points() {
        let mut points = inside(400);
        assert!(random_sums_are_inside(&points));
        points[17] = G2Affine::zero();
        points[18] = G2Affine::generator();
        points[19] = G2Affine::generator();
        assert!(random_sums_are_inside(&points));
        assert_eq!(find_non_subgroup_point(&points), None);
        assert_eq!(find_non_subgroup_point(&[]), None);
    }

    #[test]
    fn first_point_outside_subgroup_is_found() {
        let points = inside(300);
        let small = of_small_order();
        assert!(!small.in_subgroup());
        for place in [0, 1, 150, 299] {
            let mut points = points.clone();
            points[place] = (points[place] + small).into_affine();
            assert!(!random_sums_are_inside(&points), "at {place}");
            assert_eq!(find_non_subgroup_point(&points), Some(place));
        }
        let few = [G2Affine::generator(), small];
        assert_eq!(find_non_subgroup_point(&few), Some(1));
    }

    #[test]
    fn points_outside_subgroup_are_found_even_if_they_cancel_out() {
        let mut points = inside(300);
        let small = of_small_order();
        points[10] = (points[10] + small).into_affine();
        points[200] = (points[200] - small).into_affine();
        assert!(!random_sums_are_inside(&points));
        assert_eq!(find_non_subgroup_point(&points), Some(10));
    }

    #[test]
    fn points_of_small_order_never_pass_the_subgroup_check() {
        let small = of_small_order();
        let mut sum = small.into_group();
        for times in 1..=300 {
            let points = [G2Affine::generator(), sum.into_affine()];
            assert!(!random_sums_are_inside(&points), "{times} times");
            sum += small;
        }
    }

    #[test]
    fn single_round_of_the_check_has_the_expected_error_rate() {
        let mut random = ark_std::test_rng();
        let small = of_small_order();
        let points = vec![small; 2];
        let windows = 3200;
        let sums = (0..windows / 64).flat_map(|_| random_sums(&points, 4, 64, &mut random));
        let missed = sums.filter(|sum| sum.into_affine().in_subgroup()).count();
        // About 200 of the 3200 sums (one in 16) do not detect the invalid points. The limits are
        // five standard deviations away from 200.
        assert!((130..270).contains(&missed), "{missed} of {windows}");
    }

    #[test]
    fn random_weights_are_below_the_smallest_factor_of_the_cofactor() {
        for points in [129, 3000, 1 << 18, 1 << 28] {
            let window = best_window(points);
            assert!(1 << window < SMALLEST_FACTOR, "{points} points: {window}");
        }
    }
}
