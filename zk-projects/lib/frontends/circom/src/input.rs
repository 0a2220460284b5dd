//! `input.json`: for each input signal a number, or lists of numbers nested as the signal is
//! declared.
//!
//! ```json
//! { "root": "1234", "secret": -1, "path": [["1", "2"], ["3", "4"]] }
//! ```
//!
//! A number is a string (decimal, or with the prefix `0x`, `0o` or `0b`), a JSON integer
//! below 2^64, a whole float below 2^53 such as `200.0`, `true` or `false`. A minus sign makes it
//! `r` minus the number. A number that is not below r is refused, while snarkjs reduces it. Lists
//! are flattened in order. A repeated name is refused.
//!
//! A bus is an object, or a list of its numbers. The fields of an object become signals with names
//! such as `points[1].x`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;

use ark_bn254::Fr;
use ark_ff::BigInt;
use curves::ScalarField;
use ruint::aliases::U256;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use zeroize::Zeroize;

use proof::files::json::{JsonError, read_document};
use proof::input::Input;

/// Maximum length of a signal's name. The name of a bus is repeated for each field, so a small file
/// with a long name could fill the memory.
const MAX_NAME_BYTES: usize = 1024;
/// The largest float that is not the rounded value of another integer: 2^53 - 1.
const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_991.0;

/// The values of a circuit's input signals, by name. Wiped when dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct Inputs<F: ScalarField = Fr>(BTreeMap<String, Vec<F>>);

impl<F: ScalarField> Inputs<F> {
    /// Returns the signals with their values, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[F])> {
        self.0
            .iter()
            .map(|(name, values)| (name.as_str(), values.as_slice()))
    }
}

impl<F: ScalarField> FromIterator<(String, Vec<F>)> for Inputs<F> {
    fn from_iter<T: IntoIterator<Item = (String, Vec<F>)>>(signals: T) -> Self {
        Self(signals.into_iter().collect())
    }
}

impl<F: ScalarField> Drop for Inputs<F> {
    fn drop(&mut self) {
        self.0.values_mut().for_each(Zeroize::zeroize);
    }
}

/// Shows only the names and the number of values: the values may be secret.
impl<F: ScalarField> fmt::Debug for Inputs<F> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map()
            .entries(self.iter().map(|(name, values)| (name, values.len())))
            .finish()
    }
}

/// Reads `input.json`, or the public and private inputs of a document of [`proof::input`].
///
/// # Errors
///
/// [`JsonError`], which names the signal and the position in it, but contains no value.
#[inline(never)]
pub fn read_inputs_for<F: ScalarField>(bytes: &[u8]) -> Result<Inputs<F>, JsonError> {
    let inputs = read_signals(bytes)?;
    match line_with_fraction(bytes) {
        None => Ok(inputs),
        Some(line) => Err(JsonError {
            file: "input",
            field: ".".into(),
            problem: format!("expected an integer, but found a fraction at line {line}"),
        }),
    }
}

/// Like [`read_inputs_for`], for BN254.
///
/// # Errors
///
/// [`JsonError`].
pub fn read_inputs(bytes: &[u8]) -> Result<Inputs, JsonError> {
    read_inputs_for(bytes)
}

/// Finds a fraction in valid JSON. The parser rounds one such as `1e-400` to a whole float, so only
/// the text shows it.
fn line_with_fraction(document: &[u8]) -> Option<usize> {
    let is_in_number = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    let mut is_in_string = false;
    let mut position = 0;

    while let Some(&byte) = document.get(position) {
        let mut length = 1;
        match byte {
            b'\\' => length = 2,
            b'"' => is_in_string = !is_in_string,
            b'0'..=b'9' if !is_in_string => {
                length = document[position..].iter().take_while(is_in_number).count();
                if !is_whole(str::from_utf8(&document[position..][..length]).ok()?) {
                    return Some(document[..position].split(|&byte| byte == b'\n').count());
                }
            }
            _ => {}
        }
        position += length;
    }
    None
}

/// Returns whether an unsigned JSON number has only zeros after its decimal point, once its
/// exponent has moved the point.
fn is_whole(number: &str) -> bool {
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));

    let point = integer
        .len()
        .saturating_add_signed(exponent.parse().unwrap_or(isize::MIN));
    let mut after_point = integer.bytes().chain(fraction.bytes()).skip(point);
    after_point.all(|digit| digit == b'0')
}

fn read_signals<F: ScalarField>(bytes: &[u8]) -> Result<Inputs<F>, JsonError> {
    let Ok(document) = read_document::<Input<Inputs<F>, Inputs<F>>>("input", bytes) else {
        return read_document("input", bytes);
    };
    let mut inputs = document.public;
    let mut private = document.private;

    if let Some(signal) = private.0.keys().find(|name| inputs.0.contains_key(*name)) {
        return Err(JsonError {
            file: "input",
            field: "private".into(),
            problem: format!("the signal {signal} occurs twice"),
        });
    }
    inputs.0.append(&mut private.0);
    Ok(inputs)
}

impl<'de, F: ScalarField> Deserialize<'de> for Inputs<F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Signals(PhantomData))
    }
}

struct Signals<F>(PhantomData<F>);

impl<'de, F: ScalarField> Visitor<'de> for Signals<F> {
    type Value = Inputs<F>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object of signals")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Inputs<F>, A::Error> {
        let mut inputs = Inputs(BTreeMap::new());
        read_fields(map, "", &mut inputs)?;
        Ok(inputs)
    }
}

/// Adds the fields of an object to `inputs`. Their names begin with `prefix`.
fn read_fields<'de, F: ScalarField, A: MapAccess<'de>>(
    mut map: A,
    prefix: &str,
    inputs: &mut Inputs<F>,
) -> Result<(), A::Error> {
    let mut seen = BTreeSet::new();
    while let Some(field) = map.next_key::<String>()? {
        let signal = &format!("{prefix}{field}");
        if signal.len() > MAX_NAME_BYTES {
            return Err(A::Error::custom(format!(
                "the name of a signal is longer than {MAX_NAME_BYTES} bytes"
            )));
        }
        if !seen.insert(field) || inputs.0.contains_key(signal) {
            return Err(A::Error::custom(format!(
                "the signal {signal} occurs twice"
            )));
        }

        let indexes = &mut Vec::new();
        map.next_value_seed(Value {
            signal,
            indexes,
            inputs,
        })?;
    }
    Ok(())
}

/// A place in the document. Its numbers are appended to a signal of `inputs`.
struct Value<'a, F: ScalarField> {
    signal: &'a str,
    /// The position in the signal's nested lists.
    indexes: &'a mut Vec<usize>,
    inputs: &'a mut Inputs<F>,
}

impl<F: ScalarField> Value<'_, F> {
    /// Appends a number. Grows the vector by hand, so that the old allocation is wiped.
    fn push(self, number: F) {
        let values = self.inputs.0.entry(self.signal.to_owned()).or_default();
        if values.len() == values.capacity() {
            let mut larger = Vec::with_capacity(2 * values.len() + 1);
            larger.extend_from_slice(values);
            values.zeroize();
            *values = larger;
        }
        values.push(number);
    }
}

impl<'de, F: ScalarField> DeserializeSeed<'de> for Value<'_, F> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, F: ScalarField> Visitor<'de> for Value<'_, F> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an integer, a list or an object")
    }

    fn visit_bool<E: Error>(self, bit: bool) -> Result<(), E> {
        self.visit_u64(bit.into())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.push(F::from(number));
        Ok(())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.push(F::from(number));
        Ok(())
    }

    /// Python writes whole floats as `200.0`. An integer of more than 64 bits also arrives here.
    fn visit_f64<E: Error>(self, number: f64) -> Result<(), E> {
        if number.fract() != 0.0 {
            return Err(E::custom("expected an integer, but found a fraction"));
        }
        if number.abs() > MAX_SAFE_INTEGER {
            return Err(E::custom(
                "a JSON number of this size may have been rounded: write it as a string",
            ));
        }
        self.visit_i64(number as i64)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let text = text.trim();
        let number = match text.strip_prefix('-') {
            Some(magnitude) => parse_magnitude::<F>(magnitude).map(|number| -number),
            None => parse_magnitude(text.strip_prefix('+').unwrap_or(text)),
        };
        self.push(number.map_err(E::custom)?);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Self {
            signal,
            indexes,
            inputs,
        } = self;

        for index in 0.. {
            indexes.push(index);
            let item = items.next_element_seed(Value {
                signal,
                indexes,
                inputs,
            })?;
            indexes.pop();
            if item.is_none() {
                // An empty list still counts as a given signal.
                if index == 0 {
                    inputs.0.entry(signal.to_owned()).or_default();
                }
                break;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        let indexes: Vec<_> = self
            .indexes
            .iter()
            .map(|index| format!("[{index}]"))
            .collect();
        read_fields(
            map,
            &format!("{}{}.", self.signal, indexes.concat()),
            self.inputs,
        )
    }
}

/// Parses an unsigned integer in a notation of JavaScript's `BigInt`, which snarkjs uses.
fn parse_magnitude<F: ScalarField>(text: &str) -> Result<F, &'static str> {
    let (radix, digits) = match text.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (16, digits),
        Some(("0o" | "0O", digits)) => (8, digits),
        Some(("0b" | "0B", digits)) => (2, digits),
        _ => (10, text),
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Err("not a number: expected digits, which may follow a sign and 0x, 0o or 0b");
    }

    let integer = U256::from_str_radix(digits, radix.into()).ok();
    let element = integer.and_then(|integer| F::from_bigint(BigInt(integer.into_limbs())));
    element.ok_or("the number is not below the field's modulus")
}
