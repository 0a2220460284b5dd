//! Messages and subjects as numbers.

use ark_bn254::Fr;
use ark_ff::PrimeField;
use gadgets::context::{self, Word, abi_encode_address, abi_encode_uint, keccak};

/// Hashes a text to a field element: `keccak256(message) % r`. Use it for messages.
#[must_use]
pub fn hash_to_field(message: &[u8]) -> Fr {
    Fr::from_be_bytes_mod_order(&keccak(message))
}

/// Returns the scope: the number that represents the subject `topic` in proofs for one contract. It
/// is `uint256(keccak256(abi.encode(block.chainid, address(this), topic))) % r`.
#[must_use]
pub fn scope_of(chain_id: u64, contract: [u8; 20], topic: Word) -> Fr {
    context::hash(&[
        abi_encode_uint(chain_id.into()),
        abi_encode_address(contract),
        topic,
    ])
}
