//! The epoch of the region that this cluster serves. TiKV clients need it.
//!
//! Clients cache regions and send the region's epoch with each request. A request with an old epoch
//! is refused, because the region's members have changed. `kvstore-raft` chooses the bounds of the
//! regions that clients see.

use serde::{Deserialize, Serialize};
use storage::Batch;

use super::codec;

/// The key under which the epoch is stored. No user's key begins with this byte.
pub(crate) const REGION_KEY: &[u8] = b"g";

/// Counters of a region's changes: one for its key range, and one for its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Epoch {
    /// Number of changes of the region's key range.
    pub version: u64,
    /// Number of changes of the region's members.
    pub configuration: u64,
}

impl Default for Epoch {
    /// Returns the first epoch.
    fn default() -> Self {
        Self {
            version: 1,
            configuration: 1,
        }
    }
}

impl Epoch {
    /// Adds the epoch to a batch of writes to the engine.
    pub(crate) fn put(&self, batch: &mut Batch) {
        batch.put(REGION_KEY, codec::encode(self));
    }
}
