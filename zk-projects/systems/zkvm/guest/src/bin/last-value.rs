//! Proves the last value of a key in a log segment.
//!
//! The input is the length of the key (4 bytes, little-endian), the key and the segment. The
//! journal is the SHA-256 digest of the segment, the length of the key, the key and the value.

#![no_std]
#![no_main]

use guest::{segment, vm};
use sha2::{Digest, Sha256};

#[unsafe(no_mangle)]
extern "C" fn main() -> ! {
    vm::with_input(|input| {
        let (key_len, rest) = input.split_first_chunk().unwrap();
        let (key, segment) = rest.split_at(u32::from_le_bytes(*key_len) as usize);
        let Ok(Some(value)) = segment::last_value(segment, key) else {
            panic!()
        };
        vm::finish(&[&Sha256::digest(segment), key_len, key, value])
    })
}
