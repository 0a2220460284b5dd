//! Reads from the lock, write and default columns.

use std::ops::Bound;

use bytes::Bytes;
use storage::{Direction, KeyRange, Reader};

use crate::last_changes::{LastChanges, Unchanged};
use crate::layout::{decode_key, default_key, lock_key, write_key};
use crate::{Column, Error, Lock, Result, Timestamp, Write, WriteKind};

/// Number of records that a read passes before it uses [`LastChanges`].
const SHORT_RUN: usize = 2;

/// The lock, write and default columns of the data behind a [`Reader`], for example an engine or a
/// snapshot.
#[derive(Clone, Copy)]
pub struct MvccReader<'a> {
    reader: &'a dyn Reader,
    last_changes: Option<&'a LastChanges>,
}

impl<'a> MvccReader<'a> {
    /// Creates a reader over `reader`. All reads for one request must see the same state: pass a
    /// snapshot, or prevent writes until the last of these reads.
    pub fn new(reader: &'a dyn Reader) -> Self {
        Self {
            reader,
            last_changes: None,
        }
    }

    /// Lets reads skip long runs of lock records. `last_changes` must be used only with committed
    /// states of the same data.
    #[must_use]
    pub fn with_cache(self, last_changes: &'a LastChanges) -> Self {
        Self {
            last_changes: Some(last_changes),
            ..self
        }
    }

    /// Returns the underlying reader.
    #[must_use]
    pub fn reader(&self) -> &'a dyn Reader {
        self.reader
    }

    /// Returns the lock on `key`.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn lock(&self, key: &[u8]) -> Result<Option<Lock>> {
        let stored = self.reader.get(&lock_key(key))?;
        stored.map(|bytes| Lock::decode(key, &bytes)).transpose()
    }

    /// Returns the lock on `key` if it belongs to the transaction that started at `start_ts`.
    pub(crate) fn own_lock(&self, key: &[u8], start_ts: Timestamp) -> Result<Option<Lock>> {
        Ok(self.lock(key)?.filter(|lock| lock.start_ts == start_ts))
    }

    /// Returns the locks on the keys of `range`, in the given direction.
    pub fn locks(
        &self,
        range: &KeyRange,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Lock)>> + use<'a> {
        let locks = self.reader.scan(&Column::Lock.range(range), direction);
        locks.map(|entry| {
            let (engine_key, bytes) = entry?;
            let (key, _) = decode_key(Column::Lock, &engine_key)?;
            let lock = Lock::decode(&key, &bytes)?;
            Ok((key, lock))
        })
    }

    /// Returns the commit or rollback record of `key` at exactly `commit_ts`.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn record(&self, key: &[u8], commit_ts: Timestamp) -> Result<Option<Write>> {
        let stored = self.reader.get(&write_key(key, commit_ts))?;
        stored
            .map(|bytes| Write::decode(key, commit_ts, &bytes))
            .transpose()
    }

    /// Returns the commit and rollback records of `key` from timestamp `newest` down, with their
    /// timestamps.
    pub fn records(
        &self,
        key: &[u8],
        newest: Timestamp,
    ) -> impl Iterator<Item = Result<(Timestamp, Write)>> + use<'a> {
        self.records_between(key, newest, Timestamp::ZERO)
    }

    fn records_between(
        &self,
        key: &[u8],
        newest: Timestamp,
        oldest: Timestamp,
    ) -> impl Iterator<Item = Result<(Timestamp, Write)>> + use<'a> {
        let range = Column::Write.versions(key, newest, oldest);
        self.reader.scan(&range, Direction::Forward).map(|entry| {
            let (engine_key, bytes) = entry?;
            let (key, commit_ts) = decode_key(Column::Write, &engine_key)?;
            Ok((commit_ts, Write::decode(&key, commit_ts, &bytes)?))
        })
    }

    /// Returns the newest commit or rollback record of `key` if its timestamp is at least `since`.
    /// Does not read older records.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn newest_since(&self, key: &[u8], since: Timestamp) -> Result<Option<(Timestamp, Write)>> {
        let mut records = self.records_between(key, Timestamp::MAX, since);
        records.next().transpose()
    }

    /// Returns the commit record of the value that `key` has at `ts`, with its commit timestamp.
    /// `None` if `key` has no value at `ts`. Ignores lock and rollback records.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn visible(&self, key: &[u8], ts: Timestamp) -> Result<Option<(Timestamp, Write)>> {
        let change = self.last_change(key, ts)?;
        Ok(change.filter(|(_, write)| write.kind == WriteKind::Put))
    }

    /// Returns the newest put or deletion of `key` at or below `ts`, with its commit timestamp.
    fn last_change(&self, key: &[u8], ts: Timestamp) -> Result<Option<(Timestamp, Write)>> {
        let mut records = self.records(key, ts);
        let mut passed = 0;
        let mut locked: Option<Unchanged> = None;
        let mut cached = None;

        let change = loop {
            let Some((commit_ts, write)) = records.next().transpose()? else {
                break None;
            };
            match write.kind {
                WriteKind::Put | WriteKind::Delete => break Some((commit_ts, write)),
                WriteKind::Lock => {
                    locked = Some(Unchanged {
                        since: commit_ts,
                        until: locked.map_or(commit_ts, |newer| newer.until),
                    });
                }
                // A rollback does not keep other transactions from committing below it.
                WriteKind::Rollback => {}
            }

            passed += 1;
            if passed == SHORT_RUN {
                cached = self.last_changes.and_then(|cache| cache.get(key));
            }
            let covers =
                |period: &mut Unchanged| (period.since..=period.until).contains(&commit_ts);
            if let Some(period) = cached.take_if(covers) {
                records = self.records(key, period.since);
            }
        };

        if passed >= SHORT_RUN
            && let Some((cache, mut period)) = self.last_changes.zip(locked)
        {
            // Without a change, the period begins at the oldest lock record. An older snapshot
            // may still have the changes below it, which garbage collection has removed here.
            if let Some((commit_ts, _)) = &change {
                period.since = *commit_ts;
            }
            cache.insert(key, period);
        }
        Ok(change)
    }

    /// Returns the committed value of `key` at `ts`. Ignores locks.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn value(&self, key: &[u8], ts: Timestamp) -> Result<Option<Bytes>> {
        let visible = self.visible(key, ts)?;
        visible
            .map(|(_, write)| self.value_of(key, &write))
            .transpose()
    }

    /// Returns the value of `key` that belongs to its commit record `put`.
    ///
    /// # Errors
    /// [`Error::Storage`]; [`Error::Corrupt`] if the value is missing in the default column.
    pub fn value_of(&self, key: &[u8], put: &Write) -> Result<Bytes> {
        match &put.short_value {
            Some(value) => Ok(value.clone()),
            None => self.long_value(key, put.start_ts),
        }
    }

    /// Returns the value in the default column that the transaction with this start timestamp wrote
    /// for `key`.
    pub(crate) fn long_value(&self, key: &[u8], start_ts: Timestamp) -> Result<Bytes> {
        let stored = self.reader.get(&default_key(key, start_ts))?;
        stored.ok_or_else(|| Error::Corrupt {
            column: Column::Default,
            key: Bytes::copy_from_slice(key),
            what: "the value of a commit record is missing",
        })
    }

    /// Returns whether the transaction with this start timestamp was committed or rolled back on
    /// `key`; `None` if `key` has no record of it.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn fate(&self, key: &[u8], start_ts: Timestamp) -> Result<Option<Fate>> {
        for record in self.records_between(key, Timestamp::MAX, start_ts) {
            let (commit_ts, write) = record?;
            if commit_ts == start_ts && write.rolls_back() {
                return Ok(Some(Fate::RolledBack));
            }
            if write.start_ts == start_ts && write.kind != WriteKind::Rollback {
                return Ok(Some(Fate::Committed(commit_ts)));
            }
        }
        Ok(None)
    }

    /// Returns the first user key of `range`, in the given direction, that has a commit or rollback
    /// record.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Corrupt`].
    pub fn first_key(&self, range: &KeyRange, direction: Direction) -> Result<Option<Bytes>> {
        let records = Column::Write.range(range);
        let Some(engine_key) = self.reader.scan_keys(&records, direction).next() else {
            return Ok(None);
        };
        let (key, _) = decode_key(Column::Write, &engine_key?)?;
        Ok(Some(key))
    }
}

/// The outcome of a transaction on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Committed at this timestamp.
    Committed(Timestamp),
    /// Rolled back.
    RolledBack,
}

/// Returns the part of `range` that comes after `key` in the given direction.
pub(crate) fn rest_of(range: &KeyRange, key: Bytes, direction: Direction) -> KeyRange {
    let mut rest = range.clone();
    match direction {
        Direction::Forward => rest.start = Bound::Excluded(key),
        Direction::Reverse => rest.end = Bound::Excluded(key),
    }
    rest
}
