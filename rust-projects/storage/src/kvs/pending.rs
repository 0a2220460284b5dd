//! Frames that are applied but not yet written to their file.
//!
//! A ring of slots, one per sequence number. The writer puts a frame into its slot, and the
//! committer clears the slot once the bytes are in the file. Readers find the frame of a version by
//! its sequence number. Readers of acknowledged data never use the ring, so they never wait for the
//! lock of a slot.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::index::Version;
use super::invariant::invariant;
use super::segment::Segment;
use crate::Seq;

/// A frame that is not in its file yet.
#[derive(Debug)]
pub(super) struct PendingFrame {
    pub(super) seq: Seq,
    pub(super) segment: Arc<Segment>,
    /// Offset of the frame in its segment.
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

/// A task for the committer, the thread that writes frames to the log.
#[derive(Debug)]
pub(super) enum LogTask {
    /// Write a frame.
    Frame(Arc<PendingFrame>),
    /// End a segment. All frames of the segment come earlier in the queue.
    Seal(Arc<Segment>),
}

/// The frames that are applied but not yet written.
#[derive(Debug)]
pub(super) struct Ring {
    slots: Box<[Mutex<Option<Arc<PendingFrame>>>]>,
}

impl Ring {
    /// Maximum number of frames in the ring; a writer commits before the ring overflows.
    pub(super) const FRAMES: u64 = 1 << 12;

    pub(super) fn new() -> Self {
        Self {
            slots: (0..Self::FRAMES).map(|_| Mutex::default()).collect(),
        }
    }

    fn slot(&self, seq: Seq) -> MutexGuard<'_, Option<Arc<PendingFrame>>> {
        self.slots[(seq % Self::FRAMES) as usize].lock()
    }

    pub(super) fn put(&self, frame: Arc<PendingFrame>) {
        let previous = self.slot(frame.seq).replace(frame);
        invariant!(previous.is_none(), "the ring never overflows");
    }

    pub(super) fn clear(&self, seq: Seq) {
        let written = self.slot(seq).take();
        invariant!(
            written.is_some_and(|frame| frame.seq == seq),
            "a frame stays in the ring until it is written"
        );
    }

    /// Returns the value of `version`, if its frame is still in the ring.
    pub(super) fn read_value(&self, version: &Version) -> Option<Bytes> {
        let slot = self.slot(version.seq);
        let frame = slot.as_ref()?;
        if frame.seq != version.seq || frame.segment.id() != version.segment {
            return None;
        }

        let start = (u64::from(version.offset) - frame.offset) as usize;
        Some(frame.bytes.slice(start..start + version.value_len()?))
    }
}
