//! The writer's position in the index.

use std::sync::Arc;

use arc_swap::Guard;

use super::leaf::{Leaf, LeafFull, RecordAt, fingerprint};
use super::node::{Mid, Top};
use super::{Index, MAX_RUN_KEYS, MIN_RUN_KEYS, Positions, Scan, Version};

/// Number of deletions in one leaf after which more are expected, so that the leaf is
/// [extended](Leaf::extend) instead of copied.
const MIN_BULK_DELETIONS: usize = 4;

/// Changes keys, and remembers the path to the last one (a *finger*). The records of a collection
/// arrive in order, so most of them need no search from the top.
///
/// While a cursor exists, all changes of the index must go through it: the path could otherwise
/// lead to a leaf that has been replaced.
pub(in crate::kvs) struct Cursor<'a> {
    index: &'a Index,
    path: Option<Path>,
    /// Number of keys that were visited to be changed.
    changes: usize,
}

/// The nodes from the top to a leaf, and the position of each in its parent.
struct Path {
    top: Guard<Arc<Top>>,
    mid_at: usize,
    mid: Guard<Arc<Mid>>,
    leaf_at: usize,
    leaf: Guard<Arc<Leaf>>,
    /// Number of keys that were deleted since the cursor reached this leaf.
    deletions: usize,
}

impl<'a> Cursor<'a> {
    pub(in crate::kvs) fn new(index: &'a Index) -> Self {
        Self {
            index,
            path: None,
            changes: 0,
        }
    }

    /// Ends the changes, and returns their number.
    pub(in crate::kvs) fn finish(self) -> usize {
        self.changes
    }

    /// Returns true if `key` belongs to the leaf of the last change.
    pub(in crate::kvs) fn is_near(&self, key: &[u8]) -> bool {
        self.path.as_ref().is_some_and(|path| path.leads_to(key))
    }

    /// Makes `version` the newest version of `key` and returns the previous one. Calls `positions`
    /// only if the leaf is full, to find out which older versions can be dropped.
    pub(in crate::kvs) fn set(
        &mut self,
        key: &[u8],
        version: Version,
        positions: impl Fn() -> Positions,
    ) -> Option<Version> {
        let print = fingerprint(key);
        self.change(key, positions, |path| {
            path.change(|leaf| leaf.set(key, print, version))
        })
    }

    /// Works like [`Cursor::set`] with a `tombstone` if `key` has a value. Otherwise changes
    /// nothing, and returns `None`.
    pub(in crate::kvs) fn delete(
        &mut self,
        key: &[u8],
        tombstone: Version,
        positions: impl Fn() -> Positions,
    ) -> Option<Version> {
        let print = fingerprint(key);
        self.change(key, positions, |path| match path.leaf.find(key, print) {
            Some((cell, record)) if path.leaf.version(record).is_put() => {
                path.delete(cell, record, tombstone).map(Some)
            }
            _ => Ok(None),
        })
    }

    /// Deletes the keys of `scan`, which must see the newest versions. Calls `on_delete` with each
    /// key and its previous version.
    pub(in crate::kvs) fn delete_all(
        &mut self,
        scan: Scan<'_>,
        tombstone: Version,
        positions: impl Fn() -> Positions,
        mut on_delete: impl FnMut(&[u8], Version),
    ) {
        let mut delete = |leaf: &Leaf, cell, record| {
            self.changes += 1;

            // The scan has found the cell already, but its leaf may have been replaced since.
            let path = self
                .path
                .as_mut()
                .filter(|path| std::ptr::eq(Arc::as_ptr(&path.leaf), leaf));
            let old = path.and_then(|path| path.delete(cell, record, tombstone).ok());

            leaf.with_key(record, |key| {
                let old = old.or_else(|| self.delete(key, tombstone, &positions));
                on_delete(key, old.expect("a scanned key has a value"));
            });
        };
        scan.for_each_leaf(|view| view.for_each_cell(&mut delete));
    }

    /// Announces that `keys` are set next. If many of them ascend with no other key between them,
    /// creates all their leaves at once (*bulk loading*). Each leaf would otherwise be filled and
    /// split, and each split copies the middle node.
    pub(in crate::kvs) fn prepare_run<'k>(
        &mut self,
        mut keys: impl Iterator<Item = &'k [u8]>,
        positions: impl Fn() -> Positions,
    ) {
        let Some(first) = keys.next() else { return };
        let path = Path::new(self.index, first);

        let mut run = vec![first];
        for key in keys.take(MAX_RUN_KEYS - 1) {
            if key <= run[run.len() - 1] || !path.leads_to(key) {
                break;
            }
            run.push(key);
        }
        if run.len() < MIN_RUN_KEYS {
            return;
        }

        let bound = path.mid.bound(path.leaf_at);
        if let Some(leaves) = path.leaf.split_for_run(bound, &run, &positions()) {
            self.path = None;
            self.index
                .replace_mid(path.mid_at, path.mid.splice(path.leaf_at, 1, &leaves));
        }
    }

    /// Calls `change` with the path to `key`, and replaces the leaf until it has room.
    #[inline]
    fn change<T>(
        &mut self,
        key: &[u8],
        positions: impl Fn() -> Positions,
        change: impl Fn(&mut Path) -> Result<T, LeafFull>,
    ) -> T {
        self.changes += 1;
        loop {
            if let Some(path) = &mut self.path {
                path.move_to(key);
            }
            let path = self.path.get_or_insert_with(|| Path::new(self.index, key));
            if let Ok(result) = change(path) {
                return result;
            }

            self.path = None;
            self.index.make_room(key, &positions());
        }
    }
}

impl Path {
    fn new(index: &Index, key: &[u8]) -> Self {
        let top = index.top.load();
        let mid_at = top.child_for(key);
        let mid = top.children[mid_at].load();
        let leaf_at = mid.child_for(key);
        let leaf = mid.children[leaf_at].load();
        Self {
            top,
            mid_at,
            mid,
            leaf_at,
            leaf,
            deletions: 0,
        }
    }

    /// Leads this path to `key`. Loads only the nodes that differ.
    fn move_to(&mut self, key: &[u8]) {
        if self.leads_to(key) {
            return;
        }

        let mid_at = self.top.child_for(key);
        if mid_at != self.mid_at {
            self.mid_at = mid_at;
            self.mid = self.top.children[mid_at].load();
        }
        self.leaf_at = self.mid.child_for(key);
        self.leaf = self.mid.children[self.leaf_at].load();
        self.deletions = 0;
    }

    /// Deletes the key in `cell`, whose newest `record` is a value. Returns that version.
    fn delete(
        &mut self,
        cell: usize,
        record: RecordAt,
        tombstone: Version,
    ) -> Result<Version, LeafFull> {
        self.deletions += 1;
        self.change(|leaf| match leaf.supersede(cell, record, tombstone) {
            Err(LeafFull) if self.deletions > MIN_BULK_DELETIONS => {
                leaf.extend();
                leaf.supersede(cell, record, tombstone)
            }
            result => result,
        })
    }

    /// Calls `change` with the leaf, and tells its parent if the leaf has got its first value or
    /// lost its last one.
    #[inline]
    fn change<T>(&self, change: impl FnOnce(&Leaf) -> T) -> T {
        let had_values = self.leaf.has_values();
        let result = change(&self.leaf);
        if self.leaf.has_values() != had_values {
            self.mid.update_filled(self.leaf_at, &self.leaf);
        }
        result
    }

    fn leads_to(&self, key: &[u8]) -> bool {
        // The top node has the outer bounds of the first and the last leaf.
        let is_inner = (1..self.mid.children.len() - 1).contains(&self.leaf_at);
        self.mid.child_covers(self.leaf_at, key)
            && (is_inner || self.top.child_covers(self.mid_at, key))
    }
}
