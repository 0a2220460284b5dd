//! Keeps purged entries on the disk and reads them back, for a follower that catches up after a
//! snapshot. A reopened log does not keep them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use raft::{Entry, Index};
use storage::file::FileSystem;
use storage::log::{SegmentHeader, segment_path};

use crate::record::{Content, LAYOUT};
use crate::segments::{Part, scan};
use crate::state::{Change, Run};
use crate::{Damage, Error, RaftLog, Result};

/// The purged entries whose segments must not be removed.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// Index of the first entry that is needed; `None` if no entry is needed.
    first: Option<Index>,
    pub(crate) runs: VecDeque<Run>,
}

impl Kept {
    /// Adds the needed entries of `runs` that a purge up to index `last` drops.
    pub(crate) fn add(&mut self, runs: &[Run], last: Index) {
        let Some(first) = self.first else {
            return;
        };
        for run in runs {
            let last = run.last.min(last);
            match self.runs.back_mut() {
                // The purge drops no needed entry of this run.
                _ if last < run.first.max(first) => {}
                // An earlier purge has kept the preceding entries of the same segment.
                Some(before) if before.segment == run.segment && before.last + 1 >= run.first => {
                    before.last = last;
                }
                _ => self.runs.push_back(Run { last, ..*run }),
            }
        }
    }
}

/// Reads consecutive entries from one segment. It can be used on another thread, while the log is
/// written.
#[derive(Debug)]
pub struct EntryReader {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    /// Length of the segment when the reader was created, in bytes.
    len: u64,
    indexes: RangeInclusive<Index>,
}

impl EntryReader {
    /// Reads the entries.
    ///
    /// # Errors
    /// I/O errors, also if the segment has been removed; [`Error::Damaged`].
    pub fn read(self) -> Result<Vec<Entry>> {
        let mut bytes = vec![0; self.len as usize];
        self.files.open(&self.path)?.read_exact_at(&mut bytes, 0)?;
        let damaged = |offset, what| Error::Damaged(Damage::new(&self.path, offset, what));
        let header = SegmentHeader::decode(&bytes, &LAYOUT).map_err(|what| damaged(0, what))?;

        // A later entry replaces an earlier one with the same index.
        let mut found = BTreeMap::new();
        let (parts, _) = scan(&bytes, header.salt);
        for part in parts {
            let changes = match part {
                Part::Frame {
                    content: Content::Batch(changes),
                    ..
                } => changes,
                Part::Frame { .. } => continue,
                // The damaged bytes may have replaced intact entries, so use none of them.
                Part::Bad { offset, what, .. } => return Err(damaged(offset, what)),
            };
            for change in changes {
                if let Change::Write { entries, .. } = change {
                    found.extend(entries.iter().map(|entry| (entry.id.index, entry.clone())));
                }
            }
        }

        let entries: Option<_> = self.indexes.map(|index| found.remove(&index)).collect();
        entries.ok_or_else(|| damaged(0, "entries of the segment are missing".into()))
    }
}

impl RaftLog {
    /// Ensures that the entries with index `first` or higher stay readable after their
    /// purge. `None` keeps no entries.
    ///
    /// Returns true if a segment is no longer kept; [`RaftLog::reclaim`] then removes it. A call
    /// releases at most one segment, because the removal of many files takes long. So call this
    /// method regularly.
    pub fn keep_purged(&mut self, first: Option<Index>) -> bool {
        self.kept.first = first;
        let is_unneeded = |run: &mut Run| first.is_none_or(|first| run.last < first);
        self.kept.runs.pop_front_if(is_unneeded).is_some()
    }

    /// Returns a reader for the first entry in the range `indexes`, and for those that follow it in
    /// the same segment. Returns `None` if the first entry is neither in the log nor kept.
    pub fn reader(&self, indexes: RangeInclusive<Index>) -> Option<EntryReader> {
        let (first, last) = indexes.into_inner();
        let mut runs = self.kept.runs.iter().chain(&self.state.runs);
        let run = runs.find(|run| (run.first..=run.last).contains(&first))?;
        let closed = self.closed.iter().find(|closed| closed.id == run.segment);
        Some(EntryReader {
            files: Arc::clone(&self.directory.files),
            path: segment_path(&self.directory.path, run.segment),
            len: closed.map_or(self.active.position, |closed| closed.len),
            indexes: first..=last.min(run.last),
        })
    }
}
