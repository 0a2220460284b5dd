//! The model: for each state, the possible actions and the next states.

use std::sync::Arc;

use bytes::Bytes;
use raft::{Envelope, Input, Message, NodeId, Outgoing, Outputs, Payload, Role, Term};
use stateright::{Model, Property};

use crate::model::disk::Server;
use crate::model::rules::{
    Event, EventCounts, Rule, elected, holds, logs_match, majority, only_appended, truncated,
};
use crate::model::state::{Committed, Sent, State};

/// The id of a read is its server's id, followed by a number with this many bits.
const READ_NUMBER_BITS: u32 = 8;

/// An action that leads from one state to the next.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// This server starts an election, as after its election timeout.
    Campaign(NodeId),
    /// This message arrives.
    Deliver(Sent),
    /// This message arrives, and will arrive a second time.
    Duplicate(Sent),
    /// This message is lost.
    Lose(Sent),
    /// The disk of this server carries out the given number of writes, oldest first.
    Sync(NodeId, usize),
    /// This server learns which of its writes are durable.
    Tell(NodeId),
    /// This server crashes and restarts. Of its writes that are not durable yet, the given number
    /// survive, oldest first.
    Crash(NodeId, usize),
    /// A client's command arrives at this server, which is the leader.
    Propose(NodeId),
    /// This server, which is a leader, sends heartbeats.
    Heartbeat(NodeId),
    /// This server, which is a leader, steps down and forgets the uncommitted entries of its term.
    Resign(NodeId),
    /// A client's read arrives at this server.
    Read(NodeId),
    /// This server takes a snapshot of its state machine, and compacts its log.
    Snapshot(NodeId),
}

/// A model that the checker explores: the initial state and the limits.
#[derive(Debug)]
pub struct RaftModel {
    /// The state in which each path begins.
    pub(super) start: State,
    /// The highest term in which a server can start an election.
    pub(super) max_term: Term,
    /// Maximum number of messages on the network. If there are more, one of them is lost.
    pub(super) max_in_flight: usize,
    /// Maximum number of bytes of entries in a message, as in `raft::FlowControl`. With 0, each
    /// message contains a single entry.
    pub(super) max_message_bytes: usize,
    /// True if pre-votes are sent as messages that can be delayed or lost. Otherwise, a pre-vote
    /// is a single step in which all voters answer at once, which gives fewer states.
    pub(super) pre_vote_messages: bool,
    /// True if a server learns that a write is durable only some time later. Messages that wait
    /// for the write are still sent at once.
    pub(super) late_completions: bool,
    /// Number of times that each event has happened.
    pub(super) seen: EventCounts,
}

impl RaftModel {
    /// Carries out the outputs of server `id` after a step, and checks the rules. `before` is the
    /// server's state before the step.
    fn handle_outputs(&self, state: &mut State, before: &Server, mut server: Server, out: Outputs) {
        let id = server.core.id();
        if out.rollback.is_some() {
            state.record_violation(Rule::NoFalseRollback);
        }
        server.unsynced.extend(out.write);
        if let Some(snapshot) = out.install {
            self.seen.note(Event::Installed);
            server.applied = snapshot.last.index;
            server.snapshot = Some(snapshot);
        }
        for outgoing in out.messages {
            match outgoing.after {
                None => state.send(outgoing.envelope),
                Some(_) => server.held.push(outgoing),
            }
        }

        if !only_appended(before, &server) {
            state.record_violation(Rule::LeaderAppendOnly);
        }
        if truncated(before, &server) {
            self.seen.note(Event::Truncated);
        }
        self.note_commit(state, before, &server);

        let mut applied = server.applied;
        for entry in out.apply {
            let known = usize::try_from(applied).ok();
            let known = known.and_then(|index| state.committed.get(index));
            if entry.id.index != applied + 1 || known.is_none_or(|known| known.entry != entry) {
                state.record_violation(Rule::StateMachineSafety);
            }
            applied += 1;
        }
        server.applied = applied;

        for read in out.reads {
            let Some(at) = state.reads.iter().position(|&(id, _)| id == read.id) else {
                state.record_violation(Rule::ReadSafety);
                continue;
            };
            let (_, min_index) = state.reads.remove(at);
            match read.index {
                Some(index) if index < min_index => state.record_violation(Rule::ReadSafety),
                Some(_) => self.seen.note(Event::ReadAnswered),
                None => self.seen.note(Event::ReadFailed),
            }
        }

        state.put(server);
        self.check_leaders_and_logs(state, before, id);
    }

    /// Adds the entries that `server` now knows to be committed to the list of all committed
    /// entries. Checks that no committed entry has changed.
    fn note_commit(&self, state: &mut State, before: &Server, server: &Server) {
        let core = &server.core;
        let known = state.committed.len() as u64;
        for entry in core
            .entries()
            .filter(|entry| entry.id.index <= core.committed())
        {
            let position = usize::try_from(entry.id.index - 1).unwrap_or(usize::MAX);
            match state.committed.get(position) {
                Some(committed) if committed.entry != *entry => {
                    state.record_violation(Rule::CommittedNeverUndone);
                }
                Some(_) => {}
                None => {
                    state.committed.push(Committed {
                        entry: entry.clone(),
                        in_term: core.hard_state().term,
                    });
                    self.note_committed(entry, core.hard_state().term);
                }
            }
        }

        if core.committed() < before.core.committed()
            || core.committed() > state.committed.len() as u64
        {
            state.record_violation(Rule::CommittedNeverUndone);
        }

        if core.committed() > known
            && before.core.role() == Role::Leader
            && before.core.hard_state().term == core.hard_state().term
        {
            let Some(last) = state.committed.last().map(|committed| committed.entry.id) else {
                return;
            };
            // Use the configuration at the last committed entry. The leader may already have
            // appended the next configuration in the same step.
            let configuration = core.configuration_at(last.index);
            let holds_last = |node| {
                if node == core.id() {
                    holds(&server.disk, last)
                } else {
                    holds(&state.server(node).disk, last)
                }
            };
            if !majority(configuration, holds_last) {
                state.record_violation(Rule::CommittedIsDurable);
            }
        }
    }

    fn note_committed(&self, entry: &raft::Entry, in_term: Term) {
        if entry.id.term < in_term {
            self.seen.note(Event::OlderTermCommitted);
        }
        match &entry.payload {
            Payload::Noop => {}
            Payload::Command(_) => self.seen.note(Event::CommandCommitted),
            Payload::Configuration(new) if new.is_joint() => self.seen.note(Event::JointCommitted),
            Payload::Configuration(_) => self.seen.note(Event::ChangeCommitted),
        }
    }

    /// Checks the rules about leaders and logs after a step of server `id`.
    fn check_leaders_and_logs(&self, state: &mut State, before: &Server, id: NodeId) {
        let core = &state.server(id).core;
        let term = core.hard_state().term;
        let was_leader = before.core.role() == Role::Leader;
        let is_leader = core.role() == Role::Leader;
        if was_leader && !is_leader && before.core.hard_state().term == term {
            self.seen.note(Event::SteppedDown);
        }

        if is_leader && !was_leader {
            self.seen.note(elected(term));
            let configuration = core.configuration().membership;
            let votes = |node| {
                // A server in a later term can no longer vote in this one, so it counts too.
                let durable = state.server(node).disk.hard_state;
                durable.term > term || durable.term == term && durable.voted_for == Some(id)
            };
            // The configuration that elected the leader is still the current one, because a
            // leader's first entry contains no configuration.
            if !majority(configuration, votes) {
                state.record_violation(Rule::VotesAreDurable);
            }

            match state.leaders.iter().find(|&&(led, _)| led == term) {
                Some(&(_, leader)) if leader != id => state.record_violation(Rule::ElectionSafety),
                Some(_) => {}
                None => {
                    state.leaders.push((term, id));
                    state.leaders.sort_unstable();
                }
            }
        }

        if !leaders_are_complete(state) {
            state.record_violation(Rule::LeaderCompleteness);
        }
        let own = state.server(id);
        if state
            .ids()
            .any(|other| other != id && !logs_match(own, state.server(other)))
        {
            state.record_violation(Rule::LogMatching);
        }
    }

    pub(super) fn input(&self, state: &mut State, id: NodeId, input: Input) {
        let before = Arc::clone(&state.servers[usize::try_from(id - 1).expect("servers are few")]);
        let mut server = before.value.clone();
        let out = server.step(input);
        self.handle_outputs(state, &before.value, server, out);
    }

    /// Starts an election of server `id`. Returns false if the server has lost the pre-vote.
    fn campaign(&self, state: &mut State, id: NodeId) -> bool {
        if self.pre_vote_messages {
            self.input(state, id, Input::Campaign);
            return true;
        }

        // The whole pre-vote is one step: a copy of each peer answers at once.
        let before = state.server(id).clone();
        let mut server = before.clone();
        let mut out = server.step(Input::Campaign);
        if server.core.role() == Role::PreCandidate {
            let mut reads = std::mem::take(&mut out.reads);
            for Outgoing { envelope, .. } in std::mem::take(&mut out.messages) {
                let mut peer = state.server(envelope.to).clone();
                let reply = peer.step(Input::Message(envelope)).messages.pop();
                if server.core.role() == Role::PreCandidate
                    && let Some(Outgoing { envelope, .. }) = reply
                    && let Message::PreVoteReply { granted: true } = envelope.message
                {
                    out = server.step(Input::Message(envelope));
                }
            }
            reads.append(&mut out.reads);
            out.reads = reads;
        }

        if server.core.role() != Role::Candidate {
            return false;
        }
        self.handle_outputs(state, &before, server, out);
        true
    }

    /// Tells the sender of a snapshot whether the snapshot was delivered.
    fn snapshot_sent(&self, state: &mut State, envelope: &Envelope, delivered: bool) {
        if let Message::InstallSnapshot { .. } = envelope.message {
            let to = envelope.to;
            self.input(state, envelope.from, Input::SnapshotSent { to, delivered });
        }
    }

    fn sync(&self, state: &mut State, id: NodeId, count: usize) {
        let mut server = state.server(id).clone();
        let (sendable, has_no_gap) = server.sync(count);
        state.put(server);

        for outgoing in sendable {
            state.send(outgoing.envelope);
        }
        if !has_no_gap {
            state.record_violation(Rule::NoGap);
        }
        if !self.late_completions {
            self.report_persisted(state, id);
        }
    }

    fn report_persisted(&self, state: &mut State, id: NodeId) {
        let mut server = state.server(id).clone();
        if let Some(number) = server.unreported.take() {
            let before = server.clone();
            let out = server.step(Input::Persisted(number));
            self.handle_outputs(state, &before, server, out);
        }
    }

    fn crash(&self, state: &mut State, id: NodeId, survive: usize) {
        let mut server = state.server(id).clone();
        let lost = server.unsynced.len() > survive;
        self.seen.note(if lost {
            Event::WriteLost
        } else {
            Event::CleanCrash
        });

        if !server.crash(survive, self.max_message_bytes) {
            state.record_violation(Rule::NoGap);
        }
        if server.core.last() > state.server(id).core.last() {
            self.seen.note(Event::Restored);
        }

        let snapshot = server.snapshot.clone();
        state.put(server);
        // Forget the reads of this server's clients. The clients repeat their reads with new ids.
        state
            .reads
            .retain(|&(read, _)| read >> READ_NUMBER_BITS != id);
        if let Some(snapshot) = snapshot {
            self.input(state, id, Input::SnapshotTaken(snapshot));
        }
    }

    fn snapshot(&self, state: &mut State, id: NodeId) {
        let mut server = state.server(id).clone();
        if let Some(meta) = server.take_snapshot() {
            let index = meta.last.index;
            state.put(server);
            self.input(state, id, Input::SnapshotTaken(meta));
            self.input(state, id, Input::Compact(index));
        }
    }

    fn actions_of(&self, state: &State, id: NodeId, actions: &mut Vec<Action>) {
        let server = state.server(id);
        let left = &state.left;
        let writes = server.unsynced.len();
        if left.crashes > 0 {
            actions.extend((0..=writes).map(|survive| Action::Crash(id, survive)));
        }

        let term = server.core.hard_state().term;
        if server.core.role() == Role::Leader {
            if left.commands > 0 {
                actions.push(Action::Propose(id));
            }
            if left.heartbeats > 0 {
                actions.push(Action::Heartbeat(id));
            }
            if left.resignations > 0 {
                actions.push(Action::Resign(id));
            }
        } else if term < self.max_term && (id == 1 || !is_before_first_election(state)) {
            actions.push(Action::Campaign(id));
        }

        if left.reads > 0 {
            actions.push(Action::Read(id));
        }
        if left.snapshots > 0 && server.applied > server.disk.compacted.index {
            actions.push(Action::Snapshot(id));
        }

        actions.extend((1..=writes).map(|count| Action::Sync(id, count)));
        if server.unreported.is_some() {
            actions.push(Action::Tell(id));
        }
    }
}

/// Returns true if no server has started an election yet. All servers are then equal, so it is
/// enough if server 1 starts the first election.
fn is_before_first_election(state: &State) -> bool {
    state.servers.iter().all(|server| {
        server.value.core.hard_state().term == 0 && server.value.core.role() == Role::Follower
    })
}

fn leaders_are_complete(state: &State) -> bool {
    let leaders = state.servers.iter().map(|server| &server.value.core);
    let mut leaders = leaders.filter(|core| core.role() == Role::Leader);
    leaders.all(|core| {
        state.committed.iter().all(|committed| {
            let id = committed.entry.id;
            committed.in_term > core.hard_state().term
                || id.index < core.compacted().index
                || core.term_at(id.index) == Some(id.term)
        })
    })
}

impl Model for RaftModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.start.clone()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.broken.is_some() {
            return;
        }

        // A message that never arrives has the same effect as a lost one. So messages are lost only
        // if there are too many on the network.
        if state.wire.len() > self.max_in_flight {
            actions.extend(state.wire.iter().cloned().map(Action::Lose));
            return;
        }

        // The depth-first search tries the last action in the list first. So rare actions are at
        // the beginning: they are then tried in more states.
        for id in state.ids() {
            self.actions_of(state, id, actions);
        }
        if state.left.duplicates > 0 {
            actions.extend(state.wire.iter().cloned().map(Action::Duplicate));
        }
        actions.extend(state.wire.iter().cloned().map(Action::Deliver));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Campaign(id) => {
                if !self.campaign(&mut state, id) {
                    return None;
                }
            }
            Action::Deliver(sent) => {
                state.remove(&sent);
                self.snapshot_sent(&mut state, &sent.value, true);
                let message = Input::Message(sent.value.clone());
                self.input(&mut state, sent.value.to, message);
            }
            Action::Duplicate(sent) => {
                state.left.duplicates -= 1;
                self.seen.note(Event::Duplicated);
                let message = Input::Message(sent.value.clone());
                self.input(&mut state, sent.value.to, message);
            }
            Action::Lose(sent) => {
                state.remove(&sent);
                self.seen.note(Event::Lost);
                self.snapshot_sent(&mut state, &sent.value, false);
            }
            Action::Sync(id, count) => self.sync(&mut state, id, count),
            Action::Tell(id) => self.report_persisted(&mut state, id),
            Action::Crash(id, survive) => {
                state.left.crashes -= 1;
                self.crash(&mut state, id, survive);
            }
            Action::Propose(id) => {
                let command = Bytes::copy_from_slice(&[state.left.commands]);
                state.left.commands -= 1;
                self.input(&mut state, id, Input::Propose(vec![command]));
            }
            Action::Heartbeat(id) => {
                state.left.heartbeats -= 1;
                self.input(&mut state, id, Input::Heartbeat);
            }
            Action::Resign(id) => {
                state.left.resignations -= 1;
                self.input(&mut state, id, Input::Resign);
                if state.server(id).core.last() != last.server(id).core.last() {
                    self.seen.note(Event::Forgotten);
                }
            }
            Action::Read(id) => {
                let read = id << READ_NUMBER_BITS | u64::from(state.left.reads);
                state.left.reads -= 1;
                state.reads.push((read, state.committed.len() as u64));
                self.input(&mut state, id, Input::Read { id: read });
            }
            Action::Snapshot(id) => {
                state.left.snapshots -= 1;
                self.snapshot(&mut state, id);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        /// Returns whether the rule number `RULE` holds in this state. A property is a function
        /// pointer, so it cannot capture its rule.
        fn holds<const RULE: usize>(_: &RaftModel, state: &State) -> bool {
            state.broken.is_none_or(|rule| rule as usize != RULE)
        }

        vec![
            Property::always(
                "Election Safety",
                holds::<{ Rule::ElectionSafety as usize }>,
            ),
            Property::always(
                "Leader Append-Only",
                holds::<{ Rule::LeaderAppendOnly as usize }>,
            ),
            Property::always("Log Matching", holds::<{ Rule::LogMatching as usize }>),
            Property::always(
                "Leader Completeness",
                holds::<{ Rule::LeaderCompleteness as usize }>,
            ),
            Property::always(
                "State Machine Safety",
                holds::<{ Rule::StateMachineSafety as usize }>,
            ),
            Property::always(
                "committed entries never change",
                holds::<{ Rule::CommittedNeverUndone as usize }>,
            ),
            Property::always(
                "committed entries are durable",
                holds::<{ Rule::CommittedIsDurable as usize }>,
            ),
            Property::always(
                "votes are durable",
                holds::<{ Rule::VotesAreDurable as usize }>,
            ),
            Property::always(
                "reads see all entries committed before",
                holds::<{ Rule::ReadSafety as usize }>,
            ),
            Property::always("logs have no gaps", holds::<{ Rule::NoGap as usize }>),
            Property::always(
                "no server stops by mistake",
                holds::<{ Rule::NoFalseRollback as usize }>,
            ),
        ]
    }
}
