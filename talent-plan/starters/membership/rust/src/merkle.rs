use circuit::*;

/// Computes the root of a Merkle tree from a leaf and its path. The path can have any length.
pub fn root(_leaf: Number, _siblings: &[Number], _bits: &[Number]) -> Result<Number> {
    todo!("hash the node with each sibling")
}
