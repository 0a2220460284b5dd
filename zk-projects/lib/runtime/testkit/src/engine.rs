//! An engine for tests of failed writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use storage::{Batch, Engine, EngineKind, ForwardsReads, Limits, MemoryEngine, Reader};

/// An engine in memory that accepts a limited number of writes and refuses all later ones. Clones
/// share the data and the limit.
#[derive(Clone)]
pub struct LimitedEngine {
    engine: Arc<MemoryEngine>,
    writes_left: Arc<AtomicUsize>,
}

impl LimitedEngine {
    /// Creates an empty engine that accepts `writes` writes.
    #[must_use]
    pub fn new(writes: usize) -> Self {
        Self {
            engine: Arc::default(),
            writes_left: Arc::new(AtomicUsize::new(writes)),
        }
    }

    /// Sets the number of writes that are still accepted.
    pub fn allow(&self, writes: usize) {
        self.writes_left.store(writes, Ordering::Relaxed);
    }

    /// Returns the number of writes that are still accepted.
    #[must_use]
    pub fn writes_left(&self) -> usize {
        self.writes_left.load(Ordering::Relaxed)
    }
}

impl ForwardsReads for LimitedEngine {
    fn reader(&self) -> &(impl Reader + ?Sized) {
        &*self.engine
    }
}

impl Engine for LimitedEngine {
    fn kind(&self) -> EngineKind {
        self.engine.kind()
    }

    fn limits(&self) -> Limits {
        self.engine.limits()
    }

    fn write(&self, batch: &Batch) -> storage::Result<()> {
        let Some(left) = self.writes_left().checked_sub(1) else {
            let path = "memory".into();
            return Err(storage::Error::DiskFull { path });
        };

        self.allow(left);
        self.engine.write(batch)
    }
}
