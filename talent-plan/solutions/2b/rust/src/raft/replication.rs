//! Lab 2B: log replication (Raft paper, sections 5.3 and 5.4).

use serde_json::{Value, json};

use super::{Raft, Role};
use crate::fields::{list, number, push};

/// The leader's knowledge of the log of one follower (figure 2).
pub struct Progress {
    /// The index of the next entry to send: a guess, which a refusal lowers.
    pub next_index: u64,
    match_index: u64,
}

impl Raft {
    pub fn start_election(&mut self) {
        let last = self.log.last();
        let request = json!({"lastLogIndex": last, "lastLogTerm": self.log.term(last)});
        self.node.start_election(&request);
    }

    /// Refuses a candidate whose log is less up-to-date than this log (section 5.4.1).
    pub fn on_request_vote(&mut self, candidate: u64, message: &Value) {
        let term = number(&message["lastLogTerm"]);
        let index = number(&message["lastLogIndex"]);
        if (term, index) >= (self.log.term(self.log.last()), self.log.last()) {
            self.node.on_request_vote(candidate);
        } else {
            self.node.refuse(candidate, message);
        }
    }

    pub fn on_vote_reply(&mut self, voter: u64, message: &Value) {
        if !self.node.count_vote(voter, message) {
            return;
        }

        for peer in &self.node.peers {
            let progress = Progress {
                next_index: self.log.last() + 1,
                match_index: 0,
            };
            self.progress.insert(*peer, progress);
        }

        // An entry of the new term lets the leader commit the entries of earlier terms.
        self.propose(&Value::Null);
    }

    pub fn propose(&mut self, command: &Value) {
        let entry = json!({"term": self.node.term, "command": command});
        self.log.append(entry);
        self.send_heartbeats();
    }

    pub fn send_heartbeats(&mut self) {
        self.node.reset_heartbeat_timer();
        for peer in self.node.peers.clone() {
            self.replicate(peer);
        }
    }

    pub fn send_entries(&mut self, peer: u64) {
        let next = self.progress[&peer].next_index;
        let entries = self.log.entries.range(next..).map(|(_, entry)| entry);
        let message = json!({
            "prevLogIndex": next - 1,
            "prevLogTerm": self.log.term(next - 1),
            "entries": entries.collect::<Vec<_>>(),
            "leaderCommit": self.commit_index,
        });
        self.node.send(peer, "AppendEntries", message);
    }

    pub fn on_append_entries(&mut self, leader: u64, message: &Value) {
        self.node.follow();

        let mut index = number(&message["prevLogIndex"]);
        if !self.log.has(index, number(&message["prevLogTerm"])) {
            let retry_after = self.log.last().min(index - 1);
            return self.send_append_reply(leader, false, retry_after);
        }

        for entry in list(&message["entries"]) {
            index += 1;
            // Only a conflict removes entries, because the message may be an old one.
            if !self.log.has(index, number(&entry["term"])) {
                self.log.truncate(index - 1);
                self.log.append(entry.clone());
            }
        }

        // Entries after `index` may still differ from those of the leader.
        self.commit(number(&message["leaderCommit"]).min(index));
        self.send_append_reply(leader, true, index);
    }

    /// Answers the leader. On success, the logs match up to `index`. On a refusal, `index` is the
    /// `prevLogIndex` that the leader should try next.
    pub fn send_append_reply(&mut self, leader: u64, success: bool, index: u64) {
        let reply = json!({"success": success, "matchIndex": index});
        self.node.send(leader, "AppendEntriesReply", reply);
    }

    pub fn on_append_reply(&mut self, peer: u64, message: &Value) {
        if self.node.role != Role::Leader {
            return;
        }

        let index = number(&message["matchIndex"]);
        let progress = self.progress.get_mut(&peer).expect("a known peer");
        if message["success"] == true {
            progress.match_index = progress.match_index.max(index);
            progress.next_index = progress.match_index + 1;
            self.count_copies();
        } else if (progress.match_index..progress.next_index - 1).contains(&index) {
            // A refusal outside of this range is late or repeated.
            progress.next_index = index + 1;
            self.replicate(peer);
        }
    }

    /// Commits the last entry that a majority has, if it is of the current term (section 5.4.2).
    fn count_copies(&mut self) {
        // With a majority of m servers, at least m logs reach the m-th highest index.
        let mut indexes = vec![self.log.last()];
        indexes.extend(self.progress.values().map(|peer| peer.match_index));
        indexes.sort_unstable();
        let index = indexes[indexes.len() - self.node.majority()];

        if self.log.has(index, self.node.term) {
            self.commit(index);
        }
    }

    fn commit(&mut self, index: u64) {
        while self.commit_index < index {
            self.commit_index += 1;
            let command = &self.log.entries[&self.commit_index]["command"];
            let entry = json!({"index": self.commit_index, "command": command});
            push(&mut self.node.answer["apply"], entry);
        }
    }
}
