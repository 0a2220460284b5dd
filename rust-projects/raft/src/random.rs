//! The random numbers for election timeouts. The generator's state is a part of the server's state,
//! so that a run can be repeated.

use std::time::Duration;

/// The random number generator `SplitMix64` (Steele, Lea, Flood 2014). It is suitable for timeouts,
/// but not for secrets.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Random {
    state: u64,
}

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random duration from zero up to `limit` (exclusive). Does not advance the
    /// generator if the result can only be zero, which saves states in model checking.
    pub(crate) fn below(&mut self, limit: Duration) -> Duration {
        let limit = u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX);
        if limit <= 1 {
            return Duration::ZERO;
        }
        Duration::from_nanos(self.next() % limit)
    }
}
