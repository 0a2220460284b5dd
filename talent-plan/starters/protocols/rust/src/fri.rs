//! Your prover and verifier of FRI. See zk-fri.md.

use super::field::F;
use super::messages::{Challenges, Opening, Proof};

/// Stage `fold`: returns the next layer, which has half the size.
pub fn fold(_layer: &[F], _beta: F) -> Vec<F> {
    Vec::new()
}

/// Stage `merkle`: returns the root of the Merkle tree of a layer.
pub fn root(_layer: &[F]) -> F {
    F::ZERO
}

/// Stage `merkle`: returns a value of a layer with its path.
pub fn open(layer: &[F], index: usize) -> Opening {
    Opening {
        value: layer[index],
        path: Vec::new(),
    }
}

/// Stage `prove`: folds `values` once for each beta, and answers the queries.
pub fn prove(_values: &[F], _challenges: &Challenges) -> Proof {
    Proof::default()
}

/// Stages `paths`, `degree` and `shape`: returns whether the proof is valid.
pub fn verify(_challenges: &Challenges, _proof: &Proof) -> bool {
    true
}
