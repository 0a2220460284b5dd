//! The server of lab 2A. It passes each event and each message to its function.

mod election;

use crate::protocol::{Answer, AppendEntries, Body, Event, Message, RequestVote, Role};
use election::Node;

#[derive(Default)]
pub struct Raft {
    node: Node,
}

impl Raft {
    /// Returns the answer to one event.
    pub fn handle(&mut self, now: u64, event: Event) -> Answer {
        self.node.now = now;
        match event {
            Event::Start(start) => self.node.start(&start),
            Event::Wake if self.node.role == Role::Leader => self.send_heartbeats(),
            Event::Wake => self.node.start_election(RequestVote::default()),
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
            Body::RequestVote(_) => self.node.on_request_vote(from),
            Body::RequestVoteReply { vote_granted } => self.on_vote_reply(from, vote_granted),
            Body::AppendEntries(_) => self.on_append_entries(from),
            _ => {}
        }
    }

    fn on_vote_reply(&mut self, voter: u64, granted: bool) {
        if self.node.count_vote(voter, granted) {
            self.send_heartbeats();
        }
    }

    fn send_heartbeats(&mut self) {
        self.node.reset_heartbeat_timer();
        for peer in self.node.peers.clone() {
            let heartbeat = Body::AppendEntries(AppendEntries::default());
            self.node.send(peer, heartbeat);
        }
    }

    fn on_append_entries(&mut self, leader: u64) {
        self.node.follow();
        self.node.send_append_reply(leader, true, 0);
    }
}
