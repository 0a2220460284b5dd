//! Chain ids and their names.

use std::fmt;
use std::str::FromStr;

/// Foundry's names of the chains whose ether has no value.
const FOR_TESTS: &[(&str, u64)] = &[
    ("anvil", 31_337),
    ("dev", 1337),
    ("sepolia", 11_155_111),
    ("hoodi", 560_048),
    ("arbitrum-sepolia", 421_614),
    ("base-sepolia", 84_532),
    ("optimism-sepolia", 11_155_420),
];
const OTHERS: &[(&str, u64)] = &[
    ("mainnet", 1),
    ("arbitrum", 42_161),
    ("base", 8453),
    ("optimism", 10),
];

/// A chain id. It is parsed from a number, or from a name such as `sepolia`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Network(pub u64);

impl Network {
    /// The id of the built-in chain, of anvil and of Hardhat.
    pub const LOCAL: Self = Self(31_337);

    /// Returns whether this is a development chain, which has only one node.
    #[must_use]
    pub fn is_local(self) -> bool {
        matches!(self, Self::LOCAL | Self(1337))
    }

    /// Returns whether this is a development chain or a known test network.
    #[must_use]
    pub fn is_for_tests(self) -> bool {
        FOR_TESTS.iter().any(|(_, id)| *id == self.0)
    }
}

impl FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut known = FOR_TESTS.iter().chain(OTHERS);
        let named = known.find_map(|(name, id)| name.eq_ignore_ascii_case(text).then_some(*id));
        let id = named.or_else(|| text.parse().ok());
        id.map(Self)
            .ok_or("expected a chain id, or a name such as sepolia")
    }
}

impl fmt::Display for Network {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match FOR_TESTS.iter().chain(OTHERS).find(|(_, id)| *id == self.0) {
            // Different programs share the local ids.
            Some((name, id)) if !self.is_local() => write!(out, "{name} (chain {id})"),
            _ => write!(out, "chain {}", self.0),
        }
    }
}
