//! A walk over the index in key order.

use std::ops::Bound;

use bytes::Bytes;

use super::{Index, LeafView, Version, Visibility};
use crate::{Direction, KeyRange};

/// A key that a scan has reached, and its version.
#[derive(Debug)]
pub(in crate::kvs) struct ScanItem {
    pub(in crate::kvs) key: Bytes,
    pub(in crate::kvs) version: Version,
}

/// A range of keys, and the versions that a reader sees in it.
#[derive(Debug)]
pub(in crate::kvs) struct ScanPart {
    pub(in crate::kvs) range: KeyRange,
    pub(in crate::kvs) visibility: Visibility,
}

/// An iterator over the keys that have a value. It holds one leaf at a time, so it needs little
/// memory.
#[derive(Debug)]
pub(in crate::kvs) struct Scan<'a> {
    index: &'a Index,
    direction: Direction,
    leaf: LeafView,
    /// The rest of the range to which `leaf` belongs.
    rest: Option<ScanPart>,
    /// The ranges after that one, the last one first.
    later: Vec<ScanPart>,
}

impl<'a> Scan<'a> {
    pub(in crate::kvs) fn new(
        index: &'a Index,
        range: &KeyRange,
        direction: Direction,
        visibility: Visibility,
    ) -> Self {
        let (leaf, rest) = match direction {
            Direction::Forward => {
                let (leaf, next) = index.first_leaf(range, visibility);
                let rest = next.map(|next| KeyRange {
                    start: Bound::Included(next),
                    end: range.end.clone(),
                });
                (leaf, rest)
            }
            Direction::Reverse => {
                let (leaf, bound) = index.last_leaf(range, visibility);
                let rest = bound.map(|bound| KeyRange {
                    start: range.start.clone(),
                    end: Bound::Excluded(bound),
                });
                (leaf, rest)
            }
        };
        Self {
            index,
            direction,
            leaf,
            rest: rest.map(|range| ScanPart { range, visibility }),
            later: Vec::new(),
        }
    }

    /// Scans `parts`, which must be in ascending order. There must be at least one.
    pub(in crate::kvs) fn of_parts(
        index: &'a Index,
        mut parts: Vec<ScanPart>,
        direction: Direction,
    ) -> Self {
        if direction == Direction::Forward {
            parts.reverse();
        }

        let first = parts.pop().expect("a scan has a part");
        Self {
            later: parts,
            ..Self::new(index, &first.range, direction, first.visibility)
        }
    }

    /// Calls `visit` with the remaining keys of each leaf.
    pub(super) fn for_each_leaf(mut self, mut visit: impl FnMut(&LeafView)) {
        visit(&self.leaf);
        while self.next_leaf() {
            visit(&self.leaf);
        }
    }

    /// Moves to the next leaf. Returns false at the end of the scan.
    fn next_leaf(&mut self) -> bool {
        let Some(part) = self.rest.take().or_else(|| self.later.pop()) else {
            return false;
        };

        let next = Self::new(self.index, &part.range, self.direction, part.visibility);
        self.leaf = next.leaf;
        self.rest = next.rest;
        true
    }
}

impl Iterator for Scan<'_> {
    type Item = ScanItem;

    #[inline]
    fn next(&mut self) -> Option<ScanItem> {
        loop {
            if let Some((key, version)) = self.leaf.next_put(self.direction) {
                return Some(ScanItem { key, version });
            }
            if !self.next_leaf() {
                return None;
            }
        }
    }

    /// Skips keys without copying them.
    fn nth(&mut self, mut skipped: usize) -> Option<ScanItem> {
        loop {
            skipped -= self.leaf.skip_puts(skipped, self.direction);
            if skipped == 0 || !self.next_leaf() {
                return self.next();
            }
        }
    }

    /// Counts the keys without copying them.
    fn count(self) -> usize {
        let mut count = 0;
        self.for_each_leaf(|leaf| count += leaf.count_puts());
        count
    }
}

#[cfg(test)]
mod tests {
    use super::super::Positions;
    use super::*;

    /// Returns an index with the keys 0 to 4999. Only those in `kept` have a value at position 2.
    fn index_with(kept: std::ops::Range<u32>) -> Index {
        let index = Index::default();
        for number in 0..5000_u32 {
            let key = number.to_be_bytes();
            index.set(&key, Version::put(1, 1, 0, 0), Positions::default);
            if !kept.contains(&number) {
                index.set(&key, Version::tombstone(2, 1, 0), Positions::default);
            }
        }
        index
    }

    /// Returns the number of leaves that a scan reads, and the number of keys that it examines.
    fn work(index: &Index, range: &KeyRange, direction: Direction) -> (usize, usize) {
        let mut scan = Scan::new(index, range, direction, Visibility::up_to(2));
        let mut leaves = 1;
        let mut keys = scan.leaf.len();
        while scan.next_leaf() {
            leaves += 1;
            keys += scan.leaf.len();
        }
        (leaves, keys)
    }

    #[test]
    fn scan_of_a_short_range_reads_no_leaves_beyond_it() {
        let index = index_with(0..5000);
        let [start, end] = [2000_u32, 2002].map(|number| number.to_be_bytes().to_vec());
        let range = KeyRange::half_open(start, end);

        for direction in [Direction::Forward, Direction::Reverse] {
            let (leaves, keys) = work(&index, &range, direction);
            assert_eq!(keys, 2);
            assert!(leaves <= 2, "{leaves} leaves");
        }
    }

    #[test]
    fn scan_examines_no_keys_in_cleared_leaves() {
        let index = index_with(0..5000);
        let key = 2500_u32.to_be_bytes();
        index.set(&key, Version::put(3, 1, 0, 0), Positions::default);

        let visibility = Visibility {
            seq: 3,
            cleared_at: 2,
        };
        for direction in [Direction::Forward, Direction::Reverse] {
            let scan = Scan::new(&index, &KeyRange::all(), direction, visibility);
            assert!(scan.leaf.count_puts() == 1, "the first leaf has the key");
            assert_eq!(Vec::from_iter(scan.map(|item| item.key)), [&key[..]]);
        }
    }

    #[test]
    fn scan_skips_leaves_in_which_all_keys_are_deleted() {
        let index = index_with(2500..2501);
        for direction in [Direction::Forward, Direction::Reverse] {
            let (leaves, keys) = work(&index, &KeyRange::all(), direction);
            assert!((1..200).contains(&keys), "{keys} keys");
            assert!((1..8).contains(&leaves), "{leaves} leaves");
        }
    }
}
