use ark_ec::CurveGroup;
use ark_ec::short_weierstrass::Projective;
use ark_ff::{UniformRand, Zero};
use ark_std::rand::{Rng, SeedableRng};
use rand_chacha::ChaCha20Rng;

use super::*;
use crate::group::for_each_group;

/// Returns zero, one, small and large scalars, scalars near powers of two, and the negatives of all
/// of them.
fn numbers<F: crate::ScalarField>(random: &mut impl Rng) -> Vec<F> {
    let mut numbers: Vec<F> = (0..20_u64).map(F::from).collect();
    numbers.extend((0..64).map(|shift| F::from(u64::MAX >> shift)));
    let mut power = F::one();
    for _ in 0..255 {
        numbers.extend([power - F::one(), power, power + F::one()]);
        power.double_in_place();
    }
    numbers.extend((0..40).map(|_| F::rand(random)));
    let negative: Vec<F> = numbers.iter().map(|number| -*number).collect();
    numbers.extend(negative);
    numbers
}

/// Returns random points. Some of them are infinity, equal or opposite.
fn points<C: LaneGroup>(count: usize, random: &mut impl Rng) -> Vec<Affine<C>> {
    let generator = Projective::<C>::from(Affine::generator());
    let point = |index| match index % 6 {
        0 => Projective::zero(),
        1 => generator,
        2 => -generator,
        _ => Projective::rand(random),
    };
    let points: Vec<_> = (0..count).map(point).collect();
    Projective::normalize_batch(&points)
}

fn products_agree<C: LaneGroup>(backend: Backend) {
    let mut random = ChaCha20Rng::seed_from_u64(1);
    let mut numbers = numbers::<C::ScalarField>(&mut random);
    for lambda in [C::LAMBDA, -C::LAMBDA] {
        let few = (0..20_u64).map(C::ScalarField::from);
        numbers.extend(few.flat_map(|few| [few * lambda, few + lambda]));
    }
    let points = points::<C>(numbers.len(), &mut random);
    let pairs = numbers.iter().zip(&points);
    let expected: Vec<_> = pairs.map(|(number, point)| *point * number).collect();
    let expected = Projective::normalize_batch(&expected);
    let factors = numbers.iter().map(|number| Factor::new::<C>(*number));
    let pairs: Vec<_> = factors.zip(points).collect();
    assert!(self::products(backend, &pairs) == expected);
    // Test several blocks of eight with a remainder, whole blocks and one product, less than a
    // block, and no product.
    for count in [77, 33, 3, 0] {
        let products = self::products(backend, &pairs[500..500 + count]);
        assert!(products == expected[500..500 + count], "{count}");
    }
}

fn sums_and_differences_agree<C: LaneGroup>(backend: Backend) {
    let mut random = ChaCha20Rng::seed_from_u64(2);
    let few = points::<C>(8, &mut random);
    let with_each = |left: Affine<C>| few.iter().map(move |right| [left, *right]);
    let mut pairs: Vec<_> = few.iter().copied().flat_map(with_each).collect();
    pairs.truncate(61);
    let expected: Vec<[Affine<C>; 2]> = pairs
        .iter()
        .map(|[left, right]| [(*left + right).into(), (*left - right).into()])
        .collect();
    assert!(sums_and_differences(backend, &pairs) == expected);
    assert!(sums_and_differences::<C>(backend, &[]).is_empty());
}

fn all_agree(backend: Backend) {
    for_each_group!(products_agree, backend);
    for_each_group!(sums_and_differences_agree, backend);
}

#[test]
fn point_arithmetic_matches_arkworks() {
    Backend::available().into_iter().for_each(all_agree);
}

#[test]
fn every_point_is_multiplied_by_its_own_scalar() {
    let mut random = ChaCha20Rng::seed_from_u64(3);
    let points = points::<ark_bn254::g1::Config>(300, &mut random);
    let products = multiply(&points, |index| {
        Factor::new::<ark_bn254::g1::Config>(ark_bn254::Fr::from(index as u64))
    });
    for (index, (point, product)) in points.iter().zip(products).enumerate() {
        assert_eq!(
            product,
            *point * ark_bn254::Fr::from(index as u64),
            "{index}"
        );
    }
}
