//! The state of one replica, and the function that processes an event.

use std::sync::Arc;

use raft::{
    Configuration, Core, Entry, Envelope, HardState, Index, Input, LogId, Message, NodeId,
    Outgoing, Outputs, Refused, SnapshotMeta, Term, Time,
};

use crate::admin::Pending;
use crate::announce::Announcement;
use crate::changes::PendingChanges;
use crate::clock::Clocks;
use crate::event::{Actions, Answer, Event, Now, PeerMessage, Settings};
use crate::maintenance::Maintenance;
use crate::reads::Reads;
use crate::registry::Registry;
use crate::requests::Requests;
use crate::scripts::ScriptQueue;
use crate::snapshot::Snapshot;
use crate::space::Disks;
use crate::staging::ReceivedSnapshot;
use crate::state_machine::{StateEngine, StateMachine, StateMachineError};
use crate::stopping::Stopping;
use crate::stream::StreamError;
use crate::version::Version;

/// Upper limit (exclusive) for the number of times that a server can start.
pub const MAX_BOOT: u64 = 1 << 24;

/// The content of the log on disk when a server starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The server's current term, and its vote in this term.
    pub hard_state: HardState,
    /// The last entry that was deleted from the front of the log; 0 if there is none.
    pub compacted: LogId,
    /// The members at entry `compacted`. If nothing was deleted, these are the initial members of
    /// the cluster.
    pub configuration: Configuration,
    /// The entries after `compacted`.
    pub entries: Vec<Entry>,
}

/// The reason why a replica cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The state machine cannot be read.
    #[error(transparent)]
    StateMachine(#[from] StateMachineError),
    /// The log lacks entries that the state machine has not applied.
    #[error(
        "the log begins after entry {log}, but the state machine has applied only the entries up to {applied}: the data directory contains files of different servers, or files that were copied at different times"
    )]
    Gap {
        /// Index of the last entry that was deleted from the log.
        log: Index,
        /// Index of the last entry that the state machine has applied.
        applied: Index,
    },
}

/// One replica of the store, without network, disk and clock: it processes events, and returns the
/// work for the caller.
#[derive(Debug)]
pub struct Replica {
    pub(crate) settings: Settings,
    pub(crate) now: Now,
    pub(crate) clocks: Clocks,
    pub(crate) core: Core,
    pub(crate) machine: StateMachine,
    /// Number of times that this server has started, including the current start.
    pub(crate) boot: u64,
    /// The server's term when it started. After a restart, the server does not know which requests
    /// it proposed in this term or earlier ones.
    pub(crate) started_in: Term,
    /// Messages that are sent only when a write to the log on disk is durable.
    held: Vec<Outgoing>,
    /// Committed entries that the state machine has not applied yet.
    pub(crate) to_apply: Vec<Entry>,
    pub(crate) requests: Requests,
    pub(crate) reads: Reads,
    pub(crate) scripts: ScriptQueue,
    pub(crate) changes: PendingChanges,
    pub(crate) disks: Disks,
    pub(crate) maintenance: Maintenance,
    pub(crate) admin_commands: Vec<Pending>,
    pub(crate) announcement: Announcement,
    /// The term in which this server last proposed a cluster version, and that version.
    pub(crate) proposed_version: (Term, Version),
    /// Set when this server has begun to stop.
    pub(crate) stopping: Option<Stopping>,
    /// The list of members and their addresses that was last returned to the caller.
    told_registry: Arc<Registry>,
    /// The latest snapshot that can be sent to another server.
    pub(crate) snapshot: Option<Snapshot>,
    snapshots_taken: u64,
    /// The received snapshot that belongs to the message that is being processed.
    staged: Option<ReceivedSnapshot>,
    /// Term and leader after the last step, to notice a change.
    followed: Option<(Term, NodeId)>,
    pub(crate) actions: Actions,
}

impl Replica {
    /// Starts a replica. `boot` is the number of this start. It must be greater than at all earlier
    /// starts of this server, and less than 2^24. `seed` determines the random election
    /// timeouts.
    ///
    /// If the server crashed while it installed a snapshot, the log may not match the state
    /// machine. Then the snapshot's metadata is returned too. Before any other work, the caller
    /// must replace the log on disk by an empty log that begins after the snapshot.
    ///
    /// # Errors
    /// [`OpenError`]: the log and the state machine do not match, or the state machine cannot be read.
    pub fn open(
        settings: Settings,
        engine: Arc<dyn StateEngine>,
        log: Recovered,
        boot: u64,
        now: Now,
        seed: u64,
    ) -> Result<(Self, Option<SnapshotMeta>), OpenError> {
        let mut machine = StateMachine::open(engine, &log.configuration)?;
        machine.bounds.read_replies = settings.read_reply_bytes;
        if let Some(member) = &settings.member {
            machine.supported = Version::of_release(&member.version);
        }
        machine.check_version(machine.version())?;
        let applied = machine.applied();
        if applied.index < log.compacted.index {
            return Err(OpenError::Gap {
                log: log.compacted.index,
                applied: applied.index,
            });
        }
        let mut start = raft::Start {
            hard_state: log.hard_state,
            compacted: log.compacted,
            configuration: log.configuration,
            entries: log.entries,
            applied: applied.index,
        };
        let anew = start.reconcile(applied, machine.configuration());
        let anew = anew.then(|| SnapshotMeta {
            id: 0,
            last: applied,
            configuration: machine.configuration().clone(),
        });
        let told_registry = Arc::clone(machine.registry());
        let started_in = start.hard_state.term;
        let core = Core::new(settings.raft.clone(), start, now.time, seed);
        let replica = Self {
            started_in,
            requests: Requests::default(),
            reads: Reads::new(boot),
            scripts: ScriptQueue::default(),
            changes: PendingChanges::default(),
            disks: Disks::default(),
            maintenance: Maintenance::new(&core, now.time),
            core,
            settings,
            now,
            clocks: Clocks::default(),
            machine,
            boot,
            held: Vec::new(),
            to_apply: Vec::new(),
            admin_commands: Vec::new(),
            announcement: Announcement::new(now.time),
            proposed_version: (0, Version::default()),
            stopping: None,
            told_registry,
            snapshot: None,
            snapshots_taken: 0,
            staged: None,
            followed: None,
            actions: Actions::default(),
        };
        Ok((replica, anew))
    }

    /// Processes an event and returns the work for the caller.
    ///
    /// # Errors
    /// After a [`StateMachineError`], this server must stop. No action of this step was or will be
    /// carried out.
    pub fn step(&mut self, now: Now, event: Event) -> Result<Actions, StateMachineError> {
        self.now.time = self.now.time.max(now.time);
        self.now.wall_ms = now.wall_ms;
        if !self.to_apply.is_empty() {
            self.apply_committed()?;
        }
        match event {
            Event::Tick => self.drive(Input::Tick)?,
            Event::Peer(from, message) => self.peer(from, message)?,
            Event::Snapshot(envelope, staged) => self.receive_snapshot(envelope, staged)?,
            Event::Write(requests) | Event::Read(requests) if self.stopping.is_some() => {
                self.turn_away(requests.into_iter().map(|(client, _)| client));
            }
            Event::Write(requests) => self.propose_requests(requests)?,
            Event::Read(requests) => self.queue_reads(requests),
            Event::Changes(proposals) => self.take_changes(proposals)?,
            Event::Executed(result) => self.finish_scripts(result)?,
            Event::Lead(client) => self.confirm_leadership(client),
            Event::Persisted(number) => {
                self.drive(Input::Persisted(number))?;
                self.release(number);
            }
            Event::Space(space) => self.measured(space)?,
            Event::Flushed(index) => self.flushed(index)?,
            Event::SnapshotSent { to, delivered } => {
                if !delivered {
                    self.core.release_entries(to);
                }
                self.drive(Input::SnapshotSent { to, delivered })?;
            }
            Event::Loaded { to, entries } => self.drive(Input::Loaded { to, entries })?,
            Event::Change {
                client,
                voters,
                learners,
            } => self.admin_command(client, Input::Change { voters, learners })?,
            Event::Transfer { client, to } => self.admin_command(client, Input::Transfer(to))?,
            Event::AdminCommand(client, admin_command) => {
                self.handle_admin_command(client, admin_command)?;
            }
            Event::Stop => self.begin_stop()?,
            Event::Removed => self.was_removed(),
        }
        self.keep_deadlines()?;
        self.start_scripts()?;
        self.tell_registry();
        Ok(std::mem::take(&mut self.actions))
    }

    /// Passes a hint about `peer` to [`Core::observe`].
    pub fn observe(&mut self, peer: NodeId, at: Time, hint: raft::Liveness) {
        self.core.observe(peer, at, hint);
    }

    fn peer(&mut self, from: NodeId, message: PeerMessage) -> Result<(), StateMachineError> {
        match message {
            // Ignore this message, because the snapshot's data has not arrived. A complete snapshot
            // arrives as `Event::Snapshot`.
            PeerMessage::Raft(Envelope {
                message: Message::InstallSnapshot { .. },
                ..
            }) => {}
            PeerMessage::Raft(envelope) if !self.admit_message(&envelope.message) => {}
            PeerMessage::Raft(envelope) => self.drive(Input::Message(envelope))?,
            PeerMessage::Forward {
                term,
                origin,
                attempt,
                request,
            } => self.forwarded(from, term, origin, attempt, request)?,
            PeerMessage::NotProposed {
                boot,
                sequence,
                attempt,
                why,
            } => self.not_proposed(boot, sequence, attempt, why),
            PeerMessage::Headroom(headroom) => {
                self.disks.reports.insert(from, (headroom, self.now.time));
            }
            PeerMessage::Clock(message) => self.receive_clock_message(from, message),
            PeerMessage::Announce(member) => self.announced(from, member)?,
            PeerMessage::UsedKeys(keys) => self.keys_were_used(&keys)?,
            PeerMessage::Removed => self.was_removed(),
        }
        Ok(())
    }

    /// Returns the time at which the caller must pass [`Event::Tick`] if no other event happens
    /// before.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let applied = self.machine.applied().index;
        let can_apply = !self.to_apply.is_empty() && self.disks.apply_again.is_none();
        if can_apply || (self.reads.is_ready(applied) && self.time().is_some()) {
            return Some(self.now.time);
        }
        let admin_commands = self.admin_commands.iter().map(Pending::deadline).min();
        let all = [
            self.core.deadline(),
            self.disks.apply_again,
            self.clock_deadline(),
            self.requests.deadline(),
            self.reads.deadline(),
            self.maintenance
                .deadline(self.is_leader() && !self.scripts.holds_log(), applied),
            admin_commands,
            self.announce_deadline(),
            self.stopping.as_ref().map(Stopping::deadline),
        ];
        all.into_iter().flatten().min()
    }

    fn keep_deadlines(&mut self) -> Result<(), StateMachineError> {
        if self
            .core
            .deadline()
            .is_some_and(|deadline| deadline <= self.now.time)
        {
            self.drive(Input::Tick)?;
        }
        let leader = self
            .core
            .leader()
            .map(|leader| (self.core.hard_state().term, leader));
        if leader != self.followed {
            self.followed = leader;
            self.requests.try_again(self.now.time);
            self.reads.try_again(self.now.time);
            self.maintenance.leader_changed();
            self.announcement.try_again(self.now.time);
        }
        self.raise_version()?;
        self.keep_time()?;
        self.retry_changes();
        self.retry_requests()?;
        self.retry_reads()?;
        self.run_maintenance()?;
        self.retry_announcement()?;
        self.finish_admin_commands()?;
        self.continue_stopping();
        Ok(())
    }

    /// Adds the list of members and their addresses to the actions of this step if it has changed.
    /// The leader also notifies removed servers, because the consensus core no longer sends
    /// messages to them.
    fn tell_registry(&mut self) {
        let registry = self.machine.registry();
        if Arc::ptr_eq(&self.told_registry, registry) {
            return;
        }
        if self.is_leader() {
            let known = self.told_registry.members();
            let gone = known.filter(|(node, _)| registry.is_removed(*node));
            let messages = gone.map(|(node, _)| (node, PeerMessage::Removed));
            self.actions.messages.extend(messages);
        }
        self.told_registry = Arc::clone(registry);
        self.actions.registry = Some(Arc::clone(registry));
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

    fn handle_outputs(&mut self, out: Outputs) -> Result<(), StateMachineError> {
        if let Some(meta) = out.install {
            self.install(&meta)?;
        }
        if let Some(write) = out.write {
            self.join_write(write);
        }
        for outgoing in out.messages {
            match outgoing.after {
                Some(_) => self.held.push(outgoing),
                None => self.send(outgoing.envelope),
            }
        }
        if !out.apply.is_empty() {
            let is_idle = self.to_apply.is_empty();
            self.to_apply.extend(out.apply);
            if is_idle {
                self.apply_committed()?;
            }
        }
        for read in out.reads {
            self.question_answered(read);
        }
        self.actions.load.extend(out.load);
        if out.snapshot_wanted {
            self.take_snapshot()?;
        }
        Ok(())
    }

    /// Applies one batch of committed entries. The next step applies more of them, so that many
    /// entries do not delay heartbeats and votes.
    fn apply_committed(&mut self) -> Result<(), StateMachineError> {
        let Some((applied, results)) = self.apply_if_space()? else {
            return Ok(());
        };
        self.maintenance.applied(&self.to_apply[..applied]);
        self.to_apply.drain(..applied);
        if results.unfinished_expiries > 0 {
            self.maintenance.unfinished_expiries += results.unfinished_expiries;
            // Continue at once. Otherwise keys could expire faster than they are removed.
            self.maintenance.expire_at(self.now.time);
        }
        for (id, were_applied) in results.changes {
            self.changes_applied(id, were_applied);
        }
        for (sequence, replies) in results.executed {
            self.answer_script(sequence, &replies);
        }
        for sequence in results.refused {
            let answer = self
                .requests
                .answer(sequence, Answer::Refused(Refused::Busy));
            self.actions.answers.extend(answer);
        }
        for done in results.requests {
            let answer = Answer::Replies(done.replies);
            self.actions
                .answers
                .extend(self.requests.answer(done.origin.sequence, answer));
        }
        Ok(())
    }

    /// Merges a write into the earlier writes of this step. Its entries replace earlier ones with
    /// the same index.
    fn join_write(&mut self, write: raft::Write) {
        let Some(before) = &mut self.actions.write else {
            self.actions.write = Some(write);
            return;
        };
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

    /// Sends the messages that waited until write `number` was durable.
    fn release(&mut self, number: raft::WriteNumber) {
        let held = std::mem::take(&mut self.held);
        let (free, held): (Vec<_>, Vec<_>) = held
            .into_iter()
            .partition(|outgoing| outgoing.after.is_none_or(|after| after <= number));
        self.held = held;
        for outgoing in free {
            self.send(outgoing.envelope);
        }
    }

    /// Passes a received snapshot to the consensus core. The snapshot is deleted unless the core
    /// decides to install it.
    fn receive_snapshot(
        &mut self,
        envelope: Envelope,
        staged: ReceivedSnapshot,
    ) -> Result<(), StateMachineError> {
        self.staged = Some(staged);
        let driven = self.drive(Input::Message(envelope));
        self.staged = None;
        driven
    }

    /// Replaces the state machine's state by a received snapshot. The new state is durable before
    /// the log is changed.
    fn install(&mut self, meta: &SnapshotMeta) -> Result<(), StateMachineError> {
        let staged = self.staged.take();
        let staged = staged.filter(|staged| staged.last() == meta.last);
        self.machine.install(staged.ok_or(StreamError::Other)?)?;
        // Drop the old snapshot. It is older than the new one, and belongs to the replaced engine.
        self.snapshot = None;
        self.to_apply.clear();
        self.disks.apply_again = None;
        self.maintenance.installed(meta.last.index);
        let (node, boot) = (self.core.id(), self.boot);
        let machine = &self.machine;
        let lost = self
            .requests
            .applied_unseen(|sequence| machine.was_applied(node, boot, sequence));
        self.actions
            .answers
            .extend(lost.map(|client| (client, Answer::Unknown)));
        Ok(())
    }

    fn take_snapshot(&mut self) -> Result<(), StateMachineError> {
        self.snapshots_taken += 1;
        let snapshot = self.machine.snapshot(self.snapshots_taken)?;
        let meta = snapshot.meta.clone();
        self.snapshot = Some(snapshot);
        self.drive(Input::SnapshotTaken(meta))
    }

    /// Returns the snapshot with this id, whose data must be sent together with the
    /// `InstallSnapshot` message. Returns `None` if a newer snapshot has replaced it. The
    /// caller must then report that the message was not delivered.
    #[must_use]
    pub fn snapshot(&self, id: u64) -> Option<&Snapshot> {
        self.snapshot
            .as_ref()
            .filter(|snapshot| snapshot.meta.id == id)
    }
}

/// Read access to the replica's state.
impl Replica {
    /// Returns the consensus core, which knows the term, the role, the leader and the members.
    #[must_use]
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Returns the state machine, which knows the last applied entry and the data.
    #[must_use]
    pub fn machine(&self) -> &StateMachine {
        &self.machine
    }

    /// Returns whether this server is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.core.role() == raft::Role::Leader
    }
}
