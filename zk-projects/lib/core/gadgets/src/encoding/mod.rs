//! Field elements as bytes, and secrets as text.

mod text;

use ark_bn254::Fr;
use ark_ff::{BigInt, BigInteger, PrimeField};

pub use text::{ChecksumTextError, decode_checksummed, encode_checksummed};

/// Returns a number as 32 bytes, big-endian, as in Solidity's ABI. The bytes of two numbers compare
/// like the numbers.
#[must_use]
pub fn number_bytes(number: Fr) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(&number.into_bigint().to_bytes_be());
    bytes
}

/// Reads a number that [`number_bytes`] wrote. Returns `None` for other lengths and for numbers
/// that are not below r.
#[must_use]
pub fn read_number(bytes: &[u8]) -> Option<Fr> {
    read_element(bytes)
}

/// Reads an element of any field of up to 256 bits, like [`read_number`].
#[must_use]
pub fn read_element<F: PrimeField<BigInt = BigInt<4>>>(bytes: &[u8]) -> Option<F> {
    let ([a, b, c, d], []) = bytes.as_chunks::<8>() else {
        return None;
    };
    F::from_bigint(BigInt([*d, *c, *b, *a].map(u64::from_be_bytes)))
}
