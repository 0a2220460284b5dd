//! Polynomial commitments of Kate, Zaverucha and Goldberg (2010), section 3.2.

#![allow(unused_variables, reason = "some functions are not written yet")]

use crate::types::*;

/// Returns f(point).
pub fn evaluate(f: &[Fr], point: Fr) -> Fr {
    todo!("evaluate")
}

/// Divides f by X - point, and returns the quotient without the remainder.
pub fn divide(f: &[Fr], point: Fr) -> Polynomial {
    todo!("divide")
}

/// Returns f(tau) G, or `None` if f has more coefficients than the setup has powers.
pub fn commit(setup: &Setup, f: &[Fr]) -> Option<G1> {
    todo!("commit")
}

/// Proves the value of f at `point`. Returns `None` if f is too long for `commit`.
pub fn open(setup: &Setup, f: &[Fr], point: Fr) -> Option<Opening> {
    todo!("open")
}

/// Returns true if the proof shows the claim of the opening.
pub fn verify(setup: &Setup, opening: &Opening) -> bool {
    todo!("verify")
}

/// Returns a proof that `verify` accepts for any value. `point` is not tau.
pub fn forge(tau: Fr, commitment: G1, point: Fr, value: Fr) -> G1 {
    todo!("forge")
}
