//! The versions of a key, and the readers that see them.

use crate::Seq;

/// The value of `Version::len` that marks a version that deletes its key.
pub(super) const TOMBSTONE: u32 = u32::MAX;
/// The value of `Version::len` that marks a key deleted by a range deletion. `Version::segment` is
/// then the id of the range deletion.
const RANGE_TOMBSTONE: u32 = u32::MAX - 1;

/// One version of a key: the batch that wrote it, and the location of its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    /// Position of the batch that wrote the version.
    pub(crate) seq: Seq,
    /// Number of the segment that contains the value; for a range tombstone, the id of the range
    /// deletion.
    pub(crate) segment: u32,
    /// Offset of the value in the segment.
    pub(crate) offset: u32,
    pub(super) len: u32,
}

impl Version {
    pub(crate) fn put(seq: Seq, segment: u32, offset: u32, len: u32) -> Self {
        debug_assert!(len < RANGE_TOMBSTONE);
        Self {
            seq,
            segment,
            offset,
            len,
        }
    }

    pub(crate) fn tombstone(seq: Seq, segment: u32, offset: u32) -> Self {
        Self {
            seq,
            segment,
            offset,
            len: TOMBSTONE,
        }
    }

    pub(crate) fn range_tombstone(seq: Seq, range_id: u32) -> Self {
        Self {
            seq,
            segment: range_id,
            offset: 0,
            len: RANGE_TOMBSTONE,
        }
    }

    /// Returns the length of the value in bytes, or `None` for a deletion.
    pub(crate) fn value_len(&self) -> Option<usize> {
        (self.len < RANGE_TOMBSTONE).then_some(self.len as usize)
    }

    pub(crate) fn is_put(&self) -> bool {
        self.len < RANGE_TOMBSTONE
    }

    /// Returns the id of the range deletion that removed the key; `None` if this version is a value
    /// or the deletion of a single key.
    pub(crate) fn range_id(&self) -> Option<u32> {
        (self.len == RANGE_TOMBSTONE).then_some(self.segment)
    }

    /// Returns the same version at another location.
    pub(crate) fn moved_to(self, segment: u32, offset: u32) -> Self {
        Self {
            segment,
            offset,
            ..self
        }
    }
}

/// The versions that one reader sees.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Visibility {
    /// Position of the last batch that the reader sees.
    pub(crate) seq: Seq,
    /// Values of earlier batches count as deleted: see [`clearing`](crate::kvs::clearing).
    pub(crate) cleared_at: Seq,
}

impl Visibility {
    /// Returns the visibility of all that the index has up to `seq`.
    pub(crate) fn up_to(seq: Seq) -> Self {
        Self { seq, cleared_at: 0 }
    }

    /// Returns true if `version`, the newest one up to `self.seq`, gives its key a value.
    pub(crate) fn shows(self, version: &Version) -> bool {
        version.is_put() && version.seq >= self.cleared_at
    }
}

/// The sequence numbers that current and future readers can use.
#[derive(Debug, Clone, Default)]
pub(crate) struct Positions {
    /// The sequence numbers at which open snapshots and scans read, in ascending order.
    pub(crate) open: Vec<Seq>,
    /// The lowest sequence number at which a new reader can start.
    pub(crate) visible: Seq,
}

impl Positions {
    /// Returns whether a current or future reader can use a sequence number in `from..until`.
    pub(crate) fn any_in(&self, from: Seq, until: Seq) -> bool {
        let first = self.open.partition_point(|&seq| seq < from);
        until > self.visible || self.open.get(first).is_some_and(|&seq| seq < until)
    }
}
