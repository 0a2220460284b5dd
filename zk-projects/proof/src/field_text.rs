//! Field elements as text: decimal as in snarkjs' JSON, or hexadecimal after `0x`.
//!
//! JSON has no numbers of 254 bits, so they are strings. A string whose number is not below the
//! modulus is refused, not reduced: two texts for one number would let one nullifier pass twice.
//! Signs, blanks, underscores and leading zeros of a decimal are refused for the same reason.
//! Errors never contain the text, which may be secret.
//!
//! Use this module in serde's `with` attribute, for numbers, for lists and arrays of numbers, and
//! for lists of arrays:
//!
//! ```
//! use ark_bn254::Fr;
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Private {
//!     #[serde(with = "proof::field_text")]
//!     secret: Fr,
//!     #[serde(with = "proof::field_text")]
//!     path: Vec<[Fr; 3]>,
//! }
//!
//! let text = r#"{"secret":"0x10","path":[["1","2","3"]]}"#;
//! let private: Private = serde_json::from_str(text)?;
//! assert_eq!(private.secret, Fr::from(16));
//! assert_eq!(serde_json::to_string(&private)?, r#"{"secret":"16","path":[["1","2","3"]]}"#);
//! # Ok::<(), serde_json::Error>(())
//! ```

use std::fmt;

use ark_bn254::Fr;
use ark_ff::{BigInt, BigInteger, PrimeField};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The error for a text that is not a field element.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    /// The text is not a number. A decimal number must not have leading zeros. Hexadecimal numbers
    /// are accepted only by [`parse`].
    #[error("not a number: expected digits without a sign, blanks or leading zeros")]
    Malformed,
    /// The number is not below the modulus.
    #[error("the number is not below the field's modulus")]
    TooLarge,
    /// The number does not fit into a word of the EVM. Only [`parse_reduced`] returns this error.
    #[error("the number has more than 256 bits")]
    TooLong,
    /// Only the first digits of the number are left. Only [`parse_lines`] returns this error.
    #[error(
        "a spreadsheet has rounded the number: paste it again into a column of the format Text"
    )]
    Rounded,
    /// The text has a character that is not ASCII. Only [`parse_lines`] returns this error.
    #[error("not a number: remove the character U+{:04X}", u32::from(*.0))]
    Character(char),
}

/// Reads a decimal number.
///
/// # Errors
///
/// [`NumberError`].
pub fn parse_decimal<F: PrimeField>(text: &str) -> Result<F, NumberError> {
    in_field(parse_digits(text, 10)?)
}

/// Reads a decimal number, or a hexadecimal number after `0x`. A hexadecimal number may have
/// leading zeros.
///
/// # Errors
///
/// [`NumberError`].
pub fn parse<F: PrimeField>(text: &str) -> Result<F, NumberError> {
    in_field(parse_integer(text)?)
}

/// Reads a number of up to 256 bits like [`parse`], and reduces it modulo r, as a contract does
/// with a hash. It is for a prover's own inputs: a verifier must not reduce a nullifier.
///
/// # Errors
///
/// [`NumberError`].
pub fn parse_reduced(text: &str) -> Result<Fr, NumberError> {
    let integer = parse_integer::<BigInt<4>>(text)?.ok_or(NumberError::TooLong)?;
    Ok(Fr::from_be_bytes_mod_order(&integer.to_bytes_be()))
}

/// The error for an invalid line in a file of numbers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct LineError {
    /// Number of the line, from 1.
    pub line: usize,
    /// The reason why the line is not a valid number.
    pub problem: NumberError,
}

/// Reads the field elements in a file's text: one per line, decimal or hexadecimal with the prefix
/// `0x`. Skips empty lines and lines that begin with `#`.
///
/// # Errors
///
/// [`LineError`].
pub fn parse_lines(text: &str) -> Result<Vec<Fr>, LineError> {
    let mut numbers = Vec::new();
    // Files that were joined with `cat` can have a byte order mark at the start of any line.
    let is_blank = |character: char| character.is_whitespace() || character == '\u{feff}';
    let lines = text.lines().flat_map(|line| line.split('\r'));

    for (line, content) in (1..).zip(lines.map(|line| line.trim_matches(is_blank))) {
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        let number = parse_entry(content).map_err(|problem| LineError { line, problem })?;
        numbers.push(number);
    }
    Ok(numbers)
}

fn parse_entry(text: &str) -> Result<Fr, NumberError> {
    // A spreadsheet keeps 15 digits of a hash, and writes an exponent or about 60 zeros after them.
    let zeros = text.len() - text.trim_end_matches('0').len();
    if text.contains("E+") || (!text.starts_with("0x") && zeros >= 50) {
        return Err(NumberError::Rounded);
    }

    match text.chars().find(|character| !character.is_ascii()) {
        Some(character) => Err(NumberError::Character(character)),
        None => parse(text),
    }
}

fn in_field<F: PrimeField>(integer: Option<F::BigInt>) -> Result<F, NumberError> {
    let element = integer.and_then(F::from_bigint);
    element.ok_or(NumberError::TooLarge)
}

fn parse_integer<B: BigInteger>(text: &str) -> Result<Option<B>, NumberError> {
    match text.strip_prefix("0x") {
        Some(digits) => parse_digits(digits, 16),
        None => parse_digits(text, 10),
    }
}

/// Returns `None` for a number that does not fit.
fn parse_digits<B: BigInteger>(text: &str, radix: u32) -> Result<Option<B>, NumberError> {
    let is_padded_decimal = radix == 10 && text.len() > 1 && text.starts_with('0');
    if text.is_empty() || is_padded_decimal {
        return Err(NumberError::Malformed);
    }

    // For each digit, compute `limbs * radix + digit`, the lowest limb first. A carry out of the
    // last limb means that the number does not fit.
    let mut limbs = B::default();
    let mut fits = true;
    for digit in text.chars() {
        let mut carry: u128 = digit.to_digit(radix).ok_or(NumberError::Malformed)?.into();
        for limb in limbs.as_mut() {
            let wide = u128::from(*limb) * u128::from(radix) + carry;
            *limb = wide as u64;
            carry = wide >> 64;
        }
        fits &= carry == 0;
    }
    Ok(fits.then_some(limbs))
}

/// Values that serde writes as decimal strings: field elements, and lists of field elements.
pub trait Decimal: Sized {
    /// Writes the numbers as decimal strings.
    ///
    /// # Errors
    ///
    /// If the serializer fails.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;

    /// Reads decimal or hexadecimal strings.
    ///
    /// # Errors
    ///
    /// If the deserializer fails, or a number is invalid ([`NumberError`]).
    fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

/// Calls [`Decimal::serialize`], under the name that serde's `with` needs.
///
/// # Errors
///
/// If the serializer fails.
pub fn serialize<T: Decimal, S: Serializer>(numbers: &T, serializer: S) -> Result<S::Ok, S::Error> {
    numbers.serialize(serializer)
}

/// Calls [`Decimal::deserialize`], under the name that serde's `with` needs.
///
/// # Errors
///
/// If the deserializer fails, or a number is invalid ([`NumberError`]).
pub fn deserialize<'de, T: Decimal, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::deserialize(deserializer)
}

impl Decimal for Fr {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.into_bigint())
    }

    fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Text {
            read: parse,
            expects: "a decimal string, or a hexadecimal string after 0x",
        })
    }
}

impl<T: Decimal> Decimal for Vec<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(Element))
    }

    fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let elements = Vec::<Element<T>>::deserialize(deserializer)?;
        Ok(elements.into_iter().map(|Element(value)| value).collect())
    }
}

impl<T: Decimal, const N: usize> Decimal for [T; N] {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(Element))
    }

    fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let elements = <Vec<T> as Decimal>::deserialize(deserializer)?;
        let found = elements.len();
        elements
            .try_into()
            .map_err(|_| D::Error::custom(format!("expected {N} elements, found {found}")))
    }
}

/// A list element that serde writes and reads with [`Decimal`].
struct Element<T>(T);

impl<T: Decimal> Serialize for Element<&T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, T: Decimal> Deserialize<'de> for Element<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self)
    }
}

/// A field element that serde writes and reads as a decimal string, as in snarkjs' JSON.
/// Hexadecimal strings are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Strict<F>(pub(crate) F);

impl<F: PrimeField> Serialize for Strict<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0.into_bigint())
    }
}

impl<'de, F: PrimeField> Deserialize<'de> for Strict<F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = deserializer.deserialize_str(Text {
            read: parse_decimal,
            expects: "a decimal string",
        })?;
        Ok(Self(number))
    }
}

/// A serde visitor that reads a string as a field element.
struct Text<F> {
    read: fn(&str) -> Result<F, NumberError>,
    expects: &'static str,
}

impl<F> Visitor<'_> for Text<F> {
    type Value = F;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expects)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<F, E> {
        (self.read)(text).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const R: &str = "21888242871839275222246405745257275088548364400416034343698204186575808495617";

    #[test]
    fn numbers_not_below_the_modulus_are_refused() {
        let largest =
            "21888242871839275222246405745257275088548364400416034343698204186575808495616";
        assert_eq!(parse_decimal(largest), Ok(-Fr::from(1)));
        assert_eq!(parse_decimal::<Fr>(R), Err(NumberError::TooLarge));
        assert_eq!(
            parse_decimal::<ark_bn254::Fq>(R).map(|number| number.to_string()),
            Ok(R.to_owned())
        );
        let wraps = format!("{}", num_bigint::BigUint::from(1_u8) << 256);
        assert_eq!(parse_decimal::<Fr>(&wraps), Err(NumberError::TooLarge));
        let long = "9".repeat(10_000);
        assert_eq!(parse_decimal::<Fr>(&long), Err(NumberError::TooLarge));
    }

    #[test]
    fn each_number_has_only_one_valid_decimal_text() {
        assert_eq!(parse_decimal(""), Err::<Fr, _>(NumberError::Malformed));
        for text in ["01", "00", "+1", "-1", " 1", "1 ", "1_0", "1e3", "0x1", "١"] {
            assert_eq!(
                parse_decimal::<Fr>(text),
                Err(NumberError::Malformed),
                "{text}"
            );
        }
        assert_eq!(parse_decimal("0"), Ok(Fr::from(0)));
    }

    #[test]
    fn hexadecimal_numbers_need_the_prefix_0x() {
        assert_eq!(parse("0x00fF"), Ok(Fr::from(255)));
        for text in ["0x", "0X1", "ff", "0xg", "0x-1"] {
            assert_eq!(parse::<Fr>(text), Err(NumberError::Malformed), "{text}");
        }
        let r = "0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001";
        assert_eq!(parse::<Fr>(r), Err(NumberError::TooLarge));
    }

    #[derive(Debug, Serialize, Deserialize, PartialEq)]
    struct Lists {
        #[serde(with = "super")]
        one: Fr,
        #[serde(with = "super")]
        pairs: Vec<[Fr; 2]>,
    }

    #[test]
    fn lists_of_number_arrays_are_written_and_read_as_json() {
        let lists = Lists {
            one: Fr::from(1),
            pairs: vec![[Fr::from(2), Fr::from(3)]],
        };
        let text = r#"{"one":"1","pairs":[["2","3"]]}"#;
        assert_eq!(serde_json::to_string(&lists).unwrap(), text);
        assert_eq!(serde_json::from_str::<Lists>(text).unwrap(), lists);
        let error = serde_json::from_str::<Lists>(r#"{"one":"1","pairs":[["2"]]}"#).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with("expected 2 elements, found 1"),
            "{error}"
        );
    }
}
