//! The time of the server: follows permanent jumps of the wall clock, and is saved for the next start. See [`commands::clock`].

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use commands::clock::{JumpDetector, MAX_SKEW_MS, SAVE_INTERVAL_MS, SteadyClock, StoreTime};
use commands::keyspace;
use storage::{Batch, Durability, Reader};

/// The clock by which keys expire.
pub(crate) struct Clock {
    started: Instant,
    steady: SteadyClock,
    offset_ms: AtomicI64,
}

impl Clock {
    pub(crate) fn now(&self) -> StoreTime {
        StoreTime {
            steady_ms: self.steady.read(self.started.elapsed()),
            offset_ms: self.offset_ms.load(Ordering::Relaxed),
        }
    }

    /// Returns by how many milliseconds the wall clock is ahead of this clock's Unix time.
    pub(crate) fn skew_ms(&self) -> i64 {
        self.now().skew_ms(wall_clock_ms())
    }
}

/// Adjusts and saves a [`Clock`].
pub(crate) struct ClockUpdater {
    pub(crate) clock: Arc<Clock>,
    jump: JumpDetector,
    saved_offset_ms: i64,
    /// The steady time at which the server next checks whether keys have TTLs.
    next_check_ms: u64,
}

impl ClockUpdater {
    /// Starts a clock that continues the time that was saved in `reader`.
    pub(crate) fn resume(reader: &dyn Reader) -> commands::Result<Self> {
        let saved = StoreTime::load(reader)?;
        let now = saved.resume(wall_clock_ms());
        Ok(Self {
            clock: Arc::new(Clock {
                started: Instant::now(),
                steady: SteadyClock::new(Duration::ZERO, now.steady_ms),
                offset_ms: now.offset_ms.into(),
            }),
            jump: JumpDetector::default(),
            saved_offset_ms: saved.offset_ms,
            next_check_ms: 0,
        })
    }

    /// Sets the Unix time to the wall clock if they have differed for some seconds.
    pub(crate) fn follow_wall_clock(&mut self) {
        let skew_ms = self.clock.skew_ms();
        if self.jump.persists(self.clock.started.elapsed(), skew_ms) {
            self.clock.offset_ms.fetch_add(skew_ms, Ordering::Relaxed);
            if skew_ms.unsigned_abs() > MAX_SKEW_MS {
                tracing::warn!(
                    skew_ms,
                    "the clock of this machine has jumped: absolute expiry times now follow it, relative TTLs keep their duration"
                );
            }
        }
    }

    /// Saves the time for the next start: regularly while keys have TTLs, and at once if the wall clock has jumped.
    pub(crate) fn save(&mut self, engine: &dyn Durability) -> commands::Result<()> {
        // The next start compares the saved Unix time with the wall clock, so it must include a jump that is not permanent yet.
        let now = self.clock.now().with_unix_ms(wall_clock_ms());
        let is_due = now.steady_ms >= self.next_check_ms;
        if is_due {
            self.next_check_ms = now.steady_ms + SAVE_INTERVAL_MS;
        }
        let has_jumped = now.offset_ms.abs_diff(self.saved_offset_ms) > MAX_SKEW_MS;
        if has_jumped || (is_due && keyspace::next_expiry(engine.latest(), now)?.is_some()) {
            let mut batch = Batch::new();
            now.save(&mut batch);
            engine.submit(&batch)?;
            self.saved_offset_ms = now.offset_ms;
        }
        Ok(())
    }
}

/// Returns the time of the machine's wall clock, in milliseconds since 1970.
fn wall_clock_ms() -> u64 {
    let since_1970 = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}
