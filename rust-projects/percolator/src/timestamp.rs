//! Timestamps, which order all transactions.

use std::fmt;

/// Number of low bits that hold the counter within one millisecond.
pub const LOGICAL_BITS: u32 = 18;

/// A timestamp of the oracle: milliseconds since 1970 in the high bits, and a counter in the low
/// [`LOGICAL_BITS`].
///
/// TiKV uses the same split, so its clients can read the time from a timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Lowest timestamp. In optional fields of the protocol it means "none".
    pub const ZERO: Self = Self(0);
    /// Highest timestamp. A read at it returns the latest committed version.
    pub const MAX: Self = Self(u64::MAX);

    /// Creates a timestamp from its parts. A counter that is too large carries over into the
    /// milliseconds.
    #[must_use]
    pub const fn new(physical_ms: u64, logical: u64) -> Self {
        Self((physical_ms << LOGICAL_BITS).saturating_add(logical))
    }

    /// Returns the milliseconds since 1970.
    #[must_use]
    pub const fn physical_ms(self) -> u64 {
        self.0 >> LOGICAL_BITS
    }

    /// Returns the counter within the millisecond.
    #[must_use]
    pub const fn logical(self) -> u64 {
        self.0 & ((1 << LOGICAL_BITS) - 1)
    }

    /// Returns the next timestamp, or [`Timestamp::MAX`] if there is none.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous timestamp, if there is one.
    #[must_use]
    pub fn previous(self) -> Option<Self> {
        self.0.checked_sub(1).map(Self)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::MAX => f.write_str("max"),
            Self(number) => write!(f, "{number}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logical_counter_overflows_into_the_physical_part() {
        let timestamp = Timestamp::new(1_700_000_000_000, 7);
        assert_eq!(timestamp.physical_ms(), 1_700_000_000_000);
        assert_eq!(timestamp.logical(), 7);
        assert_eq!(Timestamp::new(5, 1 << LOGICAL_BITS), Timestamp::new(6, 0));
    }

    #[test]
    fn next_and_previous_timestamp_do_not_overflow() {
        assert_eq!(Timestamp::MAX.next(), Timestamp::MAX);
        assert_eq!(Timestamp::ZERO.previous(), None);
        assert_eq!(Timestamp(8).previous(), Some(Timestamp(7)));
    }
}
