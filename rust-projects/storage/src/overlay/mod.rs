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
//! It does not change the reader below, and it keeps the last change of each key in memory.
//!
//! # How it works
//!
//! The overlay holds the new values, the deleted keys and the deleted ranges. Reads check these
//! first. Deleting a range also removes the values and the deleted keys in it.
//!
//! ```text
//!   pending      b -> 2     c deleted              deleted ranges: d..f
//!   below    a -> 1  b -> 1  c -> 1  d -> 1  e -> 1  f -> 1
//!   seen     a -> 1  b -> 2                          f -> 1
//! ```
//!
//! A scan that passes many deleted keys in a row remembers this run, and later scans jump over it.
//! Otherwise, taking the first key again and again would need quadratic time.

mod counting;
mod range_set;

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{Direction, Entries, KeyRange, Keys, Op, Reader, Result, Usage};
use counting::{CountTree, Query};
pub use range_set::RangeSet;

/// Number of deleted keys in a row from which a jump is cheaper than passing them.
const MIN_RUN_KEYS: usize = 8;
/// Maximum number of jumps in one scan. Each one opens a scan of the reader below in advance, and
/// most scans end long before their range does.
const MAX_JUMPS: usize = 8;
/// Number of skipped keys from which counting them is cheaper than a scan.
const MIN_COUNTED_KEYS: usize = 32;

type Scan<'a, T> = Box<dyn Iterator<Item = Result<T>> + Send + 'a>;

/// The changes of an [`Overlay`], without the reader below it.
#[derive(Debug, Default)]
pub struct PendingChanges {
    /// The keys whose last change sets a value.
    values: BTreeMap<Bytes, Bytes>,
    /// The keys whose last change is their own deletion.
    deleted_keys: BTreeSet<Bytes>,
    deleted_ranges: RangeSet,
    /// Total length of the keys and values in `values` and `deleted_keys`.
    bytes: usize,
}

impl PendingChanges {
    /// Returns the number of changes that [`PendingChanges::into_ops`] gives.
    pub fn count(&self) -> usize {
        self.values.len() + self.deleted_keys.len() + self.deleted_ranges.len()
    }

    /// Returns the total length of the changed keys and of their new values, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns changes with the same result as all original ones, but at most one for each key.
    /// The deleted ranges come first.
    pub fn into_ops(self) -> impl Iterator<Item = Op> {
        let ranges: Vec<_> = self.deleted_ranges.ranges().collect();
        let ranges = ranges.into_iter().map(|range| Op::DeleteRange { range });
        let deletions = self.deleted_keys.into_iter().map(|key| Op::Delete { key });
        let values = self.values.into_iter();

        ranges
            .chain(deletions)
            .chain(values.map(|(key, value)| Op::Put { key, value }))
    }

    /// Returns the value of `key` after the changes, or `Some(None)` if they delete the key.
    /// Returns `None` if they do not concern the key.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        match self.values.get(key) {
            Some(value) => Some(Some(value.clone())),
            None => self.deletes(key).then_some(None),
        }
    }

    /// Returns true if the old value of `key` is deleted. The key may have a new value.
    fn deletes(&self, key: &[u8]) -> bool {
        self.deleted_keys.contains(key) || self.deleted_ranges.contains(key)
    }

    fn put(&mut self, key: &Bytes, value: &Bytes) {
        self.bytes += value.len();
        match self.values.insert(key.clone(), value.clone()) {
            Some(old) => self.bytes -= old.len(),
            None if self.deleted_keys.remove(key) => {}
            None => self.bytes += key.len(),
        }
    }

    fn delete(&mut self, key: &Bytes) {
        if let Some(old) = self.values.remove(key) {
            self.bytes -= key.len() + old.len();
        }
        if self.deleted_keys.insert(key.clone()) {
            self.bytes += key.len();
        }
    }

    fn delete_range(&mut self, range: &KeyRange) {
        for (key, value) in self.values.extract_if(range.clone(), |_, _| true) {
            self.bytes -= key.len() + value.len();
        }
        for key in self.deleted_keys.extract_if(range.clone(), |_| true) {
            self.bytes -= key.len();
        }
        self.deleted_ranges.insert(range);
    }

    /// Returns true if a change concerns a key in `range`.
    fn touch(&self, range: &KeyRange) -> bool {
        if range.is_empty() {
            return false;
        }

        let bounds = range.as_slices();
        self.values.range::<[u8], _>(bounds).next().is_some()
            || self.deleted_keys.range::<[u8], _>(bounds).next().is_some()
            || self.deleted_ranges.overlaps(range)
    }

    /// Returns the changed keys and the bounds of the deleted ranges that are in `range`, unsorted.
    /// The range must not be empty.
    fn keys_in<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a Bytes> {
        let bounds = range.as_slices();
        let written = self.values.range::<[u8], _>(bounds).map(|(key, _)| key);

        written
            .chain(self.deleted_keys.range::<[u8], _>(bounds))
            .chain(self.deleted_ranges.bounds_in(range))
    }

    /// Returns the new values in `range`, in the given direction.
    fn values_in(
        &self,
        range: &KeyRange,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = (&Bytes, &Bytes)> + Send + '_> {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }

        let inside = self.values.range::<[u8], _>(range.as_slices());
        match direction {
            Direction::Forward => Box::new(inside),
            Direction::Reverse => Box::new(inside.rev()),
        }
    }
}

/// A reader that shows the data of another reader together with changes that are not applied yet.
pub struct Overlay<'a> {
    below: &'a dyn Reader,
    changes: PendingChanges,
    /// Ranges in which the changes delete or replace every key of the reader below: the deleted
    /// ranges, and the runs that scans have found. It has a lock only because scans are `Send`.
    hidden: Mutex<RangeSet>,
    /// The results of [`Reader::usage`] so far. They are updated with each change, so that a
    /// repeated DBSIZE stays fast.
    usage: RefCell<BTreeMap<u8, Usage>>,
    counts: RefCell<CountTree>,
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
            hidden: Mutex::new(changes.deleted_ranges.clone()),
            changes,
            usage: RefCell::default(),
            counts: RefCell::default(),
        }
    }

    /// Returns all changes so far.
    pub fn changes(&self) -> &PendingChanges {
        &self.changes
    }

    /// Returns all changes so far, and ends the overlay.
    pub fn into_changes(self) -> PendingChanges {
        self.changes
    }

    /// Adds `ops` after all earlier changes.
    pub fn apply(&mut self, ops: &[Op]) {
        for op in ops {
            match op {
                Op::Put { key, value } => {
                    self.update_usage(key, Some(value.len()));
                    self.counts.get_mut().invalidate_key(key);
                    self.changes.put(key, value);
                }
                Op::Delete { key } => {
                    self.update_usage(key, None);
                    self.counts.get_mut().invalidate_key(key);
                    self.changes.delete(key);
                }
                Op::DeleteRange { range } if range.is_empty() => {}
                Op::DeleteRange { range } => {
                    let usage = self.usage.get_mut();
                    usage.retain(|&column, _| !may_overlap(range, column));
                    self.counts.get_mut().invalidate_range(range);
                    self.hidden.lock().insert(range);
                    self.changes.delete_range(range);
                }
            }
        }
    }

    /// Counts a change of `key` before it is made. `new_len` is `None` for a deletion.
    fn update_usage(&mut self, key: &[u8], new_len: Option<usize>) {
        // If the old value cannot be read, the column is counted again at the next call of `usage`,
        // which then returns the error.
        if let Some(&column) = key.first()
            && let Some(mut usage) = self.usage.get_mut().remove(&column)
            && let Ok(old) = self.get(key)
        {
            usage.change(key, old.as_ref().map(Bytes::len), new_len);
            self.usage.get_mut().insert(column, usage);
        }
    }

    fn count(&self, column: u8) -> Result<Usage> {
        let range = KeyRange::prefix(&[column]);
        let deleted_ranges = &self.changes.deleted_ranges;
        if deleted_ranges.covers(&range) {
            return Usage::of(self.scan(&range, Direction::Forward));
        }

        // Read only the changed keys: a deleted range is usually a small part of its column.
        let mut usage = self.below.usage(column)?;
        for part in deleted_ranges.parts_of(&range) {
            for entry in self.below.scan(&part, Direction::Forward) {
                let (key, old) = entry?;
                usage.change(&key, Some(old.len()), None);
            }
        }

        let values = self.changes.values_in(&range, Direction::Forward);
        let written = values.map(|(key, value)| (key, Some(value.len())));
        let deleted = self.changes.deleted_keys.range(range.clone());
        for (key, new_len) in written.chain(deleted.map(|key| (key, None))) {
            let old = self.below.get(key)?;
            let old = old.filter(|_| !deleted_ranges.contains(key));
            usage.change(key, old.as_ref().map(Bytes::len), new_len);
        }
        Ok(usage)
    }

    /// Scans the keys of the reader below that are not deleted. `open` scans a part of `range`.
    fn scan_below<T: Send + 'static>(
        &self,
        range: &KeyRange,
        direction: Direction,
        open: impl Fn(&KeyRange) -> Scan<'a, T>,
        key_of: fn(&T) -> &Bytes,
    ) -> Scan<'_, T> {
        let changes = &self.changes;
        if changes.deleted_keys.is_empty() && changes.deleted_ranges.is_empty() {
            return open(range);
        }

        let parts = self.hidden.lock().cut_from(range, direction, MAX_JUMPS);
        let scans: Vec<_> = parts.iter().map(open).collect();
        let mut items = scans.into_iter().flatten();
        let mut runs = RunFinder {
            hidden: &self.hidden,
            direction,
            rest: Some(range.clone()),
            deleted_keys: 0,
        };

        Box::new(std::iter::from_fn(move || {
            loop {
                let item = items.next();
                match &item {
                    Some(Ok(item)) if changes.deletes(key_of(item)) => {
                        runs.deleted_keys += 1;
                        continue;
                    }
                    Some(Ok(item)) => runs.end_run_at(key_of(item)),
                    Some(Err(_)) => runs.rest = None,
                    None => runs.end_scan(),
                }
                return item;
            }
        }))
    }
}

/// Follows a scan of the reader below, and remembers its long runs of deleted keys.
struct RunFinder<'a> {
    hidden: &'a Mutex<RangeSet>,
    direction: Direction,
    /// The part of the scan's range behind the last key that is not deleted. `None` after an
    /// error, because the scan may have left out a key.
    rest: Option<KeyRange>,
    /// Number of deleted keys that the scan has passed in `rest`.
    deleted_keys: usize,
}

impl RunFinder<'_> {
    /// Ends the current run before `key`, which is not deleted.
    fn end_run_at(&mut self, key: &Bytes) {
        let Some(rest) = &mut self.rest else { return };
        let at_key = Bound::Excluded(key.clone());

        if std::mem::take(&mut self.deleted_keys) >= MIN_RUN_KEYS {
            let mut run = rest.clone();
            match self.direction {
                Direction::Forward => run.end = at_key.clone(),
                Direction::Reverse => run.start = at_key.clone(),
            }
            self.hidden.lock().insert(&run);
        }

        match self.direction {
            Direction::Forward => rest.start = at_key,
            Direction::Reverse => rest.end = at_key,
        }
    }

    fn end_scan(&mut self) {
        if let Some(run) = self.rest.take()
            && self.deleted_keys >= MIN_RUN_KEYS
        {
            self.hidden.lock().insert(&run);
        }
    }
}

impl Reader for Overlay<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match self.changes.get(key) {
            Some(value) => Ok(value),
            None => self.below.get(key),
        }
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let known: Vec<_> = keys.iter().map(|key| self.changes.get(key)).collect();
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
        match self.changes.get(key) {
            Some(value) => Ok(value.is_some()),
            None => self.below.contains(key),
        }
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        match self.changes.get(key) {
            Some(value) => Ok(value.map(|value| value.len())),
            None => self.below.value_len(key),
        }
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        if !self.changes.touch(range) {
            return self.below.scan(range, direction);
        }

        let key_of: fn(&(Bytes, Bytes)) -> &Bytes = |(key, _)| key;
        let open = |part: &KeyRange| self.below.scan(part, direction);
        let below = self.scan_below(range, direction, open, key_of);

        let values = self.changes.values_in(range, direction);
        let pending = values.map(|(key, value)| (key.clone(), value.clone()));
        merge(below, pending, direction, key_of)
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        if !self.changes.touch(range) {
            return self.below.scan_keys(range, direction);
        }

        let open = |part: &KeyRange| self.below.scan_keys(part, direction);
        let below = self.scan_below(range, direction, open, |key| key);

        let values = self.changes.values_in(range, direction);
        let pending = values.map(|(key, _)| key.clone());
        merge(below, pending, direction, |key| key)
    }

    fn value_lens(&self, range: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        if !self.changes.touch(range) {
            return self.below.value_lens(range);
        }

        let open = |part: &KeyRange| -> Scan<'_, _> {
            match self.below.value_lens(part) {
                Ok(lens) => Box::new(lens.into_iter().map(Ok)),
                Err(error) => Box::new(std::iter::once(Err(error))),
            }
        };
        let below = self.scan_below(range, Direction::Forward, open, |(key, _)| key);

        let values = self.changes.values_in(range, Direction::Forward);
        let pending = values.map(|(key, value)| (key.clone(), value.len()));
        merge(below, pending, Direction::Forward, |(key, _)| key).collect()
    }

    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> Result<Option<Bytes>> {
        if !self.changes.touch(range) {
            return self.below.nth_key(range, direction, skipped);
        }
        if skipped < MIN_COUNTED_KEYS || !self.counts_fast() {
            return crate::engine::nth(self.scan_keys(range, direction), skipped);
        }

        let skipped = skipped as u64;
        let count = self.count_keys(range)?;
        if skipped >= count {
            return Ok(None);
        }

        let rank = match direction {
            Direction::Forward => skipped,
            Direction::Reverse => count - 1 - skipped,
        };
        let mut counts = self.counts.borrow_mut();
        counts.key_at(self, &Query::of(range), rank)
    }

    fn count_keys(&self, range: &KeyRange) -> Result<u64> {
        if !self.changes.touch(range) {
            self.below.count_keys(range)
        } else if self.counts_fast() {
            self.counts.borrow_mut().count(self, &Query::of(range))
        } else {
            crate::engine::count(self.scan_keys(range, Direction::Forward))
        }
    }

    fn counts_fast(&self) -> bool {
        self.below.counts_fast()
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        let known = self.usage.borrow().get(&column).copied();
        let usage = known.map_or_else(|| self.count(column), Ok)?;
        self.usage.borrow_mut().insert(column, usage);
        Ok(usage)
    }
}

/// Merges the entries of the reader below with the new values, in the given direction. If both have
/// a key, the new value wins.
fn merge<'a, T: Send + 'a>(
    below: Scan<'a, T>,
    pending: impl Iterator<Item = T> + Send + 'a,
    direction: Direction,
    key_of: fn(&T) -> &Bytes,
) -> Scan<'a, T> {
    let mut below = below.peekable();
    let mut pending = pending.peekable();

    Box::new(std::iter::from_fn(move || {
        let order = match (below.peek(), pending.peek()) {
            (Some(Err(_)), _) | (Some(Ok(_)), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
            (Some(Ok(old)), Some(new)) => match direction {
                Direction::Forward => key_of(old).cmp(key_of(new)),
                Direction::Reverse => key_of(new).cmp(key_of(old)),
            },
        };

        match order {
            Ordering::Less => return below.next(),
            Ordering::Equal => drop(below.next()),
            Ordering::Greater => {}
        }
        pending.next().map(Ok)
    }))
}

/// Returns false if no key in `range` begins with the byte `column`.
fn may_overlap(range: &KeyRange, column: u8) -> bool {
    let starts_inside = match &range.start {
        Bound::Included(start) | Bound::Excluded(start) => start.first() == Some(&column),
        Bound::Unbounded => false,
    };
    starts_inside || range.contains(&[column])
}
