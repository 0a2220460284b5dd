//! Counts how often reading commands find their keys. The counters are only statistics: no command
//! depends on them.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::keyspace::Head;
use crate::{Context, Result};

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

impl Context<'_> {
    /// Works like [`Context::get`], and counts a hit or a miss. Writing commands must not use it,
    /// because every node of a cluster executes them.
    #[inline]
    pub(crate) fn look_up(&self, key: &[u8]) -> Result<Option<Head>> {
        let head = self.get(key)?;
        let counter = if head.is_some() { &HITS } else { &MISSES };
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(head)
    }
}
