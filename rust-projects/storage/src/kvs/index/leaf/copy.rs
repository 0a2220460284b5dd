//! The new leaves that replace a full leaf, or two small ones.

use bytes::Bytes;

use super::super::separator;
use super::super::version::Positions;
use super::{LEAF_MAX, LOADED_KEYS, Leaf, LeafBuilder, RECORD_WORDS, stored_key_words};
use crate::mutex::lock;

/// Number of additional keys or versions for which a copy of a leaf has memory.
const ROOM: usize = 28;
/// The same for each part of a split leaf. Keys with random positions make all leaves split at
/// about the same time, and the index then needs the most memory for each key.
const ROOM_AFTER_SPLIT: usize = 8;

/// The two leaves that replace a full one.
pub(in crate::kvs::index) struct Split {
    pub(in crate::kvs::index) left: Leaf,
    /// The lower bound of `right`.
    pub(in crate::kvs::index) bound: Box<[u8]>,
    pub(in crate::kvs::index) right: Leaf,
}

/// Methods for the single writer. Each copy has the newest version of each key, and the older ones
/// that readers at `positions` can see.
impl Leaf {
    /// Returns a copy without removed keys, and with room for further changes.
    pub(in crate::kvs::index) fn compacted(&self, positions: &Positions) -> Self {
        let order = *lock(&self.order);
        let cells = order.cells();

        let mut copy = LeafBuilder::new(cells.len(), self.words(cells), ROOM);
        self.copy_keys(cells, &mut copy, positions);
        copy.finish(order.sorted_len.into())
    }

    /// Divides the keys between two leaves, to make room for `new_key`.
    ///
    /// Keys that arrive in ascending order would leave each left half empty forever. So if
    /// `new_key` directly follows the key that was added last, the left leaf keeps as many of the
    /// keys before it as a loaded leaf has.
    pub(in crate::kvs::index) fn split(&self, new_key: &[u8], positions: &Positions) -> Split {
        let order = *self.sorted_order();
        let cells = order.cells();

        let before = self.count_while(cells, new_key, std::cmp::Ordering::is_lt);
        let is_ascending = cells[..before].last() == order.last_added.as_ref();
        let half = cells.len() / 2;
        let left_len = if is_ascending {
            before.clamp(half, LOADED_KEYS)
        } else {
            half
        };
        let (left, right) = cells.split_at(left_len);

        let key_of = |cell| self.key(self.listed_record(cell));
        let last_left = key_of(left[left_len - 1]);
        let first_right = key_of(right[0]);

        // A batch that has filled this leaf will probably fill the next one too, which would
        // otherwise be copied several times. After a shorter run, the room would often stay unused.
        let is_one_batch = self.version(self.listed_record(left[0])).seq == self.newest();
        let right_room = if is_ascending && is_one_batch && before > left_len {
            LEAF_MAX - right.len()
        } else {
            ROOM_AFTER_SPLIT
        };
        let part = |cells: &[u8], room| {
            let mut part = LeafBuilder::new(cells.len(), self.words(cells), room);
            self.copy_keys(cells, &mut part, positions);
            part.finish(cells.len())
        };
        Split {
            left: part(left, ROOM_AFTER_SPLIT),
            bound: separator(&last_left, &first_right).into(),
            right: part(right, right_room),
        }
    }

    /// Returns one leaf with the keys of this leaf and of its `right` neighbour.
    pub(in crate::kvs::index) fn joined(&self, right: &Self, positions: &Positions) -> Self {
        let left_order = *lock(&self.order);
        let right_order = *lock(&right.order);
        let words = self.words(left_order.cells()) + right.words(right_order.cells());

        let mut both = LeafBuilder::new(self.len() + right.len(), words, ROOM);
        self.copy_keys(left_order.cells(), &mut both, positions);
        right.copy_keys(right_order.cells(), &mut both, positions);
        both.finish(left_order.sorted_len.into())
    }

    /// Returns the smallest and the greatest key; `None` if the leaf is empty.
    pub(in crate::kvs::index) fn outer_keys(&self) -> Option<[Bytes; 2]> {
        let order = self.sorted_order();
        let ends = [order.cells().first()?, order.cells().last()?];
        Some(ends.map(|&cell| self.key(self.listed_record(cell))))
    }

    /// Returns the number of 8-byte words for the keys in `cells` and their newest versions.
    fn words(&self, cells: &[u8]) -> usize {
        let key_len = |&cell: &u8| self.links(self.listed_record(cell)).key_len;
        let key_words: usize = cells.iter().map(key_len).map(stored_key_words).sum();
        cells.len() * RECORD_WORDS + key_words
    }

    fn copy_keys(&self, cells: &[u8], target: &mut LeafBuilder, positions: &Positions) {
        for &cell in cells {
            let print = self.fingerprint_in(cell);
            target.push_record(self, self.listed_record(cell), print, positions);
        }
    }
}
