//! The region that this cluster serves: a range of keys, and an epoch that counts the region's changes. TiKV clients need it.
//!
//! Clients cache regions and send the region's epoch with each request. A request with an old epoch is refused, because its keys may now belong to
//! another region. Only the stored epoch is used: `kvstore-raft` chooses the bounds that clients see.

use bytes::{BufMut, Bytes};
use storage::{Batch, Reader};

use crate::codec::{Decoder, Malformed, put_bytes};
use crate::machine::{MachineError, malformed};

/// The key under which the region is stored. No user's key begins with this byte.
const REGION_KEY: &[u8] = b"g";

/// End of the first region, in memory-comparable form. It is greater than all keys of clients, which begin with `r` or `x` (API version 2 of TiKV).
/// The region needs an end: without one, the TiKV client restarts a scan of raw keys forever.
const END: &[u8] = b"y\0\0\0\0\0\0\0\xf8";

/// Counters of a region's changes: one for its key range, and one for its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    /// Number of changes of the region's key range.
    pub version: u64,
    /// Number of changes of the region's members.
    pub configuration: u64,
}

/// A range of keys that the members of this cluster store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Region {
    /// The first key of the region, in memory-comparable form.
    pub start: Bytes,
    /// The first key after the region; empty if the region has no end.
    pub end: Bytes,
    /// Counters of the region's changes.
    pub epoch: Epoch,
}

impl Default for Region {
    /// Returns the first region, which contains all keys of clients.
    fn default() -> Self {
        Self {
            start: Bytes::new(),
            end: Bytes::from_static(END),
            epoch: Epoch {
                version: 1,
                configuration: 1,
            },
        }
    }
}

impl Region {
    /// Reads the region from the engine. Returns the first region if none is stored.
    pub(crate) fn load(reader: &dyn Reader) -> Result<Self, MachineError> {
        match reader.get(REGION_KEY)? {
            None => Ok(Self::default()),
            Some(bytes) => Self::decode(bytes).map_err(malformed("region")),
        }
    }

    /// Returns whether the region is stored under `key`.
    pub(crate) fn is_at(key: &[u8]) -> bool {
        key == REGION_KEY
    }

    /// Returns whether the region contains `key`, which must be in memory-comparable form.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && (self.end.is_empty() || key < self.end)
    }

    /// Adds the region to a batch of writes to the engine.
    pub fn put(&self, batch: &mut Batch) {
        let mut value = Vec::new();
        value.put_u64_le(self.epoch.version);
        value.put_u64_le(self.epoch.configuration);
        put_bytes(&mut value, &self.start);
        put_bytes(&mut value, &self.end);
        batch.put(REGION_KEY, value);
    }

    fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes);
        let epoch = Epoch {
            version: decoder.u64()?,
            configuration: decoder.u64()?,
        };
        let region = Self {
            start: decoder.bytes()?,
            end: decoder.bytes()?,
            epoch,
        };
        decoder.end()?;
        Ok(region)
    }
}
