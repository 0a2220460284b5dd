//! One interface for the log on the disk, a map in memory, and sled.

use std::collections::BTreeMap;
use std::io;

use crate::{Changes, Store};

/// A place for keys and values.
pub trait Engine {
    fn get(&mut self, key: &str) -> io::Result<Option<String>>;

    /// Returns each key that has a value, in any order.
    fn keys(&self) -> Vec<String>;

    /// Stores the changes. An engine with files returns when they are on the disk.
    fn write(&mut self, changes: Changes) -> io::Result<()>;
}

impl Engine for Store {
    fn get(&mut self, key: &str) -> io::Result<Option<String>> {
        Ok(Store::get(self, key)?)
    }

    fn keys(&self) -> Vec<String> {
        Store::keys(self).cloned().collect()
    }

    fn write(&mut self, changes: Changes) -> io::Result<()> {
        Ok(Store::write(self, changes)?)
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
