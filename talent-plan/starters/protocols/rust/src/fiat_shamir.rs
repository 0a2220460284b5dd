//! Your forgeries against the verifiers in weak.rs, and your repair. See zk-fiat-shamir.md.

use super::field::F;
use super::polynomial::Polynomial;
use super::weak::{Evaluation, Square};

/// Stage `statement`: proves a wrong value of your choice.
pub fn forge_value(polynomial: Polynomial, point: F) -> Evaluation {
    Evaluation {
        polynomial,
        point,
        value: F::ZERO,
        quotient: Polynomial::default(),
    }
}

/// Stage `commitment`: proves this wrong value.
pub fn forge_quotient(polynomial: Polynomial, point: F, value: F) -> Evaluation {
    Evaluation {
        polynomial,
        point,
        value,
        quotient: Polynomial::default(),
    }
}

/// Stage `grinding`: proves in `FEW_ROUNDS` rounds that `y` is a square, although it is not.
pub fn grind(y: F) -> Square {
    Square {
        y,
        commitments: Vec::new(),
        responses: Vec::new(),
    }
}

/// Stage `ambiguity`: proves the same in `MANY_ROUNDS` rounds, for a non-square of your choice.
pub fn forge_digits() -> Square {
    Square {
        y: F::new(11),
        commitments: Vec::new(),
        responses: Vec::new(),
    }
}

/// Stage `transcript`: a record of all messages of a proof.
#[derive(Default)]
pub struct Transcript {}

impl Transcript {
    /// Records a message.
    pub fn append(&mut self, _label: &str, _values: &[F]) {}

    /// Returns a challenge that depends on all earlier calls.
    pub fn challenge(&mut self) -> F {
        F::ZERO
    }
}

/// Stage `repair`: returns a challenge for `Evaluation::passes` that allows no forgery.
pub fn challenge(claim: &Evaluation) -> F {
    claim.challenge_without_value()
}
