//! The server of lab 2D. It passes each event and each message to its function.

mod election;
mod log;
mod persistence;
mod replication;
mod snapshots;

use std::collections::BTreeMap;

use crate::protocol::{Answer, Body, Event, Message, Role, Snapshot};
use election::Node;
use log::Log;
use persistence::Vote;
use replication::Progress;

#[derive(Default)]
pub struct Raft {
    node: Node,
    log: Log,
    commit_index: u64,
    progress: BTreeMap<u64, Progress>,
    /// The term and the vote of the latest write.
    saved_vote: Vote,
    snapshot: Snapshot,
}

impl Raft {
    /// Returns the answer to one event.
    pub fn handle(&mut self, now: u64, event: Event) -> Answer {
        self.node.now = now;
        let is_leader = self.node.role == Role::Leader;
        match event {
            Event::Start(start) => {
                self.node.start(&start);
                self.load_snapshot(&start.disk);
                self.load(&start.disk);
            }
            Event::Wake if is_leader => self.send_heartbeats(),
            Event::Wake => self.start_election(),
            Event::Propose { command } if is_leader => self.propose(Some(command)),
            Event::Snapshot { index, state } => self.on_snapshot(index, state),
            Event::Message { from, message } => self.on_message(from, message),
            _ => {}
        }

        self.save();
        self.node.take_answer()
    }

    fn on_message(&mut self, from: u64, message: Message) {
        if !self.node.check_term(from, &message) {
            return;
        }

        match message.body {
            Body::RequestVote(request) => self.on_request_vote(from, request),
            Body::RequestVoteReply { vote_granted } => self.on_vote_reply(from, vote_granted),
            Body::AppendEntries(request) if request.prev_log_index < self.snapshot_index() => {
                self.on_compacted_entries(from);
            }
            Body::AppendEntries(request) => self.on_append_entries(from, request),
            Body::AppendEntriesReply {
                success,
                match_index,
            } => self.on_append_reply(from, success, match_index),
            Body::InstallSnapshot(snapshot) => self.on_install_snapshot(from, snapshot),
        }
    }

    /// Sends a follower the data that it lacks.
    fn replicate(&mut self, peer: u64) {
        if self.progress[&peer].next_index > self.snapshot_index() {
            self.send_entries(peer);
        } else {
            self.send_snapshot(peer);
        }
    }
}
