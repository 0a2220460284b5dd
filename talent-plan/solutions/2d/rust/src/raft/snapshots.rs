//! Lab 2D: snapshots replace the beginning of the log (Raft paper, section 7).

use super::Raft;
use crate::protocol::{Body, Data, Disk, Entry, Install, Snapshot};

const SNAPSHOT_KEY: &str = "snapshot";

impl Raft {
    pub(super) fn load_snapshot(&mut self, disk: &Disk) {
        if let Some(saved) = disk.get(SNAPSHOT_KEY) {
            self.compact(saved.decode().expect("`compact` wrote a snapshot"));
            self.install();
        }
    }

    /// Returns the index of the last entry that the snapshot replaces.
    pub(super) fn snapshot_index(&self) -> u64 {
        self.snapshot.last_included_index
    }

    pub(super) fn on_snapshot(&mut self, index: u64, state: Data) {
        if index > self.snapshot_index() {
            self.compact(Snapshot {
                last_included_index: index,
                last_included_term: self.log.term(index),
                data: state,
            });
        }
    }

    /// Stores a snapshot, and removes the entries that it replaces.
    fn compact(&mut self, snapshot: Snapshot) {
        let index = snapshot.last_included_index;
        for old in self.snapshot_index()..=index.min(self.log.last()) {
            self.log.remove(old);
        }

        // The term of the last removed entry stays in the log, for prevLogTerm and lastLogTerm.
        let last_removed = Entry {
            term: snapshot.last_included_term,
            command: None,
        };
        self.log.entries.insert(index, last_removed);

        let saved = Data::encode(&snapshot);
        self.log.writes.insert(SNAPSHOT_KEY.into(), Some(saved));
        self.snapshot = snapshot;
    }

    /// Replaces the state machine by the snapshot.
    fn install(&mut self) {
        self.commit_index = self.snapshot_index();
        self.node.answer.install = Some(Install {
            index: self.snapshot_index(),
            state: self.snapshot.data.clone(),
        });
    }

    pub(super) fn send_snapshot(&mut self, peer: u64) {
        let request = Body::InstallSnapshot(self.snapshot.clone());
        self.node.send(peer, request);
    }

    pub(super) fn on_install_snapshot(&mut self, leader: u64, snapshot: Snapshot) {
        self.node.follow();

        let index = snapshot.last_included_index;
        if index > self.commit_index {
            // Later entries may stay only if the log agrees with the end of the snapshot.
            if !self.log.has(index, snapshot.last_included_term) {
                self.log.truncate(self.commit_index);
            }
            self.compact(snapshot);
            self.install();
        }

        self.node.send_append_reply(leader, true, index);
    }

    /// Answers `AppendEntries` whose previous entry is no longer in the log.
    pub(super) fn on_compacted_entries(&mut self, leader: u64) {
        self.node.follow();

        // The entries in the snapshot are committed, so the leader has the same ones.
        let index = self.snapshot_index();
        self.node.send_append_reply(leader, true, index);
    }
}
