//! Contributions to a key's delta.
//!
//! # What it is
//!
//! A contributor draws a random x. The contributor multiplies delta by x, and divides the lists L
//! and H of the key by x, because their points contain the factor 1/delta ([BGM17], section 6). The
//! record proves this without revealing x:
//!
//! ```text
//! transcript = Blake2b(circuit hash, every earlier record, s, s x)      s: a random point of G1
//! record     = delta afterwards, s, s x, p x, transcript                p: the point of G2 that the transcript hashes to
//! ```
//!
//! s x and p x with the same x prove that the contributor knew x. p depends on all earlier records,
//! so the proof cannot be copied from another ceremony. The ratio of delta afterwards to delta
//! before is x too. [`verify`](super::verify) checks all of it.
//!
//! # What it guarantees
//!
//! x is wiped when the function returns. The key is secure if at least one contributor deleted its
//! secret.
//!
//! # Limits
//!
//! A *beacon* adds no secret: its x is a hash of a public value that was unpredictable before. The
//! hash is repeated 2^n times, so that computing many x in advance takes too long. The beacon comes
//! last, so that the last contributor cannot choose among many results.
//!
//! [BGM17]: https://eprint.iacr.org/2017/1050

use ark_ec::CurveGroup;
use ark_ff::Field;
use blake2::{Blake2b512, Digest};
use curves::{Curve, Fr, G1Affine};
use rand_chacha::rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use crate::key::{Contribution, ProvingKey};
use curves::encoding::Point;
use curves::multiply::{Factor, multiply};
use ptau::ceremony::{
    CeremonyError, Progress, absorb, beacon_secrets, beacon_source, check_subgroup, checked_name,
    secret,
};
use ptau::random;
use ptau::source::Source;

/// Adds a random contribution to a key. Returns the [contribution's hash](contribution_hash), to be
/// published.
///
/// An empty name is the same as no name.
///
/// # Errors
///
/// [`CeremonyError::Name`], [`CeremonyError::Subgroup`].
#[inline(never)]
pub fn contribute<E: Curve>(
    key: &mut ProvingKey<E>,
    name: Option<&str>,
    random: &mut dyn CryptoRngCore,
) -> Result<[u8; 64], CeremonyError> {
    let name = checked_name(name)?;
    let secret = secret(random);
    let g1_s = random::point(random);
    apply(key, &secret, g1_s, Source::Person { name })
}

/// Adds a beacon: a public random value, hashed 2^`iterations_log2` times. Returns the
/// contribution's hash.
///
/// # Errors
///
/// [`CeremonyError::Name`], [`CeremonyError::BeaconValue`], [`CeremonyError::BeaconIterations`],
/// [`CeremonyError::Subgroup`].
#[inline(never)]
pub fn beacon<E: Curve>(
    key: &mut ProvingKey<E>,
    name: Option<&str>,
    value: &[u8],
    iterations_log2: u32,
    progress: &dyn Progress,
) -> Result<[u8; 64], CeremonyError> {
    let source = beacon_source(name, value, iterations_log2)?;
    let ([secret], [g1_s]) = beacon_secrets::<E, 1>(value, iterations_log2, progress)?;
    apply(key, &secret, g1_s, source)
}

/// Returns the hash that a contributor publishes. With it anyone can find the contribution in the
/// final key.
#[must_use]
pub fn contribution_hash<E: Curve>(contribution: &Contribution<E>) -> [u8; 64] {
    let mut hash = Blake2b512::new();
    absorb_contribution(&mut hash, contribution);
    hash.finalize().into()
}

fn apply<E: Curve>(
    key: &mut ProvingKey<E>,
    secret: &Fr<E>,
    g1_s: G1Affine<E>,
    source: Source,
) -> Result<[u8; 64], CeremonyError> {
    for points in [&key.l_g1[..], &key.h_g1, &[key.delta_g1]] {
        check_subgroup(points)?;
    }
    check_subgroup(&[key.verifying.delta_g2])?;

    let inverse = Zeroizing::new(secret.inverse().expect("the secret is not zero"));
    let inverse = Zeroizing::new(Factor::new::<E::Group1>(*inverse));
    key.l_g1 = multiply(&key.l_g1, |_| *inverse);
    key.h_g1 = multiply(&key.h_g1, |_| *inverse);
    Ok(record(key, secret, g1_s, source))
}

/// Multiplies delta by `secret` and records the contribution. The caller divides the points L and H
/// by `secret`.
pub(super) fn record<E: Curve>(
    key: &mut ProvingKey<E>,
    secret: &Fr<E>,
    g1_s: G1Affine<E>,
    source: Source,
) -> [u8; 64] {
    // The proof of knowledge of BGM17: (s, s x) in G1 and (p, p x) in G2. p is hashed to the curve,
    // so its discrete logarithm is unknown, and computing p x takes x itself. The hash covers the
    // transcript, so the proof cannot be replayed for another circuit or after other contributions.
    let g1_sx = (g1_s * secret).into_affine();
    let mut transcript = Transcript::new(&key.ceremony.circuit_hash);
    for contribution in &key.ceremony.contributions {
        transcript.absorb(contribution);
    }
    let transcript = transcript.for_next(g1_s, g1_sx);
    let g2_sp = random::hash_to_g2::<E>(&transcript);

    // delta becomes the product of all contributors' secrets, so it stays unknown if just one of
    // them is deleted. Dividing L and H by the same secret leaves e(C, delta) unchanged.
    key.delta_g1 = (key.delta_g1 * secret).into_affine();
    key.verifying.delta_g2 = (key.verifying.delta_g2 * secret).into_affine();
    let contribution = Contribution {
        delta_after: key.delta_g1,
        g1_s,
        g1_sx,
        g2_spx: (g2_sp * secret).into_affine(),
        transcript,
        source,
    };
    let hash = contribution_hash(&contribution);
    key.ceremony.contributions.push(contribution);
    hash
}

/// The hash of the circuit and all contributions so far.
#[derive(Clone)]
pub(crate) struct Transcript(Blake2b512);

impl Transcript {
    /// Creates the transcript before the first contribution.
    pub(crate) fn new(circuit_hash: &[u8; 64]) -> Self {
        Self(Blake2b512::new_with_prefix(circuit_hash))
    }

    /// Adds a contribution to the hash.
    pub(crate) fn absorb<E: Curve>(&mut self, contribution: &Contribution<E>) {
        absorb_contribution(&mut self.0, contribution);
    }

    /// Returns the transcript hash for the next contribution, whose proof of knowledge has the
    /// points `g1_s` and `g1_sx`.
    pub(crate) fn for_next<P: Point>(&self, g1_s: P, g1_sx: P) -> [u8; 64] {
        let mut hash = self.0.clone();
        absorb(&mut hash, &[g1_s, g1_sx]);
        hash.finalize().into()
    }
}

fn absorb_contribution<E: Curve>(hash: &mut Blake2b512, contribution: &Contribution<E>) {
    let g1: [G1Affine<E>; 3] = [
        contribution.delta_after,
        contribution.g1_s,
        contribution.g1_sx,
    ];
    absorb(hash, &g1);
    absorb(hash, &[contribution.g2_spx]);
    hash.update(contribution.transcript);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ark_bn254::{G1Affine, G2Affine};
    use ark_ec::AffineRepr;
    use ark_std::rand::SeedableRng;
    use rand_chacha::ChaCha20Rng;

    use super::*;

    /// An incomplete hash would allow forged or copied contributions (bug class Z13 in
    /// `docs/internals/bug-classes.md`).
    #[test]
    fn contribution_hash_depends_on_the_whole_transcript() {
        let [one, two] = [1, 2].map(|seed| random::point(&mut ChaCha20Rng::seed_from_u64(seed)));
        let record = Contribution {
            delta_after: one,
            g1_s: one,
            g1_sx: one,
            g2_spx: G2Affine::generator(),
            transcript: [0; 64],
            source: Source::Person { name: None },
        };
        let after = |circuit_hash: u8, records: &[Contribution]| {
            let mut transcript = Transcript::new(&[circuit_hash; 64]);
            for record in records {
                transcript.absorb(record);
            }
            transcript.for_next(one, one)
        };
        let mut transcripts = vec![
            after(0, &[]),
            after(1, &[]),
            after(0, std::slice::from_ref(&record)),
            after(0, &[record.clone(), record.clone()]),
            Transcript::new(&[0; 64]).for_next(two, one),
            Transcript::new(&[0; 64]).for_next(one, two),
        ];
        let changes: [fn(&mut Contribution, G1Affine); 5] = [
            |record, two| record.delta_after = two,
            |record, two| record.g1_s = two,
            |record, two| record.g1_sx = two,
            |record, _| record.g2_spx = G2Affine::identity(),
            |record, _| record.transcript[63] = 1,
        ];
        for change in changes {
            let mut other = record.clone();
            change(&mut other, two);
            transcripts.push(after(0, std::slice::from_ref(&other)));
            transcripts.push(after(0, &[other, record.clone()]));
        }
        let count = transcripts.len();
        assert_eq!(
            transcripts.into_iter().collect::<BTreeSet<_>>().len(),
            count
        );
    }
}
