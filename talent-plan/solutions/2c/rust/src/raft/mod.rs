//! The server of lab 2C. It passes each event and each message to its function.

mod election;
mod log;
mod persistence;
mod replication;

use std::collections::BTreeMap;

use serde_json::Value;

use crate::fields::{number, text};
use election::{Node, Role};
use log::Log;
use replication::Progress;

#[derive(Default)]
pub struct Raft {
    node: Node,
    log: Log,
    commit_index: u64,
    progress: BTreeMap<u64, Progress>,
    /// The term and the vote of the latest write.
    saved_vote: (u64, Option<u64>),
}

impl Raft {
    /// Returns the answer to one event.
    pub fn handle(&mut self, event: &Value) -> Value {
        self.node.now = number(&event["now"]);
        let is_leader = self.node.role == Role::Leader;
        match text(&event["event"]) {
            "start" => {
                self.node.start(event);
                self.load(&event["disk"]);
            }
            "wake" if is_leader => self.send_heartbeats(),
            "wake" => self.start_election(),
            "propose" if is_leader => self.propose(&event["command"]),
            "message" => self.on_message(number(&event["from"]), &event["message"]),
            _ => {}
        }

        self.save();
        self.node.take_answer()
    }

    fn on_message(&mut self, from: u64, message: &Value) {
        if !self.node.check_term(from, message) {
            return;
        }

        match text(&message["type"]) {
            "RequestVote" => self.on_request_vote(from, message),
            "RequestVoteReply" => self.on_vote_reply(from, message),
            "AppendEntries" => self.on_append_entries(from, message),
            "AppendEntriesReply" => self.on_append_reply(from, message),
            _ => {}
        }
    }

    /// Sends a follower the data that it lacks.
    fn replicate(&mut self, peer: u64) {
        self.send_entries(peer);
    }
}
