//! The cached blocks of one segment. The cache decides which of them are loaded.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;

/// Size of a block in bytes: the unit in which the cache reads and evicts; the page size of most
/// systems.
pub(super) const BLOCK: usize = 4096;

/// The content of one block of a segment's file at the time of reading.
#[derive(Debug)]
pub(super) struct Block {
    /// True if the block was read since the CLOCK algorithm last looked at it.
    pub(super) used: AtomicBool,
    /// Number of valid bytes: fewer than `BLOCK` if the segment ended within this block when the
    /// block was read.
    pub(super) len: u32,
    pub(super) bytes: [u8; BLOCK],
}

impl Block {
    #[inline]
    pub(super) fn get(&self, range: Range<usize>) -> Option<&[u8]> {
        self.bytes[..self.len as usize].get(range)
    }

    #[inline]
    pub(super) fn set_used(&self) {
        // Do not store if the value is already `true`: every store evicts the cache line from the
        // other processors.
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
    }
}

/// The cached blocks of one segment, by block number.
pub(super) struct Blocks {
    pub(super) slots: Box<[ArcSwapOption<Block>]>,
}

impl Blocks {
    /// Creates a table for a file of `bytes` bytes, with an empty slot for each block.
    pub(super) fn new(bytes: u64) -> Self {
        let slots = bytes.div_ceil(BLOCK as u64);
        Self {
            slots: (0..slots).map(|_| ArcSwapOption::empty()).collect(),
        }
    }
}

impl fmt::Debug for Blocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Blocks")
            .field("slots", &self.slots.len())
            .finish_non_exhaustive()
    }
}
