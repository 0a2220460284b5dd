//! Helpers for tests of ceremonies, which the tests of the crate `proof` use too.

use ark_bn254::{Fq2, G2Affine};
use ark_ec::CurveGroup;
use ark_std::rand::SeedableRng;
use bn254::curve::Point;
use ptau::ceremony::Quiet;
use ptau::powers::{self, InvalidPowers};
use ptau::{Powers, Ptau};
use rand_chacha::ChaCha20Rng;

/// Returns a random generator with the same output in each run.
pub(crate) fn seeded(seed: u64) -> ChaCha20Rng {
    ChaCha20Rng::seed_from_u64(seed)
}

/// Returns a point that is on the curve of G2, but not in its subgroup.
pub(crate) fn outside_of_subgroup() -> G2Affine {
    (0_u64..)
        .filter_map(|x| G2Affine::get_point_from_x_unchecked(Fq2::from(x), false))
        .find(|point| !point.is_in_correct_subgroup_assuming_on_curve())
        .unwrap()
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
