//! The only source of random numbers in a simulation. So the seed determines the whole simulation.

use crate::Time;

/// The random number generator `SplitMix64` (Steele, Lea, Flood 2014).
#[derive(Clone, Debug)]
pub struct Random(u64);

/// Returns a hash of a number, so that similar numbers give very different results. This is the
/// last step of `SplitMix64`.
pub(crate) fn mix(number: u64) -> u64 {
    let mut z = number;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Random {
    /// Creates a generator. The same seed always gives the same numbers.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(mix(seed ^ 0x6b65_7970_726f_6f66))
    }

    /// Returns a new generator whose numbers are independent of those of this generator.
    pub fn fork(&mut self) -> Self {
        Self::new(self.number())
    }

    /// Returns a random 64-bit number.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Returns a random number from 0 up to `limit` (exclusive). Returns 0 if `limit` is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.number() % limit.max(1)
    }

    /// Returns a random number from `low` to `high` (inclusive).
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns true with a probability of `per_mille` thousandths.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        // Draw no number if the result is certain, so that a disabled fault does not change the
        // following random numbers.
        per_mille > 0 && self.below(1000) < per_mille
    }

    /// Returns a random duration from `low` to `high` microseconds.
    pub fn micros(&mut self, low: u64, high: u64) -> Time {
        Time::from_micros(self.between(low, high))
    }

    /// Returns a random element of `choices`, or `None` if there is none.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        let index = self.below(choices.len() as u64);
        choices.get(usize::try_from(index).ok()?).copied()
    }
}
