//! The guard against the limit on the data that `maxmemory` implies for a cache.
//!
//! Data that is far above this limit was not written under it: an older release or another
//! configuration has accepted it. Eviction would then delete most keys, for a limit that the
//! operator may not know of. So `kvs-server` refuses to start.
//!
//! A node suspends the limit instead. Its peers have the same data and settings, so all of them
//! would stop, and its own state may be older than the CONFIG SET that has lifted the limit. Only
//! the leader evicts, and it replicates the deletions, so a suspension cannot make nodes diverge.

use std::sync::atomic::Ordering::Relaxed;

use commands::eviction::Policy;
use commands::keyspace::Footprint;
use commands::stored_settings;
use storage::Reader;

use super::{AUTO_DATA_SIZE, Setting, Settings};
use crate::DataSize;

/// A full cache may exceed the limit by the limit divided by this number.
const TOLERANCE_DIVISOR: u64 = 8;

/// The data is far above the limit that `maxmemory` implies.
#[derive(Debug, thiserror::Error)]
#[error(
    "the data has {data_bytes} bytes, but with an eviction policy, --max-memory limits it to {limit_bytes} bytes: to keep all keys, pass a larger --max-data-size, or 0 for no limit; to evict the excess, pass --max-data-size {limit_bytes}"
)]
pub struct TooMuchData {
    data_bytes: u64,
    limit_bytes: u64,
}

/// Returns the limit that `max-data-size auto` stands for, in bytes; 0 for none.
#[inline]
pub(super) fn bytes(value: impl Fn(Setting) -> i64) -> u64 {
    let policy = Policy::ALL[value(Setting::MaxMemoryPolicy) as usize];
    DataSize::Auto.bytes(value(Setting::MaxMemory).cast_unsigned(), policy)
}

impl Settings {
    /// Checks that the data in `reader` fits the limit that `maxmemory` implies, if that applies.
    ///
    /// # Errors
    /// It does not fit.
    pub fn check_implied_limit(&self, reader: &dyn Reader) -> Result<(), TooMuchData> {
        let value = |setting: Setting| {
            let read = || stored_settings::read(reader, setting.name().as_bytes());
            match self.is_replicated().then(read) {
                Some(Ok(stored)) => self.with_stored(setting, stored.as_deref()),
                _ => self.get(setting),
            }
        };
        let limit_bytes = bytes(value);
        if value(Setting::MaxDataSize) != AUTO_DATA_SIZE || limit_bytes == 0 {
            return Ok(());
        }

        // Eviction cannot run on data that cannot be measured.
        let data_bytes = Footprint::of_engine(reader).map_or(0, |records| records.data_bytes());
        if data_bytes.saturating_sub(limit_bytes) > limit_bytes / TOLERANCE_DIVISOR {
            return Err(TooMuchData {
                data_bytes,
                limit_bytes,
            });
        }
        Ok(())
    }

    /// Suspends the implied limit if the data in `reader` does not fit it. A node calls this for
    /// each state that it loads or receives.
    pub fn suspend_exceeded_limit(&self, reader: &dyn Reader) {
        if let Err(error) = self.check_implied_limit(reader)
            && !self.is_implied_limit_suspended.swap(true, Relaxed)
        {
            tracing::error!(
                "{error}. CONFIG SET max-data-size does this for all nodes. Until then, this node does not limit the data"
            );
        }
    }

    /// Ends a suspension once the data in `reader` fits, or `max-data-size` is set.
    pub fn resume_implied_limit(&self, reader: &dyn Reader) {
        let is_suspended = &self.is_implied_limit_suspended;
        if is_suspended.load(Relaxed) && self.check_implied_limit(reader).is_ok() {
            is_suspended.store(false, Relaxed);
            tracing::info!("the limit on the data is no longer suspended");
        }
    }
}
