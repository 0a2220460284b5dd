//! Commands of operators: change the members of the cluster, or transfer leadership. Only the
//! leader carries them out, and answers when they are complete.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use raft::{Index, Input, LogId, NodeId, PeerProgress, Refused, Time};

use crate::client::Client;
use crate::event::{AdminCommand, Answer};
use crate::format::member::Member;
use crate::format::record::Body;
use crate::server::Server;
use crate::state::error::{MembershipError, StateMachineError};

/// Maximum number of log entries that a learner may lack when it becomes a voter. This is less than
/// a second of writes, so the new voter does not delay the cluster.
pub const MAX_PROMOTION_LAG: Index = 1000;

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
struct PendingCommand {
    client: Client,
    goal: Goal,
    deadline: Time,
}

/// The commands of operators that are in progress.
#[derive(Debug, Default)]
pub(crate) struct Admin {
    pending: Vec<PendingCommand>,
}

impl Admin {
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.pending.iter().map(|pending| pending.deadline).min()
    }

    /// Passes `input`, which appends an entry to the log, to the consensus core. The client gets
    /// its answer once the entry is applied.
    pub(crate) fn propose_command(
        &mut self,
        server: &mut Server,
        client: Client,
        input: Input,
    ) -> Result<(), StateMachineError> {
        match server.propose(input)? {
            Ok(id) => self.wait_for(
                server,
                client,
                Goal::Applied(id),
                server.settings.request_timeout,
            ),
            Err(why) => server.refuse(client, why),
        }
        Ok(())
    }

    fn wait_for(&mut self, server: &Server, client: Client, goal: Goal, timeout: Duration) {
        self.pending.push(PendingCommand {
            client,
            goal,
            deadline: server.now.time + timeout,
        });
    }

    /// Carries out an operator's command if this server leads, and refuses it otherwise.
    pub(crate) fn handle_admin_command(
        &mut self,
        server: &mut Server,
        client: Client,
        admin_command: AdminCommand,
    ) -> Result<(), StateMachineError> {
        if !server.is_leader() {
            server.refuse(client, Refused::NotLeader(server.core.leader()));
            return Ok(());
        }

        let change = match admin_command {
            AdminCommand::Add(node, member) => return self.add(server, client, node, member),
            AdminCommand::Transfer(to) => return self.transfer_leadership(server, client, to),
            AdminCommand::Attest(prefix, cluster) => {
                return self.set_attestation(server, client, prefix, cluster);
            }
            AdminCommand::Promote(node) => Change::Promote(node),
            AdminCommand::Remove(node) => Change::Remove(node),
        };

        let goal = Goal::Answered(change, server.core.heartbeat_round());
        self.wait_for(
            server,
            client,
            goal,
            2 * server.settings.raft.election_timeout,
        );
        Ok(())
    }

    fn set_attestation(
        &mut self,
        server: &mut Server,
        client: Client,
        prefix: Option<Bytes>,
        cluster: u128,
    ) -> Result<(), StateMachineError> {
        let members = server.core.configuration().membership.clone();
        match server.propose_records(vec![Body::Attest(prefix, cluster, members)])? {
            Ok(id) => self.wait_for(
                server,
                client,
                Goal::Applied(id),
                server.settings.request_timeout,
            ),
            Err(why) => server.refuse(client, why),
        }
        Ok(())
    }

    /// Adds a server to the cluster. Proposes the membership first and the address second, because
    /// addresses are stored only for members.
    fn add(
        &mut self,
        server: &mut Server,
        client: Client,
        node: NodeId,
        member: Member,
    ) -> Result<(), StateMachineError> {
        let registry = server.machine.registry();
        if let Err(why) = registry.admits(node, &member) {
            decline(server, client, why);
            return Ok(());
        }

        let is_known = registry
            .get(node)
            .is_some_and(|known| known.incarnation != 0);
        let (voters, mut learners) = server.members();
        if voters.contains(&node) && !is_known {
            // This initial member has never announced its data directory, so it is unknown whether
            // the member has lost its data.
            decline(server, client, MembershipError::OtherData(node));
            return Ok(());
        }

        if !voters.contains(&node) && learners.insert(node) {
            let change = Input::Change { voters, learners };
            if let Err(why) = server.propose(change)? {
                server.refuse(client, why);
                return Ok(());
            }
        }

        match server.propose_records(vec![Body::Announce(node, member.clone())])? {
            Ok(id) => self.wait_for(
                server,
                client,
                Goal::Added(id, node, member),
                server.settings.request_timeout,
            ),
            Err(why) => server.refuse(client, why),
        }
        Ok(())
    }

    /// Proposes or refuses `change`. Keeps it waiting while too few voters have answered a
    /// heartbeat that is newer than `round`, or while the signing committee may still hand
    /// over.
    fn continue_change(
        &mut self,
        server: &mut Server,
        admin_command: PendingCommand,
        change: Change,
        round: u64,
    ) -> Result<(), StateMachineError> {
        let client = admin_command.client;
        if !server.is_leader() {
            server.refuse(client, Refused::NotLeader(server.core.leader()));
            return Ok(());
        }

        let input = match change {
            Change::Promote(node) => promotion(server, node, round),
            Change::Remove(node) => removal(server, node, round),
        };
        match input {
            Ok(input) => match change {
                Change::Promote(_) => self.propose_command(server, client, input)?,
                Change::Remove(node) => self.remove(server, client, node, input)?,
            },
            Err(
                MembershipError::NoMajority { .. }
                | MembershipError::NeededToSign(_)
                | MembershipError::CannotSign(_),
            ) if server.now.time < admin_command.deadline => self.pending.push(admin_command),
            Err(why) => decline(server, client, why),
        }
        Ok(())
    }

    fn remove(
        &mut self,
        server: &mut Server,
        client: Client,
        node: NodeId,
        change: Input,
    ) -> Result<(), StateMachineError> {
        // The registry remembers a removed number only if it had an entry for it. So add an empty
        // entry for a server that has not announced itself.
        let uses_registry = server.settings.member.is_some();
        if uses_registry
            && server.machine.registry().get(node).is_none()
            && let Err(why) =
                server.propose_records(vec![Body::Announce(node, Member::default())])?
        {
            server.refuse(client, why);
            return Ok(());
        }

        self.propose_command(server, client, change)
    }

    fn transfer_leadership(
        &mut self,
        server: &mut Server,
        client: Client,
        to: Option<NodeId>,
    ) -> Result<(), StateMachineError> {
        if to == Some(server.core.id()) {
            let goal = Goal::Leads(server.core.id());
            self.wait_for(server, client, goal, Duration::ZERO);
            return Ok(());
        }

        let Some(to) = to.or_else(|| server.successor()) else {
            decline(server, client, MembershipError::NoSuccessor);
            return Ok(());
        };
        match server.propose(Input::Transfer(to))? {
            // Wait for four election timeouts: the core cancels the transfer after one of them, and
            // the others leave time for the election of the new leader.
            Ok(_) => self.wait_for(
                server,
                client,
                Goal::Leads(to),
                4 * server.settings.raft.election_timeout,
            ),
            Err(why) => server.refuse(client, why),
        }
        Ok(())
    }

    pub(crate) fn finish_admin_commands(
        &mut self,
        server: &mut Server,
    ) -> Result<(), StateMachineError> {
        for admin_command in std::mem::take(&mut self.pending) {
            match (outcome(server, &admin_command), &admin_command.goal) {
                (Some(answer), _) => server.actions.answers.push((admin_command.client, answer)),
                (None, &Goal::Answered(change, round)) => {
                    self.continue_change(server, admin_command, change, round)?;
                }
                (None, _) => self.pending.push(admin_command),
            }
        }
        Ok(())
    }
}

fn decline(server: &mut Server, client: Client, why: MembershipError) {
    server
        .actions
        .answers
        .push((client, Answer::MembershipError(why)));
}

/// Returns the membership change that makes the learner `node` a voter, if that is safe.
fn promotion(server: &Server, node: NodeId, round: u64) -> Result<Input, MembershipError> {
    let (mut voters, mut learners) = server.members();
    if voters.contains(&node) {
        return Err(MembershipError::AlreadyVoter(node));
    }
    if !learners.remove(&node) {
        return Err(MembershipError::NotAMember(node));
    }

    let matched = server.core.matched().find(|(peer, _)| *peer == node);
    let matched = matched.map_or(0, |(_, matched)| matched);
    let behind = lag(server, matched);
    if matched == 0 || behind > MAX_PROMOTION_LAG || matched < server.core.compacted().index {
        return Err(MembershipError::Behind { node, behind });
    }

    voters.insert(node);
    let responding = check_majority(server, &voters, round)?;

    let attestation = server.machine.attestation();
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
    server: &Server,
    voters: &BTreeSet<NodeId>,
    round: u64,
) -> Result<BTreeSet<NodeId>, MembershipError> {
    let peers = server.core.progress();
    let responding: BTreeSet<_> = peers
        .filter(|peer| {
            peer.round > round && server.responds(peer) && has_nearly_all_entries(server, peer)
        })
        .map(|peer| peer.node)
        .chain([server.core.id()])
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
fn has_nearly_all_entries(server: &Server, peer: &PeerProgress) -> bool {
    lag(server, peer.matched) <= MAX_PROMOTION_LAG && peer.matched >= server.core.compacted().index
}

/// Returns the number of entries that a server lacks if its log equals the leader's up to
/// `matched`.
fn lag(server: &Server, matched: Index) -> Index {
    server.core.committed().saturating_sub(matched)
}

/// Returns the membership change that removes `node`, if that is safe.
fn removal(server: &Server, node: NodeId, round: u64) -> Result<Input, MembershipError> {
    let (mut voters, mut learners) = server.members();
    if voters.remove(&node) {
        if voters.is_empty() {
            return Err(MembershipError::OnlyVoter(node));
        }

        let responding = check_majority(server, &voters, round)?;
        if !server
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

/// Returns the answer to an operator's command, or `None` if the command is still in progress.
/// After its deadline, the answer may be that the outcome is unknown.
fn outcome(server: &Server, admin_command: &PendingCommand) -> Option<Answer> {
    let is_late = admin_command.deadline <= server.now.time;
    match admin_command.goal {
        Goal::Answered(..) => None,
        Goal::Applied(id) => applied_outcome(server, id).or(is_late.then_some(Answer::Unknown)),
        Goal::Added(id, node, ref member) => match server.machine.registry().admits(node, member) {
            Ok(()) => applied_outcome(server, id).or(is_late.then_some(Answer::Unknown)),
            Err(why) => Some(Answer::MembershipError(why)),
        },
        Goal::Leads(node) => match server.core.leader() {
            Some(leader) if leader == node => Some(Answer::Done(server.machine.applied())),
            Some(_) if is_late => Some(Answer::MembershipError(MembershipError::TransferTimedOut(
                node,
            ))),
            None if is_late => Some(Answer::Unknown),
            _ => None,
        },
    }
}

fn applied_outcome(server: &Server, id: LogId) -> Option<Answer> {
    if server.machine.applied().index < id.index {
        return None;
    }

    match server.core.term_at(id.index) {
        Some(term) if term == id.term => {
            (!server.machine.configuration().is_joint()).then_some(Answer::Done(id))
        }
        // The entry at this index belongs to another leader, so the entry of this command was
        // lost.
        Some(_) => Some(Answer::Refused(Refused::NotLeader(server.core.leader()))),
        None => Some(Answer::Unknown),
    }
}
