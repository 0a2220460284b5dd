//! The time of the server: follows permanent jumps of the wall clock, and is saved for the next
//! start. See [`commands::clock`].

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use commands::clock::{JumpDetector, MAX_SKEW_MS, SAVE_INTERVAL_MS, SteadyClock, StoreTime};
use commands::{LocalState, keyspace};
use executor::{Budget, Effects, Request, View};
use storage::{Batch, Durability};

use super::damage::DamagedAsEmpty;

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
    engine: Arc<dyn Durability>,
    jump: JumpDetector,
    saved: StoreTime,
}

impl ClockUpdater {
    /// Starts a clock that continues the time that was saved in `engine`. If the wall clock was set
    /// back, first removes the keys that had expired.
    pub(crate) fn resume(engine: Arc<dyn Durability>) -> commands::Result<Self> {
        let saved = StoreTime::load(engine.latest())?;
        if saved.skew_ms(wall_clock_ms()) < 0
            && let Err(error) = remove_expired(&*engine, saved)
        {
            tracing::warn!(%error, "cannot remove expired keys");
        }

        let now = saved.resume(wall_clock_ms());
        Ok(Self {
            clock: Arc::new(Clock {
                started: Instant::now(),
                steady: SteadyClock::new(Duration::ZERO, now.steady_ms),
                offset_ms: now.offset_ms.into(),
            }),
            engine,
            jump: JumpDetector::default(),
            saved,
        })
    }

    /// Sets the Unix time to the wall clock if they have differed for some seconds. The caller must
    /// first remove all expired keys, because they would exist again if the time goes back. Returns
    /// true if it has set the time.
    pub(crate) fn follow_wall_clock(&mut self) -> bool {
        let skew_ms = self.clock.skew_ms();
        let has_jumped = self.jump.persists(self.clock.started.elapsed(), skew_ms);
        if has_jumped {
            self.clock.offset_ms.fetch_add(skew_ms, Ordering::Relaxed);
            if skew_ms.unsigned_abs() > MAX_SKEW_MS {
                tracing::warn!(
                    skew_ms,
                    "the clock of this machine has jumped: absolute expiry times now follow it, relative TTLs keep their duration"
                );
            }
        }
        has_jumped
    }

    /// Saves the time for the next start: regularly while keys have TTLs, and at once if the wall
    /// clock has jumped or an expired key is still stored.
    pub(crate) fn save(&mut self) {
        // Only log an error: the next call tries again, and clients get their own errors if they
        // write to a full or failed disk.
        if let Err(error) = self.try_save() {
            tracing::debug!(%error, "cannot save the time");
        }
    }

    fn try_save(&mut self) -> commands::Result<()> {
        let now = self.clock.now();
        let wall_ms = wall_clock_ms();
        let next = keyspace::next_expiry(self.engine.latest(), now)?;
        let has_expired = next.is_some_and(|next| now.has_passed(next));

        // Save the wall clock as the Unix time, even if its jump is not permanent yet, because the
        // next start compares the two. But if an expired key is still stored, do not save
        // an earlier time than now: the key must stay expired.
        let now = now.with_unix_ms(if has_expired {
            wall_ms.max(now.unix_ms())
        } else {
            wall_ms
        });

        let is_due = next.is_some() && now.steady_ms >= self.saved.steady_ms + SAVE_INTERVAL_MS;
        let has_jumped = now.offset_ms.abs_diff(self.saved.offset_ms) > MAX_SKEW_MS;
        if has_expired || is_due || has_jumped {
            let mut batch = Batch::new();
            now.save(&mut batch);
            self.engine.submit(&batch)?;
            self.saved = now;
        }
        Ok(())
    }
}

/// Removes all keys that have expired at `time`.
fn remove_expired(engine: &dyn Durability, time: StoreTime) -> commands::Result<()> {
    let reader = DamagedAsEmpty(engine.latest());
    let local = LocalState::default();
    let view = View::new(&reader, time, &local);
    loop {
        let mut effects = Effects::default();
        executor::execute(&Request::expire(), &view, &Budget::default(), &mut effects)?;
        if effects.batch.is_empty() {
            return Ok(());
        }
        engine.submit(&effects.batch)?;
    }
}

/// Returns the time of the machine's wall clock, in milliseconds since 1970.
fn wall_clock_ms() -> u64 {
    let since_1970 = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}
