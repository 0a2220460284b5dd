//! The state of one replica, and the function that processes an event.

use std::sync::Arc;
use std::time::Duration;

use raft::{
    Configuration, Core, Entry, Envelope, HardState, Index, Input, LogId, Message, NodeId, Payload,
    SnapshotMeta, Term, Time,
};
use storage::clock::{SteadyClock, StoreTime};

use crate::client::Client;
use crate::event::{Actions, Answer, Event, Now, Stop, Successor};
use crate::execution::job::{Job, Task};
use crate::execution::pending::replay;
use crate::format::record::{Body, Record};
use crate::format::request::Request;
use crate::message::PeerMessage;
use crate::protocol::admin::Admin;
use crate::protocol::announce::{self, Announcement};
use crate::protocol::changes::ProposedChanges;
use crate::protocol::clock::Clocks;
use crate::protocol::maintenance::{self, Maintenance};
use crate::protocol::proposals::Proposals;
use crate::protocol::reads::{Question, Reads};
use crate::protocol::requests::Requests;
use crate::protocol::space::{self, Disks};
use crate::protocol::stopping::Stopping;
use crate::server::Server;
use crate::settings::Settings;
use crate::state::apply_state::StateEngine;
use crate::state::error::StateMachineError;
use crate::state::machine::{EntryOutcome, StateMachine};
use crate::state::registry::Registry;
use crate::state::snapshot::Snapshot;

/// Limit on the delay that a leader can announce with one message. The largest entry needs minutes.
const MAX_DELAY: Duration = Duration::from_secs(3600);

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
    server: Server,
    requests: Requests,
    proposals: Proposals,
    reads: Reads,
    changes: ProposedChanges,
    clocks: Clocks,
    disks: Disks,
    maintenance: Maintenance,
    admin: Admin,
    announcement: Announcement,
    stopping: Stopping,
    /// The list of members and their addresses that was last returned to the caller.
    reported_registry: Arc<Registry>,
    /// Term and leader after the last step, to notice a change.
    known_leader: Option<(Term, NodeId)>,
}

impl Replica {
    /// Starts a replica. `boot` is the number of this start. It must be greater than at all earlier
    /// starts of this server, and less than 2^24. `seed` must be a new random number for each
    /// start. It determines the election timeouts and the numbers of requests.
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
        let machine = StateMachine::open(engine, &log.configuration)?;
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
        let replaces_log = start.reconcile(applied, machine.configuration());
        let snapshot = replaces_log.then(|| SnapshotMeta {
            id: 0,
            last: applied,
            configuration: machine.configuration().clone(),
        });

        let reported_registry = Arc::clone(machine.registry());
        let started_in = start.hard_state.term;
        let core = Core::new(settings.raft.clone(), start, now.time, seed);
        // Leave room to count upwards.
        let nonce = seed >> 2;
        let replica = Self {
            requests: Requests::new(nonce),
            proposals: Proposals::new(started_in),
            reads: Reads::new(nonce),
            changes: ProposedChanges::default(),
            clocks: Clocks::default(),
            disks: Disks::default(),
            maintenance: Maintenance::new(&core),
            admin: Admin::default(),
            announcement: Announcement::new(now.time),
            stopping: Stopping::default(),
            server: Server::new(settings, boot, nonce, now, core, machine),
            reported_registry,
            known_leader: None,
        };
        Ok((replica, snapshot))
    }

    /// Processes an event and returns the work for the caller.
    ///
    /// # Errors
    /// After a [`StateMachineError`], this server must stop. No action of this step was or will be
    /// carried out.
    ///
    /// # Panics
    /// Only if a bug has broken an invariant. No message of a peer causes a panic.
    pub fn step(&mut self, now: Now, event: Event) -> Result<Actions, StateMachineError> {
        let time = self.server.now.time.max(now.time);
        self.server.now = Now { time, ..now };

        self.requests.check_session(&self.server)?;
        self.handle(event)?;
        if self.server.core.deadline().is_some_and(|at| at <= time) {
            self.server.drive(Input::Tick)?;
        }

        self.follow_leader()?;
        self.apply_committed()?;
        self.server.dispute_hash()?;
        self.keep_deadlines()?;
        self.report_registry();

        let server = &self.server;
        assert_eq!(
            server.machine.applied().index + server.to_apply.len() as u64,
            server.core.applied(),
            "each entry that the core has released is applied or waiting"
        );
        Ok(std::mem::take(&mut self.server.actions))
    }

    /// Returns the requests that this leader must execute next. The caller passes the result of
    /// [`Job::run`] in [`Event::Executed`], and gets no further job of this term until then.
    /// It can pass several events before it takes a job, to get a larger one.
    ///
    /// # Errors
    /// After a [`StateMachineError`], this server must stop.
    pub fn take_job(&mut self) -> Result<Option<Job>, StateMachineError> {
        self.proposals.take_job(&mut self.server)
    }

    fn handle(&mut self, event: Event) -> Result<(), StateMachineError> {
        let server = &mut self.server;
        match event {
            Event::Tick => server.drive(Input::Tick)?,
            Event::Peer(from, message) => self.receive(from, message)?,
            Event::Snapshot(envelope, staged) => {
                let before = server.machine.applied();
                server.receive_snapshot(envelope, staged)?;
                if server.machine.applied() != before {
                    self.maintenance.installed(server.machine.applied().index);
                    self.requests.installed(server)?;
                }
            }
            Event::Write(requests) => {
                self.write(requests.into_iter().map(|(client, it)| (client, it, None)));
            }
            Event::WriteAfter(successors) => {
                let parts = |it: Successor| (it.client, it.request, Some(it.after));
                self.write(successors.into_iter().map(parts));
            }
            Event::Read(clients) if self.stopping.has_begun() => self.turn_away(clients),
            Event::Read(clients) => {
                for client in clients {
                    self.reads.wait(server, client, Question::Read);
                }
            }
            Event::ConfirmLeadership(client) => {
                let question = Question::Leadership(server.core.hard_state().term);
                self.reads.wait(server, client, question);
            }
            Event::Changes(proposals) => self.changes.propose_changes(server, proposals)?,
            Event::Executed(result) => self.proposals.finish(server, &mut self.reads, result)?,
            Event::Persisted(number) => {
                server.drive(Input::Persisted(number))?;
                server.release(number);
            }
            Event::Space(space) => {
                self.disks.measured(server, space)?;
                self.maintenance.release_kept_entries(server);
                let trim_to = self.disks.trim_log(server, space);
                self.maintenance.trim_to = trim_to.or(self.maintenance.trim_to);
            }
            Event::Stalled => self.requests.answer_committed(server)?,
            Event::Flushed(index) => self.maintenance.flushed(server, index)?,
            Event::SnapshotSent { to, delivered } => server.snapshot_sent(to, delivered)?,
            Event::Loaded { to, entries } => server.drive(Input::Loaded { to, entries })?,
            Event::Change {
                client,
                voters,
                learners,
            } => self
                .admin
                .propose_command(server, client, Input::Change { voters, learners })?,
            Event::Transfer { client, to } => {
                self.admin
                    .propose_command(server, client, Input::Transfer(to))?;
            }
            Event::AdminCommand(client, command) => {
                self.admin.handle_admin_command(server, client, command)?;
            }
            Event::Stop => self.stopping.begin_stop(server)?,
            Event::Removed => server.actions.stop = Some(Stop::Removed),
        }
        Ok(())
    }

    /// Accepts clients' requests, each with the one that it must follow.
    fn write(&mut self, requests: impl Iterator<Item = (Client, Request, Option<Client>)>) {
        if self.stopping.has_begun() {
            self.turn_away(requests.map(|(client, ..)| client));
        } else {
            self.requests.propose_requests(&mut self.server, requests);
        }
    }

    fn turn_away(&mut self, clients: impl IntoIterator<Item = Client>) {
        let answers = clients.into_iter().map(|client| (client, Answer::NoLeader));
        self.server.actions.answers.extend(answers);
    }

    /// Passes a hint about `peer` to [`Core::observe`].
    pub fn observe(&mut self, peer: NodeId, at: Time, hint: raft::Liveness) {
        if hint == raft::Liveness::Disconnected {
            self.clocks.disconnected.insert(peer);
        }
        self.server.core.observe(peer, at, hint);
    }

    fn receive(&mut self, from: NodeId, message: PeerMessage) -> Result<(), StateMachineError> {
        let server = &mut self.server;
        match message {
            // Ignore this message, because the snapshot's data has not arrived. A complete snapshot
            // arrives as `Event::Snapshot`.
            PeerMessage::Raft(Envelope {
                message: Message::InstallSnapshot { .. },
                ..
            }) => {}
            PeerMessage::Raft(envelope) => {
                if space::admit_message(server, &envelope.message) {
                    server.drive(Input::Message(envelope))?;
                }
            }
            PeerMessage::Forward {
                term,
                origin,
                attempt,
                request,
            } => {
                let is_own = from == server.core.id();
                let task = Task {
                    own: is_own
                        .then(|| self.requests.own_request(origin.sequence))
                        .flatten(),
                    origin,
                    request,
                    headroom: self.disks.headroom_of(from),
                };
                self.proposals.forwarded(server, from, term, attempt, task);
            }
            PeerMessage::NotProposed {
                boot,
                sequence,
                attempt,
                why,
            } => self
                .requests
                .not_proposed(server, boot, sequence, attempt, why),
            PeerMessage::Delay(delay) if server.core.leader() == Some(from) => {
                let until = server.now.time + delay.min(MAX_DELAY);
                server.core.expect_delay(until);
            }
            PeerMessage::Headroom(headroom) => {
                self.disks.reports.insert(from, (headroom, server.now.time));
            }
            PeerMessage::Clock(message) => self.clocks.receive_clock_message(server, from, message),
            PeerMessage::Announce(member) => announce::announced(server, from, member)?,
            PeerMessage::Delay(_) | PeerMessage::UsedKeys(_) => {}
            PeerMessage::Removed => server.actions.stop = Some(Stop::Removed),
        }
        Ok(())
    }

    /// Returns the time at which the caller must pass [`Event::Tick`] and take a job, if no other
    /// event happens before.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let server = &self.server;
        let can_apply = !server.to_apply.is_empty();
        let all = [
            server.core.deadline(),
            server.apply_again.or(can_apply.then_some(server.now.time)),
            self.clocks.clock_deadline(server),
            self.requests.deadline(),
            self.proposals.deadline(server),
            self.reads.deadline(),
            self.maintenance.check_deadline(server),
            self.admin.deadline(),
            self.announcement.announce_deadline(server),
            self.stopping.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Tells the tasks if the leader or its term has changed.
    fn follow_leader(&mut self) -> Result<(), StateMachineError> {
        let server = &mut self.server;
        let term = server.core.hard_state().term;
        let leader = server.core.leader().map(|leader| (term, leader));
        if leader == self.known_leader {
            return Ok(());
        }

        self.known_leader = leader;
        self.proposals.leader_changed(server);
        self.requests.try_again(server.now.time);
        self.reads.try_again(server.now.time);
        self.announcement.try_again(server.now.time);

        if server.is_leader() {
            server.actions.learned = replay(&server.core, &server.machine)?.batch;
        }
        Ok(())
    }

    /// Applies one batch of committed entries. The next step applies more of them, so that many
    /// entries do not delay heartbeats and votes.
    fn apply_committed(&mut self) -> Result<(), StateMachineError> {
        let server = &mut self.server;
        let Some(applied) = server.apply()? else {
            return Ok(());
        };

        self.maintenance.applied(&server.to_apply[..applied.count]);
        server.to_apply.drain(..applied.count);
        server.actions.applied = applied.batch;
        server.actions.broadcasts = applied.broadcasts;

        for outcome in applied.outcomes {
            let (origin, answer) = match outcome {
                EntryOutcome::Replies(origin, replies) => (origin, Answer::Replies(replies)),
                EntryOutcome::Claim(origin, claim) => (origin, Answer::Claim(claim)),
                EntryOutcome::Done(origin, id) => (origin, Answer::Done(id)),
                EntryOutcome::Changes { id, were_applied } => {
                    self.changes.changes_applied(server, id, were_applied);
                    continue;
                }
            };
            self.requests.applied(server, origin, answer)?;
        }
        Ok(())
    }

    /// Lets each task do the work that is due.
    fn keep_deadlines(&mut self) -> Result<(), StateMachineError> {
        let server = &mut self.server;
        self.disks.update_alarm(server);
        self.clocks.keep_time(server)?;
        if let Some(offset_ms) = self.clocks.new_offset_ms.take() {
            self.proposals.set_offset(offset_ms);
        }

        self.changes.abandon_if_deposed(server);
        self.requests.observe_log(server);
        if !self.stopping.has_begun() {
            self.requests.record_start(server);
        }
        self.requests.refuse_lost_successors(server);
        self.requests.retry_requests(server);
        for write in self.reads.retry_reads(server)? {
            let replies = Answer::Replies(write.replies);
            self.requests.applied(server, write.origin, replies)?;
        }
        self.maintenance.run_maintenance(server)?;
        self.announcement.retry_announcement(server)?;
        self.admin.finish_admin_commands(server)?;

        // A leader forwards its own requests to itself. The first delivery queues them, and the
        // second one returns the refusals in the same step.
        self.deliver_own_messages()?;
        self.proposals.keep_deadlines(&mut self.server)?;
        self.deliver_own_messages()?;

        let is_idle = self.requests.is_empty() && self.reads.is_empty() && self.changes.is_empty();
        self.stopping.continue_stopping(&mut self.server, is_idle);
        Ok(())
    }

    fn deliver_own_messages(&mut self) -> Result<(), StateMachineError> {
        while let Some(message) = self.server.loopback.pop_front() {
            self.receive(self.server.core.id(), message)?;
        }
        Ok(())
    }

    /// Adds the list of members and their addresses to the actions of this step if it has changed.
    /// The leader also notifies removed servers, because the consensus core no longer sends
    /// messages to them.
    fn report_registry(&mut self) {
        let registry = self.server.machine.registry();
        if Arc::ptr_eq(&self.reported_registry, registry) {
            return;
        }

        if self.is_leader() {
            let known = self.reported_registry.members();
            let gone = known.filter(|(node, _)| registry.is_removed(*node));
            let messages = gone.map(|(node, _)| (node, PeerMessage::Removed));
            self.server.actions.messages.extend(messages);
        }

        self.reported_registry = Arc::clone(registry);
        self.server.actions.registry = Some(Arc::clone(registry));
    }

    /// Returns the snapshot with this id, whose data must be sent together with the
    /// `InstallSnapshot` message. Returns `None` if the snapshot was dropped. The
    /// caller must then report that the message was not delivered.
    #[must_use]
    pub fn snapshot(&self, id: u64) -> Option<&Snapshot> {
        self.server
            .snapshot
            .as_ref()
            .filter(|snapshot| snapshot.meta.id == id)
    }
}

/// Read access to the replica's state.
impl Replica {
    /// Returns the consensus core, which knows the term, the role, the leader and the members.
    #[must_use]
    pub fn core(&self) -> &Core {
        &self.server.core
    }

    /// Returns the state machine, which knows the last applied entry and the data.
    #[must_use]
    pub fn machine(&self) -> &StateMachine {
        &self.server.machine
    }

    /// Returns whether this server is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.server.is_leader()
    }

    /// Returns a log entry's payload that turns attestation off, unless it is certainly off. A
    /// cluster that gets a new id needs this entry, because the state contains the old id.
    /// `members` are the members at the entry.
    #[must_use]
    pub fn end_of_attestation(&self, members: Configuration) -> Option<Payload> {
        let sets_attestation = |entry: &Entry| match &entry.payload {
            Payload::Command(command) => {
                Record::decode(command).is_ok_and(|record| matches!(record.body, Body::Attest(..)))
            }
            _ => false,
        };
        let may_be_on = self.server.machine.attestation().prefix.is_some()
            || self.server.core.entries().any(sets_attestation);
        let body = Body::Attest(None, 0, members);
        may_be_on.then(|| Payload::Command(Record { stamp_ms: 0, body }.encode()))
    }

    /// Returns the number of this server's latest start that has a request in the state or in the
    /// log; 0 if there is none.
    ///
    /// # Errors
    /// The log cannot be decoded.
    pub fn last_logged_boot(&self) -> Result<u64, StateMachineError> {
        let state = replay(&self.server.core, &self.server.machine)?.state;
        let latest = state.sessions.latest(self.server.core.id());
        Ok(latest.map_or(0, |(boot, _)| boot))
    }

    /// Returns the current time of the cluster; `None` for a short time after a start.
    #[must_use]
    pub fn time(&self) -> Option<StoreTime> {
        self.server.time()
    }

    /// Returns the other members that have not reported their clocks for some seconds.
    pub fn silent_members(&self) -> impl Iterator<Item = NodeId> {
        self.clocks.silent_members(&self.server)
    }

    /// Returns the members that have closed their connection, and not reported their clocks since.
    pub fn disconnected_members(&self) -> impl Iterator<Item = NodeId> {
        self.clocks.disconnected.iter().copied()
    }

    /// Returns the index of the first entry that a follower needs after its snapshot. The caller
    /// must keep this entry and all later ones on its disk, also after [`Actions::purge`].
    #[must_use]
    pub fn first_kept(&self) -> Option<Index> {
        maintenance::first_kept(&self.server)
    }

    /// Returns this server's steady clock; `None` for a short time
    /// after a start.
    #[must_use]
    pub fn steady_clock(&self) -> Option<SteadyClock> {
        self.server.steady
    }

    /// Returns by how many milliseconds this server's wall clock is ahead of the cluster's Unix
    /// time; `None` without a steady clock.
    #[must_use]
    pub fn clock_skew_ms(&self) -> Option<i64> {
        let time = self.time()?;
        Some(time.skew_ms(self.server.now.wall_ms))
    }

    /// Returns the number of bytes that one write can add to this server's disk, as of the last
    /// [`crate::Event::Space`].
    #[must_use]
    pub fn headroom(&self) -> u64 {
        space::own_headroom(&self.server)
    }

    /// Returns true if so much was written that the caller should pass [`crate::Event::Space`]
    /// earlier than usual.
    #[must_use]
    pub fn needs_measurement(&self) -> bool {
        self.server.alarm.spent > self.server.alarm.headroom / 2
    }
}
