//! Frees disk space.
//!
//! Segments are removed in the order in which they were written, so that the remaining ones are
//! consecutive and a missing one is detected. A segment can be removed once all its entries are
//! purged or replaced.

use crate::log::RoomFor;
use crate::{RaftLog, Result};

/// Minimum size in bytes at which the active segment is ended early, because nearly all of its
/// entries are purged.
const EARLY_END_BYTES: u64 = 512 << 10;
/// The active segment ends early only if it is more than this many times as large as all entries
/// that are not purged.
const EARLY_END_RATIO: u64 = 16;

impl RaftLog {
    /// Removes the segments whose entries are all purged, and returns their number. Call this
    /// method after purges.
    ///
    /// # Errors
    /// [`crate::Error::DiskFull`], [`crate::Error::Poisoned`].
    pub fn reclaim(&mut self) -> Result<usize> {
        let mut removed = self.remove_unneeded()?;

        // A segment with kept entries would not be removed, and would keep the space that is
        // allocated after its end.
        let keeps_active = self
            .kept
            .runs
            .iter()
            .any(|run| run.segment == self.active.id());
        let early_end = EARLY_END_BYTES.max(EARLY_END_RATIO * self.stats().live_bytes);
        if !keeps_active && self.active.position > early_end {
            // The rotation closes one more segment, and then removes the unneeded ones.
            let before = self.closed.len() + 1;
            self.rotate(0, RoomFor::Metadata)?;
            removed += before - self.closed.len();
        }
        Ok(removed)
    }

    /// Removes the oldest segments, up to the first one with an entry that is needed.
    /// Returns the number of removed segments.
    pub(crate) fn remove_unneeded(&mut self) -> Result<usize> {
        self.check_poison()?;
        let runs = self.state.runs.iter().chain(&self.kept.runs);
        let needed = runs.map(|run| run.segment).min().unwrap_or(u32::MAX);
        let count = self.closed.iter().take_while(|s| s.id < needed).count();

        if count > 0 {
            // The segments are unneeded only because of later records, so make the later records
            // durable first.
            self.sync()?;
        }
        for _ in 0..count {
            let removed = self.directory.remove(self.closed[0].id);
            self.or_poison(removed)?;
            self.closed.remove(0);
        }
        Ok(count)
    }
}
