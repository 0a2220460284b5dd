//! Binds any number of public values (*words*) to a proof with three public inputs.
//!
//! # What it is
//!
//! A public input costs a contract 7,000 gas. A word of a payload costs about 100 gas and 42
//! constraints, so a payload is cheaper for four words or more. The contract's part is
//! `Payload.sol`.
//!
//! # What it guarantees
//!
//! If a proof is valid for the [`inputs`] of the verifier's words, the circuit had the same words.
//! The commitment fixes the circuit's words before the prover knows the challenge, and the
//! challenge also depends on the verifier's words. Two different lists of at most n words are two
//! polynomials, which have the same value for at most n of the r possible challenges (the
//! Schwartz-Zippel lemma).
//!
//! # Limits
//!
//! The verifier must compute challenge and evaluation itself. It may take the commitment from the
//! prover. The commitment is not hiding: all words must be public.
//!
//! # How it works
//!
//! ```text
//! commitment = s_k,  s_0 = n,  s_(i+1) = Poseidon(s_i, the next 15 words)      computed by the circuit
//! challenge  = keccak256(commitment, w_1, ..., w_n) mod r                      computed by the verifier
//! evaluation = challenge^n + w_1 challenge^(n-1) + ... + w_n                   computed by both
//! ```

use ark_bn254::Fr;
use ark_ff::Field;

use crate::context;
use crate::encoding::number_bytes;
use crate::poseidon::{MAX_INPUTS, hash, hash_variables};
use crate::prelude::*;

const WORDS_PER_HASH: usize = MAX_INPUTS - 1;

/// Returns the public inputs for a list of words: commitment, challenge and evaluation.
#[must_use]
pub fn inputs(words: &[Fr]) -> [Fr; 3] {
    let chunks = words.chunks(WORDS_PER_HASH);
    let commitment = chunks.fold(Fr::from(words.len() as u64), |state, chunk| {
        hash(&[&[state], chunk].concat())
    });

    let hashed = [&commitment].into_iter().chain(words).copied();
    let challenge = context::hash(&hashed.map(number_bytes).collect::<Vec<_>>());

    let evaluation = words
        .iter()
        .fold(Fr::ONE, |sum, word| sum * challenge + word);
    [commitment, challenge, evaluation]
}

/// Constrains the three public inputs `public` to be the payload of `words`.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn enforce(public: &[FpVar<Fr>; 3], words: &[FpVar<Fr>]) -> Result<(), SynthesisError> {
    let [commitment, challenge, evaluation] = public;
    let mut state = FpVar::constant(Fr::from(words.len() as u64));
    for chunk in words.chunks(WORDS_PER_HASH) {
        state = hash_variables(&[&[state], chunk].concat())?;
    }
    state.enforce_equal(commitment)?;

    let mut sum = FpVar::one();
    for word in words {
        sum = sum * challenge + word;
    }
    sum.enforce_equal(evaluation)
}
