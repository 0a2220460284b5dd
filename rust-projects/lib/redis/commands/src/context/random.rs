//! The pseudo-random numbers of commands and scripts.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::hash::hash;

/// A sequence of pseudo-random numbers that depends only on its seed. It is not suitable for
/// secrets.
///
/// A request that runs more than once must get the same sequence each time. If only some results
/// led to another run, new numbers would make these results less likely.
#[derive(Debug)]
pub struct RandomNumbers {
    seed: u64,
    count: AtomicU64,
}

impl RandomNumbers {
    /// Returns the sequence of `seed`. Those of similar seeds are unrelated.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            count: AtomicU64::new(0),
        }
    }

    pub(crate) fn next(&self) -> u64 {
        next(self.seed, &self.count)
    }
}

/// Returns a number that depends on `seed` and `count`, and increments `count`.
pub(crate) fn next(seed: u64, count: &AtomicU64) -> u64 {
    let count = count.fetch_add(1, Ordering::Relaxed);
    hash([seed, count].map(u64::to_le_bytes).as_flattened())
}
