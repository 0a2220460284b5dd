//! Basic types of the Raft paper: terms, indexes, entries, and the writes to disk.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Configuration;

/// Id of a server. The operator chooses the ids, and never uses an id again.
pub type NodeId = u64;
/// Number of a term, which has at most one leader (section 5.1). It is 0 before the first election.
pub type Term = u64;
/// The position of an entry in the log, from 1. 0 stands for the position before the first entry.
pub type Index = u64;
/// Number of a [`Write`], from 1, in the order in which the writes must reach the disk.
pub type WriteNumber = u64;

/// Term and index of an entry. If two logs contain an entry with the same id, they are equal up to
/// this entry (Log Matching, section 5.3).
///
/// Ids are compared by term first, then by index. So the log with the greater last id is more
/// up-to-date (section 5.4.1).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogId {
    /// Term of the leader that created the entry.
    pub term: Term,
    /// Position of the entry in the log.
    pub index: Index,
}

impl LogId {
    /// Returns the id of the entry at `index` that was created in `term`.
    #[must_use]
    pub fn new(term: Term, index: Index) -> Self {
        Self { term, index }
    }
}

/// The term and vote that a server must keep across a crash (Figure 2, "persistent state").
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term that the server has seen.
    pub term: Term,
    /// The candidate that received this server's vote in `term`; `None` if it has not voted.
    pub voted_for: Option<NodeId>,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Payload {
    /// No content. Each leader appends such an entry first: once it is committed, all entries
    /// before it are committed too (section 8).
    Noop,
    /// A command for the state machine. The core does not interpret it.
    Command(Bytes),
    /// The configuration that is in effect from this entry on (section 6).
    Configuration(Configuration),
}

impl Payload {
    /// Returns the approximate size of the payload in a message, in bytes, for flow control.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Noop => 0,
            Self::Command(bytes) => bytes.len(),
            Self::Configuration(configuration) => 8 * configuration.members().count(),
        }
    }
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// Term and index of the entry.
    pub id: LogId,
    /// The content of the entry.
    pub payload: Payload,
}

impl Entry {
    /// Returns the approximate size of the entry in memory and in a message, in bytes, for flow
    /// control.
    #[must_use]
    pub fn size(&self) -> usize {
        // 24 bytes for term, index and kind.
        24 + self.payload.size()
    }
}

/// The description of a snapshot. The state machine holds the snapshot's data.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotMeta {
    /// Id of the snapshot's data, chosen by the caller of the consensus core.
    pub id: u64,
    /// The last entry that the snapshot includes.
    pub last: LogId,
    /// The configuration that is in effect at entry `last`.
    pub configuration: Configuration,
}

/// A write to disk. It is atomic, and must become durable after all writes with lower numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Write {
    /// Number of the write, by which [`crate::Input::Persisted`] and [`crate::Outgoing::after`]
    /// refer to it.
    pub number: WriteNumber,
    /// The new term and vote; `None` if they did not change.
    pub hard_state: Option<HardState>,
    /// If set, the log on disk is deleted first, and the new log begins after this snapshot's last
    /// entry.
    pub snapshot: Option<SnapshotMeta>,
    /// Consecutive entries to append. They replace all entries on disk from the index of the first
    /// new entry on.
    pub entries: Vec<Entry>,
}

impl Write {
    /// Returns whether the write contains nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hard_state.is_none() && self.snapshot.is_none() && self.entries.is_empty()
    }
}
