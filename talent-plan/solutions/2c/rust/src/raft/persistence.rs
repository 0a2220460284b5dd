//! Lab 2C: term, vote and log survive a crash (Raft paper, figure 2, "persistent state").

use serde_json::{Value, json};

use super::Raft;
use super::log::key;
use crate::fields::number;

impl Raft {
    /// Restores the term, the vote and the log after a restart.
    pub fn load(&mut self, disk: &Value) {
        if let Some(saved) = disk.get("term and vote") {
            // `save` stores the list [term, voted_for].
            self.saved_vote = (number(&saved[0]), saved[1].as_u64());
            (self.node.term, self.node.voted_for) = self.saved_vote;
        }

        while let Some(entry) = disk.get(key(self.log.last() + 1)) {
            self.log.append(entry.clone());
        }

        // The disk already has all that was loaded.
        self.log.writes = Value::Null;
    }

    /// Puts all changes of the current event into its answer.
    pub fn save(&mut self) {
        let mut writes = self.log.writes.take();
        let vote = (self.node.term, self.node.voted_for);
        if vote != self.saved_vote {
            self.saved_vote = vote;
            writes["term and vote"] = json!(vote);
        }
        self.node.answer["write"] = writes;
    }
}
