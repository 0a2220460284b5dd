//! Reconstructs the log from its frames, and finds out whether data is lost.
//!
//! Batches are numbered consecutively, so lost batches appear as a gap in the numbers. They may
//! have changed anything, so nothing from before the gap is trusted. The log is intact again if
//! later frames contain the hard state, both ends of the log, and every entry in between.

use std::collections::BTreeMap;
use std::path::Path;

use raft::{Entry, Index};
use storage::log::{HEADER_LEN, RawFrame};

use crate::record::Content;
use crate::segments::SegmentFile;
use crate::state::{Change, LogState};
use crate::{Damage, Error, Result};

/// The log after the frames read so far.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    pub(crate) state: LogState,
    pub(crate) entries: BTreeMap<Index, Entry>,
    /// Number of the last batch.
    pub(crate) seq: u64,
    /// All damage found.
    pub(crate) damage: Vec<Damage>,
    has_read_frame: bool,
    /// The first invalid bytes since the last intact frame.
    unreadable: Option<Damage>,
    /// The damage that caused the latest gap.
    gap: Option<Damage>,
    unknown: UnknownFields,
}

/// The fields of the state that no frame has set since the latest gap.
#[derive(Debug, Default)]
struct UnknownFields {
    hard_state: bool,
    base: bool,
    last: bool,
}

impl UnknownFields {
    fn any(&self) -> bool {
        self.hard_state || self.base || self.last
    }
}

impl Replay {
    /// Records invalid bytes that may have been frames.
    pub(crate) fn skip(&mut self, damage: Damage) {
        self.damage.push(damage.clone());
        self.unreadable.get_or_insert(damage);
    }

    /// Processes an intact frame of `segment`.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the frame breaks a rule of Raft.
    pub(crate) fn read_frame(
        &mut self,
        segment: &SegmentFile,
        raw: &RawFrame<'_>,
        content: Content,
    ) -> Result<()> {
        let damage_here = |what: String| Damage::new(&segment.path, raw.offset, what);
        let seq = raw.head.seq;
        // A batch has the next number. A state or a footer repeats the number of the last batch.
        let expected = match content {
            Content::Batch(_) => self.seq + 1,
            // The log begins with this frame, because earlier files were removed.
            Content::State(_) if !self.has_read_frame && self.unreadable.is_none() => seq,
            Content::State(_) | Content::Footer => self.seq,
        };

        if seq < expected {
            self.skip(damage_here(format!(
                "batch {seq} comes after batch {}",
                self.seq
            )));
            return Ok(());
        }
        if seq > expected {
            if self.unreadable.is_none() {
                self.skip(damage_here(format!(
                    "batches after batch {} are missing",
                    self.seq
                )));
            }
            self.begin_after_gap();
        }
        self.has_read_frame = true;
        self.unreadable = None;
        self.seq = seq;

        match content {
            Content::Batch(changes) => {
                // Valid changes need not fit a state that is partly unknown.
                if !self.unknown.any() {
                    let checked = self.state.check(&changes);
                    checked.map_err(|rule| Error::Damaged(damage_here(rule.to_owned())))?;
                }
                for change in changes {
                    self.apply(change, segment.id);
                }
            }
            Content::State(state) => {
                let runs = std::mem::take(&mut self.state.runs);
                self.state = LogState { runs, ..state };
                self.unknown = UnknownFields::default();
            }
            Content::Footer => {}
        }
        Ok(())
    }

    /// Checks after the last frame that nothing is lost. `oldest` is the path of the first segment.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub(crate) fn check_complete(&self, oldest: &Path) -> Result<()> {
        // No later frame shows whether these bytes contained batches.
        if let Some(damage) = &self.unreadable {
            return Err(Error::Damaged(damage.clone()));
        }

        let indexes = self.state.base_index() + 1..=self.state.last.index;
        if !self.unknown.any() && self.entries.keys().copied().eq(indexes) {
            return Ok(());
        }

        let missing = Damage::new(oldest, HEADER_LEN as u64, "earlier entries are missing");
        Err(Error::Damaged(self.gap.clone().unwrap_or(missing)))
    }

    /// Forgets everything that the lost batches may have changed.
    fn begin_after_gap(&mut self) {
        self.gap = self.unreadable.take();
        self.state = LogState::default();
        self.entries.clear();
        self.unknown = UnknownFields {
            hard_state: true,
            base: true,
            last: true,
        };
    }

    fn apply(&mut self, change: Change<'_>, segment: u32) {
        self.state.apply(&change, segment);

        match change {
            Change::Write {
                hard_state,
                base,
                entries,
            } => {
                if hard_state.is_some() {
                    self.unknown.hard_state = false;
                }
                if base.is_some() {
                    self.unknown.base = false;
                    self.unknown.last = false;
                    self.entries.clear();
                }
                if let Some(first) = entries.first() {
                    self.unknown.last = false;
                    // The new entries replace the old ones from their first index on.
                    self.entries.split_off(&first.id.index);
                }
                for entry in entries.into_owned() {
                    self.entries.insert(entry.id.index, entry);
                }
            }
            Change::Purge(base) => {
                self.unknown.base = false;
                self.entries = self.entries.split_off(&(base.last.index + 1));
            }
        }
    }
}
