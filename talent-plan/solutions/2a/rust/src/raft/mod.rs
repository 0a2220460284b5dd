//! The server of lab 2A. It passes each event and each message to its function.

mod election;

use serde_json::{Value, json};

use crate::fields::{number, text};
use election::{Node, Role};

#[derive(Default)]
pub struct Raft {
    node: Node,
}

impl Raft {
    /// Returns the answer to one event.
    pub fn handle(&mut self, event: &Value) -> Value {
        self.node.now = number(&event["now"]);
        match text(&event["event"]) {
            "start" => self.node.start(event),
            "wake" if self.node.role == Role::Leader => self.send_heartbeats(),
            "wake" => self.node.start_election(&json!({})),
            "message" => self.on_message(number(&event["from"]), &event["message"]),
            _ => {}
        }
        self.node.take_answer()
    }

    fn on_message(&mut self, from: u64, message: &Value) {
        if !self.node.check_term(from, message) {
            return;
        }

        match text(&message["type"]) {
            "RequestVote" => self.node.on_request_vote(from),
            "RequestVoteReply" => self.on_vote_reply(from, message),
            "AppendEntries" => self.on_append_entries(from),
            _ => {}
        }
    }

    fn on_vote_reply(&mut self, voter: u64, message: &Value) {
        if self.node.count_vote(voter, message) {
            self.send_heartbeats();
        }
    }

    fn send_heartbeats(&mut self) {
        self.node.reset_heartbeat_timer();
        for peer in self.node.peers.clone() {
            self.node.send(peer, "AppendEntries", json!({}));
        }
    }

    fn on_append_entries(&mut self, leader: u64) {
        self.node.follow();
        let reply = json!({"success": true});
        self.node.send(leader, "AppendEntriesReply", reply);
    }
}
