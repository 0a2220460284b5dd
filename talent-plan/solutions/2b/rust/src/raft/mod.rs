//! The server of lab 2B. It passes each event and each message to its function.

mod election;
mod log;
mod replication;

use std::collections::BTreeMap;

use crate::protocol::{Answer, Body, Event, Message, Role};
use election::Node;
use log::Log;
use replication::Progress;

#[derive(Default)]
pub struct Raft {
    node: Node,
    log: Log,
    commit_index: u64,
    progress: BTreeMap<u64, Progress>,
}

impl Raft {
    /// Returns the answer to one event.
    pub fn handle(&mut self, now: u64, event: Event) -> Answer {
        self.node.now = now;
        let is_leader = self.node.role == Role::Leader;
        match event {
            Event::Start(start) => self.node.start(&start),
            Event::Wake if is_leader => self.send_heartbeats(),
            Event::Wake => self.start_election(),
            Event::Propose { command } if is_leader => self.propose(Some(command)),
            Event::Message { from, message } => self.on_message(from, message),
            _ => {}
        }
        self.node.take_answer()
    }

    fn on_message(&mut self, from: u64, message: Message) {
        if !self.node.check_term(from, &message) {
            return;
        }

        match message.body {
            Body::RequestVote(request) => self.on_request_vote(from, request),
            Body::RequestVoteReply { vote_granted } => self.on_vote_reply(from, vote_granted),
            Body::AppendEntries(request) => self.on_append_entries(from, request),
            Body::AppendEntriesReply {
                success,
                match_index,
            } => self.on_append_reply(from, success, match_index),
            _ => {}
        }
    }

    /// Sends a follower the data that it lacks.
    fn replicate(&mut self, peer: u64) {
        self.send_entries(peer);
    }
}
