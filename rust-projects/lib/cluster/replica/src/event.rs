//! The input and output of a replica: events, actions and answers.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use attestation::Claim;
use bytes::Bytes;
use raft::{
    Configuration, Entry, Envelope, Index, LogId, NodeId, Refused, Term, Time, Write, WriteNumber,
};
use storage::Batch;
use storage::clock::StoreTime;

use crate::client::Client;
use crate::execution::job::JobResult;
use crate::format::member::Member;
use crate::format::region::Epoch;
use crate::format::request::Request;
use crate::message::PeerMessage;
use crate::state::apply_state::StateEngine;
use crate::state::error::MembershipError;
use crate::state::registry::Registry;
use crate::state::staging::ReceivedSnapshot;

/// The current time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time since a fixed origin of this server, for timeouts and TTLs.
    pub time: Time,
    /// Wall clock in milliseconds since 1970. It may be wrong, and may jump.
    pub wall_ms: u64,
}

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
    /// Write requests that must each follow an earlier one, which may have no answer yet. This
    /// server executes them only as the leader, and only if it has put the whole earlier
    /// request into its log. Otherwise, or if that entry is lost, the answer is a refusal.
    WriteAfter(Vec<Successor>),
    /// Clients that want a linearizable read. The answer is [`Answer::Readable`] once this server
    /// has applied everything that was committed before.
    Read(Vec<Client>),
    /// Changes that clients computed from the state that this leader had applied. They are applied
    /// only if the leader's term and the region's epoch have not changed. The answer is
    /// [`Answer::Done`], [`Answer::Stale`], [`Answer::Refused`] or, if leadership has ended,
    /// [`Answer::Unknown`].
    Changes(Vec<(Client, Changes)>),
    /// The result of a job from [`crate::Replica::take_job`].
    Executed(JobResult),
    /// Asks whether this server is the leader. The answer is [`Answer::Leads`] once the server has
    /// applied everything that was committed before, or [`Answer::Refused`].
    ConfirmLeadership(Client),
    /// All writes up to this number are durable.
    Persisted(WriteNumber),
    /// The log's writes may never become durable. Clients get the replies that the other servers
    /// have committed, so that a popped element is not lost with this server.
    Stalled,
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

/// A request of [`Event::WriteAfter`].
#[derive(Debug)]
pub struct Successor {
    /// Id of the request, for the answer.
    pub client: Client,
    /// The request.
    pub request: Request,
    /// Id of the request that it must follow.
    pub after: Client,
}

/// The answer to a client's request.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer<R = Vec<u8>> {
    /// The request's effects were applied. Contains the replies that the application has written.
    Replies(R),
    /// The caller can now read the state machine's data, before the next step. Contains the time
    /// for the read. If a key has expired between [`crate::StateMachine::time`] and this time, the
    /// caller must send a [`Request::Barrier`] and read again: a server whose clock is slightly
    /// behind, or an entry that is not committed yet, could still see the key.
    Readable(StoreTime),
    /// The claim for a light client, or the reason why there is none.
    Claim(Result<Box<Claim>, String>),
    /// An operator's command was executed, or changes that a client computed were applied. Contains
    /// the id of the log entry.
    Done(LogId),
    /// This server is the leader. Contains its term and its engine.
    Leads(ConfirmedLeader),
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

impl<R> Answer<R> {
    /// Replaces [`Answer::Replies`] by the result of `decode`, and keeps all other answers.
    pub fn and_then<T>(self, decode: impl FnOnce(R) -> Answer<T>) -> Answer<T> {
        match self {
            Self::Replies(replies) => decode(replies),
            Self::Readable(time) => Answer::Readable(time),
            Self::Claim(claim) => Answer::Claim(claim),
            Self::Done(id) => Answer::Done(id),
            Self::Leads(lead) => Answer::Leads(lead),
            Self::Stale => Answer::Stale,
            Self::Refused(why) => Answer::Refused(why),
            Self::MembershipError(why) => Answer::MembershipError(why),
            Self::NoLeader => Answer::NoLeader,
            Self::Unknown => Answer::Unknown,
        }
    }
}

/// The work for the caller after a step. The caller carries out the fields in their order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Actions {
    /// A write to the log on disk. When it is durable, the caller passes [`Event::Persisted`].
    pub write: Option<Write>,
    /// Messages to send, each with its receiver.
    pub messages: Vec<(NodeId, PeerMessage)>,
    /// The changes that a new leader finds in its log, and has not applied yet. They are for the
    /// application's caches.
    pub learned: Batch,
    /// The changes that this server has applied.
    pub applied: Batch,
    /// The [broadcasts](crate::Effects::broadcast) in the applied entries. A server can apply an
    /// entry again after a restart, and skips the entries that a snapshot replaces.
    pub broadcasts: Vec<(LogId, Vec<u8>)>,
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

/// Changes to the state, with the term and the region's epoch for which they are valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The term of the leader from whose state the changes were computed.
    pub term: Term,
    /// The region's epoch when the changes were computed.
    pub epoch: Epoch,
    /// The changes. They must not concern keys that the [`crate::Application`] reads or writes.
    pub batch: Batch,
    /// See [`crate::Effects::frees_space`].
    pub frees_space: bool,
}

/// The state of a leader whose leadership was confirmed by a majority.
#[derive(Clone)]
pub struct ConfirmedLeader {
    /// The term in which the server is the leader.
    pub term: Term,
    /// The leader's engine. It contains everything that was committed before the caller passed
    /// [`crate::Event::ConfirmLeadership`].
    pub engine: Arc<dyn StateEngine>,
}

impl std::fmt::Debug for ConfirmedLeader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConfirmedLeader")
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

impl PartialEq for ConfirmedLeader {
    fn eq(&self, other: &Self) -> bool {
        self.term == other.term && Arc::ptr_eq(&self.engine, &other.engine)
    }
}

/// A measurement of a server's disk. All numbers are bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Free space for new data.
    pub available: u64,
    /// Additional space that is reserved for a full disk.
    pub reserved: u64,
    /// The part of `reserved` that deletions of single keys may use.
    pub reserved_for_deletions: u64,
    /// The part of `reserved_for_deletions` for writes that free space, but add more than they
    /// remove.
    pub reserved_for_consumers: u64,
    /// Size of the current data in the engine.
    pub data_bytes: u64,
    /// Size of the files of the log.
    pub log_bytes: u64,
}

/// The reason why a server stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The operator requested the stop.
    Asked,
    /// The server was removed from the cluster.
    Removed,
}
