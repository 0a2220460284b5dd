//! Verifies a key: it must belong to the circuit, and result from its recorded contributions.
//!
//! # What it is
//!
//! The initial key is computed again from the circuit and the powers of tau. All parts that
//! contributions do not change must be equal to it. The other parts are checked as follows:
//!
//! ```text
//! each contribution   transcript = hash of all before; s, s x and p, p x have one ratio; delta before and after have it too
//! a beacon            s and x are those of its value
//! the key             delta in G1 is that of the last contribution, delta in G2 is the same number
//!                     L and H are those of the start, divided by delta
//! ```
//!
//! # What it guarantees
//!
//! With *verified* powers of tau ([`ptau::powers::verify`]), and if at least one contributor
//! deleted its secret, false statements cannot be proved with the key.
//!
//! # Limits
//!
//! Names are not verified. Contributors recognise their own contributions by the published
//! [hash](super::contribute::contribution_hash). Names, and whether a contribution is called a
//! beacon, are not part of any transcript.

use ark_ec::{AffineRepr, CurveGroup};
use curves::{Curve, Fr, G1Affine, G2Affine, ScalarField};
use rand_chacha::rand_core::CryptoRngCore;

use super::contribute::Transcript;
use super::{SetupError, circuit};
use crate::key::{Contribution, KeyError, ProvingKey};
use crate::r1cs::R1cs;
use curves::encoding::Point;
use curves::fft::evaluate;
use curves::msm::msm;
use ptau::ceremony::{CeremonyError, Progress, beacon_secrets};
use ptau::powers::{InvalidPowers, check_secrets};
use ptau::ratio::{same_ratio, weights};
use ptau::source::Source;
use ptau::{Ptau, random};

/// Reasons why a key fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    /// The initial key cannot be computed.
    #[error(transparent)]
    Start(#[from] SetupError),
    /// The key has no contribution: anyone can forge proofs.
    #[error("the key has no contribution: delta is public, and anyone can forge proofs")]
    NoContribution,
    /// All contributions are beacons, whose secrets are public.
    #[error(
        "the key contains only beacons: delta is public, and anyone can forge proofs; add a contribution"
    )]
    OnlyBeacons,
    /// Anyone can compute the secrets of the powers of tau.
    #[error(transparent)]
    Powers(#[from] InvalidPowers),
    /// The key is for another circuit or for other powers of tau, or it was changed. Contains the
    /// name of the first part that differs.
    #[error("{0} does not match the circuit and the powers of tau")]
    Differs(&'static str),
    /// A point of a long list is not in the subgroup.
    #[error(transparent)]
    Point(KeyError),
    /// A contribution is invalid.
    #[error("contribution {number}: {problem}")]
    Contribution {
        /// Number of the contribution, from 1.
        number: usize,
        /// Why the contribution is invalid.
        problem: Problem,
    },
    /// The key's delta in G1 differs from the delta in the record of the last contribution.
    #[error("delta in G1 does not match the last contribution")]
    DeltaG1,
    /// The key's delta in G2 is not the same multiple of the generator as delta in G1, or is not in
    /// the subgroup.
    #[error("delta in G2 does not match delta in G1")]
    DeltaG2,
    /// A part of the key was not divided by delta. Contains the part's name.
    #[error("{0} does not match the circuit and the delta of the key")]
    NotOverDelta(&'static str),
}

/// Reasons why a contribution to a key is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// An earlier contribution or this contribution's random point was changed afterwards.
    #[error("the contribution's transcript does not match the earlier contributions")]
    Transcript,
    /// A point is on the curve, but not in the subgroup of prime order.
    #[error("a point of the contribution is not in the subgroup of prime order")]
    Subgroup,
    /// The contributor did not prove knowledge of the secret.
    #[error("the contributor's proof of knowledge of the secret is invalid")]
    Proof,
    /// The new delta is not the previous delta times the contributor's secret.
    #[error(
        "delta is not the value from the previous contribution multiplied by the contributor's secret"
    )]
    Delta,
    /// The secret is not the one that follows from the beacon's value.
    #[error("the contribution does not match the beacon's value")]
    Beacon,
    /// The beacon's parameters are out of range.
    #[error(transparent)]
    BeaconParameters(#[from] CeremonyError),
}

/// Checks a key against its circuit and powers of tau.
///
/// Checks sums of many points, with random factors from `random`. If an attacker can predict the
/// factors, invalid points can be accepted.
///
/// # Errors
///
/// The first error that is found.
#[inline(never)]
pub fn verify<E: Curve>(
    key: &ProvingKey<E>,
    r1cs: &R1cs<E>,
    ptau: &Ptau<'_, E>,
    random: &mut dyn CryptoRngCore,
    progress: &dyn Progress,
) -> Result<(), InvalidKey> {
    if key.ceremony.contributions.is_empty() {
        return Err(InvalidKey::NoContribution);
    }
    let domain_log2 = circuit::check_powers(r1cs, ptau)?;
    check_secrets(ptau, domain_log2)?;

    // Check the contributions first, because that is fast.
    let delta_g1 = verify_contributions(key, progress)?;
    if key.delta_g1 != delta_g1 {
        return Err(InvalidKey::DeltaG1);
    }

    // The records cover only delta in G1, but proofs are verified against delta in G2. Without this
    // check, the last contributor could put a value that they know there, and forge proofs.
    let delta_g2 = key.verifying.delta_g2;
    let one_g1 = G1Affine::<E>::generator();
    let one_g2 = G2Affine::<E>::generator();
    if !delta_g2.in_subgroup() || !same_ratio::<E>((one_g1, delta_g1), (one_g2, delta_g2)) {
        return Err(InvalidKey::DeltaG2);
    }

    // Valid contributions say nothing about the rest of the key. Without this comparison, a
    // contributor could substitute the points of a circuit that lacks a constraint.
    let step = "comparing the key with its circuit";
    progress.report(step, 0, 3);
    let initial = circuit::initial_zkey(r1cs, ptau)?;
    progress.report(step, 1, 3);
    if let Some(part) = first_difference(key, &initial) {
        return Err(InvalidKey::Differs(part));
    }
    key.check_subgroup().map_err(InvalidKey::Point)?;
    progress.report(step, 2, 3);

    // L and H change with delta, so they are compared by a pairing: e(L_i, delta) must equal
    // e(initial L_i, 1). A contributor could otherwise tamper with one wire's point, and learn
    // about that wire's value from whether proving succeeds.
    let l_weights = weights(key.l_g1.len(), random);
    let h_weights = quotient_weights(key.h_g1.len(), random);
    for (part, points, initial_points, weights) in [
        ("L", &key.l_g1, &initial.l_g1, l_weights),
        ("H", &key.h_g1, &initial.h_g1, h_weights),
    ] {
        if !is_divided_by_delta::<E>(points, initial_points, delta_g2, &weights) {
            return Err(InvalidKey::NotOverDelta(part));
        }
    }
    progress.report(step, 3, 3);

    // A beacon's secret is public, so beacons alone leave delta known to everyone.
    let contributions = &key.ceremony.contributions;
    if contributions.iter().all(|record| record.source.is_beacon()) {
        return Err(InvalidKey::OnlyBeacons);
    }
    Ok(())
}

/// Checks every contribution against those before it, and returns delta after the last one.
fn verify_contributions<E: Curve>(
    key: &ProvingKey<E>,
    progress: &dyn Progress,
) -> Result<G1Affine<E>, InvalidKey> {
    let count = key.ceremony.contributions.len() as u64;
    let mut transcript = Transcript::new(&key.ceremony.circuit_hash);
    let mut delta = G1Affine::<E>::generator();

    for (number, contribution) in (1..).zip(&key.ceremony.contributions) {
        verify_contribution(&transcript, delta, contribution, progress)
            .map_err(|problem| InvalidKey::Contribution { number, problem })?;
        transcript.absorb(contribution);
        delta = contribution.delta_after;
        progress.report("verifying contributions", number as u64, count);
    }
    Ok(delta)
}

fn verify_contribution<E: Curve>(
    before: &Transcript,
    delta_before: G1Affine<E>,
    contribution: &Contribution<E>,
    progress: &dyn Progress,
) -> Result<(), Problem> {
    let Contribution { g1_s, g1_sx, .. } = *contribution;
    // Recompute the challenge, or a proof of knowledge could be replayed from another ceremony.
    if contribution.transcript != before.for_next(g1_s, g1_sx) {
        return Err(Problem::Transcript);
    }
    // A pairing would not notice a part of small order in G1.
    let in_g1 = [g1_s, g1_sx, contribution.delta_after];
    if !in_g1.iter().all(Point::in_subgroup) || !contribution.g2_spx.in_subgroup() {
        return Err(Problem::Subgroup);
    }

    // The proof of knowledge, e(s, p x) = e(s x, p): both pairs have the secret x as their ratio.
    let ratio_g2 = (
        random::hash_to_g2::<E>(&contribution.transcript),
        contribution.g2_spx,
    );
    if !same_ratio::<E>((g1_s, g1_sx), ratio_g2) {
        return Err(Problem::Proof);
    }
    // The new delta must be x times the previous one. Otherwise a contributor could discard all
    // earlier contributions, and set delta to a value that they know.
    if !same_ratio::<E>((delta_before, contribution.delta_after), ratio_g2) {
        return Err(Problem::Delta);
    }

    if let Source::Beacon {
        iterations_log2,
        value,
        ..
    } = &contribution.source
    {
        let ([secret], [point]) = beacon_secrets::<E, 1>(value, *iterations_log2, progress)?;
        if g1_s != point || g1_sx != point * *secret {
            return Err(Problem::Beacon);
        }
    }
    Ok(())
}

/// Compares the parts of a key that contributions never change with those of the initial key.
/// Returns the name of the first part that differs.
fn first_difference<E: Curve>(
    key: &ProvingKey<E>,
    initial: &ProvingKey<E>,
) -> Option<&'static str> {
    let verifying = &key.verifying;
    let expected = &initial.verifying;
    let sizes = |key: &ProvingKey<E>| {
        let lengths = [key.verifying.ic.len(), key.l_g1.len(), key.h_g1.len()];
        (key.wires, key.domain_size, lengths)
    };

    [
        ("a size in the header", sizes(key) == sizes(initial)),
        ("alpha in G1", verifying.alpha_g1 == expected.alpha_g1),
        ("beta in G1", key.beta_g1 == initial.beta_g1),
        ("beta in G2", verifying.beta_g2 == expected.beta_g2),
        ("gamma in G2", verifying.gamma_g2 == expected.gamma_g2),
        (
            "the commitment of a public input",
            verifying.ic == expected.ic,
        ),
        ("a coefficient", key.coefficients == initial.coefficients),
        ("A in G1", key.a_g1 == initial.a_g1),
        ("B in G1", key.b_g1 == initial.b_g1),
        ("B in G2", key.b_g2 == initial.b_g2),
        (
            "the circuit hash",
            key.ceremony.circuit_hash == initial.ceremony.circuit_hash,
        ),
    ]
    .into_iter()
    .find_map(|(part, same)| (!same).then_some(part))
}

/// Returns the evaluations of a random polynomial of degree at most n - 2, where n is
/// `domain_size`.
///
/// The prover's quotient has this degree, so no proof uses another combination of the points H.
/// Bellman's format omits the term of degree n - 1, so arbitrary weights would reject a valid key
/// from `snarkjs zkey import bellman`.
fn quotient_weights<F: ScalarField>(domain_size: usize, random: &mut dyn CryptoRngCore) -> Vec<F> {
    // The prover's coset would only scale each coefficient, which is random anyway.
    evaluate(&weights(domain_size - 1, random), domain_size)
}

/// Returns whether `points * delta == initial_points` holds for a linear combination. The weights
/// must be unpredictable: with known weights, errors in two points could be chosen to cancel.
fn is_divided_by_delta<E: Curve>(
    points: &[G1Affine<E>],
    initial_points: &[G1Affine<E>],
    delta_g2: G2Affine<E>,
    weights: &[Fr<E>],
) -> bool {
    let sum = |points| msm(points, weights).into_affine();
    let divided = sum(points);
    let undivided = sum(initial_points);

    // The sum is zero if a circuit has no private wire, or no constraint uses a private wire.
    if undivided.is_zero() {
        return divided.is_zero();
    }
    same_ratio::<E>((divided, undivided), (G2Affine::<E>::generator(), delta_g2))
}
