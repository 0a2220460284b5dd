//! The keys of a leaf that are in the range of a scan, in order, as they were when the scan reached
//! the leaf.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::leaf::{Leaf, Order, RecordAt};
use super::version::{Version, Visibility};
use crate::{Direction, KeyRange};

/// The keys of a leaf that a scan has not passed yet, with all versions that were published before
/// the view was created.
#[derive(Debug)]
pub(crate) struct LeafView {
    leaf: Arc<Leaf>,
    order: Order,
    /// The positions of these keys in `order`.
    remaining: Range<usize>,
    visibility: Visibility,
}

impl LeafView {
    pub(super) fn new(leaf: Arc<Leaf>, range: &KeyRange, visibility: Visibility) -> Self {
        let (order, remaining) = if leaf.shows_nothing(visibility) {
            (Order::default(), 0..0)
        } else {
            leaf.order_within(range)
        };
        Self {
            leaf,
            order,
            remaining,
            visibility,
        }
    }

    /// Returns the number of remaining keys, deleted ones included.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.remaining.len()
    }

    /// Passes the next key that has a value, and returns it with its version.
    pub(crate) fn next_put(&mut self, direction: Direction) -> Option<(Bytes, Version)> {
        loop {
            let at = self.advance(direction)?;
            if let Some((record, version)) = self.put_at(at) {
                return Some((self.leaf.key(record), version));
            }
        }
    }

    /// Passes up to `count` keys that have a value, and returns their number.
    pub(super) fn skip_puts(&mut self, count: usize, direction: Direction) -> usize {
        let mut skipped = 0;
        while skipped < count
            && let Some(at) = self.advance(direction)
        {
            let is_shown = self
                .leaf
                .shows_all(&self.order.cells()[at..=at], self.visibility);
            skipped += usize::from(is_shown || self.put_at(at).is_some());
        }
        skipped
    }

    /// Passes the next key, and returns its position.
    fn advance(&mut self, direction: Direction) -> Option<usize> {
        match direction {
            Direction::Forward => self.remaining.next(),
            Direction::Reverse => self.remaining.next_back(),
        }
    }

    /// Calls `visit` with the leaf, the cell and the newest record of each remaining key that has a
    /// value.
    pub(super) fn for_each_cell(&self, mut visit: impl FnMut(&Leaf, usize, RecordAt)) {
        for at in self.remaining.clone() {
            if let Some((record, _)) = self.put_at(at) {
                visit(&self.leaf, self.order.cells()[at].into(), record);
            }
        }
    }

    /// Returns the number of remaining keys that have a value.
    pub(crate) fn count_puts(&self) -> usize {
        let positions = self.remaining.clone();
        if self
            .leaf
            .shows_all(&self.order.cells()[positions.clone()], self.visibility)
        {
            return positions.len();
        }
        positions.filter(|&at| self.put_at(at).is_some()).count()
    }

    /// Returns the newest record of the key at position `at`, and the value that the reader sees.
    #[inline(always)]
    fn put_at(&self, at: usize) -> Option<(RecordAt, Version)> {
        let record = self.leaf.newest_in(self.order.cells()[at])?;
        let version = self.leaf.visible_at(record, self.visibility.seq)?;
        self.visibility.shows(&version).then_some((record, version))
    }
}
