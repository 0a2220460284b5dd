//! The keys of a leaf that are in the range of a scan, in order, as they were when the scan reached
//! the leaf.

use std::sync::Arc;

use bytes::Bytes;

use super::leaf::{Leaf, RecordAt};
use super::version::Version;
use crate::{KeyRange, Seq};

/// The keys of a leaf in a range, in order, with all versions that were published before the view
/// was created.
#[derive(Debug)]
pub(crate) struct LeafView {
    leaf: Arc<Leaf>,
    records: Vec<RecordAt>,
}

impl LeafView {
    /// Creates the view for a reader at `seq`. It is empty if this reader finds no value in the
    /// leaf.
    pub(super) fn new(leaf: Arc<Leaf>, range: &KeyRange, seq: Seq) -> Self {
        let records = if leaf.shows_nothing(seq) {
            Vec::new()
        } else {
            leaf.records_within(range)
        };
        Self { leaf, records }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn key(&self, at: usize) -> Bytes {
        self.leaf.key(self.records[at])
    }

    /// Returns the version that a reader at `seq` sees, for the key with index `at`.
    pub(crate) fn visible_at(&self, at: usize, seq: Seq) -> Option<Version> {
        self.leaf.visible_at(self.records[at], seq)
    }

    /// Returns the index of the first key that is not less than `key`.
    pub(crate) fn lower_bound(&self, key: &[u8]) -> usize {
        self.records
            .partition_point(|&record| self.leaf.compare_key(record, key).is_lt())
    }
}
