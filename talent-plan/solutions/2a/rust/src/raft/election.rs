//! Lab 2A: leader election (Raft paper, section 5.2).

use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;

use crate::protocol::{Answer, Body, Message, Outgoing, RequestVote, Role, Start};

const HEARTBEAT_MS: u64 = 100;
const ELECTION_TIMEOUT_MS: Range<u64> = 300..600;

/// The role, the term, the vote and the timer of one server.
#[derive(Default)]
pub struct Node {
    id: u64,
    pub peers: Vec<u64>,
    pub role: Role,
    pub term: u64,
    pub voted_for: Option<u64>,
    votes: BTreeSet<u64>,
    pub now: u64,
    /// The time of the next `wake` event, in milliseconds.
    wake: u64,
    /// The fields of the answer to the current event.
    pub answer: Answer,
}

impl Node {
    pub fn start(&mut self, start: &Start) {
        self.id = start.id;
        self.peers = start.servers.clone();
        self.peers.retain(|server| *server != self.id);

        fastrand::seed(start.seed);
        self.reset_election_timer();
    }

    pub fn majority(&self) -> usize {
        let servers = self.peers.len() + 1;
        servers / 2 + 1
    }

    fn reset_election_timer(&mut self) {
        self.wake = self.now + fastrand::u64(ELECTION_TIMEOUT_MS);
    }

    pub fn reset_heartbeat_timer(&mut self) {
        self.wake = self.now + HEARTBEAT_MS;
    }

    /// Becomes a candidate in the next term, and sends `request` to all peers.
    pub fn start_election(&mut self, request: RequestVote) {
        self.role = Role::Candidate;
        self.term += 1;
        self.voted_for = Some(self.id);
        self.votes = BTreeSet::from([self.id]);
        self.reset_election_timer();

        for peer in self.peers.clone() {
            self.send(peer, Body::RequestVote(request));
        }
    }

    /// Adopts a higher term, and refuses a lower one (section 5.1). Returns whether to handle the
    /// message.
    pub fn check_term(&mut self, from: u64, message: &Message) -> bool {
        let term = message.term;
        if term > self.term {
            if self.role == Role::Leader {
                self.reset_election_timer();
            }
            self.role = Role::Follower;
            self.term = term;
            self.voted_for = None;
        } else if term < self.term {
            self.refuse(from, &message.body);
        }
        term == self.term
    }

    /// Refuses a request, which tells the sender the current term. Ignores a reply.
    fn refuse(&mut self, from: u64, body: &Body) {
        match body {
            Body::RequestVote(_) => self.send_vote_reply(from, false),
            Body::AppendEntries(_) | Body::InstallSnapshot(_) => {
                self.send_append_reply(from, false, 0);
            }
            Body::RequestVoteReply { .. } | Body::AppendEntriesReply { .. } => {}
        }
    }

    pub fn on_request_vote(&mut self, candidate: u64) {
        let granted = self.voted_for.is_none_or(|vote| vote == candidate);
        if granted {
            self.voted_for = Some(candidate);
            self.reset_election_timer();
        }
        self.send_vote_reply(candidate, granted);
    }

    /// Counts a vote. Returns whether this vote has made the server the leader.
    pub fn count_vote(&mut self, voter: u64, granted: bool) -> bool {
        if self.role != Role::Candidate || !granted {
            return false;
        }

        self.votes.insert(voter);
        if self.votes.len() >= self.majority() {
            self.role = Role::Leader;
        }
        self.role == Role::Leader
    }

    /// Accepts the leader of the current term.
    pub fn follow(&mut self) {
        self.role = Role::Follower;
        self.reset_election_timer();
    }

    pub fn send_vote_reply(&mut self, candidate: u64, vote_granted: bool) {
        self.send(candidate, Body::RequestVoteReply { vote_granted });
    }

    pub fn send_append_reply(&mut self, leader: u64, success: bool, match_index: u64) {
        let reply = Body::AppendEntriesReply {
            success,
            match_index,
        };
        self.send(leader, reply);
    }

    pub fn send(&mut self, to: u64, body: Body) {
        let term = self.term;
        let message = Message { term, body };
        self.answer.send.push(Outgoing { to, message });
    }

    /// Returns the answer to the current event, and begins an empty one.
    pub fn take_answer(&mut self) -> Answer {
        self.answer.role = self.role;
        self.answer.term = self.term;
        self.answer.wake = self.wake;
        mem::take(&mut self.answer)
    }
}
