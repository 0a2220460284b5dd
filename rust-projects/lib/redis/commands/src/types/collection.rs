//! The records of one key, as a command reads and changes them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Buf, Bytes};
use resp::Reply;
use storage::{Batch, Direction, KeyRange, Op, RangeSet};

use super::{Stored, visits};
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::context::lookups;
use crate::error::{CommandResult, WRONG_TYPE, refuse};
use crate::keyspace::{
    Content, Descriptor, Header, InlineRecords, Kind, Large, Packed, RECORD_PREFIX_BYTES, Records,
};
use crate::{Context, Error, Result};

/// Maximum size of the records that are stored in the metadata, in bytes. Each change writes and
/// replicates all of them.
const MAX_INLINE_BYTES: usize = 1 << 10;
/// Number of consecutive records from which one deletion of their range replaces single deletions.
const MIN_RANGE_RECORDS: usize = 16;
/// Maximum number of keys that the deletion of a longer run of records loads at a time.
pub(super) const MAX_RUN_RECORDS: usize = 8192;
/// Number of deleted records from which it can be cheaper to copy the others.
pub(super) const MIN_ABANDONED_RECORDS: u64 = 1000;
/// Number of changes from which merging them with the earlier ones is faster than inserting each.
const MIN_MERGED_CHANGES: usize = 32;

/// A change of one record, for [`Collection::apply`].
pub(super) struct RecordChange {
    pub(super) key: Bytes,
    /// Length of the value so far; `None` if the record is new.
    pub(super) old_len: Option<usize>,
    /// `None` deletes the record.
    pub(super) value: Option<Bytes>,
}

/// An ordered map of records that hides whether they are stored in the metadata or on their own.
/// Reads see the earlier changes. Nothing is written before [`Collection::save`].
///
/// A missing key is an empty collection. A command that changes a key must open it only once.
pub(crate) struct Collection<'a> {
    pub(crate) context: &'a Context<'a>,
    pub(crate) key: &'a [u8],
    pub(crate) kind: Kind,
    /// Number of elements. The type keeps it up to date.
    pub(crate) len: u64,
    pub(crate) header: Header,
    entry: KeyEntry<'a>,
    expires_at_ms: Option<u64>,
    /// The stored records; `None` if `changes` has all records.
    large: Option<Large>,
    /// The last value of each changed record; `None` for a deletion.
    changes: BTreeMap<Bytes, Option<Bytes>>,
    /// Ranges of keys whose stored records are deleted. `changes` apply after these deletions.
    deleted_ranges: RangeSet,
    /// Number of records that were deleted, singly or in ranges.
    deleted_records: u64,
    /// The fields of a small hash, set or sorted set, which then has no records.
    packed: Option<Packed>,
    /// True if the old value of the key is removed at the end.
    replaces: bool,
    is_changed: bool,
    /// Total size of the records that were inserted, in bytes.
    inserted_bytes: u64,
}

impl<'a> Collection<'a> {
    /// Opens `key` for a command that may write. Refuses it if the key has another type.
    pub(crate) fn open(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> CommandResult<Self> {
        Self::open_any(context, key, &[kind])
    }

    /// Like [`Collection::open`], for a command that only reads the key. Counts a hit or a miss,
    /// and marks the key as recently used.
    pub(crate) fn read(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> CommandResult<Self> {
        Self::read_any(context, key, &[kind])
    }

    /// Like [`Collection::read`], but accepts each of `kinds`.
    pub(crate) fn read_any(
        context: &'a Context<'a>,
        key: &'a [u8],
        kinds: &[Kind],
    ) -> CommandResult<Self> {
        let collection = Self::open_any(context, key, kinds)?;
        lookups::count(collection.exists());
        if let Some(metadata) = collection.entry.metadata() {
            context.note_read(key, metadata);
        }
        Ok(collection)
    }

    fn open_any(context: &'a Context<'a>, key: &'a [u8], kinds: &[Kind]) -> CommandResult<Self> {
        let mut collection = Self::replacing(context, key, kinds[0])?;
        collection.is_changed = false;
        let Some(metadata) = collection.entry.metadata() else {
            return Ok(collection);
        };

        let descriptor = match &metadata.content {
            Content::Collection(descriptor) if kinds.contains(&descriptor.kind) => descriptor,
            _ => return refuse(WRONG_TYPE),
        };
        collection.packed = None;
        match &descriptor.records {
            Records::Large(large) => collection.large = Some(*large),
            Records::Packed(packed) => collection.packed = Some(packed.clone()),
            Records::Inline(records) => {
                let records = records.iter().map(|(key, value)| (key, Some(value)));
                collection.changes.extend(records);
            }
        }

        collection.kind = descriptor.kind;
        collection.len = descriptor.len;
        collection.header = descriptor.header;
        collection.expires_at_ms = metadata.expires_at_ms;
        collection.replaces = false;
        Ok(collection)
    }

    /// Creates an empty collection without an expiry. Saving it replaces `key`, whatever its type.
    pub(crate) fn replacing(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> Result<Self> {
        Ok(Self {
            context,
            key,
            kind,
            len: 0,
            header: Header::default(),
            entry: KeyEntry::read(context, key)?,
            expires_at_ms: None,
            large: None,
            changes: BTreeMap::new(),
            deleted_ranges: RangeSet::default(),
            deleted_records: 0,
            packed: kind.can_be_packed().then(Packed::default),
            replaces: true,
            is_changed: true,
            inserted_bytes: 0,
        })
    }

    /// Returns true if the key existed before this command.
    pub(crate) fn exists(&self) -> bool {
        self.entry.metadata().is_some()
    }

    /// Returns the size of the records that are not in the metadata, in bytes.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.large.map_or(0, |large| large.usage.bytes)
    }

    /// Sets the stored expiry time of a collection from [`Collection::replacing`].
    pub(crate) fn expire_at(&mut self, expires_at_ms: Option<u64>) {
        self.expires_at_ms = expires_at_ms;
    }

    /// Makes [`Collection::save`] write the metadata even if no record has changed.
    pub(crate) fn touch(&mut self) {
        self.is_changed = true;
    }

    /// Returns the error for a record that must exist, but is missing or has an unknown format.
    pub(crate) fn damaged(&self) -> Error {
        let key = self.key_text();
        Error::MissingChunk { key }
    }

    /// Returns the key for an error message.
    pub(crate) fn key_text(&self) -> String {
        String::from_utf8_lossy(self.key).into_owned()
    }

    /// Returns the fields if they are packed. The collection then has no records.
    pub(crate) fn packed(&self) -> Option<&Packed> {
        self.packed.as_ref()
    }

    /// Replaces the packed fields by `len` others.
    pub(crate) fn set_packed(&mut self, packed: Packed, len: u64) {
        self.packed = Some(packed);
        self.len = len;
        self.is_changed = true;
    }

    /// Removes the packed fields and returns them, so that the caller can add them as records.
    pub(crate) fn take_packed(&mut self) -> Packed {
        self.len = 0;
        self.packed.take().unwrap_or_default()
    }

    /// Returns the value of the record `key`.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        visits::count();
        match (self.changes.get(key), &self.large) {
            (Some(value), _) => Ok(value.clone()),
            (None, Some(large)) if !self.is_in_deleted_range(key) => {
                Ok(large.with_engine_key(key, |key| self.context.reader.get(key))?)
            }
            (None, _) => Ok(None),
        }
    }

    /// Returns the length of the value of the record `key` in bytes, without reading it.
    pub(crate) fn value_len(&self, key: &[u8]) -> Result<Option<usize>> {
        visits::count();
        match (self.changes.get(key), &self.large) {
            (Some(value), _) => Ok(value.as_ref().map(Bytes::len)),
            (None, Some(large)) if !self.is_in_deleted_range(key) => {
                Ok(large.with_engine_key(key, |key| self.context.reader.value_len(key))?)
            }
            (None, _) => Ok(None),
        }
    }

    /// Announces reads of the records `keys`, so that a remote store fetches them together.
    pub(crate) fn prefetch(&self, keys: impl Iterator<Item = impl AsRef<[u8]>>) {
        let Some(large) = &self.large else {
            return;
        };

        let mut joined = Vec::new();
        let spans = Vec::from_iter(keys.map(|key| {
            let start = joined.len();
            joined.extend_from_slice(&large.prefix());
            joined.extend_from_slice(key.as_ref());
            start..joined.len()
        }));
        let engine_keys = Vec::from_iter(spans.into_iter().map(|span| &joined[span]));
        if !engine_keys.is_empty() {
            self.context.reader.prefetch(&engine_keys);
        }
    }

    /// Returns the keys and values of the records in `range`.
    pub(crate) fn scan(
        &self,
        range: &KeyRange,
        direction: Direction,
    ) -> Stored<'_, (Bytes, Bytes)> {
        let stored = self.engine_range(range);
        let stored = stored.map(|range| self.context.reader.scan(&range, direction));
        let stored = stored.into_iter().flatten().map(|record| {
            let (engine_key, value) = record?;
            Ok((record_key(engine_key), value))
        });

        if self.has_changes_in(range) {
            Box::new(self.merge(stored, range, direction))
        } else {
            Box::new(stored)
        }
    }

    /// Returns the keys of the records in `range`. This does not read their values from the disk.
    pub(crate) fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Stored<'_, Bytes> {
        let stored = self.engine_range(range);
        let stored = stored.map(|range| self.context.reader.scan_keys(&range, direction));
        let stored = stored.into_iter().flatten();
        let stored = stored.map(|engine_key| Ok(record_key(engine_key?)));
        if !self.has_changes_in(range) {
            return Box::new(stored);
        }

        let records = stored.map(|key| key.map(|key| (key, Bytes::new())));
        let merged = self.merge(records, range, direction);
        Box::new(merged.map(|record| record.map(|(key, _)| key)))
    }

    /// Returns the key and the value's length of each record in `range`, without reading the
    /// values.
    pub(super) fn value_lens(&self, range: &KeyRange) -> Result<Vec<(Bytes, usize)>> {
        let mut records = match self.engine_range(range) {
            Some(range) => self.context.reader.value_lens(&range)?,
            None => Vec::new(),
        };
        for (key, _) in &mut records {
            *key = record_key(std::mem::take(key));
        }

        if self.has_changes_in(range) {
            records.retain(|(key, _)| {
                !self.changes.contains_key(key) && !self.is_in_deleted_range(key)
            });
            let changes = within(&self.changes, range, Direction::Forward);
            records.extend(
                changes.filter_map(|(key, value)| Some((key.clone(), value.as_ref()?.len()))),
            );
            records.sort();
        }
        Ok(records)
    }

    /// Returns the key that follows the first `skipped` ones of [`Collection::scan_keys`].
    pub(super) fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> Result<Option<Bytes>> {
        let Some(stored) = self
            .engine_range(range)
            .filter(|_| !self.has_changes_in(range))
        else {
            return try_nth(self.scan_keys(range, direction), skipped);
        };
        Ok(self
            .context
            .reader
            .nth_key(&stored, direction, skipped)?
            .map(record_key))
    }

    /// Returns true if `range` has a record.
    pub(super) fn has_record_in(&self, range: &KeyRange) -> Result<bool> {
        // Queues remove their first records, so a scan from the end passes fewer deleted ones.
        let last = self.scan_keys(range, Direction::Reverse).next();
        Ok(last.transpose()?.is_some())
    }

    /// Returns the number of records in `range`. Like [`Collection::nth_key`], it scans a range
    /// that this command has changed, so a command should count before it writes.
    pub(crate) fn count(&self, range: &KeyRange) -> Result<u64> {
        if self.has_changes_in(range) {
            let keys = self.scan_keys(range, Direction::Forward);
            return keys.map(|key| key.map(|_| 1)).sum();
        }

        let Some(range) = self.engine_range(range) else {
            return Ok(0);
        };
        Ok(self.context.reader.count_keys(&range)?)
    }

    /// Adds a record. The caller must know that there is none with this key.
    pub(crate) fn insert(&mut self, key: Bytes, value: Bytes) {
        self.count_new(&key, value.len());
        self.changes.insert(key, Some(value));
    }

    /// Makes `changes`, whose keys must differ. This is fastest if they are in order.
    pub(super) fn apply(&mut self, changes: impl ExactSizeIterator<Item = RecordChange>) {
        let is_bulk = changes.len() >= MIN_MERGED_CHANGES.max(self.changes.len() / 4);
        let mut merged = Vec::with_capacity(if is_bulk { changes.len() } else { 0 });

        for RecordChange {
            key,
            old_len,
            value,
        } in changes
        {
            if let Some(old_len) = old_len {
                self.forget(&key, old_len);
            }
            if let Some(value) = &value {
                self.count_new(&key, value.len());
            }

            if value.is_none() && self.large.is_none() {
                self.changes.remove(&key);
            } else if is_bulk {
                merged.push((key, value));
            } else {
                self.changes.insert(key, value);
            }
        }
        if is_bulk {
            self.changes.append(&mut BTreeMap::from_iter(merged));
        }
    }

    /// Deletes different `records`, each given as for [`Collection::delete`].
    pub(super) fn delete_all(&mut self, records: impl ExactSizeIterator<Item = (Bytes, usize)>) {
        self.apply(records.map(|(key, len)| RecordChange {
            key,
            old_len: Some(len),
            value: None,
        }));
    }

    /// Gives a record a new value. The caller must know that it exists, and its length so far.
    pub(crate) fn replace(&mut self, key: Bytes, old_value_len: usize, value: Bytes) {
        self.forget(&key, old_value_len);
        self.insert(key, value);
    }

    /// Deletes a record. The caller must know that it exists, and the length of its value.
    pub(crate) fn delete(&mut self, key: Bytes, value_len: usize) {
        self.forget(&key, value_len);
        if self.large.is_some() {
            self.changes.insert(key, None);
        } else {
            self.changes.remove(&key);
        }
    }

    /// Deletes `records`, each given as for [`Collection::delete`]. They must be in order, and no
    /// other record may lie between them. However many they are, this writes only a few bytes.
    pub(crate) fn delete_run<K: AsRef<[u8]>>(&mut self, records: &[(K, usize)]) {
        let owned = |key: &K| Bytes::copy_from_slice(key.as_ref());
        let is_range = self.large.is_some() && records.len() >= MIN_RANGE_RECORDS;
        let range = match records {
            [(first, _), .., (last, _)] if is_range => KeyRange {
                start: Bound::Included(owned(first)),
                end: Bound::Included(owned(last)),
            },
            _ => return self.delete_all(records.iter().map(|(key, len)| (owned(key), *len))),
        };
        for (key, value_len) in records {
            self.forget(key.as_ref(), *value_len);
        }

        // Changes apply after the deleted ranges, so an earlier change would bring its record back.
        let bounds = (range.start.clone(), range.end.clone());
        self.changes.extract_if(bounds, |_, _| true).for_each(drop);
        self.deleted_ranges.insert(&range);
    }

    /// Deletes all records in `range`. Unlike [`Collection::delete_run`], it needs no list of them.
    pub(super) fn delete_range(&mut self, mut range: KeyRange) -> Result<()> {
        let has_long_runs = |large: Large| large.usage.keys > MAX_RUN_RECORDS as u64;
        while self.large.is_some_and(has_long_runs)
            && let Some(next) =
                try_nth(self.scan_keys(&range, Direction::Forward), MAX_RUN_RECORDS)?
        {
            let [run, rest] = range.split_at(&next);
            self.delete_run(&self.value_lens(&run)?);
            range = rest;
        }

        self.delete_run(&self.value_lens(&range)?);
        Ok(())
    }

    /// Adds or replaces a record, without reading the old one. Returns true if it is new.
    pub(crate) fn put(&mut self, key: Bytes, value: Bytes) -> Result<bool> {
        let old_len = self.value_len(&key)?;
        match old_len {
            Some(old_len) => self.replace(key, old_len, value),
            None => self.insert(key, value),
        }
        Ok(old_len.is_none())
    }

    /// Deletes a record without reading it. Returns true if it existed.
    pub(crate) fn remove(&mut self, key: Bytes) -> Result<bool> {
        let value_len = self.value_len(&key)?;
        if let Some(value_len) = value_len {
            self.delete(key, value_len);
        }
        Ok(value_len.is_some())
    }

    /// Makes the records in `range` equal to `expected`. Returns true if they were not.
    pub(crate) fn make_equal(
        &mut self,
        range: &KeyRange,
        mut expected: BTreeMap<Bytes, Bytes>,
    ) -> Result<bool> {
        let mut wrong = Vec::new();
        for record in self.scan(range, Direction::Forward) {
            let (key, value) = record?;
            if expected.get(&key) == Some(&value) {
                expected.remove(&key);
            } else {
                wrong.push((key, value.len()));
            }
        }

        let was_equal = wrong.is_empty() && expected.is_empty();
        for (key, value_len) in wrong {
            self.delete(key, value_len);
        }
        for (key, value) in expected {
            self.insert(key, value);
        }
        Ok(!was_equal)
    }

    /// Deletes all records in constant time. Keeps the expiry.
    pub(crate) fn clear(&mut self) {
        self.len = 0;
        self.header = Header::default();
        self.start_over(BTreeMap::new());
        self.packed = self.kind.can_be_packed().then(Packed::default);
    }

    /// Fails if the changes are too large for one request. A command that can add far more than its
    /// arguments calls this as it goes, so that they do not fill the memory.
    pub(crate) fn check_size(&self) -> Result<()> {
        self.context.check_written(self.inserted_bytes as usize)
    }

    /// Saves the result of a command such as SUNIONSTORE, and replies with its length.
    pub(crate) fn save_result(self, batch: &mut Batch, event: &str) -> CommandResult {
        let len = self.len;
        let events: &[&str] = if len > 0 { &[event] } else { &[] };
        self.save(batch, events)?;
        Ok(Reply::Integer(len.cast_signed()))
    }

    /// Appends the changes to `batch`, and publishes `events` if there are any changes. Removes the
    /// key if no element is left, unless it is a stream.
    pub(crate) fn save(mut self, batch: &mut Batch, events: &[&str]) -> CommandResult<()> {
        let context = self.context;
        let key = self.key;
        let kind = self.kind;
        let is_empty = self.len == 0 && kind != Kind::Stream;
        if !self.is_changed || (is_empty && !self.exists()) {
            return Ok(());
        }

        if is_empty {
            self.entry.remove(batch)?;
        } else {
            context.check_key(key)?;
            if self.is_cheaper_to_copy() {
                self.abandon_stored_records()?;
            }

            let descriptor = Descriptor {
                kind,
                len: self.len,
                header: self.header,
                records: self.write_records(batch)?,
            };
            let content = Content::Collection(Box::new(descriptor));
            if self.replaces {
                self.entry.replace(batch, content, self.expires_at_ms)?;
            } else {
                self.entry.update_content(batch, content);
            }
        }

        for event in events {
            context.notify(batch, Class::Collection(kind), event, key);
        }
        if is_empty {
            context.notify(batch, Class::Generic, "del", key);
        }
        Ok(())
    }

    /// Counts a record that is being added.
    fn count_new(&mut self, key: &[u8], value_len: usize) {
        let bytes = record_bytes(key, value_len);
        if let Some(Large { usage, .. }) = &mut self.large {
            usage.keys += 1;
            usage.bytes += bytes;
        }
        self.inserted_bytes += bytes;
        self.is_changed = true;
    }

    /// Stops counting a record that is being deleted.
    fn forget(&mut self, key: &[u8], value_len: usize) {
        if let Some(Large { usage, .. }) = &mut self.large {
            usage.keys = usage.keys.saturating_sub(1);
            usage.bytes = usage.bytes.saturating_sub(record_bytes(key, value_len));
        }
        self.deleted_records += 1;
        self.is_changed = true;
    }

    /// Returns false if this command has changed no record in `range`, and has none in memory.
    fn has_changes_in(&self, range: &KeyRange) -> bool {
        let first_change = || within(&self.changes, range, Direction::Forward).next();
        self.deleted_ranges.overlaps(range)
            || (!self.changes.is_empty() && first_change().is_some())
    }

    fn is_in_deleted_range(&self, key: &[u8]) -> bool {
        self.deleted_ranges.contains(key)
    }

    /// Returns true if so few records are left that a copy of them is smaller than the deletions of
    /// the others, or if the engine could not take these deletions in one batch.
    fn is_cheaper_to_copy(&self) -> bool {
        let Some(Large { usage: kept, .. }) = self.large else {
            return false;
        };
        if self.deleted_records < MIN_ABANDONED_RECORDS || self.deleted_records < kept.keys {
            return false;
        }

        let deletions = self.changes.iter().filter(|(_, value)| value.is_none());
        let deletion_bytes: u64 = deletions.map(|(key, _)| record_bytes(key, 0)).sum();
        let is_too_many = self.deleted_records > self.context.limits.batch_keys as u64 / 2;
        kept.bytes < deletion_bytes || is_too_many
    }

    /// Moves the records to a new place. The old ones are then removed in the background.
    pub(crate) fn abandon_stored_records(&mut self) -> Result<()> {
        // A scan of all records would also read the values in the deleted ranges.
        let forward = Direction::Forward;
        let remaining = self
            .deleted_ranges
            .cut_from(&KeyRange::all(), forward, usize::MAX);
        let kept = remaining.iter().flat_map(|range| self.scan(range, forward));
        let kept = kept.map(|record| record.map(|(key, value)| (key, Some(value))));
        let mut kept: BTreeMap<_, _> = kept.collect::<Result<_>>()?;

        // A deleted range may have new records.
        kept.extend(self.changes.extract_if(.., |_, value| value.is_some()));
        self.start_over(kept);
        Ok(())
    }

    /// Replaces the stored value by one with these `records`.
    fn start_over(&mut self, records: BTreeMap<Bytes, Option<Bytes>>) {
        self.large = None;
        self.changes = records;
        self.deleted_ranges = RangeSet::default();
        self.replaces = true;
        self.is_changed = true;
    }

    /// Returns the records or their location, for the descriptor. Appends the changes of a large
    /// collection to `batch`.
    fn write_records(&mut self, batch: &mut Batch) -> CommandResult<Records> {
        if let Some(packed) = self.packed.take() {
            return Ok(Records::Packed(packed));
        }

        let changes = std::mem::take(&mut self.changes);
        let mut large = if let Some(large) = self.large {
            large
        } else {
            let records = changes.iter();
            let records = records.filter_map(|(key, value)| Some((key, value.as_ref()?)));
            let sizes = records.clone().map(|(key, value)| key.len() + value.len());
            let bytes: usize = sizes.sum();
            if bytes <= MAX_INLINE_BYTES {
                return Ok(Records::Inline(InlineRecords::new(records)));
            }

            let mut large = self.entry.allocate(self.kind)?;
            large.usage.keys = changes.len() as u64;
            large.usage.bytes = (bytes + changes.len() * RECORD_PREFIX_BYTES) as u64;
            large
        };

        batch.reserve(changes.len());
        for range in self.deleted_ranges.ranges() {
            if let Some(range) = self.engine_range(&range) {
                batch.push(Op::DeleteRange { range });
            }
        }
        for (key, value) in changes {
            match value {
                Some(value) => {
                    self.context.check(&key, &value)?;
                    batch.put(large.engine_key(&key), value)
                }
                None => batch.delete(large.engine_key(&key)),
            };
        }

        large.revision += 1;
        Ok(match large.usage.keys {
            0 => Records::Inline(InlineRecords::default()),
            _ => Records::Large(large),
        })
    }

    fn engine_range(&self, range: &KeyRange) -> Option<KeyRange> {
        let large = self.large.as_ref().filter(|_| !range.is_empty())?;
        let engine_key = |key: &Bytes| large.engine_key(key);
        Some(KeyRange {
            start: match &range.start {
                Bound::Unbounded => large.range().start,
                start => start.as_ref().map(engine_key),
            },
            end: match &range.end {
                Bound::Unbounded => large.range().end,
                end => end.as_ref().map(engine_key),
            },
        })
    }

    /// Applies the changes in `range` to the records of a scan of the engine.
    fn merge<'b, S: Iterator<Item = Result<(Bytes, Bytes)>>>(
        &'b self,
        stored: S,
        range: &KeyRange,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'a, 'b, S> {
        let is_deleted = |record: &Result<(Bytes, Bytes)>| {
            record
                .as_ref()
                .is_ok_and(|(key, _)| self.is_in_deleted_range(key))
        };
        let mut stored = stored.filter(move |record| !is_deleted(record)).peekable();
        let mut changes = within(&self.changes, range, direction).peekable();

        // Both sides advance together, so a short scan does not pass over distant deletions.
        std::iter::from_fn(move || {
            loop {
                let order = match (stored.peek(), changes.peek()) {
                    (Some(Err(_)), _) | (_, None) => return stored.next(),
                    (None, Some(_)) => Ordering::Greater,
                    (Some(Ok((key, _))), Some((changed, _))) => match direction {
                        Direction::Forward => key.cmp(changed),
                        Direction::Reverse => (*changed).cmp(key),
                    },
                };
                match order {
                    Ordering::Less => return stored.next(),
                    // The change replaces or deletes the stored record.
                    Ordering::Equal => drop(stored.next()),
                    Ordering::Greater => {}
                }

                if let (key, Some(value)) = changes.next()? {
                    return Some(Ok((key.clone(), value.clone())));
                }
            }
        })
    }
}

/// Returns the entries of `map` that are in `range`.
fn within<'a, T>(
    map: &'a BTreeMap<Bytes, T>,
    range: &KeyRange,
    direction: Direction,
) -> impl Iterator<Item = (&'a Bytes, &'a T)> + use<'a, T> {
    let entries = (!range.is_empty()).then(|| map.range::<[u8], _>(range.as_slices()));
    let mut entries = entries.unwrap_or_default();
    std::iter::from_fn(move || match direction {
        Direction::Forward => entries.next(),
        Direction::Reverse => entries.next_back(),
    })
    .inspect(|_| visits::count())
}

/// Returns the item after the first `skipped` ones. Unlike [`Iterator::nth`], it skips no error.
pub(super) fn try_nth<T>(mut items: Stored<'_, T>, skipped: usize) -> Result<Option<T>> {
    for item in items.by_ref().take(skipped) {
        item?;
    }
    items.next().transpose()
}

/// Returns the key of a record that a scan of the engine has found, and counts the visit.
fn record_key(mut engine_key: Bytes) -> Bytes {
    visits::count();
    engine_key.advance(RECORD_PREFIX_BYTES);
    engine_key
}

/// Returns the size of a record with its whole engine key, in bytes.
fn record_bytes(key: &[u8], value_len: usize) -> u64 {
    (RECORD_PREFIX_BYTES + key.len() + value_len) as u64
}
