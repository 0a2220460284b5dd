//! The interface between the tests and an engine.

use std::path::Path;

use storage::{Engine, EngineKind, Result, SyncPolicy};

/// An engine under test: its type, and how to open it.
pub(crate) trait Subject {
    /// The engine.
    type Engine: Engine;

    /// The kind of the engine.
    const KIND: EngineKind;

    /// Opens the data directory `dir`, or creates it.
    fn open(dir: &Path, policy: SyncPolicy) -> Result<Self::Engine>;
}
