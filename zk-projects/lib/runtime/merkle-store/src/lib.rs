//! Persistent incremental Merkle trees with their root history.
//!
//! # What it is
//!
//! [`TreeStore`] stores a tree of [`gadgets::merkle`] in an engine of `storage`. A [`Transaction`]
//! collects changes and reads its own writes, so that related changes are committed atomically.
//!
//! # What it guarantees
//!
//! After a crash the tree is that of a committed transaction: leaves, inner nodes, count and root
//! agree. A root stays known, with its number of leaves, until one of these leaves is removed.
//!
//! [`TreeStore::load`] compares the leaves with a root that the caller trusts.
//! [`TreeStore::follow`] repairs a tree that differs from the caller's list of leaves.
//!
//! # Limits
//!
//! Each tree has one writer: of two transactions that began in the same state, the second would
//! overwrite the first. Applications therefore lock the directory and take `&mut self`.
//!
//! # How it works
//!
//! ```text
//! NAME/leaves                     number of leaves, 8 bytes
//! NAME/node/LEVEL POSITION        number, 32 bytes           LEVEL 1 byte, POSITION 8 bytes
//! NAME/known/ROOT                 number of leaves of the tree with this root
//! ```
//!
//! All integers are big-endian, so that scans return them in ascending order.

mod transaction;
mod tree;

pub use transaction::Transaction;
pub use tree::TreeStore;

use gadgets::merkle::MerkleError;

/// An error from a tree.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The engine failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The tree is full, does not contain the requested leaf, or a node is missing in the store.
    #[error("{0}")]
    Tree(MerkleError<std::convert::Infallible>),
    /// The leaves do not lead to the root that the caller trusts.
    #[error(
        "the leaves of the tree `{tree}` do not lead to the expected root: the store is damaged, or belongs to another contract. Restore it from a backup"
    )]
    WrongRoot {
        /// Name of the tree.
        tree: &'static str,
    },
    /// A stored value does not have the expected format.
    #[error(
        "the value of `{key}` is damaged: restore the directory from a backup, or rebuild it from the chain's events"
    )]
    Damaged {
        /// Key of the damaged value. Bytes that are not printable are escaped.
        key: String,
    },
}

impl StoreError {
    /// Creates the error for a stored value with a wrong format. `key` is the key of this value.
    #[must_use]
    pub fn damaged(key: &[u8]) -> Self {
        Self::Damaged {
            key: key.escape_ascii().to_string(),
        }
    }
}

impl From<MerkleError<std::convert::Infallible>> for StoreError {
    fn from(error: MerkleError<std::convert::Infallible>) -> Self {
        Self::Tree(error)
    }
}

impl From<MerkleError<Self>> for StoreError {
    fn from(error: MerkleError<Self>) -> Self {
        match error {
            MerkleError::Full { capacity } => Self::Tree(MerkleError::Full { capacity }),
            MerkleError::NoLeaf { position, leaves } => {
                Self::Tree(MerkleError::NoLeaf { position, leaves })
            }
            MerkleError::Missing { level, position } => {
                Self::Tree(MerkleError::Missing { level, position })
            }
            MerkleError::Nodes(error) => error,
        }
    }
}
