//! The two clocks of a server. The clock for timeouts never goes back, but may be fast or slow. The
//! wall clock may jump.

use crate::Time;

/// Time of the wall clock at the start of a simulation: a day in 2023, in milliseconds since 1970.
const WALL_START_MS: u64 = 1_700_000_000_000;
/// Rate of a clock that is neither fast nor slow, in thousandths.
pub const TRUE_RATE: u64 = 1000;

/// The two clocks of one server.
#[derive(Clone, Debug)]
pub struct Clock {
    /// True time at which the rate of the timeout clock changed last.
    since: Time,
    /// Time of the timeout clock at `since`.
    local: Time,
    /// Rate of the timeout clock, in thousandths of the true rate.
    rate: u64,
    wall_offset_ms: i64,
}

impl Clock {
    /// Creates clocks that show the true time.
    #[must_use]
    pub fn new() -> Self {
        Self {
            since: Time::ZERO,
            local: Time::ZERO,
            rate: TRUE_RATE,
            wall_offset_ms: 0,
        }
    }

    /// Returns what the timeout clock shows at the true time `at`, which must not be before the
    /// last change of the rate.
    #[must_use]
    pub fn time(&self, at: Time) -> Time {
        self.local + scale(at.saturating_sub(self.since), self.rate, TRUE_RATE)
    }

    /// Returns what the wall clock shows at the true time `at`, in milliseconds since 1970.
    #[must_use]
    pub fn wall_ms(&self, at: Time) -> u64 {
        let elapsed = u64::try_from(self.time(at).as_millis()).unwrap_or(u64::MAX >> 1);
        (WALL_START_MS + elapsed).saturating_add_signed(self.wall_offset_ms)
    }

    /// Returns the first true time at which the timeout clock shows at least `local`.
    #[must_use]
    pub fn when(&self, local: Time) -> Time {
        let ahead = local.saturating_sub(self.local);
        // Add one nanosecond, because both conversions round down.
        self.since + scale(ahead, TRUE_RATE, self.rate) + Time::from_nanos(1)
    }

    /// Lets the timeout clock run at `rate` thousandths of the true rate from time `at` on.
    pub fn set_rate(&mut self, at: Time, rate: u64) {
        self.local = self.time(at);
        self.since = at;
        self.rate = rate.max(1);
    }

    /// Moves the wall clock by this many milliseconds, forwards or backwards.
    pub fn jump_wall(&mut self, by_ms: i64) {
        self.wall_offset_ms = self.wall_offset_ms.saturating_add(by_ms);
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}

fn scale(time: Time, numerator: u64, denominator: u64) -> Time {
    let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    Time::from_nanos(nanos.saturating_mul(numerator) / denominator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_clock_never_goes_back() {
        let mut clock = Clock::new();
        let mut last = Time::ZERO;
        for (step, rate) in [1000, 700, 1300, 999, 1].into_iter().enumerate() {
            let at = Time::from_millis(100 * (step as u64 + 1));
            clock.set_rate(at, rate);
            assert!(clock.time(at) >= last);
            let due = clock.time(at) + Time::from_micros(1234);
            assert!(clock.time(clock.when(due)) >= due);
            last = clock.time(at + Time::from_millis(100));
        }
    }

    #[test]
    fn jump_of_the_wall_clock_does_not_affect_timeouts() {
        let mut clock = Clock::new();
        let at = Time::from_secs(5);
        let before = clock.clone();
        clock.jump_wall(-3_600_000);
        assert_eq!(clock.time(at), before.time(at));
        assert_eq!(clock.wall_ms(at) + 3_600_000, before.wall_ms(at));
    }
}
