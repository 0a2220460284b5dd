//! Checks many KZG openings with one pairing check. See Bünz, Chiesa, Mishra and Spooner,
//! "Proof-Carrying Data from Accumulation Schemes" (2020), section 8.

use crate::types::*;

/// Returns two points with left = tau * right exactly if the opening is valid. `right` is the
/// proof.
///
/// KZG checks commitment - value * G = (tau - point) * proof. Adding point * proof to both sides
/// leaves only tau as a factor, so the equations of different points can be added.
pub fn defer(opening: &Opening) -> Accumulator {
    let difference = opening.commitment - G1::generator() * opening.value;
    Accumulator {
        left: difference + opening.proof * opening.point,
        right: opening.proof,
    }
}

/// Returns true if left = tau * right.
pub fn decide(setup: &Setup, accumulator: &Accumulator) -> bool {
    pairing(accumulator.left, G2::generator()) == pairing(accumulator.right, setup.tau_g2)
}

/// Returns a number that a prover cannot know before it has chosen all arguments.
pub fn challenge(accumulator: &Accumulator, openings: &[Opening]) -> Fr {
    hash("fold", &[accumulator, &openings])
}

/// Adds the openings to the accumulator, with the weights r, r^2, and so on. r is the challenge.
///
/// Without unpredictable weights, the errors of two false openings could cancel.
pub fn fold(accumulator: &Accumulator, openings: &[Opening]) -> Accumulator {
    let r = challenge(accumulator, openings);
    let mut sum = *accumulator;
    let mut weight = Fr::ONE;
    for claim in openings.iter().map(defer) {
        weight *= r;
        sum.left += claim.left * weight;
        sum.right += claim.right * weight;
    }
    sum
}

/// Returns true if the accumulator and the openings of all steps are valid. Calls `decide` once.
pub fn verify_all(setup: &Setup, accumulator: &Accumulator, steps: &[Vec<Opening>]) -> bool {
    let mut folded = *accumulator;
    for openings in steps {
        folded = fold(&folded, openings);
    }
    decide(setup, &folded)
}
