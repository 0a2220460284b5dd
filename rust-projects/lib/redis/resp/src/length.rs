//! The decimal number of a length line, `<number> CRLF`, which follows a type byte.
//!
//! Parsing is as strict as in Redis: no plus sign, no leading zeros, no spaces. There are at most
//! eighteen digits, so the number can't overflow. An unfinished line has at most 21 bytes, so it is
//! cheap to parse it again from the start when more bytes arrive.

/// Length of the line end `\r\n`.
pub(crate) const CRLF_BYTES: usize = 2;

/// Maximum length of a line, including sign and CRLF.
#[cfg(test)]
pub(crate) const MAX_LINE_BYTES: usize = 1 + MAX_DIGITS + CRLF_BYTES;

const MAX_DIGITS: usize = 18;

/// Result of parsing the start of a length line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Length {
    /// The number is valid so far, but its CRLF has not arrived.
    Incomplete,
    /// The line is not a number, or is too long.
    Invalid,
    /// The number, and the length of its line including CRLF.
    Complete(i64, usize),
}

/// Parses the number at the start of `bytes`, which begin after the type byte.
#[inline]
pub(crate) fn parse_length(bytes: &[u8]) -> Length {
    let digit = |byte: u8| i64::from(byte - b'0');
    // Most lengths have one or two digits.
    match *bytes {
        [ones @ b'0'..=b'9', b'\r', b'\n', ..] => Length::Complete(digit(ones), 1 + CRLF_BYTES),
        [tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', ..] => {
            Length::Complete(10 * digit(tens) + digit(ones), 2 + CRLF_BYTES)
        }
        _ => parse_any_length(bytes),
    }
}

#[inline(never)]
fn parse_any_length(bytes: &[u8]) -> Length {
    let is_negative = bytes.first() == Some(&b'-');
    let sign_len = usize::from(is_negative);
    let mut value = 0_i64;
    let mut at = sign_len;
    loop {
        let Some(&byte) = bytes.get(at) else {
            return Length::Incomplete;
        };
        let digits = at - sign_len;
        match byte {
            b'0'..=b'9' if digits < MAX_DIGITS => value = value * 10 + i64::from(byte - b'0'),
            b'\r' if digits > 0 => break,
            _ => return Length::Invalid,
        }
        at += 1;
    }

    // Only `0` itself may begin with a zero: `01` and `-0` are invalid.
    let leading_zero = bytes[sign_len] == b'0' && (at - sign_len > 1 || is_negative);
    match bytes.get(at + 1) {
        _ if leading_zero => Length::Invalid,
        None => Length::Incomplete,
        Some(b'\n') => Length::Complete(if is_negative { -value } else { value }, at + CRLF_BYTES),
        Some(_) => Length::Invalid,
    }
}
