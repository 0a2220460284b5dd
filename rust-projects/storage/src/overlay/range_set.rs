//! A set of keys that consists of ranges.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::{Direction, KeyRange, successor};

/// The upper end of a range. A greater value includes more keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Unbounded,
}

impl End {
    fn of(range: &KeyRange) -> Self {
        match &range.end {
            Bound::Included(key) => Self::Before(successor(key).into()),
            Bound::Excluded(key) => Self::Before(key.clone()),
            Bound::Unbounded => Self::Unbounded,
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Unbounded => true,
        }
    }

    /// Returns true if a range that begins at `key` overlaps or touches a range with this end.
    fn reaches(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key <= &end[..],
            Self::Unbounded => true,
        }
    }

    fn into_bound(self) -> Bound<Bytes> {
        match self {
            Self::Before(key) => Bound::Excluded(key),
            Self::Unbounded => Bound::Unbounded,
        }
    }
}

fn first_key(range: &KeyRange) -> Bytes {
    match &range.start {
        Bound::Included(key) => key.clone(),
        Bound::Excluded(key) => successor(key).into(),
        Bound::Unbounded => Bytes::new(),
    }
}

fn key_range(first: &Bytes, end: &End) -> KeyRange {
    KeyRange {
        start: Bound::Included(first.clone()),
        end: end.clone().into_bound(),
    }
}

/// The union of some ranges. Each operation takes logarithmic time, plus the time for the ranges
/// that it merges or returns.
#[derive(Debug, Clone, Default)]
pub struct RangeSet {
    /// The end of each range, by its first key. No two ranges overlap or touch.
    ends: BTreeMap<Bytes, End>,
}

impl RangeSet {
    /// Returns the number of separate ranges.
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the separate ranges in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.ends.iter().map(|(first, end)| key_range(first, end))
    }

    /// Returns true if `key` is in the set.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.last_from(key)
            .is_some_and(|(_, end)| end.is_after(key))
    }

    /// Returns true if every key of `range` is in the set.
    pub(crate) fn covers(&self, range: &KeyRange) -> bool {
        self.last_from(&first_key(range))
            .is_some_and(|(_, end)| *end >= End::of(range))
    }

    /// Returns true if a key of `range` is in the set.
    pub fn overlaps(&self, range: &KeyRange) -> bool {
        !self.is_empty() && self.overlapping(range).next().is_some()
    }

    /// Returns the parts of `range` that are in the set, in ascending order.
    pub(super) fn parts_of(&self, range: &KeyRange) -> impl Iterator<Item = KeyRange> {
        let lowest = first_key(range);
        let highest = End::of(range);
        self.overlapping(range)
            .map(move |(first, end)| key_range(first.max(&lowest), end.min(&highest)))
    }

    /// Returns the keys in `range` at which one of the separate ranges begins, or before which one
    /// ends.
    pub(super) fn bounds_in<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a Bytes> {
        let bounds = self.overlapping(range).flat_map(|(first, end)| match end {
            End::Before(end) => [Some(first), Some(end)],
            End::Unbounded => [Some(first), None],
        });
        bounds.flatten().filter(|key| range.contains(key))
    }

    /// Adds the keys of `range`.
    pub fn insert(&mut self, range: &KeyRange) {
        let mut first = first_key(range);
        let mut end = End::of(range);
        if !end.is_after(&first) {
            return;
        }

        if let Some((earlier, earlier_end)) = self.last_from(&first)
            && earlier_end.reaches(&first)
        {
            first = earlier.clone();
        }

        let last_touching = match &end {
            End::Before(key) => Bound::Included(key.clone()),
            End::Unbounded => Bound::Unbounded,
        };
        let touching = (Bound::Included(first.clone()), last_touching);
        for (_, merged_end) in self.ends.extract_if(touching, |_, _| true) {
            end = end.max(merged_end);
        }
        self.ends.insert(first, end);
    }

    /// Splits `range` around the first `max_cuts` ranges of this set that a scan in `direction`
    /// meets. Returns the other parts in the order of that scan.
    pub fn cut_from(
        &self,
        range: &KeyRange,
        direction: Direction,
        max_cuts: usize,
    ) -> Vec<KeyRange> {
        let overlapping = self.overlapping(range);
        let mut cuts: Vec<_> = match direction {
            Direction::Forward => overlapping.take(max_cuts).collect(),
            Direction::Reverse => overlapping.rev().take(max_cuts).collect(),
        };
        cuts.sort_unstable();

        let mut parts = Vec::new();
        let mut start = Some(range.start.clone());
        for (first, end) in cuts {
            parts.extend(start.map(|start| KeyRange {
                start,
                end: Bound::Excluded(first.clone()),
            }));
            start = match end {
                End::Before(key) => Some(Bound::Included(key.clone())),
                End::Unbounded => None,
            };
        }
        parts.extend(start.map(|start| KeyRange {
            start,
            end: range.end.clone(),
        }));

        parts.retain(|part| !part.is_empty());
        if direction == Direction::Reverse {
            parts.reverse();
        }
        parts
    }

    /// Returns the last range that begins at or before `key`.
    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &End)> {
        let up_to_key = (Bound::Unbounded, Bound::Included(key));
        self.ends.range::<[u8], _>(up_to_key).next_back()
    }

    /// Returns the ranges that have a key in common with `range`, in ascending order.
    fn overlapping(&self, range: &KeyRange) -> impl DoubleEndedIterator<Item = (&Bytes, &End)> {
        let first = first_key(range);
        let end = End::of(range);

        let found = end.is_after(&first).then(|| {
            let from = match self.last_from(&first) {
                Some((earlier, earlier_end)) if earlier_end.is_after(&first) => earlier.clone(),
                _ => first,
            };
            self.ends.range((Bound::Included(from), end.into_bound()))
        });
        found.into_iter().flatten()
    }
}
