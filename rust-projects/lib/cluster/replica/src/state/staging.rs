//! Receives a snapshot: writes it to a new engine, and then replaces the current engine by the new
//! one in a single step.
//!
//! ```text
//!   1. `SnapshotReceiver` writes the received bytes to a new engine, and syncs the engine at the end.
//!   2. The consensus core decides whether to install the `ReceivedSnapshot`. If not, the new engine is deleted.
//!   3. `Staging::switch` replaces the current engine by the new one.
//!   4. The log is replaced by an empty log that begins after the snapshot.
//! ```
//!
//! If the server crashes before step 3, the old state and the old log are still there. If it
//! crashes between steps 3 and 4, the state is ahead of the log, and [`crate::Replica::open`] tells
//! the caller to replace the log.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use raft::{LogId, SnapshotMeta};
use storage::kvs::Loader;

use super::apply_state::{ApplyState, StateEngine};
use super::error::StateMachineError;
use super::snapshot::SnapshotWriter;
use crate::format::stream::StreamError;

/// The receiver of a snapshot's pairs: a new, empty engine.
pub trait StateWriter: Send {
    /// Adds a pair to the new engine. Each key comes only once.
    ///
    /// # Errors
    /// Errors of the engine.
    fn put(&mut self, key: Bytes, value: Bytes) -> storage::Result<()>;

    /// Makes all pairs durable. No pair follows.
    ///
    /// # Errors
    /// Errors of the engine.
    fn finish(&mut self) -> storage::Result<()>;
}

impl StateWriter for Loader {
    fn put(&mut self, key: Bytes, value: Bytes) -> storage::Result<()> {
        Self::put(self, &key, &value)
    }

    fn finish(&mut self) -> storage::Result<()> {
        Self::finish(self)
    }
}

/// A new, empty engine for a snapshot. The current engine is still in use. If this value is dropped
/// before [`Staging::switch`], the new engine is deleted.
pub trait Staging: StateWriter {
    /// Replaces the current engine by the new one. This is atomic, and durable when the function
    /// returns. Existing snapshots of the old engine stay valid. The caller should drop its
    /// handles of the old engine first, because memory may not suffice for both.
    ///
    /// # Errors
    /// After an error, the outcome is unknown: a restart finds either the old engine or the new
    /// one.
    fn switch(self: Box<Self>) -> storage::Result<Arc<dyn StateEngine>>;
}

/// Writes a received snapshot to a new engine.
pub struct SnapshotReceiver {
    staging: Box<dyn Staging>,
    writer: SnapshotWriter,
    /// The entry with which the snapshot must end; `None` if any entry is accepted.
    last: Option<LogId>,
}

impl fmt::Debug for SnapshotReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReceiver")
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}

impl SnapshotReceiver {
    /// Creates a receiver that writes the data of `snapshot` to `staging`.
    #[must_use]
    pub fn new(staging: Box<dyn Staging>, snapshot: &SnapshotMeta) -> Self {
        Self {
            staging,
            writer: SnapshotWriter::default(),
            last: Some(snapshot.last),
        }
    }

    /// Creates a receiver that writes a snapshot with any last entry to `staging`.
    #[must_use]
    pub fn unannounced(staging: Box<dyn Staging>) -> Self {
        Self {
            staging,
            writer: SnapshotWriter::default(),
            last: None,
        }
    }

    /// Processes the next bytes of the snapshot. The caller can divide the snapshot into pieces of
    /// any size.
    ///
    /// # Errors
    /// Errors of the engine, and bytes that are damaged or not a snapshot of this version. Do not
    /// call this function again after an error.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), StateMachineError> {
        self.writer.take(&mut *self.staging, bytes, |_| true)
    }

    /// Ends the snapshot after the last byte. When this function returns, the received data is
    /// durable.
    ///
    /// # Errors
    /// Errors of the engine, and a snapshot that is incomplete or does not end with the announced
    /// entry.
    pub fn finish(self) -> Result<ReceivedSnapshot, StateMachineError> {
        let Self {
            mut staging,
            writer,
            last,
        } = self;
        let apply_state = writer.finish(&mut *staging, |_| {})?;
        if last.is_some_and(|last| last != apply_state.applied) {
            return Err(StreamError::WrongState.into());
        }

        let apply_state = Box::new(apply_state);
        Ok(ReceivedSnapshot {
            staging,
            apply_state,
        })
    }
}

/// A received snapshot that is complete and durable, but not installed. If it is dropped, its data
/// is deleted.
pub struct ReceivedSnapshot {
    pub(super) staging: Box<dyn Staging>,
    pub(super) apply_state: Box<ApplyState>,
}

impl fmt::Debug for ReceivedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Staged")
            .field("last", &self.apply_state.applied)
            .finish_non_exhaustive()
    }
}

impl ReceivedSnapshot {
    /// Returns the last entry that the snapshot includes.
    #[must_use]
    pub fn last(&self) -> LogId {
        self.apply_state.applied
    }

    /// Replaces the state of a replica that is not running. The snapshot must include all entries
    /// that were deleted from the replica's log.
    ///
    /// # Errors
    /// As [`Staging::switch`].
    pub fn replace_state(self) -> storage::Result<()> {
        self.staging.switch().map(drop)
    }
}
