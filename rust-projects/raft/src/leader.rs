//! The state of a leader: the progress of its followers, waiting reads, and a leadership transfer.

use std::collections::BTreeMap;

use crate::progress::Progress;
use crate::reads::Reads;
use crate::{Configuration, Index, NodeId, Time};

/// The state that a server has only while it is the leader ("volatile state on leaders" in Figure
/// 2).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    /// The replication progress of every member, including this leader.
    pub(crate) progress: BTreeMap<NodeId, Progress>,
    /// Index of the first entry that the leader appended in its term. Once this entry is
    /// committed, all entries before it are committed as well (section 8).
    pub(crate) first_of_term: Index,
    pub(crate) heartbeat_deadline: Time,
    /// Number of the last round of heartbeats that was started by the heartbeat timer, and not by
    /// a read.
    pub(crate) timed_round: u64,
    /// Total size of the uncommitted entries, in bytes.
    pub(crate) uncommitted_bytes: usize,
    pub(crate) reads: Reads,
    pub(crate) transfer: Option<Transfer>,
}

/// A leadership transfer that is in progress (thesis, 3.10).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// Time at which the leader cancels the transfer.
    pub(crate) deadline: Time,
    /// True once the leader has sent `TimeoutNow` to the new leader.
    pub(crate) timeout_now_sent: bool,
}

impl Leader {
    pub(crate) fn progress_mut(&mut self, node: NodeId) -> &mut Progress {
        self.progress
            .get_mut(&node)
            .expect("the leader always keeps its own progress, even if it is not a member")
    }

    /// Returns the replication progress of a peer. Returns `None` if the peer is not a member, or
    /// if `session` belongs to an earlier membership of the peer.
    pub(crate) fn peer(&mut self, node: NodeId, session: u64) -> Option<&mut Progress> {
        self.progress
            .get_mut(&node)
            .filter(|progress| progress.session == session)
    }

    /// Updates the list of members to a new configuration: adds the replication progress of new
    /// members, and removes the progress of former members. `from` is the index of the log
    /// entry that contains the configuration.
    pub(crate) fn update_members(
        &mut self,
        configuration: &Configuration,
        from: Index,
        own: NodeId,
        next: Index,
        now: Time,
    ) {
        let mut old = std::mem::take(&mut self.progress);
        for node in configuration.members().chain([own]) {
            let progress = old
                .remove(&node)
                .unwrap_or_else(|| Progress::new(from, next, now));
            self.progress.insert(node, progress);
        }
    }
}
