//! A group's list of leaves, from which a member prepares a proof without a store or a chain.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::PrimeField;
use gadgets::context::keccak;
use gadgets::encoding::number_bytes;
use gadgets::identity::Identity;
use gadgets::merkle::{Path, SMALL_ANONYMITY_SET, Tree};
use gadgets::nullifier;

use crate::statement::{Private, Public, PublicValue, TREE, ValuePath, leaf_of_value};

/// Limits the time that a hostile list can use.
const MAX_LEAVES: usize = 1 << 21;
/// The first bytes of each tombstone. A member's leaf has them with a probability of 2^-94.
const TOMBSTONE_TAG: &[u8; 12] = b"\0\0\0\0\0removed";

/// An error from [`List`]. It does not name the leaf, which would identify the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ListError {
    /// The list has too many leaves.
    #[error("the list has more than {MAX_LEAVES} leaves")]
    TooLong,
    /// The list does not have the root that the verifier expects.
    #[error(
        "the list does not have the expected root, so it is outdated or damaged: get the current list from its publisher"
    )]
    WrongRoot,
    /// The leaf is not in the list.
    #[error("the leaf is not among the {leaves} leaves of the list")]
    NotMember {
        /// Number of leaves in the list.
        leaves: u64,
    },
    /// The list has the leaf's tombstone.
    #[error("this member was removed from the group")]
    Removed,
}

/// The Merkle tree of a list of leaves, in memory.
#[derive(Debug, Clone)]
pub struct List(pub(crate) Tree<3>);

impl List {
    /// Computes the tree of exactly these leaves.
    ///
    /// # Errors
    ///
    /// [`ListError::TooLong`].
    pub fn new(leaves: &[Fr]) -> Result<Self, ListError> {
        if leaves.len() > MAX_LEAVES {
            return Err(ListError::TooLong);
        }

        let mut tree = Tree::new(TREE);
        tree.append(leaves).map_err(|_| ListError::TooLong)?;
        Ok(Self(tree))
    }

    /// Like [`Self::new`], and compares the root with the verifier's. A publisher who gave each
    /// member another list could otherwise recognise the member's proof by its root.
    ///
    /// # Errors
    ///
    /// [`ListError::TooLong`] or [`ListError::WrongRoot`].
    pub fn with_root(leaves: &[Fr], root: Fr) -> Result<Self, ListError> {
        let list = Self::new(leaves)?;
        if list.root() != root {
            return Err(ListError::WrongRoot);
        }
        Ok(list)
    }

    /// Returns the Merkle root.
    #[must_use]
    pub fn root(&self) -> Fr {
        self.0.root()
    }

    /// Returns the inputs of the proof with which a member sends a message (signal).
    ///
    /// # Errors
    ///
    /// [`ListError::NotMember`] or [`ListError::Removed`].
    pub fn prepare_signal(
        &self,
        member: &Identity,
        scope: Fr,
        signal: Fr,
    ) -> Result<(Public, Private), ListError> {
        let path = self.path_of(member.leaf())?;
        let public = Public {
            root: self.root(),
            nullifier: nullifier::scoped(member.secret(), scope),
            scope,
            signal,
        };
        let private = Private {
            secret: member.secret(),
            position: path.position,
            path: path.siblings,
        };
        Ok((public, private))
    }

    /// Returns the inputs of the proof that the list contains [`leaf_of_value`] of a public value.
    ///
    /// # Errors
    ///
    /// [`ListError::NotMember`].
    pub fn prepare_value_proof(
        &self,
        value: Fr,
        signal: Fr,
    ) -> Result<(PublicValue, ValuePath), ListError> {
        let path = self.path_of(leaf_of_value(value))?;
        let public = PublicValue {
            root: self.root(),
            leaf: value,
            signal,
        };
        let private = ValuePath {
            position: path.position,
            path: path.siblings,
        };
        Ok((public, private))
    }

    fn path_of(&self, leaf: Fr) -> Result<Path<3>, ListError> {
        match self.0.path_of(leaf) {
            Some(path) => Ok(path),
            None if self.0.all_leaves().contains(&tombstone(leaf)) => Err(ListError::Removed),
            None => Err(ListError::NotMember {
                leaves: self.0.leaves(),
            }),
        }
    }
}

/// Returns the leaf that replaces a removed one: a tag, and the last 20 bytes of `keccak256(leaf)`.
/// A proof for it would need its Poseidon preimage.
///
/// Unlike a zero, a tombstone makes the root commit to who was removed. So the record of a removal
/// survives an export, and follows the root through a chain reorganisation.
#[must_use]
pub fn tombstone(leaf: Fr) -> Fr {
    let mut bytes = keccak(&number_bytes(leaf));
    bytes[..TOMBSTONE_TAG.len()].copy_from_slice(TOMBSTONE_TAG);
    Fr::from_be_bytes_mod_order(&bytes)
}

/// Returns whether a leaf can be a member's: it is neither a [`tombstone`] nor 0, which marks an
/// empty position.
#[must_use]
pub fn is_member(leaf: Fr) -> bool {
    let bytes = number_bytes(leaf);
    bytes != [0; 32] && !bytes.starts_with(TOMBSTONE_TAG)
}

/// Returns a warning if the list has too few different members to hide the prover among them.
#[must_use]
pub fn anonymity_warning(leaves: &[Fr]) -> Option<&'static str> {
    let mut members = BTreeSet::new();
    for leaf in leaves.iter().filter(|leaf| is_member(**leaf)) {
        members.insert(leaf);
        if members.len() as u64 == SMALL_ANONYMITY_SET {
            return None;
        }
    }
    Some("the list is so short that an observer can guess which member created the proof")
}
