//! Amounts as text.

use std::fmt;
use std::str::FromStr;

use serde::{Serialize, Serializer};

const DECIMALS: usize = 18;
const WEI_PER_ETHER: u128 = 10_u128.pow(DECIMALS as u32);

/// An amount in wei. As text it is in ether, such as `1.5`. In JSON it is the same text as a
/// string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Ether(pub(super) u128);

impl FromStr for Ether {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits = format!("{whole}{fraction:0<DECIMALS$}");
        let is_number =
            fraction.len() <= DECIMALS && digits.bytes().all(|byte| byte.is_ascii_digit());
        let wei = digits.parse().ok().filter(|wei| is_number && *wei > 0);
        wei.map(Self)
            .ok_or("expected a positive amount of ether, such as 1.5, with at most 18 decimals")
    }
}

impl fmt::Display for Ether {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!(
            "{}.{:0DECIMALS$}",
            self.0 / WEI_PER_ETHER,
            self.0 % WEI_PER_ETHER
        );
        out.pad(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl Serialize for Ether {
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
            assert_eq!(text.parse::<Ether>().unwrap().to_string(), text);
        }
        for text in [
            "",
            "0",
            "-1",
            "+1",
            "1,5",
            "1e3",
            "1.2.3",
            "0.0000000000000000001",
            &"9".repeat(30),
        ] {
            assert!(text.parse::<Ether>().is_err(), "{text}");
        }
    }
}
