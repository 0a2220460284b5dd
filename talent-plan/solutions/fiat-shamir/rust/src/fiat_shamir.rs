//! Forgeries against the verifiers in weak.rs, and a transcript that prevents them.

use super::field::F;
use super::hash::{hash, to_bytes};
use super::polynomial::Polynomial;
use super::weak::{Evaluation, FEW_ROUNDS, MANY_ROUNDS, Square, bit};

/// Proves a wrong value: fixes any quotient, and solves the verifier's equation for the value.
pub fn forge_value(polynomial: Polynomial, point: F) -> Evaluation {
    let mut claim = Evaluation {
        polynomial,
        point,
        value: F::ZERO,
        quotient: F::ONE.into(),
    };
    let x = claim.challenge_without_value();
    claim.value = claim.polynomial.evaluate(x) - claim.quotient.evaluate(x) * (x - point);
    claim
}

/// Proves this wrong value: the quotient must fit only at x, so a constant is enough.
pub fn forge_quotient(polynomial: Polynomial, point: F, value: F) -> Evaluation {
    let mut claim = Evaluation {
        polynomial,
        point,
        value,
        quotient: Polynomial::default(),
    };
    let x = claim.challenge_without_quotient();
    claim.quotient = ((claim.polynomial.evaluate(x) - value) / (x - point)).into();
    claim
}

/// Prepares each round for the bit 0, and tries other commitments until all bits are 0.
pub fn grind(y: F) -> Square {
    let mut s = F::ONE;
    loop {
        let proof = Square {
            y,
            commitments: vec![s * s; FEW_ROUNDS],
            responses: vec![s; FEW_ROUNDS],
        };
        if proof.passes(FEW_ROUNDS, proof.challenge_from_bytes()) {
            return proof;
        }
        s = s + F::ONE;
    }
}

/// Hashes a row of ones, and then splits it into the square 1 and the non-square 11 as the bits
/// require. This works if the guessed number of elevens is right.
pub fn forge_digits() -> Square {
    let eleven = F::new(11);
    let mut t = F::ONE;
    loop {
        let mut proof = Square {
            y: eleven * t * t,
            commitments: [F::ONE, eleven].repeat(MANY_ROUNDS / 2),
            responses: Vec::new(),
        };

        let challenge = proof.challenge_from_digits();
        // The response must be a square root of the commitment for the bit 0, and of commitment * y
        // for the bit 1. With y = 11 t², the root of 11 y is 11 t.
        let round = |index| match bit(challenge, index) {
            false => (F::ONE, F::ONE),
            true => (eleven, eleven * t),
        };
        (proof.commitments, proof.responses) = (0..MANY_ROUNDS).map(round).unzip();
        if proof.challenge_from_digits() == challenge {
            return proof;
        }
        t = t + F::ONE;
    }
}

/// A record of all messages of a proof. Its bytes can be decoded in only one way.
#[derive(Default)]
pub struct Transcript {
    bytes: Vec<u8>,
}

impl Transcript {
    /// Records a message: a tag, and then both parts with their lengths.
    pub fn append(&mut self, label: &str, values: &[F]) {
        self.bytes.push(b'M');
        self.bytes.extend((label.len() as u64).to_be_bytes());
        self.bytes.extend(label.as_bytes());
        self.bytes.extend((values.len() as u64).to_be_bytes());
        self.bytes.extend(to_bytes(values));
    }

    /// Returns a challenge. The call is recorded too, so that the next challenge differs.
    pub fn challenge(&mut self) -> F {
        self.bytes.push(b'C');
        hash(&self.bytes)
    }
}

/// Returns a challenge that depends on the protocol, the whole statement and the prover's message.
pub fn challenge(claim: &Evaluation) -> F {
    let mut transcript = Transcript::default();
    transcript.append("evaluation proof, version 1", &[]);
    transcript.append("polynomial", &claim.polynomial.0);
    transcript.append("point", &[claim.point]);
    transcript.append("value", &[claim.value]);
    transcript.append("quotient", &claim.quotient.0);
    transcript.challenge()
}
