//! The flags through which readers and writers inform the background threads.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Number of point reads in one round of maintenance from which the engine is not idle.
pub(super) const BUSY_READS: u32 = 1000;

/// A signal that wakes the background threads.
#[derive(Debug, Default)]
pub(super) struct Signal {
    pub(super) stop: AtomicBool,
    /// Set when a writer asks the sync thread to sync.
    pub(super) behind: AtomicBool,
    /// Number of point reads in the current round of maintenance, up to about [`BUSY_READS`].
    pub(super) reads: AtomicU32,
    mutex: Mutex<()>,
    changed: Condvar,
}

impl Signal {
    pub(super) fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    pub(super) fn raise(&self, flag: &AtomicBool) {
        // No lock is needed if the flag is already set.
        if !flag.load(Ordering::Acquire) {
            let _guard = self.mutex.lock();
            flag.store(true, Ordering::Release);
            self.changed.notify_all();
        }
    }

    /// Counts a point read. Stops at [`BUSY_READS`], so that busy threads do not compete for the
    /// counter.
    #[inline]
    pub(super) fn count_read(&self) {
        if self.reads.load(Ordering::Relaxed) < BUSY_READS {
            self.reads.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Asks the sync thread to sync.
    pub(super) fn write_behind(&self) {
        self.raise(&self.behind);
    }

    /// Waits until `flag` is set, but at most for `time`. Returns `false` as soon as the thread
    /// must stop.
    pub(super) fn wait_for(&self, flag: &AtomicBool, time: Duration) -> bool {
        let is_idle = || !self.is_stopping() && !flag.load(Ordering::Acquire);
        let mut guard = self.mutex.lock();
        self.changed
            .wait_while_for(&mut guard, |()| is_idle(), time);
        !self.is_stopping()
    }

    /// Waits for `time`. Returns `false` as soon as the thread must stop.
    pub(super) fn pause(&self, time: Duration) -> bool {
        self.wait_for(&self.stop, time)
    }
}
