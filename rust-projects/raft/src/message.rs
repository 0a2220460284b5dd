//! Messages between servers. Each message is sent in an [`Envelope`] with the sender's term.
//!
//! Messages may be lost, delayed, reordered and duplicated. A leader's messages contain the
//! follower's *session*, and the follower's replies contain it too. A server that was removed and
//! added again has a new session, so old replies are not mistaken for new ones.

use serde::{Deserialize, Serialize};

use crate::{Entry, Index, LogId, NodeId, SnapshotMeta, Term};

/// A message with its sender, receiver and term.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Envelope {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term. Only [`Message::PreVote`] and a granted [`Message::PreVoteReply`]
    /// contain the term of the planned election instead.
    pub term: Term,
    /// The content of the message.
    pub message: Message,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Asks whether the receiver would vote for the sender (thesis, 9.6). A server sends this
    /// before it starts a new term, so that a server that cannot win does not disturb the
    /// others.
    PreVote {
        /// The last entry of the sender's log.
        last: LogId,
    },
    /// Reply to a `PreVote`.
    PreVoteReply {
        /// True if the replying server would vote for the candidate.
        granted: bool,
    },
    /// Asks for the receiver's vote (RequestVote in Figure 2).
    Vote {
        /// The last entry of the sender's log.
        last: LogId,
        /// True if the leader asked the sender to start this election (leadership transfer). The
        /// receiver then may vote even if it heard from a leader recently.
        forced: bool,
    },
    /// Reply to a `Vote`.
    VoteReply {
        /// True if the replying server votes for the candidate.
        granted: bool,
    },
    /// Sends log entries to a follower (AppendEntries in Figure 2).
    Append {
        /// Identifies the receiver's current membership of the cluster. It changes if the receiver
        /// is removed and added again.
        session: u64,
        /// The entry directly before `entries`.
        previous: LogId,
        /// The log entries that follow `previous`; may be empty.
        entries: Vec<Entry>,
        /// Index of the last entry that the leader knows to be committed.
        committed: Index,
    },
    /// Reply to an `Append` or `InstallSnapshot`. It is sent once the accepted entries are durable
    /// on the follower.
    AppendReply {
        /// The value of `session` in the leader's message.
        session: u64,
        /// The follower's answer: success, or a conflict with its log.
        outcome: Appended,
    },
    /// Tells the receiver that the sender is the leader of this term.
    Heartbeat {
        /// Identifies the receiver's current membership of the cluster. It changes if the receiver
        /// is removed and added again.
        session: u64,
        /// Index of the last committed entry that is known to be in the receiver's log.
        committed: Index,
        /// Number of the round of heartbeats, which increases with each round. When a majority has
        /// answered a round, the leader can answer the reads that wait for this round. 0
        /// if the heartbeat only announces a new commit index, and needs no reply.
        round: u64,
    },
    /// Reply to a `Heartbeat`.
    HeartbeatReply {
        /// The value of `session` in the leader's heartbeat.
        session: u64,
        /// The value of `round` in the leader's heartbeat.
        round: u64,
    },
    /// Sends a snapshot to a follower (InstallSnapshot, section 7). The transport delivers this
    /// message once the receiver has the snapshot's data.
    InstallSnapshot {
        /// Identifies the receiver's current membership of the cluster. It changes if the receiver
        /// is removed and added again.
        session: u64,
        /// Id, last entry and configuration of the snapshot.
        snapshot: SnapshotMeta,
    },
    /// Reply to a message of an earlier term. The envelope contains the current term.
    StaleTerm,
    /// Tells the receiver to start an election at once (leadership transfer; thesis, 3.10).
    TimeoutNow,
    /// Asks the leader for the index up to which the follower must have applied the log before it
    /// answers a read (thesis, 6.4).
    ReadIndex {
        /// Id of the read, chosen by the follower and never reused.
        id: u64,
    },
    /// Reply to a `ReadIndex`.
    ReadIndexReply {
        /// The id of the read in the `ReadIndex`.
        id: u64,
        /// The follower can answer the read once it has applied the entry at this index.
        index: Index,
    },
}

/// A follower's answer to a [`Message::Append`] or [`Message::InstallSnapshot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Appended {
    /// The follower's log is durable up to this index, and equal to the leader's log.
    Matched(Index),
    /// The follower's log does not contain `previous`.
    Conflict {
        /// Index of the entry `previous` in the refused message.
        previous: Index,
        /// The follower's last entry that may match the leader's log. Its index is at most
        /// `previous`.
        hint: LogId,
    },
}
