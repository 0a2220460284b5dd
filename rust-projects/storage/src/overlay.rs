//! A reader that includes changes that are not yet applied.
//!
//! # What it is
//!
//! [`Overlay`] returns what the reader below it would return after the given changes. It is needed
//! to execute several commands whose changes form one batch: each command must see the changes of
//! the earlier ones.
//!
//! # Limits
//!
//! It does not change the reader below, and it keeps all changes in memory.
//!
//! # How it works
//!
//! An ordered map holds the last change of each key, and a list holds the deleted ranges. Reads
//! check the map first. Deleting a range also removes its entries from the map.
//!
//! ```text
//!   pending      b -> 2     c deleted              deleted ranges: d..f
//!   below    a -> 1  b -> 1  c -> 1  d -> 1  e -> 1  f -> 1
//!   seen     a -> 1  b -> 2                          f -> 1
//! ```

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::{Direction, Entries, KeyRange, Keys, Op, Reader, Result, Usage, successor};

type Scan<'a, T> = Box<dyn Iterator<Item = Result<T>> + Send + 'a>;

/// The changes of an [`Overlay`], without the reader below it.
#[derive(Debug, Default)]
pub struct PendingChanges(BTreeMap<Bytes, Option<Bytes>>, Vec<KeyRange>);

/// A reader that shows the data of another reader together with changes that are not applied yet.
pub struct Overlay<'a> {
    below: &'a dyn Reader,
    /// Last change of each key; `None` for a deletion.
    pending: BTreeMap<Bytes, Option<Bytes>>,
    deleted_ranges: Vec<KeyRange>,
    /// The results of [`Reader::usage`] so far. They are updated with each change, so that a
    /// repeated DBSIZE stays fast.
    usage: RefCell<BTreeMap<u8, Usage>>,
}

impl<'a> Overlay<'a> {
    /// Creates an overlay of `below` without changes.
    pub fn new(below: &'a dyn Reader) -> Self {
        Self::with_changes(below, PendingChanges::default())
    }

    /// Creates an overlay of `below` that begins with the changes of an earlier overlay.
    pub fn with_changes(below: &'a dyn Reader, changes: PendingChanges) -> Self {
        Self {
            below,
            pending: changes.0,
            deleted_ranges: changes.1,
            usage: RefCell::default(),
        }
    }

    /// Returns all changes so far.
    pub fn into_changes(self) -> PendingChanges {
        PendingChanges(self.pending, self.deleted_ranges)
    }

    /// Adds `ops` after all earlier changes.
    pub fn apply(&mut self, ops: &[Op]) {
        for op in ops {
            match op {
                Op::Put { key, value } => self.set(key, Some(value.clone())),
                Op::Delete { key } => self.set(key, None),
                Op::DeleteRange { range } if range.is_empty() => {}
                Op::DeleteRange { range } => {
                    self.usage
                        .get_mut()
                        .retain(|&column, _| !may_overlap(range, column));
                    let bounds = (range.start.clone(), range.end.clone());
                    self.pending.extract_if(bounds, |_, _| true).for_each(drop);
                    if !self.deleted_ranges.contains(range) {
                        self.deleted_ranges.push(range.clone());
                    }
                }
            }
        }
    }

    fn set(&mut self, key: &Bytes, value: Option<Bytes>) {
        // If the old value cannot be read, the column is counted again at the next call of `usage`,
        // which then returns the error.
        if let Some(&column) = key.first()
            && let Some(mut usage) = self.usage.get_mut().remove(&column)
            && let Ok(old) = self.get(key)
        {
            usage.change(
                key,
                old.as_ref().map(Bytes::len),
                value.as_ref().map(Bytes::len),
            );
            self.usage.get_mut().insert(column, usage);
        }
        self.pending.insert(key.clone(), value);
    }

    fn count(&self, column: u8) -> Result<Usage> {
        let range = KeyRange::prefix(&[column]);
        if self
            .deleted_ranges
            .iter()
            .any(|deleted| may_overlap(deleted, column))
        {
            return Usage::of(self.scan(&range, Direction::Forward));
        }
        let mut usage = self.below.usage(column)?;
        for (key, value) in self.pending_in(&range, Direction::Forward) {
            let old = self.below.get(key)?;
            usage.change(
                key,
                old.as_ref().map(Bytes::len),
                value.as_ref().map(Bytes::len),
            );
        }
        Ok(usage)
    }

    /// Scans the parts of `range` that are outside of the deleted ranges.
    fn scan_below<T: 'a>(
        &self,
        range: &KeyRange,
        direction: Direction,
        scan: impl Fn(&KeyRange) -> Scan<'a, T>,
    ) -> Scan<'a, T> {
        if self.deleted_ranges.is_empty() {
            return scan(range);
        }
        let mut parts = subtract(range, &self.deleted_ranges);
        if direction == Direction::Reverse {
            parts.reverse();
        }
        let scans: Vec<_> = parts.iter().map(scan).collect();
        Box::new(scans.into_iter().flatten())
    }

    /// Returns the value of `key` after the pending changes, or `Some(None)` if they delete the
    /// key. Returns `None` if they do not concern the key.
    fn known(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.pending.get(key) {
            Some(value) => Some(value.clone()),
            None => is_in_any(&self.deleted_ranges, key).then_some(None),
        }
    }

    /// Returns the pending changes in `range`, in the given direction.
    fn pending_in(
        &self,
        range: &KeyRange,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = (&Bytes, &Option<Bytes>)> + Send + '_> {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        let inside = self.pending.range::<[u8], _>(range.as_slices());
        match direction {
            Direction::Forward => Box::new(inside),
            Direction::Reverse => Box::new(inside.rev()),
        }
    }
}

impl Reader for Overlay<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match self.known(key) {
            Some(value) => Ok(value),
            None => self.below.get(key),
        }
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let known: Vec<Option<Option<Bytes>>> = keys.iter().map(|key| self.known(key)).collect();
        let unknown: Vec<&[u8]> = keys
            .iter()
            .zip(&known)
            .filter(|(_, value)| value.is_none())
            .map(|(&key, _)| key)
            .collect();
        let mut below = self.below.multi_get(&unknown)?.into_iter();
        Ok(known
            .into_iter()
            .map(|value| value.unwrap_or_else(|| below.next().flatten()))
            .collect())
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        self.below.prefetch(keys);
    }

    fn contains(&self, key: &[u8]) -> Result<bool> {
        match self.known(key) {
            Some(value) => Ok(value.is_some()),
            None => self.below.contains(key),
        }
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        match self.known(key) {
            Some(value) => Ok(value.map(|value| value.len())),
            None => self.below.value_len(key),
        }
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let below = self.scan_below(range, direction, |part| self.below.scan(part, direction));
        let pending = self
            .pending_in(range, direction)
            .map(|(key, value)| (key, value.clone().map(|value| (key.clone(), value))));
        merge(below, pending, direction, |(key, _)| key)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let below = self.scan_below(range, direction, |part| {
            self.below.scan_keys(part, direction)
        });
        let pending = self
            .pending_in(range, direction)
            .map(|(key, value)| (key, value.is_some().then(|| key.clone())));
        merge(below, pending, direction, |key| key)
    }

    fn approximate_size(&self, range: &KeyRange) -> Result<u64> {
        let pending: usize = self
            .pending_in(range, Direction::Forward)
            .filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len()))
            .sum();
        Ok(self.below.approximate_size(range)? + pending as u64)
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        let known = self.usage.borrow().get(&column).copied();
        let usage = known.map_or_else(|| self.count(column), Ok)?;
        self.usage.borrow_mut().insert(column, usage);
        Ok(usage)
    }
}

/// Merges the entries of the reader below with the pending changes, in the given direction. If both
/// have a key, the pending change wins. Deleted keys are left out.
fn merge<'a, T: Send + 'a>(
    below: Scan<'a, T>,
    pending: impl Iterator<Item = (&'a Bytes, Option<T>)> + Send + 'a,
    direction: Direction,
    key_of: fn(&T) -> &Bytes,
) -> Scan<'a, T> {
    let (mut below, mut pending) = (below.peekable(), pending.peekable());
    Box::new(std::iter::from_fn(move || {
        loop {
            let order = match (below.peek(), pending.peek()) {
                (Some(Err(_)), _) | (Some(Ok(_)), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
                (Some(Ok(item)), Some((pending, _))) => match direction {
                    Direction::Forward => key_of(item).cmp(pending),
                    Direction::Reverse => pending.cmp(&key_of(item)),
                },
            };
            if order == Ordering::Less {
                return below.next();
            }
            if order == Ordering::Equal {
                below.next();
            }
            if let (_, Some(item)) = pending.next()? {
                return Some(Ok(item));
            }
        }
    }))
}

/// Returns the parts of `range` that are outside of all `deleted` ranges, in order.
fn subtract(range: &KeyRange, deleted: &[KeyRange]) -> Vec<KeyRange> {
    let first_key = |range: &KeyRange| match &range.start {
        Bound::Included(key) => key.clone(),
        Bound::Excluded(key) => successor(key).into(),
        Bound::Unbounded => Bytes::new(),
    };
    let mut deleted: Vec<_> = deleted
        .iter()
        .map(|one| (first_key(one), &one.end))
        .collect();
    deleted.sort_by(|one, other| one.0.cmp(&other.0));
    let (mut start, mut parts) = (first_key(range), Vec::new());
    for (from, to) in deleted {
        if start < from {
            if !range.contains(&from) {
                break;
            }
            parts.push(KeyRange::half_open(start.clone(), from));
        }
        start = start.max(match to {
            Bound::Included(key) => successor(key).into(),
            Bound::Excluded(key) => key.clone(),
            Bound::Unbounded => return parts,
        });
    }
    let (start, end) = (Bound::Included(start), range.end.clone());
    parts.extend(Some(KeyRange { start, end }).filter(|rest| !rest.is_empty()));
    parts
}

fn is_in_any(ranges: &[KeyRange], key: &[u8]) -> bool {
    ranges.iter().any(|range| range.contains(key))
}

/// Returns false if no key in `range` begins with the byte `column`.
fn may_overlap(range: &KeyRange, column: u8) -> bool {
    let starts_inside = matches!(&range.start, Bound::Included(start) | Bound::Excluded(start) if start.first() == Some(&column));
    starts_inside || range.contains(&[column])
}
