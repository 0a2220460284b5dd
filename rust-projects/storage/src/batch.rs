//! Batches: lists of changes that an engine applies atomically.

use bytes::Bytes;

use crate::{Direction, KeyRange, RangeSet, Reader, flatten};

/// One change in a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Sets `key` to `value`.
    Put {
        /// The key.
        key: Bytes,
        /// The value, possibly empty.
        value: Bytes,
    },
    /// Removes `key`. If the key does not exist, nothing changes.
    Delete {
        /// The key.
        key: Bytes,
    },
    /// Removes every key of a range.
    DeleteRange {
        /// The keys to remove.
        range: KeyRange,
    },
}

/// Changes that are applied in order, and all together or not at all. If two of them write the same
/// key, the later one wins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    ops: Vec<Op>,
    frees_space: bool,
}

impl Batch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets `key` to `value`.
    #[inline]
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> &mut Self {
        self.push(Op::Put {
            key: key.into(),
            value: value.into(),
        })
    }

    /// Removes `key`.
    #[inline]
    pub fn delete(&mut self, key: impl Into<Bytes>) -> &mut Self {
        self.push(Op::Delete { key: key.into() })
    }

    /// Removes every key of `range`.
    pub fn delete_range(&mut self, range: KeyRange) -> &mut Self {
        self.push(Op::DeleteRange { range })
    }

    /// Appends one change.
    #[inline]
    pub fn push(&mut self, op: Op) -> &mut Self {
        self.ops.push(op);
        self
    }

    /// Moves all changes of `other` to the end of this batch.
    pub fn append(&mut self, other: &mut Self) {
        if self.ops.is_empty() {
            std::mem::swap(&mut self.ops, &mut other.ops);
        } else {
            self.ops.append(&mut other.ops);
        }
    }

    /// Allocates memory for `additional` more changes, and for a few that follow them.
    #[inline]
    pub fn reserve(&mut self, additional: usize) {
        const SPARE_CHANGES: usize = 8;
        self.ops.reserve(additional + SPARE_CHANGES);
    }

    /// Declares that this batch helps to free space, although it stores values. On a full disk, an
    /// engine accepts such batches until they have used up their share of the reserved space.
    pub fn set_frees_space(&mut self, frees_space: bool) {
        self.frees_space = frees_space;
    }

    /// Returns the value from [`Batch::set_frees_space`].
    pub fn frees_space(&self) -> bool {
        self.frees_space
    }

    /// Returns whether the batch removes more bytes of keys and values from `data` than it adds.
    /// Returns false if reading fails. The number of lookups is limited by the size of the batch,
    /// not by the size of its ranges.
    pub fn shrinks(&self, data: &dyn Reader) -> bool {
        let put_bytes = self.ops.iter().map(|op| match op {
            Op::Put { key, value } => key.len() + value.len(),
            Op::Delete { .. } | Op::DeleteRange { .. } => 0,
        });
        // Each removed key has at least one byte.
        let enough_keys = put_bytes.sum::<usize>() + 1;
        let Ok(changes) = flatten(self, |range| {
            Box::new(data.scan_keys(range, Direction::Forward).take(enough_keys))
        }) else {
            return false;
        };

        let added: usize = changes
            .iter()
            .filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len()))
            .sum();

        let mut removed = 0;
        for key in changes.keys() {
            if let Ok(Some(len)) = data.value_len(key) {
                removed += key.len() + len;
            }
            if removed > added {
                return true;
            }
        }
        false
    }

    /// Returns the changes in order.
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// Returns whether the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Keeps the first `len` changes, and removes the others.
    pub fn truncate(&mut self, len: usize) {
        self.ops.truncate(len);
    }

    /// Removes all changes from the batch, and keeps the allocated memory for up to 4096 new ones.
    #[inline]
    pub fn clear(&mut self) {
        self.ops.clear();
        self.frees_space = false;
        self.ops.shrink_to(4096);
    }
}

/// Returns the indexes of the changes whose keys a later range deletion removes, in descending
/// order.
pub(crate) fn removed_later(ops: &[Op]) -> Vec<usize> {
    let mut later_ranges = RangeSet::default();
    let mut removed = Vec::new();
    for (at, op) in ops.iter().enumerate().rev() {
        match op {
            Op::Put { key, .. } | Op::Delete { key } => {
                if later_ranges.contains(key) {
                    removed.push(at);
                }
            }
            Op::DeleteRange { range } if later_ranges.covers(range) => removed.push(at),
            Op::DeleteRange { range } => later_ranges.insert(range),
        }
    }
    removed
}

impl FromIterator<Op> for Batch {
    fn from_iter<I: IntoIterator<Item = Op>>(ops: I) -> Self {
        Self {
            ops: ops.into_iter().collect(),
            frees_space: false,
        }
    }
}

impl IntoIterator for Batch {
    type Item = Op;
    type IntoIter = std::vec::IntoIter<Op>;

    fn into_iter(self) -> Self::IntoIter {
        self.ops.into_iter()
    }
}

impl Extend<Op> for Batch {
    fn extend<I: IntoIterator<Item = Op>>(&mut self, ops: I) {
        self.ops.extend(ops);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine, MemoryEngine};

    #[test]
    fn batch_shrinks_if_it_removes_more_than_it_adds() {
        let engine = MemoryEngine::new();
        engine.put(b"a", b"123").unwrap();
        engine.put(b"b", b"123").unwrap();
        let shrinks = |batch: &Batch| batch.shrinks(&engine);

        assert!(shrinks(Batch::new().put("a", "12")));
        assert!(!shrinks(Batch::new().put("a", "123")));
        assert!(!shrinks(Batch::new().delete("absent").put("c", "")));
        assert!(shrinks(Batch::new().put("a", "12345").put("a", "1")));

        // A key counts once, however often it is removed.
        let mut batch = Batch::new();
        batch.delete("a").delete_range(KeyRange::all());
        assert!(shrinks(batch.put("c", "123456")));
        assert!(!shrinks(batch.put("c", "1234567")));
    }

    #[test]
    fn clear_frees_the_memory_of_a_large_batch() {
        let mut batch: Batch = vec![Op::Delete { key: Bytes::new() }; 100_000]
            .into_iter()
            .collect();
        batch.clear();
        assert!(batch.ops.capacity() < 10_000);
    }

    #[test]
    fn only_the_last_deletion_of_a_repeated_range_is_applied() {
        let mut batch = Batch::new();
        for prefix in [b"a", b"b", b"a"] {
            batch.delete_range(KeyRange::prefix(prefix));
        }
        assert_eq!(removed_later(batch.ops()), [0]);
    }
}
