//! Lab 2D: snapshots replace the beginning of the log (Raft paper, section 7).

use serde_json::{Value, json};

use super::Raft;
use crate::fields::number;

/// The state of the state machine after the entry with this index and term.
#[derive(Default)]
pub struct Snapshot {
    pub index: u64,
    term: u64,
    state: Value,
}

impl Raft {
    pub fn load_snapshot(&mut self, disk: &Value) {
        if let Some(saved) = disk.get("snapshot") {
            self.compact(
                number(&saved["index"]),
                number(&saved["term"]),
                &saved["state"],
            );
            self.install();
        }
    }

    pub fn on_snapshot(&mut self, event: &Value) {
        let index = number(&event["index"]);
        if index > self.snapshot.index {
            self.compact(index, self.log.term(index), &event["state"]);
        }
    }

    /// Stores a snapshot, and removes the entries up to `index`.
    fn compact(&mut self, index: u64, term: u64, state: &Value) {
        for old in self.snapshot.index..=index.min(self.log.last()) {
            self.log.remove(old);
        }

        // The term of the last removed entry stays in the log, for prevLogTerm and lastLogTerm.
        self.log.entries.insert(index, json!({"term": term}));
        self.log.writes["snapshot"] = json!({"index": index, "term": term, "state": state});
        let state = state.clone();
        self.snapshot = Snapshot { index, term, state };
    }

    /// Replaces the state machine by the snapshot.
    fn install(&mut self) {
        let Snapshot { index, state, .. } = &self.snapshot;
        self.commit_index = *index;
        self.node.answer["install"] = json!({"index": index, "state": state});
    }

    pub fn send_snapshot(&mut self, peer: u64) {
        let Snapshot { index, term, state } = &self.snapshot;
        let message = json!({"lastIncludedIndex": index, "lastIncludedTerm": term, "data": state});
        self.node.send(peer, "InstallSnapshot", message);
    }

    pub fn on_install_snapshot(&mut self, leader: u64, message: &Value) {
        self.node.follow();
        let index = number(&message["lastIncludedIndex"]);
        let term = number(&message["lastIncludedTerm"]);

        if index > self.commit_index {
            // Later entries may stay only if the log agrees with the end of the snapshot.
            if !self.log.has(index, term) {
                self.log.truncate(self.commit_index);
            }
            self.compact(index, term, &message["data"]);
            self.install();
        }

        self.send_append_reply(leader, true, index);
    }

    /// Answers `AppendEntries` whose previous entry is no longer in the log.
    pub fn on_compacted_entries(&mut self, leader: u64) {
        self.node.follow();
        // The entries in the snapshot are committed, so the leader has the same ones.
        self.send_append_reply(leader, true, self.snapshot.index);
    }
}
