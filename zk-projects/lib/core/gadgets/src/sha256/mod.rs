//! SHA-256, for statements about data that other software hashed with it.
//!
//! # What it is
//!
//! [`hash_variables`] computes the hash of [FIPS 180-4], section 6.2, for a message of whole
//! `UInt32` words; [`digest`] is the native counterpart, from crate `sha2`. The constants are
//! computed from the first primes (sections 4.2.2 and 5.3.3), not copied.
//!
//! # What it guarantees
//!
//! Every wire is determined by the message. A bit of a word is 0 or 1, whether it was allocated or
//! computed.
//!
//! # Limits
//!
//! The length of a message must be a multiple of four bytes. The hash is expensive: 64 bytes cost
//! 130 times as much as two numbers under [`crate::poseidon`].
//!
//! # How it works
//!
//! Bits are wires, and words modulo 2^32 are sums of them. Three functions of three bits make up
//! almost all constraints, and each costs a single one. With s = a + b + c, which is 0, 1, 2 or 3:
//!
//! ```text
//! choose     if a then b else c      x = c + y,  a * (b - c) = y
//! parity     a xor b xor c           (2x - s) * (2s - 3) = -s         s = 1: (2x - 1) * -1 = -1, so x = 1
//! majority                           (4x - s) * (2s - 3) =  s         s = 1: (4x - 1) * -1 =  1, so x = 0
//! ```
//!
//! 2s - 3 is never 0, so that x is determined; the tests cover the other values of s. Each round
//! has one sum of six and one of seven words, which are decomposed into 35 bits each. Values that
//! depend only on constants, such as the schedule of a block of padding, need no constraints.
//!
//! [FIPS 180-4]: https://doi.org/10.6028/NIST.FIPS.180-4

mod circuit;

use sha2::{Digest, Sha256};

pub use circuit::hash_variables;

/// Number of words in a block.
const BLOCK_WORDS: usize = 16;
/// Number of rounds for each block.
const ROUNDS: usize = 64;

/// Returns the SHA-256 hash of bytes.
#[must_use]
pub fn digest(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

fn primes() -> impl Iterator<Item = u128> {
    (2..).filter(|n| (2..*n).all(|divisor| n % divisor != 0))
}

/// Returns the first 32 bits of the fractional parts of the square roots of the first eight primes
/// (FIPS 180-4, section 5.3.3).
#[must_use]
pub fn initial_state() -> Vec<u32> {
    let roots = primes().map(|prime| root(prime << 64, 2));
    roots.take(8).collect()
}

/// Returns the first 32 bits of the fractional parts of the cube roots of the first 64 primes (FIPS
/// 180-4, section 4.2.2).
#[must_use]
pub fn round_constants() -> Vec<u32> {
    let roots = primes().map(|prime| root(prime << 96, 3));
    roots.take(ROUNDS).collect()
}

/// Returns the lowest 32 bits of the root of `number`, rounded down. `power` is 2 for the square
/// root and 3 for the cube root.
fn root(number: u128, power: u32) -> u32 {
    // The largest results, the square root of 2^64 * 19 and the cube root of 2^96 * 311, are below
    // 2^35.
    let bits = (0..36).rev().map(|bit| 1_u128 << bit);
    let root = bits.fold(0, |root, bit| {
        if (root | bit).pow(power) <= number {
            root | bit
        } else {
            root
        }
    });
    root as u32
}
