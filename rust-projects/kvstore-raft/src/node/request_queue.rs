//! The queues of requests for a node's thread, and the limits on them.
//!
//! Clients and peers have separate quotas, so a flood of client requests cannot hold up Raft's
//! messages. A client's request that exceeds the quota waits, and its connection reads no further
//! request meanwhile. An accepted request uses the quota until it is answered. A peer's message
//! that exceeds the quota waits too, and delays the later messages of its stream.
//!
//! ```text
//!   clients --- no quota: wait ---> clients' queue --.
//!                                                    |--> node: takes from the others' queue first,
//!   peers ----- no quota: wait ---> others' queue ---'    but every eighth turn belongs to the clients
//!   disk, operators --------------> (few)
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use executor::RunningScripts;
use parking_lot::{Condvar, Mutex};
use percolator::Timestamp;
use raft::{Configuration, Envelope, Index, LogId, NodeId, Role, Term};
use redis_replica::Answer;
use replica::{
    AdminCommand, Changes, PeerMessage, ReceivedSnapshot, Request, Snapshot, StateEngine,
    StateMachineError,
};
use resp::Reply;
use resp_server::{Client, Clients};
use storage::file::{FileSystem, RealFs};
use storage::pool::Pressure;
use tokio::sync::{oneshot, watch};

use super::arrivals::Arrivals;
use super::quota::{Limit, Permit, Quota};
use super::slow_disk::DiskSpeeds;
use super::timed_files::Timed;
use crate::metrics::{Consistency, Metrics};

/// Limits on client requests that are not answered yet. The leader refuses a request that has
/// waited for seconds, so a longer queue would not help.
const CLIENTS: Limit = Limit {
    count: 16_384,
    bytes: 32 << 20,
};
/// Maximum number of writes among these. The replica refuses writes beyond its window, which also
/// holds the node's own.
const MAX_WRITES: usize = replica::WINDOW as usize / 4 * 3;
/// Limits on peers' messages that the node's thread has not taken from the queue yet.
const PEERS: Limit = Limit {
    count: 4096,
    bytes: 256 << 20,
};
/// If both queues contain requests, the node's thread takes one in this many requests from the
/// clients' queue.
const CLIENTS_TURN: u32 = 8;

/// A request or message for the node's thread.
pub(crate) enum NodeRequest {
    /// A request that needs a log entry.
    Write(Request, ResponseSender),
    /// The reads of a Redis client.
    Read(Consistency, Vec<executor::Request>, ResponseSender),
    /// Asks whether this node leads. If it does, the response contains the applied state.
    ConfirmLeadership(ResponseSender),
    /// Changes that were computed from the applied state of this node.
    Changes(Changes, ResponseSender),
    /// A script, a long read or a sync of the log has ended on another thread.
    Finished,
    /// A peer's message.
    Peer(NodeId, PeerMessage),
    /// The start of a peer's stream of messages. The address of the peer may be new.
    Connected,
    /// The end of a peer's stream of messages.
    Disconnected(NodeId),
    /// Asks the node to stop for a repair if the engine in use has found damage.
    CheckDamage,
    /// The disk became full while the node received a snapshot whose last entry has this index.
    NoSpaceForSnapshot(Index),
    /// A snapshot that a peer has sent completely.
    Snapshot(Envelope, ReceivedSnapshot),
    /// The end of a snapshot transfer to a peer; true if the snapshot was delivered.
    SnapshotSent(NodeId, bool),
    /// Log entries that were read from the disk for a peer; none if they cannot be read.
    Loaded(NodeId, Vec<raft::Entry>),
    /// The end of an engine's sync. If the sync succeeded, the engine is durable up to the index.
    Flushed(Weak<dyn StateEngine>, Index, Result<(), storage::Error>),
    /// Asks for the node's status.
    Status(oneshot::Sender<(Status, DataStatus)>),
    /// Asks for a detailed report.
    Report(oneshot::Sender<Report>),
    /// Asks for the message of the claim that the log entry with this index has created.
    Claim(Index, oneshot::Sender<Option<attestation::Hash>>),
    /// An operator's command.
    AdminCommand(AdminCommand, ResponseSender),
    /// Asks for a snapshot of the whole state, for a backup.
    Export(oneshot::Sender<Result<Snapshot, StateMachineError>>),
    /// A peer reports that this node was removed from the cluster.
    Removed,
    /// Asks the node to stop, after handing over leadership if possible.
    Stop,
}

impl NodeRequest {
    /// Returns true for a question whose sender no longer waits for the answer.
    fn is_cancelled(&self) -> bool {
        match self {
            Self::Read(.., responder) | Self::ConfirmLeadership(responder) => {
                responder.answer.is_closed()
            }
            Self::Status(answer) => answer.is_closed(),
            Self::Report(answer) => answer.is_closed(),
            Self::Claim(_, answer) => answer.is_closed(),
            _ => false,
        }
    }

    /// Tells the client that the request was not executed. The sender of a question sees its
    /// channel close.
    fn refuse(self) {
        if let Self::Write(_, responder)
        | Self::Read(.., responder)
        | Self::ConfirmLeadership(responder)
        | Self::Changes(_, responder) = self
        {
            responder.send(Answer::NoLeader);
        }
    }
}

/// A detailed report for operators and metrics.
pub(crate) struct Report {
    pub(crate) status: Status,
    /// Index of the first entry in the log. If the log is empty, the index of the next entry.
    pub(crate) first: Index,
    /// Statistics of the log's files.
    pub(crate) log: raft_log::Stats,
    pub(crate) storage: resp_server::StorageMetrics,
    /// Time since the last message of the leader; 0 on the leader.
    pub(crate) leader_silent: Duration,
    /// The members of the cluster, according to the log.
    pub(crate) configuration: Configuration,
    /// The progress of each member. Only the leader has these values.
    pub(crate) progress: BTreeMap<NodeId, MemberProgress>,
    /// The members that Redis clients should avoid: learners, and voters that do not answer this
    /// node.
    pub(crate) silent_members: Vec<NodeId>,
    /// See [`replica::Replica::disconnected_members`].
    pub(crate) disconnected_members: Vec<NodeId>,
    /// The members that have stopped because they cannot be trusted, each with its evidence.
    pub(crate) untrusted: BTreeMap<NodeId, String>,
    /// See [`replica::StateMachine::agreed`].
    pub(crate) agreed: Index,
    /// Timestamp below which garbage collection may remove old versions; `None` if it cannot be
    /// read.
    pub(crate) safe_point: Option<Timestamp>,
}

/// The state of replication to one member, as the leader sees it.
pub(crate) struct MemberProgress {
    /// Index up to which the member's log matches the leader's log.
    pub(crate) matched: Index,
    /// Time since the member's last message.
    pub(crate) silent: Duration,
}

/// The statistics of a node's Redis data.
#[derive(Debug, Clone)]
pub(crate) struct DataStatus {
    pub(crate) summary: commands::Result<commands::keyspace::Summary>,
    pub(crate) removed: redis_replica::Removed,
    /// See [`storage::kvs::Stats::maintenance_error`].
    pub(crate) maintenance_error: Option<String>,
}

/// The status of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    /// The node's id.
    pub id: NodeId,
    /// Role of the node.
    pub role: Role,
    /// Current term of the node.
    pub term: Term,
    /// The current leader, if this node knows it.
    pub leader: Option<NodeId>,
    /// Term and index of the last entry in the node's log.
    pub last: LogId,
    /// Index of the last entry that the node knows to be committed.
    pub committed: Index,
    /// Index of the last entry that the node has applied.
    pub applied: Index,
    /// Hash of all applied changes. Nodes with the same `applied` have the same hash.
    pub hash: u64,
    /// Milliseconds by which the node's wall clock is ahead of the cluster's time; `None` if the
    /// node does not know this time.
    pub clock_skew_ms: Option<i64>,
}

/// Sends the response to a request, and holds the request's quota until then.
#[derive(Debug)]
pub(crate) struct ResponseSender {
    /// The request's id for the replica.
    pub(super) id: replica::Client,
    /// See [`replica::Successor::after`].
    pub(super) after: Option<replica::Client>,
    answer: oneshot::Sender<Answer>,
    permit: Option<Permit>,
    /// The connection of the Redis client that waits for the response.
    client: Option<Arc<Client>>,
}

impl ResponseSender {
    pub(crate) fn has_quota(&self) -> bool {
        self.permit.is_some()
    }

    pub(crate) fn send(self, answer: Answer) {
        // Return the quota first, so that the client can use it for its next request.
        drop(self.permit);
        // Count the replies at once: the node may compute replies for many clients before their
        // connections take them.
        if let (Some(client), Answer::Replies(replies)) = (&self.client, &answer) {
            let bytes = replies.iter().map(Reply::memory_bytes).sum();
            client.count_replies(bytes);
        }
        // The client may have disconnected.
        let _ = self.answer.send(answer);
    }
}

/// A request for the node's thread. A peer's message also holds a part of its quota
/// until the node's thread takes it.
type Item = (NodeRequest, Option<Permit>);

#[derive(Default)]
struct Queues {
    clients: VecDeque<Item>,
    others: VecDeque<Item>,
    /// Number of times that the node's thread has looked for a request. It wraps around.
    turn: u32,
    /// See [`raft::Core::expect_delay`].
    delayed_until: Option<Instant>,
    /// True while clients are refused, because the node's thread takes no requests.
    is_stuck: bool,
    /// True once the node's thread has started to take requests.
    has_started: bool,
    is_stop_requested: bool,
    /// True if the node's thread waits for a request, and has not been woken yet.
    is_waiting: bool,
    /// True once the node's thread has stopped.
    is_closed: bool,
}

impl Queues {
    fn take(&mut self) -> Option<NodeRequest> {
        self.turn = self.turn.wrapping_add(1);
        let item = if self.turn.is_multiple_of(CLIENTS_TURN) {
            self.clients.pop_front().or_else(|| self.others.pop_front())
        } else {
            self.others.pop_front().or_else(|| self.clients.pop_front())
        };
        item.map(|(input, _)| input)
    }
}

/// The state that both ends of the queues share.
#[derive(Default)]
struct Waiting {
    queues: Mutex<Queues>,
    arrived: Condvar,
    keep_alives: Arrivals,
    disk_speeds: Arc<DiskSpeeds>,
    stalls: watch::Sender<()>,
    redis_clients: OnceLock<Arc<Clients>>,
    running_scripts: RunningScripts,
    next_id: AtomicU64,
}

/// The receiving end of the queues, for the node's thread.
pub(crate) struct RequestReceiver(Arc<Waiting>);

impl RequestReceiver {
    /// Returns the next request, if there is one.
    pub(crate) fn try_next(&self) -> Option<NodeRequest> {
        self.0.queues.lock().take()
    }

    /// Drops the queued requests that do not have to be kept until a repair ends. Otherwise they
    /// would pile up, and a received snapshot would keep the disk space that the repair needs.
    /// Requests of Redis clients stay, because they have a quota.
    pub(super) fn drop_during_repair(&self) {
        let must_wait = |(request, _): &Item| {
            matches!(
                request,
                NodeRequest::Write(..)
                    | NodeRequest::Read(..)
                    | NodeRequest::Removed
                    | NodeRequest::Stop
            )
        };

        let mut queues = self.0.queues.lock();
        queues.clients.retain(must_wait);
        queues.others.retain(must_wait);
    }

    /// Returns whether the node was asked to stop. Stays true if a replica takes the stop request
    /// from the queue and then fails.
    pub(super) fn is_stop_requested(&self) -> bool {
        self.0.queues.lock().is_stop_requested
    }

    /// Returns the next request. Waits up to `timeout` for it.
    pub(crate) fn next(&self, timeout: Duration) -> Option<NodeRequest> {
        let mut queues = self.0.queues.lock();
        queues.has_started = true;

        let is_empty = |queues: &mut Queues| {
            queues.is_waiting = queues.clients.is_empty() && queues.others.is_empty();
            queues.is_waiting
        };
        self.0
            .arrived
            .wait_while_for(&mut queues, is_empty, timeout);
        queues.take()
    }
}

impl Drop for RequestReceiver {
    fn drop(&mut self) {
        let mut queues = self.0.queues.lock();
        queues.is_closed = true;
        let mut dropped = std::mem::take(&mut queues.clients);
        dropped.append(&mut queues.others);
        drop(queues);

        for (request, _permit) in dropped {
            request.refuse();
        }
    }
}

/// The sending end of the queues, for all services.
#[derive(Clone)]
pub(crate) struct NodeHandle {
    waiting: Arc<Waiting>,
    clients: Arc<Quota>,
    peers: Arc<Quota>,
    metrics: Arc<Metrics>,
}

impl NodeHandle {
    /// Creates the queues, and returns both ends.
    #[cfg(test)]
    pub(crate) fn new() -> (Self, RequestReceiver) {
        Self::within(usize::MAX)
    }

    /// Creates the queues for clients with a memory budget of `budget_bytes`, and returns both
    /// ends. The quota depends on the budget, because a request stays in the queue when the
    /// node closes its connection to free memory.
    pub(crate) fn within(budget_bytes: usize) -> (Self, RequestReceiver) {
        let bytes = CLIENTS.bytes.min(budget_bytes / 2);
        Self::with_limits(Limit { bytes, ..CLIENTS }, PEERS)
    }

    /// Creates the queues with these limits on the requests of clients and on the messages of
    /// peers, and returns both ends.
    pub(crate) fn with_limits(clients: Limit, peers: Limit) -> (Self, RequestReceiver) {
        let waiting = Arc::<Waiting>::default();
        let inbox = Self {
            waiting: Arc::clone(&waiting),
            clients: Arc::new(Quota::new(clients)),
            peers: Arc::new(Quota::new(peers)),
            metrics: Arc::default(),
        };
        (inbox, RequestReceiver(waiting))
    }

    /// Returns the keep-alives of peers. They do not wait in a queue.
    pub(super) fn keep_alives(&self) -> &Arrivals {
        &self.waiting.keep_alives
    }

    /// Returns the speed of the disks of this node and its peers.
    pub(super) fn disk_speeds(&self) -> &DiskSpeeds {
        &self.waiting.disk_speeds
    }

    /// Returns a file system through which the node notices that its disk is slow.
    pub(crate) fn timed_files(&self) -> Arc<dyn FileSystem> {
        Arc::new(Timed {
            inner: RealFs,
            speeds: Arc::clone(&self.waiting.disk_speeds),
        })
    }

    /// Returns the connections and the settings of the Redis service, once it has started.
    pub(crate) fn redis_clients(&self) -> &OnceLock<Arc<Clients>> {
        &self.waiting.redis_clients
    }

    /// Returns true if the index may not grow any further.
    pub(crate) fn is_memory_exhausted(&self) -> bool {
        let clients = self.redis_clients().get();
        clients.is_some_and(|clients| clients.settings().memory().pressure() == Pressure::Exhausted)
    }

    /// Returns the scripts that this node runs as the leader.
    pub(crate) fn running_scripts(&self) -> &RunningScripts {
        &self.waiting.running_scripts
    }

    /// Returns the node's metrics.
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Returns the quota of client requests.
    pub(crate) fn clients(&self) -> &Quota {
        &self.clients
    }

    /// Returns the quota of peers' messages.
    pub(crate) fn peers(&self) -> &Quota {
        &self.peers
    }

    /// Returns whether the node's thread has started to take requests.
    pub(crate) fn has_started(&self) -> bool {
        self.waiting.queues.lock().has_started
    }

    /// Returns a number that changes whenever the node's thread looks for a request.
    pub(super) fn turn(&self) -> u32 {
        self.waiting.queues.lock().turn
    }

    /// Announces that a large entry may keep the node's thread busy until `until`.
    pub(super) fn expect_delay(&self, until: Instant) {
        self.waiting.queues.lock().delayed_until = Some(until);
    }

    /// Returns the time that is left of the delay from [`NodeHandle::expect_delay`].
    pub(super) fn remaining_delay(&self) -> Duration {
        let until = self.waiting.queues.lock().delayed_until;
        until.map_or(Duration::ZERO, |until| {
            until.saturating_duration_since(Instant::now())
        })
    }

    /// Returns whether clients are refused, because the node's thread takes no requests.
    pub(crate) fn is_stuck(&self) -> bool {
        self.waiting.queues.lock().is_stuck
    }

    /// Begins or ends refusing the requests of clients.
    pub(super) fn set_stuck(&self, is_stuck: bool) {
        self.waiting.queues.lock().is_stuck = is_stuck;
        if is_stuck {
            let queued = std::mem::take(&mut self.waiting.queues.lock().clients);
            for (request, _permit) in queued {
                request.refuse();
            }
            self.waiting.stalls.send_replace(());
        }
    }

    /// Returns a receiver that is notified whenever the node's thread gets stuck. The listeners
    /// then close the connections of their clients, because nothing else can end a request that
    /// the thread has already taken.
    pub(crate) fn stalls(&self) -> watch::Receiver<()> {
        self.waiting.stalls.subscribe()
    }

    /// Adds a request to its queue. Returns false if the node has stopped.
    pub(crate) fn send(&self, input: NodeRequest) -> bool {
        self.put(input, None)
    }

    fn put(&self, input: NodeRequest, permit: Option<Permit>) -> bool {
        let is_queued = self.enqueue(input, permit);
        self.wake();
        is_queued
    }

    /// Adds a request to its queue, but does not wake the node's thread. Returns false if the node
    /// has stopped.
    fn enqueue(&self, input: NodeRequest, permit: Option<Permit>) -> bool {
        let is_from_client = matches!(
            input,
            NodeRequest::Write(..)
                | NodeRequest::Read(..)
                | NodeRequest::Status(_)
                | NodeRequest::Claim(..)
                | NodeRequest::ConfirmLeadership(_)
                | NodeRequest::Changes(..)
        );

        let mut queues = self.waiting.queues.lock();
        if queues.is_closed {
            drop(queues);
            input.refuse();
            return false;
        }
        if is_from_client && queues.is_stuck {
            input.refuse();
            return true;
        }

        let queue = if is_from_client {
            &mut queues.clients
        } else {
            &mut queues.others
        };
        // Questions have no quota, so those of closed connections must not make the queue grow.
        if queue.len() == queue.capacity() {
            queue.retain(|(request, _)| !request.is_cancelled());
        }
        queue.push_back((input, permit));
        true
    }

    fn wake(&self) {
        // A notification is a system call, even if no thread waits.
        let is_waiting = std::mem::take(&mut self.waiting.queues.lock().is_waiting);
        if is_waiting {
            self.waiting.arrived.notify_one();
        }
    }

    /// Adds a peer's message with a size of `bytes` to the queue, after waiting for the quota.
    /// Returns false if the node has stopped.
    pub(crate) async fn peer(&self, from: NodeId, message: PeerMessage, bytes: usize) -> bool {
        let permit = self.peers.acquire(bytes).await;
        self.put(NodeRequest::Peer(from, message), Some(permit))
    }

    /// Returns an id that no request has had.
    pub(crate) fn new_id(&self) -> replica::Client {
        self.waiting.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Lets the leader execute a request. The replies count towards the memory of `client`.
    pub(crate) async fn write(&self, request: Request, client: Option<Arc<Client>>) -> Answer {
        self.write_after(self.new_id(), None, request, client).await
    }

    /// Works like [`NodeHandle::write`] for the request `id`, which may be the
    /// [successor](replica::Successor) of the one `after`.
    pub(crate) async fn write_after(
        &self,
        id: replica::Client,
        after: Option<replica::Client>,
        request: Request,
        client: Option<Arc<Client>>,
    ) -> Answer {
        let bytes = request.size().max(self.clients.limit().bytes / MAX_WRITES);
        let write = |sender| {
            NodeRequest::Write(
                request,
                ResponseSender {
                    id,
                    after,
                    client,
                    ..sender
                },
            )
        };
        let arrived = Instant::now();
        let answer = self.admit(bytes, write).await;

        // The connection repeats a refused successor, so its client notices nothing.
        if after.is_none() || !matches!(answer, Answer::Refused(_) | Answer::NoLeader) {
            self.metrics
                .answered(Consistency::Write, &answer, arrived.elapsed());
        }
        answer
    }

    /// Works like [`NodeHandle::write`] for a request of the node itself, which needs no quota and
    /// which the metrics do not count.
    pub(crate) async fn write_internal(&self, request: Request) -> Answer {
        self.answer(None, |responder| NodeRequest::Write(request, responder))
            .await
    }

    /// Executes reads on this node. The replies count towards the memory of `client`. Without a
    /// client, the reads need no quota, and the metrics do not count them.
    pub(crate) async fn read(
        &self,
        kind: Consistency,
        requests: &[executor::Request],
        client: Option<Arc<Client>>,
    ) -> Answer {
        let is_internal = client.is_none();
        let bytes = requests.iter().map(executor::Request::memory_bytes).sum();
        let read = |sender| {
            NodeRequest::Read(kind, requests.to_vec(), ResponseSender { client, ..sender })
        };
        if is_internal {
            return self.answer(None, read).await;
        }
        let arrived = Instant::now();
        let answer = self.admit(bytes, read).await;
        self.metrics.answered(kind, &answer, arrived.elapsed());
        answer
    }

    /// Sends a request of `bytes` bytes once the clients' quota allows it.
    async fn admit(
        &self,
        bytes: usize,
        request: impl FnOnce(ResponseSender) -> NodeRequest,
    ) -> Answer {
        let permit = self.clients.acquire(bytes).await;
        self.answer(Some(permit), request).await
    }

    /// Takes a part of the clients' quota for a change with a size of `bytes`. Waits until enough
    /// is left.
    pub(crate) async fn permit(&self, bytes: usize) -> Permit {
        self.clients.acquire(bytes).await
    }

    /// Asks whether this node leads. If it does, the answer contains the applied state.
    pub(crate) async fn lead(&self) -> Answer {
        self.answer(None, NodeRequest::ConfirmLeadership).await
    }

    /// Sends an empty read, which the metrics do not count. It has replies once this node has
    /// applied all acknowledged writes.
    pub(crate) async fn catch_up(&self) -> Answer {
        self.read(Consistency::Read, &[], None).await
    }

    /// Applies changes that were computed from the applied state of this node.
    pub(crate) async fn commit_changes(&self, changes: Changes) -> Answer {
        let proposals = |responder| NodeRequest::Changes(changes, responder);
        self.answer(None, proposals).await
    }

    /// Carries out an operator's command, if this node leads.
    pub(crate) async fn admin_command(&self, admin_command: AdminCommand) -> Answer {
        let admin_command = |responder| NodeRequest::AdminCommand(admin_command, responder);
        self.answer(None, admin_command).await
    }

    /// Sends a request and returns its answer. The request holds `permit`, its part of the quota,
    /// until it is answered. Returns [`Answer::Unknown`] if the node takes the request, and
    /// stops before it answers.
    async fn answer(
        &self,
        permit: Option<Permit>,
        input: impl FnOnce(ResponseSender) -> NodeRequest,
    ) -> Answer {
        let (answer, answered) = oneshot::channel();
        let responder = ResponseSender {
            id: self.new_id(),
            after: None,
            answer,
            permit,
            client: None,
        };
        self.enqueue(input(responder), None);

        // Let the other connections add their requests first, so that the node's thread wakes once
        // for all of them.
        let wake = WakeOnDrop(self);
        tokio::task::yield_now().await;
        drop(wake);
        answered.await.unwrap_or(Answer::Unknown)
    }

    /// Returns the node's status; `None` if it has stopped or is stuck.
    pub(crate) async fn status(&self) -> Option<(Status, DataStatus)> {
        self.question(NodeRequest::Status).await
    }

    async fn question<T>(
        &self,
        input: impl FnOnce(oneshot::Sender<T>) -> NodeRequest,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.put(input(sender), None);
        receiver.await.ok()
    }

    /// Returns a detailed report; `None` if the node has stopped.
    pub(crate) async fn report(&self) -> Option<Report> {
        self.question(NodeRequest::Report).await
    }

    /// Returns the message of the claim that the log entry `index` has created, if the node knows
    /// it.
    pub(crate) async fn claim_message(&self, index: Index) -> Option<attestation::Hash> {
        self.question(|answer| NodeRequest::Claim(index, answer))
            .await?
    }

    /// Returns a snapshot of the whole state; `None` if the node has stopped.
    pub(crate) async fn export(&self) -> Option<Result<Snapshot, StateMachineError>> {
        self.question(NodeRequest::Export).await
    }

    /// Asks the node to stop.
    pub(crate) fn stop(&self) {
        self.waiting.queues.lock().is_stop_requested = true;
        self.send(NodeRequest::Stop);
    }
}

/// Wakes the node's thread when it is dropped, also if the request is cancelled.
struct WakeOnDrop<'a>(&'a NodeHandle);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use raft::Refused;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn limit(count: usize, bytes: usize) -> Limit {
        Limit { count, bytes }
    }

    fn request(bytes: usize) -> Request {
        Request::Execute(vec![0; bytes].into())
    }

    /// Returns the answer to a request if it has arrived already, and `None` otherwise.
    async fn state<F: Future + Unpin>(question: &mut F) -> Option<F::Output> {
        tokio::time::timeout(Duration::ZERO, question).await.ok()
    }

    fn answer(incoming: &RequestReceiver) {
        match incoming.next(TIMEOUT) {
            Some(NodeRequest::Write(_, responder)) => responder.send(Answer::Replies(Vec::new())),
            _ => panic!("expected a client's request"),
        }
    }

    #[tokio::test]
    async fn only_redis_and_stop_requests_stay_queued_during_a_repair() {
        let (inbox, incoming) = NodeHandle::new();
        let mut read = pin!(inbox.write(request(1), None));
        let mut lead = pin!(inbox.lead());
        let mut export = pin!(inbox.export());
        assert_eq!(state(&mut read).await, None);
        assert_eq!(state(&mut lead).await, None);
        assert!(state(&mut export).await.is_none());
        inbox.stop();
        incoming.drop_during_repair();
        assert_eq!(state(&mut read).await, None);
        assert_eq!(state(&mut lead).await, Some(Answer::Unknown));
        assert!(matches!(state(&mut export).await, Some(None)));
        assert!(matches!(incoming.try_next(), Some(NodeRequest::Stop)));
    }

    #[tokio::test]
    async fn cancelled_request_still_wakes_the_node_thread() {
        let (inbox, _incoming) = NodeHandle::new();
        inbox.waiting.queues.lock().is_waiting = true;
        tokio::select! {
            biased;
            _ = inbox.lead() => panic!("the request must wait for its answer"),
            () = std::future::ready(()) => {}
        }
        assert!(!inbox.waiting.queues.lock().is_waiting);
    }

    #[tokio::test]
    async fn cancelled_questions_do_not_fill_the_queue() {
        let (inbox, incoming) = NodeHandle::new();
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for _ in 0..1000 {
            assert!(pin!(inbox.lead()).poll(&mut context).is_pending());
            assert!(pin!(inbox.status()).poll(&mut context).is_pending());
            tokio::task::yield_now().await;
        }
        let queued = std::iter::from_fn(|| incoming.try_next()).count();
        assert!(queued < 100);
    }

    #[tokio::test]
    async fn requests_of_closed_connections_stay_within_the_budget() {
        let (inbox, incoming) = NodeHandle::within(1 << 20);
        for _ in 0..20 {
            state(&mut pin!(inbox.write(request(100_000), None))).await;
        }
        assert_eq!(std::iter::from_fn(|| incoming.try_next()).count(), 5);
    }

    #[tokio::test]
    async fn writes_beyond_the_window_of_the_replica_wait() {
        let (inbox, incoming) = NodeHandle::new();
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for _ in 0..replica::WINDOW {
            let write = tokio::task::unconstrained(inbox.write(request(1), None));
            assert!(pin!(write).poll(&mut context).is_pending());
        }

        let queued = std::iter::from_fn(|| incoming.try_next()).count();
        assert_eq!(queued, MAX_WRITES);
    }

    #[test]
    fn stop_flag_stays_set_after_the_stop_request_leaves_the_queue() {
        let (inbox, incoming) = NodeHandle::new();
        inbox.stop();
        assert!(incoming.try_next().is_some());
        assert!(incoming.is_stop_requested());
    }

    #[tokio::test]
    async fn requests_over_the_count_limit_wait() {
        let (inbox, incoming) = NodeHandle::with_limits(limit(1, 1 << 20), limit(1, 1));
        let mut first = pin!(inbox.write(request(1), None));
        let mut second = pin!(inbox.write(request(1), None));
        assert_eq!(state(&mut first).await, None);

        // The quota is in use until the answer, not only until the node takes the request.
        let Some(NodeRequest::Write(_, taken)) = incoming.next(TIMEOUT) else {
            panic!("expected the first request");
        };
        assert_eq!(state(&mut second).await, None);
        assert!(incoming.try_next().is_none());

        taken.send(Answer::Unknown);
        assert_eq!(state(&mut second).await, None);
        assert!(incoming.try_next().is_some());
    }

    #[tokio::test]
    async fn oversized_request_waits_until_the_queue_is_empty() {
        let (inbox, incoming) = NodeHandle::with_limits(limit(10, 10_000), limit(1, 1));
        let mut first = pin!(inbox.write(request(6000), None));
        let mut huge = pin!(inbox.write(request(20_000), None));
        assert_eq!(state(&mut first).await, None);
        assert_eq!(state(&mut huge).await, None);

        answer(&incoming);
        assert!(incoming.try_next().is_none());
        assert_eq!(state(&mut huge).await, None);
        assert_eq!(inbox.clients.used(), limit(1, 10_000));

        answer(&incoming);
        assert_eq!(inbox.clients.used(), limit(0, 0));
    }

    #[tokio::test]
    async fn client_requests_do_not_delay_peer_messages() {
        let (inbox, incoming) = NodeHandle::with_limits(limit(100, 1 << 20), limit(10, 1000));
        let asks: Vec<_> = (0..200)
            .map(|_| {
                let inbox = inbox.clone();
                tokio::spawn(async move { inbox.write(request(1), None).await })
            })
            .collect();
        while inbox.clients.used().count < 100 {
            tokio::task::yield_now().await;
        }
        assert!(inbox.peer(2, PeerMessage::Removed, 1000).await);
        let mut taken = (0..2).filter_map(|_| incoming.try_next());
        let is_peers = |input: NodeRequest| matches!(input, NodeRequest::Peer(..));
        assert!(
            taken.any(is_peers),
            "a peer's message is taken before most requests of clients"
        );
        drop(incoming);
        let mut unknown = 0;
        for ask in asks {
            let refusals = [Answer::NoLeader, Answer::Refused(Refused::Busy)];
            unknown += usize::from(!refusals.contains(&ask.await.unwrap()));
        }
        assert!(
            unknown <= 1,
            "only a request that the node has taken may have an unknown outcome"
        );
    }

    #[tokio::test]
    async fn peer_messages_do_not_starve_client_requests() {
        let (inbox, incoming) = NodeHandle::new();
        for _ in 0..100 {
            assert!(inbox.peer(2, PeerMessage::Removed, 1).await);
        }
        let mut ask = pin!(inbox.write(request(1), None));
        assert_eq!(state(&mut ask).await, None);
        let turns = (0..CLIENTS_TURN).filter_map(|_| incoming.try_next());
        let clients =
            turns.filter(|input| matches!(input, NodeRequest::Write(..) | NodeRequest::Read(..)));
        assert_eq!(clients.count(), 1);
    }

    #[tokio::test]
    async fn peer_message_waits_while_the_request_queue_is_full() {
        let (inbox, incoming) = NodeHandle::with_limits(limit(1, 1), limit(2, 1000));
        assert!(inbox.peer(2, PeerMessage::Removed, 600).await);
        let mut second = pin!(inbox.peer(3, PeerMessage::Removed, 600));
        assert_eq!(state(&mut second).await, None);
        // Requests of the node itself need no quota.
        assert!(inbox.send(NodeRequest::Removed));
        assert!(matches!(incoming.try_next(), Some(NodeRequest::Peer(2, _))));
        assert_eq!(state(&mut second).await, Some(true));
        assert!(matches!(incoming.try_next(), Some(NodeRequest::Removed)));
        assert!(matches!(incoming.try_next(), Some(NodeRequest::Peer(3, _))));
        drop(incoming);
        assert!(!inbox.peer(2, PeerMessage::Removed, 1).await);
    }
}
