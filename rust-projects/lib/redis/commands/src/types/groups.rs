//! The consumer groups of a stream. An entry is *pending* from its delivery to a consumer until the
//! consumer acknowledges it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use storage::{Direction, KeyRange};

use super::table::{DIGEST_BYTES, digest};
use super::{Stored, Stream};
use crate::Result;
use crate::keyspace::{Fault, Id, RECOVERED_PREFIX, put_number, take_number};

// The first bytes of the record keys; the parent module shows their layout. The `OWNER` records
// index the pending entries by consumer. A repair scans `CONSUMER` to `PENDING` as one range.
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
    /// No pending entry has a smaller id. Scans begin here, to avoid the deleted ones.
    first_pending: Id,
    /// True if this command has removed `first_pending`.
    has_lost_first: bool,
    digest: [u8; DIGEST_BYTES],
    /// The name and the digest of the consumer that was used last. Most commands use only one.
    last_consumer: RefCell<Option<(Vec<u8>, [u8; DIGEST_BYTES])>>,
    /// For each consumer, the change in its number of pending entries that is not stored yet.
    uncounted: BTreeMap<Bytes, i64>,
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
pub(crate) struct PendingEntry {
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
            last_id,
            entries_read,
            ..Self::with_digest(digest(&name), name)
        }
    }

    /// Returns a group that has received nothing.
    fn with_digest(digest: [u8; DIGEST_BYTES], name: Bytes) -> Self {
        Self {
            digest,
            name,
            last_id: Id::MIN,
            entries_read: None,
            last_consumer: RefCell::default(),
            uncounted: BTreeMap::new(),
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
        let mut last = self.last_consumer.borrow_mut();
        last.take_if(|(name, _)| name != consumer);
        let (_, consumer) = last.get_or_insert_with(|| (consumer.to_vec(), digest(consumer)));
        [&[tag][..], &self.digest, consumer].concat().into()
    }

    fn pending_key(&self, id: Id) -> Bytes {
        [&[PENDING][..], &self.digest, &id.0.to_be_bytes()]
            .concat()
            .into()
    }

    /// Changes the number of pending entries of the group and of `consumer`.
    fn count_pending(&mut self, consumer: Bytes, change: i64) {
        self.pending = self.pending.saturating_add_signed(change);
        *self.uncounted.entry(consumer).or_default() += change;
    }

    fn pending_keys(&self, prefix: &[u8], ids: RangeInclusive<Id>) -> KeyRange {
        let ids = if self.pending > 0 { ids } else { Id::NONE };
        KeyRange {
            start: Bound::Included(self.first_pending.max(*ids.start()).key(prefix)),
            end: Bound::Included(ids.end().key(prefix)),
        }
    }
}

impl Stream<'_> {
    pub(crate) fn group(&self, name: &[u8]) -> Result<Option<Group>> {
        let key = [&[GROUP][..], &digest(name)].concat();
        let record = self.collection.get(&key)?;
        record
            .map(|record| self.decode_group(&key, record))
            .transpose()
    }

    /// Returns all groups, in the order of their names.
    pub(crate) fn groups(&self) -> Result<Vec<Group>> {
        let records = self
            .collection
            .scan(&KeyRange::prefix(&[GROUP]), Direction::Forward);
        let groups =
            records.map(|record| record.and_then(|(key, value)| self.decode_group(&key, value)));
        let mut groups: Vec<_> = Result::from_iter(groups)?;
        groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }

    /// Adds or updates a group. An equal group is not a change.
    pub(crate) fn put_group(&mut self, mut group: Group) -> Result<()> {
        for (name, change) in std::mem::take(&mut group.uncounted) {
            let key = group.consumer_key(CONSUMER, &name);
            let record = self
                .collection
                .get(&key)?
                .ok_or_else(|| self.collection.damaged())?;
            let old_len = record.len();
            let old = self.decode_consumer(record)?;
            let pending = old.pending.saturating_add_signed(change);
            self.collection
                .replace(key, old_len, encode([old.seen_ms, pending], &name));
        }

        if group.has_lost_first {
            let keys = group.pending_keys(&group.key(PENDING), Id::ALL);
            let first = self.collection.scan_keys(&keys, Direction::Forward).next();
            group.first_pending = first.map_or(Ok(Id::MIN), |key| self.id_in(&key?))?;
        }

        let numbers = [
            group.last_id.ms(),
            group.last_id.seq(),
            // The count is stored plus 1, so that 0 can mean unknown.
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
            self.collection
                .delete_range(KeyRange::prefix(&group.key(tag)))?;
        }
        Ok(())
    }

    /// Moves `group` past `ids`, which must be its next entries.
    pub(crate) fn advance(&self, group: &mut Group, ids: &[Id]) -> Result<()> {
        let max_deleted = self.max_deleted_id()?;
        for &id in ids {
            // The count also includes the entries that a trim or XDEL has removed before `id`.
            let is_next =
                group.last_id >= self.first_id() && !self.has_gap_from(group.last_id, max_deleted);
            group.entries_read = match group.entries_read {
                Some(read) if is_next => Some(read.saturating_add(1)),
                _ => self.added_up_to(id, max_deleted),
            };
            group.last_id = id;
        }
        Ok(())
    }

    /// Returns how many entries `group` has not received, if that is known without counting them.
    /// A client can make it negative, by setting the counters.
    pub(crate) fn lag(&self, group: &Group) -> Result<Option<i64>> {
        let added = self.entries_added();
        let max_deleted = self.max_deleted_id()?;
        let is_valid = added > 0 && !self.has_gap_from(group.last_id, max_deleted);
        let read = group.entries_read.filter(|_| is_valid);
        let read = read.or_else(|| self.added_up_to(group.last_id, max_deleted));
        Ok(read.map(|read| added.wrapping_sub(read).cast_signed()))
    }

    /// Returns true if XDEL has deleted an entry from `id` on, and the stream is not empty.
    fn has_gap_from(&self, id: Id, max_deleted: Id) -> bool {
        self.len() > 0 && max_deleted != Id::MIN && max_deleted >= id
    }

    /// Returns how many entries were added up to `id`. This is known only at the ends.
    fn added_up_to(&self, id: Id, max_deleted: Id) -> Option<u64> {
        let added = self.entries_added();
        let first = self.first_id();
        let last = self.last_id();
        if added == 0 || id == last || (self.len() == 0 && id < last) {
            return Some(added);
        }
        // If no entry was deleted after the first one, all missing entries came before it. As in
        // Valkey, a group that has begun to read must also be past the last deletion.
        let is_known = id <= first && max_deleted < first && (id == Id::MIN || id >= max_deleted);
        is_known.then(|| added.saturating_sub(self.len()) + u64::from(id == first))
    }

    pub(crate) fn consumer(&self, group: &Group, name: &[u8]) -> Result<Option<Consumer>> {
        let record = self.collection.get(&group.consumer_key(CONSUMER, name))?;
        record.map(|value| self.decode_consumer(value)).transpose()
    }

    /// Returns the consumers of `group`, in the order of their names.
    pub(crate) fn consumers(&self, group: &Group) -> Result<Vec<Consumer>> {
        let mut consumers: Vec<_> = Result::from_iter(self.unsorted_consumers(group))?;
        consumers.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(consumers)
    }

    pub(crate) fn unsorted_consumers(&self, group: &Group) -> Stored<'_, Consumer> {
        let keys = KeyRange::prefix(&group.key(CONSUMER));
        let records = self.collection.scan(&keys, Direction::Forward);
        Box::new(records.map(|record| record.and_then(|(_, value)| self.decode_consumer(value))))
    }

    /// Records that the consumer `name` was active at `seen_ms`. Returns true if this created it.
    pub(crate) fn touch_consumer(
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
    pub(crate) fn remove_consumer(&mut self, group: &mut Group, name: &[u8]) -> Result<u64> {
        let Some(consumer) = self.consumer(group, name)? else {
            return Ok(0);
        };

        let owner_keys = group.pending_keys(&group.consumer_key(OWNER, name), Id::ALL);
        if consumer.pending == group.pending {
            let keys = group.pending_keys(&group.key(PENDING), Id::ALL);
            self.collection.delete_range(keys)?;
            self.collection.delete_range(owner_keys)?;
            group.first_pending = Id::MIN;
        } else {
            self.remove_owned(group, &owner_keys)?;
        }

        self.collection.remove(group.consumer_key(CONSUMER, name))?;
        group.consumers = group.consumers.saturating_sub(1);
        group.pending = group.pending.saturating_sub(consumer.pending);
        Ok(consumer.pending)
    }

    /// Removes the owner records in `keys` and their pending entries. The entries of other
    /// consumers may lie between those, so each needs its own deletion.
    fn remove_owned(&mut self, group: &mut Group, keys: &KeyRange) -> Result<()> {
        let owners = self.collection.value_lens(keys)?;
        self.collection.delete_run(&owners);
        let owned: Vec<_> = Result::from_iter(owners.into_iter().map(|(key, _)| self.id_in(&key)))?;
        self.prefetch_pending(group, &owned);

        let mut records = Vec::with_capacity(owned.len());
        for &id in &owned {
            let key = group.pending_key(id);
            let len = self.collection.value_len(&key)?;
            records.push((key, len.ok_or_else(|| self.collection.damaged())?));
        }
        self.collection.delete_all(records.into_iter());
        group.has_lost_first |= owned.first() == Some(&group.first_pending);
        Ok(())
    }

    pub(crate) fn get_pending(&self, group: &Group, id: Id) -> Result<Option<PendingEntry>> {
        let record = self.collection.get(&group.pending_key(id))?;
        record
            .map(|value| self.decode_pending(id, value))
            .transpose()
    }

    /// Announces reads or changes of the pending entries `ids`.
    pub(crate) fn prefetch_pending(&self, group: &Group, ids: &[Id]) {
        if ids.len() > 1 {
            self.collection
                .prefetch(ids.iter().map(|&id| group.pending_key(id)));
        }
    }

    /// Returns the pending entries in `ids`: those of `consumer`, or those of the whole group.
    pub(crate) fn pending<'b>(
        &'b self,
        group: &'b Group,
        consumer: Option<&[u8]>,
        ids: RangeInclusive<Id>,
    ) -> Stored<'b, PendingEntry> {
        let Some(consumer) = consumer else {
            let keys = group.pending_keys(&group.key(PENDING), ids);
            let records = self.collection.scan(&keys, Direction::Forward);
            return Box::new(records.map(|record| {
                let (key, value) = record?;
                self.decode_pending(self.id_in(&key)?, value)
            }));
        };

        Box::new(self.pending_ids(group, consumer, ids).map(move |id| {
            let pending = self.get_pending(group, id?)?;
            pending.ok_or_else(|| self.collection.damaged())
        }))
    }

    /// Returns those of `ids` that are pending for `consumer`.
    pub(crate) fn pending_ids(
        &self,
        group: &Group,
        consumer: &[u8],
        ids: RangeInclusive<Id>,
    ) -> Stored<'_, Id> {
        let keys = group.pending_keys(&group.consumer_key(OWNER, consumer), ids);
        let owner_keys = self.collection.scan_keys(&keys, Direction::Forward);
        Box::new(owner_keys.map(|key| self.id_in(&key?)))
    }

    /// Returns the smallest and the greatest pending id.
    pub(crate) fn pending_ends(&self, group: &Group) -> Result<Option<[Id; 2]>> {
        let keys = group.pending_keys(&group.key(PENDING), Id::ALL);
        let last = self.collection.scan_keys(&keys, Direction::Reverse).next();
        let ends = last.map(|key| Ok([group.first_pending, self.id_in(&key?)?]));
        ends.transpose()
    }

    /// Adds or replaces a pending entry. Its consumer must exist.
    pub(crate) fn put_pending(&mut self, group: &mut Group, pending: &PendingEntry) -> Result<()> {
        let id = pending.id;
        let consumer = &pending.consumer;
        if group.pending == 0 || id <= group.first_pending {
            group.first_pending = id;
            group.has_lost_first = false;
        }

        let key = group.pending_key(id);
        let record = encode([pending.delivered_ms, pending.deliveries], consumer);
        if let Some(old) = self.collection.get(&key)? {
            self.collection.replace(key, old.len(), record);
            let old_consumer = self.decode_pending(id, old)?.consumer;
            if old_consumer == consumer {
                return self.collection.check_size();
            }
            self.collection
                .delete(id.key(&group.consumer_key(OWNER, &old_consumer)), 0);
            group.count_pending(old_consumer, -1);
        } else {
            self.collection.insert(key, record);
        }

        let owner_key = id.key(&group.consumer_key(OWNER, consumer));
        self.collection.insert(owner_key, Bytes::new());
        group.count_pending(consumer.clone(), 1);
        self.collection.check_size()
    }

    /// Removes pending entries. Returns how many existed.
    pub(crate) fn remove_pending(&mut self, group: &mut Group, mut ids: Vec<Id>) -> Result<usize> {
        ids.sort_unstable();
        ids.dedup();
        self.prefetch_pending(group, &ids);

        let mut records = Vec::new();
        let mut owner_records = Vec::new();
        for id in ids {
            let key = group.pending_key(id);
            let Some(record) = self.collection.get(&key)? else {
                continue;
            };
            records.push((key, record.len()));

            let consumer = self.decode_pending(id, record)?.consumer;
            owner_records.push((id.key(&group.consumer_key(OWNER, &consumer)), 0));
            group.has_lost_first |= id == group.first_pending;
            group.count_pending(consumer, -1);
        }

        let removed = records.len();
        self.collection.delete_all(owner_records.into_iter());
        self.collection.delete_all(records.into_iter());
        Ok(removed)
    }

    /// Restores the lost records of all groups from the others, and derives their counts.
    pub(super) fn repair_groups(&mut self) -> Result<Option<Fault>> {
        let contents = KeyRange::half_open(vec![CONSUMER], vec![PENDING + 1]);
        let mut digests = BTreeSet::new();
        for key in self.collection.scan_keys(&contents, Direction::Forward) {
            digests.extend(key?[1..].first_chunk().copied());
        }

        let mut fault = None;
        let mut expected = BTreeMap::new();
        for mut group in self.groups()? {
            digests.remove(&group.digest);
            let before = (group.consumers, group.pending, group.first_pending);
            let (consumers, pending) = self.surviving_records(&group)?;
            recount(&mut group, consumers, &pending, &mut expected);

            if before != (group.consumers, group.pending, group.first_pending) {
                fault = Some(Fault::Groups);
            }
            self.put_group(group)?;
        }

        // The other digests belong to groups whose own records, and so their names, are lost.
        for digest in digests {
            let mut group = Group::with_digest(digest, Bytes::new());
            let (consumers, pending) = self.surviving_records(&group)?;

            let mut name = recovered_name(&digest);
            while self.group(&name)?.is_some() {
                name = [&name[..], b"+"].concat().into();
            }
            let last_id = pending.keys().next_back().copied().unwrap_or(Id::MIN);
            group = Group::new(name.clone(), last_id, None);
            recount(&mut group, consumers, &pending, &mut expected);

            fault = Some(Fault::LostGroup(name));
            self.put_group(group)?;
        }

        let has_wrong_records = self.collection.make_equal(&contents, expected)?;
        Ok(fault.or(has_wrong_records.then_some(Fault::Groups)))
    }

    /// Returns the consumers and the pending entries of `group`, whatever its counts say. A pending
    /// entry of which only the owner is known counts as delivered once, long ago.
    fn surviving_records(
        &self,
        group: &Group,
    ) -> Result<(Vec<Consumer>, BTreeMap<Id, PendingEntry>)> {
        let records_of = |tag| {
            let keys = KeyRange::prefix(&group.key(tag));
            self.collection.scan(&keys, Direction::Forward)
        };

        let mut pending = BTreeMap::new();
        for record in records_of(PENDING) {
            let (key, value) = record?;
            let id = self.id_in(&key)?;
            pending.insert(id, self.decode_pending(id, value)?);
        }

        let consumers = self.consumers(group)?;
        let names = consumers
            .iter()
            .map(|consumer| (digest(&consumer.name).to_vec(), &consumer.name));
        let names = BTreeMap::from_iter(names);
        for record in records_of(OWNER) {
            let (key, _) = record?;
            let id = self.id_in(&key)?;
            let owner = key.get(group.key(OWNER).len()..key.len() - size_of::<Id>());
            let owner = owner.ok_or_else(|| self.collection.damaged())?;

            pending.entry(id).or_insert_with(|| PendingEntry {
                id,
                consumer: names
                    .get(owner)
                    .map_or_else(|| recovered_name(owner), |&name| name.clone()),
                delivered_ms: 0,
                deliveries: 1,
            });
        }
        Ok((consumers, pending))
    }

    /// Writes a record unless it is already stored.
    fn update(&mut self, key: Bytes, record: Bytes) -> Result<()> {
        match self.collection.get(&key)? {
            Some(old) if old == record => {}
            Some(old) => self.collection.replace(key, old.len(), record),
            None => self.collection.insert(key, record),
        }
        Ok(())
    }

    fn decode_group(&self, key: &[u8], record: Bytes) -> Result<Group> {
        let digest = *key.last_chunk().ok_or_else(|| self.collection.damaged())?;
        let ([ms, seq, read, consumers, pending, first_ms, first_seq], name) =
            self.split(record)?;
        Ok(Group {
            consumers,
            pending,
            first_pending: Id::new(first_ms, first_seq),
            last_id: Id::new(ms, seq),
            entries_read: read.checked_sub(1),
            ..Group::with_digest(digest, name)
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

    fn decode_pending(&self, id: Id, record: Bytes) -> Result<PendingEntry> {
        let ([delivered_ms, deliveries], consumer) = self.split(record)?;
        Ok(PendingEntry {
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
            *number = take_number(&mut record).ok_or_else(|| self.collection.damaged())?;
        }
        Ok((numbers, record))
    }
}

/// Sets the counts of `group` from its `consumers` and its `pending` entries. Adds the records that
/// these should have to `records`.
fn recount(
    group: &mut Group,
    consumers: Vec<Consumer>,
    pending: &BTreeMap<Id, PendingEntry>,
    records: &mut BTreeMap<Bytes, Bytes>,
) {
    let without_entries = |consumer: Consumer| {
        (
            consumer.name.clone(),
            Consumer {
                pending: 0,
                ..consumer
            },
        )
    };
    let mut consumers = BTreeMap::from_iter(consumers.into_iter().map(without_entries));

    for (id, entry) in pending {
        let name = &entry.consumer;
        let record = encode([entry.delivered_ms, entry.deliveries], name);
        records.insert(id.key(&group.key(PENDING)), record);
        records.insert(id.key(&group.consumer_key(OWNER, name)), Bytes::new());

        let owner = consumers.entry(name.clone()).or_insert_with(|| Consumer {
            name: name.clone(),
            seen_ms: entry.delivered_ms,
            pending: 0,
        });
        owner.pending += 1;
    }

    for (name, consumer) in &consumers {
        let record = encode([consumer.seen_ms, consumer.pending], name);
        records.insert(group.consumer_key(CONSUMER, name), record);
    }

    group.consumers = consumers.len() as u64;
    group.pending = pending.len() as u64;
    if let Some(&first) = pending.keys().next() {
        group.first_pending = first;
    }
}

/// Returns a name for the group or the consumer of which only the `digest` of its name is left.
fn recovered_name(digest: &[u8]) -> Bytes {
    format!("{RECOVERED_PREFIX}{:.8}", hex::encode(digest)).into()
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
