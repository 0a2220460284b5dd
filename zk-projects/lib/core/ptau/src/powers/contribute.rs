//! Creates powers of tau, and adds contributions to them.

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{Field, One};
use blake2::{Blake2b512, Digest};
use rand_chacha::rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use crate::blake2b::Blake2b;
use crate::ceremony::{
    CeremonyError, Progress, absorb, beacon_secrets, beacon_source, check_subgroup, checked_name,
    secret,
};
use crate::random;
use crate::source::Source;
use crate::{List, MAX_POWER, MIN_POWER, Powers, PowersContribution, SecretProof};
use curves::encoding::Point;
use curves::multiply::{Factor, multiply};
use curves::{Curve, Fr, G1Affine, G2Affine, Group};

// The byte that is hashed into a proof of knowledge, so that it is valid for only one secret.
const TAU_TAG: u8 = 0;
const ALPHA_TAG: u8 = 1;
const BETA_TAG: u8 = 2;

/// Lines with a curve, a power and the result of [`hash_generators`] for them. Those of
/// BLS12-381 are the values that snarkjs 0.8.1 lists.
const FIRST_CHALLENGES: &str = include_str!("first-challenges.txt");

/// Creates powers of tau for circuits with a domain of up to 2^`power`, without any contribution:
/// all secrets are 1.
///
/// # Errors
///
/// [`CeremonyError::Power`].
pub fn new<E: Curve>(power: u32) -> Result<Powers<E>, CeremonyError> {
    if !(MIN_POWER..=MAX_POWER).contains(&power) {
        return Err(CeremonyError::Power { power });
    }
    Ok(Powers {
        power,
        ceremony_power: power,
        tau_g1: vec![G1Affine::<E>::generator(); List::TauG1.powers(power)],
        tau_g2: vec![G2Affine::<E>::generator(); List::TauG2.powers(power)],
        alpha_tau_g1: vec![G1Affine::<E>::generator(); List::AlphaTauG1.powers(power)],
        beta_tau_g1: vec![G1Affine::<E>::generator(); List::BetaTauG1.powers(power)],
        beta_g2: G2Affine::<E>::generator(),
        contributions: Vec::new(),
    })
}

/// Adds a random contribution. Returns the [response's hash](response_hash), to be published.
///
/// The file's Lagrange points become invalid: [`super::prepare`] computes them again. An empty name
/// is the same as no name.
///
/// # Errors
///
/// [`CeremonyError::Name`], [`CeremonyError::Truncated`], [`CeremonyError::Subgroup`].
#[inline(never)]
pub fn contribute<E: Curve>(
    powers: &mut Powers<E>,
    name: Option<&str>,
    random: &mut dyn CryptoRngCore,
    progress: &dyn Progress,
) -> Result<[u8; 64], CeremonyError> {
    let name = checked_name(name)?;
    let secrets = [(); 3].map(|()| secret(random));
    let points = [(); 3].map(|()| random::point(random));
    let challenge = current_challenge(powers)?;
    Ok(apply(
        powers,
        &challenge,
        &secrets,
        points,
        Source::Person { name },
        progress,
    ))
}

/// Adds a beacon: a public random value, hashed 2^`iterations_log2` times. Returns the response's
/// hash.
///
/// # Errors
///
/// [`CeremonyError::Name`], [`CeremonyError::BeaconValue`], [`CeremonyError::BeaconIterations`],
/// [`CeremonyError::Truncated`], [`CeremonyError::Subgroup`].
#[inline(never)]
pub fn beacon<E: Curve>(
    powers: &mut Powers<E>,
    name: Option<&str>,
    value: &[u8],
    iterations_log2: u32,
    progress: &dyn Progress,
) -> Result<[u8; 64], CeremonyError> {
    let source = beacon_source(name, value, iterations_log2)?;
    let (secrets, points) = beacon_secrets::<E, 3>(value, iterations_log2, progress)?;
    let challenge = current_challenge(powers)?;
    Ok(apply(
        powers, &challenge, &secrets, points, source, progress,
    ))
}

/// Returns the hash of a response, which its contributor publishes. `None` if the recorded state of
/// the hash is invalid.
#[must_use]
pub fn response_hash<E: Curve>(contribution: &PowersContribution<E>) -> Option<[u8; 64]> {
    let mut hash = Blake2b::resume(&contribution.response_state)?;
    hash.update(&proofs_uncompressed(contribution));
    Some(hash.finish())
}

/// Checks that the powers can take a contribution, and returns the hash on which its proofs depend.
fn current_challenge<E: Curve>(powers: &Powers<E>) -> Result<[u8; 64], CeremonyError> {
    if powers.power != powers.ceremony_power {
        return Err(CeremonyError::Truncated);
    }
    for list in [&powers.tau_g1, &powers.alpha_tau_g1, &powers.beta_tau_g1] {
        check_subgroup(list)?;
    }
    check_subgroup(&powers.tau_g2)?;
    check_subgroup(&[powers.beta_g2])?;

    let last = powers.contributions.last();
    Ok(last.map_or_else(
        || first_challenge::<E>(powers.power),
        |last| last.next_challenge,
    ))
}

/// Multiplies the powers by the secrets, appends the contribution's record, and returns the
/// response's hash.
pub(super) fn apply<E: Curve>(
    powers: &mut Powers<E>,
    challenge: &[u8; 64],
    [tau, alpha, beta]: &[Zeroizing<Fr<E>>; 3],
    points: [G1Affine<E>; 3],
    source: Source,
    progress: &dyn Progress,
) -> [u8; 64] {
    let step = "multiplying the powers";
    for (done, list) in (0..).zip(List::ALL) {
        progress.report(step, done, List::COUNT);
        match list {
            List::TauG1 => times_powers(&mut powers.tau_g1, &Fr::<E>::one(), tau),
            List::TauG2 => times_powers(&mut powers.tau_g2, &Fr::<E>::one(), tau),
            List::AlphaTauG1 => times_powers(&mut powers.alpha_tau_g1, alpha, tau),
            List::BetaTauG1 => times_powers(&mut powers.beta_tau_g1, beta, tau),
        }
    }
    progress.report(step, List::COUNT, List::COUNT);
    powers.beta_g2 = (powers.beta_g2 * **beta).into_affine();

    let proof = |tag, secret| prove::<E>(tag, challenge, points[usize::from(tag)], secret);
    let mut contribution = PowersContribution {
        tau_g1: powers.tau_g1[1],
        tau_g2: powers.tau_g2[1],
        alpha_g1: powers.alpha_tau_g1[0],
        beta_g1: powers.beta_tau_g1[0],
        beta_g2: powers.beta_g2,
        tau: proof(TAU_TAG, tau),
        alpha: proof(ALPHA_TAG, alpha),
        beta: proof(BETA_TAG, beta),
        response_state: response_before_proofs(challenge, powers).suspend(),
        next_challenge: [0; 64],
        source,
    };

    let response = response_hash(&contribution).expect("the state was created by this function");
    contribution.next_challenge = next_challenge(&response, powers);
    powers.contributions.push(contribution);
    response
}

/// Multiplies the i-th point with `first * ratio^i`.
fn times_powers<C: Group>(
    points: &mut [ark_ec::short_weierstrass::Affine<C>],
    first: &C::ScalarField,
    ratio: &C::ScalarField,
) {
    const CHUNK: usize = 1 << 15;
    for (index, chunk) in points.chunks_mut(CHUNK).enumerate() {
        let first = Zeroizing::new(*first * ratio.pow([(index * CHUNK) as u64]));
        // Reserve the full capacity at once: a vector that grows would leave copies of secrets in
        // memory.
        let mut powers = Zeroizing::new(Vec::with_capacity(chunk.len()));
        let all = std::iter::successors(Some(*first), |power| Some(*power * ratio));
        powers.extend(all.take(chunk.len()));

        let products = multiply(chunk, |index| Factor::new::<C>(powers[index]));
        chunk.copy_from_slice(&products);
    }
}

/// Proves knowledge of the secret that `tag` names.
fn prove<E: Curve>(
    tag: u8,
    challenge: &[u8; 64],
    g1_s: G1Affine<E>,
    secret: &Fr<E>,
) -> SecretProof<E> {
    let g1_sx = (g1_s * secret).into_affine();
    let g2_sp = proof_point::<E>(tag, challenge, g1_s, g1_sx);
    SecretProof {
        g1_s,
        g1_sx,
        g2_spx: (g2_sp * secret).into_affine(),
    }
}

/// Returns the point of G2 that a proof of knowledge multiplies with the secret.
pub(super) fn proof_point<E: Curve>(
    tag: u8,
    challenge: &[u8; 64],
    g1_s: G1Affine<E>,
    g1_sx: G1Affine<E>,
) -> G2Affine<E> {
    let mut hash = Blake2b512::new();
    hash.update([tag]);
    hash.update(challenge);
    absorb(&mut hash, &[g1_s, g1_sx]);
    random::hash_to_g2::<E>(&hash.finalize())
}

/// Returns the challenge of the first contribution: the hash of an empty response and of all points
/// while all secrets are 1.
///
/// Even a small file can come from a ceremony of 2^28 powers, whose points have over 100 GB. So the
/// results for large ceremonies are precomputed.
pub(super) fn first_challenge<E: Curve>(power: u32) -> [u8; 64] {
    let prefix = format!("{} {power} ", E::NAME);
    let mut lines = FIRST_CHALLENGES.lines();
    let Some(digits) = lines.find_map(|line| line.strip_prefix(&prefix)) else {
        return hash_generators::<E>(power);
    };

    hex::FromHex::from_hex(digits).expect("the file has 128 hexadecimal digits in each line")
}

fn hash_generators<E: Curve>(power: u32) -> [u8; 64] {
    let mut g1 = Vec::new();
    let mut g2 = Vec::new();
    G1Affine::<E>::generator().write_uncompressed(&mut g1);
    G2Affine::<E>::generator().write_uncompressed(&mut g2);

    let mut hash = Blake2b512::new();
    hash.update(Blake2b512::digest([]));
    for list in List::ALL {
        let point = if list == List::TauG2 { &g2 } else { &g1 };
        for _ in 0..list.powers(power) {
            hash.update(point);
        }
    }
    hash.update(&g2);
    hash.finalize().into()
}

/// Returns the hash of a response before the proofs for tau, alpha and beta are added.
pub(super) fn response_before_proofs<E: Curve>(
    challenge: &[u8; 64],
    powers: &Powers<E>,
) -> Blake2b {
    let mut hash = Blake2b::new();
    hash.update(challenge);
    absorb_compressed(&mut hash, &powers.tau_g1);
    absorb_compressed(&mut hash, &powers.tau_g2);
    absorb_compressed(&mut hash, &powers.alpha_tau_g1);
    absorb_compressed(&mut hash, &powers.beta_tau_g1);
    absorb_compressed(&mut hash, &[powers.beta_g2]);
    hash
}

fn absorb_compressed<P: Point>(hash: &mut Blake2b, points: &[P]) {
    let mut bytes = Vec::with_capacity(P::BYTES / 2);
    for point in points {
        bytes.clear();
        point.write_compressed(&mut bytes);
        hash.update(&bytes);
    }
}

/// Returns the challenge: the hash on which the proofs of the next contribution depend.
pub(super) fn next_challenge<E: Curve>(response: &[u8; 64], powers: &Powers<E>) -> [u8; 64] {
    let mut hash = Blake2b512::new();
    hash.update(response);
    absorb(&mut hash, &powers.tau_g1);
    absorb(&mut hash, &powers.tau_g2);
    absorb(&mut hash, &powers.alpha_tau_g1);
    absorb(&mut hash, &powers.beta_tau_g1);
    absorb(&mut hash, &[powers.beta_g2]);
    hash.finalize().into()
}

/// Returns the proofs for tau, alpha and beta in the format of a response: all points of G1, then
/// all points of G2.
fn proofs_uncompressed<E: Curve>(contribution: &PowersContribution<E>) -> Vec<u8> {
    let proofs = [&contribution.tau, &contribution.alpha, &contribution.beta];
    let mut out = Vec::new();
    for proof in proofs {
        proof.g1_s.write_uncompressed(&mut out);
        proof.g1_sx.write_uncompressed(&mut out);
    }
    for proof in proofs {
        proof.g2_spx.write_uncompressed(&mut out);
    }
    out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ark_bn254::{Bn254, G1Affine, G2Affine};
    use ark_std::rand::SeedableRng;
    use rand_chacha::ChaCha20Rng;

    use super::*;
    use crate::ceremony::Quiet;

    fn contributed() -> Powers {
        let mut powers: Powers = new(1).unwrap();
        let random = &mut ChaCha20Rng::seed_from_u64(1);
        contribute(&mut powers, None, random, &Quiet).unwrap();
        powers
    }

    #[test]
    fn precomputed_challenges_cover_all_large_ceremonies() {
        fn check<E: Curve>() {
            let smallest = 18;
            assert_eq!(
                first_challenge::<E>(smallest),
                hash_generators::<E>(smallest)
            );

            let name = format!("{} ", E::NAME);
            let lines = FIRST_CHALLENGES
                .lines()
                .filter_map(|line| line.strip_prefix(&name));
            let powers = Vec::from_iter(lines.map(|line| line[..2].parse::<u32>().unwrap()));
            assert_eq!(powers, Vec::from_iter(smallest..=28));
            assert!(differ(powers.into_iter().map(first_challenge::<E>)));
        }
        check::<Bn254>();
        check::<curves::Bls12_381>();
    }

    fn differ<T: Ord>(values: impl IntoIterator<Item = T>) -> bool {
        let mut seen = BTreeSet::new();
        values.into_iter().all(|value| seen.insert(value))
    }

    /// An incomplete hash would allow forged or copied contributions (bug class Z13 in
    /// `docs/internals/bug-classes.md`).
    #[test]
    fn point_for_the_proof_of_knowledge_depends_on_all_inputs() {
        let [one, two] = [1, 2].map(|seed| random::point(&mut ChaCha20Rng::seed_from_u64(seed)));
        let points = [
            proof_point::<Bn254>(0, &[0; 64], one, two),
            proof_point::<Bn254>(1, &[0; 64], one, two),
            proof_point::<Bn254>(2, &[0; 64], one, two),
            proof_point::<Bn254>(0, &[1; 64], one, two),
            proof_point::<Bn254>(0, &[0; 64], two, two),
            proof_point::<Bn254>(0, &[0; 64], one, one),
        ];
        assert!(differ(points.map(|point| point.to_string())));
    }

    /// An incomplete hash would allow forged or copied contributions (bug class Z13 in
    /// `docs/internals/bug-classes.md`).
    #[test]
    fn response_and_challenge_hashes_depend_on_all_points() {
        let powers = contributed();
        let g1 = G1Affine::identity();
        let mut changed = vec![powers.clone()];
        let mut change = |change: &dyn Fn(&mut Powers)| {
            let mut other = powers.clone();
            change(&mut other);
            changed.push(other);
        };
        for index in 0..3 {
            change(&|powers| powers.tau_g1[index] = g1);
        }
        for index in 0..2 {
            change(&|powers| powers.tau_g2[index] = G2Affine::identity());
            change(&|powers| powers.alpha_tau_g1[index] = g1);
            change(&|powers| powers.beta_tau_g1[index] = g1);
        }
        change(&|powers| powers.beta_g2 = G2Affine::identity());
        let responses = changed
            .iter()
            .map(|powers| response_before_proofs(&[0; 64], powers).finish());
        let other = response_before_proofs(&[1; 64], &powers).finish();
        assert!(differ(responses.chain([other])));
        let challenges = changed
            .iter()
            .map(|powers| next_challenge(&[0; 64], powers));
        assert!(differ(
            challenges.chain([next_challenge(&[1; 64], &powers)])
        ));
    }

    /// An incomplete hash would allow forged or copied contributions (bug class Z13 in
    /// `docs/internals/bug-classes.md`).
    #[test]
    fn response_hash_depends_on_every_proof_of_a_contribution() {
        let powers = contributed();
        let record = &powers.contributions[0];
        let mut responses = vec![response_hash(record)];
        for which in 0..3 {
            let changes: [fn(&mut SecretProof); 3] = [
                |proof| proof.g1_s = G1Affine::identity(),
                |proof| proof.g1_sx = G1Affine::identity(),
                |proof| proof.g2_spx = G2Affine::identity(),
            ];
            for change in changes {
                let mut other = record.clone();
                change([&mut other.tau, &mut other.alpha, &mut other.beta][which]);
                responses.push(response_hash(&other));
            }
        }
        assert!(differ(responses));
    }
}
