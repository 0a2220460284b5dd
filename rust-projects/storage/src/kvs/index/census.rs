//! The memory of the index, in total and for each column.

use std::sync::Arc;

use super::leaf::Leaf;
use crate::pool::{MemoryPool, Part, Reservation};

const SPARE_ROOM_DIVISOR: u64 = 5;

/// Returns the memory that `bytes` of packed leaves take once they have changed for a while. A leaf
/// then leaves a part of its block unused, and so does the allocator in each page of blocks.
#[inline]
pub(super) fn with_spare_room(bytes: u64) -> u64 {
    bytes + bytes / SPARE_ROOM_DIVISOR
}

/// The memory of a part of the index, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::kvs) struct Size {
    /// All blocks that it has allocated.
    pub(in crate::kvs) allocated: u64,
    /// The memory that its keys would take in packed leaves, without their older versions.
    pub(in crate::kvs) occupied: u64,
    /// The memory that they would take without the deleted keys. Such a key stays in the index
    /// until compaction has removed all its values.
    pub(in crate::kvs) live: u64,
    /// The part of `live` that long keys take in blocks of their own.
    pub(super) long: u64,
}

impl Size {
    /// Returns the memory that the deleted keys add.
    #[inline]
    pub(in crate::kvs) fn deleted(self) -> u64 {
        self.occupied - self.live
    }

    /// Returns the memory that deleted keys may add before `ceiling` bytes are allocated.
    #[inline]
    pub(in crate::kvs) fn room_for_deleted(self, ceiling: u64) -> u64 {
        let room = ceiling.saturating_sub(with_spare_room(self.live - self.long) + self.long);
        room - room / (SPARE_ROOM_DIVISOR + 1)
    }

    /// Counts a part that has changed its size from `old` to `new`.
    #[inline]
    pub(super) fn replace(&mut self, old: Self, new: Self) {
        self.allocated = self.allocated + new.allocated - old.allocated;
        self.occupied = self.occupied + new.occupied - old.occupied;
        self.live = self.live + new.live - old.live;
        self.long = self.long + new.long - old.long;
    }

    /// Returns the size of `bytes` that hold no keys.
    pub(super) fn overhead(bytes: u64) -> Self {
        Self {
            allocated: bytes,
            ..Self::default()
        }
    }
}

/// The keys with a value in one column, and their part of [`Size::live`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Live {
    pub(super) keys: u64,
    pub(super) bytes: u64,
    /// Their part of [`Size::long`].
    pub(super) long_bytes: u64,
}

/// The writer's account of the memory of an index. Each change of the index borrows it mutably, so
/// there is only one writer at a time.
#[derive(Debug)]
pub(in crate::kvs) struct Census {
    size: Size,
    columns: Box<[Live; 256]>,
    memory: Reservation,
}

impl Census {
    pub(super) fn new(pool: &Arc<MemoryPool>) -> Self {
        Self {
            size: Size::default(),
            columns: Box::new([Live::default(); 256]),
            memory: pool.reserve(Part::Index),
        }
    }

    /// Returns the memory of the whole index.
    #[inline]
    pub(in crate::kvs) fn size(&self) -> Size {
        self.size
    }

    /// Returns the memory of `keys` of the live keys in `column`, in bytes, with their share of the
    /// leaves' spare room. They are fewer than the index has while a
    /// [clearing](crate::kvs::clearing) is unfinished.
    #[inline]
    pub(in crate::kvs) fn bytes_of(&self, column: u8, keys: u64) -> u64 {
        let all = self.columns[usize::from(column)];
        let bytes = with_spare_room(all.bytes - all.long_bytes) + all.long_bytes;
        if keys == all.keys {
            return bytes;
        }
        (u128::from(bytes) * u128::from(keys) / u128::from(all.keys)) as u64
    }

    /// Counts a part of the index that has changed its size from `old` to `new`. The caller must
    /// not hold a node's lock, because this can make the caches yield.
    #[inline]
    pub(super) fn resize(&mut self, old: Size, new: Size) {
        self.size.replace(old, new);
        if new.allocated != old.allocated {
            self.memory.resize(self.size.allocated);
        }
    }

    /// Counts a change of some live keys of `column`.
    #[inline]
    pub(super) fn recount(&mut self, column: u8, old: Live, new: Live) {
        let all = &mut self.columns[usize::from(column)];
        all.keys = all.keys + new.keys - old.keys;
        all.bytes = all.bytes + new.bytes - old.bytes;
        all.long_bytes = all.long_bytes + new.long_bytes - old.long_bytes;
    }

    /// Adds the keys of `leaf` to their columns.
    pub(super) fn add_keys(&mut self, leaf: &Leaf) {
        leaf.for_each_live(|column, key| self.recount(column, Live::default(), key));
    }

    /// Subtracts the keys of `leaf` from their columns.
    pub(super) fn subtract_keys(&mut self, leaf: &Leaf) {
        leaf.for_each_live(|column, key| self.recount(column, key, Live::default()));
    }
}
