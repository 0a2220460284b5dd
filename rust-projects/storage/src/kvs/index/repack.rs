//! Returns the memory that leaves have allocated but do not need.
//!
//! A leaf has room for further keys and versions, and is only half full after a split. That makes
//! writes fast, and takes up to two thirds more memory than a *packed* leaf. The index borrows this
//! memory while its pool has it, and otherwise copies its keys into packed leaves, one middle node
//! at a time.

use std::sync::Arc;

use super::leaf::{Leaf, LeafBuilder, PACKED_KEYS, packed_len};
use super::node::{Child, Mid};
use super::{Index, Positions, separator};

/// A middle node is repacked if that frees its size divided by this number.
const LEAST_GAIN_DIVISOR: u64 = 16;

/// The outcome of [`Index::repack`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::kvs) enum Repacked {
    /// The node takes less memory now.
    Smaller,
    /// The node had too little to gain.
    Skipped,
    /// The node was copied in vain, for example because a snapshot needs its old versions.
    InVain,
}

impl Index {
    /// Returns the number of middle nodes.
    pub(in crate::kvs) fn mids(&self) -> usize {
        self.top.load().children.len()
    }

    /// Moves a leaf and its long keys to new allocations. Returns false if there is no such leaf.
    /// Only the writer may call this, and not while it has a [`Cursor`](super::Cursor).
    ///
    /// The allocator fills one page after the other. So once all leaves have moved, the pages that
    /// held a few survivors of many deleted keys are free (*active defragmentation*, as in Redis).
    pub(in crate::kvs) fn reallocate(
        &self,
        mid_at: usize,
        leaf_at: usize,
        positions: &Positions,
    ) -> bool {
        let top = self.top.load();
        let Some(mid) = top.children.get(mid_at).map(arc_swap::ArcSwap::load) else {
            return false;
        };
        let Some(slot) = mid.children.get(leaf_at) else {
            return false;
        };

        let moved = slot.load().reallocated(positions);
        slot.store(Arc::new(moved));
        true
    }

    /// Repacks the middle node with the index `turn`, modulo their number. Only the writer may call
    /// this, and not while it has a [`Cursor`](super::Cursor).
    pub(in crate::kvs) fn repack(
        &self,
        turn: usize,
        positions: impl Fn() -> Positions,
    ) -> Repacked {
        let top = self.top.load();
        let mid_at = turn % top.children.len();
        let mid = top.children[mid_at].load();
        let leaves = Vec::from_iter(mid.children.iter().map(arc_swap::ArcSwap::load_full));

        let allocated: u64 = leaves.iter().map(|leaf| leaf.allocated_bytes()).sum();
        let goal = allocated - allocated / LEAST_GAIN_DIVISOR;
        let occupied: u64 = leaves.iter().map(|leaf| leaf.occupied_bytes()).sum();
        // The last leaf may stay nearly empty.
        if occupied + allocated / leaves.len() as u64 / 2 > goal || occupied == 0 {
            return Repacked::Skipped;
        }

        let packed = pack(&leaves, &positions());
        let packed_bytes: u64 = packed.iter().map(|(_, leaf)| leaf.allocated_bytes()).sum();
        if packed_bytes >= allocated - allocated / (2 * LEAST_GAIN_DIVISOR) {
            return Repacked::InVain;
        }

        self.replace_mid(mid_at, Mid::new(packed));
        Repacked::Smaller
    }
}

/// Returns packed leaves with the keys of the neighbouring `leaves`, and with the versions that
/// readers at `positions` can see.
fn pack(leaves: &[Arc<Leaf>], positions: &Positions) -> Vec<Child<Leaf>> {
    let keys = leaves.iter().flat_map(|leaf| leaf.sorted_keys());
    let keys = Vec::from_iter(keys);
    let memory = leaves[0].pool();

    let mut packed = Vec::new();
    let mut start = 0;
    while start < keys.len() {
        let next = keys[start..].iter().take(PACKED_KEYS);
        let (len, words) = packed_len(next.map(|key| key.words(positions)));

        let mut leaf = LeafBuilder::packed(memory, words);
        for key in &keys[start..start + len] {
            key.copy_to(&mut leaf, positions);
        }

        // The bound of a node's first child is ignored.
        let before = keys[start.saturating_sub(1)].bytes();
        let bound = separator(&before, &keys[start].bytes()).into();
        packed.push((bound, Arc::new(leaf.finish(len))));
        start += len;
    }
    packed
}
