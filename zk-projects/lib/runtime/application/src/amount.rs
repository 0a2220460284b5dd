//! Amounts of money on the command line.

use std::fmt;
use std::str::FromStr;

use alloy_primitives::utils::{format_ether, parse_ether};
use serde::{Serialize, Serializer};

/// An amount of ether or tokens in the smallest unit, 10^-18. Text and JSON show whole units, such
/// as `1.5`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Amount(pub u128);

impl Amount {
    /// Returns `count` ether or tokens.
    #[must_use]
    pub const fn whole(count: u32) -> Self {
        Self(count as u128 * 10_u128.pow(18))
    }
}

impl FromStr for Amount {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        // alloy would cut off excess decimals, and would count `_` as a decimal.
        let decimals = text.split_once('.').map_or(0, |(_, digits)| digits.len());
        let is_exact =
            decimals <= 18 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.'));
        let units = is_exact.then(|| parse_ether(text).ok()?.try_into().ok());
        match units.flatten() {
            Some(units @ 1..) => Ok(Self(units)),
            _ => Err("expected a positive amount, such as 1.5, with at most 18 decimals"),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_and_written_exactly() {
        for text in ["1.5", "100", "0.000000000000000001"] {
            assert_eq!(text.parse::<Amount>().unwrap().to_string(), text);
        }
        let (too_exact, too_large) = ("1.0000000000000000001", &"9".repeat(30));
        for text in ["", "0", "-1", "1.5_", "1e3", "1.2.3", too_exact, too_large] {
            assert!(text.parse::<Amount>().is_err(), "{text}");
        }
    }
}
