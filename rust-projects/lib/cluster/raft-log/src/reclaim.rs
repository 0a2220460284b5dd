//! Frees disk space.
//!
//! Segments are removed in the order in which they were written, so that the remaining ones are
//! consecutive and a missing one is detected. A segment can be removed once no group has an entry
//! in it. A group that rarely purges would therefore keep all later segments; to avoid this, its
//! entries in the oldest segment are written again at the end of the log.

use std::collections::BTreeMap;

use raft::{Entry, Index};
use storage::log::{SegmentHeader, segment_path};

use crate::kept;
use crate::record::{Change, LAYOUT, Place};
use crate::segments::{Closed, Content, Part, damage, scan};
use crate::{Error, GroupId, RaftLog, Result};

/// Old entries are copied to the end of the log if the closed segments take more than this many
/// times the space of all live entries plus one segment.
const EXCESS: u64 = 4;
/// Minimum size in bytes at which the active segment is ended early, because nearly all of its
/// entries are purged.
const EARLY_END_BYTES: u64 = 512 << 10;

type Entries = BTreeMap<(GroupId, Index), Entry>;

impl RaftLog {
    /// Syncs, and removes the segments in which no group has entries. If the segments are still
    /// four times as large as needed, also copies the oldest entries to the end of the log, so
    /// that their segments can be removed. Returns the number of removed segments. Call this
    /// method after purges. Beginning a new segment also syncs and removes segments, but does
    /// not copy entries.
    ///
    /// # Errors
    /// [`Error::Damaged`] if an entry that must be copied cannot be read: the entry stays in its
    /// segment, and the log is still usable. [`Error::DiskFull`]; [`Error::Poisoned`].
    pub fn reclaim(&mut self) -> Result<usize> {
        let mut removed = self.remove_unneeded()?;
        // A segment with kept entries would not be removed, and would keep the space that is
        // allocated after its end.
        let keeps_active = kept::runs(&self.kept).any(|run| run.segment == self.active.id());
        if !keeps_active && self.active.position > EARLY_END_BYTES.max(16 * self.stats().live_bytes)
        {
            let before = self.closed.len() + 1;
            self.rotate(0, false)?;
            removed += before - self.closed.len();
        }
        while self.is_excessive() && self.move_oldest()? {
            match self.remove_unneeded()? {
                // No segment could be removed, because the next one does not begin with an intact
                // list of all groups.
                0 => break,
                count => removed += count,
            }
        }
        Ok(removed)
    }

    /// Removes the oldest segments, up to the first one in which a group still has an entry.
    /// Returns the number of removed segments.
    pub(crate) fn remove_unneeded(&mut self) -> Result<usize> {
        self.check_poison()?;
        let runs = self.groups.values().flat_map(|group| &group.runs);
        let runs = runs.chain(kept::runs(&self.kept));
        let needed = runs.map(|run| run.segment).min().unwrap_or(u32::MAX);
        let count = self.closed.iter().take_while(|s| s.id < needed).count();
        let begins_log = |count: &usize| self.closed.get(*count).is_none_or(|s| s.has_state);
        let count = (0..=count).rev().find(begins_log).unwrap_or(0);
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

    fn is_excessive(&self) -> bool {
        let closed: u64 = self.closed.iter().map(|segment| segment.len).sum();
        let most = EXCESS * (self.stats().live_bytes + self.directory.options.segment_bytes);
        closed > most && kept::runs(&self.kept).next().is_none()
    }

    /// Writes the entries of the oldest segment again at the end of the log. Returns `false` and
    /// does nothing if a damaged group has entries there: its remaining data is kept.
    fn move_oldest(&mut self) -> Result<bool> {
        let Some(&Closed { id: oldest, .. }) = self.closed.first() else {
            return Ok(false);
        };
        let lagging = self.groups.iter().filter(|(_, state)| {
            let mut runs = state.runs.iter();
            runs.any(|run| run.segment == oldest)
        });
        let lagging: Vec<_> = lagging.collect();
        if lagging.iter().any(|(_, state)| state.damage.is_some()) {
            return Ok(false);
        }
        let path = segment_path(&self.directory.path, oldest);
        let (mut found, bad) = decode_entries(&self.directory.files.read(&path)?);
        let bad = bad.unwrap_or((0, "entries of the segment are missing".into()));
        let mut changes = Vec::new();
        for (group, state) in lagging {
            for run in state.runs.iter().filter(|run| run.segment == oldest) {
                let entries = (run.first..=run.last).map(|index| found.remove(&(*group, index)));
                let entries: Option<Vec<_>> = entries.collect();
                let entries = entries.ok_or_else(|| self.damaged(oldest, bad.clone()))?;
                changes.push((*group, Change::Moved(entries)));
            }
        }
        self.commit(&changes)?;
        Ok(true)
    }

    fn damaged(&self, segment: u32, (offset, what): (u64, String)) -> Error {
        let place = Place {
            segment,
            offset,
            what,
        };
        Error::Damaged(damage(&self.directory.path, &place))
    }
}

/// Returns the entries in the bytes of a segment and the location of its first damage. If there are
/// several entries with the same index, returns only the last one.
pub(crate) fn decode_entries(bytes: &[u8]) -> (Entries, Option<(u64, String)>) {
    let header = match SegmentHeader::decode(bytes, &LAYOUT) {
        Ok(header) => header,
        Err(what) => return (BTreeMap::new(), Some((0, what))),
    };
    let mut found = BTreeMap::new();
    let mut bad = None;
    for part in scan(bytes, header.salt).0 {
        let records = match part {
            Part::Frame {
                content: Content::Batch(records),
                ..
            } => records,
            Part::Frame { .. } => continue,
            Part::Bad { offset, what, .. } => {
                bad.get_or_insert((offset, what));
                continue;
            }
        };
        for record in records {
            let entries = match record.change {
                Change::Write { entries, .. } => entries.into_owned(),
                Change::Moved(entries) => entries,
                Change::Purge(_) => continue,
            };
            let place = |entry: &Entry| (record.group, entry.id.index);
            found.extend(entries.into_iter().map(|entry| (place(&entry), entry)));
        }
    }
    (found, bad)
}
