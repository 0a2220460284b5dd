//! The configuration of a replica.

use std::time::Duration;

use raft::NodeId;

use crate::format::member::Member;
use crate::state::machine::ValueReader;

/// The configuration of a replica.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Configuration of the consensus core.
    pub raft: raft::Config,
    /// Address and version of this server, which it announces to the other members. `None` if the
    /// server does not announce itself.
    pub member: Option<Member>,
    /// Time without an answer after which a server repeats a forwarded request or a question to
    /// the leader.
    pub retry: Duration,
    /// Time after which a request without an answer fails, unless the leader announces a delay.
    pub request_timeout: Duration,
    /// Number of bytes of log entries after which [`crate::Replica::step`] leaves the remaining
    /// entries to the next step.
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
    /// Time between two calls of [`crate::Application::maintain`] on the leader.
    pub expiry_interval: Duration,
    /// Reads the values that this server attests. By default, a key is a key of the engine.
    pub read_value: ValueReader,
    /// Minimum time between two checks that the data of all replicas has the same hash.
    pub check_interval: Duration,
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
            apply_bytes: 64 << 20,
            flush_bytes: 32 << 20,
            compact_bytes: 64 << 20,
            keep_bytes: 16 << 20,
            pin_bytes: 256 << 20,
            expiry_interval: Duration::from_millis(100),
            read_value: |reader, _, key| reader.get(key).map(Ok),
            check_interval: Duration::from_secs(1),
            max_unapplied_entries: 16_384,
            max_unapplied_bytes: 64 << 20,
        }
    }
}
