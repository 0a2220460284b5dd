//! Engine `memory`: an ordered map in memory.
//!
//! # What it is
//!
//! An ordered map behind a lock. It is the simplest engine, and has every capability except files.
//! Uses: tests, caches, and as the reference for the other engines.
//!
//! # What it guarantees
//!
//! The contract of [`Engine`], [`Snapshots`] and [`Durability`]. A batch is acknowledged once it is
//! applied, because there is no disk to wait for.
//!
//! # Limits
//!
//! - The data is lost when the engine is dropped, so there is no [`crate::Checkpoint`].
//! - Snapshots and open scans share the map. The first write while one is open copies the whole
//!   map, in time and memory proportional to its number of pairs (the bytes of keys and values stay
//!   shared). This keeps the engine free of versions; for many snapshots together with many writes,
//!   use [`crate::kvs`].
//!
//! # How it works
//!
//! ```text
//! write:     lock -> copy the map if shared -> apply every change -> unlock
//! snapshot:  lock -> one more reference to the map -> unlock
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use crate::{
    Batch, Direction, Durability, Engine, EngineKind, Entries, KeyRange, Limits, Op, Reader,
    Result, Seq, Snapshots, SyncPolicy, WriteStall,
};

type Map = BTreeMap<Bytes, Bytes>;

#[derive(Default)]
struct State {
    map: Arc<Map>,
    applied: Seq,
    write_stall: Option<WriteStall>,
}

/// Does not print the data, which may be secret.
impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").finish_non_exhaustive()
    }
}

/// Engine `memory`; see the [module](self) for its costs.
#[derive(Debug, Default)]
pub struct MemoryEngine {
    state: RwLock<State>,
    limits: Limits,
}

impl MemoryEngine {
    /// Creates an empty engine.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty engine that accepts batches within `limits`.
    pub fn with_limits(limits: Limits) -> Self {
        Self {
            state: RwLock::default(),
            limits,
        }
    }

    /// Begins or ends a write stall, for tests of the engine's callers.
    pub fn set_write_stall(&self, stall: Option<WriteStall>) {
        self.state.write().write_stall = stall;
    }

    fn view(&self) -> View {
        let state = self.state.read();
        View {
            map: Arc::clone(&state.map),
        }
    }
}

fn apply(map: &mut Map, op: &Op) {
    match op {
        Op::Put { key, value } => {
            // Copy both: a small slice would keep the whole network buffer in memory.
            map.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Op::Delete { key } => {
            map.remove(key);
        }
        Op::DeleteRange { range } if !range.is_empty() => {
            map.extract_if(range.clone(), |_, _| true).for_each(drop);
        }
        Op::DeleteRange { .. } => {}
    }
}

/// A snapshot of the map.
#[derive(Debug)]
struct View {
    map: Arc<Map>,
}

impl View {
    fn scan(&self, range: &KeyRange, direction: Direction) -> Cursor {
        Cursor {
            map: Arc::clone(&self.map),
            rest: range.clone(),
            direction,
        }
    }
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.map.get(key).cloned())
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        Ok(keys.iter().map(|&key| self.map.get(key).cloned()).collect())
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        Box::new(self.scan(range, direction).map(Ok))
    }
}

/// A scan that owns its map. It finds each pair from the previous key, in logarithmic time.
#[derive(Debug)]
struct Cursor {
    map: Arc<Map>,
    rest: KeyRange,
    direction: Direction,
}

impl Iterator for Cursor {
    type Item = (Bytes, Bytes);

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }

        let mut pairs = self.map.range::<[u8], _>(self.rest.as_slices());
        let (key, value) = match self.direction {
            Direction::Forward => pairs.next(),
            Direction::Reverse => pairs.next_back(),
        }?;
        let pair = (key.clone(), value.clone());

        let passed = Bound::Excluded(key.clone());
        match self.direction {
            Direction::Forward => self.rest.start = passed,
            Direction::Reverse => self.rest.end = passed,
        }
        Some(pair)
    }
}

impl Reader for MemoryEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.view().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        self.view().multi_get(keys)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        Box::new(self.view().scan(range, direction).map(Ok))
    }
}

impl Engine for MemoryEngine {
    fn kind(&self) -> EngineKind {
        EngineKind::Memory
    }

    fn limits(&self) -> Limits {
        self.limits
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        self.submit(batch).map(drop)
    }
}

impl Snapshots for MemoryEngine {
    fn snapshot(&self) -> Result<Box<dyn Reader + Send + Sync>> {
        Ok(Box::new(self.view()))
    }
}

impl Durability for MemoryEngine {
    fn sync_policy(&self) -> SyncPolicy {
        SyncPolicy::Never
    }

    fn submit(&self, batch: &Batch) -> Result<Seq> {
        self.limits.check(batch)?;

        let mut state = self.state.write();
        if !batch.is_empty() {
            let map = Arc::make_mut(&mut state.map);
            for op in batch.ops() {
                apply(map, op);
            }
            state.applied += 1;
        }
        Ok(state.applied)
    }

    fn write_stall(&self) -> Option<WriteStall> {
        self.state.read().write_stall
    }

    fn latest(&self) -> &dyn Reader {
        self
    }

    fn applied(&self) -> Seq {
        let state = self.state.read();
        state.applied
    }

    fn commit(&self) -> Result<Seq> {
        Ok(self.applied())
    }

    fn sync(&self) -> Result<Seq> {
        Ok(self.applied())
    }

    fn acknowledged(&self) -> Seq {
        self.applied()
    }

    fn poisoned(&self) -> Option<String> {
        None
    }
}
