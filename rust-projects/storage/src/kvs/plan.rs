//! The changes that a compaction still has to make after it has copied the live records.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::index::Version;
use super::segment::Segment;

/// A version of a key that compaction copies to another segment.
#[derive(Debug)]
pub(super) struct Move {
    pub(super) key: Bytes,
    pub(super) from: Version,
    pub(super) to: Version,
}

/// A range deletion that compaction copies to another segment.
#[derive(Debug)]
pub(super) struct RangeMove {
    pub(super) id: u32,
    pub(super) to: u32,
}

/// Copies of keys, one after the other in one allocation.
#[derive(Debug, Default)]
pub(super) struct KeyList {
    pub(super) bytes: Vec<u8>,
    pub(super) ranges: Vec<Range<usize>>,
}

impl KeyList {
    pub(super) fn push(&mut self, key: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.ranges.push(start..self.bytes.len());
    }
}

/// The changes that compaction makes to the index once its output is durable.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) moves: Vec<Move>,
    pub(super) range_moves: Vec<RangeMove>,
    /// Keys of put records that were not copied, because no reader needs these values any more.
    pub(super) stale: KeyList,
    /// Bytes of superseded versions that were copied because open snapshots need them.
    pub(super) pinned: u64,
}

/// Segments whose live records were copied, but whose files still exist.
#[derive(Debug)]
pub(super) struct Replaced {
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) plan: Plan,
}
