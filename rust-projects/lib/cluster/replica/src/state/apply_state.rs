//! The state machine's own values, and the engine that holds them together with the data.

use raft::{Configuration, Index, LogId};
use serde::{Deserialize, Serialize};
use storage::clock::StoreTime;
use storage::{Durability, Snapshots};

use super::sessions::Sessions;
use crate::format::codec::{self, FORMAT, Malformed};
use crate::format::record::{Body, Record};

/// The key under which the state machine stores its own values. No user's key begins with this
/// byte.
pub(crate) const APPLY_STATE_KEY: &[u8] = b"m";

/// A storage engine that can hold the replicated state. It accepts writes before they are durable,
/// and offers snapshots for readers.
pub trait StateEngine: Durability + Snapshots {}

impl<T: Durability + Snapshots> StateEngine for T {}

/// The metadata that the state machine stores in addition to the users' data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ApplyState {
    pub(crate) applied: LogId,
    /// The configuration at the last applied entry.
    pub(crate) configuration: Configuration,
    /// The time at the last applied entry. Its steady time never decreases.
    #[serde(with = "StoreTimeFields")]
    pub(crate) time: StoreTime,
    /// Hash of all changes to the state so far.
    pub(crate) hash: u64,
    /// Index of the last applied log entry that compares the servers' hashes,
    /// and the value of `hash` at this entry.
    pub(crate) noted: (Index, u64),
    pub(crate) sessions: Sessions,
}

impl ApplyState {
    /// Advances the time and the sessions past a log entry.
    pub(crate) fn advance(&mut self, record: &Record) {
        self.time.steady_ms = self.time.steady_ms.max(record.stamp_ms);
        if let Body::ClockOffset(ms) = record.body {
            self.time.offset_ms = ms;
        }
        if let Some(origin) = record.body.origin() {
            self.sessions.insert(&origin);
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(&(FORMAT, self))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        match bytes {
            [FORMAT, rest @ ..] => codec::decode(rest),
            _ => Err(Malformed),
        }
    }
}

/// The encoding of [`StoreTime`], whose crate does not use `serde`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "StoreTime")]
struct StoreTimeFields {
    steady_ms: u64,
    offset_ms: i64,
}
