//! The log in memory. It records its changes for the disk.

use std::collections::BTreeMap;

use crate::protocol::{Data, Entry, Writes};

pub struct Log {
    /// The entries by index. Entry 0 has no command: it only gives entry 1 a predecessor.
    pub entries: BTreeMap<u64, Entry>,
    /// The changes during the current event, for the field `write` of the answer.
    pub writes: Writes,
}

impl Default for Log {
    fn default() -> Self {
        let entries = BTreeMap::from([(0, Entry::default())]);
        let writes = Writes::new();
        Self { entries, writes }
    }
}

impl Log {
    /// Returns the index of the last entry.
    pub fn last(&self) -> u64 {
        *self.entries.keys().next_back().expect("an entry exists")
    }

    pub fn term(&self, index: u64) -> u64 {
        self.entries[&index].term
    }

    /// Returns whether the entry at `index` exists and has this term.
    pub fn has(&self, index: u64, term: u64) -> bool {
        self.entries.contains_key(&index) && self.term(index) == term
    }

    pub fn append(&mut self, entry: Entry) {
        let index = self.last() + 1;
        self.writes.insert(key(index), Some(Data::encode(&entry)));
        self.entries.insert(index, entry);
    }

    pub fn remove(&mut self, index: u64) {
        self.writes.insert(key(index), None);
        self.entries.remove(&index);
    }

    /// Removes the entries after `last`.
    pub fn truncate(&mut self, last: u64) {
        while self.last() > last {
            self.remove(self.last());
        }
    }
}

/// Returns the key of an entry on the disk.
pub fn key(index: u64) -> String {
    format!("entry {index}")
}
