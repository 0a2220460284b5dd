//! Lab 2C: term, vote and log survive a crash (Raft paper, figure 2, "persistent state").

use std::mem;

use serde::{Deserialize, Serialize};

use super::Raft;
use super::log::key;
use crate::protocol::{Data, Disk};

const VOTE_KEY: &str = "vote";

/// A term, and the vote of this server in it.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct Vote {
    term: u64,
    voted_for: Option<u64>,
}

impl Raft {
    /// Restores the term, the vote and the log after a restart.
    pub(super) fn load(&mut self, disk: &Disk) {
        if let Some(saved) = disk.get(VOTE_KEY) {
            self.saved_vote = saved.decode().expect("`save` wrote a vote");
            self.node.term = self.saved_vote.term;
            self.node.voted_for = self.saved_vote.voted_for;
        }

        while let Some(saved) = disk.get(&key(self.log.last() + 1)) {
            let entry = saved.decode().expect("the log wrote an entry");
            self.log.append(entry);
        }

        // The disk already has all that was loaded.
        self.log.writes.clear();
    }

    /// Puts all changes of the current event into its answer.
    pub(super) fn save(&mut self) {
        let mut writes = mem::take(&mut self.log.writes);
        let vote = Vote {
            term: self.node.term,
            voted_for: self.node.voted_for,
        };
        if vote != self.saved_vote {
            writes.insert(VOTE_KEY.into(), Some(Data::encode(&vote)));
            self.saved_vote = vote;
        }
        self.node.answer.write = writes;
    }
}
