//! Elections: pre-vote, votes, terms (sections 5.1, 5.2, 5.4.1; thesis, 4.2.3 and 9.6).

use std::collections::BTreeMap;

use crate::configuration::VoteResult;
use crate::core::{Core, RoleState};
use crate::leader::Leader;
use crate::progress::Progress;
use crate::reads::{ReadRequest, Reads};
use crate::{HardState, LogId, Message, NodeId, Payload, ReadState, Term, Time};

/// The reason why a server starts an election.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionCause {
    /// A majority would vote for this server.
    PreVoteWon,
    /// The leader has given up its term, and has chosen this server.
    Transfer,
}

impl Core {
    /// Returns whether this server may start an election. It must be a voter in the committed
    /// configuration or a later one, and its term must be below the maximum. A server whose
    /// removal is not committed yet may campaign, because it may be the only one that can win
    /// (thesis, 4.2.2).
    pub(crate) fn may_campaign(&self) -> bool {
        let mut since_commit = self.log.configurations_since(self.committed);
        self.hard_state.term < Term::MAX
            && since_commit.any(|configuration| configuration.is_voter(self.config.id))
    }

    pub(crate) fn postpone_election(&mut self) {
        self.postpone_election_from(self.now);
    }

    /// Starts a random election timeout at `start`, or after the delay that the leader announced.
    pub(crate) fn postpone_election_from(&mut self, start: Time) {
        let start = match self.leader {
            Some(_) => self.silent_since(start),
            None => start,
        };

        let spread = self.random.below(self.config.election_spread);
        self.election_deadline = start + self.config.election_timeout + spread;
    }

    /// Starts a pre-vote: asks the other voters whether they would vote for this server.
    pub(crate) fn campaign(&mut self) {
        if matches!(self.role, RoleState::Leader(_)) || !self.may_campaign() {
            return;
        }

        self.leader = None;
        self.fail_forwarded_reads();
        self.postpone_election();
        self.role = RoleState::PreCandidate(BTreeMap::from([(self.config.id, true)]));

        let last = self.log.last();
        // Ask about the next term without entering it (thesis, 9.6). Otherwise a partitioned server
        // would raise its term at every timeout, and depose a healthy leader on rejoining.
        self.ask_electorate(self.hard_state.term + 1, &Message::PreVote { last });
        self.count_votes();
    }

    /// Starts an election in a new term (section 5.2). This server's vote for itself counts once
    /// the vote is durable.
    pub(crate) fn start_election(&mut self, cause: ElectionCause) {
        self.set_hard_state(HardState {
            term: self.hard_state.term + 1,
            voted_for: Some(self.config.id),
        });

        self.leader = None;
        self.fail_forwarded_reads();
        self.postpone_election();
        self.role = RoleState::Candidate(BTreeMap::new());

        let request = Message::Vote {
            last: self.log.last(),
            forced: cause == ElectionCause::Transfer,
        };
        self.ask_electorate(self.hard_state.term, &request);
    }

    /// Sends `request` to all other voters.
    fn ask_electorate(&mut self, term: Term, request: &Message) {
        let configuration = self.log.configuration().membership;
        let others: Vec<_> = configuration
            .electorate()
            .filter(|&node| node != self.config.id)
            .collect();

        for node in others {
            self.send_in_term(node, term, request.clone());
        }
    }

    /// Counts a candidate's vote for itself, if the vote is durable.
    pub(crate) fn count_own_vote(&mut self) {
        if let RoleState::Candidate(votes) = &mut self.role
            && self.writes.is_durable(self.writes.hard_state())
        {
            votes.insert(self.config.id, true);
            self.count_votes();
        }
    }

    /// Counts the answers to a pre-vote or an election. Starts the election after a won pre-vote,
    /// and becomes the leader after a won election.
    fn count_votes(&mut self) {
        let (RoleState::PreCandidate(votes) | RoleState::Candidate(votes)) = &self.role else {
            return;
        };

        let configuration = self.log.configuration().membership;
        match configuration.tally(votes) {
            VoteResult::Won if matches!(self.role, RoleState::PreCandidate(_)) => {
                self.start_election(ElectionCause::PreVoteWon);
            }
            VoteResult::Won => self.become_leader(),
            VoteResult::Lost => self.role = RoleState::Follower,
            VoteResult::Pending => {}
        }
    }

    /// Answers a candidate's request for this server's vote. `last` is the last entry of the
    /// candidate's log.
    pub(crate) fn handle_vote(&mut self, from: NodeId, term: Term, last: LogId) {
        // One vote per term (section 5.2): any two majorities overlap, so at most one candidate
        // wins (Election Safety). The same candidate may ask again, as messages can be duplicated.
        let may_vote = self.hard_state.voted_for.is_none_or(|voted| voted == from);

        // The election restriction (section 5.4.1): every majority includes a server that holds a
        // given committed entry. Without the log comparison, a candidate that lacks the entry could
        // win and overwrite it, which violates Leader Completeness.
        let granted = term == self.hard_state.term && may_vote && self.is_up_to_date(last);
        if granted {
            self.set_hard_state(HardState {
                voted_for: Some(from),
                ..self.hard_state
            });
            self.postpone_election();
        }

        // The reply waits until the vote is durable (`write_before`). Otherwise this server could
        // crash, forget its vote, and vote for a second candidate in the same term.
        self.send(from, Message::VoteReply { granted });
    }

    /// Tells a server whether it would get this server's vote in `term`. Changes no state.
    pub(crate) fn handle_pre_vote(&mut self, from: NodeId, term: Term, last: LogId) {
        let granted = term > self.hard_state.term && self.is_up_to_date(last);

        // A refusal contains this server's own term, so that a candidate with an older term learns
        // the current one. Otherwise its requests would fail forever.
        let term = if granted { term } else { self.hard_state.term };
        self.send_in_term(from, term, Message::PreVoteReply { granted });
    }

    /// Returns whether a log that ends with entry `last` is at least as up-to-date as this server's
    /// log (section 5.4.1).
    fn is_up_to_date(&self, last: LogId) -> bool {
        last >= self.log.last()
    }

    /// Returns whether this server heard from a leader recently. In this case it ignores requests
    /// for its vote, because a removed server may have sent them (section 6).
    pub(crate) fn hears_leader(&self) -> bool {
        if matches!(self.role, RoleState::Leader(_)) {
            return true;
        }
        self.leader.is_some() && self.now < self.heard_from_leader + self.config.leader_stickiness
    }

    pub(crate) fn handle_pre_vote_reply(&mut self, from: NodeId, term: Term, granted: bool) {
        if let RoleState::PreCandidate(votes) = &mut self.role
            && (!granted || term == self.hard_state.term + 1)
        {
            votes.insert(from, granted);
            self.count_votes();
        }
    }

    pub(crate) fn handle_vote_reply(&mut self, from: NodeId, granted: bool) {
        if let RoleState::Candidate(votes) = &mut self.role {
            votes.insert(from, granted);
            self.count_votes();
        }
    }

    /// Becomes a follower in `term`, which must not be lower than the current term. `leader` is the
    /// leader of `term`, or `None` if it is unknown.
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        if term > self.hard_state.term {
            self.set_hard_state(HardState {
                term,
                voted_for: None,
            });
        }

        let old_role = std::mem::replace(&mut self.role, RoleState::Follower);
        if let RoleState::Leader(old_state) = old_role {
            self.fail_reads(old_state.reads);
            self.postpone_election();
        }

        if self.leader != leader {
            self.fail_forwarded_reads();
        }
        self.leader = leader;
    }

    /// Steps down, and forgets the uncommitted entries of this term.
    ///
    /// This is as safe as a crash before these entries were durable. This server has not
    /// acknowledged them to another leader, and it never leads in this term again, so no commit
    /// will count its copies. It keeps entries of earlier terms, because they may be committed. The
    /// forgotten entries stay on the disk until others replace them; after a restart they are
    /// ordinary uncommitted entries again.
    pub(crate) fn resign(&mut self) {
        let RoleState::Leader(leader) = &self.role else {
            return;
        };

        let first = leader.first_of_term.max(self.committed + 1);
        self.become_follower(self.hard_state.term, None);
        self.truncate(first);

        // Let the other servers campaign first: a leader without the entries of earlier terms
        // replaces them.
        self.election_deadline += self.config.election_timeout + self.config.election_spread;
    }

    fn fail_reads(&mut self, reads: Reads) {
        for ReadRequest { from, id } in reads.into_requests() {
            // Only reads of this server's own clients fail here. The other servers fail their reads
            // when they learn of the new term.
            if from == self.config.id {
                self.out.reads.push(ReadState { id, index: None });
            }
        }
    }

    /// Becomes the leader after a won election (section 5.2). The new leader's first entry is a
    /// no-op: once it is committed, the leader knows which earlier entries are committed
    /// (section 8).
    fn become_leader(&mut self) {
        let last = self.log.last().index;
        let uncommitted = self.log.range(self.committed + 1, last);
        let mut leader = Box::new(Leader {
            progress: BTreeMap::new(),
            first_of_term: last + 1,
            heartbeat_deadline: self.now + self.config.heartbeat_interval,
            timed_round: 0,
            uncommitted_bytes: uncommitted.map(crate::Entry::size).sum(),
            reads: Reads::default(),
            transfer: None,
        });

        let current = self.log.configuration();
        leader.update_members(
            current.membership,
            current.index,
            self.config.id,
            last + 1,
            self.now,
        );
        let mut own = Progress::new(0, last + 1, self.now);
        // The leader counts towards a quorum only with its durable entries (thesis, 10.2.1),
        // because a crash would lose the others.
        own.record_match(self.writes.stable(), &self.log);
        leader.progress.insert(self.config.id, own);

        self.role = RoleState::Leader(leader);
        self.leader = Some(self.config.id);

        // Entries of earlier terms commit only together with one of this term (section 5.4.2), so
        // without the no-op they, and all reads, would wait for the next proposal. It also
        // announces the new leader to the other servers.
        self.append(Payload::Noop);
        self.replicate();
    }
}
