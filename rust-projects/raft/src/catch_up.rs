//! Sends compacted entries from the leader's disk to a follower that has received a snapshot.
//!
//! The transfer of a large snapshot takes long, and the leader compacts its log in the meantime.
//! Without the compacted entries, the follower would need one snapshot after the other. So the
//! caller can keep them on its disk, and loads them in parts when the core asks for them.

use std::ops::RangeInclusive;

use crate::core::{Core, RoleState};
use crate::log::Log;
use crate::progress::{IfNoEntries, Progress};
use crate::{Configuration, Entry, Index, LogId, NodeId};

/// The leader's knowledge of the entries that the caller keeps for one follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct KeptEntries {
    /// The last entry of the follower's snapshot, and then the first entry of each later term.
    terms: Vec<LogId>,
    /// The part of the entries that was loaded last.
    loaded: Option<Log>,
    is_loading: bool,
}

impl KeptEntries {
    /// Returns true if the entries from index `first` on are kept.
    pub(crate) fn covers(&self, first: Index) -> bool {
        first > self.snapshot_last().index
    }

    /// Returns the loaded part if it contains the entry at `index`.
    pub(crate) fn part_with(&self, index: Index) -> Option<&Log> {
        let contains = |log: &&Log| log.start().index < index && index <= log.last().index;
        self.loaded.as_ref().filter(contains)
    }

    /// Returns the entries that the caller must load, or `None` if it is already loading entries.
    /// `log` is the leader's log.
    pub(crate) fn load(&mut self, first: Index, log: &Log) -> Option<RangeInclusive<Index>> {
        self.loaded = None;
        if self.is_loading {
            return None;
        }

        self.is_loading = true;
        Some(first..=log.start().index)
    }

    /// Returns the last entry of the follower's snapshot.
    fn snapshot_last(&self) -> LogId {
        self.terms[0]
    }

    /// Stores the entries that the caller has loaded. `first` is the index of the first one.
    fn finish_loading(&mut self, first: Index, entries: Vec<Entry>) {
        self.is_loading = false;

        // An answer to a request for an earlier snapshot can begin too early.
        if let Some(before) = self.terms.iter().rfind(|id| id.index < first) {
            let mut log = Log::new(LogId::new(before.term, first - 1), Configuration::default());
            for entry in entries {
                log.push(entry);
            }
            self.loaded = Some(log);
        }
    }
}

impl Core {
    /// Tells the leader that the caller keeps the entries after `last` for `peer`, also after their
    /// compaction. `last` is the last entry of the snapshot that the caller is about to send.
    /// The caller must then handle [`crate::Outputs::load`].
    pub fn keep_entries(&mut self, peer: NodeId, last: LogId) {
        let later = self.log.range(last.index + 1, self.log.last().index);
        let mut terms = vec![last];
        for entry in later {
            if terms.last().is_some_and(|id| id.term < entry.id.term) {
                terms.push(entry.id);
            }
        }

        if let Some(progress) = self.progress_of(peer) {
            progress.kept = Some(KeptEntries {
                terms,
                loaded: None,
                is_loading: false,
            });
        }
    }

    /// Ends [`Core::keep_entries`]. If `peer` still needs compacted entries, it gets another
    /// snapshot.
    pub fn release_entries(&mut self, peer: NodeId) {
        if let Some(progress) = self.progress_of(peer) {
            progress.kept = None;
        }
    }

    /// Returns each follower for which entries are kept, and the index of the first entry that it
    /// needs. Only a leader keeps entries.
    pub fn kept_entries(&self) -> impl Iterator<Item = (NodeId, Index)> {
        let followers = match &self.role {
            RoleState::Leader(leader) => Some(&leader.progress),
            _ => None,
        };

        followers
            .into_iter()
            .flatten()
            .filter_map(|(&peer, progress)| {
                let snapshot = progress.kept.as_ref()?.snapshot_last();
                Some((peer, progress.matched.max(snapshot.index) + 1))
            })
    }

    /// Handles [`crate::Input::Loaded`]: sends the loaded entries to `peer`.
    pub(crate) fn loaded(&mut self, peer: NodeId, entries: Vec<Entry>) {
        let Some(progress) = self.progress_of(peer) else {
            return;
        };

        match (&mut progress.kept, entries.first()) {
            (Some(kept), Some(first)) => kept.finish_loading(first.id.index, entries),
            _ => progress.kept = None,
        }
        self.replicate_to(peer, IfNoEntries::Wait);
    }

    fn progress_of(&mut self, peer: NodeId) -> Option<&mut Progress> {
        match &mut self.role {
            RoleState::Leader(leader) => leader.progress.get_mut(&peer),
            _ => None,
        }
    }
}
