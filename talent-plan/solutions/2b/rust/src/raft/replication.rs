//! Lab 2B: log replication (Raft paper, sections 5.3 and 5.4).

use super::Raft;
use crate::protocol::{AppendEntries, Apply, Body, Data, Entry, RequestVote, Role};

/// The leader's knowledge of the log of one follower (figure 2).
pub struct Progress {
    /// The index of the next entry to send: a guess, which a refusal lowers.
    pub next_index: u64,
    match_index: u64,
}

impl Raft {
    pub(super) fn start_election(&mut self) {
        self.node.start_election(RequestVote {
            last_log_index: self.log.last(),
            last_log_term: self.log.term(self.log.last()),
        });
    }

    /// Refuses a candidate whose log is less up-to-date than this log (section 5.4.1).
    pub(super) fn on_request_vote(&mut self, candidate: u64, request: RequestVote) {
        let last = self.log.last();
        if (request.last_log_term, request.last_log_index) >= (self.log.term(last), last) {
            self.node.on_request_vote(candidate);
        } else {
            self.node.send_vote_reply(candidate, false);
        }
    }

    pub(super) fn on_vote_reply(&mut self, voter: u64, granted: bool) {
        if !self.node.count_vote(voter, granted) {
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
        self.propose(None);
    }

    pub(super) fn propose(&mut self, command: Option<Data>) {
        let term = self.node.term;
        self.log.append(Entry { term, command });
        self.send_heartbeats();
    }

    pub(super) fn send_heartbeats(&mut self) {
        self.node.reset_heartbeat_timer();
        for peer in self.node.peers.clone() {
            self.replicate(peer);
        }
    }

    pub(super) fn send_entries(&mut self, peer: u64) {
        let next = self.progress[&peer].next_index;
        let entries = self.log.entries.range(next..).map(|(_, entry)| entry);
        let request = AppendEntries {
            prev_log_index: next - 1,
            prev_log_term: self.log.term(next - 1),
            entries: entries.cloned().collect(),
            leader_commit: self.commit_index,
        };
        self.node.send(peer, Body::AppendEntries(request));
    }

    pub(super) fn on_append_entries(&mut self, leader: u64, request: AppendEntries) {
        self.node.follow();

        let mut index = request.prev_log_index;
        if !self.log.has(index, request.prev_log_term) {
            let retry_after = self.log.last().min(index - 1);
            return self.node.send_append_reply(leader, false, retry_after);
        }

        for entry in request.entries {
            index += 1;
            // Only a conflict removes entries, because the message may be an old one.
            if !self.log.has(index, entry.term) {
                self.log.truncate(index - 1);
                self.log.append(entry);
            }
        }

        // Entries after `index` may still differ from those of the leader.
        self.commit(request.leader_commit.min(index));
        self.node.send_append_reply(leader, true, index);
    }

    /// After a success, the logs match up to `index`. After a refusal, `index` is the next guess.
    pub(super) fn on_append_reply(&mut self, peer: u64, success: bool, index: u64) {
        if self.node.role != Role::Leader {
            return;
        }

        let progress = self.progress.get_mut(&peer).expect("a known peer");
        if success {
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
            self.node.answer.apply.push(Apply {
                index: self.commit_index,
                command: self.log.entries[&self.commit_index].command.clone(),
            });
        }
    }
}
