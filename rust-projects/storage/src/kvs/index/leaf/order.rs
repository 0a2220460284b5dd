//! The order of a leaf's keys.
//!
//! The writer only appends a new key, which needs no comparison. The next scan or split sorts the
//! appended keys into the others, and copies of the leaf keep this order. So each key is sorted
//! once, and not at all if the leaf is never scanned or split.

use std::cmp::Ordering;
use std::ops::{Bound, Range};

use parking_lot::MutexGuard;

use super::{LEAF_MAX, LONG, Leaf, RecordAt, words_of};
use crate::KeyRange;

/// The indexes of the hash table cells that have a key.
#[derive(Debug, Clone, Copy)]
pub(in crate::kvs::index) struct Order {
    cells: [u8; LEAF_MAX],
    len: u8,
    /// Number of cells at the start whose keys are known to ascend.
    pub(super) sorted_len: u8,
    /// The cell of the key that was added last.
    pub(super) last_added: Option<u8>,
}

impl Default for Order {
    fn default() -> Self {
        Self {
            cells: [0; LEAF_MAX],
            len: 0,
            sorted_len: 0,
            last_added: None,
        }
    }
}

impl Order {
    pub(in crate::kvs::index) fn cells(&self) -> &[u8] {
        &self.cells[..self.len.into()]
    }

    pub(super) fn push(&mut self, cell: u8) {
        self.cells[usize::from(self.len)] = cell;
        self.len += 1;
    }

    pub(super) fn remove(&mut self, cell: u8) {
        let at = self.cells().iter().position(|&other| other == cell);
        let at = at.expect("each key is in the order");

        self.cells.copy_within(at + 1..self.len.into(), at);
        self.len -= 1;
        self.sorted_len -= u8::from(at < self.sorted_len.into());
    }
}

impl Leaf {
    /// Returns the cells of all keys in ascending order, and the positions of those in `range`.
    pub(in crate::kvs::index) fn order_within(&self, range: &KeyRange) -> (Order, Range<usize>) {
        let order = self.sorted_order();
        let cells = order.cells();

        let start = match &range.start {
            Bound::Included(key) => self.count_while(cells, key, Ordering::is_lt),
            Bound::Excluded(key) => self.count_while(cells, key, Ordering::is_le),
            Bound::Unbounded => 0,
        };
        let rest = &cells[start..];
        let len = match &range.end {
            Bound::Included(key) => self.count_while(rest, key, Ordering::is_le),
            Bound::Excluded(key) => self.count_while(rest, key, Ordering::is_lt),
            Bound::Unbounded => rest.len(),
        };
        (*order, start..start + len)
    }

    /// Sorts the keys that were added since the last call, and returns the order. The writer
    /// removes no key while the caller holds it.
    pub(super) fn sorted_order(&self) -> MutexGuard<'_, Order> {
        let mut order = self.order.lock();
        for next in usize::from(order.sorted_len)..order.len.into() {
            let record = self.listed_record(order.cells[next]);
            let is_before =
                |&cell: &u8| self.compare_keys(self.listed_record(cell), record).is_lt();

            let at = partition_point(&order.cells[..next], is_before);
            if at < next {
                order.cells[at..=next].rotate_right(1);
            }
        }

        order.sorted_len = order.len;
        order
    }

    /// Returns the number of the sorted `cells` whose keys, compared with `key`, meet `condition`.
    /// These must come first.
    pub(super) fn count_while(
        &self,
        cells: &[u8],
        key: &[u8],
        condition: impl Fn(Ordering) -> bool,
    ) -> usize {
        partition_point(cells, |&cell| {
            condition(self.compare_key(self.listed_record(cell), key))
        })
    }

    /// Returns the newest record of a cell that is in the leaf's order.
    pub(super) fn listed_record(&self, cell: u8) -> RecordAt {
        self.newest_in(cell)
            .expect("a key leaves the order before its cell")
    }

    fn compare_keys(&self, one: RecordAt, other: RecordAt) -> Ordering {
        let a = self.links(one);
        let b = self.links(other);
        if b.key_len == LONG {
            return self.compare_key(one, self.long_key(b.key_at));
        }
        if a.key_len == LONG {
            return self.compare_keys(other, one).reverse();
        }

        compare_words(self.key_words(a), self.key_words(b)).then(a.key_len.cmp(&b.key_len))
    }

    /// Compares the key of `record` with `key`.
    fn compare_key(&self, record: RecordAt, key: &[u8]) -> Ordering {
        let links = self.links(record);
        if links.key_len == LONG {
            return self.long_key(links.key_at)[..].cmp(key);
        }

        compare_words(self.key_words(links), words_of(key))
            .then(links.key_len.cmp(&(key.len() as u64)))
    }
}

/// Compares the words that both keys have. The keys are padded with zeros, so their lengths decide
/// if these words are equal.
#[inline]
fn compare_words(one: impl Iterator<Item = u64>, other: impl Iterator<Item = u64>) -> Ordering {
    let difference = one.zip(other).find(|(one, other)| one != other);
    difference.map_or(Ordering::Equal, |(one, other)| one.cmp(&other))
}

/// Works like [`slice::partition_point`], but tries both ends first. Most scans cover whole leaves,
/// and many keys are added in ascending order.
fn partition_point(cells: &[u8], is_before: impl Fn(&u8) -> bool) -> usize {
    match cells {
        [] => 0,
        [.., last] if is_before(last) => cells.len(),
        [first, ..] if !is_before(first) => 0,
        _ => cells.partition_point(is_before),
    }
}
