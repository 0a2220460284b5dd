//! Hints of the transport about whether another server is running. Hints only lengthen or shorten
//! timeouts, so a wrong hint cannot violate safety.
//!
//! Without hints, one election timeout must be short enough to replace a dead leader quickly, and
//! long enough to tolerate a busy one.

use crate::core::{Core, RoleState};
use crate::{NodeId, Term, Time};

/// Number of election timeouts after a server's last message during which its keep-alives are
/// accepted. A server that is silent for longer is treated as dead, because its disk may hang.
pub const MAX_BUSY_TIMEOUTS: u32 = 10;
/// When the leader has disconnected, the random delay before an election is this many times shorter
/// than usual.
const DISCONNECT_SPEEDUP: u32 = 3;

/// A hint about another server, for [`Core::observe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The server's process is running, although its messages may be delayed by other work or by
    /// large entries.
    KeepAlive {
        /// The server's current term.
        term: Term,
        /// The leader that the server follows, or its own id if it leads.
        leader: NodeId,
    },
    /// The server has closed its connection, so its process has probably ended.
    Disconnected,
}

impl Core {
    /// Adjusts the timeouts to a hint about `peer` that arrived at time `at`. Call
    /// [`Core::deadline`] again afterwards.
    pub fn observe(&mut self, peer: NodeId, at: Time, hint: Liveness) {
        match hint {
            Liveness::KeepAlive { term, leader }
                if term == self.hard_state.term && self.leader == Some(leader) =>
            {
                self.keep_alive(peer, at);
            }
            // If the leader is still running, the other followers refuse the pre-vote.
            Liveness::Disconnected if self.leader == Some(peer) && peer != self.config.id => {
                self.become_follower(self.hard_state.term, None);
                let spread = self.config.election_spread / DISCONNECT_SPEEDUP;
                self.election_deadline = at + self.random.below(spread);
            }
            Liveness::KeepAlive { .. } | Liveness::Disconnected => {}
        }
    }

    /// Announces that the servers may be busy until `until`, for example with a very large entry.
    /// Meanwhile they may be completely silent for [`MAX_BUSY_TIMEOUTS`]. With keep-alives, this
    /// limit counts from `until`. Call [`Core::deadline`] again afterwards.
    pub fn expect_delay(&mut self, until: Time) {
        self.delayed_until = self.delayed_until.max(until);

        let earlier_deadline = self.election_deadline;
        self.postpone_election_from(self.heard_from_leader);
        self.election_deadline = self.election_deadline.max(earlier_deadline);
    }

    /// Returns the time from which the silence of a server counts, if its last sign of life came at
    /// `heard`. That is `heard` itself, unless a delay was announced.
    pub(crate) fn silent_since(&self, heard: Time) -> Time {
        let latest = heard + self.config.election_timeout * MAX_BUSY_TIMEOUTS;
        self.delayed_until.clamp(heard, latest)
    }

    /// Returns the latest time that was passed to [`Core::expect_delay`].
    #[must_use]
    pub fn delayed_until(&self) -> Time {
        self.delayed_until
    }

    fn keep_alive(&mut self, peer: NodeId, at: Time) {
        let timeout = self.config.election_timeout;
        let delayed_until = self.delayed_until;
        let busy_until = |heard: Time| heard.max(delayed_until) + timeout * MAX_BUSY_TIMEOUTS;

        if let RoleState::Leader(leader) = &mut self.role {
            if let Some(progress) = leader.progress.get_mut(&peer) {
                progress.kept_alive = at.min(busy_until(progress.heard));
            }
        } else if self.leader == Some(peer) && at <= busy_until(self.heard_from_leader) {
            self.postpone_election_from(at.max(self.heard_from_leader));
        }
    }
}
