//! Recognises the published files of public ceremonies.

use blake2::{Blake2b512, Digest};
use curves::Curve;

use crate::Ptau;

/// The BLAKE2b hash and the name of each file, in the format of `b2sum`. The hashes are those in
/// the README of snarkjs 0.8.1. The files for BN254 are from the Perpetual Powers of Tau, with 54
/// contributions and a beacon. Those for BLS12-381 have 8 contributions.
const FILES: &str = include_str!("../../public-powers.txt");

/// Each ceremony has 2^28 powers, and each file is a prefix of them.
const CEREMONY_POWER: u32 = 28;

/// Returns the published name of the `.ptau` file with the content `bytes`, or `None` if it is not
/// one of the prepared files that the guide of snarkjs lists.
///
/// Verification alone cannot tell them from a file whose only contributor has kept the secrets.
#[must_use]
pub fn public_name<E: Curve>(bytes: &[u8]) -> Option<&'static str> {
    if Ptau::<E>::parse(bytes).ok()?.ceremony_power() != CEREMONY_POWER {
        return None;
    }
    name_in(FILES, bytes)
}

fn name_in<'a>(list: &'a str, bytes: &[u8]) -> Option<&'a str> {
    let hash = hex::encode(Blake2b512::digest(bytes));

    let mut lines = list.lines();
    lines.find_map(|line| line.strip_prefix(&hash)?.strip_prefix("  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_recognised_only_by_its_content() {
        // The hash of "abc" is the example in RFC 7693, appendix A.
        let list = format!(
            "{FILES}ba80a53f981c4d0d6a2797b69f12f6e94c212f14685ac4b74b12bb6fdbffa2d1\
             7d87c5392aab792dc252d5de4533cc9518d38aa8dbf1925ab92386edd4009923  abc.ptau\n"
        );
        assert_eq!(name_in(&list, b"abc"), Some("abc.ptau"));
        assert_eq!(name_in(&list, b"abd"), None);
    }
}
