//! Announces this server's address and version to the cluster. Repeats the announcement until the
//! replicated list of members contains both.

use raft::{NodeId, Time};

use crate::event::PeerMessage;
use crate::record::Body;
use crate::registry::Member;
use crate::replica::Replica;
use crate::state_machine::StateMachineError;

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
}

impl Replica {
    /// Returns the address and version that this server still has to announce. Returns `None` if
    /// the members already know both, or if the server was removed.
    ///
    /// A learner without a leader repeats its announcement. It sends no other message, so it could
    /// not learn otherwise that it was removed.
    fn unannounced(&self) -> Option<&Member> {
        let registry = self.machine.registry();
        let id = self.core.id();
        let own = self.settings.member.as_ref()?;
        let is_cut_off = self.core.leader().is_none() && !self.core.configuration().1.is_voter(id);
        ((is_cut_off || registry.get(id) != Some(own)) && registry.admits(id, own).is_ok())
            .then_some(own)
    }

    pub(crate) fn announce_deadline(&self) -> Option<Time> {
        self.unannounced().map(|_| self.announcement.next_try)
    }

    /// Sends the announcement to the leader, or to all members if this server does not know the
    /// leader. A member that does not know this server's address cannot send it any messages,
    /// so the server may not learn of the leader otherwise.
    pub(crate) fn retry_announcement(&mut self) -> Result<(), StateMachineError> {
        let now = self.now.time;
        let Some(own) = self
            .unannounced()
            .filter(|_| self.announcement.next_try <= now)
        else {
            return Ok(());
        };
        let own = own.clone();
        self.announcement.next_try = now + self.settings.retry;
        let id = self.core.id();
        if self.is_leader() {
            return self.announced(id, own);
        }
        let everybody = self.core.configuration().1.members();
        let others: Vec<_> = match self.core.leader() {
            Some(leader) => vec![leader],
            None => everybody.filter(|&peer| peer != id).collect(),
        };
        let messages = others
            .into_iter()
            .map(|peer| (peer, PeerMessage::Announce(own.clone())));
        self.actions.messages.extend(messages);
        Ok(())
    }

    /// Handles the address and version that a member has announced. If one of them is new, the
    /// leader proposes a log entry with both.
    pub(crate) fn announced(
        &mut self,
        from: NodeId,
        member: Member,
    ) -> Result<(), StateMachineError> {
        let registry = self.machine.registry();
        let is_news = registry.get(from) != Some(&member) && registry.admits(from, &member).is_ok();
        let mut members = self.core.configuration().1.members();
        if self.is_leader() && is_news && members.any(|node| node == from) {
            drop(members);
            // If the proposal is refused, the member announces itself again later.
            let _ = self.propose_records(vec![Body::Announce(from, member)])?;
        }
        Ok(())
    }
}
