//! The statement that is proved, as the verifier sees it.

use anyhow::{Result, ensure};
use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::merkle::Tree;
use gadgets::poseidon::hash;
use merkle_proof::statement::TREE;
use serde::{Deserialize, Serialize};

use crate::step::State;

/// The statement that appending `leaves` to a tree with `size` leaves and the root `from` gives the
/// root `to`. It is the content of `public.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// The root before the change.
    #[serde(with = "proof::field_text")]
    pub from: Fr,
    /// The number of leaves before the change, which is the position of the first new leaf. The
    /// proof shows that this position was empty, not that the positions before it are used. So
    /// a verifier must know `size` as well as `from`.
    pub size: u64,
    /// The root after the change.
    #[serde(with = "proof::field_text")]
    pub to: Fr,
    /// The new leaves, in order.
    #[serde(with = "proof::field_text")]
    pub leaves: Vec<Fr>,
}

impl Claim {
    /// Returns the true claim for appending `leaves` to `tree`.
    pub fn new(tree: &Tree<3>, leaves: Vec<Fr>) -> Result<Self> {
        let mut after = tree.clone();
        after.append(&leaves)?;
        let claim = Self {
            from: tree.root(),
            size: tree.leaves(),
            to: after.root(),
            leaves,
        };
        claim.check()?;
        Ok(claim)
    }

    /// Checks the conditions that need no proof.
    pub fn check(&self) -> Result<()> {
        ensure!(!self.leaves.is_empty(), "the list of new leaves is empty");
        ensure!(
            !self.leaves.contains(&Fr::ZERO),
            "a new leaf is 0, which marks an empty position"
        );
        ensure!(
            self.leaves.len() as u64 <= TREE.capacity().saturating_sub(self.size),
            "the tree can have only {} leaves",
            TREE.capacity()
        );
        Ok(())
    }

    /// Returns the state before the first step.
    #[must_use]
    pub fn first_state(&self) -> State {
        State {
            root: self.from,
            size: self.size,
            digest: Fr::ZERO,
        }
    }

    /// Returns the state after the last step. Computes one hash for each leaf.
    #[must_use]
    pub fn last_state(&self) -> State {
        let leaves = self.leaves.iter();
        State {
            root: self.to,
            size: self.size + leaves.len() as u64,
            digest: leaves.fold(Fr::ZERO, |digest, leaf| hash(&[digest, *leaf])),
        }
    }
}
