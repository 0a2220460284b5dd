//! The records of one key, as a command reads and changes them.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use resp::Reply;
use storage::{Batch, Direction, Entries, KeyRange};

use super::Stored;
use crate::context::events::Class;
use crate::context::key_entry::KeyEntry;
use crate::context::lookups;
use crate::error::{Outcome, WRONG_TYPE, refuse};
use crate::keyspace::{Content, Descriptor, Kind, Large, RECORD_PREFIX_BYTES, Records};
use crate::{Context, Error, Result};

/// Maximum size of the records that are stored in the metadata, in bytes. Each change writes and
/// replicates all of them.
const MAX_INLINE_BYTES: usize = 1 << 10;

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
    /// Numbers that the type stores in the metadata.
    pub(crate) numbers: [u64; 5],
    entry: KeyEntry<'a>,
    expires_at_ms: Option<u64>,
    /// The stored records; `None` if `changes` has all records.
    large: Option<Large>,
    /// The last value of each changed record; `None` for a deletion.
    changes: BTreeMap<Bytes, Option<Bytes>>,
    /// A first byte of keys, and all stored records that have it, by their engine keys.
    loaded: Option<(u8, BTreeMap<Bytes, Bytes>)>,
    /// True if the old value of the key is removed at the end.
    replaces: bool,
    is_changed: bool,
    /// Total size of the records that were inserted, in bytes.
    inserted_bytes: u64,
}

impl<'a> Collection<'a> {
    /// Opens `key` for a command that may write. Refuses it if the key has another type.
    pub(crate) fn open(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> Outcome<Self> {
        Self::open_any(context, key, &[kind])
    }

    /// Like [`Collection::open`], for a command that only reads the key. Counts a hit or a miss,
    /// and marks the key as recently used.
    pub(crate) fn read(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> Outcome<Self> {
        Self::read_any(context, key, &[kind])
    }

    /// Like [`Collection::read`], but accepts each of `kinds`.
    pub(crate) fn read_any(
        context: &'a Context<'a>,
        key: &'a [u8],
        kinds: &[Kind],
    ) -> Outcome<Self> {
        let collection = Self::open_any(context, key, kinds)?;
        lookups::count(collection.exists());
        if collection.exists() {
            context.local.note_read(context.database, key);
        }
        Ok(collection)
    }

    fn open_any(context: &'a Context<'a>, key: &'a [u8], kinds: &[Kind]) -> Outcome<Self> {
        let mut collection = Self::replacing(context, key, kinds[0])?;
        collection.is_changed = false;
        let Some(metadata) = collection.entry.metadata() else {
            return Ok(collection);
        };
        let descriptor = match &metadata.content {
            Content::Collection(descriptor) if kinds.contains(&descriptor.kind) => descriptor,
            _ => return refuse(WRONG_TYPE),
        };
        match &descriptor.records {
            Records::Large(large) => collection.large = Some(*large),
            Records::Inline(records) => {
                let records = records.iter().cloned();
                collection.changes = records.map(|(key, value)| (key, Some(value))).collect();
            }
        }
        Ok(Self {
            kind: descriptor.kind,
            len: descriptor.len,
            numbers: descriptor.numbers,
            expires_at_ms: metadata.expires_at_ms,
            replaces: false,
            ..collection
        })
    }

    /// Creates an empty collection without an expiry. Saving it replaces `key`, whatever its type.
    pub(crate) fn replacing(context: &'a Context<'a>, key: &'a [u8], kind: Kind) -> Result<Self> {
        Ok(Self {
            context,
            key,
            kind,
            len: 0,
            numbers: [0; 5],
            entry: KeyEntry::read(context, key)?,
            expires_at_ms: None,
            large: None,
            changes: BTreeMap::new(),
            loaded: None,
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
        let key = String::from_utf8_lossy(self.key).into_owned();
        Error::MissingChunk { key }
    }

    /// Returns the value of the record `key`.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match (self.changes.get(key), &self.large) {
            (Some(value), _) => Ok(value.clone()),
            (None, Some(large)) => Ok(self.context.reader.get(&large.engine_key(key))?),
            (None, None) => Ok(None),
        }
    }

    /// Announces reads of the records `keys`, so that a remote store fetches them together.
    pub(crate) fn prefetch(&self, keys: impl Iterator<Item = Bytes>) {
        if let Some(large) = &self.large {
            let keys = Vec::from_iter(keys.map(|key| large.engine_key(&key)));
            let keys = Vec::from_iter(keys.iter().map(AsRef::as_ref));
            self.context.reader.prefetch(&keys);
        }
    }

    /// Reads all records whose keys begin with `tag`, so that scans among them need no requests to
    /// a remote store.
    pub(crate) fn load(&mut self, tag: u8) -> Result<()> {
        if let Some(range) = self.engine_range(&KeyRange::prefix(&[tag])) {
            let records = self.context.reader.scan(&range, Direction::Forward);
            self.loaded = Some((tag, records.collect::<storage::Result<_>>()?));
        }
        Ok(())
    }

    /// Returns the keys and values of the records in `range`.
    pub(crate) fn scan(
        &self,
        range: &KeyRange,
        direction: Direction,
    ) -> Stored<'_, (Bytes, Bytes)> {
        let stored = self.engine_range(range);
        let begins_with = |tag, bound: &Bound<Bytes>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.first() == Some(tag),
            Bound::Unbounded => false,
        };
        let stored = stored.map(|keys| match &self.loaded {
            Some((tag, records))
                if begins_with(tag, &range.start) && begins_with(tag, &range.end) =>
            {
                let records = records.range::<[u8], _>(keys.as_slices());
                let records = records.map(|(key, value)| Ok((key.clone(), value.clone())));
                match direction {
                    Direction::Forward => Box::new(records) as Entries<'_>,
                    Direction::Reverse => Box::new(records.rev()),
                }
            }
            _ => self.context.reader.scan(&keys, direction),
        });
        self.merge(stored.into_iter().flatten(), range, direction)
    }

    /// Returns the keys of the records in `range`. This does not read their values from the disk.
    pub(crate) fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Stored<'_, Bytes> {
        let stored = self.engine_range(range);
        let stored = stored.map(|range| self.context.reader.scan_keys(&range, direction));
        let stored = stored.into_iter().flatten();
        let records = stored.map(|key| Ok((key?, Bytes::new())));
        let merged = self.merge(records, range, direction);
        Box::new(merged.map(|record| Ok(record?.0)))
    }

    /// Adds a record. The caller must know that there is none with this key.
    pub(crate) fn insert(&mut self, key: Bytes, value: Bytes) {
        if let Some(Large { usage, .. }) = &mut self.large {
            usage.keys += 1;
            usage.bytes += record_bytes(&key, &value);
        }
        self.inserted_bytes += record_bytes(&key, &value);
        self.changes.insert(key, Some(value));
        self.is_changed = true;
    }

    /// Deletes a record. The caller must know that it exists, and that it has this `value`.
    pub(crate) fn delete(&mut self, key: Bytes, value: &[u8]) {
        if let Some(Large { usage, .. }) = &mut self.large {
            usage.keys = usage.keys.saturating_sub(1);
            usage.bytes = usage.bytes.saturating_sub(record_bytes(&key, value));
            self.changes.insert(key, None);
        } else {
            self.changes.remove(&key);
        }
        self.is_changed = true;
    }

    /// Adds or replaces a record. Returns its old value.
    pub(crate) fn put(&mut self, key: Bytes, value: Bytes) -> Result<Option<Bytes>> {
        let old = self.remove(key.clone())?;
        self.insert(key, value);
        Ok(old)
    }

    /// Deletes a record if it exists. Returns its value.
    pub(crate) fn remove(&mut self, key: Bytes) -> Result<Option<Bytes>> {
        Ok(self.get(&key)?.inspect(|old| self.delete(key, old)))
    }

    /// Deletes all records in constant time. Keeps the expiry.
    pub(crate) fn clear(&mut self) {
        (self.len, self.numbers, self.large) = (0, [0; 5], None);
        (self.replaces, self.is_changed) = (true, true);
        self.changes.clear();
    }

    /// Fails if the changes are too large for one request. A command that can add far more than its
    /// arguments calls this as it goes, so that they do not fill the memory.
    pub(crate) fn check_size(&self) -> Result<()> {
        self.context.check_written(self.inserted_bytes as usize)
    }

    /// Saves the result of a command such as SUNIONSTORE, and replies with its length.
    pub(crate) fn save_result(self, batch: &mut Batch, event: &str) -> Outcome {
        let len = self.len;
        self.save(batch, (len > 0).then_some(event).as_slice())?;
        Ok(Reply::Integer(len.cast_signed()))
    }

    /// Appends the changes to `batch`, and publishes `events` if there are any changes. Removes the
    /// key if no element is left, unless it is a stream.
    pub(crate) fn save(mut self, batch: &mut Batch, events: &[&str]) -> Outcome<()> {
        let (context, key, kind) = (self.context, self.key, self.kind);
        let is_empty = self.len == 0 && kind != Kind::Stream;
        if !self.is_changed || (is_empty && !self.exists()) {
            return Ok(());
        }
        if is_empty {
            self.entry.remove(batch)?;
        } else {
            context.check_key(key)?;
            let descriptor = Descriptor {
                kind,
                len: self.len,
                numbers: self.numbers,
                records: self.write_records(batch)?,
            };
            let content = Content::Collection(Box::new(descriptor));
            if self.replaces {
                self.entry.replace(batch, content, self.expires_at_ms)?;
            } else {
                self.entry.update_collection(batch, content);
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

    fn write_records(&mut self, batch: &mut Batch) -> Outcome<Records> {
        let changes = std::mem::take(&mut self.changes);
        let mut large = if let Some(large) = self.large {
            large
        } else {
            let records = changes.iter();
            let records = records.filter_map(|(key, value)| Some((key, value.as_ref()?)));
            let sizes = records.clone().map(|(key, value)| key.len() + value.len());
            let bytes: usize = sizes.sum();
            if bytes <= MAX_INLINE_BYTES {
                let records = records.map(|(key, value)| (key.clone(), value.clone()));
                return Ok(Records::Inline(records.collect()));
            }
            let mut large = self.entry.allocate()?;
            large.usage.keys = changes.len() as u64;
            large.usage.bytes = (bytes + changes.len() * RECORD_PREFIX_BYTES) as u64;
            large
        };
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
            0 => Records::Inline(Vec::new()),
            _ => Records::Large(large),
        })
    }

    fn engine_range(&self, range: &KeyRange) -> Option<KeyRange> {
        let large = self.large.as_ref().filter(|_| !range.is_empty())?;
        let bound = |bound: &Bound<Bytes>, outermost| match bound {
            Bound::Unbounded => outermost,
            _ => bound.as_ref().map(|key| large.engine_key(key)),
        };
        let all = large.range();
        Some(KeyRange {
            start: bound(&range.start, all.start),
            end: bound(&range.end, all.end),
        })
    }

    /// Applies the changes in `range` to the records of a scan of the engine.
    fn merge<'b>(
        &'b self,
        stored: impl Iterator<Item = storage::Result<(Bytes, Bytes)>> + 'b,
        range: &KeyRange,
        direction: Direction,
    ) -> Stored<'b, (Bytes, Bytes)> {
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        let stored = stored.map(|record| {
            let (key, value) = record?;
            Ok((key.slice(RECORD_PREFIX_BYTES..), value))
        });
        let is_unchanged = |record: &Result<(Bytes, Bytes)>| !matches!(record, Ok((key, _)) if self.changes.contains_key(key));
        let mut stored = stored.filter(is_unchanged).peekable();
        let changes = self.changes.range::<[u8], _>(range.as_slices());
        let mut written = changes.filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        let mut written = std::iter::from_fn(move || match direction {
            Direction::Forward => written.next(),
            Direction::Reverse => written.next_back(),
        })
        .peekable();
        Box::new(std::iter::from_fn(move || {
            let comes_first = |(key, _): &(Bytes, Bytes)| match stored.peek() {
                Some(Ok((other, _))) => (key < other) == (direction == Direction::Forward),
                other => other.is_none(),
            };
            written
                .next_if(comes_first)
                .map(Ok)
                .or_else(|| stored.next())
        }))
    }
}

fn record_bytes(key: &[u8], value: &[u8]) -> u64 {
    (RECORD_PREFIX_BYTES + key.len() + value.len()) as u64
}
