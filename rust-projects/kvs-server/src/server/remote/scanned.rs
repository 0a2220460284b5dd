//! The keys that the scans of one transaction have found.
//!
//! A transaction reads at one timestamp, so a range never has to be fetched twice. The scripts of a
//! queue scan the same end of a sorted set or of a list several times for each job.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use bytes::Bytes;
use storage::{Direction, KeyRange, successor};

/// Number of keys or ranges after which further scans are not remembered.
const MAX_KEYS: usize = 1024;
const MAX_RANGES: usize = 64;

/// Some ranges, and all their keys.
#[derive(Default)]
pub(super) struct ScannedKeys {
    ranges: Vec<Range<Bytes>>,
    keys: BTreeSet<Bytes>,
}

impl ScannedKeys {
    /// Returns the known keys with which a scan of `range` begins, in its `direction`. Also returns
    /// the part of `range` that must still be fetched, which may be empty.
    pub(super) fn start_of(
        &self,
        range: &KeyRange,
        direction: Direction,
    ) -> (Vec<Bytes>, KeyRange) {
        let Some(whole) = half_open(range) else {
            return (Vec::new(), range.clone());
        };

        // Cut known ranges off the scan's start, as long as they follow each other.
        let mut rest = whole.clone();
        let is_at_start = |known: &Range<Bytes>, rest: &Range<Bytes>| match direction {
            Direction::Forward => known.contains(&rest.start),
            Direction::Reverse => known.start < rest.end && rest.end <= known.end,
        };
        while !rest.is_empty()
            && let Some(known) = self.ranges.iter().find(|known| is_at_start(known, &rest))
        {
            match direction {
                Direction::Forward => rest.start = (&known.end).min(&whole.end).clone(),
                Direction::Reverse => rest.end = (&known.start).max(&whole.start).clone(),
            }
        }

        let keys = match direction {
            Direction::Forward => Vec::from_iter(self.keys.range(whole.start..rest.start.clone())),
            Direction::Reverse => {
                Vec::from_iter(self.keys.range(rest.end.clone()..whole.end).rev())
            }
        };
        let keys = keys.into_iter().cloned().collect();
        (keys, KeyRange::half_open(rest.start, rest.end))
    }

    /// Returns true if one earlier scan has found all keys of `range`.
    pub(super) fn knows(&self, range: &KeyRange) -> bool {
        half_open(range).is_some_and(|range| {
            let covers =
                |known: &Range<Bytes>| known.start <= range.start && range.end <= known.end;
            self.ranges.iter().any(covers)
        })
    }

    /// Remembers that a scan of `range` in `direction` begins with `keys`. If they are fewer than
    /// `asked_for`, the range has no others.
    pub(super) fn add(
        &mut self,
        range: &KeyRange,
        direction: Direction,
        keys: &[Bytes],
        asked_for: usize,
    ) {
        let has_room = self.keys.len() < MAX_KEYS && self.ranges.len() < MAX_RANGES;
        let Some(mut known) = half_open(range).filter(|_| has_room) else {
            return;
        };

        match (keys.get(asked_for - 1), direction) {
            (Some(last), Direction::Forward) => known.end = successor(last).into(),
            (Some(last), Direction::Reverse) => known.start = last.clone(),
            (None, _) => {}
        }
        self.ranges.push(known);

        // A fetched key shares its memory with the whole reply.
        let copies = keys.iter().map(|key| Bytes::copy_from_slice(key));
        self.keys.extend(copies);
    }
}

/// Returns `range` with its start included and its end excluded; `None` if it is empty or
/// unbounded.
pub(super) fn half_open(range: &KeyRange) -> Option<Range<Bytes>> {
    let start = match &range.start {
        Bound::Included(key) => key.clone(),
        Bound::Excluded(key) => successor(key).into(),
        Bound::Unbounded => return None,
    };
    let end = match &range.end {
        Bound::Included(key) => successor(key).into(),
        Bound::Excluded(key) => key.clone(),
        Bound::Unbounded => return None,
    };
    (start < end).then_some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: usize = 2;

    /// Returns the keys of `range` in a store that has the even keys below 10.
    fn stored(range: &KeyRange, direction: Direction) -> Vec<Bytes> {
        let all = (0..10).step_by(2).map(|key| Bytes::from(vec![key]));
        let mut keys = Vec::from_iter(all.filter(|key| range.contains(key)));
        if direction == Direction::Reverse {
            keys.reverse();
        }
        keys
    }

    /// Returns scans with each kind of bound, at existing keys and between them.
    fn scans() -> Vec<(KeyRange, Direction)> {
        let keys = [0, 3, 4, 9].map(|key| Bytes::from(vec![key]));
        let bounds = keys.map(|key| [Bound::Included(key.clone()), Bound::Excluded(key)]);

        let mut scans = Vec::new();
        for start in bounds.as_flattened() {
            for end in bounds.as_flattened() {
                let range = KeyRange {
                    start: start.clone(),
                    end: end.clone(),
                };
                scans.push((range.clone(), Direction::Forward));
                scans.push((range, Direction::Reverse));
            }
        }
        scans
    }

    #[test]
    fn known_keys_and_the_rest_make_up_each_scan() {
        let scans = scans();
        for earlier in scans.windows(3) {
            let mut scanned = ScannedKeys::default();
            for (range, direction) in earlier {
                let mut page = stored(range, *direction);
                page.truncate(PAGE);
                scanned.add(range, *direction, &page, PAGE);

                let (known, _) = scanned.start_of(range, *direction);
                assert!(known.starts_with(&page), "{range:?} is remembered");
            }

            for (range, direction) in &scans {
                let (mut keys, rest) = scanned.start_of(range, *direction);
                keys.extend(stored(&rest, *direction));
                assert_eq!(
                    keys,
                    stored(range, *direction),
                    "{range:?} after {earlier:?}"
                );
            }
        }
    }
}
