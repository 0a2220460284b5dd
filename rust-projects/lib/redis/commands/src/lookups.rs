//! Counts how often reading commands find their keys. The counters are only statistics: no command
//! depends on them.

use std::sync::atomic::{AtomicU64, Ordering};

static HITS: AtomicU64 = AtomicU64::new(0);
static MISSES: AtomicU64 = AtomicU64::new(0);

/// Returns the number of keys that the reading commands of this process have found.
pub fn hits() -> u64 {
    HITS.load(Ordering::Relaxed)
}

/// Returns the number of keys that the reading commands of this process have not found.
pub fn misses() -> u64 {
    MISSES.load(Ordering::Relaxed)
}

/// Counts a hit or a miss.
#[inline]
pub(crate) fn count(is_hit: bool) {
    let counter = if is_hit { &HITS } else { &MISSES };
    counter.fetch_add(1, Ordering::Relaxed);
}
