use ark_bn254::{Fr, g1};
use ark_ec::PrimeGroup;
use ark_ff::{Field, UniformRand};
use ark_std::rand::Rng;

use super::*;
use crate::group::for_each_group;

/// Returns points and scalars with many special cases: equal points, opposite points, infinity, and
/// the scalars 0, 1, r - 1, and those in the middle.
fn crowded<P: Group>(count: usize, random: &mut impl Rng) -> (Vec<Affine<P>>, Vec<P::ScalarField>) {
    let few =
        [0, 1, -1, 2, -2].map(|times| Projective::<P>::generator() * P::ScalarField::from(times));
    let mut other = Projective::<P>::rand(random);
    let point = |_| match random.gen_range(0..2 * few.len()) {
        at if at < few.len() => few[at],
        _ => *other.double_in_place(),
    };
    let points = Vec::from_iter((0..count).map(point));

    let half = P::ScalarField::ONE / P::ScalarField::from(2);
    let special = [
        P::ScalarField::ZERO,
        P::ScalarField::ONE,
        -P::ScalarField::ONE,
        half,
        -half,
    ];
    let scalar = |_| match random.gen_range(0..9) {
        at if at < special.len() => special[at],
        5 => P::ScalarField::from(random.r#gen::<i64>()),
        _ => P::ScalarField::rand(random),
    };
    let scalars = (0..count).map(scalar).collect();
    (Projective::normalize_batch(&points), scalars)
}

fn one_by_one<P: Group>(points: &[Affine<P>], scalars: &[P::ScalarField]) -> Projective<P> {
    let pairs = points.iter().zip(scalars);
    pairs.map(|(point, scalar)| *point * scalar).sum()
}

/// Checks each backend, with the points in pieces of each of the `sizes`.
fn check<P: LaneGroup>(
    points: &[Affine<P>],
    scalars: &[P::ScalarField],
    expected: Projective<P>,
    sizes: &[usize],
) {
    let scalars = Scalar::from_elements(scalars);
    let windows = Windows::for_scalars(&[&scalars]);
    for &size in sizes {
        for backend in Backend::available() {
            let name = backend.name();
            let mut sum = Sum::with_backend(backend, windows.clone());
            for (points, scalars) in points.chunks(size).zip(scalars.chunks(size)) {
                sum.add(points, scalars);
            }
            let count = points.len();
            assert_eq!(
                sum.finish(),
                expected,
                "{name}: {count} points, {size} at a time"
            );
        }
    }
}

#[test]
fn sums_with_special_points_and_scalars_match_arkworks() {
    fn check_curve<P: LaneGroup>() {
        let mut random = ark_std::test_rng();
        for count in [0, 1, 2, 3, 7, 65, 300] {
            let (points, scalars) = crowded::<P>(count, &mut random);
            check(&points, &scalars, one_by_one(&points, &scalars), &[300, 23]);
        }
    }
    for_each_group!(check_curve);
}

#[test]
fn sums_of_equal_and_opposite_points_match_arkworks() {
    fn check_curve<P: LaneGroup>() {
        let mut random = ark_std::test_rng();
        let point = Affine::<P>::rand(&mut random);
        let scalar = P::ScalarField::rand(&mut random);
        for count in [2, 3, 99, 1000] {
            // The running sums meet the same point, its negative, and infinity, in every lane.
            for signs in [&[1][..], &[1, -1], &[1, 1, -1, -1, -1]] {
                let signs = Vec::from_iter(signs.iter().cycle().take(count).copied());
                let points =
                    Vec::from_iter(signs.iter().map(|&s| if s > 0 { point } else { -point }));
                let expected = point * (scalar * P::ScalarField::from(signs.iter().sum::<i32>()));
                check(
                    &points,
                    &vec![scalar; count],
                    expected,
                    &[1000, 7 + count / 4],
                );
            }
        }
    }
    for_each_group!(check_curve);
}

#[test]
fn sum_of_more_points_than_one_piece_matches_arkworks() {
    let mut random = ark_std::test_rng();
    let (few, _) = crowded::<g1::Config>(101, &mut random);
    let points = Vec::from_iter(few.iter().copied().cycle().take(PIECE + 100));
    let scalars = Vec::from_iter(points.iter().map(|_| Fr::from(random.r#gen::<i32>())));
    let total = |first| scalars.iter().skip(first).step_by(few.len()).sum();
    let totals = Vec::from_iter((0..few.len()).map(total));
    check(&points, &scalars, one_by_one(&few, &totals), &[usize::MAX]);
}

#[test]
#[should_panic = "the scalars fit the windows"]
fn scalar_beyond_the_windows_is_not_cut_off() {
    let [short, long] = [3, 1 << 20].map(|number| Scalar::from_elements(&[Fr::from(number)]));
    let mut sum = g1::Config::sum(Windows::for_scalars(&[&short]));
    sum.add(&[Affine::generator()], &long);
}

#[test]
fn multiples_match_single_products() {
    fn check_curve<P: LaneGroup>() {
        let (_, scalars) = crowded::<P>(200, &mut ark_std::test_rng());
        for point in [Affine::<P>::generator(), Affine::identity()] {
            let expected = Vec::from_iter(scalars.iter().map(|scalar| point * scalar));
            for backend in Backend::available() {
                for count in [0, 1, scalars.len()] {
                    let multiples = multiples(backend, point, &scalars[..count]);
                    assert!(multiples == expected[..count], "{backend:?}");
                }
            }
        }
    }
    for_each_group!(check_curve);
}

#[test]
fn random_digits_take_every_value_equally_often() {
    let mut random = ark_std::test_rng();
    let point = Affine::<g1::Config>::generator();
    let values = Vec::from_iter((-4..4).map(|digit| point * Fr::from(digit)));
    let mut seen = [0; 8];
    for _ in 0..100 {
        for sum in RandomBuckets::new(&[point], 3, 80, &mut random).window_sums() {
            seen[values.iter().position(|value| *value == sum).unwrap()] += 1;
        }
    }
    // Each value is expected 1000 times. The limits are five standard deviations away.
    assert!(
        seen.iter().all(|times| (850..1150).contains(times)),
        "{seen:?}"
    );
}
