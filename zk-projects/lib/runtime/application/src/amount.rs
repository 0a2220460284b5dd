//! Amounts of money on the command line.

use std::fmt;
use std::str::FromStr;

use alloy_primitives::utils::format_ether;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const ETHER_DECIMALS: u8 = 18;
/// The units of ether, with their decimals. `gwei` comes before `wei`, which is its suffix.
const UNITS: [(&str, u8); 3] = [("ether", ETHER_DECIMALS), ("gwei", 9), ("wei", 0)];

/// An amount of ether or tokens in the smallest unit, 10^-18. Text and JSON show whole units, such
/// as `1.5`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Amount(pub u128);

impl Amount {
    /// Returns `count` ether or tokens.
    #[must_use]
    pub const fn whole(count: u32) -> Self {
        Self(count as u128 * 10_u128.pow(ETHER_DECIMALS as u32))
    }

    /// Parses an amount that may be 0, such as a fee. For clap's `value_parser`.
    ///
    /// # Errors
    ///
    /// If the text is not a number with an optional unit, or has a fraction of a wei.
    pub fn parse_or_zero(text: &str) -> Result<Self, &'static str> {
        Self::parse(text, ETHER_DECIMALS).ok_or("expected an amount, such as 0, 0.01ether or 3gwei")
    }

    /// Parses an amount whose default unit is wei.
    pub(crate) fn parse_wei(text: &str) -> Result<Self, &'static str> {
        Self::parse(text, 0).ok_or("expected a number of wei, or an amount such as 1.5gwei")
    }

    fn parse(text: &str, default_decimals: u8) -> Option<Self> {
        let split = |(unit, decimals)| Some((text.strip_suffix(unit)?.trim_end(), decimals));
        let (number, decimals) = UNITS
            .into_iter()
            .find_map(split)
            .unwrap_or((text, default_decimals));

        // alloy's parser would cut off excess decimals, and would count `_` as a decimal.
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = [whole, fraction].concat();
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }

        // Fill the fraction up to the unit's decimals: 1.5 gwei is 15 followed by 8 zeros.
        let zeros = decimals.checked_sub(fraction.len().try_into().ok()?)?;
        10_u128
            .pow(zeros.into())
            .checked_mul(digits.parse().ok()?)
            .map(Self)
    }
}

impl FromStr for Amount {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        Self::parse(text, ETHER_DECIMALS)
            .filter(|amount| amount.0 > 0)
            .ok_or("expected a positive amount, such as 1.5 or 0.01ether, with at most 18 decimals")
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format_ether(self.0);
        out.pad(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl Serialize for Amount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse_or_zero(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_may_have_a_unit() {
        for (text, wei) in [
            ("0", 0),
            ("7wei", 7),
            ("1.5 gwei", 1_500_000_000),
            ("0.01ether", 10_u128.pow(16)),
        ] {
            assert_eq!(Amount::parse_or_zero(text), Ok(Amount(wei)));
        }
        assert_eq!(Amount::parse_wei("7"), Ok(Amount(7)));
        for text in ["", ".", "ether", "0.5wei", "+1", "1euro"] {
            assert!(Amount::parse_or_zero(text).is_err(), "{text}");
        }
    }

    #[test]
    fn amounts_are_read_and_written_exactly() {
        for text in ["1.5", "100", "0.000000000000000001"] {
            assert_eq!(text.parse::<Amount>().unwrap().to_string(), text);
        }
        let too_exact = "1.0000000000000000001";
        let too_large = &"9".repeat(30);
        for text in ["", "0", "-1", "1.5_", "1e3", "1.2.3", too_exact, too_large] {
            assert!(text.parse::<Amount>().is_err(), "{text}");
        }
    }
}
