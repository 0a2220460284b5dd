//! Storage of the zero-knowledge applications: Merkle trees with their roots, sets of numbers, and secrets as text.
//!
//! # What it is
//!
//! [`TreeStore`] stores a tree of [`gadgets::merkle`] in an engine of `storage`; [`NullifierSet`] stores used nullifiers and other numbers.
//! Both only add records to a [`Batch`] that the application writes, so that related changes are stored together or not at all.
//!
//! # What it guarantees
//!
//! After a crash the tree is that of a completed batch: leaves, inner nodes, count and root agree. Every root after a batch stays known,
//! with its number of leaves.
//!
//! # Limits
//!
//! Paths are available only for the current root. Each tree has one writer: of two batches made from the same state, the second would
//! overwrite the first. Applications therefore lock the directory and take `&mut self`.
//!
//! # How it works
//!
//! ```text
//! NAME/leaves                     number of leaves, 8 bytes
//! NAME/node/LEVEL POSITION        number, 32 bytes           LEVEL 1 byte, POSITION 8 bytes
//! NAME/leaf/NUMBER                position of its first appearance, 8 bytes
//! NAME/known/ROOT                 number of leaves of the tree with this root
//! NAME/NUMBER                     (a set) empty
//! ```
//!
//! All integers are big-endian, so that scans return them in ascending order.

mod numbers;
mod text;
mod tree;

pub use numbers::{NullifierSet, number_bytes, read_number};
pub use storage::Batch;
pub use text::{ChecksumTextError, decode_checksummed, encode_checksummed};
pub use tree::TreeStore;

use gadgets::merkle::MerkleError;

/// An error from a tree or a set.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The engine failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The tree is full, does not contain the requested leaf, or a node is missing in the store.
    #[error("{0}")]
    Tree(MerkleError<std::convert::Infallible>),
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
