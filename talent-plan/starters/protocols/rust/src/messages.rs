//! The data that the provers and the verifiers of the lessons `plonk` and `fri` exchange.

use serde::{Deserialize, Serialize};

use super::field::F;
use super::polynomial::Polynomial;

/// PLONK: three columns of the same length, which is a power of two.
pub type Columns = [Vec<F>; 3];

/// PLONK: the label of the first cell of each column.
pub const SHIFTS: [F; 3] = [F::ONE, F::new(31), F::new(31 * 31)];

/// PLONK: the input of the prover.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Wiring {
    /// The value of each cell.
    pub values: Columns,
    /// For each cell, the label of the next cell in its cycle.
    pub targets: Columns,
    pub beta: F,
    pub gamma: F,
}

/// PLONK: the polynomials that show that Z is a correct grand product.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Quotients {
    pub start: Polynomial,
    pub step: Polynomial,
}

/// PLONK: the input of the verifier. The fields after `x` are values of polynomials at `x`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Openings {
    pub rows: usize,
    pub beta: F,
    pub gamma: F,
    pub x: F,
    pub values: [F; 3],
    pub targets: [F; 3],
    pub z: F,
    /// The value of Z at ω · x.
    pub z_next: F,
    pub start: F,
    pub step: F,
}

/// FRI: the size of the first layer, and the random choices of the verifier.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Challenges {
    pub size: usize,
    /// One challenge for each round.
    pub betas: Vec<F>,
    /// One index into the first layer for each query.
    pub positions: Vec<usize>,
}

/// FRI: a value of a layer, with its Merkle path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Opening {
    pub value: F,
    /// The hash of the sibling at each level, beginning at the leaves.
    pub path: Vec<F>,
}

/// FRI: all messages of the prover.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Proof {
    /// For each round, the Merkle root of the layer that the round folds.
    pub roots: Vec<F>,
    /// All values of the layer after the last round.
    pub last: Vec<F>,
    /// `queries[query][round]` opens a pair: first in the lower half, then in the upper half.
    pub queries: Vec<Vec<[Opening; 2]>>,
}
