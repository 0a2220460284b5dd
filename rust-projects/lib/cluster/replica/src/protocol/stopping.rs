//! Graceful stop of a server: it transfers its leadership and finishes the clients' requests, for
//! at most one election timeout.

use raft::{Input, Time};

use crate::event::Stop;
use crate::server::Server;
use crate::state::error::StateMachineError;

/// The reason and the deadline of the stop, once it has begun.
#[derive(Debug, Default)]
pub(crate) struct Stopping(Option<(Stop, Time)>);

impl Stopping {
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.0.map(|(_, deadline)| deadline)
    }

    pub(crate) fn begin_stop(&mut self, server: &mut Server) -> Result<(), StateMachineError> {
        if self.0.is_some() {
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
        self.0 = Some((why, deadline));
    }

    /// `is_idle` is true if no client waits for an answer.
    pub(crate) fn continue_stopping(&mut self, server: &mut Server, is_idle: bool) {
        if self.0.is_none() && server.machine.registry().is_removed(server.core.id()) {
            // Do not stop at once: the other members may still need this server's messages to learn
            // that the removal is committed.
            self.stop_soon(server, Stop::Removed);
        }
        let Some((why, deadline)) = self.0 else {
            return;
        };
        let is_free = why == Stop::Asked
            && server.successor().filter(|_| server.is_leader()).is_none()
            && is_idle;
        if is_free || deadline <= server.now.time {
            server.actions.stop = Some(why);
        }
    }
}
