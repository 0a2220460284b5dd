//! The applied data, as an execution sees it.

use replica::StateEngine;
use resp::Reply;
use storage::{Reader, Result};

/// The applied data for another thread.
pub(crate) type Snapshot = Box<dyn Reader + Send + Sync>;

/// Turns the error of a request into its reply, unless the server must stop or repair its engine.
pub(crate) fn error_reply(error: commands::Error) -> Result<Reply> {
    match error {
        commands::Error::Storage(error)
            if error.is_damage() || matches!(error, storage::Error::Io { .. }) =>
        {
            Err(error)
        }
        error => Ok(error.to_reply()),
    }
}

/// Returns a snapshot of the applied data. That of the engine `kvs` knows the size of each column,
/// so eviction and DBSIZE need not count the keys.
pub(crate) fn applied_snapshot(engine: &dyn StateEngine) -> Result<Snapshot> {
    engine
        .latest_snapshot()
        .map_or_else(|| engine.snapshot(), Ok)
}
