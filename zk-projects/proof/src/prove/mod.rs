//! The prover of [Groth16], section 3.2, for keys of snarkjs.
//!
//! The prover first computes a proof without randomness from the wires w. Then it hides the witness
//! with random numbers r and s:
//!
//! ```text
//! A0 = alpha + sum of w_i A_i                  A = A0 / r
//! B0 = beta  + sum of w_i B_i                  B = r (B0 + s delta)
//! C0 = sum of w_i L_i + sum of h_i H_i         C = C0 + s A0             L only of wires that are not public
//! ```
//!
//! A and B are uniformly random, and the verifier's equation determines C. So the proof has the
//! same distribution as in the paper ([BKSV20], theorem 3). Unlike the paper's formulas, these
//! almost never need B in G1, which saves a multi-scalar multiplication.
//!
//! The paper divides P = A(X) B(X) - C(X), whose zeros are the domain's points, by the polynomial Z
//! that vanishes there. snarkjs' keys make the division unnecessary: their H_i are the Lagrange
//! points of the domain of *twice* the size with odd index, divided by delta. P is zero at the
//! points with even index, so P(tau) is the sum of P's values at the points with odd index (the odd
//! coset), each times its Lagrange point. These values are the h_i. The key needs no matrix C,
//! because on the domain C is the product of A and B.
//!
//! Each list of the key is needed only once, and in order. So [`prove_from_file`] holds only a
//! piece of each list. Its memory is the witness, up to five values for each point
//! of the domain, and buffers whose size does not depend on the circuit.
//!
//! The prover verifies each proof before it returns the proof. For a witness that does not satisfy
//! the circuit it returns an error. If the constraints are given, the error names the first
//! constraint that is not satisfied. r and s come from the caller's cryptographic source:
//! with a guessable source the proof would still verify, but reveal the witness. Copies of the
//! witness, its digits, and the lists of points that these select are wiped from the heap.
//!
//! The prover does not run in constant time: the duration depends on the witness (zeros are
//! skipped). Do not prove where an attacker can measure the time precisely.
//!
//! [BKSV20]: https://eprint.iacr.org/2020/811
//! [Groth16]: https://eprint.iacr.org/2016/260

mod arkworks;
pub mod split;

use ark_ec::CurveGroup;
use ark_ec::scalar_mul::glv::GLVConfig;
use ark_ec::short_weierstrass::{Affine, Projective};
use ark_ff::{One, Zero};
use curves::{Bn254, Curve, Fr, G1Affine, G1Projective, G2Affine, G2Projective, ScalarField};
use rand_chacha::rand_core::CryptoRngCore;

use crate::files::zkey::KeyFile;
use crate::key::stream::{KeyStream, Pieces};
use crate::key::{KeyError, ProvingKey, ReadError};
use crate::r1cs::R1cs;
use crate::verify::{Proof, Verifier, VerifyError};
pub use arkworks::ArkworksKey;
use curves::msm::{Sum, Windows};
use curves::scalar::Scalar;
use curves::{Group, Wiped};
use ptau::ceremony::secret;

/// Reasons why proving fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProveError {
    /// The witness has a different number of wires than the key.
    #[error(
        "the witness has {found} values, but the key's circuit has {expected} wires: create the key and the witness from the same compilation of the circuit"
    )]
    Wires {
        /// Number of values in the witness.
        found: usize,
        /// Number of wires of the key.
        expected: usize,
    },
    /// The witness does not begin with 1, the value of the constant wire.
    #[error("the first value of the witness is not 1")]
    NoConstant,
    /// The constraints have a different number of wires or public inputs than the key.
    #[error(
        "the constraints do not belong to this key: the number of wires or of public inputs differs"
    )]
    ForeignConstraints,
    /// The witness does not satisfy the constraint with this index.
    #[error("the witness does not satisfy constraint {0}")]
    Unsatisfied(usize),
    /// The proof does not verify: the witness does not satisfy the key's circuit, or the key is
    /// broken.
    #[error(
        "the proof does not verify ({0}): the witness does not satisfy the circuit of this key"
    )]
    Rejected(VerifyError),
    /// [`Backend::Arkworks`] was chosen for BLS12-381.
    #[error("ark-groth16 is built in only for BN254: use the default prover")]
    NoBackend,
    /// The file of the key is refused. Only [`prove_from_file`] returns this error.
    #[error(transparent)]
    Key(#[from] ReadError),
}

impl ProveError {
    /// If the proof was rejected, names the first constraint that the witness does not satisfy.
    ///
    /// # Panics
    ///
    /// If the constraints have another number of wires than the key.
    #[must_use]
    pub fn with_constraint<E: Curve>(self, r1cs: &R1cs<E>, wires: &[Fr<E>]) -> Self {
        match self {
            Self::Rejected(_) => r1cs
                .first_unsatisfied(wires)
                .map_or(self, Self::Unsatisfied),
            other => other,
        }
    }
}

/// The implementation that computes a proof. Both use the same keys, and the same checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// The prover of this module.
    Keyproof,
    /// ark-groth16, for BN254 only. It is slower, copies the key, and does not wipe the witness
    /// from memory.
    Arkworks,
}

/// Computes a proof from the witness and the blinding factors r and s.
type Compute<E> = fn(&Prover<E>, &[Fr<E>], &Fr<E>, &Fr<E>) -> Result<Proof<E>, ReadError>;

/// A checked proving key in memory, for any number of proofs.
#[derive(Debug, Clone)]
pub struct Prover<E: Curve = Bn254> {
    key: ProvingKey<E>,
    verifier: Verifier<E>,
    /// The backend. As a function, ark-groth16's prover stays out of programs that never choose
    /// it, such as the prover for browsers.
    compute: Compute<E>,
}

impl<E: Curve> Prover<E> {
    /// Checks a proving key.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the key must not be used.
    #[inline(never)]
    pub fn new(key: ProvingKey<E>) -> Result<Self, KeyError> {
        key.check_subgroup()?;
        Self::with_subgroup_checked(key)
    }

    /// Prepares a key as [`Self::new`] does, but does not check that its points are in the
    /// subgroup. Use this function only for a key that passed this check before.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the key must not be used.
    #[inline(never)]
    pub fn with_subgroup_checked(key: ProvingKey<E>) -> Result<Self, KeyError> {
        key.check()?;
        Ok(Self {
            verifier: Verifier::from_checked(key.verifying.clone()),
            compute: Self::assemble,
            key,
        })
    }

    /// Returns the proving key.
    #[must_use]
    pub fn key(&self) -> &ProvingKey<E> {
        &self.key
    }

    /// Returns the verifier for the same key.
    #[must_use]
    pub fn verifier(&self) -> &Verifier<E> {
        &self.verifier
    }

    /// Returns the public inputs of a witness.
    ///
    /// # Panics
    ///
    /// If the witness has fewer wires than the key has public inputs.
    #[must_use]
    pub fn public_inputs<'a>(&self, wires: &'a [Fr<E>]) -> &'a [Fr<E>] {
        &wires[1..=self.key.num_public()]
    }

    /// Creates a proof from the values of all wires, on all cores, and verifies the proof.
    ///
    /// # Errors
    ///
    /// [`ProveError`].
    #[inline(never)]
    pub fn prove(
        &self,
        wires: &[Fr<E>],
        random: &mut dyn CryptoRngCore,
    ) -> Result<Proof<E>, ProveError> {
        let compute = |r: &Fr<E>, s: &Fr<E>| (self.compute)(self, wires, r, s);
        checked_proof(&self.verifier, self.key.wires, wires, random, compute)
    }

    /// Creates a proof like [`Self::prove`]. If the witness is wrong, the error names the first
    /// constraint that is not satisfied.
    ///
    /// # Errors
    ///
    /// [`ProveError`].
    pub fn prove_constraints(
        &self,
        r1cs: &R1cs<E>,
        wires: &[Fr<E>],
        random: &mut dyn CryptoRngCore,
    ) -> Result<Proof<E>, ProveError> {
        if r1cs.wires != self.key.wires || r1cs.num_public() as usize != self.key.num_public() {
            return Err(ProveError::ForeignConstraints);
        }
        let proof = self.prove(wires, random);
        proof.map_err(|error| error.with_constraint(r1cs, wires))
    }

    fn assemble(&self, wires: &[Fr<E>], r: &Fr<E>, s: &Fr<E>) -> Result<Proof<E>, ReadError> {
        assemble(self.key.stream(), wires, r, s)
    }
}

impl Prover {
    /// Chooses the implementation. The default is [`Backend::Keyproof`].
    #[must_use]
    pub fn with_backend(self, backend: Backend) -> Self {
        let compute = match backend {
            Backend::Keyproof => Self::assemble,
            Backend::Arkworks => Self::assemble_with_arkworks,
        };
        Self { compute, ..self }
    }

    fn assemble_with_arkworks(
        &self,
        wires: &[Fr<Bn254>],
        r: &Fr<Bn254>,
        s: &Fr<Bn254>,
    ) -> Result<Proof<Bn254>, ReadError> {
        Ok(ArkworksKey::new(self.key.clone()).prove(wires, r, s))
    }
}

/// Creates and verifies one proof like [`Prover::prove`], without loading the key into memory.
///
/// Makes all checks of the key except [`KeyFile::check_subgroup`]. Use this function only for a key
/// that passed that check.
///
/// # Errors
///
/// [`ProveError`].
#[inline(never)]
pub fn prove_from_file<E: Curve>(
    file: &KeyFile<'_, E>,
    wires: &[Fr<E>],
    random: &mut dyn CryptoRngCore,
) -> Result<Proof<E>, ProveError> {
    let verifier = file.prepare()?;
    let compute = |r: &Fr<E>, s: &Fr<E>| assemble(file.stream()?, wires, r, s);
    checked_proof(verifier, file.wires(), wires, random, compute)
}

/// Checks the shape of the witness, calls `compute` with r and s, and verifies its proof.
fn checked_proof<E: Curve>(
    verifier: &Verifier<E>,
    key_wires: u32,
    wires: &[Fr<E>],
    random: &mut dyn CryptoRngCore,
    compute: impl FnOnce(&Fr<E>, &Fr<E>) -> Result<Proof<E>, ReadError>,
) -> Result<Proof<E>, ProveError> {
    let found = wires.len();
    let expected = key_wires as usize;
    if found != expected {
        return Err(ProveError::Wires { found, expected });
    }
    if !wires[0].is_one() {
        return Err(ProveError::NoConstant);
    }

    let proof = compute(&secret(random), &secret(random))?;
    let public = &wires[1..=verifier.key().num_public()];
    verifier
        .verify(public, &proof)
        .map_err(ProveError::Rejected)?;
    Ok(proof)
}

/// Computes the three points of a proof at the same time. While one of them has work for only one
/// core, the others use the remaining cores.
fn assemble<E: Curve>(
    key: KeyStream<'_, E>,
    wires: &[Fr<E>],
    r: &Fr<E>,
    s: &Fr<E>,
) -> Result<Proof<E>, ReadError> {
    let verifying = key.verifying;
    let scalars = Scalar::from_elements(wires);
    let windows = Windows::for_scalars(&[&scalars]);

    // A0, B0 and C0 are the A, B and C of Prove in Groth16, section 3.2, for r = s = 0. The paper
    // writes a_i for the wires, x for tau, and u_i, v_i, w_i for the QAP polynomials.
    //
    // A0 = alpha + sum of a_i u_i(x). Also returns B0 in G1 if `blind` needs it.
    let compute_a0 = || -> Result<(G1Projective<E>, G1Projective<E>), ReadError> {
        let a0 = msm(key.a_g1, &scalars, &windows)? + verifying.alpha_g1;
        if a0.is_zero() {
            return Ok((a0, msm(key.b_g1, &scalars, &windows)? + key.beta_g1));
        }
        Ok((a0, G1Projective::<E>::zero()))
    };

    // B0 = beta + sum of a_i v_i(x), in G2 so that the verifier can pair it with A.
    let compute_b0 = || msm(key.b_g2, &scalars, &windows).map(|sum| sum + verifying.beta_g2);

    // C0 = (sum of a_i (beta u_i(x) + alpha v_i(x) + w_i(x)) + h(x) t(x)) / delta, over the private
    // wires only. The verifier adds the public wires' terms, which binds the proof to its inputs.
    let compute_c0 = || {
        // The rows of the matrices times the wires are the values of A(X) and B(X) on the domain.
        // For a valid witness, their products are the values of C(X).
        let rows = (key.multiply)(wires)?;

        // A(X) B(X) - C(X) is the paper's h(X) t(X). Its degree is at most 2n - 2, so its n zeros
        // on the domain do not determine it. FFTs give its n values on the coset.
        //
        // There is no division by the vanishing polynomial t(X): the proof needs only
        // h(tau) t(tau) / delta, which the key's H points interpolate from these values. An invalid
        // witness goes unnoticed here, but its C(X) differs from the one that the key's L and IC
        // points yield, so the proof fails verification.
        let private = &scalars[verifying.num_public() + 1..];
        unblinded_c::<E>(key.h_g1, ScalarField::quotient(rows), key.l_g1, private)
    };

    let ((b0, a0), c0) = rayon::join(|| rayon::join(compute_b0, compute_a0), compute_c0);
    let (a, b_g1) = a0?;
    let unblinded = Unblinded {
        a,
        b_g1,
        b_g2: b0?,
        c: c0?,
    };
    Ok(unblinded.blind(key.delta_g1, verifying.delta_g2, r, s))
}

/// A0, B0 and C0: a valid proof that does not hide the witness yet.
struct Unblinded<E: Curve> {
    a: G1Projective<E>,
    /// Used only if `a` is zero.
    b_g1: G1Projective<E>,
    b_g2: G2Projective<E>,
    c: G1Projective<E>,
}

impl<E: Curve> Unblinded<E> {
    /// Hides the witness with the random numbers r and s.
    fn blind(
        mut self,
        delta_g1: G1Affine<E>,
        delta_g2: G2Affine<E>,
        r: &Fr<E>,
        s: &Fr<E>,
    ) -> Proof<E> {
        if self.a.is_zero() {
            // A malicious setup can cause this for a witness that it has guessed, and dividing by r
            // would not hide it. A0 = delta gives a valid proof too, if B0 is added to C0.
            self.a = delta_g1.into();
            self.c += self.b_g1;
        }

        // Zero knowledge: A0, B0 and C0 are deterministic, so anyone with the proving key could
        // test a guessed witness against them. The blinded proof still verifies: r cancels in
        // e(A, B) = e(A0, B0) e(s A0, delta), and adding s A0 to C supplies the second factor.
        let times = E::Group2::glv_mul_projective;
        Proof {
            a: (self.a * (Fr::<E>::one() / r)).into_affine(),
            b: times(self.b_g2 + times(delta_g2.into(), *s), *r).into_affine(),
            c: (self.c + self.a * s).into_affine(),
        }
    }
}

/// Returns `C0 = sum of h_i H_i + sum of w_i L_i`. For speed, a single multi-scalar multiplication
/// computes both sums.
fn unblinded_c<E: Curve>(
    h_g1: Pieces<'_, G1Affine<E>>,
    quotient: Wiped<Scalar>,
    l_g1: Pieces<'_, G1Affine<E>>,
    private: &[Scalar],
) -> Result<G1Projective<E>, ReadError> {
    let mut sum = E::Group1::sum(Windows::for_scalars(&[&quotient, private]));
    add_products(&mut sum, h_g1, &quotient)?;
    drop(quotient);
    add_products(&mut sum, l_g1, private)?;
    Ok(sum.finish())
}

fn msm<P: Group>(
    points: Pieces<'_, Affine<P>>,
    scalars: &[Scalar],
    windows: &Windows,
) -> Result<Projective<P>, ReadError> {
    let mut sum = P::sum(windows.clone());
    add_products(&mut sum, points, scalars)?;
    Ok(sum.finish())
}

fn add_products<P: Group>(
    sum: &mut Sum<P>,
    pieces: Pieces<'_, Affine<P>>,
    mut scalars: &[Scalar],
) -> Result<(), ReadError> {
    for points in pieces {
        let points = points?;
        let (piece_scalars, rest) = scalars.split_at(points.len());
        sum.add(&points, piece_scalars);
        scalars = rest;
    }
    Ok(())
}
