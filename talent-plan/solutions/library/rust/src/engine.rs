//! One interface for the log on the disk, a map in memory, and a batch.

use std::collections::BTreeMap;
use std::io;

use crate::{Changes, Store};

/// A place for keys and values.
pub trait Engine {
    fn get(&mut self, key: &str) -> io::Result<Option<String>>;

    /// Returns each key that has a value, in any order.
    fn keys(&self) -> Vec<String>;

    /// Stores the changes. A crash leaves all of them or none.
    fn write(&mut self, changes: Changes) -> io::Result<()>;
}

impl Engine for Store {
    fn get(&mut self, key: &str) -> io::Result<Option<String>> {
        Store::get(self, key)
    }

    fn keys(&self) -> Vec<String> {
        Store::keys(self).cloned().collect()
    }

    fn write(&mut self, changes: Changes) -> io::Result<()> {
        Store::write(self, changes)
    }
}

impl Engine for BTreeMap<String, String> {
    fn get(&mut self, key: &str) -> io::Result<Option<String>> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn keys(&self) -> Vec<String> {
        BTreeMap::keys(self).cloned().collect()
    }

    fn write(&mut self, changes: Changes) -> io::Result<()> {
        for (key, value) in changes {
            match value {
                Some(value) => self.insert(key, value),
                None => self.remove(&key),
            };
        }
        Ok(())
    }
}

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
