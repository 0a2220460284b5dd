//! Checks many KZG openings with one pairing check. See Bünz, Chiesa, Mishra and Spooner,
//! "Proof-Carrying Data from Accumulation Schemes" (2020), section 8.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Returns two points with left = tau * right exactly if the opening is valid. `right` is the
/// proof.
pub fn defer(opening: &Opening) -> Accumulator {
    todo!("defer")
}

/// Returns true if left = tau * right.
pub fn decide(setup: &Setup, accumulator: &Accumulator) -> bool {
    todo!("decide")
}

/// Returns a number that a prover cannot know before it has chosen all arguments.
pub fn challenge(accumulator: &Accumulator, openings: &[Opening]) -> Fr {
    todo!("challenge")
}

/// Adds the openings to the accumulator, with the weights r, r^2, and so on. r is the challenge.
pub fn fold(accumulator: &Accumulator, openings: &[Opening]) -> Accumulator {
    todo!("fold")
}

/// Returns true if the accumulator and the openings of all steps are valid. Calls `decide` once.
pub fn verify_all(setup: &Setup, accumulator: &Accumulator, steps: &[Vec<Opening>]) -> bool {
    todo!("verify_all")
}
