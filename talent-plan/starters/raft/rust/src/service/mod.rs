//! The key-value service of labs 3A and 3B. Until then, it only passes each event to Raft.

use crate::Raft;
use crate::protocol::{Answer, Event};

#[derive(Default)]
pub struct Service {
    raft: Raft,
}

impl Service {
    /// Returns the answer to one event.
    pub fn handle(&mut self, now: u64, event: Event) -> Answer {
        self.raft.handle(now, event)
    }
}
