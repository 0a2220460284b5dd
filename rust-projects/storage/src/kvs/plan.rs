//! The changes that a compaction still has to make after it has copied the live records.

use std::sync::Arc;

use super::index::Version;
use super::key_list::KeyList;
use super::segment::Segment;

/// A version of a key that compaction copies to another segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) from: Version,
    /// Its offset in the output.
    pub(super) to: u32,
}

/// A range deletion that compaction copies to another segment.
#[derive(Debug)]
pub(super) struct RangeMove {
    pub(super) id: u32,
    pub(super) to: u32,
}

/// The changes that compaction makes to the index once its output is durable.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) moves: KeyList<Move>,
    pub(super) range_moves: Vec<RangeMove>,
    /// Keys of put records that were not copied, because no reader needs these values any more.
    pub(super) stale: KeyList<()>,
    /// Bytes of superseded versions that were copied because open snapshots need them.
    pub(super) pinned: u64,
}

/// Segments whose live records were copied, but whose files still exist.
#[derive(Debug)]
pub(super) struct Replaced {
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) plan: Plan,
}
