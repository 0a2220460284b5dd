//! An encoding of byte strings that keeps their order whatever bytes follow.
//!
//! # What it is
//!
//! A timestamp after a key of variable length must not change the order of the keys. Without an
//! encoding, either of `a` and `a\0` could come first when eight bytes follow. The memcomparable
//! format of MyRocks ("MyRocks record format"), which TiKV also uses, solves this. It splits the
//! string into groups of eight bytes and pads the last one with zeros. After each group comes a
//! marker: 0xff minus the number of padding bytes.
//!
//! # What it guarantees
//!
//! Encoded strings have the order of the original ones, none is a prefix of another, and [`decode`]
//! accepts exactly the output of [`encode`].
//!
//! # Limits
//!
//! It is not compact: nine bytes for each eight, plus a group of padding if the length is a
//! multiple of eight.
//!
//! # How it works
//!
//! ```text
//!   abc       ->  61 62 63 00 00 00 00 00 fa                             fa = ff - 5
//!   abcdefgh  ->  61 62 63 64 65 66 67 68 ff  00 00 00 00 00 00 00 00 f7
//! ```

const GROUP_BYTES: usize = 8;
/// The marker after a group without padding.
const FULL_GROUP_MARKER: u8 = 0xff;

/// Returns the length of the encoded form of `len` bytes.
pub(crate) const fn encoded_len(len: usize) -> usize {
    (len / GROUP_BYTES + 1) * (GROUP_BYTES + 1)
}

/// Returns the memory-comparable form of a key, as in the start and end keys of regions.
#[must_use]
pub fn encoded(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(encoded_len(key.len()));
    encode(key, &mut out);
    out
}

/// Decodes a memory-comparable key; returns `None` if the bytes are malformed.
#[must_use]
pub fn decoded(bytes: &[u8]) -> Option<Vec<u8>> {
    let (key, tail) = decode(bytes)?;
    tail.is_empty().then_some(key)
}

/// Appends the encoded form of `bytes` to `out`.
pub(crate) fn encode(bytes: &[u8], out: &mut Vec<u8>) {
    let (groups, rest) = bytes.as_chunks::<GROUP_BYTES>();
    for group in groups {
        out.extend_from_slice(group);
        out.push(FULL_GROUP_MARKER);
    }

    // The last group is never full: a string whose length is a multiple of eight gets a group of
    // padding.
    let padding = GROUP_BYTES - rest.len();
    out.extend_from_slice(rest);
    out.extend_from_slice(&[0; GROUP_BYTES][..padding]);
    out.push(FULL_GROUP_MARKER - padding as u8);
}

/// Decodes the string at the start of `bytes`. Returns it with the remaining bytes, or `None` if
/// the bytes are malformed.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    loop {
        let (group, tail) = rest.split_first_chunk::<GROUP_BYTES>()?;
        let (&marker, tail) = tail.split_first()?;
        rest = tail;
        if marker == FULL_GROUP_MARKER {
            decoded.extend_from_slice(group);
            continue;
        }

        // The marker of the last group gives the length of its padding.
        let used_bytes = GROUP_BYTES.checked_sub(usize::from(FULL_GROUP_MARKER - marker))?;
        let (used, zeros) = group.split_at(used_bytes);
        if zeros.iter().any(|&byte| byte != 0) {
            return None;
        }
        decoded.extend_from_slice(used);
        return Some((decoded, rest));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encoded(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        encode(bytes, &mut out);
        assert_eq!(out.len(), encoded_len(bytes.len()));
        out
    }

    /// Generates strings with few different byte values, so that common prefixes and trailing zeros
    /// are frequent.
    fn strings() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![Just(0), Just(1), Just(0xfe), Just(0xff), any::<u8>()];
        proptest::collection::vec(byte, 0..20)
    }

    #[test]
    fn strings_are_encoded_as_in_tikv() {
        assert_eq!(encoded(b""), [0, 0, 0, 0, 0, 0, 0, 0, 247]);
        assert_eq!(encoded(&[1, 2, 3]), [1, 2, 3, 0, 0, 0, 0, 0, 250]);
        assert_eq!(encoded(&[1, 2, 3, 0]), [1, 2, 3, 0, 0, 0, 0, 0, 251]);
        assert_eq!(
            encoded(&[1, 2, 3, 4, 5, 6, 7, 8]),
            [1, 2, 3, 4, 5, 6, 7, 8, 255, 0, 0, 0, 0, 0, 0, 0, 0, 247]
        );
    }

    #[test]
    fn malformed_encoded_strings_are_refused() {
        let cut = &encoded(b"abcdefgh")[..17];
        assert_eq!(decode(cut), None);
        assert_eq!(
            decode(&[1, 2, 3, 0, 0, 0, 0, 0, 246]),
            None,
            "nine bytes of padding"
        );
        assert_eq!(
            decode(&[1, 2, 3, 0, 0, 0, 0, 9, 250]),
            None,
            "padding that is not zero"
        );
    }

    proptest! {
        #[test]
        fn encoded_strings_keep_their_order_with_any_suffix(
            a in strings(), b in strings(), x in any::<[u8; 8]>(), y in any::<[u8; 8]>()
        ) {
            prop_assume!(a != b);
            let with_tail = |string: &[u8], tail: [u8; 8]| [encoded(string), tail.to_vec()].concat();
            prop_assert_eq!(with_tail(&a, x).cmp(&with_tail(&b, y)), a.cmp(&b));
        }

        #[test]
        fn decoding_returns_the_string_and_the_remaining_bytes(string in strings(), tail in strings()) {
            let bytes = [encoded(&string), tail.clone()].concat();
            prop_assert_eq!(decode(&bytes), Some((string, &tail[..])));
        }

        #[test]
        fn only_the_exact_encoding_of_a_string_decodes(bytes in proptest::collection::vec(any::<u8>(), 0..30)) {
            if let Some((string, rest)) = decode(&bytes) {
                prop_assert_eq!([encoded(&string), rest.to_vec()].concat(), bytes);
            }
        }
    }
}
