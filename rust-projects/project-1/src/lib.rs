//! Milestone 1: an in-memory key-value store for strings.
//!
//! # What it is
//!
//! [`KvStore`], a thin wrapper around the standard hash map, and `kvs-1`, the command line that all
//! later milestones keep.
//!
//! # What it guarantees
//!
//! A value stays until it is replaced or removed, or the store is dropped.
//!
//! # Limits
//!
//! The data does not outlive the process; milestone 2 changes that. The store has one owner and one
//! thread; milestone 4 changes that.
//!
//! # How it works
//!
//! ```
//! let mut store = project_1::KvStore::new();
//! store.set("lang".to_owned(), "Rust".to_owned());
//! assert_eq!(store.get("lang".to_owned()), Some("Rust".to_owned()));
//! store.remove("lang".to_owned());
//! assert_eq!(store.get("lang".to_owned()), None);
//! ```

use std::collections::HashMap;

/// A map from strings to strings.
#[derive(Debug, Default)]
pub struct KvStore {
    map: HashMap<String, String>,
}

impl KvStore {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets `key` to `value` and replaces an earlier value.
    pub fn set(&mut self, key: String, value: String) {
        self.map.insert(key, value);
    }

    /// Returns a copy of the value of `key`.
    // The course prescribes that the key is passed by value; clippy prefers a reference.
    #[expect(clippy::needless_pass_by_value)]
    pub fn get(&self, key: String) -> Option<String> {
        self.map.get(&key).cloned()
    }

    /// Removes `key`. Does nothing if the key does not exist.
    #[expect(clippy::needless_pass_by_value)]
    pub fn remove(&mut self, key: String) {
        self.map.remove(&key);
    }
}
