//! Verifies powers of tau without knowing their secrets tau, alpha and beta.
//!
//! The secrets start at 1, and each contributor multiplies them by secret factors. The file holds
//! them only as multiples of the generators of G1 and G2. The main tool is [`same_ratio`]: a
//! pairing shows that two points of G1 differ by the same factor as two points of G2.
//!
//! [`verify`] checks, in this order:
//!
//! 1. Each contributor knew its factors, and multiplied the previous secrets by them. So a
//!    contributor cannot cancel the factors of earlier ones.
//! 2. The hashes of the last contribution match the file's points, unless the file is truncated.
//! 3. Each list begins with the final secrets, and each point is tau times the point before it.
//! 4. The secrets are not easy to guess ([`check_secrets`]).
//! 5. The Lagrange points, if the file has any, follow from the powers.
//!
//! A check for each point would be too slow, so steps 3 and 5 check a random linear combination of
//! each list. A wrong point almost certainly makes the combination wrong.

use ark_ec::short_weierstrass::Affine;
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{AdditiveGroup, Field};
use rand_chacha::rand_core::CryptoRngCore;

use super::contribute::{
    first_challenge, next_challenge, proof_point, response_before_proofs, response_hash,
};
use crate::binary::FormatError;
use crate::blake2b::Blake2b;
use crate::ceremony::{CeremonyError, Progress, beacon_secrets};
use crate::ratio::{have_small_ratio, same_ratio, weights};
use crate::source::Source;
use crate::{List, Powers, PowersContribution, Ptau, SecretProof};
use curves::encoding::Point;
use curves::fft::{evaluate, root_of_unity};
use curves::msm::msm;
use curves::{Curve, Fr, G1Affine, G2Affine, Group};

/// Reasons why powers of tau fail verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPowers {
    /// A point cannot be read.
    #[error(transparent)]
    File(#[from] FormatError),
    /// The file has no contribution: all secrets are 1.
    #[error(
        "the powers of tau have no contribution: the secrets are public, and anyone can forge proofs"
    )]
    NoContribution,
    /// All contributions are beacons, whose secrets are public.
    #[error(
        "the powers of tau contain only beacons: the secrets are public, and anyone can forge proofs; add a contribution"
    )]
    OnlyBeacons,
    /// A secret is a small fraction, a root of unity, or a small multiple of another secret.
    #[error(
        "anyone can compute {0:?} from these powers of tau, and forge proofs with it; use the powers of another ceremony"
    )]
    KnownSecret(Secret),
    /// A contribution is invalid.
    #[error("contribution {number}: {problem}")]
    Contribution {
        /// Number of the contribution, from 1.
        number: usize,
        /// Why the contribution is invalid.
        problem: PowersProblem,
    },
    /// The first points of a list do not match the secrets after the last contribution.
    #[error("the first points of {list:?} do not match the last contribution")]
    Beginning {
        /// The list with the wrong points.
        list: List,
    },
    /// The ratio of neighbouring points of a list is not tau.
    #[error("the points of {list:?} are not successive powers of tau")]
    NotPowers {
        /// The list with the wrong ratio.
        list: List,
    },
    /// A point is on the curve, but not in the subgroup of prime order.
    #[error("{list:?} has a point that is not in the subgroup of prime order")]
    Subgroup {
        /// The list that contains the point.
        list: List,
    },
    /// beta in G2 does not match the secrets after the last contribution.
    #[error("beta in G2 does not match the last contribution")]
    BetaG2,
    /// The response hash of the last contribution does not match the file's points.
    #[error("the response hash of the last contribution does not match the points in the file")]
    Response,
    /// The next challenge, as recorded in the last contribution, does not match the file's points.
    #[error("the challenge hash of the last contribution does not match the points in the file")]
    Challenge,
    /// The Lagrange points do not belong to the powers.
    #[error("the Lagrange points of {list:?} do not match its powers")]
    Lagrange {
        /// The list with the wrong Lagrange points.
        list: List,
    },
}

/// One of the three secrets behind powers of tau.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Secret {
    /// tau, whose powers the file contains.
    Tau,
    /// alpha, which the file contains multiplied by powers of tau.
    Alpha,
    /// beta, which the file contains multiplied by powers of tau.
    Beta,
}

impl Secret {
    const ALL: [Self; 3] = [Self::Tau, Self::Alpha, Self::Beta];

    fn proof<E: Curve>(self, contribution: &PowersContribution<E>) -> &SecretProof<E> {
        match self {
            Self::Tau => &contribution.tau,
            Self::Alpha => &contribution.alpha,
            Self::Beta => &contribution.beta,
        }
    }
}

/// Reasons why a contribution to powers of tau is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PowersProblem {
    /// A point is on the curve, but not in the subgroup of prime order.
    #[error("a point is not in the subgroup of prime order")]
    Subgroup,
    /// The contributor did not prove knowledge of the secret.
    #[error("the contributor's proof of knowledge of {0:?} is invalid")]
    Proof(Secret),
    /// In G1, the secret after the contribution is not the previous secret times the contributor's
    /// factor.
    #[error(
        "{0:?} in G1 is not the value from the previous contribution multiplied by the contributor's secret"
    )]
    G1(Secret),
    /// In G2, the secret after the contribution is not the previous secret times the contributor's
    /// factor.
    #[error(
        "{0:?} in G2 is not the value from the previous contribution multiplied by the contributor's secret"
    )]
    G2(Secret),
    /// The secret is not the one that follows from the beacon's value.
    #[error("{0:?} does not match the beacon's value")]
    Beacon(Secret),
    /// The beacon's parameters are out of range.
    #[error(transparent)]
    BeaconParameters(#[from] CeremonyError),
    /// The recorded state of the response's hash is invalid.
    #[error("the recorded hash state of the contribution's response is invalid")]
    State,
}

/// Checks all contributions, all powers and, if there are any, all Lagrange points.
///
/// Checks sums of many points, with random factors from `random`. If an attacker can predict the
/// factors, invalid points can be accepted.
///
/// # Errors
///
/// The first error that is found.
#[inline(never)]
pub fn verify<E: Curve>(
    ptau: &Ptau<'_, E>,
    random: &mut dyn CryptoRngCore,
    progress: &dyn Progress,
) -> Result<(), InvalidPowers> {
    let last = ptau.contributions().last();
    let last = last.ok_or(InvalidPowers::NoContribution)?;

    // Replay the ceremony. Keep the challenge that the last contribution answered, because its
    // response hash includes that challenge.
    let mut before = CeremonyState::first(ptau.ceremony_power());
    let count = ptau.contributions().len() as u64;
    let mut last_challenge = before.challenge;
    for (number, contribution) in (1..).zip(ptau.contributions()) {
        last_challenge = before.challenge;
        before = verify_contribution(&before, contribution, progress)
            .map_err(|problem| InvalidPowers::Contribution { number, problem })?;
        progress.report("verifying contributions", number as u64, count);
    }

    let powers = ptau.powers()?;
    verify_hashes(&last_challenge, &powers, last)?;
    verify_lists(&powers, last, random, progress)?;
    check_secrets(ptau, ptau.power())?;

    if ptau.is_prepared() {
        let step = "verifying Lagrange points";
        for (done, list) in (0..).zip(List::ALL) {
            progress.report(step, done, List::COUNT);
            match list {
                List::TauG1 => {
                    let next = next_power(ptau, &powers.tau_g1, last)?;
                    let tau_g1 = [&powers.tau_g1[..], &[next]].concat();
                    verify_lagrange(ptau, list, &tau_g1, random)?;
                }
                List::TauG2 => verify_lagrange(ptau, list, &powers.tau_g2, random)?,
                List::AlphaTauG1 => verify_lagrange(ptau, list, &powers.alpha_tau_g1, random)?,
                List::BetaTauG1 => verify_lagrange(ptau, list, &powers.beta_tau_g1, random)?,
            }
        }
        progress.report(step, List::COUNT, List::COUNT);
    }
    Ok(())
}

/// Refuses powers whose secrets anyone can compute. Reads only the powers for a domain of size
/// 2^`domain_log2`, and is much faster than [`verify`], which also calls this function.
///
/// # Errors
///
/// [`InvalidPowers::NoContribution`], [`InvalidPowers::OnlyBeacons`],
/// [`InvalidPowers::KnownSecret`], or an invalid point.
#[inline(never)]
pub fn check_secrets<E: Curve>(ptau: &Ptau<'_, E>, domain_log2: u32) -> Result<(), InvalidPowers> {
    let contributions = ptau.contributions();
    if contributions.is_empty() {
        return Err(InvalidPowers::NoContribution);
    }
    if contributions.iter().all(|record| record.source.is_beacon()) {
        return Err(InvalidPowers::OnlyBeacons);
    }

    let count = List::TauG1.powers(domain_log2.clamp(1, ptau.power()));
    let powers: Vec<G1Affine<E>> = ptau.points(List::TauG1, 1, count - 1)?;
    let one = G1Affine::<E>::generator();
    // If a power of tau is 1 or -1, tau is one of a few roots of unity.
    if powers.iter().any(|power| power.x() == one.x()) {
        return Err(InvalidPowers::KnownSecret(Secret::Tau));
    }

    // Compare each secret with 1 and with the secrets before it.
    let first = |list| Ok::<G1Affine<E>, FormatError>(ptau.points(list, 0, 1)?[0]);
    let points = [
        one,
        powers[0],
        first(List::AlphaTauG1)?,
        first(List::BetaTauG1)?,
    ];
    for (index, secret) in (1..).zip(Secret::ALL) {
        if points[..index]
            .iter()
            .any(|other| have_small_ratio(*other, points[index]))
        {
            return Err(InvalidPowers::KnownSecret(secret));
        }
    }
    Ok(())
}

/// Checks that all points follow from the secrets after the contribution `last`.
fn verify_lists<E: Curve>(
    powers: &Powers<E>,
    last: &PowersContribution<E>,
    random: &mut dyn CryptoRngCore,
    progress: &dyn Progress,
) -> Result<(), InvalidPowers> {
    let step = "verifying powers";
    for (done, list) in (0..).zip(List::ALL) {
        progress.report(step, done, List::COUNT);
        verify_list(list, powers, last, random)?;
    }
    progress.report(step, List::COUNT, List::COUNT);
    if powers.beta_g2 != last.beta_g2 {
        return Err(InvalidPowers::BetaG2);
    }
    Ok(())
}

/// tau, alpha and beta as points before a contribution, and the challenge for the contribution's
/// proofs.
struct CeremonyState<E: Curve> {
    tau_g1: G1Affine<E>,
    tau_g2: G2Affine<E>,
    alpha_g1: G1Affine<E>,
    beta_g1: G1Affine<E>,
    beta_g2: G2Affine<E>,
    challenge: [u8; 64],
}

impl<E: Curve> CeremonyState<E> {
    fn after(after: &PowersContribution<E>) -> Self {
        Self {
            tau_g1: after.tau_g1,
            tau_g2: after.tau_g2,
            alpha_g1: after.alpha_g1,
            beta_g1: after.beta_g1,
            beta_g2: after.beta_g2,
            challenge: after.next_challenge,
        }
    }

    fn first(ceremony_power: u32) -> Self {
        let g1 = G1Affine::<E>::generator();
        let g2 = G2Affine::<E>::generator();
        Self {
            tau_g1: g1,
            tau_g2: g2,
            alpha_g1: g1,
            beta_g1: g1,
            beta_g2: g2,
            challenge: first_challenge::<E>(ceremony_power),
        }
    }
}

/// Checks that the contribution `after` follows from the secrets and the challenge in `before`.
/// Returns the secrets, as points, and the challenge after this contribution.
fn verify_contribution<E: Curve>(
    before: &CeremonyState<E>,
    after: &PowersContribution<E>,
    progress: &dyn Progress,
) -> Result<CeremonyState<E>, PowersProblem> {
    let proofs = Secret::ALL.map(|secret| secret.proof(after));
    let g1 = proofs.iter().flat_map(|proof| [proof.g1_s, proof.g1_sx]);
    let mut g1 = g1.chain([after.tau_g1, after.alpha_g1, after.beta_g1]);
    let g2 = proofs.iter().map(|proof| proof.g2_spx);
    let mut g2 = g2.chain([after.tau_g2, after.beta_g2]);
    if !g1.all(|point| point.in_subgroup()) || !g2.all(|point| point.in_subgroup()) {
        return Err(PowersProblem::Subgroup);
    }
    verify_beacon(after, progress)?;

    // For each factor x, the contributor publishes (s, s*x) in G1 and p*x in G2, where p is hashed
    // from the challenge, s and s*x. Check the knowledge of x, then after = before * x.
    let updates = [
        (Secret::Tau, before.tau_g1, after.tau_g1),
        (Secret::Alpha, before.alpha_g1, after.alpha_g1),
        (Secret::Beta, before.beta_g1, after.beta_g1),
    ];
    for (tag, (secret, g1_before, g1_after)) in (0..).zip(updates) {
        let proof = secret.proof(after);
        let g2_sp = proof_point::<E>(tag, &before.challenge, proof.g1_s, proof.g1_sx);
        let ratio_g2 = (g2_sp, proof.g2_spx);
        if !same_ratio::<E>((proof.g1_s, proof.g1_sx), ratio_g2) {
            return Err(PowersProblem::Proof(secret));
        }
        if !same_ratio::<E>((g1_before, g1_after), ratio_g2) {
            return Err(PowersProblem::G1(secret));
        }
    }

    // tau and beta are also recorded in G2, where they must have changed by the same factors.
    for (secret, g2_before, g2_after) in [
        (Secret::Tau, before.tau_g2, after.tau_g2),
        (Secret::Beta, before.beta_g2, after.beta_g2),
    ] {
        let proof = secret.proof(after);
        if !same_ratio::<E>((proof.g1_s, proof.g1_sx), (g2_before, g2_after)) {
            return Err(PowersProblem::G2(secret));
        }
    }

    if response_hash(after).is_none() {
        return Err(PowersProblem::State);
    }
    Ok(CeremonyState::after(after))
}

/// Checks that a beacon's secrets follow from its value. Compares only points of G1, because the
/// proofs of knowledge cover the points of G2.
fn verify_beacon<E: Curve>(
    contribution: &PowersContribution<E>,
    progress: &dyn Progress,
) -> Result<(), PowersProblem> {
    let Source::Beacon {
        iterations_log2,
        value,
        ..
    } = &contribution.source
    else {
        return Ok(());
    };

    let (secrets, points) = beacon_secrets::<E, 3>(value, *iterations_log2, progress)?;
    for ((secret, number), point) in Secret::ALL.into_iter().zip(secrets).zip(points) {
        let proof = secret.proof(contribution);
        if proof.g1_s != point || proof.g1_sx != point * *number {
            return Err(PowersProblem::Beacon(secret));
        }
    }
    Ok(())
}

/// Checks that the hashes of the last contribution match the file's points. Skips a truncated file,
/// which lacks some of the hashed points.
fn verify_hashes<E: Curve>(
    challenge: &[u8; 64],
    powers: &Powers<E>,
    last: &PowersContribution<E>,
) -> Result<(), InvalidPowers> {
    if powers.power != powers.ceremony_power {
        return Ok(());
    }

    // Compare only the used part of the recorded state: snarkjs leaves old bytes in the rest of the
    // block.
    let recorded = Blake2b::resume(&last.response_state).map(|state| state.suspend());
    if recorded != Some(response_before_proofs(challenge, powers).suspend()) {
        return Err(InvalidPowers::Response);
    }

    let response = response_hash(last).ok_or(InvalidPowers::Response)?;
    if last.next_challenge != next_challenge(&response, powers) {
        return Err(InvalidPowers::Challenge);
    }
    Ok(())
}

/// Checks that a list begins with the secrets after the last contribution, and that the ratio of
/// neighbouring points is tau.
fn verify_list<E: Curve>(
    list: List,
    powers: &Powers<E>,
    last: &PowersContribution<E>,
    random: &mut dyn CryptoRngCore,
) -> Result<(), InvalidPowers> {
    let one_g1 = G1Affine::<E>::generator();
    let one_g2 = G2Affine::<E>::generator();
    let begins_correctly = match list {
        List::TauG1 => powers.tau_g1[..2] == [one_g1, last.tau_g1],
        List::TauG2 => powers.tau_g2[..2] == [one_g2, last.tau_g2],
        List::AlphaTauG1 => powers.alpha_tau_g1[0] == last.alpha_g1,
        List::BetaTauG1 => powers.beta_tau_g1[0] == last.beta_g1,
    };
    if !begins_correctly {
        return Err(InvalidPowers::Beginning { list });
    }

    // A pairing would not notice a part of small order in G1.
    let outside = match list {
        List::TauG1 => Point::find_non_subgroup_point(&powers.tau_g1),
        List::TauG2 => Point::find_non_subgroup_point(&powers.tau_g2),
        List::AlphaTauG1 => Point::find_non_subgroup_point(&powers.alpha_tau_g1),
        List::BetaTauG1 => Point::find_non_subgroup_point(&powers.beta_tau_g1),
    };
    if outside.is_some() {
        return Err(InvalidPowers::Subgroup { list });
    }

    let by_tau_g1 = (one_g1, last.tau_g1);
    let by_tau_g2 = (one_g2, last.tau_g2);
    let are_powers = match list {
        List::TauG1 => same_ratio::<E>(shifted_sums(&powers.tau_g1, random), by_tau_g2),
        List::TauG2 => same_ratio::<E>(by_tau_g1, shifted_sums(&powers.tau_g2, random)),
        List::AlphaTauG1 => same_ratio::<E>(shifted_sums(&powers.alpha_tau_g1, random), by_tau_g2),
        List::BetaTauG1 => same_ratio::<E>(shifted_sums(&powers.beta_tau_g1, random), by_tau_g2),
    };
    if !are_powers {
        return Err(InvalidPowers::NotPowers { list });
    }
    Ok(())
}

/// Returns two sums with the same random factors: one over all points except the last, one over all
/// points except the first. In a list of powers of tau, the ratio of the two sums is tau.
fn shifted_sums<C: Group>(
    points: &[Affine<C>],
    random: &mut dyn CryptoRngCore,
) -> (Affine<C>, Affine<C>) {
    let weights = weights(points.len() - 1, random);
    let sum = |points| msm(points, &weights).into_affine();
    (sum(&points[..points.len() - 1]), sum(&points[1..]))
}

/// Recovers one extra power of tau from the Lagrange points of the largest domain, and checks it.
/// That domain needs one more power than the file has. snarkjs uses the identity for it, or the
/// true power if the file was truncated from a larger ceremony. Any other value is refused, because
/// it would let an attacker change the public inputs of a proof.
fn next_power<E: Curve>(
    ptau: &Ptau<'_, E>,
    powers: &[G1Affine<E>],
    last: &PowersContribution<E>,
) -> Result<G1Affine<E>, InvalidPowers> {
    let list = List::TauG1;
    let points = ptau.lagrange::<G1Affine<E>>(list, list.largest_domain(ptau.power()))?;
    let inverse_root = Fr::<E>::ONE / root_of_unity::<Fr<E>>(points.len());

    // Interpolate X^(n-1) at tau. On a domain of size n with generator w, its value at w^i is w^-i,
    // so tau^(n-1) is the sum of w^-i * L_i(tau).
    let values: Vec<Fr<E>> =
        std::iter::successors(Some(Fr::<E>::ONE), |value| Some(*value * inverse_root))
            .take(points.len())
            .collect();
    let next = msm(&points, &values).into_affine();

    let by_tau = (G2Affine::<E>::generator(), last.tau_g2);
    if next.is_zero() || same_ratio::<E>((powers[powers.len() - 1], next), by_tau) {
        Ok(next)
    } else {
        Err(InvalidPowers::Lagrange { list })
    }
}

/// Checks the Lagrange points of all domains. Evaluates random polynomials at tau twice, from the
/// powers and from the Lagrange points, and compares the results.
fn verify_lagrange<E: Curve, C: Group<ScalarField = Fr<E>>>(
    ptau: &Ptau<'_, E>,
    list: List,
    powers: &[Affine<C>],
    random: &mut dyn CryptoRngCore,
) -> Result<(), InvalidPowers> {
    // For a polynomial f with coefficients c_j, f(tau) is both the sum of c_j * tau^j and the sum
    // of f(w^i) * L_i(tau). The FFT gives the values f(w^i). Each domain gets its own f, and the
    // equations of all domains are added up.
    let mut power_weights = vec![Fr::<E>::ZERO; powers.len()];
    let mut lagrange_weights = Vec::with_capacity(list.lagrange(ptau.power()));
    let mut points: Vec<Affine<C>> = Vec::with_capacity(lagrange_weights.capacity());
    for domain_log2 in 0..=list.largest_domain(ptau.power()) {
        let size = 1 << domain_log2;
        let coefficients = weights::<Fr<E>>(size, random);
        for (sum, coefficient) in power_weights.iter_mut().zip(&coefficients) {
            *sum += coefficient;
        }

        lagrange_weights.extend(evaluate(&coefficients, size));
        points.extend(ptau.lagrange::<Affine<C>>(list, domain_log2)?);
    }

    if Point::find_non_subgroup_point(&points).is_some() {
        return Err(InvalidPowers::Subgroup { list });
    }
    if msm(powers, &power_weights) != msm(&points, &lagrange_weights) {
        return Err(InvalidPowers::Lagrange { list });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
