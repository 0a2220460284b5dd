//! The input and output of a replica: events, actions, messages and answers.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use raft::{
    Configuration, Entry, Envelope, Index, LogId, NodeId, Refused, Term, Time, Write, WriteNumber,
};
use resp::Reply;

use crate::admin::{AdminCommand, MembershipError};
use crate::changes::{Changes, Lead};
use crate::clock::ClockMessage;
use crate::record::{Request, RequestId};
use crate::registry::{Member, Registry};
use crate::space::Space;
use crate::staging::ReceivedSnapshot;
use crate::stopping::Stop;

/// The current time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time since a fixed origin of this server, for timeouts and TTLs.
    pub time: Time,
    /// Wall clock in milliseconds since 1970. It may be wrong, and may jump.
    pub wall_ms: u64,
}

/// Id of a client's request, chosen by the caller. Ids are never reused.
pub type Client = u64;

/// An event that the caller passes to [`crate::Replica::step`].
#[derive(Debug)]
pub enum Event {
    /// Time has passed. The caller passes this event at [`crate::Replica::deadline`].
    Tick,
    /// A message arrived from the server with this id.
    Peer(NodeId, PeerMessage),
    /// A snapshot arrived from another server. All of its data has been received and is durable.
    Snapshot(Envelope, ReceivedSnapshot),
    /// Write requests of clients. The answers are in [`Actions::answers`] of this step or a later
    /// one.
    Write(Vec<(Client, Request)>),
    /// Read-only requests of clients. Each read is linearizable: its replies show the state at a
    /// moment between this event and the answer.
    Read(Vec<(Client, Request)>),
    /// Changes that clients computed from the state that this leader had applied. They are applied
    /// only if the leader's term and the region's epoch have not changed. The answer is
    /// [`Answer::Done`], [`Answer::Stale`], [`Answer::Refused`] or, if leadership has ended,
    /// [`Answer::Unknown`].
    Changes(Vec<(Client, Changes)>),
    /// The result of a job from [`crate::Replica::take_job`].
    Executed(crate::JobResult),
    /// Asks whether this server is the leader. The answer is [`Answer::Leads`] once the server has
    /// applied everything that was committed before, or [`Answer::Refused`].
    Lead(Client),
    /// All writes up to this number are durable.
    Persisted(WriteNumber),
    /// The engine has made all entries up to this index durable, as [`Actions::flush`] requested.
    Flushed(Index),
    /// The caller has measured the disk. It should do so about ten times per second.
    Space(Space),
    /// The transport has sent a snapshot to another server, or has failed to.
    SnapshotSent {
        /// The receiver of the snapshot.
        to: NodeId,
        /// True if the receiver got the complete snapshot.
        delivered: bool,
    },
    /// The answer to [`Actions::load`].
    Loaded {
        /// The follower that needs the entries.
        to: NodeId,
        /// One or more entries from the start of the requested range, in order; empty if they
        /// cannot be read.
        entries: Vec<Entry>,
    },
    /// A request to change the members of the cluster.
    Change {
        /// Id of the request, for the answer.
        client: Client,
        /// The new voters.
        voters: BTreeSet<NodeId>,
        /// The new learners, which receive the log but have no vote.
        learners: BTreeSet<NodeId>,
    },
    /// A request to transfer leadership to another server.
    Transfer {
        /// Id of the request, for the answer.
        client: Client,
        /// The voter that becomes the leader.
        to: NodeId,
    },
    /// A command of an operator, with an id for the answer.
    AdminCommand(Client, AdminCommand),
    /// A request to stop this server. The server first transfers its leadership and finishes the
    /// clients' requests. [`Actions::stop`] then tells the caller to end the process.
    Stop,
    /// Another member reports that this server was removed from the cluster.
    Removed,
}

/// A message between two replicas.
#[derive(Clone, Debug, PartialEq)]
pub enum PeerMessage {
    /// A message of the consensus core. An `InstallSnapshot` is sent together with the data from
    /// [`crate::Replica::snapshot`].
    Raft(Envelope),
    /// A client's request that a server forwards to the leader.
    Forward {
        /// The term in which the receiver is the leader, as far as the sender knows. The receiver
        /// does not propose the request in any other term.
        term: Term,
        /// Identity of the client's request.
        origin: RequestId,
        /// Number of this attempt to forward a request. The sender counts all its attempts since
        /// its last start, over all requests.
        attempt: u64,
        /// The commands of the request.
        request: Request,
    },
    /// Answer to `Forward`: the server that received `Forward` has not proposed the request. This
    /// attempt is not in the log, and never will be.
    NotProposed {
        /// The forwarded request's [`RequestId::boot`]: the number of times that the server had
        /// started when it forwarded the request.
        boot: u64,
        /// The forwarded request's [`RequestId::sequence`]: the number of the request since the
        /// server's start.
        sequence: u64,
        /// Number of the attempt to forward the request. It has the same value as `attempt` in the
        /// `Forward` message.
        attempt: u64,
        /// The reason why the request was not proposed.
        why: Refused,
    },
    /// The number of bytes that the sender can still accept for its disk. Only servers with little
    /// space send this message.
    Headroom(u64),
    /// A message about the time.
    Clock(ClockMessage),
    /// The sender's address and version.
    Announce(Member),
    /// The engine keys of the values that clients of a follower have read. The leader needs them
    /// for the eviction policy `allkeys-lru`.
    UsedKeys(Vec<bytes::Bytes>),
    /// The receiver was removed from the cluster.
    Removed,
}

/// The answer to a client's request.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The replies to the commands of a request, in order. If the commands read much data or the
    /// replies are large, only the first commands were executed, at least one. The caller then
    /// sends the other commands again.
    Replies(Vec<Reply>),
    /// An operator's command was executed, or changes that a client computed were applied. Contains
    /// the id of the log entry.
    Done(LogId),
    /// This server is the leader. Contains its term and its engine.
    Leads(Lead),
    /// The changes were not applied, because the region changed after they were computed.
    Stale,
    /// The request was not executed, and never will be. Contains the reason.
    Refused(Refused),
    /// An operator's command was refused, and had no effect. Contains the reason.
    MembershipError(MembershipError),
    /// The request was not executed, and never will be, because no leader was found in time.
    NoLeader,
    /// The outcome is unknown: the request may have been executed, or may still be executed later.
    Unknown,
}

/// The work for the caller after a step. The caller carries out the fields in their order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Actions {
    /// A write to the log on disk. When it is durable, the caller passes [`Event::Persisted`].
    pub write: Option<Write>,
    /// Messages to send, each with its receiver.
    pub messages: Vec<(NodeId, PeerMessage)>,
    /// Answers to clients.
    pub answers: Vec<(Client, Answer)>,
    /// The engine must make its data durable. The caller then passes [`Event::Flushed`] with this
    /// index.
    pub flush: Option<Index>,
    /// The caller should delete the log on disk up to this entry. Contains the configuration at
    /// the entry. The entry [`crate::Replica::first_kept`] and all later ones must stay
    /// readable.
    pub purge: Option<(LogId, Configuration)>,
    /// Followers that need entries from the log on disk, each with the range of indexes. The
    /// caller reads entries from the start of the range, and passes [`Event::Loaded`].
    pub load: Vec<(NodeId, RangeInclusive<Index>)>,
    /// The new list of all members with their addresses and versions, if it has changed in this
    /// step.
    pub registry: Option<Arc<Registry>>,
    /// Followers that will need another snapshot, because the entries that they lack take too much
    /// disk space. The caller should warn the operator.
    pub outrun: Vec<NodeId>,
    /// The caller should end the process after all other actions. Contains the reason.
    pub stop: Option<Stop>,
}

/// The configuration of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Configuration of the consensus core.
    pub raft: raft::Config,
    /// Address and version of this server, which it announces to the other members. `None` if the
    /// server does not announce itself.
    pub member: Option<Member>,
    /// Time without an answer after which a server repeats a forwarded request or a question to
    /// the leader.
    pub retry: Duration,
    /// Time after which a request without an answer fails.
    pub request_timeout: Duration,
    /// Maximum size of the reply to a read that is not in the log, in bytes. A fixed limit applies
    /// too. Servers may use different values.
    pub read_reply_bytes: usize,
    /// Maximum number of bytes that one call of [`crate::Replica::step`] reads and writes to apply
    /// log entries, and that it reads to answer read requests. The next call continues with
    /// the remaining entries and requests.
    pub apply_bytes: usize,
    /// Number of bytes of applied entries after which the engine's data is made durable again.
    pub flush_bytes: usize,
    /// The log is compacted when its applied entries have this many bytes.
    pub compact_bytes: usize,
    /// Number of bytes at the end of the applied log that are not compacted, so that followers
    /// that are slightly behind need no snapshot.
    pub keep_bytes: usize,
    /// While a follower receives a snapshot, the log entries after the snapshot are kept on the
    /// disk for it. They may exceed the size of the data by this many bytes.
    pub pin_bytes: usize,
    /// Time between two searches for expired keys. Only the leader searches.
    pub expiry_interval: Duration,
    /// Limit on the size of the Redis data; `None` for no limit. The limit of the current leader
    /// applies to the whole cluster.
    pub memory_limit: Option<commands::eviction::MemoryLimit>,
    /// Number of log entries between two checks that the data of all replicas has the same hash.
    pub check_entries: u64,
    /// The server refuses requests while more than this many committed entries wait to be applied
    /// on it.
    pub max_unapplied_entries: u64,
    /// The server refuses requests while more than this many bytes of committed entries wait to be
    /// applied on it.
    pub max_unapplied_bytes: usize,
}

impl Settings {
    /// Returns default settings for server `id`.
    #[must_use]
    pub fn new(id: NodeId) -> Self {
        Self {
            raft: raft::Config::new(id),
            member: None,
            retry: Duration::from_millis(500),
            request_timeout: Duration::from_secs(5),
            read_reply_bytes: usize::MAX,
            apply_bytes: 64 << 20,
            flush_bytes: 32 << 20,
            compact_bytes: 64 << 20,
            keep_bytes: 16 << 20,
            pin_bytes: 256 << 20,
            expiry_interval: Duration::from_millis(100),
            memory_limit: None,
            check_entries: 10_000,
            max_unapplied_entries: 16_384,
            max_unapplied_bytes: 64 << 20,
        }
    }
}
