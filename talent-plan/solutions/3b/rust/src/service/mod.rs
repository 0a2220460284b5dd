//! Lab 3B: the service takes its own snapshots (Raft paper, sections 7 and 8).

mod store;

use crate::Raft;
use crate::protocol::{Answer, Data, Event};
use store::{Store, request_to_proposal};

#[derive(Default)]
pub struct Service {
    raft: Raft,
    store: Store,
    /// The bytes of the entries that were applied after the latest snapshot.
    applied_bytes: usize,
    limit: Option<usize>,
}

impl Service {
    /// Returns the answer to one event.
    pub fn handle(&mut self, now: u64, event: Event) -> Answer {
        if let Event::Start(start) = &event {
            self.limit = start.limit;
        }
        let mut answer = self.raft.handle(now, request_to_proposal(event));

        // Without a limit, as in lab 2D, the snapshots belong to the simulator.
        if let Some(install) = &answer.install
            && self.limit.is_some()
        {
            self.store = install.state.decode().expect("the snapshot is a store");
            self.applied_bytes = 0;
        }

        self.store.apply(&mut answer);
        for entry in &answer.apply {
            self.applied_bytes += Data::encode(entry).size();
        }

        if self.limit.is_some_and(|limit| self.applied_bytes >= limit) {
            self.take_snapshot(now, &mut answer);
        }
        answer
    }

    /// Gives Raft the event `Snapshot` of lab 2D, and adds the resulting writes to `answer`.
    fn take_snapshot(&mut self, now: u64, answer: &mut Answer) {
        let Some(last) = answer.apply.last() else {
            return;
        };

        // The store includes the sessions. Without them, it would execute a repeated request again.
        let event = Event::Snapshot {
            index: last.index,
            state: Data::encode(&self.store),
        };
        answer.write.extend(self.raft.handle(now, event).write);
        self.applied_bytes = 0;
    }
}
