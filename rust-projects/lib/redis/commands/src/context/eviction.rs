//! The memory limit: chooses and removes keys when the data becomes too large.
//!
//! [`crate::LocalState::plan_eviction`] chooses the keys, and [`Eviction::apply`] removes them.
//! The size of the data is the [`MemoryLimit::charge`] for [`keyspace::usage`].

use bytes::Bytes;
use storage::{Batch, Op, Reader, Usage};

use crate::clock::StoreTime;
use crate::context::recency::{Recency, Scope};
use crate::keyspace::{self, ExpiryEntry, Metadata};
use crate::{Database, Result};

/// One eviction tries to free at most this many bytes plus twice the size of the recent writes. So
/// data far above the limit shrinks in many short steps.
const STEP_BYTES: u64 = 256 << 10;
/// With `volatile-ttl`, one eviction frees at least the limit divided by this number, up to
/// [`STEP_BYTES`]. Each search for the first expiry entry must skip the entries that were evicted
/// before, and their number grows with the size of the data.
const MIN_STEP_DIVISOR: u64 = 1024;
/// Total length of the keys, in bytes, after which an eviction takes no further key. The keys must
/// fit into a log entry.
const MAX_KEYS_BYTES: usize = 4 << 20;
/// The limit divided by this number is the *reserve*: the bytes by which the workers of a queue may
/// exceed the limit, so that they can drain the queue.
const RESERVE_DIVISOR: u64 = 16;

/// The remaining capacity of the reserve above the memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reserve {
    /// More than half.
    Ample,
    /// At most half.
    Low,
    /// Nothing.
    Spent,
}

impl Reserve {
    fn at(used_bytes: u64, capacity_bytes: u64) -> Self {
        if used_bytes < capacity_bytes / 2 {
            Self::Ample
        } else if used_bytes < capacity_bytes {
            Self::Low
        } else {
            Self::Spent
        }
    }
}

/// The keys that a server removes when its data exceeds the limit. The names are those of Redis.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Policy {
    /// Removes no keys.
    #[default]
    NoEviction,
    /// Removes the keys that were not used for the longest time.
    AllKeysLru,
    /// Works like [`Policy::AllKeysLru`], but keeps all keys without an expiry.
    VolatileLru,
    /// Removes the keys that expire first. Keeps all keys without an expiry.
    VolatileTtl,
}

impl Policy {
    /// All policies.
    pub const ALL: [Self; 4] = [
        Self::NoEviction,
        Self::AllKeysLru,
        Self::VolatileLru,
        Self::VolatileTtl,
    ];

    /// Returns the name on the command line and in INFO.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoEviction => "noeviction",
            Self::AllKeysLru => "allkeys-lru",
            Self::VolatileLru => "volatile-lru",
            Self::VolatileTtl => "volatile-ttl",
        }
    }
}

/// A limit on the size of all databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    /// Maximum [charge](Self::charge) for all records.
    pub max_bytes: u64,
    /// Selects the keys to remove if the data exceeds the limit.
    pub policy: Policy,
    /// The charge for each record apart from its key and value, in bytes.
    pub record_bytes: u64,
    /// The additional charge for each of the [`Usage::long_key_bytes`].
    pub long_key_factor: u64,
    /// True if keys and values are charged by their length, as in Redis. Otherwise only the number
    /// of records is limited, and the data may be larger than the memory.
    pub charges_length: bool,
}

impl MemoryLimit {
    /// Returns a limit on [`keyspace::used_bytes`].
    pub fn new(max_bytes: u64, policy: Policy) -> Self {
        Self {
            max_bytes,
            policy,
            record_bytes: keyspace::RECORD_OVERHEAD_BYTES,
            long_key_factor: 0,
            charges_length: true,
        }
    }

    /// Returns the number of bytes by which `records` count towards the limit.
    #[inline]
    pub fn charge(&self, records: Usage) -> u64 {
        let length = if self.charges_length {
            records.bytes
        } else {
            0
        };
        length + records.keys * self.record_bytes + records.long_key_bytes * self.long_key_factor
    }
}

/// The keys to remove because of the memory limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Eviction {
    /// For each key to remove, the engine key of its metadata or of its expiry entry. A key that
    /// is given by its expiry entry stays if its expiry has changed meanwhile.
    pub victims: Vec<Bytes>,
    /// True if the data remains too large, and the policy allows no further removal. Also true if
    /// the recent writes have added more than one eviction can remove. This is the new value
    /// of [`crate::Context::is_full`].
    pub is_full: bool,
}

impl Eviction {
    /// Appends the removal of the keys to `batch`. Returns the number of keys that still existed.
    ///
    /// # Errors
    /// Reading failed, or a value has an unknown format.
    pub fn apply(&self, reader: &dyn Reader, batch: &mut Batch) -> Result<u64> {
        let mut removed = 0;
        for victim in &self.victims {
            if let Some((database, key, metadata)) = find(reader, victim)? {
                metadata.remove(reader, database, &key, batch)?;
                removed += 1;
            } else if Database::split(victim).is_some() {
                // Remove an outdated victim, so that the next eviction does not choose it again.
                batch.delete(victim.clone());
            }
        }
        Ok(removed)
    }
}

/// Returns the database, the key and the metadata that an element of [`Eviction::victims`] stands
/// for.
fn find(reader: &dyn Reader, victim: &Bytes) -> Result<Option<(Database, Bytes, Metadata)>> {
    if let Some((database, key)) = Database::of_value_key(victim) {
        let metadata = Metadata::read(reader, database, key)?;
        return Ok(metadata.map(|metadata| (database, victim.slice_ref(key), metadata)));
    }

    let Some(entry) = ExpiryEntry::decode(victim.clone()) else {
        return Ok(None);
    };
    Ok(entry
        .metadata(reader)?
        .map(|metadata| (entry.database, entry.key, metadata)))
}

/// The state of a server that has a memory limit.
#[derive(Debug)]
pub(crate) struct Evictor {
    pub(crate) limit: MemoryLimit,
    /// The order in which keys were used; `None` if the policy does not need it.
    pub(crate) recency: Option<Recency>,
    /// Size of the records that were written since the data was last measured, plus the earlier
    /// growth that eviction has not removed yet, in bytes.
    written: u64,
    /// Number of bytes that can be written before the data must be measured again; `None` if it
    /// must be measured now.
    room: Option<u64>,
    pub(crate) is_full: bool,
    pub(crate) reserve: Reserve,
}

impl Evictor {
    pub(crate) fn new(limit: MemoryLimit, recency: Option<Recency>) -> Self {
        let scope = match limit.policy {
            Policy::AllKeysLru => Some(Scope::AllKeys),
            Policy::VolatileLru => Some(Scope::ExpiringKeys),
            Policy::NoEviction | Policy::VolatileTtl => None,
        };

        Self {
            limit,
            recency: scope.map(|scope| recency.unwrap_or_default().restart(scope, limit.max_bytes)),
            written: 0,
            room: None,
            is_full: false,
            reserve: Reserve::Spent,
        }
    }

    /// Counts the growth that `ops` cause, and marks their keys as used.
    pub(crate) fn record(&mut self, ops: &[Op]) {
        for op in ops {
            if let Op::Put { key, value } = op {
                self.written += self.limit.charge(Usage::of_pair(key, value.len()));
            } else if self.is_full {
                // A deletion may have made room, so measure again.
                self.room = None;
            }
        }

        if let Some(recency) = &mut self.recency {
            recency.record(ops);
        }
    }

    pub(crate) fn must_measure(&self) -> bool {
        self.room.is_none_or(|room| self.written > room)
    }

    /// Measures the data if necessary, and chooses the next keys to remove.
    pub(crate) fn plan(&mut self, reader: &dyn Reader, now: StoreTime) -> Result<Eviction> {
        if !self.must_measure() {
            return Ok(Eviction {
                victims: Vec::new(),
                is_full: self.is_full,
            });
        }

        // If a read fails, the data must not grow.
        self.is_full = true;
        self.reserve = Reserve::Spent;
        let limit = self.limit;
        let used = limit.charge(keyspace::usage(reader)?);
        let excess = used.saturating_sub(limit.max_bytes);
        let goal = excess.min(STEP_BYTES + 2 * self.written);

        let (victims, freed) = match &mut self.recency {
            _ if goal == 0 => (Vec::new(), 0),
            Some(recency) => choose(reader, limit, recency.oldest_first(reader), goal)?,
            None if limit.policy == Policy::VolatileTtl => {
                let goal = goal.max(STEP_BYTES.min(limit.max_bytes / MIN_STEP_DIVISOR));
                let entries = ExpiryEntry::all(reader, now)?;
                choose(
                    reader,
                    limit,
                    entries.map(|entry| Ok(entry?.engine_key())),
                    goal,
                )?
            }
            None => (Vec::new(), 0),
        };

        if victims.is_empty() {
            self.room = Some(limit.max_bytes.saturating_sub(used));
            self.written = 0;
            self.is_full = excess > 0;
            self.reserve = Reserve::at(excess, limit.max_bytes / RESERVE_DIVISOR);
        } else {
            // Refuse further growth until the next evictions have caught up.
            self.room = None;
            self.written = excess.min(self.written).saturating_sub(freed);
            self.is_full = self.written > 0;
        }

        let is_full = self.is_full;
        Ok(Eviction { victims, is_full })
    }
}

/// Takes keys from the start of `candidates` until their total size reaches `goal_bytes`, or the
/// total length of the keys alone reaches [`MAX_KEYS_BYTES`]. Returns the keys and their total
/// size.
fn choose(
    reader: &dyn Reader,
    limit: MemoryLimit,
    candidates: impl Iterator<Item = Result<Bytes>>,
    goal_bytes: u64,
) -> Result<(Vec<Bytes>, u64)> {
    let mut victims = Vec::new();
    let mut freed = 0;
    let mut keys_bytes = 0;

    for victim in candidates {
        let victim = victim?;
        freed += match find(reader, &victim)? {
            Some((_, key, metadata)) => limit.charge(metadata.usage(reader, &key)?),
            None => limit.charge(Usage::of_pair(&victim, 0)),
        };

        keys_bytes += victim.len();
        victims.push(victim);
        if freed >= goal_bytes || keys_bytes >= MAX_KEYS_BYTES {
            break;
        }
    }
    Ok((victims, freed))
}
