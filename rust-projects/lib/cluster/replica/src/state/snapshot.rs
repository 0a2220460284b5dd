//! Snapshots: the complete state after a log entry, to be sent to another server or kept as a
//! backup.

use std::sync::Arc;

use bytes::Bytes;
use raft::{Configuration, NodeId, SnapshotMeta};
use storage::{Direction, KeyRange, Reader};

use super::apply_state::{APPLY_STATE_KEY, ApplyState};
use super::error::{StateMachineError, malformed};
use super::registry::Registry;
use super::sessions::Sessions;
use super::staging::StateWriter;
use crate::format::attest;
use crate::format::stream::{Decoder, Encoder, StreamError};

/// The complete state after a log entry. It does not change when later entries are applied.
#[derive(Clone)]
pub struct Snapshot {
    /// Id, last log entry and configuration of the snapshot.
    pub meta: SnapshotMeta,
    view: Arc<dyn Reader + Send + Sync>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot")
            .field("meta", &self.meta)
            .finish_non_exhaustive()
    }
}

impl Snapshot {
    pub(crate) fn new(meta: SnapshotMeta, view: Arc<dyn Reader + Send + Sync>) -> Self {
        Self { meta, view }
    }

    /// Returns the encoded snapshot in chunks, each with up to `chunk_bytes` bytes of key-value
    /// pairs. A chunk is read from the engine only when the caller asks for it.
    #[must_use]
    pub fn chunks(&self, chunk_bytes: usize) -> Encoder<'_> {
        let pairs = self.view.scan(&KeyRange::all(), Direction::Forward);
        Encoder::new(pairs, chunk_bytes)
    }
}

/// Writes a received snapshot to an empty engine.
#[derive(Debug, Default)]
pub(crate) struct SnapshotWriter {
    decoder: Decoder,
    apply_state: Option<Bytes>,
}

impl SnapshotWriter {
    /// Processes the next bytes of a snapshot. Writes only the key-value pairs for whose key
    /// `is_wanted` returns true.
    pub(crate) fn take(
        &mut self,
        engine: &mut dyn StateWriter,
        bytes: &[u8],
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<(), StateMachineError> {
        self.decoder.feed(bytes, |key, value| {
            if key == APPLY_STATE_KEY {
                self.apply_state = Some(value);
            } else if is_wanted(&key) {
                engine.put(key, value)?;
            }
            Ok(())
        })
    }

    /// Writes the state machine's own values and syncs the engine. `change` can modify them
    /// first.
    pub(crate) fn finish(
        self,
        engine: &mut dyn StateWriter,
        change: impl FnOnce(&mut ApplyState),
    ) -> Result<ApplyState, StateMachineError> {
        self.decoder.finish()?;
        let apply_state = self.apply_state.ok_or(StreamError::WrongState)?;
        let mut apply_state = ApplyState::decode(&apply_state).map_err(malformed("snapshot"))?;

        change(&mut apply_state);
        engine.put(
            Bytes::from_static(APPLY_STATE_KEY),
            apply_state.encode().into(),
        )?;
        engine.finish()?;
        Ok(apply_state)
    }
}

/// Restores a backup into an empty engine, as the state of a new cluster with one member. Restores
/// the users' data and the time in the state, but not the members, the sessions and the attestation
/// of the old cluster.
pub struct Restore<'a> {
    engine: &'a mut dyn StateWriter,
    writer: SnapshotWriter,
}

impl std::fmt::Debug for Restore<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Restore").finish_non_exhaustive()
    }
}

impl<'a> Restore<'a> {
    /// Creates a restore that writes to `engine`.
    #[must_use]
    pub fn new(engine: &'a mut dyn StateWriter) -> Self {
        Self {
            engine,
            writer: SnapshotWriter::default(),
        }
    }

    /// Processes the next bytes of the snapshot. The caller can divide the snapshot into pieces of
    /// any size.
    ///
    /// # Errors
    /// Errors of the engine, and bytes that are not a snapshot of this version. Delete the engine
    /// after an error, because it contains only a part of the snapshot.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), StateMachineError> {
        let is_data = |key: &[u8]| !Registry::holds_key(key) && key != attest::STATE_KEY;
        self.writer.take(self.engine, bytes, is_data)
    }

    /// Ends the restore after the last byte. When this function returns, the state is durable. The
    /// log of the new cluster must begin after the last entry of the returned snapshot.
    ///
    /// # Errors
    /// Errors of the engine, and an incomplete snapshot. Delete the engine after an error.
    pub fn finish(self, founder: NodeId) -> Result<SnapshotMeta, StateMachineError> {
        let apply_state = self.writer.finish(self.engine, |apply_state| {
            apply_state.configuration = Configuration::from_voters([founder]);
            // Delete all sessions, because the new cluster's member counts its starts from 1 again.
            apply_state.sessions = Sessions::default();
        })?;
        Ok(SnapshotMeta {
            id: 0,
            last: apply_state.applied,
            configuration: apply_state.configuration,
        })
    }
}
