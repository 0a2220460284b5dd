//! The cached parts of one segment. The cache decides which of them are loaded.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use bytes::Bytes;

use crate::pool::{MemoryPool, Part, Reservation, block_bytes};

/// Size of a block in bytes: the unit in which the cache reads and evicts; the page size of most
/// systems.
pub(super) const BLOCK: usize = 4096;
/// Length in bytes from which a value is cached as a whole, and not in blocks.
pub(super) const LONG_VALUE_BYTES: usize = 2 * BLOCK;

/// A flag that says whether a block or a value was read since the CLOCK algorithm last saw it.
#[derive(Debug, Default)]
pub(super) struct Used(AtomicBool);

impl Used {
    #[inline]
    pub(super) fn set(&self) {
        // Do not store if the value is already `true`: every store evicts the cache line from the
        // other processors.
        if !self.0.load(Ordering::Relaxed) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the flag, and clears it.
    pub(super) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// The content of one block of a segment's file.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) used: Used,
    /// Fewer than [`BLOCK`] bytes if the segment ended within this block when the block was
    /// created. They have their own allocation: a few bytes more than [`BLOCK`] would make the
    /// allocator round up by a quarter.
    pub(super) bytes: Box<[u8]>,
}

impl Block {
    /// Creates a block that consists of `parts`, which have at most [`BLOCK`] bytes together.
    pub(super) fn of(parts: &[&[u8]]) -> Arc<Self> {
        Arc::new(Self {
            used: Used::default(),
            bytes: parts.concat().into(),
        })
    }
}

/// A value of at least [`LONG_VALUE_BYTES`], whose checksum was verified when it was read.
#[derive(Debug)]
pub(super) struct LongValue {
    pub(super) used: Used,
    pub(super) bytes: Bytes,
}

/// The cached parts of one segment.
pub(super) struct Blocks {
    /// The blocks, by their offsets divided by [`BLOCK`].
    pub(super) slots: Box<[ArcSwapOption<Block>]>,
    /// The long values, by their offsets divided by [`LONG_VALUE_BYTES`]. No two of them can have
    /// the same index.
    pub(super) long_values: Box<[ArcSwapOption<LongValue>]>,
    /// For each slot of `long_values`, whether its value was ever read.
    pub(super) were_read: Box<[AtomicBool]>,
    /// The memory of these tables.
    memory: Reservation,
}

impl Blocks {
    /// Creates empty tables for a file of `bytes` bytes.
    pub(super) fn new(bytes: u64, pool: &Arc<MemoryPool>) -> Self {
        let indexes = |unit: usize| 0..bytes.div_ceil(unit as u64);
        let blocks = Self {
            slots: indexes(BLOCK).map(|_| ArcSwapOption::empty()).collect(),
            long_values: indexes(LONG_VALUE_BYTES)
                .map(|_| ArcSwapOption::empty())
                .collect(),
            were_read: indexes(LONG_VALUE_BYTES).map(|_| false.into()).collect(),
            memory: pool.reserve(Part::Cache),
        };

        let sizes = [
            size_of::<Self>(),
            size_of_val(&*blocks.slots),
            size_of_val(&*blocks.long_values),
            size_of_val(&*blocks.were_read),
        ];
        let bytes: usize = sizes.into_iter().map(block_bytes).sum();
        blocks.memory.resize(bytes as u64);
        blocks
    }
}

impl fmt::Debug for Blocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Blocks")
            .field("slots", &self.slots.len())
            .finish_non_exhaustive()
    }
}
