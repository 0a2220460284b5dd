//! Membership changes by joint consensus (section 6; thesis, 4.3), and leadership transfer (thesis,
//! 3.10).

use std::collections::BTreeSet;

use crate::core::{Core, RoleState};
use crate::leader::Transfer;
use crate::{ChangeError, Message, NodeId, Payload, Refused};

impl Core {
    /// Starts a membership change: appends the joint configuration to the log, where it is in
    /// effect immediately.
    pub(crate) fn change(&mut self, voters: BTreeSet<NodeId>, learners: BTreeSet<NodeId>) {
        let changed = self.try_change(voters, learners);
        self.out.proposed = Some(changed.map(|()| self.log.last()));
    }

    fn try_change(
        &mut self,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
    ) -> Result<(), Refused> {
        let RoleState::Leader(leader) = &self.role else {
            return Err(Refused::NotLeader(self.leader));
        };
        if let Some(transfer) = &leader.transfer {
            return Err(Refused::Transferring(transfer.to));
        }

        let current = self.log.configuration();
        // Until an entry of its own term is committed, a leader may not know that an earlier
        // membership change is still in progress.
        if current.index > self.committed || self.committed < leader.first_of_term {
            return Err(ChangeError::InProgress.into());
        }

        let next = current.membership.change_to(voters, learners)?;
        self.append(Payload::Configuration(next));
        self.replicate();
        Ok(())
    }

    /// Continues a membership change after entries were committed. If the latest configuration is
    /// committed and joint, the leader appends the final one. If it is final and the leader is
    /// not a member, the leader steps down (section 6).
    pub(crate) fn configuration_committed(&mut self) {
        let current = self.log.configuration();
        if current.index > self.committed || !matches!(self.role, RoleState::Leader(_)) {
            return;
        }

        if current.membership.is_joint() {
            let next = current.membership.leave_joint();
            self.append(Payload::Configuration(next));
            self.replicate();
        } else if !current.membership.is_voter(self.config.id) {
            self.become_follower(self.hard_state.term, None);
        }
    }

    /// Starts a leadership transfer to server `to`: refuses proposals, waits until `to` has the
    /// whole log, and then sends `TimeoutNow` to it. The transfer is cancelled after an
    /// election timeout.
    pub(crate) fn transfer(&mut self, to: NodeId) {
        let begun = self.try_transfer(to);
        self.out.proposed = Some(begun.map(|()| self.log.last()));
    }

    fn try_transfer(&mut self, to: NodeId) -> Result<(), Refused> {
        let configuration = self.log.configuration().membership;
        let RoleState::Leader(leader) = &mut self.role else {
            return Err(Refused::NotLeader(self.leader));
        };
        if to == self.config.id || !configuration.voters.contains(&to) {
            return Err(Refused::NotAVoter(to));
        }

        leader.transfer = Some(Transfer {
            to,
            deadline: self.now + self.config.election_timeout,
            timeout_now_sent: false,
        });
        self.continue_transfer();
        Ok(())
    }

    /// Sends `TimeoutNow` to the target of a transfer, once its log is complete.
    pub(crate) fn continue_transfer(&mut self) {
        let last = self.log.last().index;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };

        if let Some(transfer) = &mut leader.transfer
            && let Some(progress) = leader.progress.get(&transfer.to)
            && progress.matched == last
            && !transfer.timeout_now_sent
        {
            transfer.timeout_now_sent = true;
            let to = transfer.to;
            self.send(to, Message::TimeoutNow);
        }
    }
}
