//! Finds the range deletions that cover keys, for keys in ascending order, with a sweep line.

use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::ops::Bound;

use super::hint::HintRange;
use super::shared::RangeDeletion;
use crate::Seq;

/// The range deletions that cover the current key. A deletion is examined once for each key whose
/// newest version is this deletion, and once after the end of its range. So the search takes O(n
/// log n) time for n keys and deletions, however many deletions overlap.
pub(super) struct RangeSweep<'a> {
    /// All range deletions, sorted by the start of their ranges.
    sorted: Vec<&'a HintRange>,
    /// For each deletion in `sorted`, the number of keys whose newest version is this deletion.
    keys: Vec<u64>,
    /// Index in `sorted` of the first deletion whose range begins after the current key.
    next: usize,
    /// Sequence number and index of the deletions whose range begins at or before the current key,
    /// newest first. A deletion whose range has ended is removed only when it reaches the top.
    begun: BinaryHeap<(Seq, usize)>,
    #[cfg(test)]
    looks: usize,
}

impl<'a> RangeSweep<'a> {
    pub(super) fn new(ranges: &'a [HintRange]) -> Self {
        let mut sorted = Vec::from_iter(ranges);
        sorted.sort_by(|a, b| start(a).cmp(&start(b)));
        Self {
            keys: vec![0; sorted.len()],
            sorted,
            next: 0,
            begun: BinaryHeap::new(),
            #[cfg(test)]
            looks: 0,
        }
    }

    /// Returns the newest range deletion that covers `key`, and its index. The keys of successive
    /// calls must ascend.
    pub(super) fn newest_over(&mut self, key: &[u8]) -> Option<(usize, &'a HintRange)> {
        while let Some(range) = self.sorted.get(self.next)
            && start(range) <= (key, false)
        {
            self.begun.push((range.seq, self.next));
            self.next += 1;
        }

        while let Some(&(_, at)) = self.begun.peek() {
            #[cfg(test)]
            {
                self.looks += 1;
            }
            let range = self.sorted[at];
            if range.range.contains(key) {
                return Some((at, range));
            }
            // The range begins before the key but does not contain it, so it also contains no later
            // key.
            self.begun.pop();
        }
        None
    }

    /// Counts one more key whose newest version is the range deletion with index `id`. Returns the
    /// sequence number of the deletion.
    pub(super) fn take_key(&mut self, id: usize) -> Seq {
        self.keys[id] += 1;
        self.sorted[id].seq
    }

    /// Returns the range deletions that are the latest change of at least one key, by id. Adds the
    /// length of their records to `live`, the number of live bytes by segment id.
    pub(super) fn finish(self, live: &mut HashMap<u32, i64>) -> BTreeMap<u32, RangeDeletion> {
        let mut deletions = BTreeMap::new();
        for (id, (range, keys)) in self.sorted.iter().zip(self.keys).enumerate() {
            if keys == 0 {
                continue;
            }

            *live.entry(range.segment).or_default() += range.record_len as i64;
            let deletion = RangeDeletion {
                segment: range.segment,
                offset: range.offset,
                record_len: range.record_len,
                keys,
            };
            deletions.insert(id as u32, deletion);
        }
        deletions
    }
}

/// Returns the lower bound of a deleted range, and true if the bound itself is not deleted.
fn start(range: &HintRange) -> (&[u8], bool) {
    match &range.range.start {
        Bound::Included(key) => (key, false),
        Bound::Excluded(key) => (key, true),
        Bound::Unbounded => (&[], false),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::KeyRange;

    fn deletion(seq: Seq, range: KeyRange) -> HintRange {
        HintRange {
            seq,
            segment: 1,
            offset: 0,
            record_len: 1,
            range,
        }
    }

    fn bound() -> impl Strategy<Value = Bound<Bytes>> {
        let key = (0..20_u8).prop_map(|byte| Bytes::from(vec![byte]));
        prop_oneof![
            4 => key.clone().prop_map(Bound::Included),
            4 => key.prop_map(Bound::Excluded),
            1 => Just(Bound::Unbounded),
        ]
    }

    proptest! {
        #[test]
        fn newest_range_deletion_that_covers_a_key_is_found(
            bounds in prop::collection::vec((bound(), bound()), 0..30),
        ) {
            let ranges: Vec<_> = (1..)
                .zip(bounds)
                .map(|(seq, (start, end))| deletion(seq, KeyRange { start, end }))
                .collect();
            let mut sweep = RangeSweep::new(&ranges);
            for byte in 0..20_u8 {
                let found = sweep.newest_over(&[byte]).map(|(_, range)| range.seq);
                let covering = ranges.iter().filter(|range| range.range.contains(&[byte]));
                prop_assert_eq!(found, covering.map(|range| range.seq).max());
            }
        }
    }

    #[test]
    fn search_in_overlapping_range_deletions_takes_linear_time() {
        const COUNT: usize = 2000;
        let key = |number: usize| format!("{number:06}").into_bytes();
        // Each range contains the next one, so all of them cover the key in the middle.
        let ranges: Vec<_> = (0..COUNT)
            .map(|at| deletion(at as Seq, KeyRange::half_open(key(at), key(2 * COUNT - at))))
            .collect();
        let mut sweep = RangeSweep::new(&ranges);
        for number in 0..2 * COUNT {
            let found = sweep.newest_over(&key(number)).map(|(_, range)| range.seq);
            let expected = number.min(2 * COUNT - 1 - number);
            assert_eq!(found, Some(expected as Seq));
        }
        assert!(
            sweep.looks <= 3 * COUNT,
            "{} looks for {COUNT} deletions and {} keys",
            sweep.looks,
            2 * COUNT
        );
    }
}
