//! The state machine's own values, and the engine that holds them together with the data.

use bytes::{BufMut, Bytes};
use raft::{Configuration, Index, LogId};
use storage::clock::StoreTime;
use storage::{Durability, Snapshots};

use super::sessions::Sessions;
use crate::format::codec::{Decoder, Malformed, configuration, put_configuration};
use crate::format::record::{Body, Record};
use crate::format::version::{FORMAT, Version};

/// The key under which the state machine stores its own values. No user's key begins with this
/// byte.
pub(crate) const APPLY_STATE_KEY: &[u8] = b"m";

/// A storage engine that can hold the replicated state. It accepts writes before they are durable,
/// and offers snapshots for readers.
pub trait StateEngine: Durability + Snapshots {}

impl<T: Durability + Snapshots> StateEngine for T {}

/// The metadata that the state machine stores in addition to the users' data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ApplyState {
    /// The cluster version.
    pub(crate) version: Version,
    pub(crate) applied: LogId,
    /// The configuration at the last applied entry.
    pub(crate) configuration: Configuration,
    /// The time at the last applied entry. Its steady time never decreases.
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
        let mut out = vec![FORMAT];
        self.version.encode(&mut out);
        for number in [
            self.applied.term,
            self.applied.index,
            self.time.steady_ms,
            self.time.offset_ms.cast_unsigned(),
            self.hash,
            self.noted.0,
            self.noted.1,
        ] {
            out.put_u64_le(number);
        }
        put_configuration(&mut out, &self.configuration);
        self.sessions.encode(&mut out);
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes);
        if decoder.u8()? != FORMAT {
            return Err(Malformed);
        }
        let apply_state = Self {
            version: Version::decode(&mut decoder)?,
            applied: LogId {
                term: decoder.u64()?,
                index: decoder.u64()?,
            },
            time: StoreTime {
                steady_ms: decoder.u64()?,
                offset_ms: decoder.u64()?.cast_signed(),
            },
            hash: decoder.u64()?,
            noted: (decoder.u64()?, decoder.u64()?),
            configuration: configuration(&mut decoder)?,
            sessions: Sessions::decode(&mut decoder)?,
        };
        decoder.end()?;
        Ok(apply_state)
    }
}
