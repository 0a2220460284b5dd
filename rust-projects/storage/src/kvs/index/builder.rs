//! Builds the index from sorted entries.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::leaf::{LOADED_KEYS, Leaf, LeafBuilder, record_words};
use super::node::{Child, Mid, Node};
use super::version::Version;
use super::{Index, MID_MAX, separator};

/// A builder of an index from keys in ascending order, for recovery.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    mids: Vec<Child<Mid>>,
    leaves: Vec<Child<Leaf>>,
    /// The keys of the leaf that is being built, one after another.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    versions: Vec<(Version, u32)>,
    /// The last key of the previous leaf.
    before: Vec<u8>,
}

impl Builder {
    const MID_FILL: usize = MID_MAX * 3 / 4;
    /// Number of additional keys for which a new leaf has memory, so that the first write does not
    /// have to copy the leaf.
    const ROOM: usize = 2;

    /// Appends a key, which must be greater than all keys appended before. `stale` is the number of
    /// superseded put records of the key that are still on disk.
    pub(crate) fn push(&mut self, key: &[u8], version: Version, stale: u32) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
        self.versions.push((version, stale));
        if self.ends.len() == LOADED_KEYS {
            self.end_leaf();
        }
    }

    fn end_leaf(&mut self) {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        let spans: Vec<(usize, usize)> = starts.zip(self.ends.iter().copied()).collect();
        let words = spans.iter().map(|(start, end)| record_words(end - start));
        let mut leaf = LeafBuilder::new(spans.len(), words.sum(), Self::ROOM);
        for (&(start, end), &(version, stale)) in spans.iter().zip(&self.versions) {
            leaf.push(&self.bytes[start..end], version, stale);
        }

        let first = spans
            .first()
            .map_or(&[][..], |&(_, end)| &self.bytes[..end]);
        let bound = separator(&self.before, first).into();
        if let Some(&(start, end)) = spans.last() {
            self.before.clear();
            self.before.extend_from_slice(&self.bytes[start..end]);
        }

        self.bytes.clear();
        self.ends.clear();
        self.versions.clear();

        self.leaves
            .push((bound, Arc::new(leaf.finish(spans.len()))));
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
        let is_empty = self.mids.is_empty() && self.leaves.is_empty();
        if !self.ends.is_empty() || is_empty {
            self.end_leaf();
        }
        if !self.leaves.is_empty() {
            self.end_mid();
        }
        Index {
            top: ArcSwap::from_pointee(Node::new(self.mids)),
        }
    }
}
