//! Counts the keys of an [`Overlay`] without a scan, if the reader below
//! [counts fast](crate::Reader::counts_fast).
//!
//! The count of the reader below is corrected with one read for each change in the range. A script
//! that alternates writes and counts would then take quadratic time. So ranges with many changes
//! are halved, and a binary tree caches the count of each half. A change invalidates only the
//! counts on its path.
//!
//! The tree is built on demand, so an overlay that never counts does not pay for it. It stays
//! balanced by *partial rebuilding*: a node is halved anew once its changes may have doubled
//! (Overmars, *The Design of Dynamic Data Structures*, 1983, chapter 4).

use std::ops::Bound;

use bytes::Bytes;

use super::Overlay;
use crate::range::key_of;
use crate::{Direction, KeyRange, Result};

/// Maximum number of changes in a range that is counted without halving it.
const MAX_LEAF_CHANGES: usize = 16;

/// A node of the tree. The root spans all keys.
#[derive(Default)]
pub(super) struct CountTree {
    /// The number of keys in the node's span, if it is known.
    count: Option<u64>,
    halves: Option<Box<Halves>>,
}

struct Halves {
    /// The first key of `upper`.
    middle: Bytes,
    lower: CountTree,
    upper: CountTree,
    /// Number of further changes after which the halves are discarded.
    changes_left: usize,
}

/// The part of a query that concerns one node.
pub(super) struct Query {
    /// All keys of the node.
    span: KeyRange,
    /// The keys that the query asks for, within `span`.
    range: KeyRange,
}

impl Query {
    /// Returns the query of `range` for the root.
    pub(super) fn of(range: &KeyRange) -> Self {
        Self {
            span: KeyRange::all(),
            range: range.clone(),
        }
    }

    fn split_at(&self, key: &Bytes) -> [Self; 2] {
        let [lower_span, upper_span] = self.span.clone().split_at(key);
        let [lower, upper] = self.range.clone().split_at(key);
        [(lower_span, lower), (upper_span, upper)].map(|(span, range)| Self { span, range })
    }
}

impl CountTree {
    /// Discards the counts that include `key`.
    pub(super) fn invalidate_key(&mut self, key: &Bytes) {
        self.invalidate(Some(key), Some(key));
    }

    /// Discards the counts that include a key of `range`.
    pub(super) fn invalidate_range(&mut self, range: &KeyRange) {
        self.invalidate(key_of(&range.start), key_of(&range.end));
    }

    /// Discards the counts that include a key from `first` to `last`. `None` means unbounded.
    fn invalidate(&mut self, first: Option<&Bytes>, last: Option<&Bytes>) {
        self.count = None;
        self.halves.take_if(|halves| halves.changes_left == 0);
        let Some(halves) = &mut self.halves else {
            return;
        };
        halves.changes_left -= 1;

        if first.is_none_or(|first| *first < halves.middle) {
            halves.lower.invalidate(first, last);
        }
        if last.is_none_or(|last| *last >= halves.middle) {
            halves.upper.invalidate(first, last);
        }
    }

    /// Returns the number of keys in the range of `query`.
    pub(super) fn count(&mut self, overlay: &Overlay<'_>, query: &Query) -> Result<u64> {
        if query.range.is_empty() {
            return Ok(0);
        }

        let is_whole_span = query.range == query.span;
        if is_whole_span && let Some(count) = self.count {
            return Ok(count);
        }

        let count = match self.halves_for(overlay, query) {
            Some(halves) => {
                let [lower, upper] = query.split_at(&halves.middle);
                halves.lower.count(overlay, &lower)? + halves.upper.count(overlay, &upper)?
            }
            None => corrected_count(overlay, &query.range)?,
        };
        if is_whole_span {
            self.count = Some(count);
        }
        Ok(count)
    }

    /// Returns the key that has `rank` keys before it in the range of `query`. `rank` must be below
    /// their count.
    pub(super) fn key_at(
        &mut self,
        overlay: &Overlay<'_>,
        query: &Query,
        rank: u64,
    ) -> Result<Option<Bytes>> {
        let Some(halves) = self.halves_for(overlay, query) else {
            return corrected_key_at(overlay, query.range.clone(), rank);
        };

        let [lower, upper] = query.split_at(&halves.middle);
        match rank.checked_sub(halves.lower.count(overlay, &lower)?) {
            None => halves.lower.key_at(overlay, &lower, rank),
            Some(rank) => halves.upper.key_at(overlay, &upper, rank),
        }
    }

    /// Returns the halves of this node. Creates them if the range of `query` has many changes.
    fn halves_for(&mut self, overlay: &Overlay<'_>, query: &Query) -> Option<&mut Halves> {
        let changes = &overlay.changes;
        let has_many = || {
            changes
                .keys_in(&query.range)
                .nth(MAX_LEAF_CHANGES)
                .is_some()
        };

        if self.halves.is_none() && has_many() {
            let mut keys = Vec::from_iter(changes.keys_in(&query.span));
            let len = keys.len();
            let (_, median, _) = keys.select_nth_unstable(len / 2);

            self.halves = Some(Box::new(Halves {
                middle: Bytes::clone(median),
                lower: Self::default(),
                upper: Self::default(),
                changes_left: len,
            }));
        }
        self.halves.as_deref_mut()
    }
}

/// Counts the keys in `range`, with one read for each change in it.
fn corrected_count(overlay: &Overlay<'_>, range: &KeyRange) -> Result<u64> {
    let Overlay { below, changes, .. } = overlay;
    if range.is_empty() {
        return Ok(0);
    }

    let mut count = below.count_keys(range)?;
    for part in changes.deleted_ranges.parts_of(range) {
        count = count.saturating_sub(below.count_keys(&part)?);
    }

    let is_counted = |key: &Bytes| -> Result<bool> {
        Ok(!changes.deleted_ranges.contains(key) && below.contains(key)?)
    };
    for (key, _) in changes.values.range::<[u8], _>(range.as_slices()) {
        count += u64::from(!is_counted(key)?);
    }
    for key in changes.deleted_keys.range::<[u8], _>(range.as_slices()) {
        count = count.saturating_sub(is_counted(key)?.into());
    }
    Ok(count)
}

/// Works like [`CountTree::key_at`], with about one read for each change in `range`.
fn corrected_key_at(
    overlay: &Overlay<'_>,
    mut range: KeyRange,
    mut rank: u64,
) -> Result<Option<Bytes>> {
    let mut changed = Vec::from_iter(overlay.changes.keys_in(&range).cloned());
    changed.sort_unstable();

    // Bisect until no change is left, except at the range's first key.
    let mut changed = &changed[..];
    while let (before, [middle, after @ ..]) = changed.split_at(changed.len() / 2) {
        let [lower, upper] = range.split_at(middle);
        (range, changed, rank) = match rank.checked_sub(corrected_count(overlay, &lower)?) {
            None => (lower, before, rank),
            Some(rank) => (upper, after, rank),
        };
    }

    if let Bound::Included(first) = range.start.clone()
        && let Some(new_value) = overlay.changes.get(&first)
    {
        if new_value.is_some() && rank == 0 {
            return Ok(Some(first));
        }
        rank -= u64::from(new_value.is_some());
        range.start = Bound::Excluded(first);
    }
    overlay
        .below
        .nth_key(&range, Direction::Forward, rank as usize)
}
