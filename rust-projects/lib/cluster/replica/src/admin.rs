//! Commands of operators: change the members of the cluster, or transfer leadership. Only the
//! leader carries them out, and answers when they are complete.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use raft::{Configuration, Index, Input, LogId, NodeId, PeerProgress, Refused, Time};

use crate::event::{Answer, Client};
use crate::record::Body;
use crate::registry::Member;
use crate::replica::Replica;
use crate::state_machine::{FORMAT, StateMachineError};
use crate::version::Version;

/// Maximum number of log entries that a learner may lack when it becomes a voter. This is less than
/// a second of writes, so the new voter does not delay the cluster.
pub const MAX_PROMOTION_LAG: Index = 1000;

/// A command of an operator, or of a server that joins the cluster. Only the leader carries it out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Adds a server as a learner, which receives the log but has no vote. The command can be
    /// repeated.
    Add(NodeId, Member),
    /// Makes a learner a voter. The learner must have caught up with the log.
    Promote(NodeId),
    /// Removes a server from the cluster. Its number can never be used again.
    Remove(NodeId),
    /// Transfers leadership to this voter, or to the most suitable one if `None`.
    Transfer(Option<NodeId>),
    /// Lets the servers sign the values of the keys with this prefix for light clients. With
    /// `None`, they sign nothing. The number is the id of the cluster, which each signature
    /// covers.
    Attest(Option<Bytes>, u128),
}

/// The reason why an operator's command was refused. A refused command has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// The server was removed from the cluster, and its number cannot be used again.
    #[error("node {0} was removed from the cluster; choose a node number that was never used")]
    WasRemoved(NodeId),
    /// The number belongs to a server with another data directory.
    #[error(
        "node {0} joined the cluster with another data directory; if that directory was lost, remove node {0} and start a node with a node number that was never used"
    )]
    OtherData(NodeId),
    /// The server uses another data format than the cluster.
    #[error(
        "node {node} uses data format {its}, but the cluster uses format {FORMAT}; run the same version of kvs-node on all nodes"
    )]
    Format {
        /// Number of the server.
        node: NodeId,
        /// The data format that the server uses.
        its: u8,
    },
    /// The server's release is older than the cluster version.
    #[error("node {0} runs a release that is older than the cluster version {1}; upgrade the node")]
    TooOld(NodeId, Version),
    /// The server is not a member of the cluster.
    #[error("node {0} is not a member of the cluster; see `kvs-admin cluster status`")]
    NotAMember(NodeId),
    /// The server is already a voter.
    #[error("node {0} is already a voting member")]
    Votes(NodeId),
    /// The learner lacks too many log entries to become a voter.
    #[error("node {node} is {behind} entries behind the leader; promote it when it has caught up")]
    Behind {
        /// Number of the learner.
        node: NodeId,
        /// Number of log entries that the learner lacks, as far as the leader knows.
        behind: Index,
    },
    /// After the change, the cluster would have no majority of responding voters. It would stop
    /// working, and no command could undo the change.
    #[error(
        "this change would leave the cluster without a majority: only {responding} of {voters} voting nodes would respond and be up to date; first start the nodes that are down and wait until they have caught up, or remove a node that is down instead"
    )]
    NoMajority {
        /// Number of voters after the change.
        voters: usize,
        /// Number of these voters from which the leader has heard within the last election
        /// timeout, and which lack at most [`MAX_PROMOTION_LAG`] entries.
        responding: usize,
    },
    /// After the removal of this voter, too few members of the signing committee would be left to
    /// hand over to the next committee.
    #[error(
        "without node {0}, too few nodes could sign the handover for light clients: more than two thirds of the old voters must remain and be running. Start the nodes that are down, or add a voter first. If nodes are lost for good, run `kvs-admin cluster attest --off`; you then need a new contract"
    )]
    NeededToSign(NodeId),
    /// The learner would join the signing committee, but does not respond or has no key.
    #[error("node {0} cannot sign for light clients yet; start it, check its log, and try again")]
    CannotSign(NodeId),
    /// A cluster needs at least one voter.
    #[error(
        "node {0} is the only voting member and cannot be removed; promote another node first, or stop node {0} to end the cluster"
    )]
    OnlyVoter(NodeId),
    /// Leadership stays where it is, because no other voter is ready to take over.
    #[error("no other voting node can be reached")]
    NobodyElse,
    /// The chosen voter did not become the leader in time.
    #[error(
        "node {0} did not become the leader in time; `kvs-admin cluster status` shows the leader"
    )]
    NotTaken(NodeId),
}

/// The condition under which an operator's command is complete, or can continue.
#[derive(Debug)]
enum Goal {
    /// This entry is applied, and no membership change is in progress.
    Applied(LogId),
    /// This entry, which announces a new server, is applied. It has no effect if an earlier entry
    /// has given the number to another server.
    Added(LogId, NodeId, Member),
    /// The server with this id is the leader.
    Leads(NodeId),
    /// Enough servers have answered a round of heartbeats after the given round. The change is
    /// proposed only then, because a server that answered earlier may have died since.
    Answered(Change, u64),
}

/// A command that may change the voters.
#[derive(Clone, Copy, Debug)]
enum Change {
    Promote(NodeId),
    Remove(NodeId),
}

/// An operator's command that is in progress, and the client that waits for the answer.
#[derive(Debug)]
pub(crate) struct Pending {
    client: Client,
    goal: Goal,
    deadline: Time,
}

impl Pending {
    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }
}

impl Replica {
    /// Passes `input`, which appends an entry to the log, to the consensus core. The client gets
    /// its answer once the entry is applied.
    pub(crate) fn admin_command(
        &mut self,
        client: Client,
        input: Input,
    ) -> Result<(), StateMachineError> {
        match self.propose(input)? {
            Ok(id) => self.wait_for(client, Goal::Applied(id), self.settings.request_timeout),
            Err(why) => self.refuse(client, why),
        }
        Ok(())
    }

    fn wait_for(&mut self, client: Client, goal: Goal, timeout: Duration) {
        self.admin_commands.push(Pending {
            client,
            goal,
            deadline: self.now.time + timeout,
        });
    }

    pub(crate) fn refuse(&mut self, client: Client, why: Refused) {
        self.actions.answers.push((client, Answer::Refused(why)));
    }

    fn decline(&mut self, client: Client, why: MembershipError) {
        self.actions
            .answers
            .push((client, Answer::MembershipError(why)));
    }

    /// Carries out an operator's command if this server leads, and refuses it otherwise.
    pub(crate) fn handle_admin_command(
        &mut self,
        client: Client,
        admin_command: AdminCommand,
    ) -> Result<(), StateMachineError> {
        if !self.is_leader() {
            self.refuse(client, Refused::NotLeader(self.core.leader()));
            return Ok(());
        }
        let change = match admin_command {
            AdminCommand::Add(node, member) => return self.add(client, node, member),
            AdminCommand::Transfer(to) => return self.hand_over(client, to),
            AdminCommand::Attest(prefix, cluster) => {
                return self.set_attestation(client, prefix, cluster);
            }
            AdminCommand::Promote(node) => Change::Promote(node),
            AdminCommand::Remove(node) => Change::Remove(node),
        };
        let goal = Goal::Answered(change, self.core.heartbeat_round());
        self.wait_for(client, goal, 2 * self.settings.raft.election_timeout);
        Ok(())
    }

    fn set_attestation(
        &mut self,
        client: Client,
        prefix: Option<Bytes>,
        cluster: u128,
    ) -> Result<(), StateMachineError> {
        let members = self.core.configuration().1.clone();
        match self.propose_records(vec![Body::Attest(prefix, cluster, members)])? {
            Ok(id) => self.wait_for(client, Goal::Applied(id), self.settings.request_timeout),
            Err(why) => self.refuse(client, why),
        }
        Ok(())
    }

    /// Adds a server to the cluster. Proposes the membership first and the address second, because
    /// addresses are stored only for members.
    fn add(
        &mut self,
        client: Client,
        node: NodeId,
        member: Member,
    ) -> Result<(), StateMachineError> {
        let registry = self.machine.registry();
        if let Err(why) = registry.admits(node, &member) {
            self.decline(client, why);
            return Ok(());
        }
        let required = self.required_version();
        // The release is empty if an operator adds a server that has not started yet.
        if !member.version.is_empty() && Version::of_release(&member.version) < required {
            self.decline(client, MembershipError::TooOld(node, required));
            return Ok(());
        }
        let is_known = registry
            .get(node)
            .is_some_and(|known| known.incarnation != 0);
        let (voters, mut learners) = self.members();
        if voters.contains(&node) && !is_known {
            // This initial member has never announced its data directory, so it is unknown whether
            // the member has lost its data.
            self.decline(client, MembershipError::OtherData(node));
            return Ok(());
        }
        if !voters.contains(&node) && learners.insert(node) {
            let change = Input::Change { voters, learners };
            if let Err(why) = self.propose(change)? {
                self.refuse(client, why);
                return Ok(());
            }
        }
        match self.propose_records(vec![Body::Announce(node, member.clone())])? {
            Ok(id) => self.wait_for(
                client,
                Goal::Added(id, node, member),
                self.settings.request_timeout,
            ),
            Err(why) => self.refuse(client, why),
        }
        Ok(())
    }

    /// Returns the current voters and learners. While a membership change is in progress, returns
    /// the new ones.
    fn members(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let Configuration {
            voters, learners, ..
        } = self.core.configuration().1.leave_joint();
        (voters, learners)
    }

    fn promotion(&self, node: NodeId, round: u64) -> Result<Input, MembershipError> {
        let (mut voters, mut learners) = self.members();
        if voters.contains(&node) {
            return Err(MembershipError::Votes(node));
        }
        if !learners.remove(&node) {
            return Err(MembershipError::NotAMember(node));
        }
        let matched = self.core.matched().find(|(peer, _)| *peer == node);
        let matched = matched.map_or(0, |(_, matched)| matched);
        let behind = self.lag(matched);
        if matched == 0 || behind > MAX_PROMOTION_LAG || matched < self.core.compacted().index {
            return Err(MembershipError::Behind { node, behind });
        }
        voters.insert(node);
        let responding = self.check_majority(&voters, round)?;
        let attestation = self.machine.attestation();
        if attestation.has_committee()
            && !(responding.contains(&node) && attestation.key_of(node).is_some())
        {
            return Err(MembershipError::CannotSign(node));
        }
        Ok(Input::Change { voters, learners })
    }

    /// Returns those of `voters`, the voters after a change, that respond to the leader and have
    /// nearly all of its log. Only answers to heartbeats after `round` count. Returns an error
    /// if they are not a majority: then no further entry could be committed, not even one
    /// that undoes the change.
    fn check_majority(
        &self,
        voters: &BTreeSet<NodeId>,
        round: u64,
    ) -> Result<BTreeSet<NodeId>, MembershipError> {
        let peers = self.core.progress();
        let responding: BTreeSet<_> = peers
            .filter(|peer| {
                peer.round > round && self.responds(peer) && self.has_nearly_all_entries(peer)
            })
            .map(|peer| peer.node)
            .chain([self.core.id()])
            .filter(|node| voters.contains(node))
            .collect();
        if responding.len() > voters.len() / 2 {
            return Ok(responding);
        }
        Err(MembershipError::NoMajority {
            voters: voters.len(),
            responding: responding.len(),
        })
    }

    /// Returns false if `peer` lacks many entries, or needs a snapshot because the leader's log no
    /// longer contains the missing entries.
    fn has_nearly_all_entries(&self, peer: &PeerProgress) -> bool {
        self.lag(peer.matched) <= MAX_PROMOTION_LAG && peer.matched >= self.core.compacted().index
    }

    /// Returns the number of entries that a server lacks if its log equals the leader's up to
    /// `matched`.
    fn lag(&self, matched: Index) -> Index {
        self.core.committed().saturating_sub(matched)
    }

    /// Returns whether this leader got an answer from `peer` within the last election timeout.
    fn responds(&self, peer: &PeerProgress) -> bool {
        // For a new leader, `heard` is the time of its election. Only `matched` shows that the peer
        // has answered.
        let silence = self.now.time.saturating_sub(peer.heard);
        peer.matched > 0 && silence < self.settings.raft.election_timeout
    }

    fn removal(&self, node: NodeId, round: u64) -> Result<Input, MembershipError> {
        let (mut voters, mut learners) = self.members();
        if voters.remove(&node) {
            if voters.is_empty() {
                return Err(MembershipError::OnlyVoter(node));
            }
            let responding = self.check_majority(&voters, round)?;
            if !self
                .machine
                .attestation()
                .survives_removal(voters.len() + 1, &responding)
            {
                return Err(MembershipError::NeededToSign(node));
            }
        } else if !learners.remove(&node) {
            return Err(MembershipError::NotAMember(node));
        }
        Ok(Input::Change { voters, learners })
    }

    /// Proposes or refuses `change`. Keeps it waiting while too few voters have answered a
    /// heartbeat that is newer than `round`, or while the signing committee may still hand
    /// over.
    fn continue_change(
        &mut self,
        admin_command: Pending,
        change: Change,
        round: u64,
    ) -> Result<(), StateMachineError> {
        let input = match change {
            Change::Promote(node) => self.promotion(node, round),
            Change::Remove(node) => self.removal(node, round),
        };
        match (input, change) {
            _ if !self.is_leader() => {
                self.refuse(admin_command.client, Refused::NotLeader(self.core.leader()));
            }
            (Ok(input), Change::Promote(_)) => self.admin_command(admin_command.client, input)?,
            (Ok(input), Change::Remove(node)) => self.remove(admin_command.client, node, input)?,
            (
                Err(
                    MembershipError::NoMajority { .. }
                    | MembershipError::NeededToSign(_)
                    | MembershipError::CannotSign(_),
                ),
                _,
            ) if self.now.time < admin_command.deadline => {
                self.admin_commands.push(admin_command);
            }
            (Err(why), _) => self.decline(admin_command.client, why),
        }
        Ok(())
    }

    fn remove(
        &mut self,
        client: Client,
        node: NodeId,
        change: Input,
    ) -> Result<(), StateMachineError> {
        // The registry remembers a removed number only if it had an entry for it. So add an empty
        // entry for a server that has not announced itself.
        let uses_registry = self.settings.member.is_some();
        if uses_registry
            && self.machine.registry().get(node).is_none()
            && let Err(why) = self.propose_records(vec![Body::Announce(node, Member::default())])?
        {
            self.refuse(client, why);
            return Ok(());
        }
        self.admin_command(client, change)
    }

    fn hand_over(&mut self, client: Client, to: Option<NodeId>) -> Result<(), StateMachineError> {
        if to == Some(self.core.id()) {
            let goal = Goal::Leads(self.core.id());
            self.wait_for(client, goal, Duration::ZERO);
            return Ok(());
        }
        let Some(to) = to.or_else(|| self.successor()) else {
            self.decline(client, MembershipError::NobodyElse);
            return Ok(());
        };
        match self.propose(Input::Transfer(to))? {
            // Wait for four election timeouts: the core cancels the transfer after one of them, and
            // the others leave time for the election of the new leader.
            Ok(_) => self.wait_for(
                client,
                Goal::Leads(to),
                4 * self.settings.raft.election_timeout,
            ),
            Err(why) => self.refuse(client, why),
        }
        Ok(())
    }

    /// Returns the most suitable next leader: the voter with the longest log among those that
    /// responded recently.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        self.successor_among(|_| true)
    }

    /// Returns the most suitable next leader among the servers for which `is_candidate` returns
    /// true.
    pub(crate) fn successor_among(&self, is_candidate: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let (voters, _) = self.members();
        let others = self.core.progress().filter(|peer| {
            peer.node != self.core.id() && voters.contains(&peer.node) && self.responds(peer)
        });
        others
            .filter(|peer| is_candidate(peer.node))
            .max_by_key(|peer| (peer.matched, peer.heard))
            .map(|peer| peer.node)
    }

    pub(crate) fn finish_admin_commands(&mut self) -> Result<(), StateMachineError> {
        for admin_command in std::mem::take(&mut self.admin_commands) {
            match (self.outcome(&admin_command), &admin_command.goal) {
                (Some(answer), _) => self.actions.answers.push((admin_command.client, answer)),
                (None, &Goal::Answered(change, round)) => {
                    self.continue_change(admin_command, change, round)?;
                }
                (None, _) => self.admin_commands.push(admin_command),
            }
        }
        Ok(())
    }

    /// Returns the answer to an operator's command, or `None` if the command is still in progress.
    /// After its deadline, the answer may be that the outcome is unknown.
    fn outcome(&self, admin_command: &Pending) -> Option<Answer> {
        let is_late = admin_command.deadline <= self.now.time;
        match admin_command.goal {
            Goal::Answered(..) => None,
            Goal::Applied(id) => self
                .applied_outcome(id)
                .or(is_late.then_some(Answer::Unknown)),
            Goal::Added(id, node, ref member) => match self.machine.registry().admits(node, member)
            {
                Ok(()) => self
                    .applied_outcome(id)
                    .or(is_late.then_some(Answer::Unknown)),
                Err(why) => Some(Answer::MembershipError(why)),
            },
            Goal::Leads(node) => match self.core.leader() {
                Some(leader) if leader == node => Some(Answer::Done(self.machine.applied())),
                Some(_) if is_late => {
                    Some(Answer::MembershipError(MembershipError::NotTaken(node)))
                }
                None if is_late => Some(Answer::Unknown),
                _ => None,
            },
        }
    }

    fn applied_outcome(&self, id: LogId) -> Option<Answer> {
        if self.machine.applied().index < id.index {
            return None;
        }
        match self.core.term_at(id.index) {
            Some(term) if term == id.term => {
                (!self.machine.configuration().is_joint()).then_some(Answer::Done(id))
            }
            // The entry at this index belongs to another leader, so the entry of this command was
            // lost.
            Some(_) => Some(Answer::Refused(Refused::NotLeader(self.core.leader()))),
            None => Some(Answer::Unknown),
        }
    }
}
