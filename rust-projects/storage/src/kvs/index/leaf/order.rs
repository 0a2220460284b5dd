//! The sorted order of a leaf's keys, which scans reuse. If a few keys were added since the last
//! sort, a scan inserts them one by one; if many were added, it sorts all keys again.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{LEAF_MAX, LONG, Leaf, RecordAt};
use crate::KeyRange;

/// The hash table cells of a leaf, sorted by key.
#[derive(Debug)]
pub(super) struct Ordered {
    /// Number of keys in the leaf when the order was computed.
    count: u32,
    /// For each key: the index of its hash table cell, and a record from which the key can be
    /// read. This record may be outdated; the cell has the newest one.
    cells: Box<[(u8, RecordAt)]>,
}

/// If at least this number of keys were added since the last sort, a scan sorts all keys again.
const MAX_FRESH_KEYS: usize = 16;
/// If a key of more than this many bytes was added, a scan also sorts all keys again, so that later
/// scans need not compare it.
const MAX_FRESH_KEY_BYTES: usize = 1024;

impl Leaf {
    /// Returns the newest records of the keys in `range`, in order, without removed keys.
    pub(in crate::kvs::index) fn records_within(&self, range: &KeyRange) -> Vec<RecordAt> {
        // The count includes every key that is visible to this reader.
        let count = self.count.load(Ordering::Acquire);
        let kept = self.order.load();
        // Another reader may have stored a newer order, which includes more keys.
        let known = kept.as_ref().map_or(0, |order| order.count.min(count));
        if count - known >= MAX_FRESH_KEYS as u32
            || (known..count).any(|nth| self.is_slow_to_compare(nth))
        {
            return self.part_of(&self.put_in_order(count).cells, range);
        }

        let mut records = kept
            .as_ref()
            .map_or_else(Vec::new, |order| self.part_of(&order.cells, range));
        for nth in known..count {
            if let Some(record) = self.newest_in(self.nth_added(nth))
                && self.is_within(record, range)
            {
                let at = records.partition_point(|&other| self.compare_keys(other, record).is_lt());
                records.insert(at, record);
            }
        }
        records
    }

    /// Returns true if the `nth` key that was added to the leaf is longer than
    /// [`MAX_FRESH_KEY_BYTES`].
    fn is_slow_to_compare(&self, nth: u32) -> bool {
        self.newest_in(self.nth_added(nth)).is_some_and(|record| {
            self.links(record).key_len == LONG && self.key(record).len() > MAX_FRESH_KEY_BYTES
        })
    }

    /// Returns the hash table cell of the `nth` key that was added to the leaf. 0 is the key that
    /// was added first.
    fn nth_added(&self, nth: u32) -> u8 {
        self.insertion_order[nth as usize].load(Ordering::Relaxed)
    }

    /// Returns the newest record of the key in the hash table cell `cell`; `None` if the key was
    /// removed.
    fn newest_in(&self, cell: u8) -> Option<RecordAt> {
        let word = self.cells[usize::from(cell)].word.load(Ordering::Acquire);
        Some(RecordAt(word as u32)).filter(|&record| record != RecordAt::NONE)
    }

    /// Returns the newest records of the sorted `cells` whose keys are in `range`.
    fn part_of(&self, cells: &[(u8, RecordAt)], range: &KeyRange) -> Vec<RecordAt> {
        let from = cells.partition_point(|&(_, key)| !self.is_from_start(key, range));
        let to = from + cells[from..].partition_point(|&(_, key)| self.is_before_end(key, range));
        let cells = cells[from..to].iter();
        cells
            .filter_map(|&(cell, _)| self.newest_in(cell))
            .collect()
    }

    /// Sorts the first `count` keys that were added, and keeps their order for later scans.
    fn put_in_order(&self, count: u32) -> Arc<Ordered> {
        let mut keyed = [(0, RecordAt::NONE, 0); LEAF_MAX];
        let mut len = 0;
        for cell in (0..count).map(|nth| self.nth_added(nth)) {
            if let Some(record) = self.newest_in(cell) {
                keyed[len] = (self.key_head(record), record, cell);
                len += 1;
            }
        }
        let keyed = &mut keyed[..len];
        self.sort(keyed);

        let order = Arc::new(Ordered {
            count,
            cells: keyed.iter().map(|&(_, record, at)| (at, record)).collect(),
        });
        self.order.store(Some(Arc::clone(&order)));
        order
    }

    fn is_within(&self, record: RecordAt, range: &KeyRange) -> bool {
        self.is_from_start(record, range) && self.is_before_end(record, range)
    }

    fn is_from_start(&self, record: RecordAt, range: &KeyRange) -> bool {
        match &range.start {
            Bound::Included(start) => self.compare_key(record, start).is_ge(),
            Bound::Excluded(start) => self.compare_key(record, start).is_gt(),
            Bound::Unbounded => true,
        }
    }

    fn is_before_end(&self, record: RecordAt, range: &KeyRange) -> bool {
        match &range.end {
            Bound::Included(end) => self.compare_key(record, end).is_le(),
            Bound::Excluded(end) => self.compare_key(record, end).is_lt(),
            Bound::Unbounded => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::Version;
    use super::super::LeafBuilder;
    use super::*;

    #[test]
    fn first_scan_stores_the_order_of_very_long_keys() {
        let mut builder = LeafBuilder::new(2, 10, 0);
        for byte in [2, 1] {
            builder.push(&[byte; 2000], Version::put(1, 1, 0, 0), 0);
        }
        let leaf = builder.finish();
        let records = leaf.records_within(&KeyRange::all());
        assert_eq!(leaf.key(records[0])[0], 1);
        assert!(leaf.order.load().is_some());
    }
}
