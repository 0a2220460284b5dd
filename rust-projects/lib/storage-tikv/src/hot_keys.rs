//! The keys for which this process has recently competed with other transactions.
//!
//! An optimistic attempt on such a key would probably be wasted, and cost the transaction its turn.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// Time for which a key stays hot after a conflict.
const HOT_TIME: Duration = Duration::from_secs(2);

/// The time of each key's last conflict.
#[derive(Default)]
pub(crate) struct HotKeys(Mutex<HashMap<Bytes, Instant>>);

impl HotKeys {
    fn conflicts(&self) -> MutexGuard<'_, HashMap<Bytes, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn insert(&self, key: Bytes) {
        let mut conflicts = self.conflicts();
        conflicts.retain(|_, at| at.elapsed() < HOT_TIME);
        conflicts.insert(key, Instant::now());
    }

    pub(crate) fn contains_any(&self, keys: &[Bytes]) -> bool {
        let conflicts = self.conflicts();
        keys.iter()
            .filter_map(|key| conflicts.get(key))
            .any(|at| at.elapsed() < HOT_TIME)
    }
}
