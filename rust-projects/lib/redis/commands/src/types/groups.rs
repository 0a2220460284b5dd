//! The consumer groups of a stream. An entry is *pending* from its delivery to a consumer until the
//! consumer acknowledges it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::stream::{ENTRY, key_range};
use super::table::digest;
use super::{Id, Stored, Stream};
use crate::Result;
use crate::keyspace::{put_number, take_number};

// These tags sort after the tag of the entries.
const GROUP: u8 = b'g';
const CONSUMER: u8 = b'n';
const OWNER: u8 = b'o';
const PENDING: u8 = b'p';

/// A consumer group. A command that changes it or its contents must call [`Stream::put_group`].
pub(crate) struct Group {
    pub(crate) name: Bytes,
    /// The group has received the entries up to this id.
    pub(crate) last_id: Id,
    /// Number of entries that were added up to `last_id`, if it is known.
    pub(crate) entries_read: Option<u64>,
    /// Number of consumers.
    pub(crate) consumers: u64,
    /// Number of pending entries.
    pub(crate) pending: u64,
    /// No pending entry has a smaller id. Scans begin here, like those of the entries.
    first_pending: Id,
    /// True if this command has removed `first_pending`.
    has_lost_first: bool,
    digest: [u8; 16],
}

/// A member of a consumer group.
pub(crate) struct Consumer {
    pub(crate) name: Bytes,
    /// Unix time of the last activity.
    pub(crate) seen_ms: u64,
    /// Number of pending entries.
    pub(crate) pending: u64,
}

/// The last delivery of a pending entry. The entry itself may be deleted.
pub(crate) struct Pending {
    pub(crate) id: Id,
    pub(crate) consumer: Bytes,
    /// Unix time of the delivery.
    pub(crate) delivered_ms: u64,
    /// Number of deliveries so far.
    pub(crate) deliveries: u64,
}

impl Group {
    pub(crate) fn new(name: Bytes, last_id: Id, entries_read: Option<u64>) -> Self {
        Self {
            digest: digest(&name),
            name,
            last_id,
            entries_read,
            consumers: 0,
            pending: 0,
            first_pending: Id::MIN,
            has_lost_first: false,
        }
    }

    fn key(&self, tag: u8) -> Bytes {
        [&[tag][..], &self.digest].concat().into()
    }

    fn consumer_key(&self, tag: u8, consumer: &[u8]) -> Bytes {
        let parts = [&[tag][..], &self.digest, &digest(consumer)];
        parts.concat().into()
    }

    fn pending_keys(&self, prefix: &[u8], ids: RangeInclusive<Id>) -> KeyRange {
        let stored = (self.pending > 0).then_some(self.first_pending..=Id::MAX);
        key_range(prefix, ids, stored)
    }
}

impl Stream<'_> {
    pub(crate) fn group(&self, name: &[u8]) -> Result<Option<Group>> {
        let record = self.0.get(&[&[GROUP][..], &digest(name)].concat())?;
        record.map(|record| self.decode_group(record)).transpose()
    }

    /// Returns all groups, in the order of their names.
    pub(crate) fn groups(&self) -> Result<Vec<Group>> {
        let records = self.0.scan(&KeyRange::prefix(&[GROUP]), Direction::Forward);
        let groups = records.map(|record| self.decode_group(record?.1));
        let mut groups: Vec<_> = Result::from_iter(groups)?;
        groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }

    /// Adds or updates a group. An equal group is not a change.
    pub(crate) fn put_group(&mut self, mut group: Group) -> Result<()> {
        if group.has_lost_first {
            let keys = group.pending_keys(&group.key(PENDING), Id::ALL);
            group.first_pending = self.first_id_in(&keys)?;
        }
        let numbers = [
            group.last_id.ms(),
            group.last_id.seq(),
            group.entries_read.map_or(0, |read| read.saturating_add(1)),
            group.consumers,
            group.pending,
            group.first_pending.ms(),
            group.first_pending.seq(),
        ];
        self.update(group.key(GROUP), encode(numbers, &group.name))
    }

    /// Removes a group with its consumers and its pending entries.
    pub(crate) fn remove_group(&mut self, group: &Group) -> Result<()> {
        for tag in [GROUP, CONSUMER, OWNER, PENDING] {
            let keys = KeyRange::prefix(&group.key(tag));
            let records: Vec<_> = Result::from_iter(self.0.scan(&keys, Direction::Forward))?;
            for (key, value) in records {
                self.0.delete(key, &value);
            }
        }
        Ok(())
    }

    /// Moves `group` past `ids`, which must be its next entries.
    pub(crate) fn advance(&self, group: &mut Group, ids: &[Id]) -> Result<()> {
        let max_deleted = self.max_deleted_id()?;
        for &id in ids {
            group.entries_read = match group.entries_read {
                Some(read) if !self.has_gap_from(id, max_deleted) => Some(read.saturating_add(1)),
                _ => self.added_up_to(id, max_deleted),
            };
            group.last_id = id;
        }
        Ok(())
    }

    /// Returns how many entries `group` has not received, if that is known without counting them.
    /// A client can make it negative, by setting the counters.
    pub(crate) fn lag(&self, group: &Group) -> Result<Option<i64>> {
        let (added, max_deleted) = (self.entries_added(), self.max_deleted_id()?);
        let is_valid = added > 0 && !self.has_gap_from(group.last_id, max_deleted);
        let read = group.entries_read.filter(|_| is_valid);
        let read = read.or_else(|| self.added_up_to(group.last_id, max_deleted));
        Ok(read.map(|read| added.wrapping_sub(read).cast_signed()))
    }

    /// Returns true if an entry from `id` on was deleted, and an older entry still exists.
    fn has_gap_from(&self, id: Id, max_deleted: Id) -> bool {
        self.len() > 0 && max_deleted >= id.max(self.first_id())
    }

    /// Returns how many entries were added up to `id`. This is known only at the ends.
    fn added_up_to(&self, id: Id, max_deleted: Id) -> Option<u64> {
        let (added, first, last) = (self.entries_added(), self.first_id(), self.last_id());
        if added == 0 || id == last || (self.len() == 0 && id < last) {
            return Some(added);
        }
        let is_known = id <= first && max_deleted < first;
        is_known.then(|| added.saturating_sub(self.len()) + u64::from(id == first))
    }

    pub(crate) fn consumer(&self, group: &Group, name: &[u8]) -> Result<Option<Consumer>> {
        let record = self.0.get(&group.consumer_key(CONSUMER, name))?;
        record.map(|it| self.decode_consumer(it)).transpose()
    }

    /// Returns the consumers of `group`, in the order of their names.
    pub(crate) fn consumers(&self, group: &Group) -> Result<Vec<Consumer>> {
        let keys = KeyRange::prefix(&group.key(CONSUMER));
        let records = self.0.scan(&keys, Direction::Forward);
        let consumers = records.map(|record| self.decode_consumer(record?.1));
        let mut consumers: Vec<_> = Result::from_iter(consumers)?;
        consumers.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(consumers)
    }

    /// Records that the consumer `name` was active at `seen_ms`. Returns true if this created it.
    pub(crate) fn see_consumer(
        &mut self,
        group: &mut Group,
        name: &[u8],
        seen_ms: u64,
    ) -> Result<bool> {
        let pending = self.consumer(group, name)?.map(|old| old.pending);
        let key = group.consumer_key(CONSUMER, name);
        self.update(key, encode([seen_ms, pending.unwrap_or(0)], name))?;
        group.consumers += u64::from(pending.is_none());
        Ok(pending.is_none())
    }

    /// Removes a consumer and its pending entries. Returns their number.
    pub(crate) fn remove_consumer(&mut self, group: &mut Group, name: &[u8]) -> Result<usize> {
        let owned: Vec<_> = Result::from_iter(self.pending(group, Some(name), Id::ALL))?;
        for pending in &owned {
            self.remove_pending(group, pending.id)?;
        }
        let old = self.0.remove(group.consumer_key(CONSUMER, name))?;
        group.consumers = group.consumers.saturating_sub(old.is_some().into());
        Ok(owned.len())
    }

    pub(crate) fn get_pending(&self, group: &Group, id: Id) -> Result<Option<Pending>> {
        let record = self.0.get(&id.key(&group.key(PENDING)))?;
        record.map(|it| self.decode_pending(id, it)).transpose()
    }

    /// Announces reads or changes of the pending entries `ids`.
    pub(crate) fn prefetch_pending(&self, group: &Group, ids: &[Id]) {
        let prefix = group.key(PENDING);
        self.0.prefetch(ids.iter().map(|id| id.key(&prefix)));
    }

    /// Like [`Stream::prefetch_pending`], and also announces reads of the entries themselves.
    pub(crate) fn prefetch_claims(&self, group: &Group, ids: &[Id]) {
        let prefix = group.key(PENDING);
        let keys = ids.iter().flat_map(|id| [id.key(&prefix), id.key(ENTRY)]);
        self.0.prefetch(keys);
    }

    /// Returns the pending entries in `ids`: those of `consumer`, or those of the whole group.
    pub(crate) fn pending<'b>(
        &'b self,
        group: &'b Group,
        consumer: Option<&[u8]>,
        ids: RangeInclusive<Id>,
    ) -> Stored<'b, Pending> {
        let Some(consumer) = consumer else {
            let keys = group.pending_keys(&group.key(PENDING), ids);
            return Box::new(self.0.scan(&keys, Direction::Forward).map(|record| {
                let (key, value) = record?;
                self.decode_pending(self.id_in(&key)?, value)
            }));
        };
        let keys = group.pending_keys(&group.consumer_key(OWNER, consumer), ids);
        Box::new(self.0.scan_keys(&keys, Direction::Forward).map(move |key| {
            let pending = self.get_pending(group, self.id_in(&key?)?)?;
            pending.ok_or_else(|| self.0.damaged())
        }))
    }

    /// Returns the smallest and the greatest pending id.
    pub(crate) fn pending_ends(&self, group: &Group) -> Result<Option<[Id; 2]>> {
        let keys = group.pending_keys(&group.key(PENDING), Id::ALL);
        let last = self.0.scan_keys(&keys, Direction::Reverse).next();
        let ends = last.map(|key| Ok([group.first_pending, self.id_in(&key?)?]));
        ends.transpose()
    }

    /// Adds or replaces a pending entry. Its consumer must exist.
    pub(crate) fn put_pending(&mut self, group: &mut Group, pending: &Pending) -> Result<()> {
        let (id, consumer) = (pending.id, &pending.consumer);
        self.remove_pending(group, id)?;
        if group.pending == 0 || id <= group.first_pending {
            (group.first_pending, group.has_lost_first) = (id, false);
        }
        let record = encode([pending.delivered_ms, pending.deliveries], consumer);
        self.0.insert(id.key(&group.key(PENDING)), record);
        let owner_key = id.key(&group.consumer_key(OWNER, consumer));
        self.0.insert(owner_key, Bytes::new());
        self.count_pending(group, consumer, 1)?;
        self.0.check_size()
    }

    /// Removes a pending entry. Returns true if it existed.
    pub(crate) fn remove_pending(&mut self, group: &mut Group, id: Id) -> Result<bool> {
        let Some(record) = self.0.remove(id.key(&group.key(PENDING)))? else {
            return Ok(false);
        };
        let consumer = self.decode_pending(id, record)?.consumer;
        let owner_key = id.key(&group.consumer_key(OWNER, &consumer));
        self.0.delete(owner_key, b"");
        group.has_lost_first |= id == group.first_pending;
        self.count_pending(group, &consumer, -1)?;
        Ok(true)
    }

    /// Derives the counts and the owners from the pending entries, and deletes the records of lost
    /// groups. Returns true if this has changed anything.
    pub(super) fn mend_groups(&mut self) -> Result<bool> {
        let (mut expected, mut is_changed) = (BTreeMap::new(), false);
        for mut group in self.groups()? {
            let before = (group.consumers, group.pending, group.first_pending);
            self.recount(&mut group, &mut expected)?;
            is_changed |= before != (group.consumers, group.pending, group.first_pending);
            self.put_group(group)?;
        }
        let keys = KeyRange::half_open(vec![CONSUMER], vec![PENDING + 1]);
        let stored: Vec<_> = Result::from_iter(self.0.scan(&keys, Direction::Forward))?;
        for (key, value) in stored {
            if expected.get(&key) == Some(&value) {
                expected.remove(&key);
            } else {
                self.0.delete(key, &value);
                is_changed = true;
            }
        }
        is_changed |= !expected.is_empty();
        for (key, value) in expected {
            self.0.insert(key, value);
        }
        Ok(is_changed)
    }

    /// Sets the counts of `group`, and adds the records that it should have to `records`.
    fn recount(&self, group: &mut Group, records: &mut BTreeMap<Bytes, Bytes>) -> Result<()> {
        let consumers = self.consumers(group)?.into_iter();
        let mut consumers = BTreeMap::from_iter(consumers.map(|it| (it.name, (it.seen_ms, 0))));
        group.pending = 0;
        for record in self
            .0
            .scan(&KeyRange::prefix(&group.key(PENDING)), Direction::Forward)
        {
            let (key, value) = record?;
            let pending = self.decode_pending(self.id_in(&key)?, value.clone())?;
            if group.pending == 0 {
                group.first_pending = pending.id;
            }
            group.pending += 1;
            let owner_key = pending
                .id
                .key(&group.consumer_key(OWNER, &pending.consumer));
            records.extend([(key, value), (owner_key, Bytes::new())]);
            let (_, count) = consumers
                .entry(pending.consumer)
                .or_insert((pending.delivered_ms, 0));
            *count += 1;
        }
        group.consumers = consumers.len() as u64;
        for (name, (seen_ms, count)) in consumers {
            records.insert(
                group.consumer_key(CONSUMER, &name),
                encode([seen_ms, count], &name),
            );
        }
        Ok(())
    }

    fn count_pending(&mut self, group: &mut Group, name: &[u8], change: i64) -> Result<()> {
        group.pending = group.pending.saturating_add_signed(change);
        let key = group.consumer_key(CONSUMER, name);
        let record = self.0.get(&key)?.ok_or_else(|| self.0.damaged())?;
        let old = self.decode_consumer(record)?;
        let pending = old.pending.saturating_add_signed(change);
        self.update(key, encode([old.seen_ms, pending], name))
    }

    /// Writes a record unless it is already stored.
    fn update(&mut self, key: Bytes, record: Bytes) -> Result<()> {
        if self.0.get(&key)?.as_ref() != Some(&record) {
            self.0.put(key, record)?;
        }
        Ok(())
    }

    fn decode_group(&self, record: Bytes) -> Result<Group> {
        let ([ms, seq, read, consumers, pending, first_ms, first_seq], name) =
            self.split(record)?;
        Ok(Group {
            consumers,
            pending,
            first_pending: Id::new(first_ms, first_seq),
            ..Group::new(name, Id::new(ms, seq), read.checked_sub(1))
        })
    }

    fn decode_consumer(&self, record: Bytes) -> Result<Consumer> {
        let ([seen_ms, pending], name) = self.split(record)?;
        Ok(Consumer {
            name,
            seen_ms,
            pending,
        })
    }

    fn decode_pending(&self, id: Id, record: Bytes) -> Result<Pending> {
        let ([delivered_ms, deliveries], consumer) = self.split(record)?;
        Ok(Pending {
            id,
            consumer,
            delivered_ms,
            deliveries,
        })
    }

    /// Undoes [`encode`].
    fn split<const N: usize>(&self, mut record: Bytes) -> Result<([u64; N], Bytes)> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = take_number(&mut record).ok_or_else(|| self.0.damaged())?;
        }
        Ok((numbers, record))
    }
}

/// Returns the value of a record of this module: some numbers, and a name.
fn encode<const N: usize>(numbers: [u64; N], name: &[u8]) -> Bytes {
    let mut record = Vec::with_capacity(8 * N + name.len());
    for number in numbers {
        put_number(number, &mut record);
    }
    record.extend(name);
    record.into()
}
