//! The memory of a leaf: what it has allocated, and what its keys occupy of that.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::{INLINE_KEY, Leaf, record_words};
use crate::pool::{MemoryPool, block_bytes, block_bytes_within};

/// Maximum number of keys in a packed leaf. A few more can be added before it must split.
pub(in crate::kvs::index) const PACKED_KEYS: usize = 102;
/// Average number of keys in a packed leaf. It has as many as fill a size class of the allocator.
const MEAN_PACKED_KEYS: usize = 94;

/// Memory of a leaf's entry in its parent, with a bound of usual length, in bytes.
const PARENT_ENTRY_BYTES: usize = 64;
/// Memory of a leaf without its area and its long keys, in bytes. `Arc` adds two counters.
pub(super) const FIXED_BYTES: usize =
    block_bytes(size_of::<Leaf>() + 2 * size_of::<usize>()) + PARENT_ENTRY_BYTES;
/// Memory of the reference count that `Bytes` allocates when it is first cloned.
const SHARED_BYTES: usize = 32;

/// Returns the memory that a key of `key_len` bytes occupies in a packed leaf, in bytes: its
/// record, the key itself, and its share of the leaf's hash table.
#[inline]
pub(crate) fn entry_bytes(key_len: usize) -> u64 {
    let in_leaf = FIXED_BYTES.div_ceil(MEAN_PACKED_KEYS) + size_of::<u64>() * record_words(key_len);
    if key_len <= INLINE_KEY {
        in_leaf as u64
    } else {
        (in_leaf + size_of::<OnceLock<Bytes>>()) as u64 + long_key_bytes(key_len)
    }
}

/// Returns the memory of a key that is stored outside its leaf, in bytes.
pub(super) fn long_key_bytes(key_len: usize) -> u64 {
    (block_bytes(key_len) + SHARED_BYTES) as u64
}

/// Returns the memory of an allocated slice, in bytes.
pub(super) fn block_of<T>(items: &[T]) -> u64 {
    block_bytes(size_of_val(items)) as u64
}

/// Returns the number of items that fit into the block which the allocator takes for `len` of them.
pub(super) fn filling_block<T>(len: usize) -> usize {
    block_bytes(len * size_of::<T>()) / size_of::<T>()
}

/// Returns the number of keys for the next packed leaf, and their total size in words. `words` are
/// the sizes of the next [`PACKED_KEYS`] keys, or of all remaining ones.
pub(in crate::kvs::index) fn packed_len(
    words: impl Iterator<Item = usize> + Clone,
) -> (usize, usize) {
    let all = (words.clone().count(), words.clone().sum::<usize>());
    let (keys, all_words) = all;
    if keys < PACKED_KEYS {
        return all;
    }

    // The first word of an area is not used.
    let word_bytes = size_of::<AtomicU64>();
    let capacity = block_bytes_within((1 + all_words) * word_bytes) / word_bytes - 1;
    let totals = words.scan(0, |total, words| {
        *total += words;
        Some(*total)
    });
    let fitting = (1..)
        .zip(totals)
        .take_while(|&(_, total)| total <= capacity);
    fitting.last().unwrap_or(all)
}

impl Leaf {
    /// Returns the pool in which the leaf counts its memory.
    pub(in crate::kvs::index) fn pool(&self) -> &Arc<MemoryPool> {
        self.memory.pool()
    }

    /// Returns the memory that the leaf has allocated, in bytes.
    pub(in crate::kvs::index) fn allocated_bytes(&self) -> u64 {
        self.memory.bytes()
    }

    /// Returns the memory that its keys would take in packed leaves, in bytes.
    pub(in crate::kvs::index) fn occupied_bytes(&self) -> u64 {
        self.occupied.load(Ordering::Relaxed).into()
    }
}
