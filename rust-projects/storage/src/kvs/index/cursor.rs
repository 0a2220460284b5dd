//! The writer's position in the index.

use std::sync::Arc;

use arc_swap::Guard;

use super::leaf::{Leaf, fingerprint};
use super::node::{Mid, Top};
use super::{Index, Positions, Version};

/// Changes keys, and remembers the path to the last one (a *finger*). The records of a collection
/// arrive in order, so most of them need no search from the top.
///
/// While a cursor exists, all changes of the index must go through it: the path could otherwise
/// lead to a leaf that has been replaced.
pub(in crate::kvs) struct Cursor<'a> {
    index: &'a Index,
    path: Option<Path>,
}

/// The nodes from the top to a leaf, and the position of each in its parent.
struct Path {
    top: Guard<Arc<Top>>,
    mid_at: usize,
    mid: Guard<Arc<Mid>>,
    leaf_at: usize,
    leaf: Guard<Arc<Leaf>>,
}

impl<'a> Cursor<'a> {
    pub(in crate::kvs) fn new(index: &'a Index) -> Self {
        Self { index, path: None }
    }

    /// Forgets the path unless it leads to `key`. Returns true if it does.
    pub(in crate::kvs) fn keep_for(&mut self, key: &[u8]) -> bool {
        self.path.take_if(|path| !path.leads_to(key));
        self.path.is_some()
    }

    /// Returns true if the newest version of `key` is a value.
    pub(in crate::kvs) fn has_value(&mut self, key: &[u8]) -> bool {
        let leaf = &self.seek(key).leaf;
        let record = leaf.newest_record(key, fingerprint(key));
        record.is_some_and(|record| leaf.version(record).is_put())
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
        loop {
            let Path {
                mid, leaf_at, leaf, ..
            } = self.seek(key);
            let had_values = leaf.has_values();
            if let Ok(old) = leaf.set(key, print, version) {
                if leaf.has_values() != had_values {
                    mid.update_filled(*leaf_at, leaf);
                }
                return old;
            }

            self.path = None;
            self.index.make_room(key, &positions());
        }
    }

    fn seek(&mut self, key: &[u8]) -> &Path {
        self.keep_for(key);
        self.path.get_or_insert_with(|| {
            let top = self.index.top.load();
            let mid_at = top.child_for(key);
            let mid = top.children[mid_at].load();
            let leaf_at = mid.child_for(key);
            let leaf = mid.children[leaf_at].load();
            Path {
                top,
                mid_at,
                mid,
                leaf_at,
                leaf,
            }
        })
    }
}

impl Path {
    fn leads_to(&self, key: &[u8]) -> bool {
        // The top node has the outer bounds of the first and the last leaf.
        let is_inner = (1..self.mid.children.len() - 1).contains(&self.leaf_at);
        self.mid.child_covers(self.leaf_at, key)
            && (is_inner || self.top.child_covers(self.mid_at, key))
    }
}
