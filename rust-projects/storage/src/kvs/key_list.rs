//! A list of keys that needs no allocation for each of them.

/// Copies of keys, each with a value.
#[derive(Debug)]
pub(super) struct KeyList<T> {
    /// All keys, one after the other.
    bytes: Vec<u8>,
    /// For each key, the offset in `bytes` at which it ends, and its value.
    entries: Vec<(usize, T)>,
}

impl<T> Default for KeyList<T> {
    fn default() -> Self {
        Self {
            bytes: Vec::new(),
            entries: Vec::new(),
        }
    }
}

impl<T: Copy> KeyList<T> {
    pub(super) fn push(&mut self, key: &[u8], value: T) {
        self.bytes.extend_from_slice(key);
        self.entries.push((self.bytes.len(), value));
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the total length of the keys.
    pub(super) fn key_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the key with index `at`, and its value.
    pub(super) fn get(&self, at: usize) -> (&[u8], T) {
        let start = at.checked_sub(1).map_or(0, |before| self.entries[before].0);
        let (end, value) = self.entries[at];
        (&self.bytes[start..end], value)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], T)> + Clone {
        (0..self.len()).map(|at| self.get(at))
    }
}
