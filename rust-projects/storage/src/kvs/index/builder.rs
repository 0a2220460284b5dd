//! Builds the index from sorted entries.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::leaf::{Leaf, LeafBuilder, PACKED_KEYS, packed_len, record_words};
use super::node::{Child, Mid, Node};
use super::version::Version;
use super::{Index, MID_MAX, separator};
use crate::kvs::key_list::KeyList;
use crate::pool::MemoryPool;

/// A builder of an index from keys in ascending order, for recovery. Its leaves are packed, so the
/// index needs no more memory than it did before the restart.
#[derive(Debug)]
pub(crate) struct Builder {
    memory: Arc<MemoryPool>,
    mids: Vec<Child<Mid>>,
    leaves: Vec<Child<Leaf>>,
    /// The keys that are not in a leaf yet, each with its version and its number of stale records.
    waiting: KeyList<(Version, u32)>,
    /// The last key of the previous leaf.
    before: Vec<u8>,
}

impl Builder {
    const MID_FILL: usize = MID_MAX * 3 / 4;

    /// Creates a builder whose index reports its memory to `memory`.
    pub(crate) fn new(memory: &Arc<MemoryPool>) -> Self {
        Self {
            memory: Arc::clone(memory),
            mids: Vec::new(),
            leaves: Vec::new(),
            waiting: KeyList::default(),
            before: Vec::new(),
        }
    }

    /// Appends a key, which must be greater than all keys appended before. `stale` is the number of
    /// superseded put records of the key that are still on disk.
    pub(crate) fn push(&mut self, key: &[u8], version: Version, stale: u32) {
        self.waiting.push(key, (version, stale));
        if self.waiting.len() == PACKED_KEYS {
            self.add_leaf();
        }
    }

    /// Moves the first waiting keys to a new leaf.
    fn add_leaf(&mut self) {
        let words = self.waiting.iter().map(|(key, _)| record_words(key.len()));
        let (len, words) = packed_len(words);

        let mut leaf = LeafBuilder::packed(&self.memory, words);
        let mut bound = Box::default();
        for (at, (key, (version, stale))) in self.waiting.iter().take(len).enumerate() {
            leaf.push(key, version, stale);
            if at == 0 {
                bound = separator(&self.before, key).into();
            }
            if at == len - 1 {
                key.clone_into(&mut self.before);
            }
        }
        self.waiting.remove_first(len);

        self.leaves.push((bound, Arc::new(leaf.finish(len))));
        if self.leaves.len() == Self::MID_FILL {
            self.end_mid();
        }
    }

    fn end_mid(&mut self) {
        let leaves = std::mem::take(&mut self.leaves);
        let (first_bound, _) = &leaves[0];
        let bound = first_bound.clone();
        self.mids.push((bound, Arc::new(Node::new(leaves))));
    }

    /// Returns the finished index.
    pub(crate) fn finish(mut self) -> Index {
        // Even an empty index has one leaf.
        while self.waiting.len() > 0 || (self.mids.is_empty() && self.leaves.is_empty()) {
            self.add_leaf();
        }
        if !self.leaves.is_empty() {
            self.end_mid();
        }
        Index {
            top: ArcSwap::from_pointee(Node::new(self.mids)),
        }
    }
}
