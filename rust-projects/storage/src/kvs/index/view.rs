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
            let at = match direction {
                Direction::Forward => self.remaining.next()?,
                Direction::Reverse => self.remaining.next_back()?,
            };
            if let Some((record, version)) = self.put_at(at) {
                return Some((self.leaf.key(record), version));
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
    #[inline]
    fn put_at(&self, at: usize) -> Option<(RecordAt, Version)> {
        let record = self.leaf.newest_in(self.order.cells()[at])?;
        let version = self.leaf.visible_at(record, self.visibility.seq)?;
        self.visibility.shows(&version).then_some((record, version))
    }
}
