//! A walk over the index in key order. It skips and counts keys by the summaries of whole nodes.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::leaf::{KeyCursor, Leaf, Slots, below};
use super::node::{Child, NodeCounts};
use super::{Index, Version, Visibility};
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

/// The first keys of a scan, which it passes without returning them.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::kvs) struct Skip<'a> {
    pub(in crate::kvs) keys: u64,
    /// The cache for the scan's position.
    pub(in crate::kvs) counts: Option<&'a NodeCounts>,
}

/// An iterator over the keys that have a value. It holds one leaf at a time, as that was when the
/// scan reached it, and no lock.
#[derive(Debug)]
pub(in crate::kvs) struct Scan<'a> {
    index: &'a Index,
    direction: Direction,
    /// `None` after the end of a part.
    leaf: Option<LeafView>,
    /// The ranges after the current one, the last one first.
    later: Vec<ScanPart>,
    /// The keys that are still to be skipped.
    skip: Skip<'a>,
}

/// The keys of a leaf that a scan has yet to return.
#[derive(Debug)]
struct LeafView {
    leaf: Arc<Leaf>,
    remaining: Slots,
    /// At the key that was returned last.
    cursor: KeyCursor,
    visibility: Visibility,
    /// The far bound of the range, if the range continues beyond this leaf.
    end: Option<Bound<Bytes>>,
}

impl Index {
    /// Returns the keys of `range` that have a value, except those of `skip`.
    pub(in crate::kvs) fn scan<'a>(
        &'a self,
        range: &KeyRange,
        direction: Direction,
        visibility: Visibility,
        skip: Skip<'a>,
    ) -> Scan<'a> {
        let mut scan = self.scan_parts(Vec::new(), direction, skip);
        scan.seek(range, visibility);
        scan
    }

    /// Works like [`Index::scan`] for `parts`, which must be in ascending order.
    pub(in crate::kvs) fn scan_parts<'a>(
        &'a self,
        mut parts: Vec<ScanPart>,
        direction: Direction,
        skip: Skip<'a>,
    ) -> Scan<'a> {
        if direction == Direction::Forward {
            parts.reverse();
        }
        Scan {
            index: self,
            direction,
            leaf: None,
            later: parts,
            skip,
        }
    }
}

impl Scan<'_> {
    /// Returns the number of keys in the range of a scan that was to skip `u64::MAX` of them.
    pub(in crate::kvs) fn count_skipped(mut self) -> u64 {
        while self.next_leaf() {}
        u64::MAX - self.skip.keys
    }

    /// Moves to the first leaf that has a key of `range` which is not skipped.
    fn seek(&mut self, range: &KeyRange, visibility: Visibility) {
        let direction = self.direction;
        let (start, end) = range.as_slices();
        let top = self.index.top.load();

        let mids = top.bounds.children_within(range);
        for mid_at in in_order(mids.clone(), direction) {
            let edges = Edges::BOTH.of_child(mid_at, &mids);
            let values = top.summaries[mid_at].load().shown(visibility);
            let count = |counts: &NodeCounts| counts.of_mid(&top.mids[mid_at].read(), visibility);
            if self.passes(values, count, edges) {
                continue;
            }

            let mid = top.mids[mid_at].read();
            let leaves = mid.bounds.children_within(range);
            for leaf_at in in_order(leaves.clone(), direction) {
                let child @ Child { leaf, summary, .. } = &mid.children[leaf_at];
                let edges = edges.of_child(leaf_at, &leaves);
                let values = summary.shown(visibility);
                if self.passes(values, |counts| counts.of_leaf(child, visibility), edges) {
                    continue;
                }

                let mut slots = below(leaf.len());
                if edges.has_start {
                    slots &= leaf.slots_from(start);
                }
                if edges.has_end {
                    slots &= leaf.slots_until(end);
                }
                let shown = match values {
                    Some(_) => slots & leaf.live(),
                    None => leaf.shown(slots, visibility),
                };

                if let Some(remaining) = self.skip_slots(shown) {
                    let end = match direction {
                        Direction::Forward => (!edges.has_end).then(|| range.end.clone()),
                        Direction::Reverse => (!edges.has_start).then(|| range.start.clone()),
                    };
                    self.leaf = Some(LeafView {
                        leaf: Arc::clone(leaf),
                        remaining,
                        cursor: KeyCursor::new(leaf),
                        visibility,
                        end,
                    });
                    return;
                }
            }
        }
    }

    /// Skips all keys of a node if their number is enough for that, and returns whether it did.
    /// `values` is this number if the node's summary has it; otherwise `count` can find it.
    #[inline]
    fn passes(
        &mut self,
        values: Option<u64>,
        count: impl FnOnce(&NodeCounts) -> u64,
        edges: Edges,
    ) -> bool {
        let is_inside = !edges.has_start && !edges.has_end;
        let counts = self.skip.counts.filter(|_| is_inside && self.skip.keys > 0);
        match values.or_else(|| counts.map(count)) {
            Some(values) if values == 0 || (is_inside && values <= self.skip.keys) => {
                self.skip.keys -= values;
                true
            }
            _ => false,
        }
    }

    /// Skips keys of `slots`, and returns the others if there are any.
    #[inline]
    fn skip_slots(&mut self, mut slots: Slots) -> Option<Slots> {
        if self.skip.keys > 0 && self.skip.keys >= slots.count_ones().into() {
            self.skip.keys -= u64::from(slots.count_ones());
            return None;
        }

        for _ in 0..std::mem::take(&mut self.skip.keys) {
            take_first(&mut slots, self.direction);
        }
        (slots != 0).then_some(slots)
    }

    /// Looks for the next leaf after one that is used up. Returns false at the end of the scan.
    fn next_leaf(&mut self) -> bool {
        let rest = self.leaf.take().and_then(|view| {
            let far = view.end?;
            let near = Bound::Excluded(view.cursor.to_bytes(&view.leaf));
            let (start, end) = match self.direction {
                Direction::Forward => (near, far),
                Direction::Reverse => (far, near),
            };
            Some(ScanPart {
                range: KeyRange { start, end },
                visibility: view.visibility,
            })
        });

        let Some(part) = rest.or_else(|| self.later.pop()) else {
            return false;
        };
        self.seek(&part.range, part.visibility);
        true
    }
}

impl Iterator for Scan<'_> {
    type Item = ScanItem;

    #[inline(always)]
    fn next(&mut self) -> Option<ScanItem> {
        loop {
            if let Some(view) = self.leaf.as_mut().filter(|view| view.remaining != 0) {
                let slot = take_first(&mut view.remaining, self.direction);
                view.cursor.move_to(&view.leaf, slot);

                let version = view.leaf.visible_at(view.cursor.place, view.visibility.seq);
                return Some(ScanItem {
                    key: view.cursor.to_bytes(&view.leaf),
                    version: version.expect("the reader sees a value"),
                });
            }
            if !self.next_leaf() {
                return None;
            }
        }
    }
}

/// The bounds of a scan's range that may lie inside a node.
#[derive(Clone, Copy)]
struct Edges {
    has_start: bool,
    has_end: bool,
}

impl Edges {
    const BOTH: Self = Self {
        has_start: true,
        has_end: true,
    };

    /// Returns the edges of the child `at`, which is one of the `children` within the range.
    #[inline]
    fn of_child(self, at: usize, children: &Range<usize>) -> Self {
        Self {
            has_start: self.has_start && at == children.start,
            has_end: self.has_end && at + 1 == children.end,
        }
    }
}

#[inline]
fn in_order(mut indexes: Range<usize>, direction: Direction) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || match direction {
        Direction::Forward => indexes.next(),
        Direction::Reverse => indexes.next_back(),
    })
}

/// Removes the first of `slots` in `direction`, and returns it.
#[inline]
fn take_first(slots: &mut Slots, direction: Direction) -> usize {
    let slot = match direction {
        Direction::Forward => slots.trailing_zeros(),
        Direction::Reverse => slots.ilog2(),
    };
    *slots ^= 1 << slot;
    slot as usize
}
