use ark_ec::short_weierstrass::Projective;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{PrimeField, UniformRand, Zero};
use num_bigint::BigUint;

use super::*;
use crate::group::for_each_group;

fn cofactor<P: Group>() -> BigUint {
    let words = P::COFACTOR.iter().rev();
    words.fold(BigUint::ZERO, |sum, word| (sum << 64) + word)
}

/// Returns a point whose order is the smallest factor of the cofactor. Such a point is the hardest
/// to detect.
fn of_small_order<P: Group>() -> Option<Affine<P>> {
    let factor = P::SMALLEST_FACTOR?;
    let mut rest = cofactor::<P>()
        * P::ScalarField::MODULUS
            .to_string()
            .parse::<BigUint>()
            .ok()?;
    while (&rest % factor).is_zero() {
        rest /= factor;
    }
    let points = (1_u64..).filter_map(|x| Affine::get_point_from_x_unchecked(x.into(), false));
    let small = points.map(|point| point.mul_bigint(rest.to_u64_digits()).into_affine());
    small.into_iter().find(|point| !point.is_zero())
}

fn inside<P: Group>(count: usize) -> Vec<Affine<P>> {
    let step = Projective::<P>::rand(&mut ark_std::test_rng());
    let points = std::iter::successors(Some(step), |point| Some(*point + step));
    Projective::normalize_batch(&Vec::from_iter(points.take(count)))
}

#[test]
fn smallest_factor_matches_the_cofactor() {
    fn check<P: Group>() {
        let cofactor = cofactor::<P>();
        let divides = |factor: &usize| (&cofactor % *factor).is_zero();
        assert_eq!((2..20_000).find(divides), P::SMALLEST_FACTOR);
    }
    for_each_group!(check);
}

#[test]
fn infinity_and_duplicate_points_are_accepted() {
    fn check<P: Group>() {
        let mut points = inside::<P>(3000);
        points[17] = Affine::zero();
        points[18] = points[19];
        for count in [0, 1, 400, 3000] {
            assert_eq!(find_non_subgroup_point(&points[..count]), None);
        }
        assert_eq!(find_non_subgroup_point(&[Affine::<P>::zero(); 999]), None);
    }
    for_each_group!(check);
}

#[test]
fn first_point_outside_is_found_even_if_another_cancels_it() {
    fn check<P: Group>() {
        let Some(small) = of_small_order::<P>() else {
            return;
        };
        for (count, place) in [(3, 1), (3000, 0), (3000, 1700), (3000, 2998)] {
            let mut points = inside::<P>(count);
            points[place] = (points[place] + small).into_affine();
            assert_eq!(find_non_subgroup_point(&points), Some(place));
            points[count - 1] = (points[count - 1] - small).into_affine();
            assert_eq!(find_non_subgroup_point(&points), Some(place));
        }
        assert_eq!(find_non_subgroup_point(&[small; 999]), Some(0));
    }
    for_each_group!(check);
}

#[test]
fn one_round_misses_an_error_once_in_two_to_the_width() {
    fn check<P: Group>() {
        let (Some(small), Some(factor)) = (of_small_order::<P>(), P::SMALLEST_FACTOR) else {
            return;
        };
        let mut random = ark_std::test_rng();
        let rounds = Rounds::new(4, factor);
        let mut missed = 0;
        for _ in 0..50 {
            let buckets = RandomBuckets::new(&[small], 4, 64, &mut random);
            let sums = match rounds.is_weighted {
                true => buckets.window_sums(),
                false => buckets.bucket_sums(),
            };
            let of_round = sums.chunks(rounds.count_sums() / rounds.count());
            missed += of_round
                .filter(|sums| sums.iter().all(Affine::is_zero))
                .count();
        }
        // About 200 of the 3200 rounds miss. The limits are five standard deviations away.
        assert!((130..270).contains(&missed), "{missed} of 3200");
    }
    for_each_group!(check);
}
