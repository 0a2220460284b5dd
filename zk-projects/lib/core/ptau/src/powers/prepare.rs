//! Computes Lagrange points: the Lagrange polynomials at tau of every domain up to the largest,
//! from the powers of tau.
//!
//! # What it is
//!
//! With w a root of unity of order n, `L_i(tau) = 1/n * sum of w^(-i j) tau^j`: an inverse
//! transform over points, of which the first n powers are the input. It is the radix-2 transform
//! that decimates in time ([Cooley-Tukey]):
//!
//! ```text
//! (a, b) -> (a + w^-j b, a - w^-j b)       n/2 * log2 n times; the multiplication is of a point with a number
//! ```
//!
//! # How it is fast
//!
//! A file of size 2^14 takes about 800,000 multiplications in G1 and 200,000 in G2, which are
//! almost all of the work. Three things make them faster: [`curves::multiply`] splits each number
//! into halves, multiplications by one are left out, and the division by n is done once
//! for the largest domain. For a smaller domain, the divided points are doubled.
//!
//! [Cooley-Tukey]: https://doi.org/10.1090/S0025-5718-1965-0178586-1

use std::io::{self, Write};

use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ec::{AdditiveGroup, AffineRepr, CurveGroup};
use ark_ff::Field;
use rayon::prelude::*;

use crate::binary::FormatError;
use crate::ceremony::Progress;
use crate::elements::write_points;
use crate::{List, Ptau};
use curves::fft::root_of_unity;
use curves::multiply::Factor;
use curves::{Curve, Group};

/// An error from [`prepare`].
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The file's points cannot be read.
    #[error("the powers of tau are damaged: {0}")]
    File(#[from] FormatError),
    /// The result cannot be written.
    #[error(transparent)]
    Write(#[from] io::Error),
}

/// Writes the powers of `ptau` and their Lagrange points, which phase 2 needs. Lagrange points that
/// `ptau` already contains are computed again.
///
/// Needs memory for about four times the number of points in the largest domain. If `out` is a
/// file, wrap it in a `BufWriter`.
///
/// # Errors
///
/// [`PrepareError`].
#[inline(never)]
pub fn prepare<E: Curve>(
    ptau: &Ptau<'_, E>,
    out: &mut dyn Write,
    progress: &dyn Progress,
) -> Result<(), PrepareError> {
    ptau.write_prepared(out, |list, out| match list {
        List::TauG2 => write_list::<E, E::Group2>(ptau, list, out, progress),
        _ => write_list::<E, E::Group1>(ptau, list, out, progress),
    })
}

fn write_list<E: Curve, C: Group>(
    ptau: &Ptau<'_, E>,
    list: List,
    out: &mut impl Write,
    progress: &dyn Progress,
) -> Result<(), PrepareError> {
    let step = match list {
        List::TauG1 => "preparing tau in G1",
        List::TauG2 => "preparing tau in G2",
        List::AlphaTauG1 => "preparing alpha in G1",
        List::BetaTauG1 => "preparing beta in G1",
    };
    let powers: Vec<Affine<C>> = ptau.points(list, 0, list.powers(ptau.power()))?;
    let largest = list.largest_domain(ptau.power());
    let transform = Transform::<C>::new(largest, &powers);

    let mut done = 0;
    progress.report(step, done, list.lagrange(ptau.power()) as u64);
    for domain_log2 in 0..=largest {
        write_points(&transform.lagrange(domain_log2), out)?;
        done += 1 << domain_log2;
        progress.report(step, done, list.lagrange(ptau.power()) as u64);
    }
    Ok(())
}

/// The data from which the Lagrange points of one list are computed, for domains of all sizes.
struct Transform<C: Group> {
    largest_log2: u32,
    /// The powers, each divided by the size of the largest domain. In G1, this domain needs one
    /// more power of tau than the file has, so the list is padded with the identity.
    divided: Vec<Affine<C>>,
    /// `w^-j` for j below half the size of the largest domain, where w is this domain's root of
    /// unity.
    factors: Vec<Factor>,
}

impl<C: Group> Transform<C> {
    fn new(largest_log2: u32, powers: &[Affine<C>]) -> Self {
        let size = 1_u64 << largest_log2;
        let inverse = |number: C::ScalarField| {
            number
                .inverse()
                .expect("neither a root of unity nor 2^k is zero")
        };

        let root = root_of_unity(size as usize);
        let inverse_root = inverse(root);
        let factors = (0..size / 2).into_par_iter();

        let inverse_size = Factor::new::<C>(inverse(size.into()));
        let pairs: Vec<_> = powers.iter().map(|power| (inverse_size, *power)).collect();
        Self {
            largest_log2,
            divided: C::products(&pairs),
            factors: factors
                .map(|index| Factor::new::<C>(inverse_root.pow([index])))
                .collect(),
        }
    }

    /// Returns the Lagrange points of the domain of size 2^`log2`.
    fn lagrange(&self, log2: u32) -> Vec<Affine<C>> {
        // The powers were divided by the largest size. Each doubling halves that divisor.
        let divided = (0..1 << log2).into_par_iter().map(|index| {
            let power = self.divided.get(index).copied().unwrap_or_default();
            let mut point = power.into_group();
            for _ in log2..self.largest_log2 {
                point.double_in_place();
            }
            point
        });

        let divided: Vec<Projective<C>> = divided.collect();
        let points = Projective::normalize_batch(&divided);
        (0..log2).fold(points, |points, level| self.level(&points, level))
    }

    /// Combines pairs of transforms of length 2^`level` into transforms of twice the length.
    fn level(&self, points: &[Affine<C>], level: u32) -> Vec<Affine<C>> {
        // Each transform in the first half is paired with the one at the same index in the second
        // half. Their result is written as one block, so no bit reversal is needed (Stockham's
        // order).
        let length = 1 << level;
        let stride = self.factors.len() >> level;
        let (low, high) = points.split_at(points.len() / 2);
        let factors = (0..high.len()).map(|index| self.factors[index % length * stride]);
        let high = C::products(&factors.zip(high.iter().copied()).collect::<Vec<_>>());
        let pairs: Vec<_> = low.iter().copied().zip(high).map(Into::into).collect();

        let mut next = Vec::with_capacity(points.len());
        for both in C::sums_and_differences(&pairs).chunks(length) {
            next.extend(both.iter().map(|[sum, _]| *sum));
            next.extend(both.iter().map(|[_, difference]| *difference));
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use ark_bn254::{Fr, G1Projective, g1};
    use ark_ec::PrimeGroup;
    use ark_ec::scalar_mul::ScalarMul;
    use ark_ff::UniformRand;
    use ark_poly::{EvaluationDomain, Radix2EvaluationDomain};
    use ark_std::rand::SeedableRng;
    use rand_chacha::ChaCha20Rng;

    use super::*;

    #[test]
    fn lagrange_points_equal_the_lagrange_polynomials_at_tau() {
        let tau = Fr::rand(&mut ChaCha20Rng::seed_from_u64(1));
        let powers: Vec<Fr> = (0..15).map(|index| tau.pow([index])).collect();
        let powers = G1Projective::generator().batch_mul(&powers);
        let transform = Transform::<g1::Config>::new(4, &powers);
        // Leave out the last power of the largest domain, because files do not contain it.
        for log2 in 0..4 {
            let domain = Radix2EvaluationDomain::<Fr>::new(1 << log2).unwrap();
            let known = domain.evaluate_all_lagrange_coefficients(tau);
            let known = G1Projective::generator().batch_mul(&known);
            assert_eq!(transform.lagrange(log2), known, "2^{log2}");
        }
    }
}
