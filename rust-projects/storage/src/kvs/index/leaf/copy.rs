//! The new leaves that replace a full leaf, or two small ones.

use std::sync::Arc;

use bytes::Bytes;

use super::super::node::Child;
use super::super::version::Positions;
use super::super::{MIN_RUN_KEYS, separator};
use super::{
    LEAF_MAX, LOADED_KEYS, Leaf, LeafBuilder, RECORD_WORDS, RecordAt, record_words,
    stored_key_words,
};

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

/// A key of a leaf, with its versions.
#[derive(Clone, Copy)]
pub(in crate::kvs::index) struct LeafKey<'a> {
    leaf: &'a Leaf,
    cell: u8,
    newest: RecordAt,
}

impl LeafKey<'_> {
    pub(in crate::kvs::index) fn bytes(self) -> Bytes {
        self.leaf.key(self.newest)
    }

    /// Returns the number of 8-byte words that [`LeafKey::copy_to`] takes.
    pub(in crate::kvs::index) fn words(self, positions: &Positions) -> usize {
        let older = self.leaf.visible_older_versions(self.newest, positions);
        (1 + older.count()) * RECORD_WORDS + stored_key_words(self.leaf.links(self.newest).key_len)
    }

    /// Adds the key to `target`, with the versions that readers at `positions` can see.
    pub(in crate::kvs::index) fn copy_to(self, target: &mut LeafBuilder, positions: &Positions) {
        let print = self.leaf.fingerprint_in(self.cell);
        target.push_record(self.leaf, self.newest, print, positions);
    }
}

/// Methods for the single writer. Each copy has the newest version of each key, and the older ones
/// that readers at `positions` can see.
impl Leaf {
    /// Returns a copy without removed keys, and with room for further changes.
    pub(in crate::kvs::index) fn compacted(&self, positions: &Positions) -> Self {
        let order = *self.order.lock();
        let cells = order.cells();

        let mut copy = LeafBuilder::new(self.pool(), cells.len(), self.words(cells), ROOM);
        self.copy_keys(cells, &mut copy, positions);
        copy.finish(order.sorted_len.into())
    }

    /// Returns a copy without spare room that shares no memory with this leaf.
    pub(in crate::kvs::index) fn reallocated(&self, positions: &Positions) -> Self {
        let order = *self.order.lock();
        let cells = order.cells();

        let mut copy = LeafBuilder::packed(self.pool(), self.words(cells));
        self.copy_keys(cells, &mut copy, positions);
        copy.reallocate_long_keys();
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
        Split {
            left: self.part(left, ROOM_AFTER_SPLIT, positions),
            bound: separator(&last_left, &first_right).into(),
            right: self.part(right, right_room, positions),
        }
    }

    /// Splits this leaf, whose lower bound is `bound`, where the ascending keys of `run` begin.
    /// Returns its parts, and between them empty leaves for those keys of `run` that precede
    /// the right part. Returns `None` if these are fewer than [`MIN_RUN_KEYS`].
    pub(in crate::kvs::index) fn split_for_run(
        &self,
        bound: &[u8],
        run: &[&[u8]],
        positions: &Positions,
    ) -> Option<Vec<Child<Self>>> {
        let order = *self.sorted_order();
        let before = self.count_while(order.cells(), run[0], std::cmp::Ordering::is_lt);
        let (left, right) = order.cells().split_at(before);

        let key_of = |&cell: &u8| self.key(self.listed_record(cell));
        let last_left = left.last().map(key_of);
        let first_right = right.first().map(key_of);
        let len = run.partition_point(|key| first_right.as_ref().is_none_or(|end| end > key));
        if len < MIN_RUN_KEYS {
            return None;
        }

        let part = |cells| Arc::new(self.part(cells, ROOM_AFTER_SPLIT, positions));
        let mut leaves = Vec::new();
        if !left.is_empty() {
            leaves.push((bound.into(), part(left)));
        }

        let mut previous = last_left.as_deref();
        for keys in run[..len].chunks(LOADED_KEYS) {
            let bound = previous.map_or(bound, |previous| separator(previous, keys[0]));
            let words = keys.iter().map(|key| record_words(key.len())).sum();
            let empty = LeafBuilder::empty(self.pool(), keys.len(), words, ROOM_AFTER_SPLIT);
            leaves.push((bound.into(), Arc::new(empty)));
            previous = keys.last().copied();
        }

        if let Some(first_right) = &first_right {
            leaves.push((separator(run[len - 1], first_right).into(), part(right)));
        }
        Some(leaves)
    }

    /// Returns a leaf with the keys of the sorted `cells`, and with memory for `room` more.
    fn part(&self, cells: &[u8], room: usize, positions: &Positions) -> Self {
        let mut part = LeafBuilder::new(self.pool(), cells.len(), self.words(cells), room);
        self.copy_keys(cells, &mut part, positions);
        part.finish(cells.len())
    }

    /// Returns one leaf with the keys of this leaf and of its `right` neighbour.
    pub(in crate::kvs::index) fn joined(&self, right: &Self, positions: &Positions) -> Self {
        let left_order = *self.order.lock();
        let right_order = *right.order.lock();
        let words = self.words(left_order.cells()) + right.words(right_order.cells());

        let mut both = LeafBuilder::new(self.pool(), self.len() + right.len(), words, ROOM);
        self.copy_keys(left_order.cells(), &mut both, positions);
        right.copy_keys(right_order.cells(), &mut both, positions);
        both.finish(left_order.sorted_len.into())
    }

    /// Returns the keys in ascending order.
    pub(in crate::kvs::index) fn sorted_keys(&self) -> impl Iterator<Item = LeafKey<'_>> {
        let order = *self.sorted_order();
        (0..order.cells().len()).map(move |at| {
            let cell = order.cells()[at];
            LeafKey {
                leaf: self,
                cell,
                newest: self.listed_record(cell),
            }
        })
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
