//! Hashes that are elements of the field. They are short enough to read, and too short for
//! security: about 50,000 tries find a collision.

use sha2::{Digest, Sha256};

use super::field::F;

/// Returns the first 8 bytes of SHA-256 as a big-endian number, modulo the prime.
pub fn hash(bytes: &[u8]) -> F {
    let mut first = [0; 8];
    first.copy_from_slice(&Sha256::digest(bytes)[..8]);
    F::new(u64::from_be_bytes(first))
}

/// Returns 4 big-endian bytes for each element.
pub fn to_bytes(elements: &[F]) -> Vec<u8> {
    elements
        .iter()
        .flat_map(|element| element.number().to_be_bytes())
        .collect()
}

/// Returns the hash of a leaf of a Merkle tree.
pub fn leaf(value: F) -> F {
    hash(&to_bytes(&[F::ZERO, value]))
}

/// Returns the hash of an inner node of a Merkle tree. Its prefix differs from that of a leaf.
pub fn parent(left: F, right: F) -> F {
    hash(&to_bytes(&[F::ONE, left, right]))
}
