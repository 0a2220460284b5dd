//! Graceful stop of a server: it transfers its leadership and finishes the clients' requests, for
//! at most one election timeout.

use raft::{Input, Time};

use crate::event::Stop;
use crate::server::Server;
use crate::state::error::StateMachineError;

/// The state of the graceful stop.
#[derive(Debug, Default)]
pub(crate) enum Stopping {
    #[default]
    NotBegun,
    Begun {
        why: Stop,
        deadline: Time,
    },
}

impl Stopping {
    pub(crate) fn deadline(&self) -> Option<Time> {
        match *self {
            Self::NotBegun => None,
            Self::Begun { deadline, .. } => Some(deadline),
        }
    }

    pub(crate) fn has_begun(&self) -> bool {
        matches!(self, Self::Begun { .. })
    }

    pub(crate) fn begin_stop(&mut self, server: &mut Server) -> Result<(), StateMachineError> {
        if self.has_begun() {
            return Ok(());
        }

        self.stop_soon(server, Stop::Asked);
        if let Some(to) = server.successor().filter(|_| server.is_leader()) {
            // If the transfer is refused, this server stops anyway, and the other servers elect a
            // leader.
            let _ = server.propose(Input::Transfer(to))?;
        }
        Ok(())
    }

    fn stop_soon(&mut self, server: &Server, why: Stop) {
        let deadline = server.now.time + server.settings.raft.election_timeout;
        *self = Self::Begun { why, deadline };
    }

    /// Tells the caller to end the process once the stop is complete or its deadline has passed.
    /// `is_idle` is true if no client waits for an answer.
    pub(crate) fn continue_stopping(&mut self, server: &mut Server, is_idle: bool) {
        if !self.has_begun() && server.machine.registry().is_removed(server.core.id()) {
            // Do not stop at once: the other members may still need this server's messages to learn
            // that the removal is committed.
            self.stop_soon(server, Stop::Removed);
        }

        let Self::Begun { why, deadline } = *self else {
            return;
        };
        let can_transfer = server.is_leader() && server.successor().is_some();
        let is_complete = why == Stop::Asked && !can_transfer && is_idle;
        if is_complete || deadline <= server.now.time {
            server.actions.stop = Some(why);
        }
    }
}
