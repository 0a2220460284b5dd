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
//! e(alpha, beta) and the lines of gamma and delta do not depend on the proof and are computed once
//! per key. The rest is a product of three Miller loops and one final exponentiation.
//!
//! [Groth16]: https://eprint.iacr.org/2016/260

use std::ops::Neg;

use ark_bn254::{Bn254, Fr, G1Affine, G1Projective, G2Affine};
use ark_ec::pairing::{Pairing, PairingOutput};
use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::{BigInteger, PrimeField};

use crate::key::{KeyError, VerifyingKey};
use crate::statement::{Range, Statement};
use bn254::curve::{EncodingError, Point};

type Prepared = <Bn254 as Pairing>::G2Prepared;

/// A Groth16 proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Proof {
    /// The point A of the proof.
    pub a: G1Affine,
    /// The point B of the proof.
    pub b: G2Affine,
    /// The point C of the proof.
    pub c: G1Affine,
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
pub struct Verifier {
    key: VerifyingKey,
    alpha_beta: PairingOutput<Bn254>,
    minus_gamma: Prepared,
    minus_delta: Prepared,
    ranges: Vec<(String, Range)>,
}

impl Verifier {
    /// Prepares a key for proofs of any circuit; its public inputs may have any values of the
    /// field.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the key must not be used.
    pub fn new(key: VerifyingKey) -> Result<Self, KeyError> {
        key.check()?;
        Ok(Self::from_checked(key))
    }

    /// Prepares a key that was checked before.
    pub(crate) fn from_checked(key: VerifyingKey) -> Self {
        Self {
            alpha_beta: Bn254::pairing(key.alpha_g1, key.beta_g2),
            minus_gamma: key.gamma_g2.neg().into(),
            minus_delta: key.delta_g2.neg().into(),
            ranges: Vec::new(),
            key,
        }
    }

    /// Prepares a key for proofs of a statement. The verifier also checks the range of each public
    /// input.
    ///
    /// # Errors
    ///
    /// The key must not be used, or is for a different number of public inputs.
    pub fn from_statement<S: Statement>(key: VerifyingKey) -> Result<Self, VerifierError> {
        let verifier = Self::new(key)?;
        let (found, expected) = (verifier.key.public(), S::PUBLIC_INPUTS.len());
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

    /// Sets the name and the allowed range of each public input, in order. Inputs without an entry
    /// may be any field element.
    #[must_use]
    pub fn with_ranges(self, ranges: impl IntoIterator<Item = (String, Range)>) -> Self {
        let ranges = ranges.into_iter().collect();
        Self { ranges, ..self }
    }

    /// Returns the verification key.
    #[must_use]
    pub fn key(&self) -> &VerifyingKey {
        &self.key
    }

    /// Verifies a proof of public inputs in the statement's order.
    ///
    /// # Errors
    ///
    /// [`VerifyError`]: the proof is not valid.
    pub fn verify(&self, inputs: &[Fr], proof: &Proof) -> Result<(), VerifyError> {
        self.check_inputs(inputs)?;
        check_points(proof)?;
        let inputs = self.sum_of_inputs(inputs).into_affine();
        let product = Bn254::multi_pairing(
            [proof.a, inputs, proof.c],
            [
                proof.b.into(),
                self.minus_gamma.clone(),
                self.minus_delta.clone(),
            ],
        );
        if product == self.alpha_beta {
            Ok(())
        } else {
            Err(VerifyError::Rejected)
        }
    }

    fn check_inputs(&self, inputs: &[Fr]) -> Result<(), VerifyError> {
        let (found, expected) = (inputs.len(), self.key.public());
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

    fn sum_of_inputs(&self, inputs: &[Fr]) -> G1Projective {
        let points = self.key.ic[1..].iter().zip(inputs);
        points.fold(self.key.ic[0].into_group(), |sum, (point, input)| {
            sum + *point * input
        })
    }
}

fn check_points(proof: &Proof) -> Result<(), VerifyError> {
    let points = [
        ("A", proof.a.is_on_curve(), true),
        ("B", proof.b.is_on_curve(), proof.b.in_subgroup()),
        ("C", proof.c.is_on_curve(), true),
    ];
    for (name, on_curve, in_subgroup) in points {
        let error = match (on_curve, in_subgroup) {
            (true, true) => continue,
            (true, false) => EncodingError::NotInSubgroup,
            (false, _) => EncodingError::NotOnCurve,
        };
        return Err(VerifyError::Point { name, error });
    }
    Ok(())
}
