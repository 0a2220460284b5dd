//! Lab 2A: leader election (Raft paper, section 5.2).

use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;

use serde_json::{Value, json};

use crate::fields::{list, number, push, text};

const HEARTBEAT_MS: u64 = 100;
const ELECTION_TIMEOUT_MS: Range<u64> = 300..600;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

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
    pub answer: Value,
}

impl Node {
    pub fn start(&mut self, event: &Value) {
        self.id = number(&event["id"]);
        self.peers = list(&event["servers"]).iter().map(number).collect();
        self.peers.retain(|server| *server != self.id);

        fastrand::seed(number(&event["seed"]));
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
    pub fn start_election(&mut self, request: &Value) {
        self.role = Role::Candidate;
        self.term += 1;
        self.voted_for = Some(self.id);
        self.votes = BTreeSet::from([self.id]);
        self.reset_election_timer();

        for peer in self.peers.clone() {
            self.send(peer, "RequestVote", request.clone());
        }
    }

    /// Adopts a higher term, and refuses a lower one (section 5.1). Returns whether to handle the
    /// message.
    pub fn check_term(&mut self, from: u64, message: &Value) -> bool {
        let term = number(&message["term"]);
        if term > self.term {
            if self.role == Role::Leader {
                self.reset_election_timer();
            }
            self.role = Role::Follower;
            self.term = term;
            self.voted_for = None;
        } else if term < self.term {
            self.refuse(from, message);
        }
        term == self.term
    }

    /// Refuses a request, which tells the sender the current term. Ignores a reply.
    pub fn refuse(&mut self, from: u64, message: &Value) {
        match text(&message["type"]) {
            "RequestVoteReply" | "AppendEntriesReply" => {}
            "RequestVote" => self.send(from, "RequestVoteReply", json!({"voteGranted": false})),
            _ => {
                let reply = json!({"success": false, "matchIndex": 0});
                self.send(from, "AppendEntriesReply", reply);
            }
        }
    }

    pub fn on_request_vote(&mut self, candidate: u64) {
        let granted = self.voted_for.is_none_or(|vote| vote == candidate);
        if granted {
            self.voted_for = Some(candidate);
            self.reset_election_timer();
        }
        let reply = json!({"voteGranted": granted});
        self.send(candidate, "RequestVoteReply", reply);
    }

    /// Counts a vote. Returns whether this vote has made the server the leader.
    pub fn count_vote(&mut self, voter: u64, reply: &Value) -> bool {
        if self.role != Role::Candidate || reply["voteGranted"] != true {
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

    pub fn send(&mut self, to: u64, kind: &str, mut message: Value) {
        message["type"] = json!(kind);
        message["term"] = json!(self.term);
        push(
            &mut self.answer["send"],
            json!({"to": to, "message": message}),
        );
    }

    /// Returns the answer to the current event, and begins an empty one.
    pub fn take_answer(&mut self) -> Value {
        self.answer["role"] = json!(match self.role {
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        });
        self.answer["term"] = json!(self.term);
        self.answer["wake"] = json!(self.wake);
        mem::take(&mut self.answer)
    }
}
