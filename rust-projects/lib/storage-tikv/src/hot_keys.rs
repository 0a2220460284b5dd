//! The keys for which this process has recently competed with other transactions.
//!
//! An optimistic attempt on such a key would probably be wasted, and cost the transaction its turn.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

/// Time for which a key stays hot after a conflict.
const HOT_TIME: Duration = Duration::from_secs(2);

/// The time of each key's last conflict.
#[derive(Default)]
pub(crate) struct HotKeys {
    conflicts: Mutex<HashMap<Bytes, Instant>>,
}

impl HotKeys {
    pub(crate) fn insert(&self, key: Bytes) {
        let mut conflicts = self.conflicts.lock();
        conflicts.retain(|_, at| at.elapsed() < HOT_TIME);
        conflicts.insert(key, Instant::now());
    }

    pub(crate) fn contains_any(&self, keys: &[Bytes]) -> bool {
        let conflicts = self.conflicts.lock();
        keys.iter()
            .filter_map(|key| conflicts.get(key))
            .any(|at| at.elapsed() < HOT_TIME)
    }
}
