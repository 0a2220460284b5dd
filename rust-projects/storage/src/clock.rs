//! The time by which keys expire. `docs/internals/decisions.md` (0031) explains the design.
//!
//! A store has its own *steady time*, which advances with the monotonic clock of the machine.
//! Relative expiry times (`EX`, `EXPIRE`) are stored in steady time, so a jump of the wall clock
//! does not change them. The store's *Unix time* is the steady time plus an offset. Absolute expiry
//! times (`EXAT`, `EXPIREAT`) are stored in Unix time. The offset changes only if the wall clock
//! differs from the Unix time for several seconds.

use std::time::Duration;

use crate::{Batch, Error, Reader, Result};

/// A wall clock counts as wrong if it differs from the store's Unix time by more than this many
/// milliseconds.
pub const MAX_SKEW_MS: u64 = 1000;
/// Time for which a jump of the wall clock must last until a server acts on it.
pub const JUMP_DELAY: Duration = Duration::from_secs(5);
/// While keys have TTLs, a store saves its time after this many milliseconds. If the wall clock is
/// set back while the store is stopped, TTLs continue from the saved time.
pub const SAVE_INTERVAL_MS: u64 = 5000;
/// The engine key under which a server saves its [`StoreTime`]: both numbers, big-endian.
pub const CLOCK_KEY: &[u8] = b"t";
/// This bit is set in a stored expiry time if the other bits are a Unix time. Otherwise they are a
/// steady time.
pub const ABSOLUTE: u64 = 1 << 63;
/// Differences up to this many milliseconds do not change the offset, because they can be errors of
/// measurement.
const TOLERANCE_MS: u64 = 50;

/// A point in the time of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreTime {
    /// The steady time in milliseconds. It begins at the time of the wall clock when the store is
    /// created.
    pub steady_ms: u64,
    /// The Unix time minus the steady time, in milliseconds.
    pub offset_ms: i64,
}

impl StoreTime {
    /// Returns the point at which both the steady time and the Unix time are `ms`.
    pub const fn at(ms: u64) -> Self {
        Self {
            steady_ms: ms,
            offset_ms: 0,
        }
    }

    /// Returns the Unix time in milliseconds since 1970.
    pub fn unix_ms(self) -> u64 {
        self.steady_ms.saturating_add_signed(self.offset_ms)
    }

    /// Returns by how many milliseconds the wall clock is ahead of the Unix time. The result is
    /// negative if the wall clock is behind.
    pub fn skew_ms(self, wall_ms: u64) -> i64 {
        wall_ms.wrapping_sub(self.unix_ms()).cast_signed()
    }

    /// Returns the same steady time, with the offset at which the Unix time is `wall_ms`.
    #[must_use]
    pub fn with_unix_ms(self, wall_ms: u64) -> Self {
        let offset_ms = wall_ms.wrapping_sub(self.steady_ms).cast_signed();
        Self { offset_ms, ..self }
    }

    /// Returns the time after a restart; `self` is the time at which the store stopped. The wall
    /// clock shows how long the store was stopped. If the wall clock was set back, only the
    /// offset changes.
    #[must_use]
    pub fn resume(mut self, wall_ms: u64) -> Self {
        let stopped_ms = wall_ms.saturating_sub(self.unix_ms());
        self.steady_ms = self.steady_ms.saturating_add(stopped_ms);
        self.with_unix_ms(wall_ms)
    }

    /// Returns the milliseconds until a stored expiry time. The result is negative if the key has
    /// expired.
    pub fn remaining_ms(self, expiry: u64) -> i64 {
        let now_ms = match expiry & ABSOLUTE {
            0 => self.steady_ms,
            _ => self.unix_ms(),
        };
        (expiry & !ABSOLUTE).wrapping_sub(now_ms).cast_signed()
    }

    /// Returns whether a key with this stored expiry time has expired. As in Redis, a key still
    /// exists during the millisecond of its expiry.
    pub fn has_passed(self, expiry: u64) -> bool {
        self.remaining_ms(expiry) < 0
    }

    /// Converts a stored expiry time to milliseconds since 1970.
    pub fn expiry_unix_ms(self, expiry: u64) -> u64 {
        self.unix_ms()
            .saturating_add_signed(self.remaining_ms(expiry))
    }

    /// Returns the time that [`StoreTime::save`] has saved, or the time 0 if there is none.
    ///
    /// # Errors
    /// Reading failed, or the saved value has the wrong length.
    pub fn load(reader: &dyn Reader) -> Result<Self> {
        let Some(bytes) = reader.get(CLOCK_KEY)? else {
            return Ok(Self::default());
        };

        match bytes.as_chunks() {
            (&[steady, offset], []) => Ok(Self {
                steady_ms: u64::from_be_bytes(steady),
                offset_ms: i64::from_be_bytes(offset),
            }),
            _ => Err(Error::InvalidClock { len: bytes.len() }),
        }
    }

    /// Saves this time for the next start of a single server.
    pub fn save(self, batch: &mut Batch) {
        let numbers = [self.steady_ms.to_be_bytes(), self.offset_ms.to_be_bytes()];
        batch.put(CLOCK_KEY, numbers.concat());
    }
}

/// Computes the steady time from a monotonic clock. All arguments named `monotonic` are times of
/// this clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SteadyClock {
    set_at: Duration,
    set_to_ms: u64,
}

impl SteadyClock {
    /// Returns a clock that shows `steady_ms` at the time `monotonic`.
    pub fn new(monotonic: Duration, steady_ms: u64) -> Self {
        Self {
            set_at: monotonic,
            set_to_ms: steady_ms,
        }
    }

    /// Returns the steady time in milliseconds.
    pub fn read(self, monotonic: Duration) -> u64 {
        let elapsed_ms = monotonic.saturating_sub(self.set_at).as_millis();
        self.set_to_ms
            .saturating_add(u64::try_from(elapsed_ms).unwrap_or(u64::MAX))
    }
}

/// Distinguishes a permanent jump of a wall clock from a temporary one.
#[derive(Clone, Copy, Debug, Default)]
pub struct JumpDetector {
    /// The monotonic time at which the current jump was first seen, and its size in milliseconds.
    jump: Option<(Duration, i64)>,
}

impl JumpDetector {
    /// Records the current result of [`StoreTime::skew_ms`]. Returns true if the clock has had
    /// about this skew for [`JUMP_DELAY`].
    pub fn persists(&mut self, monotonic: Duration, skew_ms: i64) -> bool {
        if skew_ms.unsigned_abs() <= TOLERANCE_MS {
            self.jump = None;
            return false;
        }

        // A jump of another size starts the wait again.
        self.jump
            .take_if(|(_, size_ms)| size_ms.abs_diff(skew_ms) > MAX_SKEW_MS);
        let (since, _) = *self.jump.get_or_insert((monotonic, skew_ms));
        monotonic >= since + JUMP_DELAY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_never_sets_the_steady_time_back() {
        let stopped = StoreTime::at(1000).with_unix_ms(5000);
        for (wall_ms, steady_ms) in [(5300, 1300), (200, 1000)] {
            let resumed = stopped.resume(wall_ms);
            assert_eq!((resumed.steady_ms, resumed.unix_ms()), (steady_ms, wall_ms));
        }
    }

    #[test]
    fn clock_jump_is_permanent_only_if_the_offset_stays_stable() {
        let mut detector = JumpDetector::default();
        let seen = [
            (0, 9000),
            (4, 0),
            (6, 9000),
            (10, -9000),
            (14, -9000),
            (15, -9010),
        ];
        let results = seen.map(|(s, skew_ms)| detector.persists(Duration::from_secs(s), skew_ms));
        assert_eq!(results, [false, false, false, false, false, true]);
    }
}
