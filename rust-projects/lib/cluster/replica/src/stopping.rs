//! Graceful stop of a server: it transfers its leadership and finishes the clients' requests, for
//! at most one election timeout.

use raft::{Input, Time};

use crate::event::{Answer, Client};
use crate::replica::Replica;
use crate::state_machine::StateMachineError;

/// The reason why a server stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The operator requested the stop.
    Asked,
    /// The server was removed from the cluster.
    Removed,
}

#[derive(Debug)]
pub(crate) struct Stopping {
    why: Stop,
    deadline: Time,
}

impl Stopping {
    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }
}

impl Replica {
    pub(crate) fn begin_stop(&mut self) -> Result<(), StateMachineError> {
        if self.stopping.is_some() {
            return Ok(());
        }
        self.stop_soon(Stop::Asked);
        if let Some(to) = self.successor().filter(|_| self.is_leader()) {
            // If the transfer is refused, this server stops anyway, and the other servers elect a
            // leader.
            let _ = self.propose(Input::Transfer(to))?;
        }
        Ok(())
    }

    fn stop_soon(&mut self, why: Stop) {
        let deadline = self.now.time + self.settings.raft.election_timeout;
        self.stopping = Some(Stopping { why, deadline });
    }

    /// Stops this server, because another member has reported that this server was removed from the
    /// cluster.
    pub(crate) fn was_removed(&mut self) {
        self.actions.stop = Some(Stop::Removed);
    }

    /// Refuses requests of clients because this server is stopping.
    pub(crate) fn turn_away(&mut self, clients: impl Iterator<Item = Client>) {
        self.actions
            .answers
            .extend(clients.map(|client| (client, Answer::NoLeader)));
    }

    pub(crate) fn continue_stopping(&mut self) {
        if self.stopping.is_none() && self.machine.registry().is_removed(self.core.id()) {
            // Do not stop at once: the other members may still need this server's messages to learn
            // that the removal is committed.
            self.stop_soon(Stop::Removed);
        }
        let Some(stopping) = &self.stopping else {
            return;
        };
        let is_free = stopping.why == Stop::Asked
            && self.successor().filter(|_| self.is_leader()).is_none()
            && self.requests.is_empty()
            && self.reads.is_empty()
            && self.changes.is_empty();
        if is_free || stopping.deadline <= self.now.time {
            self.actions.stop = Some(stopping.why);
        }
    }
}
