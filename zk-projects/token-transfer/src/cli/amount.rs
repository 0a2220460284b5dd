//! Amounts of a token with any number of decimals.

use std::str::FromStr;

use application::{Error, Result};

/// A number of tokens as the user wrote it, such as `1.5`.
#[derive(Debug, Clone)]
pub struct Tokens {
    whole: String,
    fraction: String,
}

impl FromStr for Tokens {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err("expected a number of tokens, such as 1.5");
        }

        Ok(Self {
            whole: whole.to_owned(),
            fraction: fraction.trim_end_matches('0').to_owned(),
        })
    }
}

impl Tokens {
    /// Like `from_str`, but refuses 0.
    pub(super) fn positive(text: &str) -> std::result::Result<Self, &'static str> {
        if text.bytes().any(|byte| matches!(byte, b'1'..=b'9')) {
            text.parse()
        } else {
            Err("expected a positive number of tokens, such as 1.5")
        }
    }
}

/// The `decimals` of ERC-20: one token has 10^decimals units.
#[derive(Debug, Clone, Copy)]
pub(super) struct Decimals(pub(super) u8);

impl Decimals {
    /// Converts tokens to the smallest unit. Never rounds, and no error names the amount.
    pub(super) fn units(self, Tokens { whole, fraction }: &Tokens) -> Result<u128> {
        let places = usize::from(self.0);
        if fraction.len() > places {
            return Err(Error::new(format_args!(
                "the amount has too many decimals: this token has {places}"
            )));
        }

        // Dropping the point of the padded number multiplies by 10^places. The leading 0 keeps the
        // text from being empty, as for `.0` without decimals.
        let units = format!("0{whole}{fraction:0<places$}").parse();
        units.map_err(|_| Error::new("the amount is too large: a note holds less than 2^128 units"))
    }

    /// Writes an amount in the smallest unit as tokens.
    pub(super) fn show(self, units: u128) -> String {
        let places = usize::from(self.0);
        let mut text = format!("{units:0width$}", width = places + 1);
        text.insert(text.len() - places, '.');
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_exact_with_any_decimals() {
        let units = |places, text: &str| Decimals(places).units(&text.parse().ok()?).ok();
        for (places, text, expected) in [
            (0, "100", 100),
            (6, "1.5", 1_500_000),
            (24, "0.01", 10_u128.pow(22)),
            (255, "0", 0),
        ] {
            assert_eq!(units(places, text), Some(expected));
            assert_eq!(Decimals(places).show(expected), text);
        }
        for text in ["", ".", "-1", "1.2.3", "1e3", "0.0000001", &"9".repeat(33)] {
            assert_eq!(units(6, text), None, "{text}");
        }
    }
}
