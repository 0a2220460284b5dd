//! The applied data, as an execution sees it.

use bytes::Bytes;
use replica::StateEngine;
use resp::Reply;
use storage::{Direction, Entries, KeyRange, Keys, Reader, Result, Usage};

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

/// Returns a snapshot that knows the size of each column. A plain snapshot must count all keys once
/// the engine has changed, which is too slow for eviction.
pub(crate) fn with_usage(engine: &dyn StateEngine) -> Result<Snapshot> {
    let usage = (0..=u8::MAX).map(|column| engine.latest().usage(column));
    Ok(Box::new(MeasuredSnapshot {
        snapshot: engine.snapshot()?,
        usage: usage.collect::<Result<_>>()?,
    }))
}

struct MeasuredSnapshot {
    snapshot: Snapshot,
    usage: Vec<Usage>,
}

impl Reader for MeasuredSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.snapshot.get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.snapshot.multi_get(keys)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        self.snapshot.value_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.snapshot.scan(range, direction)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.snapshot.scan_keys(range, direction)
    }

    fn count_keys(&self, range: &KeyRange) -> Result<u64> {
        self.snapshot.count_keys(range)
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        Ok(self.usage[usize::from(column)])
    }
}
