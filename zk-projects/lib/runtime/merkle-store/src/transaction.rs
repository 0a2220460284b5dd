//! Changes that are stored together, and can be read before they are stored.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::{Batch, Direction, Engine, Entries, KeyRange, Reader};

/// Changes to an engine. Reads show the engine's data with these changes. The engine is changed
/// only by [`Transaction::commit`].
///
/// A transaction is atomic, but not isolated: it does not detect other writers.
#[must_use = "the changes are lost without `commit`"]
pub struct Transaction<'e> {
    engine: &'e dyn Engine,
    /// The new value of each changed key; `None` if the key is deleted.
    changes: BTreeMap<Bytes, Option<Bytes>>,
}

impl<'e> Transaction<'e> {
    /// Begins a transaction without changes.
    pub fn new(engine: &'e dyn Engine) -> Self {
        Self {
            engine,
            changes: BTreeMap::new(),
        }
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.changes.insert(key.into(), Some(value.into()));
    }

    /// Deletes `key`.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.changes.insert(key.into(), None);
    }

    /// Stores all changes with one write. Writes nothing if there are no changes.
    ///
    /// # Errors
    ///
    /// Those of [`Engine::write`].
    pub fn commit(self) -> storage::Result<()> {
        let mut batch = Batch::new();
        for (key, value) in self.changes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            };
        }

        if batch.is_empty() {
            Ok(())
        } else {
            self.engine.write(&batch)
        }
    }
}

impl Reader for Transaction<'_> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        match self.changes.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.engine.get(key),
        }
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Reads the whole range into memory.
    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let stored = self.engine.scan(range, Direction::Forward);
        let mut entries: BTreeMap<Bytes, Bytes> = match stored.collect() {
            Ok(entries) => entries,
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };

        for (key, value) in self.changes.iter().filter(|(key, _)| range.contains(key)) {
            match value {
                Some(value) => entries.insert(key.clone(), value.clone()),
                None => entries.remove(key),
            };
        }

        let entries = entries.into_iter().map(Ok);
        match direction {
            Direction::Forward => Box::new(entries),
            Direction::Reverse => Box::new(entries.rev()),
        }
    }
}
