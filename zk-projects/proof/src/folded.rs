//! The statement of a proof for many steps of one circuit, as `zk-prove fold --r1cs` reads and
//! writes it.

use ark_bn254::Fr;
use serde::{Deserialize, Serialize};

/// The statement that a number of steps lead from one state to another. The first half of a step's
/// public inputs is the state before it, and the second half is the state after it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Run {
    /// Number of steps.
    pub steps: usize,
    /// The state before the first step.
    #[serde(with = "crate::field_text")]
    pub first: Vec<Fr>,
    /// The state after the last step.
    #[serde(with = "crate::field_text")]
    pub last: Vec<Fr>,
}
