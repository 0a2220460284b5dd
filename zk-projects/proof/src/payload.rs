//! The public inputs of a statement that binds its public values with [`gadgets::payload`].

use ark_bn254::Fr;
use serde::{Deserialize, Serialize};

use crate::statement::{InputError, PublicInput};

/// Descriptions of the three inputs, for
/// [`Statement::PUBLIC_INPUTS`](crate::statement::Statement::PUBLIC_INPUTS).
pub const PUBLIC_INPUTS: &[PublicInput] = &[
    PublicInput::field_element("commitment", "the prover: the hash of all public values"),
    PublicInput::field_element("challenge", "the verifier, from commitment and values"),
    PublicInput::field_element("evaluation", "the verifier, from challenge and values"),
];

/// The three public inputs that stand for a list of public values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Payload {
    /// The Poseidon hash of the values.
    #[serde(with = "crate::field_text")]
    pub commitment: Fr,
    /// The keccak256 hash of commitment and values.
    #[serde(with = "crate::field_text")]
    pub challenge: Fr,
    /// The polynomial whose coefficients are 1 and the values, at `challenge`.
    #[serde(with = "crate::field_text")]
    pub evaluation: Fr,
}

impl Payload {
    /// Computes the inputs for a list of public values.
    #[must_use]
    pub fn of(words: &[Fr]) -> Self {
        let [commitment, challenge, evaluation] = gadgets::payload::inputs(words);
        Self {
            commitment,
            challenge,
            evaluation,
        }
    }

    /// Returns the inputs in the order of [`PUBLIC_INPUTS`].
    #[must_use]
    pub fn to_vec(self) -> Vec<Fr> {
        vec![self.commitment, self.challenge, self.evaluation]
    }

    /// Checks that these are the inputs for `words`.
    ///
    /// # Errors
    ///
    /// If they are the inputs for another list.
    pub fn check(&self, words: &[Fr]) -> Result<(), InputError> {
        if *self != Self::of(words) {
            let problem = "is not the payload of the values that the private inputs give";
            return Err(InputError::new("public", problem));
        }
        Ok(())
    }
}
