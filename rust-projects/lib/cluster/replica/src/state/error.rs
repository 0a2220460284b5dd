//! The failures of the state machine, and the refusals of membership changes.

use raft::{Index, NodeId};

use crate::format::codec::{MESSAGE_FORMAT, Malformed};
use crate::format::stream::StreamError;

/// The state machine has failed, so this server must stop.
#[derive(Debug, thiserror::Error)]
pub enum StateMachineError {
    /// The storage engine failed.
    #[error("the state machine's engine failed: {0}")]
    Engine(#[from] storage::Error),
    /// The engine or the log contains bytes that this version cannot decode.
    #[error("cannot decode the {what}: {source}")]
    Malformed {
        /// Description of the data that could not be decoded.
        what: &'static str,
        /// The decoder's error.
        source: Malformed,
    },
    /// A received snapshot is incomplete or damaged.
    #[error(transparent)]
    Snapshot(#[from] StreamError),
    /// This server's data must not be used any more, not even after a restart.
    #[error("this node cannot be trusted: {0}")]
    Untrusted(#[from] Evidence),
}

/// The reason why a server's data cannot be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Evidence {
    /// The leader's messages contradict this server's log.
    #[error(transparent)]
    Log(#[from] raft::Rollback),
    /// The log contains a request of this server from a start that the server has forgotten.
    #[error(
        "the log contains a request from its start number {boot}, which it does not remember, so its data directory is an older copy"
    )]
    ForgottenStart {
        /// The request's [`crate::RequestId::boot`].
        boot: u64,
    },
    /// The leader's snapshot lacks requests that this server has applied.
    #[error(
        "the leader's snapshot up to entry {index} lacks writes that this node has applied, so another node has started from an older copy of its data directory"
    )]
    IncompleteSnapshot {
        /// Index of the snapshot's last entry.
        index: Index,
    },
    /// This server's state differs from the leader's state.
    #[error(
        "its state hash at entry {index} differs from the leader's, because of a rollback, a bug or faulty memory on one of the two nodes"
    )]
    Diverged {
        /// Index of the entry at which the hashes differ.
        index: Index,
    },
}

pub(crate) fn malformed(what: &'static str) -> impl Fn(Malformed) -> StateMachineError {
    move |source| StateMachineError::Malformed { what, source }
}

/// The reason why an operator's command was refused. A refused command has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// The server was removed from the cluster, and its number cannot be used again.
    #[error("node {0} was removed from the cluster; choose a node number that was never used")]
    WasRemoved(NodeId),
    /// The number belongs to a server with another data directory.
    #[error(
        "node {0} joined the cluster with another data directory; if that directory was lost, remove node {0} and start a node with a node number that was never used"
    )]
    OtherData(NodeId),
    /// The server uses another message format than the cluster.
    #[error(
        "node {node} uses message format {format}, but the cluster uses format {MESSAGE_FORMAT}; run the same version of kvs-node on all nodes"
    )]
    Format {
        /// Number of the server.
        node: NodeId,
        /// The message format that the server uses.
        format: u8,
    },
    /// The server is not a member of the cluster.
    #[error("node {0} is not a member of the cluster; see `kvs-admin cluster status`")]
    NotAMember(NodeId),
    /// The server is already a voter.
    #[error("node {0} is already a voting member")]
    AlreadyVoter(NodeId),
    /// The learner lacks too many log entries to become a voter.
    #[error("node {node} is {behind} entries behind the leader; promote it when it has caught up")]
    Behind {
        /// Number of the learner.
        node: NodeId,
        /// Number of log entries that the learner lacks, as far as the leader knows.
        behind: Index,
    },
    /// After the change, the cluster would have no majority of responding voters. It would stop
    /// working, and no command could undo the change.
    #[error(
        "this change would leave the cluster without a majority: only {responding} of {voters} voting nodes would respond and be up to date; first start the nodes that are down and wait until they have caught up, or remove a node that is down instead"
    )]
    NoMajority {
        /// Number of voters after the change.
        voters: usize,
        /// Number of these voters from which the leader has heard within the last election
        /// timeout, and which lack at most [`crate::MAX_PROMOTION_LAG`] entries.
        responding: usize,
    },
    /// After the removal of this voter, too few members of the signing committee would be left to
    /// hand over to the next committee.
    #[error(
        "without node {0}, too few nodes could sign the handover for light clients: more than two thirds of the old voters must remain and be running. Start the nodes that are down, or add a voter first. If nodes are lost for good, run `kvs-admin cluster attest --off`; you then need a new contract"
    )]
    NeededToSign(NodeId),
    /// The learner would join the signing committee, but does not respond or has no key.
    #[error("node {0} cannot sign for light clients yet; start it, check its log, and try again")]
    CannotSign(NodeId),
    /// A cluster needs at least one voter.
    #[error(
        "node {0} is the only voting member and cannot be removed; promote another node first, or stop node {0} to end the cluster"
    )]
    OnlyVoter(NodeId),
    /// Leadership stays where it is, because no other voter is ready to take over.
    #[error("no other voting node can be reached")]
    NoSuccessor,
    /// The chosen voter did not become the leader in time.
    #[error(
        "node {0} did not become the leader in time; `kvs-admin cluster status` shows the leader"
    )]
    TransferTimedOut(NodeId),
}
