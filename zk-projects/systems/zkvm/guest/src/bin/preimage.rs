//! Proves that the prover knows bytes with a certain SHA-256 digest. The input is the bytes, and
//! the journal is the digest.

#![no_std]
#![no_main]

use guest::vm;
use sha2::{Digest, Sha256};

#[unsafe(no_mangle)]
extern "C" fn main() -> ! {
    vm::with_input(|preimage| vm::finish(&[&Sha256::digest(preimage)]))
}
