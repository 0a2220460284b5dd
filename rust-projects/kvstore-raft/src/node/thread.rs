//! The thread that owns a replica. It passes events to the replica, and carries out the actions
//! that the replica returns.
//!
//! ```text
//!   clients, peers --> inbox --> step, step ..., execute --> messages that may be sent at once
//!                                     |
//!                                     '--> log: append all --> another thread: sync
//!                                                                   |
//!                      messages that waited, answers <-- step(Persisted)
//! ```

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use raft::{Index, Liveness, Message, NodeId};
use raft_log::RaftLog;
use redis_replica::{Answer, RedisReplica, Work};
use replica::{
    Actions, AdminCommand, Client, Event, Now, OpenError, PeerMessage, Space, StateEngine,
    StateMachineError, Stop,
};
use resp_server::StorageMetrics;
use tokio::sync::oneshot;

use super::announcements::Announcements;
use super::cluster_state::{Leadership, Shared, TikvClock};
use super::events::Observer;
use super::gathered::Gathered;
use super::log_syncs::{Append, LogSyncs};
use super::peers::Peers;
use super::request_queue::{
    DataStatus, MemberProgress, NodeHandle, NodeRequest, Report, RequestReceiver, ResponseSender,
    Status,
};
use super::workers::Workers;
use crate::auth::tls::AddressError;
use crate::data_dir::DataDirError;
use crate::data_dir::engines::StateDirs;
use crate::data_dir::safe_points;
use crate::metrics::Consistency;
use crate::system::{now_ms, run_in_background};

/// Maximum number of requests that are processed between two appends to the log.
const MAX_BATCH: usize = 4096;
/// Maximum time for processing requests between two appends to the log, so that slow reads do not
/// delay heartbeats.
const MAX_BATCH_TIME: Duration = Duration::from_millis(50);
/// Maximum time that the thread waits for a request, and usual time between two measurements of the
/// disk space.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// Time for which writes to the log wait for disk space, which a purge may free. Then the replica
/// restarts without them.
const MAX_UNWRITTEN_TIME: Duration = Duration::from_secs(2);
/// The node warns if its disk has room for less than this number of bytes.
const LITTLE_HEADROOM: u64 = 1 << 20;

/// The reason why a node stopped with an error.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The log cannot be written any more.
    #[error("the Raft log failed: {0}")]
    Log(#[from] raft_log::Error),
    /// The state machine cannot continue.
    #[error(transparent)]
    StateMachine(#[from] StateMachineError),
    /// The engine cannot be synced.
    #[error("the state machine's engine failed: {0}")]
    Engine(#[from] storage::Error),
    /// Scrubbing or compaction has found a damaged file of the state machine.
    #[error(transparent)]
    FoundDamage(storage::Error),
    /// The state is outdated, and the disk has no space for the leader's snapshot beside it.
    #[error("the disk has no space for the leader's snapshot in addition to the old state")]
    NoSpaceForSnapshot,
    /// The disk has no space for writes to the log. They are not durable, so the node has not
    /// acknowledged them.
    #[error("the disk has no space for new entries of the Raft log")]
    NoSpaceForLog,
    /// The log or the state machine cannot be opened.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The address of a peer cannot be used.
    #[error("the address of a peer cannot be used: {0}")]
    PeerAddress(#[from] AddressError),
    /// The operating system has refused to start a thread.
    #[error("cannot start a thread: {0}; raise the limit on threads or memory")]
    Thread(std::io::Error),
}

impl NodeError {
    /// Returns whether the state is damaged, missing or outdated. A copy from another node repairs
    /// this.
    pub(super) fn needs_new_state(&self) -> bool {
        let error = match self {
            Self::NoSpaceForSnapshot | Self::DataDir(DataDirError::Open(OpenError::Gap { .. })) => {
                return true;
            }
            Self::Engine(error) | Self::FoundDamage(error) => error,
            Self::StateMachine(error)
            | Self::DataDir(DataDirError::Open(OpenError::StateMachine(error))) => match error {
                StateMachineError::Engine(error) => error,
                _ => return false,
            },
            _ => return false,
        };
        error.is_damage()
    }
}

/// A client that waits for a response.
struct WaitingClient {
    responder: ResponseSender,
    /// Time at which a request that may write arrived; `None` for other requests.
    proposed: Option<Instant>,
}

/// The state of the node's thread.
pub(crate) struct Node {
    replica: RedisReplica,
    log: RaftLog,
    syncs: LogSyncs,
    states: StateDirs,
    /// The writes that the log has not accepted yet. While the disk is full, they wait here, and a
    /// purge waits in `purge`.
    unwritten: Vec<raft::Write>,
    unwritten_since: Option<Instant>,
    purge: Option<(raft::LogId, raft::Configuration)>,
    /// Time of the last measurement of the disk space, and the last applied entry at that time.
    measured: Option<(Duration, Index)>,
    is_disk_full: bool,
    peers: Peers,
    shared: Shared,
    inbox: NodeHandle,
    incoming: Arc<RequestReceiver>,
    clients: HashMap<Client, WaitingClient>,
    announcements: Announcements,
    workers: Workers,
    started: Instant,
    observer: Observer,
    /// The term, the leader and the region that this thread has last published to the services.
    leadership: Leadership,
    /// Actions that the replica has returned, and whose entries are not in the log yet.
    actions: Vec<Actions>,
    /// The reason why the replica asked the node to stop; `None` while the node runs.
    stop: Option<Stop>,
    /// The last entry that was applied before a repair. The repaired state may be older.
    applied_before_repair: Index,
    /// The last entry in the log when the replica started. Subscribers may already have got the
    /// messages up to this entry.
    last_at_start: raft::LogId,
    /// The last result of [`Node::data_status`], with its time and the last applied entry at that
    /// time.
    data_status: Option<(Instant, Index, DataStatus)>,
    /// The last result of [`Node::storage_metrics`], with its time.
    storage_metrics: Option<(Instant, StorageMetrics)>,
}

impl Node {
    /// Creates a node that is not running yet. `started` is the start of the replica's clock.
    pub(crate) fn new(
        replica: RedisReplica,
        (log, states): (RaftLog, StateDirs),
        peers: Peers,
        shared: Shared,
        inbox: NodeHandle,
        incoming: Arc<RequestReceiver>,
        started: Instant,
    ) -> Result<Self, NodeError> {
        let metrics = Arc::clone(inbox.metrics());
        let mut node = Self {
            workers: Workers::start(replica.max_tasks(), &inbox).map_err(NodeError::Thread)?,
            syncs: LogSyncs::start(&inbox).map_err(NodeError::Thread)?,
            observer: Observer::new(replica.core(), metrics),
            last_at_start: replica.core().last(),
            replica,
            log,
            states,
            unwritten: Vec::new(),
            unwritten_since: None,
            purge: None,
            measured: None,
            is_disk_full: false,
            peers,
            shared,
            inbox,
            incoming,
            clients: HashMap::new(),
            announcements: Announcements::default(),
            started,
            leadership: Leadership::default(),
            actions: Vec::new(),
            stop: None,
            applied_before_repair: 0,
            data_status: None,
            storage_metrics: None,
        };

        let registry = Arc::clone(node.replica.machine().registry());
        node.peers.learn(&registry);
        node.shared.learn(&registry);
        node.publish_leadership();
        node.report_skipped_entries();
        Ok(node)
    }

    /// Runs the node on the current thread until it is stopped or fails. `ever_applied` is the last
    /// entry that this process has applied; the function updates it.
    pub(super) fn run(mut self, ever_applied: &mut Index) -> Result<Stop, NodeError> {
        self.applied_before_repair = *ever_applied;
        let ended = self.serve();
        *ever_applied = (*ever_applied).max(self.replica.machine().applied().index);
        if matches!(ended, Ok(_) | Err(NodeError::NoSpaceForLog)) {
            self.close()?;
        }
        ended
    }

    fn serve(&mut self) -> Result<Stop, NodeError> {
        loop {
            if let Some(why) = self.stop {
                return Ok(why);
            }
            self.measure_disk()?;

            let now = self.now();
            let deadline = if self.actions.is_empty() {
                self.replica.deadline()
            } else {
                Some(now.time)
            };
            let wait = deadline.map_or(MAX_WAIT, |deadline| {
                deadline.saturating_sub(now.time).min(MAX_WAIT)
            });

            let first = self.incoming.next(wait);
            let is_due = first.is_none() || wait.is_zero();
            // First take the messages that have arrived: a late tick could otherwise end the
            // leadership although the followers have answered.
            self.take(first)?;
            self.finish_syncs()?;
            if is_due {
                self.step(Event::Tick)?;
            }

            self.execute()?;
            if let Some(client) = self.announcements.ask(|| self.inbox.new_id()) {
                self.step(Event::ConfirmLeadership(client))?;
            }
            self.handle_actions()?;
        }
    }

    /// Tells the replica how much space the disk has, if a measurement is due.
    fn measure_disk(&mut self) -> Result<(), NodeError> {
        let now = self.started.elapsed();
        let applied = self.replica.machine().applied().index;
        let is_due = |(at, index)| {
            now >= at + MAX_WAIT || (applied > index && self.replica.needs_measurement())
        };
        if !self.measured.is_none_or(is_due) {
            return Ok(());
        }

        let mut space = self.states.measure(self.log.stats());
        // Use the time after the measurement, so that slow measurements leave time for requests.
        self.measured = Some((self.started.elapsed(), applied));
        // While writes wait for space, report none as free.
        if !self.unwritten.is_empty() {
            space = Space {
                data_bytes: space.data_bytes,
                log_bytes: space.log_bytes,
                ..Space::default()
            };
        }
        self.step(Event::Space(space))?;
        if let Some(clients) = self.inbox.redis_clients().get() {
            let reader = self.replica.machine().engine().latest();
            clients.settings().resume_implied_limit(reader);
        }

        let headroom = self.replica.headroom();
        if !self.is_disk_full && headroom < LITTLE_HEADROOM {
            self.is_disk_full = true;
            tracing::warn!("the disk is full or nearly full: delete keys or add disk space");
        } else if self.is_disk_full && headroom > 2 * LITTLE_HEADROOM {
            self.is_disk_full = false;
            tracing::info!("the disk has space again");
        }
        Ok(())
    }

    /// Processes the waiting requests, up to [`MAX_BATCH`] and until [`MAX_BATCH_TIME`] has passed.
    fn take(&mut self, first: Option<NodeRequest>) -> Result<(), NodeError> {
        let mut gathered = Gathered::default();
        let mut next = first;
        let begun = Instant::now();
        for _ in 0..MAX_BATCH {
            let Some(input) = next.take().or_else(|| self.incoming.try_next()) else {
                break;
            };
            match input {
                NodeRequest::Write(request, answer) => {
                    // The metrics do not count the node's own writes.
                    let proposed = answer.has_quota().then(Instant::now);
                    let after = answer.after;
                    gathered.add_write(self.client(answer, proposed), request, after);
                }
                NodeRequest::AdminCommand(admin_command, answer) => {
                    let client = self.client(answer, None);
                    self.step(Event::AdminCommand(client, admin_command))?;
                }
                NodeRequest::Read(kind, requests, answer) => {
                    gathered.reads.extend(self.read(kind, requests, answer)?);
                }
                NodeRequest::ConfirmLeadership(answer) => {
                    let client = self.client(answer, None);
                    self.step(Event::ConfirmLeadership(client))?;
                }
                NodeRequest::Changes(changes, answer) => {
                    let client = self.client(answer, Some(Instant::now()));
                    gathered.changes.push((client, changes));
                }
                NodeRequest::Peer(from, message) => self.step(Event::Peer(from, message))?,
                NodeRequest::Connected => self.peers.learn(self.replica.machine().registry()),
                NodeRequest::Disconnected(peer) => self.disconnected(peer)?,
                NodeRequest::CheckDamage => check_damage(&self.states)?,
                NodeRequest::NoSpaceForSnapshot(index) => self.require_entry(index)?,
                NodeRequest::Snapshot(envelope, staged) => {
                    self.step(Event::Snapshot(envelope, staged))?;
                }
                NodeRequest::SnapshotSent(to, delivered) => {
                    self.observer.snapshot_sent(delivered);
                    self.step(Event::SnapshotSent { to, delivered })?;
                }
                NodeRequest::Loaded(to, entries) => self.step(Event::Loaded { to, entries })?,
                NodeRequest::Flushed(engine, index, synced) => {
                    self.flushed(&engine, index, synced)?;
                }
                // The receiver of a status, report or export may have given up.
                NodeRequest::Status(answer) => drop(answer.send(self.full_status())),
                NodeRequest::Report(answer) => drop(answer.send(self.report())),
                NodeRequest::Export(answer) => drop(answer.send(self.replica.machine().export())),
                NodeRequest::Claim(index, answer) => self.send_claim(index, answer),
                NodeRequest::Finished => {}
                NodeRequest::Removed => self.step(Event::Removed)?,
                NodeRequest::Stop => self.step(Event::Stop)?,
            }

            if begun.elapsed() >= MAX_BATCH_TIME {
                break;
            }
        }

        gathered.into_events().try_for_each(|it| self.step(it))
    }

    /// Begins a read. Returns its client if it must ask the leader. A stale read must do so too if
    /// clients may have seen a newer state before a repair.
    fn read(
        &mut self,
        kind: Consistency,
        requests: Vec<executor::Request>,
        answer: ResponseSender,
    ) -> Result<Option<Client>, NodeError> {
        let client = self.client(answer, None);
        let is_outdated = self.replica.machine().applied().index < self.applied_before_repair;
        if kind == Consistency::StaleRead && !is_outdated {
            self.replica.read_stale(client, requests)?;
            return Ok(None);
        }
        self.replica.prepare_read(client, requests);
        Ok(Some(client))
    }

    /// Executes the writes that have arrived since the last call, and exchanges tasks and results
    /// with the other threads.
    fn execute(&mut self) -> Result<(), NodeError> {
        if let Some(clients) = self.inbox.redis_clients().get() {
            let reader = self.replica.machine().engine().latest();
            // The Redis service reads these records too, and so reports their damage.
            let stored = |name: &[u8]| commands::stored_settings::read(reader, name);
            let settings = clients.settings().stored_data(stored);
            self.replica.configure(settings);
            self.replica.set_host(clients);
            self.replica.pause_long_reads(clients.is_paused());
        }

        while let Some(finished) = self.workers.finished() {
            self.replica.finish(finished)?;
        }
        for work in self.replica.take_work()? {
            match work {
                Work::Step(event) => self.step(event)?,
                Work::Run(task) => self.workers.run(task),
            }
        }
        self.send_answers();
        Ok(())
    }

    fn send_answers(&mut self) {
        for (client, answer) in self.replica.take_answers() {
            if let Some(waiting) = self.clients.remove(&client) {
                if let (Some(proposed), Answer::Replies(_) | Answer::Done(_)) =
                    (waiting.proposed, &answer)
                {
                    self.inbox.metrics().commit.observe(proposed.elapsed());
                }
                waiting.responder.send(answer);
            } else if let Some(clients) = self.inbox.redis_clients().get() {
                let applied = self.replica.machine().applied().index;
                let changes = self.announcements.confirmed(client, &answer, applied);
                clients.waiters().announce(&changes);
            }
        }
    }

    /// Stops the replica for a repair if it still needs the snapshot that ends at `index`.
    fn require_entry(&self, index: Index) -> Result<(), NodeError> {
        if self.replica.core().committed() < index {
            Err(NodeError::NoSpaceForSnapshot)
        } else {
            Ok(())
        }
    }

    fn disconnected(&mut self, peer: NodeId) -> Result<(), NodeError> {
        self.peers.learn(self.replica.machine().registry());
        let now = self.started.elapsed();
        self.replica.observe(peer, now, Liveness::Disconnected);
        self.step(Event::Tick)
    }

    /// Registers a client that waits for an answer, and returns its id for the replica.
    fn client(&mut self, responder: ResponseSender, proposed: Option<Instant>) -> Client {
        let client = responder.id;
        let waiting = WaitingClient {
            responder,
            proposed,
        };
        self.clients.insert(client, waiting);
        client
    }

    fn now(&self) -> Now {
        Now {
            time: self.started.elapsed(),
            wall_ms: now_ms(),
        }
    }

    /// Passes an event to the replica. Then checks the speed of the disk, before the next event can
    /// propose further entries.
    fn step(&mut self, event: Event) -> Result<(), NodeError> {
        self.step_replica(event)?;
        self.transfer_if_disk_is_slow()
    }

    /// Passes an event to the replica. Sends the replica's messages and answers at once, and keeps
    /// the writes for [`Node::handle_actions`].
    fn step_replica(&mut self, event: Event) -> Result<(), NodeError> {
        let now = self.now();
        for (peer, (arrived, hint)) in self.inbox.keep_alives().take() {
            self.replica.observe(peer, arrived - self.started, hint);
        }
        let mut actions = self.replica.step(now, event)?;
        let delayed_until = self.replica.core().delayed_until();
        if delayed_until > now.time {
            self.inbox.expect_delay(self.started + delayed_until);
        }

        let mut refusals = Vec::new();
        for (to, message) in actions.messages.drain(..) {
            if let Some(refusal) = self.send(to, message) {
                refusals.push((to, refusal));
            }
        }

        // Publish the current leader before the answers are sent. So a client that has received an
        // answer never sees an older leader.
        self.publish_leadership();
        self.report_applied(&mut actions);
        self.send_answers();
        if let Some(registry) = actions.registry.take() {
            self.peers.learn(&registry);
            self.shared.learn(&registry);
        }

        for peer in actions.outrun.drain(..) {
            tracing::warn!(
                peer,
                "the peer needs another snapshot, because the log entries that it lacks take too much disk space: check its disk and network, and the free space of this node"
            );
        }

        self.observer.observe(self.replica.core());
        self.observer.check_clock(self.replica.clock_skew_ms());
        if let Some(write) = &actions.write
            && let Some(snapshot) = &write.snapshot
        {
            self.observer.installed(snapshot);
            self.report_skipped_entries();
            if let Some(clients) = self.inbox.redis_clients().get() {
                let reader = self.replica.machine().engine().latest();
                clients.settings().suspend_exceeded_limit(reader);
            }
        }

        self.stop = self.stop.or(actions.stop);
        if actions != Actions::default() {
            self.actions.push(actions);
        }

        for (to, refusal) in refusals {
            self.step_replica(Event::Peer(to, refusal))?;
        }
        Ok(())
    }

    /// Tells the Redis clients about the applied changes and the new entries, and passes on the
    /// messages.
    fn report_applied(&mut self, actions: &mut Actions) {
        let changes = std::mem::take(&mut actions.applied);
        let broadcasts = std::mem::take(&mut actions.broadcasts);
        if let Some(clients) = self.inbox.redis_clients().get() {
            let messages = broadcasts.iter().map(|(_, messages)| &messages[..]);
            clients.report_changes(changes.ops(), messages);

            for (id, messages) in broadcasts {
                if id > self.last_at_start {
                    clients.post(messages.into());
                }
            }

            // A follower whose disk stalls would not learn that its pop is committed. On a fast
            // disk, the commit comes as soon as the confirmation would.
            let waiters = clients.waiters();
            if waiters.exist() && self.replica.is_leader() && self.syncs.are_slow() {
                for entry in actions.write.iter().flat_map(|write| &write.entries) {
                    self.announcements.add(entry, waiters);
                }
            }
        }
    }

    /// Tells the Redis clients that a snapshot or a repair has skipped changes and messages.
    fn report_skipped_entries(&self) {
        if let Some(clients) = self.inbox.redis_clients().get() {
            let reader = self.replica.machine().engine().latest();
            clients.copy_gate().load(reader);
            clients.report_skipped_changes();
        }
    }

    fn publish_leadership(&mut self) {
        let core = self.replica.core();
        let leadership = Leadership {
            term: core.hard_state().term,
            leader: core.leader(),
            epoch: self.replica.machine().epoch(),
            attestation: Arc::clone(self.replica.machine().attestation()),
            clock: self.replica.steady_clock().map(|steady| TikvClock {
                steady,
                started: self.started,
                offset_ms: self.replica.machine().time().offset_ms,
            }),
        };
        if self.leadership != leadership {
            // A follower ignores the snapshot of a former leader, and cannot receive another one in
            // the meantime.
            if !self.replica.is_leader() {
                self.peers.cancel_snapshots();
            }
            self.shared.set_leadership(leadership.clone());
            self.leadership = leadership;
        }
    }

    /// Appends all entries that the replica has returned since the last call of this function.
    fn handle_actions(&mut self) -> Result<(), NodeError> {
        if self.log.keep_purged(self.replica.first_kept()) {
            self.states.write_log(|| self.log.reclaim())?;
        }

        let mut writes = std::mem::take(&mut self.unwritten);
        for actions in std::mem::take(&mut self.actions) {
            writes.extend(actions.write);
            self.purge = actions.purge.or(self.purge.take());
            if let Some(index) = actions.flush {
                self.flush(index);
            }
            for (to, indexes) in actions.load {
                self.load(to, indexes);
            }
        }
        self.append(writes)?;

        // A purge concerns only durable entries, so it can overtake the unwritten ones and make
        // room for them.
        if let Some((last, configuration)) = &self.purge {
            let purge = || {
                self.log.purge(*last, configuration)?;
                self.log.reclaim()
            };
            if self.states.write_log(purge)? {
                self.purge = None;
            }
        }

        match self.unwritten_since {
            Some(since) if since.elapsed() >= MAX_UNWRITTEN_TIME => {
                self.step(Event::Stalled)?;
                Err(NodeError::NoSpaceForLog)
            }
            _ => Ok(()),
        }
    }

    /// Appends `writes` to the log and requests a sync. Keeps them in `unwritten` if the disk is
    /// too full.
    fn append(&mut self, writes: Vec<raft::Write>) -> Result<(), NodeError> {
        let Some(number) = writes.last().map(|write| write.number) else {
            return Ok(());
        };

        let entries = || writes.iter().flat_map(|write| &write.entries);
        let bytes = entries().map(raft::Entry::size).sum::<usize>() as u64;
        let began = Instant::now();
        if !self.states.append_log(bytes, || self.log.append(&writes))? {
            self.unwritten = writes;
            self.unwritten_since.get_or_insert_with(Instant::now);
            return Ok(());
        }
        self.unwritten_since = None;

        let metrics = self.inbox.metrics();
        metrics.log_appends.inc();
        let entries = entries().count();
        metrics.log_entries.inc_by(entries as u64);
        let append = Append {
            number,
            bytes,
            began,
        };
        self.inbox
            .disk_speeds()
            .record(bytes, began, Instant::now());
        self.syncs.request(&self.log, append, entries);
        Ok(())
    }

    /// Tells the replica which writes have become durable. Waits for a sync that is overdue.
    fn finish_syncs(&mut self) -> Result<(), NodeError> {
        let mut durable = self.syncs.take_durable()?;
        if let Some(overdue) = self.syncs.take_overdue() {
            self.step(Event::Stalled)?;
            self.log.sync()?;
            let speeds = self.inbox.disk_speeds();
            speeds.record(overdue.bytes, overdue.began, Instant::now());
            // Begin the transfer first. Entries that are proposed after this sync would need
            // another one, and the transfer would time out.
            self.transfer_if_disk_is_slow()?;
            durable = Some(overdue.number);
        }
        durable.map_or(Ok(()), |number| self.step(Event::Persisted(number)))
    }

    /// Transfers the leadership if this node leads, its disk is slow, and a majority has fast
    /// disks.
    fn transfer_if_disk_is_slow(&mut self) -> Result<(), NodeError> {
        let core = self.replica.core();
        let speeds = self.inbox.disk_speeds();
        if !speeds.take_alarm() {
            return Ok(());
        }

        let fast = speeds.fast_majority(core.configuration().membership, Instant::now());
        let peers = core.matched().filter(|(peer, _)| fast.contains(peer));
        let Some((to, _)) = peers.max_by_key(|&(_, matched)| matched) else {
            return Ok(());
        };

        tracing::warn!(
            to,
            "transferring the leadership, because the disk of this node is slow: check the disk"
        );
        // No client waits for the answer. If the transfer fails, the next slow operation starts
        // another one.
        self.step_replica(Event::AdminCommand(
            self.inbox.new_id(),
            AdminCommand::Transfer(Some(to)),
        ))
    }

    /// Sends a message to a peer. If the message is a forwarded request and cannot be sent, returns
    /// the refusal that a busy peer would send.
    fn send(&mut self, to: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        if let PeerMessage::Raft(envelope) = &message
            && let Message::InstallSnapshot { snapshot, .. } = &envelope.message
        {
            let data = self.replica.snapshot(snapshot.id).cloned();
            self.peers
                .send_snapshot(to, message, data, self.inbox.clone());
            None
        } else {
            self.peers.send(to, message)
        }
    }

    /// Syncs the engine on another thread. `index` is the last log entry that the engine contains.
    fn flush(&self, index: Index) {
        let engine = Arc::clone(self.replica.machine().engine());
        let inbox = self.inbox.clone();
        run_in_background(move || {
            let synced = engine.sync().map(drop);
            inbox.send(NodeRequest::Flushed(Arc::downgrade(&engine), index, synced));
        });
    }

    /// Reads log entries from the start of the range `indexes` for a peer, on another thread. Reads
    /// at most one segment.
    fn load(&self, to: NodeId, indexes: RangeInclusive<Index>) {
        let reader = self.log.reader(indexes);
        let inbox = self.inbox.clone();
        run_in_background(move || {
            let entries = reader.and_then(|reader| {
                let warn = |error: &raft_log::Error| tracing::warn!(to, %error, "cannot read old log entries, so the peer needs another snapshot");
                reader.read().inspect_err(warn).ok()
            });
            inbox.send(NodeRequest::Loaded(to, entries.unwrap_or_default()));
        });
    }

    fn flushed(
        &mut self,
        engine: &Weak<dyn StateEngine>,
        index: Index,
        synced: Result<(), storage::Error>,
    ) -> Result<(), NodeError> {
        // The sync of an engine that a snapshot has replaced says nothing about the current engine.
        if !engine.ptr_eq(&Arc::downgrade(self.replica.machine().engine())) {
            return self.step(Event::Flushed(0));
        }
        synced?;
        self.step(Event::Flushed(index))
    }

    fn status(&self) -> Status {
        let core = self.replica.core();
        Status {
            id: core.id(),
            role: core.role(),
            term: core.hard_state().term,
            leader: core.leader(),
            last: core.last(),
            committed: core.committed(),
            applied: self.replica.machine().applied().index,
            hash: self.replica.machine().hash(),
            clock_skew_ms: self.replica.clock_skew_ms(),
        }
    }

    fn full_status(&mut self) -> (Status, DataStatus) {
        (self.status(), self.data_status())
    }

    fn send_claim(&self, index: Index, answer: oneshot::Sender<Option<attestation::Hash>>) {
        // The client may have disconnected.
        let _ = answer.send(self.replica.machine().claim_message(index));
    }

    /// Returns the figures for INFO. Computing them can take milliseconds, so a flood of requests
    /// shares one result until the data changes.
    fn data_status(&mut self) -> DataStatus {
        let machine = self.replica.machine();
        let applied = machine.applied().index;
        if let Some((at, index, status)) = &self.data_status
            && *index == applied
            && at.elapsed() < MAX_WAIT
        {
            return status.clone();
        }

        let status = DataStatus {
            summary: commands::keyspace::Summary::read_engine(
                machine.engine().latest(),
                machine.time(),
            ),
            removed: self.replica.removed(),
            maintenance_error: self
                .states
                .stats()
                .and_then(|stats| stats.maintenance_error),
        };
        self.data_status = Some((Instant::now(), applied, status.clone()));
        status
    }

    /// Returns figures that may be [`MAX_WAIT`] old, because each `WAIT` asks for a report too.
    fn storage_metrics(&mut self) -> StorageMetrics {
        self.storage_metrics
            .take_if(|(at, _)| at.elapsed() >= MAX_WAIT);
        let (_, metrics) = self.storage_metrics.get_or_insert_with(|| {
            let clients = self.inbox.redis_clients().get();
            let metrics = StorageMetrics {
                memory_limit: clients.and_then(|clients| clients.settings().data().memory_limit),
                records: commands::keyspace::Footprint::of_engine(
                    self.replica.machine().engine().latest(),
                )
                .ok(),
                evicted_keys: self.replica.removed().evicted,
                memory: Some(Arc::clone(self.states.memory())),
                disk: self.states.disk(),
                engine: self.states.stats(),
            };
            (Instant::now(), metrics)
        });
        metrics.clone()
    }

    fn report(&mut self) -> Report {
        let storage = self.storage_metrics();
        let core = self.replica.core();
        let now = self.now().time;
        let progress = core.progress().map(|peer| {
            let silent = if peer.node == core.id() {
                Duration::ZERO
            } else {
                now.saturating_sub(peer.heard)
            };
            let matched = peer.matched;
            (peer.node, MemberProgress { matched, silent })
        });
        let leader_silent = if self.replica.is_leader() {
            Duration::ZERO
        } else {
            now.saturating_sub(core.heard_from_leader())
        };

        let safe_points = safe_points::read(self.replica.machine().engine().latest());
        Report {
            silent_members: self.replica.silent_members().collect(),
            disconnected_members: self.replica.disconnected_members().collect(),
            untrusted: self.shared.read().untrusted.clone(),
            agreed: self.replica.machine().agreed(),
            status: self.status(),
            first: core.compacted().index + 1,
            log: self.log.stats(),
            storage,
            leader_silent,
            configuration: core.configuration().membership.clone(),
            progress: progress.collect(),
            safe_point: safe_points.ok().flatten().map(|points| points.safe_point()),
        }
    }

    /// Syncs the engine and closes the log. Clients that still wait see their channel close, which
    /// means that the outcome is unknown.
    fn close(self) -> Result<(), NodeError> {
        self.replica.machine().engine().sync()?;
        self.log.close()?;
        Ok(())
    }
}

fn check_damage(states: &StateDirs) -> Result<(), NodeError> {
    match states.damage() {
        Some(damage) => Err(NodeError::FoundDamage(damage)),
        None => Ok(()),
    }
}
