//! The memory of the index, in total and for each column.

use std::sync::Arc;

use super::leaf::Leaf;
use crate::pool::{MemoryPool, Part, Reservation};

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
}

impl Size {
    /// Returns the memory that the deleted keys add.
    #[inline]
    pub(in crate::kvs) fn deleted(self) -> u64 {
        self.occupied - self.live
    }

    /// Counts a part that has changed its size from `old` to `new`.
    #[inline]
    pub(super) fn replace(&mut self, old: Self, new: Self) {
        self.allocated = self.allocated + new.allocated - old.allocated;
        self.occupied = self.occupied + new.occupied - old.occupied;
        self.live = self.live + new.live - old.live;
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

    /// Returns the memory of `keys` of the live keys in `column`, in bytes. They are fewer than the
    /// index has while a [clearing](crate::kvs::clearing) is unfinished.
    #[inline]
    pub(in crate::kvs) fn bytes_of(&self, column: u8, keys: u64) -> u64 {
        let all = self.columns[usize::from(column)];
        if keys == all.keys {
            return all.bytes;
        }
        (u128::from(all.bytes) * u128::from(keys) / u128::from(all.keys)) as u64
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
    }

    /// Adds the keys of `leaf` to their columns.
    pub(super) fn add_keys(&mut self, leaf: &Leaf) {
        leaf.for_each_live(|column, bytes| {
            self.recount(column, Live::default(), Live { keys: 1, bytes });
        });
    }

    /// Subtracts the keys of `leaf` from their columns.
    pub(super) fn subtract_keys(&mut self, leaf: &Leaf) {
        leaf.for_each_live(|column, bytes| {
            self.recount(column, Live { keys: 1, bytes }, Live::default());
        });
    }
}
