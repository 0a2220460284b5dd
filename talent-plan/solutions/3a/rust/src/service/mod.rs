//! Lab 3A: a key-value service on top of Raft.

mod store;

use crate::Raft;
use crate::protocol::{Answer, Event};
use store::{Store, request_to_proposal};

#[derive(Default)]
pub struct Service {
    raft: Raft,
    store: Store,
}

impl Service {
    /// Returns the answer to one event.
    pub fn handle(&mut self, now: u64, event: Event) -> Answer {
        let mut answer = self.raft.handle(now, request_to_proposal(event));
        self.store.apply(&mut answer);
        answer
    }
}
