//! Insecure keys for development and tests: the whole ceremony in one process.
//!
//! tau, alpha, beta and delta are drawn here and wiped at the end. The Lagrange points are then
//! [known](super::circuit) multiples of the generators, which saves the transforms and most
//! multiplications of points. All other steps use the code of the ceremony: the domain, the
//! sums over the circuit's columns, the order of the key's parts, the circuit hash, and one
//! recorded contribution to delta. The circuit hash differs from that of a ceremony, because it
//! covers the finished points. Nobody can check it, because no file with these powers of tau
//! exists.
//!
//! The person who runs this can keep the secrets and forge proofs. The manifest of such a key
//! therefore says that it is insecure.

use ark_ff::batch_inversion;
use curves::fft::root_of_unity;
use curves::{Curve, Fr, ScalarField};
use rand_chacha::rand_core::CryptoRngCore;
use zeroize::Zeroizing;

use super::basis::{Basis, DiscreteLog};
use super::circuit::{domain_log2, initial_key};
use super::{SetupError, contribute};
use crate::key::ProvingKey;
use crate::r1cs::R1cs;
use ptau::ceremony::secret;
use ptau::random::point;
use ptau::source::Source;

/// The name of the only contribution to a key of the local setup.
pub const CONTRIBUTOR: &str = "local setup";

/// Creates a proving key for a circuit. Its secrets are drawn from `random` and wiped before the
/// function returns.
///
/// # Errors
///
/// [`SetupError::TooLarge`], [`SetupError::Wires`].
#[inline(never)]
pub fn insecure_setup<E: Curve>(
    r1cs: &R1cs<E>,
    random: &mut dyn CryptoRngCore,
) -> Result<ProvingKey<E>, SetupError> {
    let domain = 1 << domain_log2(r1cs)?;
    // The toxic waste: with gamma = 1, this is the simulation trapdoor of Groth16, section 3.2. The
    // paper's Sim uses it to prove any statement without a witness.
    let [tau, alpha, beta, delta] = [(); 4].map(|()| secret::<Fr<E>>(random));
    let basis = Zeroizing::new(basis::<Fr<E>>(domain, &tau, &alpha, &beta, &delta));
    let mut key = initial_key(r1cs, &basis)?;

    let name = Some(CONTRIBUTOR.to_owned());
    contribute::record(&mut key, &delta, point(random), Source::Person { name });
    Ok(key)
}

/// Returns whether a key's records show that one person, or everyone, can forge proofs with it.
///
/// This is true for a key of a local setup, also after more contributions: they change delta, but
/// not tau, alpha and beta. It is also true if all contributions are beacons.
#[must_use]
pub fn is_insecure<E: Curve>(key: &ProvingKey<E>) -> bool {
    let is_local = |source: &Source| match source {
        Source::Person { name } => name.as_deref() == Some(CONTRIBUTOR),
        Source::Beacon { .. } => false,
    };
    let mut sources = key
        .ceremony
        .contributions
        .iter()
        .map(|record| &record.source);
    sources.clone().any(is_local) || sources.all(Source::is_beacon)
}

fn basis<F: ScalarField>(
    domain: usize,
    tau: &F,
    alpha: &F,
    beta: &F,
    delta: &F,
) -> Basis<F, DiscreteLog<F>, DiscreteLog<F>> {
    let tau_lagrange = lagrange(domain, tau);
    let double = lagrange(2 * domain, tau);
    let times = |factor: &F, values: &[F]| {
        values
            .iter()
            .map(|value| DiscreteLog(*value * factor))
            .collect()
    };

    Basis {
        tau_g1: times(&F::one(), &tau_lagrange),
        tau_g2: times(&F::one(), &tau_lagrange),
        alpha_tau_g1: times(alpha, &tau_lagrange),
        beta_tau_g1: times(beta, &tau_lagrange),
        odd_g1: double
            .iter()
            .skip(1)
            .step_by(2)
            .copied()
            .map(DiscreteLog)
            .collect(),
        vanishing_g1: Vec::new(),
        inverse_delta: F::one() / delta,
        alpha_g1: DiscreteLog(*alpha),
        beta_g1: DiscreteLog(*beta),
        beta_g2: DiscreteLog(*beta),
    }
}

/// Returns the Lagrange polynomials of the `size`-th roots of unity w^i, at tau: `w^i (tau^size -
/// 1) / (size (tau - w^i))`.
///
/// # Panics
///
/// If there are no such roots, which [`domain_log2`] excludes, or if tau is one of them, which has
/// a probability of 2^-226.
fn lagrange<F: ScalarField>(size: usize, tau: &F) -> Zeroizing<Vec<F>> {
    let root = root_of_unity::<F>(size);
    let roots = std::iter::successors(Some(F::one()), |power| Some(*power * root));
    let vanishing = Zeroizing::new(tau.pow([size as u64]) - F::one());
    let factor = Zeroizing::new(*vanishing / F::from(size as u64));

    let mut values = Zeroizing::new(Vec::with_capacity(size));
    values.extend(roots.clone().take(size).map(|root| *tau - root));
    batch_inversion(&mut values);
    for (value, root) in values.iter_mut().zip(roots) {
        *value *= root * *factor;
    }
    values
}

#[cfg(test)]
mod tests {
    use ark_bn254::{Bn254, Fr, G1Affine, G2Affine, g1, g2};
    use ark_ec::AffineRepr;
    use ark_ec::pairing::Pairing;
    use ark_std::rand::SeedableRng;
    use curves::encoding::{SCALAR_BYTES, write_plain};
    use ptau::binary::Sections;
    use rand_chacha::ChaCha20Rng;

    use super::*;
    use crate::files::zkey;
    use crate::prove::{ProveError, Prover, split};
    use crate::r1cs::Term;
    use crate::verify::{Proof, VerifyError};

    /// Returns the constraints `x * x = y` and `y * x + 5 = out`, with `out` public.
    fn cubic() -> R1cs {
        let term = |wire, number: i32| Term {
            wire,
            coefficient: Fr::from(number),
        };
        let mut r1cs = R1cs {
            wires: 4,
            public_inputs: 1,
            ..R1cs::default()
        };
        r1cs.a.push_row([term(2, 1)]);
        r1cs.b.push_row([term(2, 1)]);
        r1cs.c.push_row([term(3, 1)]);
        r1cs.a.push_row([term(3, 1)]);
        r1cs.b.push_row([term(2, 1)]);
        r1cs.c.push_row([term(0, -5), term(1, 1)]);
        r1cs
    }

    #[test]
    fn key_of_the_local_setup_proves_only_true_statements() {
        let mut random = ChaCha20Rng::seed_from_u64(1);
        let prover = Prover::new(insecure_setup(&cubic(), &mut random).unwrap()).unwrap();
        let wires = [1, 32, 3, 9].map(Fr::from);
        let proof = prover.prove(&wires, &mut random).unwrap();
        let rejected = VerifyError::Rejected;
        assert_eq!(
            prover.verifier().verify(&[Fr::from(33)], &proof),
            Err(rejected.clone())
        );
        let wrong = [1, 33, 3, 9].map(Fr::from);
        assert_eq!(
            prover.prove(&wrong, &mut random),
            Err(ProveError::Rejected(rejected))
        );
    }

    /// Proves [`cubic`] with one job for each list of the key.
    fn prove_in_jobs(key: &ProvingKey, wires: &[Fr], with_b_g1: bool) -> Option<Proof> {
        let mut file = Vec::new();
        zkey::write(key, &mut file).unwrap();
        let summary = zkey::KeySummary::read(&file).unwrap();
        let sections = Sections::parse("zkey", 1, &file).unwrap();
        let [coefficients, a, b_g1, b_g2, l, h] = [4, 5, 6, 7, 8, 9].map(|number| {
            let mut section = sections.section(number).unwrap();
            section.take(section.left()).unwrap()
        });

        let mut scalars = Vec::new();
        for wire in wires {
            write_plain(*wire, &mut scalars);
        }
        let private = &scalars[2 * SCALAR_BYTES..];
        let whole = curves::fft::parts::Part { index: 0, count: 1 };
        let rows = split::rows(&summary, coefficients, &scalars, whole.count).unwrap();
        let quotient = split::quotient(&curves::fft::parts::interpolate(&rows, whole), whole);

        let in_g1 = |points, scalars| split::sum::<g1::Config>(points, scalars).unwrap();
        let b_g1 = in_g1(b_g1, &scalars);
        let sums = split::Sums {
            a_g1: &in_g1(a, &scalars),
            b_g1: if with_b_g1 { &b_g1 } else { &[] },
            b_g2: &split::sum::<g2::Config>(b_g2, &scalars).unwrap(),
            c_g1: &[in_g1(l, private), in_g1(h, &quotient)].concat(),
        };
        let verifier = summary.check().unwrap();
        split::finish(&summary, &verifier, sums, &wires[1..2], &mut crate::OsRng).unwrap()
    }

    #[test]
    fn setup_cannot_mark_the_proof_of_a_chosen_witness() {
        let mut random = ChaCha20Rng::seed_from_u64(4);
        let [tau, beta, delta] = [(); 3].map(|()| secret::<Fr>(&mut random));
        let wires = [1, 32, 3, 9].map(Fr::from);
        // Choose alpha so that the proof's point A is infinity before randomness is added. The rows
        // of the matrix A select these wires.
        let rows = [2, 3, 0, 1].map(|wire| wires[wire]);
        let sum: Fr = rows
            .iter()
            .zip(&*lagrange(4, &*tau))
            .map(|(row, at_tau)| row * at_tau)
            .sum();
        let mut key = initial_key(&cubic(), &basis(4, &*tau, &-sum, &beta, &delta)).unwrap();
        let source = Source::Person { name: None };
        contribute::record(&mut key, &delta, point(&mut random), source);
        assert_eq!(curves::msm::msm(&key.a_g1, &wires), -key.verifying.alpha_g1);

        assert_eq!(prove_in_jobs(&key, &wires, false), None);
        assert!(!prove_in_jobs(&key, &wires, true).unwrap().a.is_zero());

        let proof = Prover::new(key)
            .unwrap()
            .prove(&wires, &mut random)
            .unwrap();
        assert!(!proof.a.is_zero());
    }

    #[test]
    fn local_setup_creates_one_contribution_that_changes_delta() {
        let key = insecure_setup(&cubic(), &mut ChaCha20Rng::seed_from_u64(2)).unwrap();
        assert_eq!(key.ceremony.contributions.len(), 1);
        assert_ne!(key.verifying.delta_g2, key.verifying.gamma_g2);
        assert_eq!(key.verifying.gamma_g2, G2Affine::generator());
        assert_eq!(
            Bn254::pairing(key.delta_g1, G2Affine::generator()),
            Bn254::pairing(G1Affine::generator(), key.verifying.delta_g2)
        );
    }

    #[test]
    fn two_runs_of_the_local_setup_use_different_secrets() {
        let mut random = ChaCha20Rng::seed_from_u64(3);
        let [one, two] = [(); 2].map(|()| insecure_setup(&cubic(), &mut random).unwrap());
        assert_ne!(one.verifying.alpha_g1, two.verifying.alpha_g1);
        assert_ne!(one.beta_g1, two.beta_g1);
        assert_ne!(one.delta_g1, two.delta_g1);
        assert_ne!(one.h_g1, two.h_g1);
    }
}
