//! Numbers in strings: integers with Redis' syntax, and decimal fractions without floating point.
//!
//! Redis computes INCRBYFLOAT in 80-bit floating point, whose results depend on the machine, and
//! prints 17 digits after the point. A replicated state machine must not depend on the machine, so
//! [`Decimal`] adds exactly, in units of the last of those 17 digits. The results are equal as long
//! as a 64-bit mantissa is enough; beyond that, Redis rounds and this type does not.

/// Parses an integer strictly: returns `None` if the text has spaces, a plus sign or leading zeros,
/// or is `-0`.
pub fn parse_i64(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    match digits {
        b"0" => return (!is_negative).then_some(0),
        [b'1'..=b'9', ..] => {}
        _ => return None,
    }

    // Sum negative numbers, because the smallest integer has no positive counterpart.
    let negated = digits.iter().try_fold(0_i64, |sum, &digit| {
        let digit = digit.is_ascii_digit().then(|| i64::from(digit - b'0'))?;
        sum.checked_mul(10)?.checked_sub(digit)
    })?;
    if is_negative {
        Some(negated)
    } else {
        negated.checked_neg()
    }
}

/// Number of digits after the point.
const SCALE_DIGITS: usize = 17;
const SCALE: i128 = 10_i128.pow(SCALE_DIGITS as u32);
/// Maximum length of a number; longer ones are refused without parsing.
const MAX_TEXT_BYTES: usize = 255;

/// A decimal fraction with 17 digits after the point, between about -10^21 and 10^21.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Decimal {
    /// Value in units of 10^-17.
    units: i128,
}

/// Reasons why a text can't be parsed as a [`Decimal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotDecimal {
    Malformed,
    Infinite,
}

impl Decimal {
    /// Parses `[+-]digits[.digits][e[+-]digits]`. Rounds to seventeen digits after the point; a
    /// half is rounded away from zero.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, NotDecimal> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(NotDecimal::Malformed);
        }

        let (is_negative, unsigned) = split_sign(text);
        if unsigned.eq_ignore_ascii_case(b"inf") || unsigned.eq_ignore_ascii_case(b"infinity") {
            return Err(NotDecimal::Infinite);
        }

        let magnitude = parse_magnitude(unsigned).ok_or(NotDecimal::Malformed)?;
        Ok(Self {
            units: if is_negative { -magnitude } else { magnitude },
        })
    }

    /// Returns the exact sum, or `None` if it is out of range.
    pub(crate) fn checked_add(self, other: Self) -> Option<Self> {
        let units = self.units.checked_add(other.units)?;
        Some(Self { units })
    }
}

impl std::fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let magnitude = self.units.unsigned_abs();
        let whole = magnitude / SCALE.unsigned_abs();
        let fraction = magnitude % SCALE.unsigned_abs();

        let sign = if self.units < 0 { "-" } else { "" };
        write!(formatter, "{sign}{whole}")?;
        if fraction != 0 {
            let digits = format!("{fraction:0SCALE_DIGITS$}");
            write!(formatter, ".{}", digits.trim_end_matches('0'))?;
        }
        Ok(())
    }
}

/// Returns whether `text` begins with a minus sign, and the text after the sign.
fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    }
}

fn parse_magnitude(unsigned: &[u8]) -> Option<i128> {
    let (mantissa, exponent) = match unsigned.iter().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&unsigned[..at], parse_exponent(&unsigned[at + 1..])?),
        None => (unsigned, 0),
    };
    let (whole, fraction) = match mantissa.iter().position(|&byte| byte == b'.') {
        Some(at) => (&mantissa[..at], &mantissa[at + 1..]),
        None => (mantissa, &b""[..]),
    };
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }

    // Number of digits before the decimal point, after the exponent has moved the point.
    let point = i64::try_from(whole.len()).ok()? + exponent;
    scaled(whole.iter().chain(fraction).copied(), point)
}

/// Returns the value of the digits in units of 10^-17, with the point after the first `point`
/// digits. `None` if the value is too large, or if a byte is not a digit.
fn scaled(digits: impl Iterator<Item = u8>, point: i64) -> Option<i128> {
    let wanted = point + SCALE_DIGITS as i64;
    let mut units = 0_i128;
    let mut taken = 0_i64;
    for digit in digits {
        let digit = digit.is_ascii_digit().then(|| i128::from(digit - b'0'))?;
        if taken < wanted {
            units = units.checked_mul(10)?.checked_add(digit)?;
        } else if taken == wanted && digit >= 5 {
            // The first digit that does not fit decides the rounding.
            units = units.checked_add(1)?;
        }
        taken += 1;
    }

    if units == 0 {
        return Some(0);
    }
    for _ in taken..wanted {
        units = units.checked_mul(10)?;
    }
    Some(units)
}

fn parse_exponent(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = split_sign(text);
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // Limit the exponent to 10,000, to avoid an overflow. An exponent of this size already moves
    // every permitted number out of range.
    let magnitude = digits.iter().fold(0_i64, |sum, digit| {
        (sum * 10 + i64::from(digit - b'0')).min(10_000)
    });
    Some(if is_negative { -magnitude } else { magnitude })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Formats a number in a simple way, to compare it with the result of the code under test.
    fn format_units(units: i128) -> String {
        let digits = format!("{:018}", units.unsigned_abs());
        let (whole, fraction) = digits.split_at(digits.len() - SCALE_DIGITS);
        let sign = if units < 0 { "-" } else { "" };
        format!("{sign}{whole}.{fraction}")
    }

    proptest! {
        #[test]
        fn only_integers_in_canonical_form_are_parsed(
            text in prop_oneof![any::<i64>().prop_map(|value| value.to_string()), "[-+]?[0-9]{0,20}", "[-+ 0-9a.]{0,4}"],
        ) {
            let canonical = text.parse::<i64>().ok().filter(|value| value.to_string() == text);
            prop_assert_eq!(parse_i64(text.as_bytes()), canonical);
        }

        #[test]
        fn decimal_is_printed_as_its_shortest_exact_text(units in any::<i128>()) {
            let decimal = Decimal::parse(format_units(units).as_bytes());
            prop_assert_eq!(decimal, if units == i128::MIN { Err(NotDecimal::Malformed) } else { Ok(Decimal { units }) });
            let printed = Decimal { units }.to_string();
            prop_assert_eq!(Decimal::parse(printed.as_bytes()), decimal);
            let is_shortest = !printed.contains('.') || !printed.ends_with(['0', '.']);
            prop_assert!(is_shortest, "{}", printed);
        }

        #[test]
        fn an_exponent_moves_the_decimal_point(digits in 0_i64..1_000_000_000, exponent in -8_i32..=8) {
            let units = i128::from(digits) * SCALE;
            let units = match exponent {
                0.. => units * 10_i128.pow(exponent.unsigned_abs()),
                _ => units / 10_i128.pow(exponent.unsigned_abs()),
            };
            let text = format!("{digits}e{exponent}");
            prop_assert_eq!(Decimal::parse(text.as_bytes()), Ok(Decimal { units }));
        }

        #[test]
        fn decimal_sums_match_exact_floating_point_sums(left in -1_000_000_i32..1_000_000, right in -1_000_000_i32..1_000_000) {
            // Multiples of a quarter are exact in binary and in decimal.
            let number = |quarters: i32| f64::from(quarters) / 4.0;
            let parse = |quarters: i32| Decimal::parse(number(quarters).to_string().as_bytes()).unwrap();
            let sum = parse(left).checked_add(parse(right)).unwrap();
            let expected = (number(left) + number(right)).to_string();
            prop_assert_eq!(sum.to_string(), expected);
        }

        #[test]
        fn number_parsers_never_panic(text in proptest::collection::vec(any::<u8>(), 0..300), near in "[-+.eE0-9]{0,40}") {
            let _ = (parse_i64(&text), Decimal::parse(&text), Decimal::parse(near.as_bytes()));
        }
    }

    #[test]
    fn integers_are_parsed_as_strictly_as_in_redis() {
        for (text, value) in [
            ("0", 0),
            ("-1", -1),
            ("9223372036854775807", i64::MAX),
            ("-9223372036854775808", i64::MIN),
        ] {
            assert_eq!(parse_i64(text.as_bytes()), Some(value), "{text}");
        }
        for text in [
            "",
            "-",
            "-0",
            "00",
            "01",
            "+1",
            " 1",
            "1 ",
            "1.0",
            "a",
            "--1",
            "9223372036854775808",
            "-9223372036854775809",
            "99999999999999999999999",
        ] {
            assert_eq!(parse_i64(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn decimals_are_printed_without_exponent_and_trailing_zeros() {
        for (text, printed) in [
            ("0", "0"),
            ("-0.0", "0"),
            ("10.50", "10.5"),
            ("5.0e3", "5000"),
            (".5", "0.5"),
            ("5.", "5"),
            ("+1e-17", "0.00000000000000001"),
            ("1e-18", "0"),
            ("5e-18", "0.00000000000000001"),
            ("-4e-18", "0"),
            ("1e20", "100000000000000000000"),
            ("0.000000000000000000001e21", "1"),
            ("0e9999999999999999999999", "0"),
        ] {
            let decimal = Decimal::parse(text.as_bytes()).map(|decimal| decimal.to_string());
            assert_eq!(decimal, Ok(printed.to_owned()), "{text}");
        }
    }

    #[test]
    fn invalid_and_out_of_range_decimals_are_refused() {
        for text in [
            "",
            ".",
            "-",
            "e5",
            "1e",
            "1e+",
            "1.2.3",
            "0x10",
            " 1",
            "1 ",
            "nan",
            "1e22",
            "1e999999999999",
        ] {
            assert_eq!(
                Decimal::parse(text.as_bytes()),
                Err(NotDecimal::Malformed),
                "{text:?}"
            );
        }
        assert_eq!(Decimal::parse(b"-Infinity"), Err(NotDecimal::Infinite));
    }

    #[test]
    fn decimal_addition_has_no_binary_rounding_error() {
        let [tenth, two_tenths] = [b"0.1", b"0.2"].map(|text| Decimal::parse(text).unwrap());
        let sum = tenth.checked_add(two_tenths);
        assert_eq!(sum.unwrap().to_string(), "0.3");
    }
}
