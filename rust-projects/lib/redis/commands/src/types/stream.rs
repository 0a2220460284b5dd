//! Streams: entries in the order of their ids. [`super::groups`] adds the consumer groups.

use std::fmt;
use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::Collection;
use crate::Result;
use crate::keyspace::{Fault, put_bytes, take_bytes};

pub(super) const ENTRY: &[u8] = b"e";
/// Key of the record with the greatest id that XDEL has deleted.
const MAX_DELETED: &[u8] = b"x";

// Indexes of the numbers in the metadata. An id takes two.
const FIRST_ID: usize = 0;
const LAST_ID: usize = 2;
const ENTRIES_ADDED: usize = 4;

/// An approximate trim waits until it can remove this many entries, so most calls read nothing.
const TRIM_STEP: u64 = 100;
/// Number of entries that a command can remove without a noticeable delay for other clients.
pub(crate) const SMALL_TRIM: u64 = 1000;
/// Approximate size of a deletion in a batch, in bytes.
const DELETION_BYTES: u64 = 32;

/// The id of an entry: a Unix time in milliseconds, and a sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(u128);

impl Id {
    /// `0-0`, which no entry has.
    pub(crate) const MIN: Self = Self(0);
    pub(crate) const MAX: Self = Self(u128::MAX);
    pub(crate) const ALL: RangeInclusive<Self> = Self::MIN..=Self::MAX;
    const NONE: RangeInclusive<Self> = Self::MAX..=Self::MIN;

    pub(crate) fn new(ms: u64, seq: u64) -> Self {
        Self(u128::from(ms) << 64 | u128::from(seq))
    }

    pub(crate) fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub(crate) fn seq(self) -> u64 {
        self.0 as u64
    }

    pub(crate) fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    pub(crate) fn previous(self) -> Option<Self> {
        self.0.checked_sub(1).map(Self)
    }

    /// Returns all greater ids.
    pub(crate) fn above(self) -> RangeInclusive<Self> {
        self.next().map_or(Self::NONE, |next| next..=Self::MAX)
    }

    fn below(self) -> RangeInclusive<Self> {
        self.previous().map_or(Self::NONE, |last| Self::MIN..=last)
    }

    /// Returns `prefix` followed by this id.
    pub(super) fn key(self, prefix: &[u8]) -> Bytes {
        [prefix, &self.0.to_be_bytes()].concat().into()
    }
}

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms(), self.seq())
    }
}

/// The rule that says which entries a trim removes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Threshold {
    MaxLen(u64),
    MinId(Id),
}

/// A stream. The contents of an entry are its fields, each followed by its value.
pub(crate) struct Stream<'a>(pub(crate) Collection<'a>);

impl Stream<'_> {
    pub(crate) fn len(&self) -> u64 {
        self.0.len
    }

    /// Returns the id of the first entry, or `0-0` if there is none. Scans begin here, because TiKV
    /// would read the deleted entries before it.
    pub(crate) fn first_id(&self) -> Id {
        self.id_at(FIRST_ID)
    }

    /// Returns the id that the next entry must exceed. Its own entry may be deleted.
    pub(crate) fn last_id(&self) -> Id {
        self.id_at(LAST_ID)
    }

    /// Sets the last id. No entry may have a greater one.
    pub(crate) fn set_last_id(&mut self, id: Id) {
        self.set_id_at(LAST_ID, id);
    }

    /// Returns how many entries were ever added.
    pub(crate) fn entries_added(&self) -> u64 {
        self.0.numbers[ENTRIES_ADDED]
    }

    pub(crate) fn set_entries_added(&mut self, count: u64) {
        self.0.numbers[ENTRIES_ADDED] = count;
        self.0.touch();
    }

    /// Returns the greatest id that [`Stream::remove`] has removed, or `0-0`. Trims do not count.
    pub(crate) fn max_deleted_id(&self) -> Result<Id> {
        let record = self.0.get(MAX_DELETED)?;
        record.map_or(Ok(Id::MIN), |record| self.id_in(&record))
    }

    pub(crate) fn set_max_deleted_id(&mut self, id: Id) -> Result<()> {
        self.0.put(MAX_DELETED.into(), id.key(b"")).map(drop)
    }

    /// Returns the contents of the entry `id`.
    pub(crate) fn get(&self, id: Id) -> Result<Option<Vec<Bytes>>> {
        let record = self.0.get(&id.key(ENTRY))?;
        record.map(|record| self.decode(record)).transpose()
    }

    /// Returns the ids and contents of the entries in `ids`.
    pub(crate) fn entries(
        &self,
        ids: RangeInclusive<Id>,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Id, Vec<Bytes>)>> {
        self.0.scan(&self.keys(ids), direction).map(|record| {
            let (key, value) = record?;
            Ok((self.id_in(&key)?, self.decode(value)?))
        })
    }

    /// Appends an entry. Returns false and changes nothing unless `id` exceeds the last id.
    pub(crate) fn add(&mut self, id: Id, contents: &[Bytes]) -> bool {
        if id <= self.last_id() {
            return false;
        }
        let mut record = Vec::with_capacity(contents.iter().map(|part| part.len() + 2).sum());
        for part in contents {
            put_bytes(part, &mut record);
        }
        self.0.insert(id.key(ENTRY), record.into());
        if self.len() == 0 {
            self.set_id_at(FIRST_ID, id);
        }
        self.0.len += 1;
        self.set_last_id(id);
        self.set_entries_added(self.entries_added().saturating_add(1));
        true
    }

    /// Removes the entries `ids`, and returns how many existed.
    pub(crate) fn remove(&mut self, ids: &[Id]) -> Result<usize> {
        let entry_keys = ids.iter().map(|id| id.key(ENTRY));
        self.0.prefetch(entry_keys.chain([MAX_DELETED.into()]));
        let mut removed = Vec::new();
        for &id in ids {
            removed.extend(self.0.remove(id.key(ENTRY))?.map(|_| id));
        }
        self.0.len = self.len().saturating_sub(removed.len() as u64);
        if let Some(&greatest) = removed.iter().max() {
            self.set_max_deleted_id(greatest.max(self.max_deleted_id()?))?;
        }
        if removed.contains(&self.first_id()) {
            self.find_first_id(self.first_id())?;
        }
        Ok(removed.len())
    }

    /// Removes all entries beyond `threshold`, and returns their number.
    pub(crate) fn trim(&mut self, threshold: Threshold) -> Result<u64> {
        self.remove_first(self.excess(threshold, u64::MAX)?)
    }

    /// Removes at most `limit` entries beyond `threshold`, and returns their number. Leaves the
    /// entries that do not fill a step, unless no other entry would stay.
    pub(crate) fn trim_roughly(&mut self, threshold: Threshold, limit: u64) -> Result<u64> {
        let excess = self.excess(threshold, limit.max(TRIM_STEP))?;
        if excess == self.len() && excess <= limit {
            return self.remove_first(excess);
        }
        self.remove_first(limit.min(excess - excess % TRIM_STEP))
    }

    /// Corrects the first of these that is wrong: the length and the ends, or the groups.
    pub(crate) fn mend(&mut self) -> Result<Option<Fault>> {
        let (mut len, mut first, mut last) = (0, None, self.last_id());
        for key in self
            .0
            .scan_keys(&KeyRange::prefix(ENTRY), Direction::Forward)
        {
            let id = self.id_in(&key?)?;
            (len, first, last) = (len + 1, first.or(Some(id)), last.max(id));
        }
        let first = first.unwrap_or(Id::MIN);
        if (len, first, last) == (self.len(), self.first_id(), self.last_id()) {
            return Ok(self.mend_groups()?.then_some(Fault::Groups));
        }
        self.0.len = len;
        self.set_id_at(FIRST_ID, first);
        self.set_last_id(last);
        self.set_entries_added(self.entries_added().max(len));
        Ok(Some(Fault::Length))
    }

    /// Returns the number of entries beyond `threshold`, but at most `max`.
    fn excess(&self, threshold: Threshold, max: u64) -> Result<u64> {
        let min_id = match threshold {
            Threshold::MaxLen(len) => return Ok(self.len().saturating_sub(len).min(max)),
            Threshold::MinId(id) => id,
        };
        let keys = |ids| self.0.scan_keys(&self.keys(ids), Direction::Forward);
        let (mut beyond, mut kept) = (keys(min_id.below()), None);
        for count in 0..max.min(self.len()) {
            if beyond.next().transpose()?.is_none() {
                return Ok(count);
            }
            // It may be quicker to count the other side.
            if let Some(kept_count) = count.checked_sub(SMALL_TRIM) {
                let kept = kept.get_or_insert_with(|| keys(min_id..=Id::MAX));
                if kept.next().transpose()?.is_none() {
                    return Ok((self.len() - kept_count).min(max));
                }
            }
        }
        Ok(max.min(self.len()))
    }

    fn remove_first(&mut self, count: u64) -> Result<u64> {
        if count == 0 {
            return Ok(0);
        }
        let (len, mut last_removed) = (self.len() - count, self.first_id());
        if count > SMALL_TRIM
            && let Some(kept) = self.records_with_last(len, count * DELETION_BYTES)?
        {
            // The old records are deleted in the background.
            let numbers = self.0.numbers;
            self.0.clear();
            self.0.numbers = numbers;
            for (key, value) in kept {
                self.0.insert(key, value);
            }
        } else {
            let records = self.0.scan(&self.keys(Id::ALL), Direction::Forward);
            let records: Vec<_> = Result::from_iter(records.take(count as usize))?;
            for (key, value) in records {
                last_removed = self.id_in(&key)?;
                self.0.delete(key, &value);
            }
        }
        self.0.len = len;
        self.find_first_id(last_removed)?;
        Ok(count)
    }

    /// Returns the records of the last `count` entries, and all records that are not entries.
    /// Returns `None` if they take more than `max_bytes`.
    fn records_with_last(&self, count: u64, max_bytes: u64) -> Result<Option<Vec<(Bytes, Bytes)>>> {
        let others = KeyRange {
            start: Bound::Excluded(Id::MAX.key(ENTRY)),
            end: Bound::Unbounded,
        };
        let entries = self.0.scan(&self.keys(Id::ALL), Direction::Reverse);
        let others = self.0.scan(&others, Direction::Forward);
        let (mut records, mut bytes) = (Vec::new(), 0);
        for record in entries.take(count as usize).chain(others) {
            let (key, value) = record?;
            bytes += (key.len() + value.len()) as u64;
            if bytes > max_bytes {
                return Ok(None);
            }
            records.push((key, value));
        }
        Ok(Some(records))
    }

    /// Updates the first id after the removal of all entries up to `removed`.
    fn find_first_id(&mut self, removed: Id) -> Result<()> {
        let first = self.first_id_in(&self.keys(removed.above()))?;
        self.set_id_at(FIRST_ID, first);
        Ok(())
    }

    /// Returns the id at the end of the first key in `keys`, or `0-0` if there is none.
    pub(super) fn first_id_in(&self, keys: &KeyRange) -> Result<Id> {
        let first = self.0.scan_keys(keys, Direction::Forward).next();
        first.map_or(Ok(Id::MIN), |key| self.id_in(&key?))
    }

    /// Returns the id at the end of `key`.
    pub(super) fn id_in(&self, key: &[u8]) -> Result<Id> {
        let bytes = key.last_chunk().ok_or_else(|| self.0.damaged())?;
        Ok(Id(u128::from_be_bytes(*bytes)))
    }

    fn keys(&self, ids: RangeInclusive<Id>) -> KeyRange {
        let stored = (self.len() > 0).then(|| self.first_id()..=self.last_id());
        key_range(ENTRY, ids, stored)
    }

    fn decode(&self, mut record: Bytes) -> Result<Vec<Bytes>> {
        let mut contents = Vec::new();
        while !record.is_empty() {
            contents.push(take_bytes(&mut record).ok_or_else(|| self.0.damaged())?);
        }
        Ok(contents)
    }

    fn id_at(&self, index: usize) -> Id {
        Id::new(self.0.numbers[index], self.0.numbers[index + 1])
    }

    fn set_id_at(&mut self, index: usize, id: Id) {
        self.0.numbers[index..index + 2].copy_from_slice(&[id.ms(), id.seq()]);
        self.0.touch();
    }
}

/// Returns the keys with `prefix` whose ids are both in `wanted` and in `stored`.
pub(super) fn key_range(
    prefix: &[u8],
    wanted: RangeInclusive<Id>,
    stored: Option<RangeInclusive<Id>>,
) -> KeyRange {
    let (start, end) = wanted.into_inner();
    let (first, last) = stored.unwrap_or(Id::NONE).into_inner();
    KeyRange {
        start: Bound::Included(start.max(first).key(prefix)),
        end: Bound::Included(end.min(last).key(prefix)),
    }
}
