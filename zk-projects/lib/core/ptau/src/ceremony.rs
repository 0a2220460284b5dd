//! Code that the ceremonies of both phases share: errors, progress, names, secrets, beacons,
//! published hashes.

use blake2::{Blake2b512, Digest};
use rand_chacha::rand_core::CryptoRngCore;
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::source::Source;
use crate::{MAX_POWER, MIN_POWER, random};
use curves::encoding::Point;
use curves::{Curve, Fr, G1Affine, ScalarField};

/// Minimum number of hash iterations of a beacon, as a base-2 logarithm.
pub const MIN_BEACON_LOG2: u32 = 10;
/// Maximum number of hash iterations of a beacon, as a base-2 logarithm. They take about a day, for
/// the contributor and for each verifier.
pub const MAX_BEACON_LOG2: u32 = 40;
/// Longest name of a contributor in characters (UTF-16 units, as snarkjs counts).
pub const MAX_NAME: usize = 64;
/// Longest value of a beacon. A file stores the length in one byte.
const MAX_BEACON_BYTES: usize = 255;
/// Number of a beacon's hashes between two reports of progress.
const HASHES_PER_REPORT: u64 = 1 << 20;

/// Reasons why a step of a ceremony fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CeremonyError {
    /// The size of the powers of tau is not supported.
    #[error(
        "the powers of tau have size 2^{power}, but only 2^{min} to 2^{max} are supported",
        min = MIN_POWER,
        max = MAX_POWER
    )]
    Power {
        /// log2 of the unsupported size.
        power: u32,
    },
    /// The file was truncated to a smaller size, and cannot take contributions.
    #[error(
        "this powers-of-tau file was truncated to a smaller size and cannot take contributions; contribute to the full file"
    )]
    Truncated,
    /// A point is not in the subgroup. Its product with the secret would reveal a part of that.
    #[error(
        "the file has a point outside the subgroup of prime order, so it is damaged or malicious; get it from a source that you trust"
    )]
    Subgroup,
    /// The contributor's name is too long for the file.
    #[error("a contribution's name must have at most 64 characters")]
    Name,
    /// The beacon's value is empty or too long for the file.
    #[error("a beacon's value must have 1 to 255 bytes")]
    BeaconValue,
    /// The beacon's number of hashes is out of range.
    #[error(
        "a beacon's value must be hashed 2^{min} to 2^{max} times, not 2^{iterations_log2} times",
        min = MIN_BEACON_LOG2,
        max = MAX_BEACON_LOG2
    )]
    BeaconIterations {
        /// The requested number of iterations, as a base-2 logarithm.
        iterations_log2: u32,
    },
}

/// Receives the progress of long computations.
pub trait Progress: Sync {
    /// Reports that `done` of `total` units of `step` are complete. Each step has its own unit.
    fn report(&self, step: &'static str, done: u64, total: u64);
}

impl<F: Fn(&'static str, u64, u64) + Sync> Progress for F {
    fn report(&self, step: &'static str, done: u64, total: u64) {
        self(step, done, total);
    }
}

/// A [`Progress`] that reports nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct Quiet;

impl Progress for Quiet {
    fn report(&self, _: &'static str, _: u64, _: u64) {}
}

/// Formats a hash as ceremonies publish it, and as snarkjs prints it: four lines of four groups of
/// eight hexadecimal digits.
#[must_use]
pub fn format_hash(hash: &[u8; 64]) -> String {
    let line = |bytes: &[u8]| Vec::from_iter(bytes.chunks(4).map(hex::encode)).join(" ");
    hash.chunks(16).map(line).collect::<Vec<_>>().join("\n")
}

/// Returns the description of a beacon for a contribution's record.
///
/// # Errors
///
/// [`CeremonyError::Name`].
pub fn beacon_source(
    name: Option<&str>,
    value: &[u8],
    iterations_log2: u32,
) -> Result<Source, CeremonyError> {
    Ok(Source::Beacon {
        name: checked_name(name)?,
        iterations_log2,
        value: value.to_vec(),
    })
}

/// The secrets that a beacon determines, and a point for the public key of each.
pub type BeaconSecrets<E, const N: usize> = ([Zeroizing<Fr<E>>; N], [G1Affine<E>; N]);

/// Derives `N` secrets and `N` random points from a beacon's value. A contribution to a key needs
/// one secret and one point, a contribution to powers of tau needs three of each.
///
/// # Errors
///
/// [`CeremonyError::BeaconValue`], [`CeremonyError::BeaconIterations`].
pub fn beacon_secrets<E: Curve, const N: usize>(
    value: &[u8],
    iterations_log2: u32,
    progress: &dyn Progress,
) -> Result<BeaconSecrets<E, N>, CeremonyError> {
    if value.is_empty() || value.len() > MAX_BEACON_BYTES {
        return Err(CeremonyError::BeaconValue);
    }
    if !(MIN_BEACON_LOG2..=MAX_BEACON_LOG2).contains(&iterations_log2) {
        return Err(CeremonyError::BeaconIterations { iterations_log2 });
    }

    let total = 1_u64 << iterations_log2;
    let mut hash: [u8; 32] = Sha256::digest(value).into();
    for done in 1..total {
        if done % HASHES_PER_REPORT == 0 {
            progress.report("hashing the beacon", done, total);
        }
        hash = Sha256::digest(hash).into();
    }

    let mut random = random::from_hash(&hash);
    let secrets = [(); N].map(|()| Zeroizing::new(random::number(&mut random)));
    let points = [(); N].map(|()| random::point::<E::Group1>(&mut random));
    Ok((secrets, points))
}

/// Checks that a name is not too long. Returns `None` for an empty name.
///
/// # Errors
///
/// [`CeremonyError::Name`].
pub fn checked_name(name: Option<&str>) -> Result<Option<String>, CeremonyError> {
    let name = name.filter(|name| !name.is_empty());
    if name.is_some_and(|name| name.encode_utf16().count() > MAX_NAME) {
        return Err(CeremonyError::Name);
    }
    Ok(name.map(str::to_owned))
}

/// Draws a secret that is not zero.
pub fn secret<F: ScalarField>(random: &mut dyn CryptoRngCore) -> Zeroizing<F> {
    loop {
        let secret = Zeroizing::new(F::rand(random));
        if !secret.is_zero() {
            return secret;
        }
    }
}

/// Checks points before a secret multiplies them.
///
/// # Errors
///
/// [`CeremonyError::Subgroup`].
pub fn check_subgroup<P: Point>(points: &[P]) -> Result<(), CeremonyError> {
    P::find_non_subgroup_point(points).map_or(Ok(()), |_| Err(CeremonyError::Subgroup))
}

/// Adds points in the uncompressed form to `hash`.
#[inline(never)]
pub fn absorb<P: Point>(hash: &mut Blake2b512, points: &[P]) {
    let mut bytes = Vec::with_capacity(P::BYTES);
    for point in points {
        bytes.clear();
        point.write_uncompressed(&mut bytes);
        hash.update(&bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contribution_hash_is_formatted_as_in_snarkjs() {
        let hash = std::array::from_fn(|index| index as u8);
        let lines = [
            "00010203 04050607 08090a0b 0c0d0e0f",
            "10111213 14151617 18191a1b 1c1d1e1f",
            "20212223 24252627 28292a2b 2c2d2e2f",
            "30313233 34353637 38393a3b 3c3d3e3f",
        ];
        assert_eq!(format_hash(&hash), lines.join("\n"));
    }
}
