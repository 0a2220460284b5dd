//! The options of a log.

use std::hash::{BuildHasher, Hasher, RandomState};

/// Options for opening a log.
#[derive(Debug, Clone)]
pub struct Options {
    /// Size in bytes at which a segment is full; a larger batch gets a larger segment. Segments
    /// are smaller on a small disk.
    pub segment_bytes: u64,
    /// Random number that makes the checksums of each segment different, so that bytes in a value
    /// are never mistaken for a part of the log.
    pub entropy: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            // The standard library's own source of per-process randomness.
            entropy: RandomState::new().build_hasher().finish(),
        }
    }
}
