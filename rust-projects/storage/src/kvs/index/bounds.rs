//! The separator keys of an inner node.

use std::ops;
use std::sync::Arc;

use bytes::Bytes;

use super::head::{common_prefix, wide_head_at};
use crate::KeyRange;
use crate::pool::block_bytes;
use crate::range::key_of;

/// Maximum length in bytes of a bound that is stored with the others.
const MAX_INLINE_BOUND: usize = 256;
const PREFIX_MAX: usize = 28;

/// The lower bounds of a node's children, in order. The first child has no bound: it covers
/// everything below the second.
///
/// A search compares the common prefix of all bounds, at most [`PREFIX_MAX`] bytes, only once. The
/// next sixteen bytes of each bound are stored side by side as numbers, so a search reads few cache
/// lines and rarely the bounds themselves (Graefe and Larson, B-tree indexes and CPU caches, ICDE
/// 2001).
#[derive(Debug, Default)]
pub(super) struct Bounds {
    prefix: [u8; PREFIX_MAX],
    prefix_len: u32,
    heads: Box<[u128]>,
    /// First the end offsets of the bounds, each as a little-endian `u32`. Then the bounds
    /// themselves, which are keys. A bound that is longer than [`MAX_INLINE_BOUND`] is empty here.
    bytes: Box<[u8]>,
    /// The long bounds at their indexes, up to the last one. The copies of a node share them.
    long: Box<[Option<Arc<[u8]>>]>,
}

/// A bound for a new node.
#[derive(Clone, Copy)]
enum Bound<'a> {
    Borrowed(&'a [u8]),
    Shared(&'a Arc<[u8]>),
}

impl<'a> Bound<'a> {
    fn bytes(self) -> &'a [u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

/// Returns how many of the sorted `heads` are less than `head`.
///
/// Each step compares with three heads, and continues in one of four parts. The results are added
/// up, because the processor would mispredict every second branch of a binary search (Schlegel,
/// Gemulla and Lehner, *k-ary search on modern processors*, DaMoN 2009).
#[inline]
fn count_less(heads: &[u128], head: u128) -> usize {
    let is_less = |at: usize| usize::from(heads[at] < head);
    let mut start = 0;
    let mut len = heads.len();

    while len >= 4 {
        let part = len / 4;
        let is_passed = |parts: usize| is_less(start + parts * part - 1);
        start += part * (is_passed(1) + is_passed(2) + is_passed(3));
        len -= 3 * part;
    }
    start + (start..start + len).map(is_less).sum::<usize>()
}

impl Bounds {
    /// Returns the indexes of the children that can have keys of `range`; at least one.
    pub(super) fn children_within(&self, range: &KeyRange) -> ops::Range<usize> {
        let child_at = |bound: &ops::Bound<Bytes>| key_of(bound).map(|key| self.child_for(key));
        let first = child_at(&range.start).unwrap_or(0);
        let last = child_at(&range.end).unwrap_or(self.heads.len());
        first..last.max(first) + 1
    }

    /// Returns the bounds after the children `replaced` have made way for others, which have
    /// `separators` between them.
    pub(super) fn splice(&self, replaced: ops::Range<usize>, separators: &[Bytes]) -> Self {
        let before = (0..replaced.start).map(|at| self.get(at));
        let between = separators.iter().map(|bound| Bound::Borrowed(bound));
        let after = (replaced.end - 1..self.heads.len()).map(|at| self.get(at));
        before.chain(between).chain(after).collect()
    }

    /// Returns the memory that the bounds have allocated, in bytes.
    pub(super) fn allocated_bytes(&self) -> u64 {
        let long = self.long.iter().flatten().map(|bound| bound.len());
        let arrays = [
            size_of_val(&*self.heads),
            self.bytes.len(),
            size_of_val(&*self.long),
        ];
        long.chain(arrays).map(|len| block_bytes(len) as u64).sum()
    }

    #[inline]
    fn get(&self, at: usize) -> Bound<'_> {
        if let Some(Some(long)) = self.long.get(at) {
            return Bound::Shared(long);
        }

        let (ends, bounds) = self.bytes.split_at(self.heads.len() * 4);
        let (ends, _) = ends.as_chunks::<4>();
        let start = match at {
            0 => 0,
            _ => u32::from_le_bytes(ends[at - 1]) as usize,
        };
        Bound::Borrowed(&bounds[start..u32::from_le_bytes(ends[at]) as usize])
    }

    /// Returns the index of the child whose range contains `key`: the number of bounds up to `key`.
    #[inline]
    pub(super) fn child_for(&self, key: &[u8]) -> usize {
        let len = self.heads.len();
        if len == 0 {
            return 0;
        }

        let prefix_len = self.prefix_len as usize;
        let common = common_prefix(key, &self.prefix[..prefix_len]);
        if common < prefix_len {
            let is_above = key.get(common) > self.prefix.get(common);
            return if is_above { len } else { 0 };
        }

        let head = wide_head_at(key, prefix_len);
        let first = count_less(&self.heads, head);
        if self.heads.get(first) != Some(&head) {
            return first;
        }
        self.child_from(first, key)
    }

    /// Continues [`Bounds::child_for`] at bound `first`, which is the first one with the same
    /// head as `key`.
    #[inline(never)]
    fn child_from(&self, first: usize, key: &[u8]) -> usize {
        let head = self.heads[first];
        let same_head = self.heads[first..].partition_point(|&other| other == head);

        // Compare all bytes of those bounds whose heads are equal to the key's.
        let mut low = first;
        let mut high = first + same_head;
        while low < high {
            let middle = low.midpoint(high);
            if self.get(middle).bytes() <= key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

impl<'a> FromIterator<Bound<'a>> for Bounds {
    fn from_iter<I: IntoIterator<Item = Bound<'a>>>(bounds: I) -> Self {
        let bounds: Vec<_> = bounds.into_iter().collect();

        let mut ends = Vec::new();
        let mut packed = Vec::new();
        let mut long = Vec::new();
        for (index, bound) in bounds.iter().enumerate() {
            let mut add_long = |bytes| {
                long.resize(index, None);
                long.push(Some(bytes));
            };
            match *bound {
                Bound::Shared(bytes) => add_long(Arc::clone(bytes)),
                Bound::Borrowed(bytes) if bytes.len() > MAX_INLINE_BOUND => add_long(bytes.into()),
                Bound::Borrowed(bytes) => packed.extend_from_slice(bytes),
            }
            ends.push(packed.len() as u32);
        }

        // The bounds are sorted, so all share the common prefix of the first and the last one.
        let at = |nth: usize| bounds[nth].bytes();
        let prefix_len = match ends.len() {
            0 => 0,
            len => common_prefix(at(0), at(len - 1)).min(PREFIX_MAX),
        };
        let mut prefix = [0; PREFIX_MAX];
        if prefix_len > 0 {
            prefix[..prefix_len].copy_from_slice(&at(0)[..prefix_len]);
        }
        let heads = (0..ends.len())
            .map(|nth| wide_head_at(at(nth), prefix_len))
            .collect();

        let mut bytes = Vec::with_capacity(ends.len() * 4 + packed.len());
        bytes.extend(ends.iter().flat_map(|end| end.to_le_bytes()));
        bytes.extend_from_slice(&packed);
        Self {
            prefix,
            prefix_len: prefix_len as u32,
            heads,
            bytes: bytes.into(),
            long: long.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_agrees_with_a_binary_search() {
        for len in 0..70 {
            // Each even number occurs twice.
            let heads = Vec::from_iter((0..len).map(|number| number / 2 * 2));
            for head in 0..=len {
                let expected = heads.partition_point(|&other| other < head);
                assert_eq!(count_less(&heads, head), expected, "{head} among {len}");
            }
        }
    }
}
