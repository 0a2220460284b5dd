//! Decides which blocks and values stay in the [cache](super::cache).
//!
//! Those that were read from a file wait in a circle, and a hand evicts the first one that was not
//! used since its last visit (CLOCK: Corbató, *A Paging Experiment with the Multics System*, 1968).
//! Those that were just written wait in a short queue, and leave it in any case. Most of them are
//! soon outdated, or are never read.

use std::collections::VecDeque;
use std::sync::Weak;

use super::block::{BLOCK, Block, Blocks};
use crate::pool::{Reservation, block_bytes};

/// Memory that a cached block takes, in bytes: the block, the counters of its `Arc`, and its entry.
pub(super) const BLOCK_COST: usize =
    BLOCK + size_of::<Block>() + 2 * size_of::<usize>() + size_of::<Entry>();
/// Maximum number of recently used entries that the hand passes before it evicts one anyway. Limits
/// the time for which other threads wait for the lock.
pub(super) const MAX_SPARED: usize = 64;
/// A full cache takes the data of one in this many misses. Data that is read often still gets in
/// soon, and the other misses copy no blocks.
pub(super) const MISSES_PER_ADMISSION: usize = 8;
/// The written blocks get the cache's memory divided by this number, up to [`MAX_WRITTEN_BYTES`].
const WRITTEN_DIVISOR: usize = 8;
const MAX_WRITTEN_BYTES: usize = 2 << 20;

/// A cached block or value. Its segment may have been removed.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) blocks: Weak<Blocks>,
    pub(super) slot: Slot,
}

/// A place in the tables of a segment.
#[derive(Debug, Clone, Copy)]
pub(super) enum Slot {
    Block { index: usize },
    LongValue { index: usize, len: u32 },
}

/// The list of all that is cached.
#[derive(Debug)]
pub(super) struct Eviction {
    /// The circle, beginning at the hand.
    read: VecDeque<Entry>,
    read_bytes: usize,
    max_read_bytes: usize,
    /// The peak of `read_bytes` since the cache was last empty. Evicted blocks leave holes that
    /// only other blocks can fill.
    memory: Reservation,
    /// The written blocks, the oldest first.
    written: VecDeque<Entry>,
    max_written_blocks: usize,
    misses: usize,
}

impl Eviction {
    /// Creates the list for a cache of `bytes` bytes.
    pub(super) fn new(bytes: usize, memory: Reservation) -> Self {
        let max_written_blocks = (bytes / WRITTEN_DIVISOR).min(MAX_WRITTEN_BYTES) / BLOCK_COST;
        Self {
            read: VecDeque::new(),
            read_bytes: 0,
            max_read_bytes: bytes - max_written_blocks * BLOCK_COST,
            memory,
            written: VecDeque::new(),
            max_written_blocks,
            misses: 0,
        }
    }

    pub(super) fn max_written_blocks(&self) -> usize {
        self.max_written_blocks
    }

    /// Counts a miss, and returns true if its data should be cached. That takes `bytes` bytes.
    pub(super) fn count_miss_and_admit(&mut self, bytes: usize) -> bool {
        while let Some(entry) = self
            .read
            .pop_front_if(|entry| entry.is_of_removed_segment())
        {
            self.read_bytes -= entry.cost();
        }

        self.misses += 1;
        let capacity = self.capacity();
        let has_room = self.read_bytes + bytes <= capacity;
        let is_chosen = self.misses.is_multiple_of(MISSES_PER_ADMISSION);
        has_room || (is_chosen && bytes <= capacity)
    }

    /// Returns the number of bytes that blocks and values from files may take now. The cache grows
    /// into half of the free memory, so that it seldom has to yield.
    fn capacity(&self) -> usize {
        let reserved = self.memory.bytes();
        let half = reserved.midpoint(self.memory.pool().free());
        half.max(reserved).min(self.max_read_bytes as u64) as usize
    }

    /// Evicts all that was read.
    pub(super) fn clear(&mut self) {
        std::mem::take(&mut self.read).iter().for_each(Entry::evict);
        self.read_bytes = 0;
        self.memory.resize(0);
    }

    /// Adds a block or a value that was read, and evicts others to make room for it.
    pub(super) fn add_read(&mut self, entry: Entry) {
        self.read_bytes += entry.cost();

        let capacity = self.capacity();
        let mut spared = 0;
        while self.read_bytes > capacity
            && let Some(oldest) = self.read.pop_front()
        {
            if spared < MAX_SPARED && oldest.was_used() {
                spared += 1;
                self.read.push_back(oldest);
            } else {
                self.read_bytes -= oldest.cost();
                oldest.evict();
            }
        }
        self.read.push_back(entry);

        if self.read_bytes as u64 > self.memory.bytes() {
            self.memory.resize(self.read_bytes as u64);
        }
    }

    /// Adds a block that was written, and evicts the oldest one if there are too many.
    pub(super) fn add_written(&mut self, entry: Entry) {
        if self.written.len() == self.max_written_blocks
            && let Some(oldest) = self.written.pop_front()
        {
            oldest.evict();
        }
        self.written.push_back(entry);
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.read.len() + self.written.len()
    }
}

impl Entry {
    /// Returns the memory of the block or the value, in bytes.
    fn cost(&self) -> usize {
        match self.slot {
            Slot::Block { .. } => BLOCK_COST,
            Slot::LongValue { len, .. } => block_bytes(len as usize),
        }
    }

    fn is_of_removed_segment(&self) -> bool {
        self.blocks.strong_count() == 0
    }

    /// Returns whether the block or the value was used since the last call.
    fn was_used(&self) -> bool {
        self.blocks.upgrade().is_some_and(|blocks| match self.slot {
            Slot::Block { index } => {
                let block = blocks.slots[index].load();
                block.as_ref().is_some_and(|block| block.used.take())
            }
            Slot::LongValue { index, .. } => {
                let value = blocks.long_values[index].load();
                value.as_ref().is_some_and(|value| value.used.take())
            }
        })
    }

    fn evict(&self) {
        if let Some(blocks) = self.blocks.upgrade() {
            match self.slot {
                Slot::Block { index } => blocks.slots[index].store(None),
                Slot::LongValue { index, .. } => blocks.long_values[index].store(None),
            }
        }
    }
}
