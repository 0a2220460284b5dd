//! Helpers for tests of ceremonies, which the tests of the crate `proof` use too.

#![allow(dead_code, reason = "each test uses its own part")]

use ark_ec::short_weierstrass::Affine;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{PrimeField, Zero};
use ark_std::rand::SeedableRng;
use curves::encoding::Point;
use curves::{Curve, CurveName, Group};
use num_bigint::BigUint;
use ptau::ceremony::Quiet;
use ptau::powers::{self, InvalidPowers};
use rand_chacha::ChaCha20Rng;

use super::E;

pub(crate) type Fr = curves::Fr<E>;
pub(crate) type G1Affine = curves::G1Affine<E>;
pub(crate) type G2Affine = curves::G2Affine<E>;
pub(crate) type Powers = ptau::Powers<E>;
pub(crate) type Ptau<'a> = ptau::Ptau<'a, E>;

/// The folder with the curve's golden files, within a crate.
pub(crate) const GOLDEN: &str = match E::NAME {
    CurveName::Bn254 => "tests/golden",
    CurveName::Bls12_381 => "tests/golden/bls12-381",
};

/// Returns a random generator with the same output in each run.
pub(crate) fn seeded(seed: u64) -> ChaCha20Rng {
    ChaCha20Rng::seed_from_u64(seed)
}

/// Returns a point of the curve whose order is the smallest above 1, unless the cofactor is 1. A
/// pairing does not notice if it is added to a point of G1.
pub(crate) fn of_small_order<P: Group>() -> Option<Affine<P>> {
    let factor = P::SMALLEST_FACTOR?;
    let words = P::COFACTOR.iter().rev();
    let mut rest = words.fold(BigUint::ZERO, |sum, word| (sum << 64) + word);
    while (&rest % factor).is_zero() {
        rest /= factor;
    }
    rest *= BigUint::from(P::ScalarField::MODULUS);

    let points = (1_u64..).filter_map(|x| Affine::get_point_from_x_unchecked(x.into(), false));
    let mut small = points.map(|point| point.mul_bigint(rest.to_u64_digits()).into_affine());
    small.find(|point| !point.is_zero())
}

/// Returns a point that is on the curve of G2, but not in its subgroup.
pub(crate) fn outside_of_subgroup() -> G2Affine {
    of_small_order().unwrap()
}

/// Returns whether G1 has points outside its subgroup.
pub(crate) fn g1_has_cofactor() -> bool {
    <E as Curve>::Group1::SMALLEST_FACTOR.is_some()
}

/// Adds a point of small order.
pub(crate) fn leave_subgroup<P: Group>(point: &mut Affine<P>) {
    *point = (*point + of_small_order::<P>().unwrap()).into_affine();
}

pub(crate) fn double<P: Point>(point: &mut P)
where
    P::Group: CurveGroup<Affine = P>,
{
    *point = (*point + *point).into_affine();
}

/// Returns the content of a `.ptau` file with these powers.
pub(crate) fn file_of(powers: &Powers) -> Vec<u8> {
    let mut out = Vec::new();
    ptau::write(powers, &mut out).unwrap();
    out
}

/// Returns the content of a `.ptau` file after Lagrange points were added to it.
pub(crate) fn prepared(file: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    powers::prepare(&Ptau::parse(file).unwrap(), &mut out, &Quiet).unwrap();
    out
}

pub(crate) fn verify_file(file: &[u8]) -> Result<(), InvalidPowers> {
    powers::verify(&Ptau::parse(file)?, &mut seeded(1), &Quiet)
}
