//! Ranges of keys.

use std::ops::{Bound, RangeBounds, RangeInclusive};

use bytes::Bytes;

use crate::log::varint_len;

/// Returns the smallest key that is greater than `key`.
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Returns the key of `bound`, whether it is included or excluded.
pub(crate) fn key_of<T>(bound: &Bound<T>) -> Option<&T> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}

/// The direction of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the smallest key up.
    Forward,
    /// From the largest key down.
    Reverse,
}

/// A range of keys in byte order. Each end is included, excluded or unbounded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    /// The lower end.
    pub start: Bound<Bytes>,
    /// The upper end.
    pub end: Bound<Bytes>,
}

impl KeyRange {
    /// Returns the range of all keys.
    pub fn all() -> Self {
        Self {
            start: Bound::Unbounded,
            end: Bound::Unbounded,
        }
    }

    /// Returns the range from `start` (included) to `end` (excluded).
    pub fn half_open(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self {
            start: Bound::Included(start.into()),
            end: Bound::Excluded(end.into()),
        }
    }

    /// Returns the range of all keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        let end = match prefix.iter().rposition(|&byte| byte != 0xff) {
            Some(last) => {
                let mut end = prefix[..=last].to_vec();
                end[last] += 1;
                Bound::Excluded(Bytes::from(end))
            }
            None => Bound::Unbounded,
        };
        Self {
            start: Bound::Included(Bytes::copy_from_slice(prefix)),
            end,
        }
    }

    /// Returns whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        RangeBounds::<[u8]>::contains(&self.as_slices(), key)
    }

    /// Returns whether no key can be in the range. Standard maps panic on such ranges, so engines
    /// check first.
    pub fn is_empty(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            // In byte order the successor of a key is the key followed by a zero byte.
            (Bound::Excluded(start), Bound::Excluded(end)) => {
                start >= end
                    || (end.len() == start.len() + 1
                        && end.starts_with(start)
                        && end.ends_with(&[0]))
            }
            (Bound::Included(start), Bound::Excluded(end))
            | (Bound::Excluded(start), Bound::Included(end)) => start >= end,
            (Bound::Unbounded, Bound::Excluded(end)) => end.is_empty(),
            _ => false,
        }
    }

    /// Returns the keys of the range that are less than `key`, and the others.
    pub fn split_at(self, key: &Bytes) -> [Self; 2] {
        let ends_before = key_of(&self.end).is_some_and(|end| end < key);
        let starts_after = key_of(&self.start).is_some_and(|start| start >= key);

        let [mut lower, mut upper] = [self.clone(), self];
        if !ends_before {
            lower.end = Bound::Excluded(key.clone());
        }
        if !starts_after {
            upper.start = Bound::Included(key.clone());
        }
        [lower, upper]
    }

    /// Returns the first bytes of the keys, if the range has all keys that begin with them and no
    /// others.
    pub fn whole_columns(&self) -> Option<RangeInclusive<u8>> {
        match self.as_slices() {
            (Bound::Included(&[first]), Bound::Excluded(&[end])) if first < end => {
                Some(first..=end - 1)
            }
            _ => None,
        }
    }

    /// Returns the number of bytes that both bounds take in a record of the log: a tag for each
    /// bound, and a length and a key for each bound that is not `Unbounded`.
    pub(crate) fn encoded_len(&self) -> u64 {
        let bound_len = |bound| {
            let key_len = key_of(bound).map(|key: &Bytes| key.len() as u64);
            1 + key_len.map_or(0, |len| varint_len(len) + len)
        };
        bound_len(&self.start) + bound_len(&self.end)
    }

    /// Returns the bounds as borrowed slices, in the form that standard collections accept.
    pub fn as_slices(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (
            self.start.as_ref().map(|key| &key[..]),
            self.end.as_ref().map(|key| &key[..]),
        )
    }
}

impl RangeBounds<Bytes> for KeyRange {
    fn start_bound(&self) -> Bound<&Bytes> {
        self.start.as_ref()
    }

    fn end_bound(&self) -> Bound<&Bytes> {
        self.end.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_range_contains_only_keys_with_the_prefix() {
        let range = KeyRange::prefix(b"a\xff");
        assert!(range.contains(b"a\xff"));
        assert!(range.contains(b"a\xff\xff\xff"));
        assert!(!range.contains(b"b"));
        assert!(KeyRange::prefix(b"\xff\xff").contains(b"\xff\xff\xff"));
        assert!(!KeyRange::prefix(b"\xff\xff").contains(b"\xff\xfe"));
    }

    #[test]
    fn ranges_without_keys_are_empty() {
        assert!(KeyRange::half_open("b", "a").is_empty());
        assert!(KeyRange::half_open("a", "a").is_empty());
        assert!(!KeyRange::half_open("a", "b").is_empty());
        assert!(!KeyRange::all().is_empty());
        let between = KeyRange {
            start: Bound::Excluded(Bytes::from_static(b"a")),
            end: Bound::Excluded(Bytes::from_static(b"a\0")),
        };
        assert!(between.is_empty());
    }
}
