//! Milestone 1: a store in memory. `open`, `set` and `remove` already have the signatures of
//! milestone 2, where the store has a directory, and can fail.

use std::collections::HashMap;
use std::io;
use std::path::Path;

pub struct Store {
    values: HashMap<String, String>,
}

impl Store {
    pub fn open(_directory: impl AsRef<Path>) -> io::Result<Self> {
        let values = HashMap::new();
        Ok(Self { values })
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn set(&mut self, key: &str, value: &str) -> io::Result<()> {
        self.values.insert(key.to_owned(), value.to_owned());
        Ok(())
    }

    /// Removes the key. Returns whether it existed.
    pub fn remove(&mut self, key: &str) -> io::Result<bool> {
        Ok(self.values.remove(key).is_some())
    }
}
