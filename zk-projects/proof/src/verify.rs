//! The verifier of [Groth16], section 3.2.
//!
//! A proof (A, B, C) of the public inputs x is accepted if
//!
//! ```text
//! e(A, B) = e(alpha, beta) * e(sum of x_i IC_i, gamma) * e(C, delta)        x_0 = 1
//! ```
//!
//! The verifier guarantees that the key was checked ([`VerifyingKey::check`]), that the number of
//! inputs is the key's, that each input is in the range that its statement declares, and that the
//! proof's points are on their curves and in the subgroup. An [`Fr`] is always below
//! r: the functions that read text or bytes refuse other numbers
//! ([`crate::files::json::read_public`], [`crate::field_text`]). They compare with r, not with the
//! base field's larger q.
//!
//! The verifier does not guarantee that a proof is new. Anyone can turn a proof into another proof
//! of the same statement (with A/t and tB). To recognise a repeated proof, use a nullifier.
//!
//! ark-groth16 evaluates the equation, so an independent library checks each proof of our prover.
//! It does not make the checks above: for example, it ignores surplus inputs.
//!
//! [Groth16]: https://eprint.iacr.org/2016/260

use ark_ec::short_weierstrass::Affine;
use ark_ff::{BigInteger, PrimeField};
use ark_groth16::{Groth16, PreparedVerifyingKey, prepare_verifying_key};
use curves::{Bn254, Curve, Fr, G1Affine, G2Affine, Group};

use crate::key::{KeyError, VerifyingKey};
use crate::statement::{Range, Statement};
use curves::encoding::{EncodingError, Point};

/// A Groth16 proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Proof<E: Curve = Bn254> {
    /// The point A of the proof.
    pub a: G1Affine<E>,
    /// The point B of the proof.
    pub b: G2Affine<E>,
    /// The point C of the proof.
    pub c: G1Affine<E>,
}

impl<E: Curve> From<Proof<E>> for ark_groth16::Proof<E> {
    fn from(Proof { a, b, c }: Proof<E>) -> Self {
        Self { a, b, c }
    }
}

impl<E: Curve> From<ark_groth16::Proof<E>> for Proof<E> {
    fn from(ark_groth16::Proof { a, b, c }: ark_groth16::Proof<E>) -> Self {
        Self { a, b, c }
    }
}

/// Reasons why a proof is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The number of public inputs is not the number that the key requires.
    #[error("there are {found} public inputs, but the key is for {expected}")]
    Inputs {
        /// Number of inputs that were given.
        found: usize,
        /// Number of inputs that the key has.
        expected: usize,
    },
    /// A public input lies outside of the range that its statement declares.
    #[error("public input {name} is not below 2^{bits}")]
    OutOfRange {
        /// Name of the input.
        name: String,
        /// Number of bits that the statement allows.
        bits: u32,
    },
    /// A point of the proof is not on its curve or not in the subgroup.
    #[error("point {name} of the proof: {error}")]
    Point {
        /// Name of the point: `A`, `B` or `C`.
        name: &'static str,
        /// Why the point is invalid.
        error: EncodingError,
    },
    /// The equation does not hold: the proof is invalid, or it is for other public inputs or
    /// another circuit.
    #[error("invalid proof: it does not match these public inputs and this verification key")]
    Rejected,
}

/// Reasons why a key cannot verify proofs of a statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifierError {
    /// The key must not be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The key is for a different number of public inputs.
    #[error("the key is for {found} public inputs, but {statement} has {expected}")]
    Inputs {
        /// Name of the statement.
        statement: &'static str,
        /// Number of inputs that the key has.
        found: usize,
        /// Number of inputs that the statement has.
        expected: usize,
    },
}

/// A verification key with precomputed pairings.
#[derive(Debug, Clone)]
pub struct Verifier<E: Curve = Bn254> {
    key: VerifyingKey<E>,
    prepared: PreparedVerifyingKey<E>,
    /// Name and allowed range of each public input, in order. Empty if no ranges were set.
    ranges: Vec<(String, Range)>,
}

impl<E: Curve> Verifier<E> {
    /// Prepares a key for proofs of any circuit; its public inputs may have any values of the
    /// field.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the key must not be used.
    #[inline(never)]
    pub fn new(key: VerifyingKey<E>) -> Result<Self, KeyError> {
        key.check()?;
        Ok(Self::from_checked(key))
    }

    /// Prepares a key that was checked before.
    pub(crate) fn from_checked(key: VerifyingKey<E>) -> Self {
        Self {
            prepared: prepare_verifying_key(&key.clone().into()),
            ranges: Vec::new(),
            key,
        }
    }

    /// Sets the name and the allowed range of each public input, in order. Inputs without an entry
    /// may be any field element.
    #[must_use]
    pub fn with_ranges(self, ranges: impl IntoIterator<Item = (String, Range)>) -> Self {
        let ranges = ranges.into_iter().collect();
        Self { ranges, ..self }
    }

    /// Returns the verification key.
    #[must_use]
    pub fn key(&self) -> &VerifyingKey<E> {
        &self.key
    }

    /// Verifies a proof of public inputs in the statement's order.
    ///
    /// # Errors
    ///
    /// [`VerifyError`]: the proof is not valid.
    #[inline(never)]
    pub fn verify(&self, inputs: &[Fr<E>], proof: &Proof<E>) -> Result<(), VerifyError> {
        // ark-groth16 ignores surplus inputs, so a caller could otherwise trust a value that the
        // proof does not cover.
        self.check_inputs(inputs)?;
        // Soundness is proved only for elements of G1 and G2. On other points, the pairing
        // computation need not be bilinear.
        check_point("A", proof.a)?;
        check_point("B", proof.b)?;
        check_point("C", proof.c)?;

        // Vfy of Groth16, section 3.2: the QAP identity A(X) B(X) - C(X) = h(X) t(X), checked in
        // the exponent at the secret point tau. alpha and beta force all three points to use the
        // same wire values. gamma and delta separate the public inputs' term from the proof's C,
        // which could otherwise cancel it.
        if Groth16::<E>::verify_proof(&self.prepared, &(*proof).into(), inputs) == Ok(true) {
            Ok(())
        } else {
            Err(VerifyError::Rejected)
        }
    }

    fn check_inputs(&self, inputs: &[Fr<E>]) -> Result<(), VerifyError> {
        let found = inputs.len();
        let expected = self.key.num_public();
        if found != expected {
            return Err(VerifyError::Inputs { found, expected });
        }

        for (value, (name, range)) in inputs.iter().zip(&self.ranges) {
            if let Range::Bits(bits) = *range
                && value.into_bigint().num_bits() > bits
            {
                return Err(VerifyError::OutOfRange {
                    name: name.clone(),
                    bits,
                });
            }
        }
        Ok(())
    }
}

impl Verifier {
    /// Prepares a key for proofs of a statement. The verifier also checks the range of each public
    /// input.
    ///
    /// # Errors
    ///
    /// The key must not be used, or is for a different number of public inputs.
    pub fn from_statement<S: Statement>(key: VerifyingKey) -> Result<Self, VerifierError> {
        let verifier = Self::new(key)?;
        let found = verifier.key.num_public();
        let expected = S::PUBLIC_INPUTS.len();
        if found != expected {
            return Err(VerifierError::Inputs {
                statement: S::NAME,
                found,
                expected,
            });
        }

        let inputs = S::PUBLIC_INPUTS.iter();
        Ok(verifier.with_ranges(inputs.map(|input| (input.name.to_owned(), input.range))))
    }
}

fn check_point<P: Group>(name: &'static str, point: Affine<P>) -> Result<(), VerifyError> {
    let error = if !point.is_on_curve() {
        EncodingError::NotOnCurve
    } else if !point.in_subgroup() {
        EncodingError::NotInSubgroup
    } else {
        return Ok(());
    };
    Err(VerifyError::Point { name, error })
}
