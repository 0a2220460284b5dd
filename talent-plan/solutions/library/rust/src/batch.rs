//! The changes that share one sync.

use std::io;

use crate::{Changes, Engine};

/// An engine that collects changes for another engine. Each read sees the earlier changes.
pub struct Batch<'a, E> {
    engine: &'a mut E,
    changes: Changes,
}

impl<'a, E: Engine> Batch<'a, E> {
    pub fn new(engine: &'a mut E) -> Self {
        let changes = Changes::new();
        Self { engine, changes }
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Passes all changes to the other engine, in one write.
    pub fn commit(self) -> io::Result<()> {
        self.engine.write(self.changes)
    }
}

impl<E: Engine> Engine for Batch<'_, E> {
    fn get(&mut self, key: &str) -> io::Result<Option<String>> {
        match self.changes.get(key) {
            Some(changed) => Ok(changed.clone()),
            None => self.engine.get(key),
        }
    }

    fn keys(&self) -> Vec<String> {
        let mut keys = self.engine.keys();
        keys.retain(|key| !self.changes.contains_key(key));

        let written = self.changes.iter().filter(|(_, value)| value.is_some());
        keys.extend(written.map(|(key, _)| key.clone()));
        keys
    }

    fn write(&mut self, changes: Changes) -> io::Result<()> {
        self.changes.extend(changes);
        Ok(())
    }
}
