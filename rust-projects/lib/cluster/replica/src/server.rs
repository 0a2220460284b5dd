//! The consensus core together with the state machine: what all tasks of a replica work on.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raft::{
    Configuration, Core, Entry, Envelope, Index, Input, LogId, Message, NodeId, Outgoing, Outputs,
    PeerProgress, ReadState, Refused, SnapshotMeta, Term, Time,
};
use storage::clock::{SteadyClock, StoreTime};
use storage::{Error, Limits, WriteStall};

use crate::client::Client;
use crate::event::{Actions, Answer, Now, Space};
use crate::execution::alarm::DiskAlarm;
use crate::format::record::{Body, Record};
use crate::format::stream::StreamError;
use crate::message::PeerMessage;
use crate::settings::Settings;
use crate::state::error::{Evidence, StateMachineError};
use crate::state::machine::{Applied, StateMachine};
use crate::state::snapshot::Snapshot;
use crate::state::staging::ReceivedSnapshot;

/// Number of bytes that even a busy server can receive, store and apply in a second.
const BYTES_PER_SECOND: usize = 4 << 20;

/// Returns the time that the servers get for a request or for entries of this many bytes, in
/// addition to the usual timeouts.
pub(crate) fn extra_time(bytes: usize) -> Duration {
    Duration::from_secs((bytes / BYTES_PER_SECOND) as u64)
}

/// The state that the tasks of a replica share.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) settings: Settings,
    /// Number of times that this server has started, including the current start.
    pub(crate) boot: u64,
    /// A random number below 2^62, from which this start counts its requests and its reads. Unlike
    /// `boot`, it does not repeat if the server starts from an older copy of its data.
    pub(crate) nonce: u64,
    pub(crate) now: Now,
    pub(crate) core: Core,
    pub(crate) machine: StateMachine,
    pub(crate) actions: Actions,
    /// Messages that this server has sent to itself in this step.
    pub(crate) loopback: VecDeque<PeerMessage>,
    /// The core's answers to questions about the commit index.
    pub(crate) read_states: Vec<ReadState>,
    /// `None` for a short time after a start.
    pub(crate) steady: Option<SteadyClock>,
    /// The latest steady time that this leader has given to an entry or a job.
    pub(crate) stamp_ms: u64,
    /// True while a job runs. Entries that overtake it must not have a later time: readers would
    /// see keys expire that the job can still renew.
    pub(crate) is_executing: bool,
    /// The last measurement. Without one, no write is refused, and a full disk stops the server.
    pub(crate) space: Option<Space>,
    pub(crate) alarm: DiskAlarm,
    /// Committed entries that the state machine has not applied yet.
    pub(crate) to_apply: Vec<Entry>,
    /// Time of the next attempt to apply entries, if the engine had no space for them.
    pub(crate) apply_again: Option<Time>,
    /// The latest snapshot that can be sent to another server.
    pub(crate) snapshot: Option<Snapshot>,
    snapshots_taken: u64,
    /// The received snapshot that belongs to the message that is being processed.
    staged: Option<ReceivedSnapshot>,
    /// The evidence of this server's latest [`Input::Dispute`].
    conflict: Option<Evidence>,
    /// Messages that are sent only when a write to the log on disk is durable.
    held: Vec<Outgoing>,
}

impl Server {
    pub(crate) fn new(
        settings: Settings,
        boot: u64,
        nonce: u64,
        now: Now,
        core: Core,
        machine: StateMachine,
    ) -> Self {
        Self {
            settings,
            boot,
            nonce,
            now,
            core,
            machine,
            actions: Actions::default(),
            loopback: VecDeque::new(),
            read_states: Vec::new(),
            steady: None,
            stamp_ms: 0,
            is_executing: false,
            space: None,
            alarm: DiskAlarm::OFF,
            to_apply: Vec::new(),
            apply_again: None,
            snapshot: None,
            snapshots_taken: 0,
            staged: None,
            conflict: None,
            held: Vec::new(),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.core.role() == raft::Role::Leader
    }

    /// Returns whether the cluster has other members.
    pub(crate) fn has_peers(&self) -> bool {
        let mut members = self.core.configuration().membership.members();
        members.any(|node| node != self.core.id())
    }

    /// Sends a message to a server, which may be this one.
    pub(crate) fn send_to(&mut self, to: NodeId, message: PeerMessage) {
        if to == self.core.id() {
            self.loopback.push_back(message);
        } else {
            self.actions.messages.push((to, message));
        }
    }

    /// Tells all members that this leader is working, and will be for `delay`.
    pub(crate) fn announce_delay(&mut self, delay: Duration) {
        self.core.expect_delay(self.now.time + delay);

        let own_id = self.core.id();
        let peers = self.core.progress().filter(|peer| peer.node != own_id);
        let messages = peers.map(|peer| (peer.node, PeerMessage::Delay(delay)));
        self.actions.messages.extend(messages);
    }

    /// Returns the time before which no request fails, because the leader has announced a delay.
    pub(crate) fn earliest_timeout(&self) -> Time {
        self.core.delayed_until() + self.settings.request_timeout
    }

    /// Returns whether this server is the leader of `term`.
    pub(crate) fn leads_in(&self, term: Term) -> bool {
        self.is_leader() && self.core.hard_state().term == term
    }

    /// Returns the current time of the cluster. Returns `None` for a short time after a start;
    /// requests of clients then wait.
    pub(crate) fn time(&self) -> Option<StoreTime> {
        let applied = self.machine.time();
        let clock = self.steady?;
        let steady_ms = clock.read(self.now.time).max(applied.steady_ms);
        Some(StoreTime {
            steady_ms,
            ..applied
        })
    }

    pub(crate) fn refuse(&mut self, client: Client, why: Refused) {
        self.actions.answers.push((client, Answer::Refused(why)));
    }

    /// Returns the current voters and learners. While a membership change is in progress, returns
    /// the new ones.
    pub(crate) fn members(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let Configuration {
            voters, learners, ..
        } = self.core.configuration().membership.leave_joint();
        (voters, learners)
    }

    /// Returns whether this leader got an answer from `peer` within the last election timeout.
    pub(crate) fn responds(&self, peer: &PeerProgress) -> bool {
        // For a new leader, `heard` is the time of its election. Only `matched` shows that the peer
        // has answered.
        let silence = self.now.time.saturating_sub(peer.heard);
        peer.matched > 0 && silence < self.settings.raft.election_timeout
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

    /// Returns the total size of the applied log entries after `index`, in bytes.
    pub(crate) fn bytes_after(&self, index: Index) -> usize {
        let applied = self.core.applied();
        let entries = self.core.entries().rev();
        entries
            .skip_while(|entry| entry.id.index > applied)
            .take_while(|entry| entry.id.index > index)
            .map(Entry::size)
            .sum()
    }

    /// Returns whether too many committed entries wait to be applied on this server. It then
    /// refuses new requests. On a full disk, the disk alarm decides instead.
    pub(crate) fn is_behind(&self) -> bool {
        if self.apply_again.is_some() {
            return false;
        }

        let waiting = || self.core.unapplied().chain(&self.to_apply);
        let entries = waiting().count() as u64;
        let bytes = || waiting().map(Entry::size).sum::<usize>();
        entries > self.settings.max_unapplied_entries || bytes() > self.settings.max_unapplied_bytes
    }

    /// Returns the engine's request to hold back new writes. Committed entries are still applied.
    pub(crate) fn write_stall(&self) -> Option<WriteStall> {
        self.machine.engine().write_stall()
    }

    /// Passes an input to the consensus core, and carries out its outputs.
    pub(crate) fn drive(&mut self, input: Input) -> Result<(), StateMachineError> {
        let out = self.core.step(self.now.time, input);
        self.handle_outputs(out)
    }

    /// Passes a proposal to the consensus core, and carries out its outputs. Returns the id of the
    /// new entry, or the reason for a refusal.
    pub(crate) fn propose(
        &mut self,
        input: Input,
    ) -> Result<Result<LogId, Refused>, StateMachineError> {
        let mut out = self.core.step(self.now.time, input);
        let proposed = out.proposed.take();
        self.handle_outputs(out)?;
        Ok(proposed.expect("the core answers every proposal in the same step"))
    }

    /// Sends the messages that waited until write `number` was durable.
    pub(crate) fn release(&mut self, number: raft::WriteNumber) {
        let held = std::mem::take(&mut self.held);
        let (sendable, held): (Vec<_>, Vec<_>) = held
            .into_iter()
            .partition(|outgoing| outgoing.after.is_none_or(|after| after <= number));
        self.held = held;
        for outgoing in sendable {
            self.send(outgoing.envelope);
        }
    }

    /// Passes a received snapshot to the consensus core. The snapshot is deleted unless the core
    /// decides to install it.
    pub(crate) fn receive_snapshot(
        &mut self,
        envelope: Envelope,
        staged: ReceivedSnapshot,
    ) -> Result<(), StateMachineError> {
        let index = staged.last().index;
        if index > self.core.committed() && !self.machine.is_followed_by(&staged) {
            return self.dispute(
                envelope.from,
                envelope.term,
                Evidence::IncompleteSnapshot { index },
            );
        }

        self.staged = Some(staged);
        let driven = self.drive(Input::Message(envelope));
        self.staged = None;
        driven
    }

    /// Ends the transfer of a snapshot to the follower `to`.
    pub(crate) fn snapshot_sent(
        &mut self,
        to: NodeId,
        delivered: bool,
    ) -> Result<(), StateMachineError> {
        if !delivered {
            self.core.release_entries(to);
        }
        self.drive(Input::SnapshotSent { to, delivered })?;

        // The follower may fail before it has caught up.
        if delivered {
            self.drop_snapshot();
        }
        Ok(())
    }

    /// Closes the snapshot for followers, which keeps the engine from freeing deleted keys. Running
    /// transfers go on.
    pub(crate) fn drop_snapshot(&mut self) {
        self.snapshot = None;
        self.core.forget_snapshot();
    }

    /// Disputes the current leader if its state hash differs from this server's. After a mismatch
    /// with an earlier leader, the checks of the current one decide.
    pub(crate) fn dispute_hash(&mut self) -> Result<(), StateMachineError> {
        let term = self.core.hard_state().term;
        match (self.machine.mismatch, self.core.leader()) {
            (Some(mismatch), Some(leader)) if mismatch.term == term && !self.is_leader() => {
                self.dispute(leader, term, Evidence::Diverged { index: mismatch.at })
            }
            _ => Ok(()),
        }
    }

    /// Returns whether this server's state may be wrong, so that it must not be read. The only
    /// member of a recovered cluster may still have checks of the old one in its log.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.machine.mismatch.is_some() && self.has_peers()
    }

    fn dispute(
        &mut self,
        leader: NodeId,
        term: raft::Term,
        evidence: Evidence,
    ) -> Result<(), StateMachineError> {
        self.conflict = Some(evidence);
        self.drive(Input::Dispute { leader, term })
    }

    /// Proposes a log entry for each element of `bodies`. The entries contain the current time.
    /// While this server does not know the time, it refuses entries whose effect can depend on it.
    pub(crate) fn propose_records(
        &mut self,
        bodies: Vec<Body>,
    ) -> Result<Result<LogId, Refused>, StateMachineError> {
        let needs_time = |body: &Body| !matches!(body, Body::Announce(..));
        match self.time() {
            Some(time) if !self.is_executing => self.stamp_ms = self.stamp_ms.max(time.steady_ms),
            None if bodies.iter().any(needs_time) => return Ok(Err(Refused::NotLeader(None))),
            _ => {}
        }

        let stamp_ms = self.stamp_ms;
        let commands = bodies
            .into_iter()
            .map(|body| Record { stamp_ms, body }.encode());
        self.propose(Input::Propose(commands.collect()))
    }

    /// Applies the first entries of `to_apply`. Returns `None` if there are none, or if the engine
    /// has no space for them.
    pub(crate) fn apply(&mut self) -> Result<Option<Applied>, StateMachineError> {
        if self.to_apply.is_empty() || self.apply_again.is_some_and(|at| self.now.time < at) {
            return Ok(None);
        }

        let was_blocked = self.apply_again.take().is_some();
        // The second attempt includes more entries, because they may delete the values that do not
        // fit.
        for max_bytes in [self.settings.apply_bytes, Limits::default().batch_bytes] {
            match self
                .machine
                .apply(&self.to_apply, max_bytes, self.settings.read_value)
            {
                Err(StateMachineError::Engine(
                    Error::DiskFull { .. } | Error::BatchTooLarge { .. },
                )) if self.space.is_some() => self.machine.reload()?,
                applied => return applied.map(Some),
            }
        }

        self.apply_again = Some(self.now.time + 2 * self.settings.retry);
        if !was_blocked {
            // Deletions must not wait for these entries: they may make room for them.
            self.alarm.spent = 0;
        }
        Ok(None)
    }

    fn handle_outputs(&mut self, out: Outputs) -> Result<(), StateMachineError> {
        if let Some(rollback) = out.rollback {
            let own = self
                .conflict
                .filter(|_| rollback == raft::Rollback::StateConflict);
            return Err(own.unwrap_or(Evidence::Log(rollback)).into());
        }
        if let Some(meta) = out.install {
            self.install(&meta)?;
        }
        if let Some(write) = out.write {
            self.merge_write(write);
        }

        for outgoing in out.messages {
            match outgoing.after {
                Some(_) => self.held.push(outgoing),
                None => self.send(outgoing.envelope),
            }
        }

        self.to_apply.extend(out.apply);
        self.read_states.extend(out.reads);
        self.actions.load.extend(out.load);
        if out.snapshot_wanted {
            self.take_snapshot()?;
        }
        Ok(())
    }

    /// Merges a write into the earlier writes of this step. Its entries replace earlier ones with
    /// the same index.
    fn merge_write(&mut self, write: raft::Write) {
        let Some(before) = &mut self.actions.write else {
            self.actions.write = Some(write);
            return;
        };

        assert!(write.number > before.number, "writes are merged in order");
        before.number = write.number;
        before.hard_state = write.hard_state.or(before.hard_state);
        if write.snapshot.is_some() {
            before.snapshot = write.snapshot;
            before.entries.clear();
        }

        if let Some(first) = write.entries.first() {
            let first = first.id.index;
            before.entries.retain(|entry| entry.id.index < first);
        }
        before.entries.extend(write.entries);
    }

    fn send(&mut self, envelope: Envelope) {
        if let Message::InstallSnapshot { snapshot, .. } = &envelope.message {
            self.core.keep_entries(envelope.to, snapshot.last);
        }
        self.actions
            .messages
            .push((envelope.to, PeerMessage::Raft(envelope)));
    }

    /// Replaces the state machine's state by a received snapshot. The new state is durable before
    /// the log is changed.
    fn install(&mut self, meta: &SnapshotMeta) -> Result<(), StateMachineError> {
        let staged = self.staged.take();
        let staged = staged.filter(|staged| staged.last() == meta.last);
        let staged = staged.ok_or(StreamError::WrongState)?;

        assert!(
            meta.last.index > self.machine.applied().index,
            "a snapshot never replaces a newer state"
        );

        // The old snapshot is older than the new one, and would keep the replaced engine in memory.
        self.snapshot = None;
        self.machine.install(staged)?;
        self.to_apply.clear();
        self.apply_again = None;
        Ok(())
    }

    fn take_snapshot(&mut self) -> Result<(), StateMachineError> {
        self.snapshots_taken += 1;
        let snapshot = self.machine.snapshot(self.snapshots_taken)?;
        let meta = snapshot.meta.clone();
        self.snapshot = Some(snapshot);
        self.drive(Input::SnapshotTaken(meta))
    }
}
