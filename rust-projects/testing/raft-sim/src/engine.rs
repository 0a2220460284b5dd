//! The storage engine of a simulated server. It is in memory, but a simulated power failure loses
//! data that was not synced, as with an engine on disk.
//!
//! A sync makes all earlier batches of writes durable. After a power failure, the engine contains
//! the durable batches and the first n later ones. The seed determines n. So a power failure loses
//! only the latest batches, and never a part of a batch.
//!
//! While a server receives a snapshot, it has a second engine, which a crash deletes. At the end,
//! the second engine replaces the first one in a single atomic step.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use storage::{
    Batch, Direction, Durability, Engine, EngineKind, ForwardsReads, KeyRange, Limits,
    MemoryEngine, Reader, Result, Seq, Snapshots, SyncPolicy,
};

use replica::{Staging, StateEngine, StateWriter};
use simulation::Random;

/// The current engine of a server. It survives a restart of the server.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentEngine(Arc<Mutex<Arc<SimEngine>>>);

impl CurrentEngine {
    /// Returns the current engine.
    pub(crate) fn engine(&self) -> Arc<SimEngine> {
        Arc::clone(&self.live())
    }

    /// Creates a new, empty engine for a snapshot.
    pub(crate) fn stage(&self) -> Box<dyn Staging> {
        Box::new(StagedEngine {
            states: self.clone(),
            engine: Arc::default(),
            pairs: Batch::new(),
        })
    }

    /// Returns an independent copy, with the batches that were not synced.
    pub(crate) fn copy(&self, random: &mut Random) -> Self {
        let copy = Self(Arc::new(Mutex::new(self.engine())));
        let copied = copy.crash(false, random);
        copied.expect("an engine in memory accepts the same batches again");
        copy
    }

    /// Handles the stop of the server. After a power failure, some of the batches that were not
    /// synced are lost. Returns the number of lost batches.
    ///
    /// # Errors
    /// Errors of the engine, which do not occur in a simulation.
    pub(crate) fn crash(&self, power_lost: bool, random: &mut Random) -> Result<u64> {
        let (engine, lost) = self.engine().restarted(power_lost, random)?;
        *self.live() = Arc::new(engine);
        Ok(lost)
    }

    fn live(&self) -> MutexGuard<'_, Arc<SimEngine>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct StagedEngine {
    states: CurrentEngine,
    engine: Arc<SimEngine>,
    pairs: Batch,
}

impl StateWriter for StagedEngine {
    fn put(&mut self, key: Bytes, value: Bytes) -> Result<()> {
        self.pairs.put(key, value);
        Ok(())
    }

    fn finish(&mut self) -> Result<()> {
        self.engine.submit(&self.pairs)?;
        self.engine.sync().map(drop)
    }
}

impl Staging for StagedEngine {
    fn switch(self: Box<Self>) -> Result<Arc<dyn StateEngine>> {
        *self.states.live() = Arc::clone(&self.engine);
        Ok(self.engine)
    }
}

#[derive(Debug, Default)]
struct Disk {
    durable: MemoryEngine,
    durable_to: Seq,
    unsynced: VecDeque<Batch>,
}

/// A storage engine in memory, and the part of its data that is durable.
#[derive(Debug, Default)]
pub(crate) struct SimEngine {
    live: MemoryEngine,
    disk: Mutex<Disk>,
}

impl SimEngine {
    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes all batches up to `position` durable.
    ///
    /// # Errors
    /// Errors of the engine, which do not occur in a simulation.
    pub(crate) fn make_durable(&self, position: Seq) -> Result<()> {
        let mut disk = self.disk();
        while disk.durable_to < position
            && let Some(batch) = disk.unsynced.pop_front()
        {
            disk.durable.submit(&batch)?;
            disk.durable_to += 1;
        }
        Ok(())
    }

    /// Returns the engine as it is after a restart, and the number of lost batches. Without a power
    /// failure, no batch is lost.
    ///
    /// # Errors
    /// Errors of the engine, which do not occur in a simulation.
    pub(crate) fn restarted(&self, power_lost: bool, random: &mut Random) -> Result<(Self, u64)> {
        let disk = self.disk();
        let unsynced = disk.unsynced.len() as u64;
        let kept = if power_lost {
            random.below(unsynced + 1)
        } else {
            unsynced
        };

        let mut all = Batch::new();
        for pair in disk.durable.scan(&KeyRange::all(), Direction::Forward) {
            let (key, value) = pair?;
            all.put(key, value);
        }
        let engine = Self::default();
        engine.submit(&all)?;
        for batch in disk
            .unsynced
            .iter()
            .take(usize::try_from(kept).unwrap_or(0))
        {
            engine.submit(batch)?;
        }

        // Everything that a restarted server reads from its disk is durable.
        engine.sync()?;
        Ok((engine, unsynced - kept))
    }
}

impl ForwardsReads for SimEngine {
    fn reader(&self) -> &(impl Reader + ?Sized) {
        &self.live
    }
}

impl Engine for SimEngine {
    fn kind(&self) -> EngineKind {
        EngineKind::Memory
    }

    fn limits(&self) -> Limits {
        self.live.limits()
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        self.submit(batch).map(drop)
    }
}

impl Snapshots for SimEngine {
    fn snapshot(&self) -> Result<Box<dyn Reader + Send + Sync>> {
        self.live.snapshot()
    }
}

impl Durability for SimEngine {
    fn sync_policy(&self) -> SyncPolicy {
        SyncPolicy::Never
    }

    fn submit(&self, batch: &Batch) -> Result<Seq> {
        let position = self.live.submit(batch)?;
        if !batch.is_empty() {
            self.disk().unsynced.push_back(batch.clone());
        }
        Ok(position)
    }

    fn latest(&self) -> &dyn Reader {
        self.live.latest()
    }

    fn applied(&self) -> Seq {
        self.live.applied()
    }

    fn commit(&self) -> Result<Seq> {
        self.live.commit()
    }

    fn sync(&self) -> Result<Seq> {
        let position = self.live.applied();
        self.make_durable(position)?;
        Ok(position)
    }

    fn acknowledged(&self) -> Seq {
        self.live.acknowledged()
    }

    fn poisoned(&self) -> Option<String> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(engine: &SimEngine, key: &'static str) {
        let mut batch = Batch::new();
        batch.put(key, "1");
        engine.submit(&batch).unwrap();
    }

    #[test]
    fn power_failure_loses_only_the_latest_unsynced_batches() {
        let engine = SimEngine::default();
        put(&engine, "a");
        put(&engine, "b");
        engine.make_durable(2).unwrap();
        put(&engine, "c");
        put(&engine, "d");
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..40 {
            let (left, lost) = engine.restarted(true, &mut Random::new(seed)).unwrap();
            let has = |key: &str| left.contains(key.as_bytes()).unwrap();
            assert!(has("a") && has("b"));
            assert!(has("c") || !has("d"), "a suffix");
            assert_eq!(lost, 2 - u64::from(has("c")) - u64::from(has("d")));
            seen.insert(lost);
        }
        assert_eq!(seen.len(), 3);
        let (left, lost) = engine.restarted(false, &mut Random::new(1)).unwrap();
        assert!(left.contains(b"d").unwrap());
        assert_eq!(lost, 0);
    }
}
