//! The two levels of inner nodes. Each node knows how many values are below each of its children,
//! which makes the index an *order statistic tree*.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::bounds::Bounds;
use super::census::Size;
use super::head::common_prefix;
use super::leaf::{KeyCursor, Leaf, Slots};
use super::version::{Version, Visibility};
use crate::Seq;
use crate::pool::block_bytes;

/// What a parent knows about the versions below one child.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Summary {
    /// Number of keys whose newest version is a value.
    pub(super) values: u64,
    /// Lower bound for the positions of these values.
    oldest: Seq,
    /// Upper bound for the positions of all versions.
    newest: Seq,
}

impl Default for Summary {
    fn default() -> Self {
        Self {
            values: 0,
            oldest: Seq::MAX,
            newest: 0,
        }
    }
}

impl Summary {
    /// Returns the number of values that a reader sees, or `None` if it must look at the versions.
    #[inline]
    pub(super) fn shown(self, visibility: Visibility) -> Option<u64> {
        if self.newest < visibility.cleared_at {
            return Some(0);
        }
        let has_cleared_values = self.values > 0 && self.oldest < visibility.cleared_at;
        (self.newest <= visibility.seq && !has_cleared_values).then_some(self.values)
    }

    /// Counts a `new` version, which has superseded `old`.
    #[inline]
    pub(super) fn count(&mut self, old: Option<Version>, new: Version) {
        self.values -= u64::from(old.is_some_and(|old| old.is_put()));
        self.newest = self.newest.max(new.seq);
        if new.is_put() {
            self.values += 1;
            self.oldest = self.oldest.min(new.seq);
        }
    }

    /// Counts a part whose summary has changed from `old` to `new`.
    #[inline]
    pub(super) fn replace(&mut self, old: Self, new: Self) {
        self.values = self.values + new.values - old.values;
        self.oldest = self.oldest.min(new.oldest);
        self.newest = self.newest.max(new.newest);
    }
}

/// A [`Summary`] that readers load without a lock.
#[derive(Debug, Default)]
pub(super) struct SharedSummary {
    values: AtomicU64,
    oldest: AtomicU64,
    newest: AtomicU64,
}

impl SharedSummary {
    /// Loads `values` first, which the writer stores last. So the bounds cover each change that the
    /// number includes.
    #[inline]
    pub(super) fn load(&self) -> Summary {
        Summary {
            values: self.values.load(Acquire),
            oldest: self.oldest.load(Relaxed),
            newest: self.newest.load(Relaxed),
        }
    }

    #[inline]
    pub(super) fn store(&self, summary: Summary) {
        self.newest.store(summary.newest, Relaxed);
        self.oldest.store(summary.oldest, Relaxed);
        self.values.store(summary.values, Release);
    }
}

impl From<Summary> for SharedSummary {
    fn from(summary: Summary) -> Self {
        let shared = Self::default();
        shared.store(summary);
        shared
    }
}

/// The identity of a node, which is never reused. Keys move only to new nodes, so the number of
/// values that a snapshot sees below one ID never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeId(u64);

impl Default for NodeId {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Relaxed))
    }
}

/// The numbers of values that one snapshot sees in nodes that have changed since it was taken.
/// Without this cache, each of its rank queries would read all changed leaves again.
#[derive(Debug, Default)]
pub(in crate::kvs) struct NodeCounts(Mutex<BTreeMap<NodeId, u64>>);

impl NodeCounts {
    pub(super) fn of_mid(&self, mid: &Mid, visibility: Visibility) -> u64 {
        let of_child = |child: &Child| {
            let summarised = child.summary.shown(visibility);
            summarised.unwrap_or_else(|| self.of_leaf(child, visibility))
        };
        self.cached(mid.id, || mid.children.iter().map(of_child).sum())
    }

    pub(super) fn of_leaf(&self, child: &Child, visibility: Visibility) -> u64 {
        let shown = || child.leaf.shown(Slots::MAX, visibility);
        self.cached(child.id, || shown().count_ones().into())
    }

    fn cached(&self, id: NodeId, count: impl FnOnce() -> u64) -> u64 {
        if let Some(&known) = self.0.lock().get(&id) {
            return known;
        }
        let count = count();
        self.0.lock().insert(id, count);
        count
    }
}

/// A leaf in its parent. The writer copies the leaf before a change if a scan holds it too.
#[derive(Debug, Clone, Default)]
pub(super) struct Child {
    pub(super) leaf: Arc<Leaf>,
    pub(super) summary: Summary,
    pub(super) id: NodeId,
}

/// Returns the shortest byte string that is greater than the keys of `left`, and at most the first
/// key of `right` (suffix truncation; Bayer and Unterauer, Prefix B-trees, TODS 1977).
fn separator(left: &Leaf, right: &Leaf) -> Bytes {
    let mut last = KeyCursor::new(left);
    last.move_to(left, left.len() - 1);

    let first = KeyCursor::new(right).to_bytes(right);
    first.slice(..=common_prefix(last.key(left), &first))
}

/// A node of the middle level. It has at least one leaf, and an empty leaf is its only one.
#[derive(Debug)]
pub(super) struct Mid {
    pub(super) bounds: Bounds,
    pub(super) children: Vec<Child>,
    /// The memory of the node and its leaves.
    pub(super) size: Size,
    id: NodeId,
}

impl Mid {
    /// Returns a node with `children`, or else with an empty leaf.
    pub(super) fn new(children: Vec<Child>) -> Self {
        let mut mid = Self {
            bounds: Bounds::default(),
            children: vec![Child::default()],
            size: Size::default(),
            id: NodeId::default(),
        };
        mid.size = mid.size_of(0..1);
        if !children.is_empty() {
            mid.splice(0..1, children);
        }
        mid
    }

    /// Replaces the children `replaced` by `new` ones, which have the same keys.
    pub(super) fn splice(&mut self, replaced: Range<usize>, new: Vec<Child>) {
        let old_size = self.size_of(replaced.clone());
        let added = replaced.start..replaced.start + new.len();

        let neighbours = new.array_windows();
        let separators = neighbours.map(|[left, right]| separator(&left.leaf, &right.leaf));
        self.bounds = self
            .bounds
            .splice(replaced.clone(), &Vec::from_iter(separators));
        self.children.splice(replaced, new);
        if self.children.capacity() > 2 * self.children.len() {
            self.children.shrink_to_fit();
        }

        self.size.replace(old_size, self.size_of(added));
    }

    /// Returns the memory of the node itself, and of its leaves at `indexes`.
    fn size_of(&self, indexes: Range<usize>) -> Size {
        let own_bytes = block_bytes(2 * size_of::<usize>() + size_of::<RwLock<Self>>())
            + block_bytes(self.children.capacity() * size_of::<Child>());
        let mut size = Size::overhead(own_bytes as u64 + self.bounds.allocated_bytes());
        for child in &self.children[indexes] {
            size.replace(Size::default(), child.leaf.size());
        }
        size
    }

    fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for child in &self.children {
            summary.replace(Summary::default(), child.summary);
        }
        summary
    }
}

/// The root. Only its summaries change; for any other change, the writer replaces it.
#[derive(Debug)]
pub(super) struct Top {
    pub(super) bounds: Bounds,
    pub(super) mids: Box<[Arc<RwLock<Mid>>]>,
    /// They are not in the middle nodes, so that counting reads consecutive memory.
    pub(super) summaries: Box<[SharedSummary]>,
}

impl Top {
    /// Returns a root with `mids`; there must be at least one.
    pub(super) fn new(mids: Vec<Mid>) -> Self {
        let empty = Self {
            bounds: Bounds::default(),
            mids: [Arc::new(RwLock::new(Mid::new(Vec::new())))].into(),
            summaries: [Summary::default().into()].into(),
        };
        empty.splice(0..1, mids)
    }

    /// Returns the middle node whose range contains `key`.
    #[inline]
    pub(super) fn mid_for(&self, key: &[u8]) -> &RwLock<Mid> {
        &self.mids[self.bounds.child_for(key)]
    }

    /// Returns a copy in which `new` nodes with the same keys stand for the nodes `replaced`.
    pub(super) fn splice(&self, replaced: Range<usize>, new: Vec<Mid>) -> Self {
        let separators = new.array_windows().map(|[left, right]| {
            let last = &left.children[left.children.len() - 1];
            separator(&last.leaf, &right.children[0].leaf)
        });
        let bounds = self
            .bounds
            .splice(replaced.clone(), &Vec::from_iter(separators));

        let mut summaries = Vec::from_iter(self.summaries.iter().map(SharedSummary::load));
        summaries.splice(replaced.clone(), new.iter().map(Mid::summary));
        let mut mids = self.mids.to_vec();
        mids.splice(replaced, new.into_iter().map(RwLock::new).map(Arc::new));

        Self {
            bounds,
            mids: mids.into(),
            summaries: summaries.into_iter().map(SharedSummary::from).collect(),
        }
    }

    /// Returns the memory of the root itself, and of its middle nodes at `indexes`.
    pub(super) fn size_of(&self, indexes: Range<usize>) -> Size {
        let own_bytes = size_of_val(&*self.mids) + size_of_val(&*self.summaries);
        let mut size = Size::overhead(own_bytes as u64 + self.bounds.allocated_bytes());
        for mid in &self.mids[indexes] {
            size.replace(Size::default(), mid.read().size);
        }
        size
    }
}
