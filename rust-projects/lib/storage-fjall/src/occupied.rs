//! The parts of the key space that may contain keys.
//!
//! A scan of a log-structured merge tree reads every tombstone before its first key. Some callers
//! repeat such a scan often, for example to find the next key that expires. [`Occupied`] remembers
//! where a scan has found nothing, so that the next scan skips these tombstones.

use std::collections::BTreeMap;
use std::ops::Range;

use storage::{Direction, Result, successor};

/// Maximum memory for the spans, in bytes. Above it, the narrowest gaps are forgotten.
const MAX_BYTES: usize = 4 << 20;
/// Approximate memory for a span in addition to its bounds, in bytes.
const SPAN_BYTES: usize = 100;

/// A range of keys that includes its start and excludes its end.
pub(crate) type Span = Range<Vec<u8>>;

/// Disjoint spans that together contain all keys of an engine.
pub(crate) struct Occupied {
    /// The end of each span, by its start.
    spans: BTreeMap<Vec<u8>, Vec<u8>>,
    bytes: usize,
}

impl Occupied {
    /// Creates the spans for an engine whose keys are all in `all`.
    pub(crate) fn new(all: Span) -> Self {
        let mut occupied = Self {
            spans: BTreeMap::new(),
            bytes: 0,
        };
        occupied.insert(all);
        occupied
    }

    /// Records that `key` has a value.
    pub(crate) fn put(&mut self, key: Vec<u8>) {
        let before = self.spans.range::<Vec<u8>, _>(..=&key).next_back();
        if before.is_none_or(|(_, end)| *end <= key) {
            let end = successor(&key);
            self.insert(key..end);
            self.limit_memory();
        }
    }

    /// Returns the part of `span` that begins with its first key in `direction`. `first` must
    /// return the first key of a span in this direction. The engine must not change during the
    /// call.
    pub(crate) fn trim(
        &mut self,
        span: Span,
        direction: Direction,
        mut first: impl FnMut(&Span) -> Result<Option<Vec<u8>>>,
    ) -> Result<Span> {
        if span.is_empty() {
            return Ok(span);
        }

        let found = {
            let mut keys = self.overlapping(&span).filter_map(|(start, end)| {
                let overlap = start.max(&span.start).clone()..end.min(&span.end).clone();
                first(&overlap).transpose()
            });
            match direction {
                Direction::Forward => keys.next().transpose()?,
                Direction::Reverse => keys.next_back().transpose()?,
            }
        };

        let (gap, rest) = match (found, direction) {
            (None, _) => (span, Span::default()),
            (Some(key), Direction::Forward) => (span.start..key.clone(), key..span.end),
            (Some(key), Direction::Reverse) => {
                (successor(&key)..span.end, span.start..successor(&key))
            }
        };
        if !gap.is_empty() {
            self.remove(&gap);
        }
        Ok(rest)
    }

    fn overlapping(&self, span: &Span) -> impl DoubleEndedIterator<Item = (&Vec<u8>, &Vec<u8>)> {
        let before = self.spans.range::<Vec<u8>, _>(..&span.start).next_back();
        let before = before.filter(|(_, end)| **end > span.start);
        let within = self.spans.range::<Vec<u8>, _>(&span.start..&span.end);
        before.into_iter().chain(within)
    }

    fn remove(&mut self, gap: &Span) {
        let to_span = |(start, end): (&Vec<u8>, &Vec<u8>)| start.clone()..end.clone();
        let spans: Vec<_> = self.overlapping(gap).map(to_span).collect();
        for span in spans {
            self.spans.remove(&span.start);
            self.bytes -= memory_bytes(&span);
            self.insert(span.start..gap.start.clone());
            self.insert(gap.end.clone()..span.end);
        }
        self.limit_memory();
    }

    fn insert(&mut self, span: Span) {
        if !span.is_empty() {
            self.bytes += memory_bytes(&span);
            self.spans.insert(span.start, span.end);
        }
    }

    fn limit_memory(&mut self) {
        while self.bytes > MAX_BYTES && self.spans.len() > 1 {
            self.close_narrow_gaps();
        }
    }

    /// Closes at least half of the gaps between spans: those whose bounds have the longest common
    /// prefix.
    fn close_narrow_gaps(&mut self) {
        let gaps = self.spans.values().zip(self.spans.keys().skip(1));
        let mut lengths: Vec<_> = gaps.map(|(low, high)| common_bytes(low, high)).collect();
        lengths.sort_unstable();
        let median = lengths[lengths.len() / 2];

        let mut merged: Vec<Span> = Vec::new();
        for (start, end) in std::mem::take(&mut self.spans) {
            match merged.last_mut() {
                Some(last) if common_bytes(&last.end, &start) >= median => last.end = end,
                _ => merged.push(start..end),
            }
        }

        self.bytes = 0;
        for span in merged {
            self.insert(span);
        }
    }
}

/// Returns the length of the common prefix.
fn common_bytes(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

fn memory_bytes(span: &Span) -> usize {
    SPAN_BYTES + span.start.len() + span.end.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys that are deleted (`false`) or have a value (`true`).
    type Tree = BTreeMap<Vec<u8>, bool>;

    fn all() -> Span {
        Vec::new()..vec![0xff]
    }

    /// Returns the part of all keys that a scan must read, and the number of tombstones that were
    /// read to find it.
    fn trim(occupied: &mut Occupied, tree: &Tree, direction: Direction) -> (Span, usize) {
        let mut tombstones = 0;
        let rest = occupied.trim(all(), direction, |span| {
            let mut keys = tree.range(span.clone()).filter(|(_, has_value)| {
                tombstones += usize::from(!**has_value);
                **has_value
            });
            let first = match direction {
                Direction::Forward => keys.next(),
                Direction::Reverse => keys.next_back(),
            };
            Ok(first.map(|(key, _)| key.clone()))
        });
        (rest.unwrap(), tombstones)
    }

    #[test]
    fn repeated_scans_read_each_tombstone_once() {
        for (direction, rest) in [
            (Direction::Forward, vec![50]..vec![0xff]),
            (Direction::Reverse, Vec::new()..vec![50, 0]),
        ] {
            let mut occupied = Occupied::new(all());
            let mut tree: Tree = (0..100).map(|key| (vec![key], false)).collect();
            let nothing = Span::default;
            assert_eq!(trim(&mut occupied, &tree, direction), (nothing(), 100));
            assert_eq!(trim(&mut occupied, &tree, direction), (nothing(), 0));
            tree.insert(vec![50], true);
            occupied.put(vec![50]);
            assert_eq!(trim(&mut occupied, &tree, direction), (rest, 0));
            tree.insert(vec![50], false);
            assert_eq!(trim(&mut occupied, &tree, direction), (nothing(), 1));
        }
    }

    #[test]
    fn memory_is_limited_and_no_key_is_lost() {
        let mut occupied = Occupied::new(all());
        let mut tree = Tree::new();
        trim(&mut occupied, &tree, Direction::Forward);
        for byte in 0..100 {
            tree.insert(vec![byte; 60_000], true);
            occupied.put(vec![byte; 60_000]);
            assert!(occupied.bytes <= MAX_BYTES);
        }
        let (rest, _) = trim(&mut occupied, &tree, Direction::Forward);
        assert!(rest.start == vec![0; 60_000]);
    }

    #[test]
    fn many_new_keys_do_not_make_scans_read_other_tombstones_again() {
        let mut occupied = Occupied::new(all());
        let tree: Tree = (0..100).map(|key| (vec![1, key], false)).collect();
        assert_eq!(trim(&mut occupied, &tree, Direction::Forward).1, 100);
        occupied.put(vec![0]);
        for key in 0..MAX_BYTES / SPAN_BYTES {
            occupied.put(format!("key {key}").into());
        }
        assert_eq!(trim(&mut occupied, &tree, Direction::Forward).1, 0);
    }
}
