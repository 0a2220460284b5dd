//! The epoch of the region that this cluster serves. TiKV clients need it.
//!
//! Clients cache regions and send the region's epoch with each request. A request with an old epoch
//! is refused, because the region's members have changed. `kvstore-raft` chooses the bounds of the
//! regions that clients see.

use bytes::{BufMut, Bytes};
use storage::{Batch, Op, Reader};

use crate::codec::{Decoder, Malformed, put_bytes};
use crate::machine::{MachineError, malformed};

/// The key under which the region is stored. No user's key begins with this byte.
const REGION_KEY: &[u8] = b"g";

/// The bounds that a new cluster stores.
const FIRST_BOUNDS: [&[u8]; 2] = [b"", b"y\0\0\0\0\0\0\0\xf8"];

/// Counters of a region's changes: one for its key range, and one for its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

/// The value that is stored under [`REGION_KEY`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Region {
    pub(crate) epoch: Epoch,
    /// The start and the end of the region. Only release 0.1 uses them, but all nodes of a cluster
    /// must store the same bytes.
    bounds: [Bytes; 2],
}

impl Region {
    /// Reads the region from the engine. Returns the region of a new cluster if none is stored.
    pub(crate) fn load(reader: &dyn Reader) -> Result<Self, MachineError> {
        match reader.get(REGION_KEY)? {
            None => Ok(Self {
                epoch: Epoch::default(),
                bounds: FIRST_BOUNDS.map(Bytes::from_static),
            }),
            Some(bytes) => Self::decode(bytes).map_err(malformed("region")),
        }
    }

    /// Takes over the region that `op` stores, if any. Release 0.1 replaced the region when it
    /// created a cluster with version 1 of TiKV's API.
    pub(crate) fn follow(&mut self, op: &Op) -> Result<(), MachineError> {
        if let Op::Put { key, value } = op
            && key == REGION_KEY
        {
            *self = Self::decode(value.clone()).map_err(malformed("region"))?;
        }
        Ok(())
    }

    /// Adds the region to a batch of writes to the engine.
    pub(crate) fn put(&self, batch: &mut Batch) {
        let mut value = Vec::new();
        value.put_u64_le(self.epoch.version);
        value.put_u64_le(self.epoch.configuration);
        for bound in &self.bounds {
            put_bytes(&mut value, bound);
        }
        batch.put(REGION_KEY, value);
    }

    fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let mut decoder = Decoder(bytes);
        let epoch = Epoch {
            version: decoder.u64()?,
            configuration: decoder.u64()?,
        };
        let bounds = [decoder.bytes()?, decoder.bytes()?];
        decoder.end()?;
        Ok(Self { epoch, bounds })
    }
}
