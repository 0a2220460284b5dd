//! Reconstructs the groups from the frames, and finds out which groups may have lost data.
//!
//! Batches are numbered without gaps, and each record contains the number of the batch with the
//! group's previous record. So lost batches appear as a gap in the numbers, and the next record of
//! each group shows whether one of its records was lost. A group may have lost data if it has no
//! record after the gap and is not in a later [`STATE`](crate::record::STATE) frame.
//!
//! A group that lost records becomes intact again if later records contain everything that the lost
//! ones could have contained: the hard state, the first and last index of the log, and every entry
//! in between.

use std::collections::BTreeMap;
use std::path::Path;

use raft::{Entry, Index};
use storage::log::HEADER_LEN;

use crate::group::GroupState;
use crate::record::{Change, Place, Record, State};
use crate::segments::{Content, damage};
use crate::{Group, GroupId, Health, Recovered};

/// The state of the groups after the frames read so far.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    groups: BTreeMap<GroupId, Member>,
    /// Number of the last batch.
    pub(crate) seq: u64,
    /// The segment of the first intact frame; `None` before the first one is read.
    oldest: Option<u32>,
    /// Invalid bytes after which no intact frame was found yet; `None` if there are none.
    pending: Option<Place>,
    gaps: Vec<Gap>,
    /// Number of the last batch before the most recent frame that lists all groups.
    listed: u64,
    unlisted: Option<Place>,
    /// All damage found.
    damage: Vec<Place>,
}

/// A series of lost batches, detected because their numbers are missing.
#[derive(Debug)]
struct Gap {
    /// Number of the last lost batch.
    last: u64,
    place: Place,
}

/// The state of a group after the frames read so far.
#[derive(Debug, Default)]
struct Member {
    state: GroupState,
    entries: BTreeMap<Index, Entry>,
    /// Number of the last batch that was checked for lost records of this group. Any loss up to
    /// this batch is known.
    confirmed: u64,
    lost: Option<Lost>,
}

/// The parts of a group's state that are unknown after records were lost.
#[derive(Debug)]
struct Lost {
    place: Place,
    hard_state: bool,
    /// Entries before this index are unknown.
    entries_before: Index,
}

impl Lost {
    fn everything(place: Place) -> Self {
        Self {
            place,
            hard_state: true,
            entries_before: Index::MAX,
        }
    }
}

/// The result of reading a log.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) recovered: Recovered,
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    pub(crate) unlisted: Option<Place>,
    pub(crate) seq: u64,
}

impl Replay {
    /// Records damage that cannot have destroyed a frame.
    pub(crate) fn note(&mut self, place: Place) {
        self.damage.push(place);
    }

    /// Records invalid bytes that may have been frames.
    pub(crate) fn bad(&mut self, place: Place) {
        self.damage.push(place.clone());
        self.pending.get_or_insert(place);
    }

    /// Processes the frame at `offset` of `segment`. `seq` is the number in its header.
    pub(crate) fn frame(&mut self, segment: u32, offset: u64, seq: u64, content: Content) {
        let here = |what: String| Place {
            segment,
            offset,
            what,
        };
        let is_first = self.oldest.is_none();
        self.oldest.get_or_insert(segment);
        let expected = match content {
            Content::Batch(_) => self.seq + 1,
            // The log begins with this frame, because earlier files were removed. The frame
            // contains the state of the groups at the end of the removed files.
            Content::State(_) if is_first && self.pending.is_none() => seq,
            Content::State(_) | Content::Footer => self.seq,
        };
        if seq < expected {
            return self.bad(here(format!("batch {seq} comes after batch {}", self.seq)));
        }
        if seq > expected {
            let (first, last) = (self.seq + 1, seq - (expected - self.seq));
            let place = self.pending.take().unwrap_or_else(|| {
                let place = here(format!(
                    "batches {first} to {last} are missing before this offset"
                ));
                self.damage.push(place.clone());
                place
            });
            self.gaps.push(Gap { last, place });
        }
        self.pending = None;
        self.seq = seq;
        match content {
            Content::Batch(records) => {
                for record in records {
                    self.record(segment, offset, record);
                }
            }
            Content::State(state) => self.state(state),
            Content::Footer => {}
        }
    }

    /// Returns the damage that made the batch with number `batch` unreadable.
    fn blame(&self, batch: u64) -> Place {
        let gap = self.gaps.iter().find(|gap| gap.last >= batch);
        let gap = gap.or(self.gaps.last()).map(|gap| gap.place.clone());
        gap.unwrap_or_else(|| Place {
            segment: self.oldest.unwrap_or(1),
            offset: HEADER_LEN as u64,
            what: format!("batch {batch} is missing"),
        })
    }

    fn record(&mut self, segment: u32, offset: u64, record: Record) {
        let Record {
            group,
            previous,
            change,
        } = record;
        let latest = self.groups.get(&group).map_or(0, |m| m.state.latest);
        let lost = (previous != latest).then(|| self.blame(previous));
        let seq = self.seq;
        let member = self.groups.entry(group).or_default();
        if let Some(place) = lost {
            member.lost = Some(Lost::everything(place));
        }
        member.confirmed = seq;
        if member.state.damage.is_some() {
            member.state.latest = seq;
            return;
        }
        member.change(change, segment, offset, seq);
    }

    /// Processes a frame that lists all groups.
    fn state(&mut self, state: State) {
        let mut before = std::mem::take(&mut self.groups);
        for (group, listed) in state.groups {
            let member = match before.remove(&group) {
                None => Member {
                    state: listed,
                    ..Member::default()
                },
                Some(mut member) if member.state.latest == listed.latest => {
                    member.state.damage = listed.damage.or(member.state.damage);
                    member
                }
                Some(member) => {
                    let place = self.blame(listed.latest);
                    member.correct(listed, place)
                }
            };
            let confirmed = self.seq;
            self.groups.insert(
                group,
                Member {
                    confirmed,
                    ..member
                },
            );
        }
        self.listed = self.seq;
        self.unlisted = state.unlisted;
    }

    /// Determines the health of each group and returns the result.
    pub(crate) fn finish(mut self, dir: &Path) -> Outcome {
        if let Some(place) = self.pending.take() {
            // The number of batches in the invalid bytes is unknown, so skip more batch numbers
            // than they can have used.
            let last = self.seq + (1 << 32);
            self.gaps.push(Gap { last, place });
            self.seq = last;
        }
        let unlisted = self.unlisted.take().or_else(|| self.gap_after(self.listed));
        let mut groups = BTreeMap::new();
        let mut found = BTreeMap::new();
        let oldest = self.oldest.unwrap_or(1);
        for (group, mut member) in std::mem::take(&mut self.groups) {
            let damaged = member
                .damage(oldest)
                .or_else(|| self.gap_after(member.confirmed));
            member.state.damage = damaged.clone();
            let health =
                damaged.map_or(Health::Intact, |place| Health::Damaged(damage(dir, &place)));
            found.insert(
                group,
                Group {
                    hard_state: member.state.hard_state,
                    base: member.state.base.clone(),
                    entries: member.run(),
                    health,
                },
            );
            groups.insert(group, member.state);
        }
        let recovered = Recovered {
            groups: found,
            tail: None,
            damage: self.damage.iter().map(|place| damage(dir, place)).collect(),
            unlisted: unlisted
                .as_ref()
                .map_or(Health::Intact, |place| Health::Damaged(damage(dir, place))),
        };
        Outcome {
            recovered,
            groups,
            unlisted,
            seq: self.seq,
        }
    }

    /// Returns the damage that destroyed the first lost batch after batch `seq`; `None` if no later
    /// batch is lost.
    fn gap_after(&self, seq: u64) -> Option<Place> {
        let gap = self.gaps.iter().find(|gap| gap.last > seq);
        gap.map(|gap| gap.place.clone())
    }
}

impl Member {
    fn change(&mut self, change: Change<'static>, segment: u32, offset: u64, seq: u64) {
        // An invalid change is damage, except after a loss of records: then the known state of the
        // group is incomplete, and the change may be valid.
        let fits = self.state.extent().after(&change);
        if let (Err(what), None) = (fits, &self.lost) {
            self.state.damage = Some(Place {
                segment,
                offset,
                what: what.to_owned(),
            });
            self.state.latest = seq;
            return;
        }
        if let (
            Some(lost),
            Change::Write {
                hard_state,
                base,
                entries,
            },
        ) = (&mut self.lost, &change)
        {
            lost.hard_state &= hard_state.is_none();
            if base.is_some() {
                lost.entries_before = 0;
            }
            if let Some(first) = entries.first() {
                lost.entries_before = lost.entries_before.min(first.id.index);
            }
        }
        self.state.apply(&change, segment, seq);
        match change {
            Change::Write { base, entries, .. } => {
                if base.is_some() {
                    self.entries.clear();
                }
                if let Some(first) = entries.first() {
                    self.entries.split_off(&first.id.index);
                }
                self.insert(entries.into_owned());
            }
            Change::Purge(base) => self.entries = self.entries.split_off(&(base.last.index + 1)),
            Change::Moved(entries) => self.insert(entries),
        }
    }

    fn insert(&mut self, entries: Vec<Entry>) {
        let entries = entries.into_iter().map(|entry| (entry.id.index, entry));
        self.entries.extend(entries);
    }

    /// Corrects this state of a Raft group after damage to the log. `listed` is the group's state
    /// according to a frame after the damage. Log entries from before the damage may be
    /// outdated: the lost bytes may have replaced them.
    fn correct(mut self, mut listed: GroupState, place: Place) -> Self {
        let lost = Lost {
            place,
            hard_state: false,
            entries_before: listed.last.index + 1,
        };
        self.entries = self.entries.split_off(&(listed.base_index() + 1));
        self.entries.split_off(&(listed.last.index + 1));
        listed.adopt_runs(&self.state);
        Self {
            state: listed,
            lost: Some(lost),
            ..self
        }
    }

    /// Returns the damage that affects the group, if there is any.
    fn damage(&self, oldest: u32) -> Option<Place> {
        if let Some(place) = &self.state.damage {
            return Some(place.clone());
        }
        let base = self.state.base_index();
        if let Some(lost) = &self.lost
            && (lost.hard_state || base + 1 < lost.entries_before)
        {
            return Some(lost.place.clone());
        }
        let wanted = base + 1..=self.state.last.index;
        let missing = wanted.zip(self.entries.keys().map(Some).chain(std::iter::repeat(None)));
        let missing = missing.into_iter().find(|(index, key)| *key != Some(index));
        missing.map(|(index, _)| Place {
            segment: oldest,
            offset: HEADER_LEN as u64,
            what: format!("entry {index} of a group is missing"),
        })
    }

    /// Returns the entries that are not purged, up to the first missing one.
    fn run(&mut self) -> Vec<Entry> {
        let entries = std::mem::take(&mut self.entries);
        let indexes = self.state.base_index() + 1..;
        let run = entries.into_iter().zip(indexes);
        run.take_while(|((index, _), expected)| index == expected)
            .map(|((_, entry), _)| entry)
            .collect()
    }
}
