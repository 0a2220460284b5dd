//! Four verifiers that are weak on purpose. Read them, and attack them in fiat_shamir.rs.
//!
//! The stages have their own copy of this file.

use serde::{Deserialize, Serialize};

use super::field::F;
use super::hash::{hash, to_bytes};
use super::polynomial::Polynomial;

/// The claim that `polynomial` has `value` at `point`, with its proof.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Evaluation {
    pub polynomial: Polynomial,
    pub point: F,
    pub value: F,
    /// The proof. An honest prover sends (polynomial - value) / (X - point).
    pub quotient: Polynomial,
}

impl Evaluation {
    /// Returns whether the verifier accepts the proof with the challenge `x`.
    pub fn passes(&self, x: F) -> bool {
        self.polynomial.evaluate(x) - self.value == self.quotient.evaluate(x) * (x - self.point)
    }

    /// Returns the challenge of the stage `statement`.
    pub fn challenge_without_value(&self) -> F {
        let parts = [&self.polynomial.0[..], &[self.point], &self.quotient.0];
        hash(&to_bytes(&parts.concat()))
    }

    /// Returns the challenge of the stage `commitment`.
    pub fn challenge_without_quotient(&self) -> F {
        let parts = [&self.polynomial.0[..], &[self.point, self.value]];
        hash(&to_bytes(&parts.concat()))
    }
}

/// The number of rounds in the stage `grinding`.
pub const FEW_ROUNDS: usize = 10;
/// The number of rounds in the stage `ambiguity`.
pub const MANY_ROUNDS: usize = 30;

/// The claim that `y` is a square, with its proof: one commitment and one response for each round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Square {
    pub y: F,
    pub commitments: Vec<F>,
    pub responses: Vec<F>,
}

impl Square {
    /// Returns whether the verifier accepts the proof. Round i uses bit i of `challenge`.
    pub fn passes(&self, rounds: usize, challenge: F) -> bool {
        let round_passes = |round: usize| {
            let a = self.commitments[round];
            let s = self.responses[round];
            let expected = if bit(challenge, round) { a * self.y } else { a };
            a != F::ZERO && s * s == expected
        };

        self.commitments.len() == rounds
            && self.responses.len() == rounds
            && (0..rounds).all(round_passes)
    }

    /// Returns the challenge of the stage `grinding`.
    pub fn challenge_from_bytes(&self) -> F {
        hash(&to_bytes(&[&[self.y], &self.commitments[..]].concat()))
    }

    /// Returns the challenge of the stage `ambiguity`.
    pub fn challenge_from_digits(&self) -> F {
        let mut text = format!("{}:", self.y.number());
        for commitment in &self.commitments {
            text += &commitment.number().to_string();
        }
        hash(text.as_bytes())
    }
}

/// Returns whether a bit of `challenge` is 1. The lowest bit has the index 0.
pub fn bit(challenge: F, index: usize) -> bool {
    challenge.number() >> index & 1 == 1
}
