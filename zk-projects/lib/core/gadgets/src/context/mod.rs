//! Binds a proof to the transaction that carries it, by one public input.
//!
//! # What it is
//!
//! A proof that a payment is allowed does not contain the recipient. So the contract hashes the
//! other arguments of the call (chain, its own address, recipient, fee) into one number, and the
//! proof is made for this number. [`hash`] computes it as Solidity does, `uint256(keccak256(abi.
//! encode(...))) % r`. [`constrain_unused_input`] adds a constraint that uses the input.
//!
//! # What it guarantees
//!
//! A proof that was made for one hash is rejected if the contract computes another hash. keccak256
//! modulo r keeps more than 253 bits, so that finding two calls with the same hash is infeasible.
//!
//! # Limits
//!
//! The circuit does not see the hashed arguments. The verifier must compute the hash itself: if it
//! takes the hash from the caller, nothing is bound.

use ark_bn254::Fr;
use ark_ff::PrimeField;
use sha3::{Digest, Keccak256};

use crate::prelude::*;

/// 32 bytes of an ABI encoding.
pub type Word = [u8; 32];

/// Encodes a number as Solidity's ABI does: 32 bytes, big-endian.
#[must_use]
pub fn abi_encode_uint(number: u128) -> Word {
    let mut word = [0; 32];
    word[16..].copy_from_slice(&number.to_be_bytes());
    word
}

/// Encodes an address as Solidity's ABI does: 12 zero bytes, then the address.
#[must_use]
pub fn abi_encode_address(address: [u8; 20]) -> Word {
    let mut word = [0; 32];
    word[12..].copy_from_slice(&address);
    word
}

/// Returns the keccak256 hash of bytes.
#[must_use]
pub fn keccak(bytes: &[u8]) -> Word {
    Keccak256::digest(bytes).into()
}

/// Returns `uint256(keccak256(abi.encode(words))) % r`.
#[must_use]
pub fn hash(words: &[Word]) -> Fr {
    Fr::from_be_bytes_mod_order(&keccak(words.as_flattened()))
}

/// Binds the proof to a public input that the circuit does not otherwise use, by adding one
/// constraint. Without it, a proof could be valid for any value of the input. This project's setup
/// already prevents that, but other tools may not.
///
/// # Errors
///
/// If arkworks' constraint system returns an error.
pub fn constrain_unused_input(context: &FpVar<Fr>) -> Result<(), SynthesisError> {
    context.square().map(drop)
}
