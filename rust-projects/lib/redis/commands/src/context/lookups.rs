//! Counts how often reading commands find their keys. The counters are only statistics: no command
//! depends on them.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

static HITS: AtomicU64 = AtomicU64::new(0);
static MISSES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static IS_PAUSED: Cell<bool> = const { Cell::new(false) };
}

/// Calls `work`, and does not count its commands.
pub fn uncounted(work: impl FnOnce()) {
    IS_PAUSED.set(true);
    work();
    IS_PAUSED.set(false);
}

/// Returns the number of keys that the reading commands of this process have found.
pub fn hits() -> u64 {
    HITS.load(Ordering::Relaxed)
}

/// Returns the number of keys that the reading commands of this process have not found.
pub fn misses() -> u64 {
    MISSES.load(Ordering::Relaxed)
}

/// Sets both counters to 0.
pub fn reset() {
    HITS.store(0, Ordering::Relaxed);
    MISSES.store(0, Ordering::Relaxed);
}

/// Counts a hit or a miss.
#[inline]
pub(crate) fn count(is_hit: bool) {
    let counter = if is_hit { &HITS } else { &MISSES };
    counter.fetch_add(u64::from(!IS_PAUSED.get()), Ordering::Relaxed);
}
