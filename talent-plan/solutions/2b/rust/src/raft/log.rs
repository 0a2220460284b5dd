//! The log in memory.

use std::collections::BTreeMap;

use crate::protocol::Entry;

pub struct Log {
    /// The entries by index. Entry 0 has no command: it only gives entry 1 a predecessor.
    pub entries: BTreeMap<u64, Entry>,
}

impl Default for Log {
    fn default() -> Self {
        let entries = BTreeMap::from([(0, Entry::default())]);
        Self { entries }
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
        self.entries.insert(self.last() + 1, entry);
    }

    /// Removes the entries after `last`.
    pub fn truncate(&mut self, last: u64) {
        while self.last() > last {
            self.entries.pop_last();
        }
    }
}
