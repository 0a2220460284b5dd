//! The time of the server: follows permanent jumps of the wall clock, and is saved for the next start. See [`commands::clock`].

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use commands::clock::{JumpDetector, MAX_SKEW_MS, SteadyClock, StoreTime};
use commands::keyspace;
use storage::{Batch, Durability, Reader, Seq};

/// Minimum number of milliseconds between two saves of the time, unless its offset has changed.
const SAVE_INTERVAL_MS: u64 = 1000;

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
    /// The steady time at which the server next looks for new TTLs.
    next_check_ms: u64,
    /// The position of the engine after the last save.
    saved_at: Seq,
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
            saved_at: 0,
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

    /// Saves the time if the next start needs it: the offset has changed, or clients may have set new TTLs. Without the saved time, a wall clock that
    /// is set back before the next start would extend these TTLs.
    pub(crate) fn save(&mut self, engine: &dyn Durability) -> commands::Result<()> {
        let now = self.clock.now();
        let is_due = now.steady_ms >= self.next_check_ms;
        if is_due {
            self.next_check_ms = now.steady_ms + SAVE_INTERVAL_MS;
        }
        let may_have_new_ttls = is_due
            && engine.applied() != self.saved_at
            && keyspace::next_expiry(engine.latest(), now)?.is_some();
        if may_have_new_ttls || now.offset_ms != self.saved_offset_ms {
            let mut batch = Batch::new();
            now.save(&mut batch);
            self.saved_at = engine.submit(&batch)?;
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
