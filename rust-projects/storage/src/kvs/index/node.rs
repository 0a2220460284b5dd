//! The inner nodes of the tree. Once readers can see a node, only the pointers to its children
//! change.

use std::cmp::Ordering;
use std::ops;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use arc_swap::ArcSwap;

use super::head::wide_head_at;
use super::leaf::Leaf;
use super::version::Visibility;
use crate::{KeyRange, Seq};

/// Maximum length in bytes of a removed key that may stay in memory: in its leaf until the leaf is
/// full, or as a bound of a leaf.
pub(super) const MAX_KEPT_KEY: usize = 256;
const PREFIX_MAX: usize = 28;

/// The lower bounds of a node's children, in order. The first child has no bound: it covers
/// everything below the second.
///
/// A search compares the common prefix of all bounds, at most [`PREFIX_MAX`] bytes, only once. The
/// next sixteen bytes of each bound are stored side by side as numbers, so a search reads few cache
/// lines and rarely the bounds themselves (Graefe and Larson, B-tree indexes and CPU caches, ICDE
/// 2001).
#[derive(Debug)]
pub(super) struct Bounds {
    prefix: [u8; PREFIX_MAX],
    prefix_len: u32,
    heads: Box<[u128]>,
    /// First the end offsets of the bounds, each as a little-endian `u32`. Then the bounds
    /// themselves, which are keys. A bound that is longer than [`MAX_KEPT_KEY`] is empty here.
    bytes: Box<[u8]>,
    /// The long bounds at their indexes, up to the last one. The copies of a node share them.
    long: Box<[Option<Arc<[u8]>>]>,
}

/// The bounds that a search for a key counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Count {
    Less,
    LessOrEqual,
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

/// Returns the length of the common prefix, but at most [`PREFIX_MAX`].
fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    one.iter()
        .zip(other)
        .take(PREFIX_MAX)
        .take_while(|(a, b)| a == b)
        .count()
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

    /// Returns the number of bounds below `key`.
    #[inline]
    fn count_below(&self, key: &[u8], count: Count) -> usize {
        let len = self.heads.len();
        if len == 0 {
            return 0;
        }

        let prefix_len = self.prefix_len as usize;
        if prefix_len > 0 {
            match key[..key.len().min(prefix_len)].cmp(&self.prefix[..prefix_len]) {
                Ordering::Less => return 0,
                Ordering::Greater => return len,
                Ordering::Equal => {}
            }
        }

        let head = wide_head_at(key, prefix_len);
        let first = count_less(&self.heads, head);
        if self.heads.get(first) != Some(&head) {
            return first;
        }
        self.count_below_from(first, key, count)
    }

    /// Continues [`Bounds::count_below`] at bound `first`, which is the first one with the same
    /// head as `key`.
    #[inline(never)]
    fn count_below_from(&self, first: usize, key: &[u8], count: Count) -> usize {
        let head = self.heads[first];
        let same_head = self.heads[first..].partition_point(|&other| other == head);

        // Compare all bytes of those bounds whose heads are equal to the key's.
        let mut low = first;
        let mut high = first + same_head;
        while low < high {
            let middle = low.midpoint(high);
            match self.get(middle).bytes().cmp(key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal if count == Count::LessOrEqual => low = middle + 1,
                _ => high = middle,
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
                Bound::Borrowed(bytes) if bytes.len() > MAX_KEPT_KEY => add_long(bytes.into()),
                Bound::Borrowed(bytes) => packed.extend_from_slice(bytes),
            }
            ends.push(packed.len() as u32);
        }

        // The bounds are sorted, so all share the common prefix of the first and the last one.
        let at = |nth: usize| bounds[nth].bytes();
        let prefix_len = match ends.len() {
            0 => 0,
            len => common_prefix(at(0), at(len - 1)),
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

pub(super) type Mid = Node<Leaf>;
pub(super) type Top = Node<Mid>;

/// An inner node.
#[derive(Debug)]
pub(super) struct Node<T> {
    bounds: Bounds,
    pub(super) children: Box<[ArcSwap<T>]>,
    /// Upper bound for the number of children that have values.
    filled: AtomicU32,
    /// True for each child that `filled` counts. A queue leaves many empty leaves behind, which a
    /// scan can pass without loading them.
    is_filled: Box<[AtomicBool]>,
    /// Position from which readers find no values in the children that `filled` does not count.
    emptied: AtomicU64,
}

/// A leaf or a middle node.
pub(super) trait Subtree {
    /// Returns the position from which readers find no value here, or `None` if there may be
    /// values.
    fn empty_since(&self) -> Option<Seq>;
}

impl Subtree for Leaf {
    fn empty_since(&self) -> Option<Seq> {
        (!self.has_values()).then(|| self.newest())
    }
}

impl Subtree for Mid {
    fn empty_since(&self) -> Option<Seq> {
        None
    }
}

impl Mid {
    /// Returns true if a reader at `seq` certainly finds no value below this node.
    pub(super) fn shows_nothing(&self, seq: Seq) -> bool {
        // Load `filled` first: the writer updates `emptied` before it subtracts from `filled`.
        self.filled.load(Acquire) == 0 && self.emptied.load(Acquire) <= seq
    }

    /// Returns true if a reader certainly finds no value in the leaf with index `at`.
    pub(super) fn leaf_shows_nothing(&self, at: usize, visibility: Visibility) -> bool {
        // The order of these loads is that of `shows_nothing`.
        let is_empty =
            !self.is_filled[at].load(Acquire) && self.emptied.load(Acquire) <= visibility.seq;
        is_empty || self.children[at].load().shows_nothing(visibility)
    }

    /// Records that `leaf`, which has the index `at`, has got its first value or lost its last one.
    pub(super) fn update_filled(&self, at: usize, leaf: &Leaf) {
        if let Some(seq) = leaf.empty_since() {
            self.emptied.fetch_max(seq, Release);
            self.filled.fetch_sub(1, Release);
        } else {
            self.filled.fetch_add(1, Release);
        }
        self.is_filled[at].store(leaf.has_values(), Release);
    }
}

/// A child and its lower bound, which is ignored for the first child of a node.
pub(super) type Child<T> = (Box<[u8]>, Arc<T>);

impl<T: Subtree> Node<T> {
    pub(super) fn new(children: Vec<Child<T>>) -> Self {
        let bounds: Bounds = children
            .iter()
            .skip(1)
            .map(|(bound, _)| Bound::Borrowed(bound))
            .collect();
        Self::assemble(bounds, children.into_iter().map(|(_, child)| child))
    }

    fn assemble(bounds: Bounds, children: impl Iterator<Item = Arc<T>>) -> Self {
        let mut filled = 0;
        let mut emptied = 0;
        let mut is_filled = Vec::with_capacity(bounds.heads.len() + 1);
        let children = children.inspect(|child| {
            let empty_since = child.empty_since();
            is_filled.push(AtomicBool::new(empty_since.is_none()));
            match empty_since {
                Some(seq) => emptied = seq.max(emptied),
                None => filled += 1,
            }
        });
        Self {
            bounds,
            children: children.map(ArcSwap::new).collect(),
            filled: AtomicU32::new(filled),
            is_filled: is_filled.into(),
            emptied: AtomicU64::new(emptied),
        }
    }

    /// Returns the lower bound of the child with index `at`; empty for the first child.
    #[inline]
    pub(super) fn bound(&self, at: usize) -> &[u8] {
        self.bound_to_copy(at).bytes()
    }

    fn bound_to_copy(&self, at: usize) -> Bound<'_> {
        at.checked_sub(1)
            .map_or(Bound::Borrowed(&[]), |at| self.bounds.get(at))
    }

    /// Returns the index of the child whose range contains `key`.
    pub(super) fn child_for(&self, key: &[u8]) -> usize {
        self.bounds.count_below(key, Count::LessOrEqual)
    }

    /// Returns true if [`Node::child_for`] would return `at`, without a search.
    pub(super) fn child_covers(&self, at: usize, key: &[u8]) -> bool {
        self.bound(at) <= key && self.is_below_end_of(at, key)
    }

    /// Returns true if `key` belongs to the child with index `at`, or to an earlier one.
    #[inline]
    fn is_below_end_of(&self, at: usize, key: &[u8]) -> bool {
        at + 1 == self.children.len() || key < self.bound(at + 1)
    }

    /// Returns the indexes of the children that can have keys of `range`; at least one.
    pub(super) fn children_within(&self, range: &KeyRange) -> ops::Range<usize> {
        let first = match &range.start {
            ops::Bound::Included(key) | ops::Bound::Excluded(key) => self.child_for(key),
            ops::Bound::Unbounded => 0,
        };
        let last = match &range.end {
            // Most ranges end in the child in which they begin, which saves the second search.
            ops::Bound::Included(key) | ops::Bound::Excluded(key)
                if self.is_below_end_of(first, key) =>
            {
                first
            }
            ops::Bound::Included(key) => self.child_for(key),
            ops::Bound::Excluded(key) => self.bounds.count_below(key, Count::Less),
            ops::Bound::Unbounded => self.children.len() - 1,
        };
        first..last.max(first) + 1
    }

    /// Returns a copy of the node in which `new` replaces the children `at..at + removed`.
    pub(super) fn splice(&self, at: usize, removed: usize, new: &[Child<T>]) -> Self {
        let rest = at + removed..self.children.len();
        let bounds = (0..at)
            .map(|child| self.bound_to_copy(child))
            .chain(new.iter().map(|(bound, _)| Bound::Borrowed(bound)))
            .chain(rest.clone().map(|child| self.bound_to_copy(child)));
        let children = self.children[..at]
            .iter()
            .map(ArcSwap::load_full)
            .chain(new.iter().map(|(_, child)| Arc::clone(child)))
            .chain(self.children[rest].iter().map(ArcSwap::load_full));
        Self::assemble(bounds.skip(1).collect(), children)
    }

    /// Splits the node, whose own lower bound is `bound`, into two children for its parent.
    pub(super) fn halves(&self, bound: &[u8]) -> [Child<Self>; 2] {
        let middle = self.children.len() / 2;
        let part = |from: usize, to: usize| {
            Self::assemble(
                (from + 1..to).map(|at| self.bound_to_copy(at)).collect(),
                self.children[from..to].iter().map(ArcSwap::load_full),
            )
        };

        let left = Arc::new(part(0, middle));
        let right = Arc::new(part(middle, self.children.len()));
        [(bound.into(), left), (self.bound(middle).into(), right)]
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
