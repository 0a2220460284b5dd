//! Announces this server's address and version to the cluster. Repeats the announcement until the
//! replicated list of members contains both.

use raft::{NodeId, Time};

use crate::format::member::Member;
use crate::format::record::Body;
use crate::message::PeerMessage;
use crate::server::Server;
use crate::state::error::StateMachineError;

/// The time at which this server next announces its address and version. Nothing is sent if the
/// members already know the current values.
#[derive(Debug)]
pub(crate) struct Announcement {
    next_try: Time,
}

impl Announcement {
    pub(crate) fn new(now: Time) -> Self {
        Self { next_try: now }
    }

    /// Lets this server announce its address and version again at once, because the leader changed.
    pub(crate) fn try_again(&mut self, now: Time) {
        self.next_try = now;
    }

    pub(crate) fn announce_deadline(&self, server: &Server) -> Option<Time> {
        unannounced(server).map(|_| self.next_try)
    }

    /// Sends the announcement to the leader, or to all members if this server does not know the
    /// leader. A member that does not know this server's address cannot send it any messages,
    /// so the server may not learn of the leader otherwise.
    pub(crate) fn retry_announcement(
        &mut self,
        server: &mut Server,
    ) -> Result<(), StateMachineError> {
        let now = server.now.time;
        let Some(own) = unannounced(server).filter(|_| self.next_try <= now) else {
            return Ok(());
        };
        let own = own.clone();
        self.next_try = now + server.settings.retry;

        let id = server.core.id();
        if server.is_leader() {
            return announced(server, id, own);
        }

        let members = server.core.configuration().membership.members();
        let others: Vec<_> = match server.core.leader() {
            Some(leader) => vec![leader],
            None => members.filter(|&peer| peer != id).collect(),
        };
        let messages = others
            .into_iter()
            .map(|peer| (peer, PeerMessage::Announce(own.clone())));
        server.actions.messages.extend(messages);
        Ok(())
    }
}

/// Returns the address and version that this server still has to announce. Returns `None` if
/// the members already know both, or if the server was removed.
///
/// A learner without a leader repeats its announcement. It sends no other message, so it could
/// not learn otherwise that it was removed.
fn unannounced(server: &Server) -> Option<&Member> {
    let registry = server.machine.registry();
    let id = server.core.id();
    let own = server.settings.member.as_ref()?;
    let is_cut_off =
        server.core.leader().is_none() && !server.core.configuration().membership.is_voter(id);
    let is_needed = is_cut_off || registry.get(id) != Some(own);
    (is_needed && registry.admits(id, own).is_ok()).then_some(own)
}

/// Handles the address and version that a member has announced. If one of them is new, the
/// leader proposes a log entry with both.
pub(crate) fn announced(
    server: &mut Server,
    from: NodeId,
    member: Member,
) -> Result<(), StateMachineError> {
    let registry = server.machine.registry();
    let is_new = registry.get(from) != Some(&member) && registry.admits(from, &member).is_ok();
    let configuration = server.core.configuration().membership;
    let is_member = configuration.members().any(|node| node == from);

    if server.is_leader() && is_new && is_member {
        // If the proposal is refused, the member announces itself again later.
        let _ = server.propose_records(vec![Body::Announce(from, member)])?;
    }
    Ok(())
}
