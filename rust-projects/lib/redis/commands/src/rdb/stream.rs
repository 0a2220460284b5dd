//! Streams. There are five versions of their encoding; `[2: x]` exists from version 2 on.
//!
//! ```text
//!   stream     nodes, length, last id, [2: first id, max deleted id, entries added], groups,
//!                [4: two settings, producers, two counters]
//!   node       base id, a listpack of:
//!                live entries, deleted entries, common fields, 0, entry ...
//!   entry      flags, id minus base id, values or (fields and values), number of these items
//!   group      name, last id, [2: entries read], pending entries, consumers,
//!                [5: ids of the pending entries that XNACK has released]
//!   pending    id, delivery time, deliveries
//!   consumer   name, seen time, [3: active time], ids of its pending entries
//!   producer   name, (idempotency key, id) ...
//! ```

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::input::{Input, Numbers};
use super::{Error, Result, ensure};

const FLAG_DELETED: u64 = 1;
/// Flag of an entry that has the common fields of its node, and lists only their values.
const FLAG_COMMON_FIELDS: u64 = 2;

const INVALID_NODE: &str = "the entries of a stream are invalid";
const INVALID_GROUP: &str = "a consumer group is invalid";

/// The id of an entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// The first part, usually a Unix time in milliseconds.
    pub ms: u64,
    /// The second part, which counts the entries with the same first part.
    pub seq: u64,
}

/// The content of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stream {
    /// The entries. Each is a field, its value, the next field, and so on.
    pub entries: BTreeMap<StreamId, Vec<Bytes>>,
    /// The highest id that was ever added.
    pub last_id: StreamId,
    /// The highest id that XDEL has removed.
    pub max_deleted_id: StreamId,
    /// Number of entries that were ever added.
    pub entries_added: u64,
    /// The consumer groups, by name.
    pub groups: BTreeMap<Bytes, Group>,
}

/// A consumer group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    /// The id of the last delivered entry.
    pub last_id: StreamId,
    /// Number of entries up to `last_id` that were ever added, if it is known.
    pub entries_read: Option<u64>,
    /// The name of each consumer, and the Unix time of its last request, in milliseconds.
    pub consumers: BTreeMap<Bytes, u64>,
    /// The entries that were delivered but not acknowledged.
    pub pending: BTreeMap<StreamId, PendingEntry>,
}

/// An entry that was delivered but not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingEntry {
    /// The name of a consumer of the group.
    pub consumer: Bytes,
    /// Unix time of the last delivery, in milliseconds.
    pub delivered_ms: u64,
    /// Number of deliveries.
    pub deliveries: u64,
}

impl StreamId {
    fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        let ms = (both >> 64) as u64;
        let seq = both as u64;
        Self { ms, seq }
    }

    pub(super) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.seq)).to_be_bytes()
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

impl Stream {
    /// Returns the id of the last entry that exists; 0-0 if there is none.
    fn highest_id(&self) -> StreamId {
        self.entries.keys().next_back().copied().unwrap_or_default()
    }
}

impl Group {
    /// Creates the consumer with the empty name if it has pending entries. Redis 8.8 reports this
    /// name for the entries that XNACK has released, but here each entry needs a real owner.
    pub fn adopt_released_entries(&mut self) {
        if self.pending.values().any(|entry| entry.consumer.is_empty()) {
            self.consumers.entry(Bytes::new()).or_default();
        }
    }
}

/// The items of a node that have not been read yet.
struct Items<'a> {
    rest: &'a [Bytes],
}

impl<'a> Items<'a> {
    fn take(&mut self, count: u64) -> Result<&'a [Bytes]> {
        let items = self.rest.split_off(..count as usize);
        items.ok_or(Error::Damaged(INVALID_NODE))
    }

    /// Reads an integer. A negative one wraps around.
    fn integer(&mut self) -> Result<u64> {
        let text = str::from_utf8(&self.take(1)?[0]).ok();
        let integer = text.and_then(|text| text.parse().ok());
        integer
            .map(i64::cast_unsigned)
            .ok_or(Error::Damaged(INVALID_NODE))
    }
}

/// Fails unless `number` fits into a reply.
fn within_i64(number: u64) -> Result<u64> {
    ensure(i64::try_from(number).is_ok(), "a number is too large")?;
    Ok(number)
}

impl Input<'_> {
    pub(super) fn stream(&mut self, version: u8) -> Result<Box<Stream>> {
        let mut stream = Box::<Stream>::default();
        for _ in 0..self.length()? {
            self.node(&mut stream)?;
        }

        let len = self.length()?;
        stream.last_id = self.id()?;
        stream.entries_added = len;
        if version >= 2 {
            let _first_id = self.id()?;
            stream.max_deleted_id = self.id()?;
            stream.entries_added = within_i64(self.length()?)?;
        }
        let is_valid = len == stream.entries.len() as u64 && stream.highest_id() <= stream.last_id;
        ensure(is_valid, INVALID_NODE)?;

        for _ in 0..self.length()? {
            let name = self.string()?;
            let mut group = self.group(version)?;
            group.entries_read = group
                .entries_read
                .map(|read| read.min(stream.entries_added));
            ensure(stream.groups.insert(name, group).is_none(), INVALID_GROUP)?;
        }
        if version >= 4 {
            self.skip_producers()?;
        }
        Ok(stream)
    }

    /// Skips the state with which `XADD IDMP` detects duplicates. keyproof lacks this option.
    fn skip_producers(&mut self) -> Result<()> {
        let _retention_seconds = self.length()?;
        let _max_keys = self.length()?;

        for _ in 0..self.length()? {
            let _producer = self.string()?;
            for _ in 0..self.length()? {
                let _idempotency_key = self.string()?;
                let _entry = self.id()?;
                self.attributes.has_idempotency_keys = true;
            }
        }

        let _added = self.length()?;
        let _duplicates = self.length()?;
        Ok(())
    }

    fn id(&mut self) -> Result<StreamId> {
        let ms = self.length()?;
        let seq = self.length()?;
        Ok(StreamId { ms, seq })
    }

    fn time(&mut self) -> Result<u64> {
        within_i64(u64::from_le_bytes(self.bytes.array()?))
    }

    fn node(&mut self, stream: &mut Stream) -> Result<()> {
        let base = self.string()?[..].try_into();
        let base = StreamId::from_bytes(base.or(Err(Error::Damaged(INVALID_NODE)))?);
        let items = self.listpack()?;
        let mut items = Items { rest: &items };

        let _entry_counts = items.take(2)?;
        let common_fields = items.integer().and_then(|count| items.take(count))?;
        ensure(items.integer()? == 0, INVALID_NODE)?;

        while !items.rest.is_empty() {
            let flags = items.integer()?;
            let id = StreamId {
                ms: base.ms.wrapping_add(items.integer()?),
                seq: base.seq.wrapping_add(items.integer()?),
            };

            let mut fields = Vec::new();
            if flags & FLAG_COMMON_FIELDS == 0 {
                let count = items.integer()?.saturating_mul(2);
                fields.extend_from_slice(items.take(count)?);
            } else {
                for field in common_fields {
                    self.charge(field.len())?;
                    fields.extend([field.clone(), items.take(1)?[0].clone()]);
                }
            }

            let _item_count = items.integer()?;
            if flags & FLAG_DELETED == 0 {
                ensure(id > stream.highest_id() && !fields.is_empty(), INVALID_NODE)?;
                stream.entries.insert(id, fields);
            }
        }
        Ok(())
    }

    fn group(&mut self, version: u8) -> Result<Group> {
        let mut group = Group {
            last_id: self.id()?,
            ..Group::default()
        };
        if version >= 2 {
            // An unknown number is stored as -1.
            group.entries_read = within_i64(self.length()?).ok();
        }

        // The pending entries come first. Each consumer then lists the ids of its own.
        let mut unowned = BTreeMap::new();
        for _ in 0..self.length()? {
            let id = StreamId::from_bytes(self.bytes.array()?);
            let entry = PendingEntry {
                consumer: Bytes::new(),
                delivered_ms: self.time()?,
                deliveries: within_i64(self.length()?)?,
            };
            ensure(unowned.insert(id, entry).is_none(), INVALID_GROUP)?;
        }

        for _ in 0..self.length()? {
            let name = self.string()?;
            let seen_ms = self.time()?;
            if version >= 3 {
                let _active_ms = self.bytes.signed(8)?;
            }

            self.assign_pending(&name, &mut unowned, &mut group)?;
            ensure(
                group.consumers.insert(name, seen_ms).is_none(),
                INVALID_GROUP,
            )?;
        }

        if version >= 5 {
            self.assign_pending(&Bytes::new(), &mut unowned, &mut group)?;
            group.adopt_released_entries();
        }

        ensure(unowned.is_empty(), INVALID_GROUP)?;
        Ok(group)
    }

    /// Reads a list of ids, and moves these entries from `unowned` to `consumer` in `group`.
    fn assign_pending(
        &mut self,
        consumer: &Bytes,
        unowned: &mut BTreeMap<StreamId, PendingEntry>,
        group: &mut Group,
    ) -> Result<()> {
        for _ in 0..self.length()? {
            let id = StreamId::from_bytes(self.bytes.array()?);
            let mut entry = unowned.remove(&id).ok_or(Error::Damaged(INVALID_GROUP))?;
            self.charge(consumer.len())?;
            entry.consumer = consumer.clone();
            group.pending.insert(id, entry);
        }
        Ok(())
    }
}
