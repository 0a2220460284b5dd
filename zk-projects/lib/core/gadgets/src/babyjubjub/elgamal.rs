//! Exponential ElGamal encryption: the sum of two ciphertexts encrypts the sum of their messages.
//!
//! ```text
//! public key Y = x G        ciphertext of m: (A, B) = (r G, r Y + m G)        decryption: B - x A = m G
//! ```
//!
//! The decryption gives `m G`, so m must be small enough for [`logarithms`] to find it. Anyone can
//! change a ciphertext, so its sender must also prove that they know r. The scheme is from Cramer,
//! Gennaro and Schoenmakers, *A Secure and Optimally Efficient Multi-Authority Election Scheme*,
//! 1997, section 3.

use ark_bn254::Fr;
use ark_ec::twisted_edwards::TECurveConfig;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{AdditiveGroup, Field, PrimeField};

use super::{
    BabyJubjub, G, Multiples, Point, PointVariable, ProjectivePoint, Scalar, multiply_base,
};
use crate::prelude::*;

/// Number of bits of the largest message that [`logarithms`] finds.
pub const MESSAGE_BITS: usize = 48;

/// Number of points that are converted to affine coordinates with one inversion.
const BATCH: usize = 1 << 14;
/// Number of low bits of an entry of the table that hold its multiple.
const INDEX_BITS: u32 = 25;
/// Average number of entries in a bucket of the table.
const BUCKET_ENTRIES: usize = 8;

/// Returns the ciphertext (A, B) of `message`. `randomness` must be secret, and must not be used
/// twice.
pub fn encrypt(key: Point, message: u64, randomness: Scalar) -> [Point; 2] {
    [G * randomness, key * randomness + G * Scalar::from(message)].map(Point::from)
}

/// Computes [`encrypt`] in a circuit. Takes the bits of message and randomness, lowest first.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn encrypt_variables(
    key: &Multiples,
    message: &[Boolean<Fr>],
    randomness: &[Boolean<Fr>],
) -> Result<[PointVariable; 2], SynthesisError> {
    let mask = key.multiply(randomness)?;
    let masked = mask.add(&multiply_base(message)?)?;
    Ok([multiply_base(randomness)?, masked])
}

/// For each point, finds the m with `point = m G` and `m <= largest`. Returns `None` if a point has
/// no such m.
///
/// This is Shanks' baby-step giant-step method. For two points and a `largest` of 2^48, it needs
/// 2^25 additions and 140 MiB.
///
/// # Panics
///
/// If `largest` has more than [`MESSAGE_BITS`] bits.
#[must_use]
pub fn logarithms<const N: usize>(points: [Point; N], largest: u64) -> Option<[u64; N]> {
    search(&points, largest)?.try_into().ok()
}

/// Does the work of [`logarithms`]. It is not generic, so that only this crate compiles it.
fn search(points: &[Point], largest: u64) -> Option<Vec<u64>> {
    assert!(largest >> MESSAGE_BITS == 0, "the range is too large");

    // j G and -j G have the same y, so the table covers 2 * half + 1 numbers.
    let half = largest.isqrt();
    let table = BabySteps::new(half + 1);
    let stride = 2 * half + 1;
    let step_count = (largest + half) / stride + 1;
    let giant_step = (-G * Scalar::from(stride)).into_affine();

    // If `point - centre G` is j G or -j G, then m is `centre + j` or `centre - j`. Different
    // points can have the same fingerprint, so each candidate is checked.
    let logarithm = |point: &Point| {
        let steps = walk(point.into_group(), giant_step, step_count);
        let mut candidates = steps.flat_map(|(step, y)| {
            let centre = step * stride;
            table
                .find(y)
                .flat_map(move |j| [centre + j, centre.wrapping_sub(j)])
        });
        candidates.find(|m| *m <= largest && G * Scalar::from(*m) == *point)
    };
    points.iter().map(logarithm).collect()
}

/// A hash table of the first multiples of [`G`]. A binary search would wait for the memory many
/// times.
struct BabySteps {
    /// The [`fingerprint`] of `j G`, plus j. Sorted, and so grouped by bucket.
    entries: Vec<u64>,
    /// The index of the first entry of each bucket, followed by the number of entries.
    starts: Vec<u32>,
}

impl BabySteps {
    fn new(count: u64) -> Self {
        let points = walk(ProjectivePoint::ZERO, G, count);
        let mut entries: Vec<u64> = points.map(|(j, y)| fingerprint(y) | j).collect();
        entries.sort_unstable();

        let mut table = Self {
            starts: vec![0; entries.len() / BUCKET_ENTRIES + 2],
            entries,
        };
        for entry in &table.entries {
            let bucket = table.bucket(*entry);
            table.starts[bucket + 1] += 1;
        }
        for bucket in 1..table.starts.len() {
            table.starts[bucket] += table.starts[bucket - 1];
        }
        table
    }

    /// Scales the highest 32 bits of a fingerprint to the number of buckets.
    fn bucket(&self, fingerprint: u64) -> usize {
        (((fingerprint >> 32) * (self.starts.len() as u64 - 1)) >> 32) as usize
    }

    /// Returns each j for which `j G` may have the coordinate `y`.
    fn find(&self, y: Fr) -> impl Iterator<Item = u64> {
        let wanted = fingerprint(y);
        let bucket = self.bucket(wanted);
        let entries = &self.entries[self.starts[bucket] as usize..self.starts[bucket + 1] as usize];
        // If the fingerprints are equal, XOR clears the high bits and leaves j.
        let differences = entries.iter().map(move |entry| entry ^ wanted);
        differences.filter(|j| j >> INDEX_BITS == 0)
    }
}

/// Returns i and the coordinate y of `start + i * step`, for each i below `count`.
///
/// Each point is the sum of its batch's first point and a multiple of `step`. Computing only its y
/// takes half the multiplications: `y = (y1 y2 - a x1 x2) / (1 - d x1 y1 x2 y2)`.
fn walk(mut start: ProjectivePoint, step: Point, count: u64) -> impl Iterator<Item = (u64, Fr)> {
    let multiples =
        std::iter::successors(Some(ProjectivePoint::ZERO), move |sum| Some(*sum + step));
    let multiples = Vec::from_iter(multiples.take(count.min(BATCH as u64) as usize));
    let multiples = ProjectivePoint::normalize_batch(&multiples).into_iter();
    let offsets = Vec::from_iter(
        multiples.map(|Point { x, y }| (BabyJubjub::COEFF_A * x, y, BabyJubjub::COEFF_D * x * y)),
    );

    let batch_step = step * Scalar::from(BATCH as u64);
    let batches = std::iter::repeat_with(move || {
        let first = start.into_affine();
        start += batch_step;
        let product = first.x * first.y;
        let fraction =
            |(ax, y, dxy): &(Fr, Fr, Fr)| (first.y * y - first.x * ax, Fr::ONE - product * dxy);
        let (dividends, mut divisors): (Vec<Fr>, Vec<Fr>) = offsets.iter().map(fraction).unzip();
        ark_ff::batch_inversion(&mut divisors);
        dividends
            .into_iter()
            .zip(divisors)
            .map(|(dividend, inverse)| dividend * inverse)
    });
    (0..count).zip(batches.flatten())
}

/// Returns 39 bits of a coordinate, in the high bits of the result.
fn fingerprint(y: Fr) -> u64 {
    y.into_bigint().0[0] << INDEX_BITS
}
