//! The ordered index in memory. It maps each key to its versions, and each version to a location on
//! disk.
//!
//! # What it is
//!
//! A tree of three levels. Its inner nodes do not change once readers can see them: the writer
//! creates a new node and swaps one pointer (read-copy-update; McKenney and Slingwine, PDCS 1998).
//! Leaves hold at most [`LEAF_MAX`](leaf::LEAF_MAX) keys. The writer changes them in place, by
//! stores of single words, and replaces them when they are full (see [`leaf`]).
//!
//! ```text
//!   top    [ ""            ...           "m" ... ]      lower bound of each child
//!            |                            |
//!   mids   [ "" "c" "f" ]               [ "m" "q" ]     at most MID_MAX leaves each
//!            |   |   |                    |   |
//!   leaves [b a] [e c d] ...             ...            keys in no order, one cell each
//! ```
//!
//! # What it guarantees
//!
//! Point reads take no lock and never wait. They see at least every version of their key that was
//! published before they began. A scan locks each leaf only while it sorts its new keys. Versions
//! that a reader can see are kept; the caller passes the readers' [`Positions`].
//!
//! # Limits
//!
//! It supports one writer at a time, which the engine's writer lock ensures. Nodes that become
//! small are not rebalanced: they are merged with a neighbour, or removed when empty. If
//! memory is scarce, the leaves are [repacked](repack).
//!
//! # How a split stays invisible
//!
//! A leaf that overflows is replaced by two leaves in a *new* mid; the old mid does not change any
//! more. A reader that still holds the old mid finds everything there that was published before the
//! read began. It may miss later changes, but these are concurrent with the read.

mod builder;
mod cursor;
mod head;
mod leaf;
mod node;
mod repack;
mod scan;
mod version;
mod view;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;

pub(super) use self::builder::Builder;
pub(super) use self::cursor::Cursor;
pub(super) use self::head::head;
pub(crate) use self::leaf::entry_bytes;
use self::leaf::{LEAF_MAX, LOADED_KEYS, Leaf, Split, fingerprint};
use self::node::{MAX_KEPT_KEY, Mid, Top};
pub(super) use self::repack::Repacked;
pub(super) use self::scan::{Scan, ScanItem, ScanPart};
pub(super) use self::version::{Found, Positions, ValueLocation, Version, Visibility};
use self::view::LeafView;
use crate::{Direction, KeyRange, Seq};

/// Maximum number of leaves below one node of the middle level. Splitting a leaf copies this node.
const MID_MAX: usize = 128;
/// Minimum number of keys at which a full leaf is split for a new key. Otherwise it is replaced by
/// a compact copy.
const SPLIT_AT: usize = LEAF_MAX - 4;

/// Minimum number of keys for which [`Cursor::prepare_run`] creates leaves.
pub(super) const MIN_RUN_KEYS: usize = 4 * LOADED_KEYS;
/// Maximum number of such keys. Splitting the middle node once must make room for their leaves.
const MAX_RUN_KEYS: usize = MID_MAX / 2 * LOADED_KEYS;

/// Number of keys that are looked up together. Each look-up borrows a leaf from arc-swap, which has
/// eight fast slots for this per thread.
pub(super) const WARM: usize = 4;

/// One of the two bounds of a leaf.
#[derive(Clone, Copy)]
enum Side {
    Lower,
    Upper,
}

/// The index; see the [module](self).
pub(super) struct Index {
    top: ArcSwap<Top>,
}

impl fmt::Debug for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Index").finish_non_exhaustive()
    }
}

#[cfg(test)]
impl Default for Index {
    fn default() -> Self {
        Builder::new(&Arc::default()).finish()
    }
}

/// Returns the shortest byte string that is greater than `before` and at most `first` (suffix
/// truncation; Bayer and Unterauer, Prefix B-trees, TODS 1977).
fn separator<'a>(before: &[u8], first: &'a [u8]) -> &'a [u8] {
    let common = before.iter().zip(first).take_while(|(a, b)| a == b).count();
    &first[..first.len().min(common + 1)]
}

/// Returns a shorter bound between two neighbouring leaves, if `bound` is long and their keys no
/// longer need its length.
fn shorter_bound(left: &Leaf, bound: &[u8], right: &Leaf) -> Option<Box<[u8]>> {
    if bound.len() <= MAX_KEPT_KEY {
        return None;
    }

    let [_, last_left] = left.outer_keys()?;
    let [first_right, _] = right.outer_keys()?;
    let shortest = separator(&last_left, &first_right);
    (shortest.len() < bound.len()).then(|| shortest.into())
}

/// Returns the leaf and the fingerprint of `key`, without reading the leaf.
fn locate(top: &Top, key: &[u8]) -> (Guard<Arc<Leaf>>, u32) {
    let mid = top.children[top.child_for(key)].load();
    (mid.children[mid.child_for(key)].load(), fingerprint(key))
}

/// Takes `children` in `direction` while they are empty. Returns the first other one, or else the
/// last one.
fn first_non_empty(
    children: &mut Range<usize>,
    direction: Direction,
    is_empty: impl Fn(usize) -> bool,
) -> usize {
    loop {
        let at = match direction {
            Direction::Forward => children.next(),
            Direction::Reverse => children.next_back(),
        };
        let at = at.expect("each range has a child");
        if children.start == children.end || !is_empty(at) {
            return at;
        }
    }
}

/// Methods for readers.
impl Index {
    /// Speeds up a loop that looks up the `key` of each of `items`; call it before the item with
    /// index `at`. It loads the memory for the next few keys into the processor's cache.
    /// Several loads at the same time take hardly longer than one.
    pub(super) fn warm<T>(&self, items: &[T], at: usize, key: impl Fn(&T) -> &[u8]) {
        if !at.is_multiple_of(WARM) {
            return;
        }
        let Some(ahead) = items[at..].first_chunk::<WARM>() else {
            return;
        };

        let top = self.top.load();
        let leaves = ahead.each_ref().map(key).map(|key| locate(&top, key));
        for (leaf, print) in &leaves {
            leaf.warm_cell(*print);
        }

        // The search of a cell has branches, so it would keep the loads of records from
        // overlapping.
        let records = leaves
            .each_ref()
            .map(|(leaf, print)| leaf.probable_record(*print));
        for ((leaf, _), record) in leaves.iter().zip(records) {
            leaf.warm_record(record);
        }
    }

    /// Returns the locations of the newest values of the first `N` keys. A location may belong to
    /// another key with the same fingerprint.
    pub(super) fn probable_locations<const N: usize>(
        &self,
        keys: &[&[u8]],
    ) -> [Option<ValueLocation>; N] {
        let top = self.top.load();
        let leaves: [_; N] = std::array::from_fn(|at| keys.get(at).map(|key| locate(&top, key)));
        for (leaf, print) in leaves.iter().flatten() {
            leaf.warm_cell(*print);
        }
        leaves.map(|found| found.and_then(|(leaf, print)| leaf.location(print, Seq::MAX)))
    }

    fn with_leaf<T>(&self, key: &[u8], f: impl FnOnce(&Leaf) -> T) -> T {
        let top = self.top.load();
        let mid = top.children[top.child_for(key)].load();
        let leaf = mid.children[mid.child_for(key)].load();
        f(&leaf)
    }

    /// Returns the newest version of `key` at the position that `visible_at` returns. Calls
    /// `visible_at` after loading the leaf, so that the leaf contains every version up to this
    /// position.
    pub(super) fn get(&self, key: &[u8], visible_at: impl FnOnce() -> Seq) -> Option<Version> {
        self.with_leaf(key, |leaf| {
            let seq = visible_at();
            leaf.visible_at(leaf.newest_record(key, fingerprint(key))?, seq)
        })
    }

    /// Looks up `key` for a reader at position `visible_at()`. `settled()` is the position up to
    /// which batches are written to segment files. Fast path: if the leaf has no version above
    /// either position, returns just the value's location. Otherwise returns the visible
    /// version.
    pub(super) fn find(
        &self,
        key: &[u8],
        visible_at: impl FnOnce() -> Seq,
        settled: impl FnOnce() -> Seq,
    ) -> Option<Found> {
        let print = fingerprint(key);
        self.with_leaf(key, |leaf| {
            let seq = visible_at();
            if let Some(location) = leaf.location(print, seq.min(settled())) {
                return Some(Found::ValueLocation(location));
            }
            let version = leaf.visible_at(leaf.newest_record(key, print)?, seq)?;
            Some(Found::Version(version))
        })
    }

    /// Calls `f` with the versions of `key` that the index contains, newest first.
    pub(super) fn with_versions<T>(
        &self,
        key: &[u8],
        f: impl FnOnce(&mut dyn Iterator<Item = Version>) -> T,
    ) -> T {
        self.with_leaf(key, |leaf| {
            match leaf.newest_record(key, fingerprint(key)) {
                Some(record) => f(&mut leaf.versions(record)),
                None => f(&mut std::iter::empty()),
            }
        })
    }

    /// One step of a forward scan: returns the keys of `range` in its first leaf, and the lower
    /// bound of the next leaf if the range continues there. Skips leaves without visible values.
    fn first_leaf(&self, range: &KeyRange, visibility: Visibility) -> (LeafView, Option<Bytes>) {
        let top = self.top.load();
        let mut mids = top.children_within(range);
        let mid_at = first_non_empty(&mut mids, Direction::Forward, |at| {
            top.children[at].load().shows_nothing(visibility.seq)
        });

        let mid = top.children[mid_at].load();
        let mut leaves = mid.children_within(range);
        let leaf_at = first_non_empty(&mut leaves, Direction::Forward, |at| {
            mid.leaf_shows_nothing(at, visibility)
        });

        let next_leaf = leaves.next().map(|at| mid.bound(at));
        let next = next_leaf.or_else(|| mids.next().map(|at| top.bound(at)));
        let view = LeafView::new(mid.children[leaf_at].load_full(), range, visibility);
        (view, next.map(Bytes::copy_from_slice))
    }

    /// One step of a reverse scan: returns the keys of `range` in its last leaf, and this leaf's
    /// lower bound if the range continues below it. Skips leaves without visible values.
    fn last_leaf(&self, range: &KeyRange, visibility: Visibility) -> (LeafView, Option<Bytes>) {
        let top = self.top.load();
        let mut mids = top.children_within(range);
        let mid_at = first_non_empty(&mut mids, Direction::Reverse, |at| {
            top.children[at].load().shows_nothing(visibility.seq)
        });

        let mid = top.children[mid_at].load();
        let mut leaves = mid.children_within(range);
        let leaf_at = first_non_empty(&mut leaves, Direction::Reverse, |at| {
            mid.leaf_shows_nothing(at, visibility)
        });

        // The first leaf below a middle node has the same lower bound as this node.
        let own_bound = leaves.next().map(|_| mid.bound(leaf_at));
        let bound = own_bound.or_else(|| mids.next().map(|_| top.bound(mid_at)));
        let view = LeafView::new(mid.children[leaf_at].load_full(), range, visibility);
        (view, bound.map(Bytes::copy_from_slice))
    }
}

/// Methods for the single writer.
impl Index {
    /// Changes one key: see [`Cursor::set`].
    #[cfg(test)]
    fn set(
        &self,
        key: &[u8],
        version: Version,
        positions: impl Fn() -> Positions,
    ) -> Option<Version> {
        Cursor::new(self).set(key, version, positions)
    }

    /// Changes the location of version `from` of `key`. Returns whether `from` is the key's newest
    /// version; `None` if `from` does not exist.
    pub(super) fn relocate(&self, key: &[u8], from: Version, to: Version) -> Option<bool> {
        self.with_leaf(key, |leaf| leaf.relocate(key, fingerprint(key), from, to))
    }

    /// Subtracts one from the number of superseded put records of `key` on disk. Returns the new
    /// number and the newest version of `key`.
    pub(super) fn forget_stale(&self, key: &[u8]) -> Option<(u32, Version)> {
        self.with_leaf(key, |leaf| {
            let record = leaf.newest_record(key, fingerprint(key))?;
            Some((leaf.forget_stale(record), leaf.version(record)))
        })
    }

    /// Removes `key` and all its versions.
    pub(super) fn remove(&self, key: &[u8], positions: impl Fn() -> Positions) {
        let removed = self.with_leaf(key, |leaf| {
            leaf.remove(key, fingerprint(key)).then(|| leaf.len())
        });
        let Some(remaining_keys) = removed else {
            return;
        };

        // The memory of a long key is freed only when its leaf is replaced.
        if key.len() > MAX_KEPT_KEY {
            self.compact_leaf(key, &positions());
        }
        if remaining_keys <= LEAF_MAX / 2 {
            self.shrink(key, &positions);
        }
        if key.len() >= MAX_KEPT_KEY {
            self.shorten_bound(key, Side::Lower);
            self.shorten_bound(key, Side::Upper);
        }
    }

    /// Shortens a bound of the leaf of `key`, if possible. The bound may be a copy of the removed
    /// key, whose memory nothing counts any more.
    fn shorten_bound(&self, key: &[u8], side: Side) {
        // The upper bound of a child is the lower bound of the next one.
        let shift = match side {
            Side::Lower => 0,
            Side::Upper => 1,
        };
        let top = self.top.load();
        let mid_at = top.child_for(key);
        let mid = top.children[mid_at].load();

        let at = mid.child_for(key) + shift;
        if (1..mid.children.len()).contains(&at) {
            let [left, right] = [at - 1, at].map(|at| mid.children[at].load_full());
            if let Some(bound) = shorter_bound(&left, mid.bound(at), &right) {
                top.children[mid_at].store(Arc::new(mid.splice(at, 1, &[(bound, right)])));
            }
            return;
        }

        // The leaf is at the edge of its middle node, so the top node has the bound.
        let at = mid_at + shift;
        if (1..top.children.len()).contains(&at) {
            let [left, right] = [at - 1, at].map(|at| top.children[at].load_full());
            let last = left.children[left.children.len() - 1].load();
            let first = right.children[0].load();
            if let Some(bound) = shorter_bound(&last, top.bound(at), &first) {
                self.top
                    .store(Arc::new(top.splice(at, 1, &[(bound, right)])));
            }
        }
    }

    /// Replaces the leaf of `key` by a compact copy.
    fn compact_leaf(&self, key: &[u8], positions: &Positions) {
        let top = self.top.load();
        let mid = top.children[top.child_for(key)].load();
        let slot = &mid.children[mid.child_for(key)];

        let compact = slot.load().compacted(positions);
        slot.store(Arc::new(compact));
    }

    /// Replaces the full leaf of `key` by a compact copy, or by two leaves.
    fn make_room(&self, key: &[u8], positions: &Positions) {
        let top = self.top.load();
        let mid_at = top.child_for(key);
        let mid = top.children[mid_at].load();
        let leaf_at = mid.child_for(key);
        let leaf = mid.children[leaf_at].load();

        if leaf.len() < SPLIT_AT || leaf.newest_record(key, fingerprint(key)).is_some() {
            drop(leaf);
            return self.compact_leaf(key, positions);
        }

        let Split { left, bound, right } = leaf.split(key, positions);
        let cells = [
            (mid.bound(leaf_at).into(), Arc::new(left)),
            (bound, Arc::new(right)),
        ];
        self.replace_mid(mid_at, mid.splice(leaf_at, 1, &cells));
    }

    /// Replaces the middle node with index `mid_at` by `new`, or by its halves if it is too large.
    fn replace_mid(&self, mid_at: usize, new: Mid) {
        let top = self.top.load();
        if new.children.len() <= MID_MAX {
            top.children[mid_at].store(Arc::new(new));
            return;
        }

        let cells = new.halves(top.bound(mid_at));
        self.top.store(Arc::new(top.splice(mid_at, 1, &cells)));
    }

    /// Removes the leaf of `key` if it is empty, or merges it with a neighbour if both are small.
    fn shrink(&self, key: &[u8], positions: &dyn Fn() -> Positions) {
        let top = self.top.load();
        let mid_at = top.child_for(key);
        let mid = top.children[mid_at].load();
        let leaf_at = mid.child_for(key);
        let leaf = mid.children[leaf_at].load();
        let replace = |new: Mid| top.children[mid_at].store(Arc::new(new));

        if leaf.len() == 0 && mid.children.len() > 1 {
            // The left neighbour takes over the key range of the removed leaf. If the first leaf is
            // removed, the right neighbour does.
            return replace(mid.splice(leaf_at, 1, &[]));
        }
        if leaf.len() == 0 && top.children.len() > 1 {
            return self.top.store(Arc::new(top.splice(mid_at, 1, &[])));
        }

        for right_at in leaf_at.max(1)..mid.children.len().min(leaf_at + 2) {
            let [left, right] = [right_at - 1, right_at].map(|at| mid.children[at].load());
            if left.len() + right.len() <= LEAF_MAX / 2 {
                let joined = left.joined(&right, &positions());
                let child = (mid.bound(right_at - 1).into(), Arc::new(joined));
                return replace(mid.splice(right_at - 1, 2, &[child]));
            }
        }
    }
}

#[cfg(test)]
pub(super) fn fingerprint_of(key: &[u8]) -> u32 {
    fingerprint(key)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicU64, Ordering};

    use proptest::prelude::*;

    use super::leaf::LOADED_KEYS;
    use super::*;

    /// Returns the keys of `range` that have a value at `seq`, with the sequence numbers of the
    /// values.
    fn scan(
        index: &Index,
        range: &KeyRange,
        direction: Direction,
        seq: Seq,
    ) -> Vec<(Vec<u8>, Seq)> {
        let scan = Scan::new(index, range, direction, Visibility::up_to(seq));
        scan.map(|item| (item.key.to_vec(), item.version.seq))
            .collect()
    }

    fn all_forward(index: &Index, seq: Seq) -> Vec<(Vec<u8>, Seq)> {
        scan(index, &KeyRange::all(), Direction::Forward, seq)
    }

    fn all_reverse(index: &Index) -> Vec<(Vec<u8>, Seq)> {
        scan(index, &KeyRange::all(), Direction::Reverse, Seq::MAX)
    }

    fn leaf_count(index: &Index) -> usize {
        let top = index.top.load();
        top.children
            .iter()
            .map(|mid| mid.load().children.len())
            .sum()
    }

    fn seqs_of(index: &Index, key: &[u8]) -> Vec<Seq> {
        index.with_versions(key, |versions| {
            versions.map(|version| version.seq).collect()
        })
    }

    fn nobody_before(seq: Seq) -> impl Fn() -> Positions {
        move || Positions {
            open: Vec::new(),
            visible: seq,
        }
    }

    fn put(index: &Index, key: &[u8], seq: Seq) {
        index.set(key, Version::put(seq, 1, seq as u32, 5), nobody_before(seq));
    }

    /// Puts the keys in the given order, and checks that reads and scans find them.
    fn check_keys(keys: impl Iterator<Item = Vec<u8>>) {
        let index = Index::default();
        let mut model = Model::new();
        for (key, seq) in keys.zip(1..) {
            put(&index, &key, seq);
            model.insert(key, seq);
        }
        for (key, seq) in &model {
            assert_eq!(index.get(key, || Seq::MAX).unwrap().seq, *seq);
        }
        let mut expected: Vec<_> = model.into_iter().collect();
        assert_eq!(all_forward(&index, Seq::MAX), expected);
        expected.reverse();
        assert_eq!(all_reverse(&index), expected);
    }

    #[test]
    fn keys_inserted_in_any_order_are_scanned_in_order() {
        let orders: [fn(u32) -> u32; 3] =
            [|i| i, |i| 20_000 - i, |i| i.wrapping_mul(2_654_435_761)];
        for order in orders {
            check_keys((0..20_000).map(|i| order(i).to_be_bytes().to_vec()));
        }
    }

    #[test]
    fn ascending_keys_fill_their_leaves() {
        let index = Index::default();
        put(&index, b"greater than all others", 1);
        (1..=20_000_u64).for_each(|number| put(&index, &number.to_be_bytes(), number));
        assert!(leaf_count(&index) <= 20_000 / LOADED_KEYS + 2);
    }

    #[test]
    fn keys_with_common_prefixes_are_distinguished() {
        let zeros = (0..80).chain([300, 70_000]).map(|len| vec![0; len]);
        check_keys(zeros.flat_map(|zeros| {
            let longer = [0, 1, 7, 255].map(|last| [&zeros[..], &[last]].concat());
            [zeros].into_iter().chain(longer)
        }));
    }

    #[test]
    fn leaves_are_merged_if_keys_are_removed_in_order() {
        let index = Index::default();
        (1..=5000_u64).for_each(|number| put(&index, &number.to_be_bytes(), number));
        for number in (1..=5000_u64).filter(|number| number % 50 != 0) {
            index.remove(&number.to_be_bytes(), nobody_before(5000));
        }
        assert!(leaf_count(&index) <= 5);
        assert_eq!(all_forward(&index, 5000).len(), 100);
    }

    #[test]
    fn memory_of_a_removed_long_key_is_freed() {
        let index = Index::default();
        let long = "long".repeat(1000);
        put(&index, b"short", 1);
        put(&index, long.as_bytes(), 2);
        let is_stored = || index.with_leaf(b"short", |leaf| format!("{leaf:?}").contains(&long));
        assert!(is_stored());
        index.remove(long.as_bytes(), nobody_before(2));
        assert!(!is_stored());
    }

    /// Returns the lengths of the bounds of all nodes.
    fn bound_lengths(index: &Index) -> Vec<usize> {
        let top = index.top.load();
        let of_mid = |at: usize| {
            let mid = top.children[at].load();
            let own = (1..mid.children.len()).map(move |at| mid.bound(at).len());
            own.chain([top.bound(at).len()])
        };
        (0..top.children.len()).flat_map(of_mid).collect()
    }

    #[test]
    fn one_cursor_follows_keys_across_leaves_and_splits() {
        let index = Index::default();
        let mut cursor = Cursor::new(&index);
        let len = 2 * MID_MAX * LEAF_MAX;
        let key = |number: usize| {
            format!(
                "{number:0width$}",
                width = if number < 500 { 70 } else { 8 }
            )
        };

        // Ascend over the even keys, descend over the odd ones, and then delete a run.
        for number in (0..len).step_by(2).chain((1..len).step_by(2).rev()) {
            cursor.set(
                key(number).as_bytes(),
                Version::put(1, 1, 40, 5),
                nobody_before(1),
            );
        }
        for number in 300..len - 300 {
            let tombstone = Version::tombstone(2, 1, 0);
            let old = cursor.delete(key(number).as_bytes(), tombstone, nobody_before(1));
            assert!(old.is_some(), "{number}");
        }
        cursor.set(
            key(len).as_bytes(),
            Version::put(2, 1, 40, 5),
            nobody_before(1),
        );

        let keys = (0..len).map(|number| (key(number).into_bytes(), 1));
        assert_eq!(all_forward(&index, 1), Vec::from_iter(keys));
        for (seq, count) in [(1, len), (2, 601)] {
            let scan = Scan::new(
                &index,
                &KeyRange::all(),
                Direction::Forward,
                Visibility::up_to(seq),
            );
            assert_eq!(scan.count(), count);
        }
    }

    #[test]
    fn removed_long_keys_do_not_stay_as_bounds() {
        let index = Index::default();
        let long = |number: u16, last: u8| {
            [&number.to_be_bytes()[..], &[7; MAX_KEPT_KEY], &[last]].concat()
        };
        // In ascending order, each leaf would begin with a short key.
        for number in (0..9000_u16).rev() {
            put(&index, &number.to_be_bytes(), 1);
            (0..2).for_each(|last| put(&index, &long(number, last), 1));
        }
        assert!(index.top.load().children.len() > 3);
        assert!(bound_lengths(&index).iter().any(|len| *len > MAX_KEPT_KEY));
        for number in 0..9000_u16 {
            index.remove(&long(number, (number / 100 % 2) as u8), nobody_before(1));
        }
        assert!(bound_lengths(&index).iter().all(|len| *len <= 3));
        let keys = all_forward(&index, 1);
        assert_eq!((keys.len(), all_reverse(&index).len()), (18_000, 18_000));
        assert!(keys.iter().all(|(key, _)| index.get(key, || 1).is_some()));
    }

    #[test]
    fn leaf_with_many_old_versions_is_rarely_copied() {
        let index = Index::default();
        let copies = AtomicU64::new(0);
        let positions = || {
            copies.fetch_add(1, Ordering::Relaxed);
            Positions {
                open: Vec::new(),
                visible: 0,
            }
        };
        for seq in 1..=20_000 {
            index.set(b"k", Version::put(seq, 1, 0, 1), positions);
        }
        assert!(copies.into_inner() < 100);
    }

    #[test]
    fn version_is_kept_while_a_reader_can_see_it() {
        let index = Index::default();
        let seen = |at| index.get(b"k", || at).map(|version| version.seq);
        let positions = || Positions {
            open: vec![5, 20],
            visible: 90,
        };
        for seq in 1..=100 {
            index.set(b"k", Version::put(seq, 1, 0, 1), positions);
        }
        index.compact_leaf(b"k", &positions());
        let mut expected = vec![5, 20];
        expected.extend(90..=100);
        expected.reverse();
        let kept_seqs = seqs_of(&index, b"k");
        assert_eq!(kept_seqs, expected);
        assert_eq!(index.forget_stale(b"k").unwrap().0, 98);
        assert_eq!(
            [seen(4), seen(5), seen(20), seen(95), seen(200)],
            [None, Some(5), Some(20), Some(95), Some(100)]
        );
        index.compact_leaf(b"k", &nobody_before(100)());
        assert_eq!([seen(99), seen(100)], [None, Some(100)]);
    }

    #[test]
    fn scan_skips_middle_nodes_in_which_all_keys_are_deleted() {
        let index = Index::default();
        let all = KeyRange::all();
        let keys = (0..60_000_u32).map(u32::to_be_bytes);
        keys.clone().for_each(|key| put(&index, &key, 1));
        for key in keys {
            index.set(&key, Version::tombstone(2, 1, 0), nobody_before(1));
        }
        assert!(index.top.load().children.len() > 3);
        assert_eq!(index.first_leaf(&all, Visibility::up_to(2)).1, None);
        assert_eq!(index.last_leaf(&all, Visibility::up_to(2)).1, None);
        assert_eq!(all_forward(&index, 1).len(), 60_000);
        let key = 20_000_u32.to_be_bytes();
        put(&index, &key, 3);
        assert_eq!(all_forward(&index, 3), [(key.to_vec(), 3)]);
        assert_eq!(all_reverse(&index), [(key.to_vec(), 3)]);
    }

    #[test]
    fn relocation_fails_if_the_version_is_not_at_the_old_location() {
        let index = Index::default();
        let old = Version::put(3, 1, 40, 5);
        let new = Version::put(7, 1, 80, 5);
        for version in [old, new] {
            index.set(b"k", version, nobody_before(0));
        }
        assert_eq!(index.relocate(b"k", old, old.moved_to(2, 10)), Some(false));
        assert_eq!(index.get(b"k", || 3), Some(old.moved_to(2, 10)));
        assert_eq!(index.get(b"k", || 9), Some(new));
        assert_eq!(index.relocate(b"k", old, old.moved_to(3, 0)), None);
        assert_eq!(index.relocate(b"k", new, new.moved_to(3, 0)), Some(true));
    }

    #[test]
    fn only_the_last_change_of_a_key_in_a_batch_is_kept() {
        let index = Index::default();
        put(&index, b"k", 3);
        for offset in [1, 2] {
            index.set(b"k", Version::put(4, 1, offset, 1), nobody_before(0));
        }
        assert_eq!(seqs_of(&index, b"k"), [4, 3]);
        assert_eq!(index.get(b"k", || 4), Some(Version::put(4, 1, 2, 1)));
        assert_eq!(index.forget_stale(b"k").unwrap().0, 1);
    }

    /// Returns the result of a read at position `seq`, if all batches up to position `settled` are
    /// in their segment files.
    fn found(index: &Index, key: &[u8], seq: Seq, settled: Seq) -> Option<Found> {
        index.find(key, || seq, || settled)
    }

    #[test]
    fn old_snapshots_do_not_use_the_location_of_the_newest_value() {
        let index = Index::default();
        let old = Version::put(3, 1, 40, 5);
        let location = Some(Found::ValueLocation(ValueLocation {
            segment: 1,
            offset: 40,
            len: 5,
        }));
        index.set(b"k", old, nobody_before(0));
        assert_eq!(found(&index, b"k", 3, 3), location);
        assert_eq!(found(&index, b"k", 2, 2), None);
        index.set(b"other", Version::put(9, 1, 80, 5), nobody_before(0));
        for (seq, settled) in [(8, 9), (9, 8)] {
            let version = Some(Found::Version(old));
            assert_eq!(found(&index, b"k", seq, settled), version);
        }
        assert_eq!(found(&index, b"k", 9, 9), location);
        // The reads must return the same results after the leaf was rebuilt.
        index.compact_leaf(b"k", &nobody_before(9)());
        assert_eq!(found(&index, b"k", 8, 8), Some(Found::Version(old)));
        assert_eq!(found(&index, b"k", 9, 9), location);
    }

    #[test]
    fn value_location_is_updated_by_writes_moves_and_removals() {
        let index = Index::default();
        let location = |segment, offset| {
            Some(Found::ValueLocation(ValueLocation {
                segment,
                offset,
                len: 5,
            }))
        };
        let [old, new] = [(3, 40), (4, 80)].map(|(seq, at)| Version::put(seq, 1, at, 5));
        for version in [old, new] {
            index.set(b"k", version, nobody_before(0));
        }
        assert_eq!(found(&index, b"k", 9, 9), location(1, 80));
        index.relocate(b"k", old, old.moved_to(2, 10));
        assert_eq!(found(&index, b"k", 9, 9), location(1, 80));
        index.relocate(b"k", new, new.moved_to(2, 20));
        assert_eq!(found(&index, b"k", 9, 9), location(2, 20));
        index.remove(b"k", nobody_before(9));
        assert_eq!(found(&index, b"k", 9, 9), None);
        index.set(b"k", Version::put(5, 1, 120, 5), nobody_before(0));
        assert_eq!(found(&index, b"k", 9, 9), location(1, 120));
    }

    #[test]
    fn lookup_returns_the_version_if_its_location_cannot_be_packed() {
        let far = Version::put(1, 1 << 20, 40, 5);
        let without = [
            Version::put(1, 1, 40, 1 << 12),
            Version::tombstone(1, 1, 40),
            Version::range_tombstone(1, 7),
            far,
        ];
        for version in without {
            let index = Index::default();
            index.set(b"k", Version::put(1, 1, 40, 5), nobody_before(0));
            index.set(b"k", version, nobody_before(0));
            assert_eq!(found(&index, b"k", 9, 9), Some(Found::Version(version)));
        }
        let index = Index::default();
        let most = Version::put(1, (1 << 20) - 1, u32::MAX, (1 << 12) - 1);
        index.set(b"k", most, nobody_before(0));
        let location = ValueLocation {
            segment: (1 << 20) - 1,
            offset: u32::MAX,
            len: (1 << 12) - 1,
        };
        assert_eq!(
            found(&index, b"k", 9, 9),
            Some(Found::ValueLocation(location))
        );
        let moved = most.moved_to(1 << 20, 40);
        index.relocate(b"k", most, moved);
        assert_eq!(found(&index, b"k", 9, 9), Some(Found::Version(moved)));
    }

    #[test]
    fn stale_record_count_of_a_key_never_drops_below_zero() {
        let index = Index::default();
        for seq in 1..=3 {
            put(&index, b"k", seq);
        }
        let newest = index.get(b"k", || Seq::MAX).unwrap();
        assert_eq!(index.forget_stale(b"k"), Some((1, newest)));
        assert_eq!(index.forget_stale(b"k"), Some((0, newest)));
        assert_eq!(index.forget_stale(b"k"), Some((0, newest)));
        assert_eq!(index.forget_stale(b"other"), None);
    }

    #[test]
    fn scan_reads_no_keys_from_leaves_whose_keys_are_all_deleted() {
        let index = Index::default();
        for key in 0..1000_u32 {
            put(&index, &key.to_be_bytes(), 1);
        }
        for key in 0..1000_u32 {
            index.set(&key.to_be_bytes(), Version::tombstone(2, 1, 0), || {
                Positions {
                    open: vec![1],
                    visible: 2,
                }
            });
        }
        let keys_seen_at = |seq| {
            index
                .first_leaf(&KeyRange::all(), Visibility::up_to(seq))
                .0
                .len()
        };
        assert_eq!(keys_seen_at(2), 0);
        assert!(keys_seen_at(1) > 0, "an earlier reader still finds them");
        put(&index, b"\0\0", 3);
        assert!(keys_seen_at(3) > 0);
    }

    #[test]
    fn concurrent_readers_see_all_previously_published_versions() {
        const KEYS: u64 = 1000;
        const SEQS: u64 = 60_000;
        let index = Index::default();
        let published = AtomicU64::new(0);
        let newest_at = |key: u64, seq: u64| seq - (seq + KEYS - key) % KEYS;
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for seq in 1..=SEQS {
                    put(&index, &(seq % KEYS).to_be_bytes(), seq);
                    published.store(seq, Ordering::Release);
                }
            });
            for reader in 0..2u64 {
                let index = &index;
                let published = &published;
                scope.spawn(move || {
                    let mut key = reader;
                    let mut seen = 0;
                    while seen < SEQS {
                        seen = published.load(Ordering::Acquire);
                        key = (key * 5 + 7) % KEYS;
                        let found = index.get(&key.to_be_bytes(), || Seq::MAX);
                        let found = found.map_or(0, |version| version.seq);
                        let expected = newest_at(key, seen.max(KEYS));
                        assert!(
                            found >= expected || expected > seen,
                            "{key}: {found} of {seen}"
                        );
                        if key == 0 && seen >= KEYS {
                            assert_eq!(all_forward(index, Seq::MAX).len() as u64, KEYS);
                        }
                    }
                });
            }
        });
    }

    #[derive(Clone, Debug)]
    enum Step {
        Put(u16),
        Delete(u16, u16),
        /// Removes a key that has no value for any reader.
        Remove(u16),
        Seek(u16, u16),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            12 => (0u16..600).prop_map(Step::Put),
            4 => (0u16..600).prop_map(|key| Step::Delete(key, key + 1)),
            1 => (0u16..600, 0u16..200).prop_map(|(from, len)| Step::Delete(from, from + len)),
            4 => (0u16..600).prop_map(Step::Remove),
            6 => (0u16..600, 0u16..6).prop_map(|(from, more)| Step::Seek(from, from + more)),
        ]
    }

    type Model = BTreeMap<Vec<u8>, Seq>;

    /// An index and its expected content, now and at the position of a snapshot.
    struct Compared {
        index: Index,
        model: Model,
        pinned_at: Seq,
        pinned: Option<Model>,
    }

    impl Compared {
        fn step(&mut self, step: &Step, seq: Seq) {
            let positions = || Positions {
                open: vec![self.pinned_at],
                visible: seq,
            };
            match *step {
                Step::Put(key) => {
                    let key = key.to_be_bytes();
                    let version = Version::put(seq, 1, seq as u32, 5);
                    self.index.set(&key, version, positions);
                    self.model.insert(key.to_vec(), seq);
                }
                Step::Delete(from, to) => {
                    for key in (from..to).map(u16::to_be_bytes) {
                        let version = Version::tombstone(seq, 1, seq as u32);
                        self.index.set(&key, version, positions);
                        self.model.remove(&key[..]);
                    }
                }
                Step::Remove(key) => {
                    let key = key.to_be_bytes();
                    let is_seen = |model: &Model| model.contains_key(&key[..]);
                    if !is_seen(&self.model) && !self.pinned.as_ref().is_some_and(is_seen) {
                        self.index.remove(&key, positions);
                    }
                }
                Step::Seek(from, to) => {
                    let [from, to] = [from, to].map(|key| key.to_be_bytes().to_vec());
                    let range = KeyRange::half_open(from.clone(), to.clone());
                    let expected = self.model.range(from..to);
                    let mut expected =
                        Vec::from_iter(expected.map(|(key, seq)| (key.clone(), *seq)));
                    assert_eq!(scan(&self.index, &range, Direction::Forward, seq), expected);
                    expected.reverse();
                    assert_eq!(scan(&self.index, &range, Direction::Reverse, seq), expected);
                }
            }
            if seq == self.pinned_at {
                self.pinned = Some(self.model.clone());
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_support::size(32, 256)))]

        #[test]
        fn index_behaves_like_an_ordered_map(
            steps in prop::collection::vec(step(), 1..3000),
            built in 0u16..600,
            pinned_at in 2u64..3000,
        ) {
            let mut model = Model::new();
            let mut builder = Builder::new(&Arc::default());
            for i in 0..built {
                let key = i.to_be_bytes();
                builder.push(&key, Version::put(1, 1, 0, 1), 0);
                model.insert(key.to_vec(), 1);
            }
            let mut compared = Compared { index: builder.finish(), model, pinned_at, pinned: None };
            for (step, seq) in steps.into_iter().zip(2..) {
                compared.step(&step, seq);
            }
            let Compared { index, model, pinned, .. } = compared;
            let mut expected: Vec<_> = model.clone().into_iter().collect();
            prop_assert_eq!(all_forward(&index, Seq::MAX), expected.clone());
            expected.reverse();
            prop_assert_eq!(all_reverse(&index), expected);
            let expected: Vec<_> = pinned.unwrap_or(model).into_iter().collect();
            prop_assert_eq!(all_forward(&index, pinned_at), expected);
        }
    }
}
