//! Read access to a simulated cluster, for tests and invariants.

use bytes::Bytes;
use raft::NodeId;
use replica::Replica;
use storage::Durability;

use crate::cluster::Cluster;

/// Read access to a simulated cluster.
impl Cluster {
    /// Returns the numbers of all servers, running or not.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        1..=self.nodes.len() as u64
    }

    /// Returns the replica of a server, or `None` if the server is not running.
    #[must_use]
    pub fn replica(&self, id: NodeId) -> Option<&Replica> {
        let running = self.node(id).running.as_ref()?;
        Some(&running.replica)
    }

    /// Returns the leader, or `None` if there is none. If several servers believe that they are the
    /// leader, returns the one with the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let running = self.ids().filter_map(|id| Some((id, self.replica(id)?)));
        let leaders = running.filter(|(_, replica)| replica.is_leader());
        let latest = leaders.max_by_key(|(_, replica)| replica.core().hard_state().term);
        latest.map(|(id, _)| id)
    }

    /// Returns the number of messages that server `from` has sent to server `to`. Messages about
    /// clocks do not count, because they are not part of Raft.
    #[must_use]
    pub fn sent(&self, from: NodeId, to: NodeId) -> u64 {
        self.sent.get(&(from, to)).copied().unwrap_or(0)
    }

    /// Returns the number of messages that all servers have sent, except for messages about clocks.
    #[must_use]
    pub fn sent_by_all(&self) -> u64 {
        self.sent.values().sum()
    }

    /// Returns the size of all entries in a server's log on disk, in bytes.
    #[must_use]
    pub fn log_bytes(&self, id: NodeId) -> usize {
        self.node(id).disk.bytes()
    }

    /// Returns the number of events that all servers have processed. It measures the length of a
    /// simulation.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns all key-value pairs in a server's engine. The server need not be running.
    ///
    /// # Errors
    /// Errors of the engine.
    pub fn contents(&self, id: NodeId) -> storage::Result<Vec<(Bytes, Bytes)>> {
        let engine = self.node(id).states.engine();
        let all = storage::KeyRange::all();
        engine
            .latest()
            .scan(&all, storage::Direction::Forward)
            .collect()
    }
}
