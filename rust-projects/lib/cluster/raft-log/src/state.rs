//! The state of the log in memory, and the effect of records on it. Appending and opening use the
//! same code.

use std::borrow::Cow;

use raft::{Entry, HardState, Index, LogId, Payload};
use serde::{Deserialize, Serialize};

use crate::Base;

/// Approximate size of an encoded entry without its command.
const ENTRY_OVERHEAD_BYTES: u64 = 8;

/// The change that a record makes to the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change<'a> {
    /// Writes the content of [`raft::Write`].
    Write {
        hard_state: Option<HardState>,
        base: Option<Base>,
        entries: Cow<'a, [Entry]>,
    },
    /// Removes the entries up to and including the one that the new [`Base`] names.
    Purge(Base),
}

/// Consecutive entries in the same segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: Index,
    pub(crate) last: Index,
    pub(crate) segment: u32,
    /// Approximate size of the entries in bytes. Used only for statistics and to decide when a
    /// segment ends early to free disk space.
    pub(crate) bytes: u64,
}

/// The state of the log after its latest record. A state frame stores it, without `runs`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogState {
    pub(crate) hard_state: HardState,
    pub(crate) base: Option<Base>,
    /// Id of the last entry; if the log is empty, id of the last purged entry.
    pub(crate) last: LogId,
    /// The segment of each entry, in ascending order of the entries' indexes.
    #[serde(skip)]
    pub(crate) runs: Vec<Run>,
}

impl LogState {
    /// Checks that each change is valid after the changes before it.
    ///
    /// # Errors
    /// The rule of Raft that a change breaks.
    pub(crate) fn check(&self, changes: &[Change<'_>]) -> Result<(), &'static str> {
        let mut current = self.hard_state;
        let mut purged = self.base_index();
        let mut last = self.last.index;

        for change in changes {
            match change {
                Change::Write {
                    hard_state,
                    base,
                    entries,
                } => {
                    if let Some(new) = hard_state {
                        current = check_hard_state(current, *new)?;
                    }
                    if let Some(base) = base {
                        purged = base.last.index;
                        last = base.last.index;
                    }
                    check_entries(entries, purged, last)?;
                    last = entries.last().map_or(last, |entry| entry.id.index);
                }
                Change::Purge(base) if base.last.index <= purged => {
                    return Err("the log already begins at a later entry");
                }
                Change::Purge(base) if base.last.index > last => {
                    return Err("the purge goes beyond the last entry");
                }
                Change::Purge(base) => purged = base.last.index,
            }
        }
        Ok(())
    }

    pub(crate) fn base_index(&self) -> Index {
        self.base.as_ref().map_or(0, |base| base.last.index)
    }

    /// Applies a valid change that is stored in `segment`.
    pub(crate) fn apply(&mut self, change: &Change<'_>, segment: u32) {
        match change {
            Change::Write {
                hard_state,
                base,
                entries,
            } => {
                self.hard_state = hard_state.unwrap_or(self.hard_state);
                if let Some(base) = base {
                    self.last = base.last;
                    self.base = Some(base.clone());
                    self.runs.clear();
                }
                if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
                    self.clip_runs(0, first.id.index - 1);
                    self.last = last.id;
                    let bytes = stored_bytes(entries);
                    self.add_run(first.id.index, last.id.index, segment, bytes);
                }
            }
            Change::Purge(base) => {
                self.base = Some(base.clone());
                self.clip_runs(base.last.index + 1, Index::MAX);
            }
        }
    }

    /// Removes the entries before index `from` and after index `to` from `runs`.
    fn clip_runs(&mut self, from: Index, to: Index) {
        self.runs.retain_mut(|run| {
            let first = run.first.max(from);
            let last = run.last.min(to);
            if first > last {
                return false;
            }

            // Assume that all entries of the run have the same size.
            let all = run.last - run.first + 1;
            let left = last - first + 1;
            run.bytes = (u128::from(run.bytes) * u128::from(left) / u128::from(all)) as u64;
            run.first = first;
            run.last = last;
            true
        });
    }

    fn add_run(&mut self, first: Index, last: Index, segment: u32, bytes: u64) {
        match self.runs.last_mut() {
            Some(run) if run.segment == segment && run.last + 1 == first => {
                run.last = last;
                run.bytes += bytes;
            }
            _ => self.runs.push(Run {
                first,
                last,
                segment,
                bytes,
            }),
        }
    }
}

/// Checks that the term does not decrease and that the vote does not change within a term (Raft
/// paper, 5.2).
fn check_hard_state(old: HardState, new: HardState) -> Result<HardState, &'static str> {
    if new.term < old.term {
        return Err("the term is lower than the current one");
    }
    if new.term == old.term && old.voted_for.is_some() && new.voted_for != old.voted_for {
        return Err("the vote of a term cannot change");
    }
    Ok(new)
}

/// Checks that `entries` fit into a log that begins after index `purged` and ends at index `last`.
fn check_entries(entries: &[Entry], purged: Index, last: Index) -> Result<(), &'static str> {
    let Some(first) = entries.first() else {
        return Ok(());
    };

    if entries
        .windows(2)
        .any(|pair| pair[0].id.index + 1 != pair[1].id.index)
    {
        Err("the entries are not consecutive")
    } else if first.id.index <= purged {
        Err("the entries overwrite purged entries")
    } else if first.id.index > last + 1 {
        Err("the entries leave a gap in the log")
    } else {
        Ok(())
    }
}

/// Returns the approximate size of the entries in a file, in bytes.
fn stored_bytes(entries: &[Entry]) -> u64 {
    let size = |entry: &Entry| match &entry.payload {
        Payload::Command(command) => ENTRY_OVERHEAD_BYTES + command.len() as u64,
        Payload::Noop | Payload::Configuration(_) => ENTRY_OVERHEAD_BYTES,
    };
    entries.iter().map(size).sum()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn entries(indexes: std::ops::RangeInclusive<Index>) -> Vec<Entry> {
        indexes
            .map(|index| Entry {
                id: LogId { term: 1, index },
                payload: Payload::Command(Bytes::from_static(b"xy")),
            })
            .collect()
    }

    fn write(indexes: std::ops::RangeInclusive<Index>) -> Change<'static> {
        Change::Write {
            hard_state: None,
            base: None,
            entries: entries(indexes).into(),
        }
    }

    fn runs(state: &LogState) -> Vec<(Index, Index, u32, u64)> {
        let runs = state.runs.iter();
        runs.map(|run| (run.first, run.last, run.segment, run.bytes))
            .collect()
    }

    #[test]
    fn log_state_tracks_the_segment_of_each_entry() {
        let mut state = LogState::default();
        state.apply(&write(1..=4), 1);
        state.apply(&write(5..=6), 1);
        state.apply(&write(7..=9), 2);
        assert_eq!(runs(&state), [(1, 6, 1, 60), (7, 9, 2, 30)]);
        state.apply(&write(6..=6), 3);
        assert_eq!(runs(&state), [(1, 5, 1, 50), (6, 6, 3, 10)]);
        assert_eq!(state.last.index, 6);
        let base = Base {
            last: LogId { term: 1, index: 3 },
            ..Base::default()
        };
        state.apply(&Change::Purge(base), 4);
        assert_eq!(runs(&state), [(4, 5, 1, 20), (6, 6, 3, 10)]);
        assert_eq!((state.base_index(), state.last.index), (3, 6));
    }

    #[test]
    fn change_that_leaves_a_gap_in_the_log_is_invalid() {
        let mut state = LogState::default();
        state.apply(&write(1..=4), 1);
        let fits = |change: Change<'_>| state.check(&[change]).is_ok();
        assert!(fits(write(5..=5)) && fits(write(1..=9)));
        assert!(!fits(write(6..=6)));
    }
}
