//! Secrets and addresses as one word of text: a prefix, hexadecimal digits, and a checksum that
//! detects copying errors.
//!
//! ```text
//! keyproof-mixer-1-<digits of the content><8 digits of the checksum>
//! ```
//!
//! The checksum is the first four bytes of keccak256 over everything before it. Each content has
//! exactly one text: digits in upper case, blanks inside the text and prefixes of other versions
//! are refused.

use std::fmt::Write;

use zeroize::Zeroizing;

use crate::context::keccak;

const CHECKSUM_BYTES: usize = 4;

/// The error for an invalid text. It does not contain the text, which may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ChecksumTextError {
    /// The text does not begin with the expected prefix, which this variant contains.
    #[error("expected a text that begins with `{0}`")]
    Prefix(&'static str),
    /// The text has too few or too many digits, or other characters.
    #[error("the text is incomplete or contains invalid characters: copy all of it, on one line")]
    Malformed,
    /// The checksum does not match.
    #[error("the text's checksum is wrong: a character was changed")]
    Checksum,
}

/// Returns `content` as text: the prefix, hexadecimal digits and a checksum.
#[must_use]
pub fn encode_checksummed(prefix: &str, content: &[u8]) -> Zeroizing<String> {
    // Allocate the full capacity now: a string that grows would leave copies of the secret in
    // memory.
    let length = prefix.len() + 2 * (content.len() + CHECKSUM_BYTES);
    let mut text = Zeroizing::new(String::with_capacity(length));
    text.push_str(prefix);
    push_digits(&mut text, content);
    let checksum = keccak(text.as_bytes());
    push_digits(&mut text, &checksum[..CHECKSUM_BYTES]);
    text
}

fn push_digits(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(text, "{byte:02x}").expect("writing to a string does not fail");
    }
}

/// Returns the content of a text that [`encode_checksummed`] created. Ignores blanks before and
/// after the text.
///
/// # Errors
///
/// [`ChecksumTextError`].
pub fn decode_checksummed<const N: usize>(
    prefix: &'static str,
    text: &str,
) -> Result<Zeroizing<[u8; N]>, ChecksumTextError> {
    let text = text.trim();
    let digits = text
        .strip_prefix(prefix)
        .ok_or(ChecksumTextError::Prefix(prefix))?;
    let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if digits.len() != 2 * (N + CHECKSUM_BYTES) || !digits.bytes().all(is_digit) {
        return Err(ChecksumTextError::Malformed);
    }

    let (body, checksum) = text.split_at(text.len() - 2 * CHECKSUM_BYTES);
    let mut found = [0; CHECKSUM_BYTES];
    read_digits(checksum, &mut found)?;
    if found != keccak(body.as_bytes())[..CHECKSUM_BYTES] {
        return Err(ChecksumTextError::Checksum);
    }

    let mut content = Zeroizing::new([0; N]);
    read_digits(&digits[..2 * N], &mut *content)?;
    Ok(content)
}

fn read_digits(digits: &str, bytes: &mut [u8]) -> Result<(), ChecksumTextError> {
    for (index, byte) in bytes.iter_mut().enumerate() {
        let pair = &digits[2 * index..2 * index + 2];
        *byte = u8::from_str_radix(pair, 16).map_err(|_| ChecksumTextError::Malformed)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREFIX: &str = "keyproof-test-1-";

    #[test]
    fn text_with_a_checksum_is_decoded_to_the_encoded_bytes() {
        let content: [u8; 40] = std::array::from_fn(|i| (i as u8).wrapping_mul(7));
        let text = encode_checksummed(PREFIX, &content);
        assert_eq!(*decode_checksummed::<40>(PREFIX, &text).unwrap(), content);
        let pasted = format!("  {}\n", *text);
        assert_eq!(*decode_checksummed::<40>(PREFIX, &pasted).unwrap(), content);
    }

    #[test]
    fn checksum_detects_any_changed_or_missing_character_of_a_text() {
        let text = encode_checksummed(PREFIX, &[0x5a; 40]);
        for at in 0..text.len() {
            let other = if &text[at..=at] == "0" { "1" } else { "0" };
            let changed = [&text[..at], other, &text[at + 1..]].concat();
            assert!(
                decode_checksummed::<40>(PREFIX, &changed).is_err(),
                "character {at}"
            );
            let missing = [&text[..at], &text[at + 1..]].concat();
            assert!(
                decode_checksummed::<40>(PREFIX, &missing).is_err(),
                "character {at}"
            );
        }
        let refused = |text: &str| decode_checksummed::<40>(PREFIX, text).unwrap_err();
        assert_eq!(refused(""), ChecksumTextError::Prefix(PREFIX));
        assert_eq!(
            refused(&text.to_uppercase()),
            ChecksumTextError::Prefix(PREFIX)
        );
        assert_eq!(
            refused(&text.replace("5a", "5A")),
            ChecksumTextError::Malformed
        );
        assert_eq!(refused(&format!("{PREFIX}é")), ChecksumTextError::Malformed);
        assert_eq!(
            refused(&text.replacen("5a", "5b", 1)),
            ChecksumTextError::Checksum
        );
    }
}
