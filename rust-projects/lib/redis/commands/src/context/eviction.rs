//! The limits on the data: chooses and removes keys when it becomes too large.
//!
//! The data has a [`Size`] in two dimensions, each with its own limit: the memory that its keys
//! occupy, and its size on the disk. [`crate::LocalState::plan_eviction`] chooses the keys that
//! exceed either limit, and [`Eviction::apply`] removes them.
//!
//! Above the limit lie the [`Reserve`] of workers, and then the ceiling of exempt commands.
//! `docs/internals/architecture.md` has a map of all thresholds.

use std::sync::Arc;

use bytes::Bytes;
use storage::pool::MemoryPool;
use storage::{Batch, Direction, Op, Reader, Usage};

use crate::clock::StoreTime;
use crate::context::messages::is_message;
use crate::context::recency::{self, Recency, Scope};
use crate::keyspace::{ExpiryEntry, Footprint, Metadata};
use crate::{Database, Result};

/// One eviction tries to free at most this many bytes plus twice the size of the recent writes. So
/// data far above the limit shrinks in many short steps.
const STEP_BYTES: u64 = 256 << 10;
/// One eviction frees at least the limit divided by this number, up to [`STEP_BYTES`], so that the
/// data is not measured for each write. With `volatile-ttl`, each search for the first expiry entry
/// must also skip the entries that were evicted before.
const MIN_STEP_DIVISOR: u64 = 1024;
/// Memory of the writes, in bytes, after which the data is measured again however small it was. A
/// measurement is too low while it must estimate what unfinished deletions will free.
const MAX_UNMEASURED_BYTES: u64 = 4 << 20;
/// Time between two evictions against fragmentation, in milliseconds. Memory becomes free only
/// after compaction, so evicting faster would empty the whole cache.
const RELIEF_INTERVAL_MS: u64 = 100;
/// Total length of the keys, in bytes, after which an eviction takes no further key. The keys must
/// fit into a log entry.
const MAX_KEYS_BYTES: usize = 4 << 20;
/// The limit divided by this number is the *reserve*: the bytes by which the workers of a queue may
/// exceed the limit, so that they can drain the queue.
const RESERVE_DIVISOR: u64 = 24;
/// The *ceiling* is above the limit by the limit divided by this number, but at least by
/// [`MIN_CEILING_BYTES`]. It stops the commands that are exempt from the limit, such as XREADGROUP.
const CEILING_DIVISOR: u64 = 16;
const MIN_CEILING_BYTES: u64 = 4 << 20;
/// Memory in bytes up to which settings, users, scripts or functions may be added beyond the
/// ceiling.
const SMALL_COLUMN_BYTES: u64 = 1 << 20;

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
    /// Returns what is left for data that has this `excess` over the limit `max`.
    fn at(excess: Size, max: Size) -> Self {
        let capacity = max.map(|bytes| bytes / RESERVE_DIVISOR);
        if !excess.exceeds(capacity.map(|bytes| bytes / 2)) {
            Self::Ample
        } else if !excess.exceeds(capacity) {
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

    /// Returns the keys that the LRU table has; `None` if the policy needs no such table.
    fn scope(self) -> Option<Scope> {
        match self {
            Self::AllKeysLru => Some(Scope::AllKeys),
            Self::VolatileLru => Some(Scope::ExpiringKeys),
            Self::NoEviction | Self::VolatileTtl => None,
        }
    }
}

/// The size of some records in bytes, as each of the two limits counts it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// The memory that their keys occupy in the index and in the LRU table. Values are on the
    /// disk, and do not count.
    pub memory: u64,
    /// Their [`Footprint::data_bytes`].
    pub data: u64,
}

impl Size {
    /// Returns true if this size is larger than `other` in either dimension.
    #[inline]
    fn exceeds(self, other: Self) -> bool {
        self.memory > other.memory || self.data > other.data
    }

    fn map(self, change: impl Fn(u64) -> u64) -> Self {
        self.zip(self, |bytes, _| change(bytes))
    }

    #[inline]
    fn zip(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            memory: combine(self.memory, other.memory),
            data: combine(self.data, other.data),
        }
    }

    #[inline]
    fn plus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    fn minus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_sub)
    }
}

/// One of the two limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LimitKind {
    /// The limit on [`Size::memory`], which the memory budget gives.
    #[default]
    Memory,
    /// The limit on [`Size::data`].
    Data,
}

/// The limits on the data of all databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The largest size that the data may have; `u64::MAX` for no limit in a dimension.
    pub max: Size,
    /// False if `max.memory` follows from the machine's memory. The operator has not chosen that
    /// limit, so it rejects writes, but evicts nothing.
    pub is_budget_chosen: bool,
    /// The budget of the whole process that `max.memory` is a part of, in bytes.
    pub budget_bytes: u64,
    /// Selects the keys to remove if the data exceeds a limit.
    pub policy: Policy,
    /// The seed of the LRU table's hash function. Clients must not know it.
    pub seed: u64,
}

impl MemoryLimit {
    /// Returns a limit only on the size of the data.
    pub fn new(data_bytes: u64, policy: Policy) -> Self {
        Self {
            max: Size {
                memory: u64::MAX,
                data: data_bytes,
            },
            is_budget_chosen: true,
            budget_bytes: u64::MAX,
            policy,
            seed: 0,
        }
    }

    /// Returns the size of `records`. An LRU policy counts each key that it may evict, whether or
    /// not the key was used since the start. So the size does not depend on the server's history.
    #[inline]
    pub fn size(&self, records: &Footprint) -> Size {
        let lru_bytes = match self.policy.scope() {
            Some(Scope::AllKeys) => records.keys.keys * recency::KEY_BYTES,
            Some(Scope::ExpiringKeys) => records.expiries.keys * recency::KEY_BYTES,
            None => 0,
        };
        Size {
            memory: records.index_bytes() + lru_bytes,
            data: records.data_bytes(),
        }
    }

    /// Returns the part of the budget that `records` take, in bytes: their memory, and their share
    /// of what the server needs besides its data. The shares of a full store add up to the budget.
    pub fn share_of_budget(&self, records: &Footprint) -> u64 {
        let scaled = u128::from(self.size(records).memory) * u128::from(self.budget_bytes);
        let share = scaled / u128::from(self.max.memory.max(1));
        share.try_into().unwrap_or(u64::MAX)
    }

    /// Returns `used_memory` of INFO, in bytes: the budget times the used fraction of the limit
    /// that is nearer. So it reaches the budget when either limit is reached.
    pub fn used_memory(&self, records: &Footprint) -> u64 {
        let scaled = u128::from(records.data_bytes()) * u128::from(self.budget_bytes);
        let for_data = scaled / u128::from(self.max.data.max(1));
        let for_data = for_data.try_into().unwrap_or(u64::MAX);
        self.share_of_budget(records).max(for_data)
    }

    /// Returns the limit of which `records` take the larger fraction.
    pub fn nearer(&self, records: &Footprint) -> LimitKind {
        let (used, max) = (self.size(records), self.max);
        let product = |a, b| u128::from(a) * u128::from(b);
        if max.data != u64::MAX && product(used.data, max.memory) >= product(used.memory, max.data)
        {
            LimitKind::Data
        } else {
            LimitKind::Memory
        }
    }

    /// Returns true if `records` exceed a limit, and eviction cannot change that.
    pub fn rejects_writes(&self, records: &Footprint) -> bool {
        let has_victims = match self.policy {
            Policy::NoEviction => false,
            Policy::AllKeysLru => true,
            Policy::VolatileLru | Policy::VolatileTtl => records.expiries.keys > 0,
        };
        let excess = self.size(records).minus(self.max);
        if has_victims {
            excess.memory > 0 && !self.is_budget_chosen
        } else {
            excess != Size::default()
        }
    }

    /// Returns true if the policy removes keys at one of the limits.
    pub fn evicts(&self) -> bool {
        self.policy != Policy::NoEviction && (self.is_budget_chosen || self.max.data != u64::MAX)
    }

    /// Returns a line for the log that names both limits and the policy.
    pub fn summary(&self) -> String {
        let size = |bytes: u64| match bytes {
            u64::MAX => "none".to_owned(),
            ..0x10_0000 => format!("{bytes} bytes"),
            _ => format!("{} MiB", bytes >> 20),
        };
        let remark = if self.policy == Policy::NoEviction || self.evicts() {
            ""
        } else {
            " (it evicts nothing without --max-memory or --max-data-size)"
        };
        format!(
            "memory budget: {}, limit on the data: {}, eviction policy: {}{remark}",
            size(self.budget_bytes),
            size(self.max.data),
            self.policy.name()
        )
    }

    /// Returns a warning for the operator if the keys in `reader` take more memory than a store
    /// with this limit can reach, as after a restart with a smaller budget.
    pub fn budget_warning(&self, reader: &dyn Reader) -> Option<String> {
        let memory = self.size(&Footprint::of_engine(reader).ok()?).memory;
        let consequence = if self.policy != Policy::NoEviction && self.is_budget_chosen {
            "keys are evicted or writes are rejected"
        } else {
            "writes are rejected"
        };
        (memory > self.ceiling().memory).then(|| {
            format!(
                "the keys need {} MiB, but the memory budget of {} MiB leaves them {} MiB, so the process may exceed it, and {consequence}: raise --max-memory or delete keys",
                memory >> 20,
                self.budget_bytes >> 20,
                self.max.memory >> 20
            )
        })
    }

    /// Returns the size beyond which even exempt commands may not add records.
    fn ceiling(&self) -> Size {
        let margin = |bytes: u64| MIN_CEILING_BYTES.max(bytes / CEILING_DIVISOR);
        self.max.plus(self.max.map(margin))
    }

    /// Returns what `changes` add to the data in `reader`, if that takes it beyond the ceiling.
    /// `is_exhausted` is true if the index may not grow at all.
    pub(crate) fn growth_beyond_ceiling(
        &self,
        reader: &dyn Reader,
        changes: &[Op],
        is_full: bool,
        is_exhausted: bool,
    ) -> Result<Option<Growth>> {
        let used = Footprint::of_engine(reader)?;
        let mut room = self.ceiling().minus(self.size(&used));
        if is_exhausted {
            room.memory = 0;
        }
        // As in Redis, a single value may be larger than the limit on the data. It is on the disk.
        if !is_full {
            room.data = u64::MAX;
        }

        let mut written = written(changes);
        if !self.size(&written).exceeds(room) {
            return Ok(None);
        }

        // The operator needs settings, users and scripts to get out of a full store.
        let mut replaced = replaced(reader, changes)?;
        if are_small_columns(reader, changes)? {
            written.others = Usage::default();
            replaced.others = Usage::default();
        }

        let growth = self.size(&written).minus(self.size(&replaced));
        Ok(growth.exceeds(room).then_some(Growth {
            memory_bytes: growth.memory,
            adds_key: written.keys.keys > replaced.keys.keys,
        }))
    }
}

/// The growth that a request causes while the data exceeds its memory ceiling.
#[derive(Debug, Clone, Copy)]
pub struct Growth {
    /// The increase of [`Size::memory`].
    pub memory_bytes: u64,
    /// True if it creates more keys than it deletes.
    pub adds_key: bool,
}

/// Returns the records that `changes` write.
#[inline]
fn written(changes: &[Op]) -> Footprint {
    let mut written = Footprint::default();
    for op in changes {
        if let Op::Put { key, value } = op
            && !is_message(op)
        {
            written.add(key, Usage::of_pair(key, value.len()));
        }
    }
    written
}

/// Returns the records in `reader` that `changes` overwrite or delete.
fn replaced(reader: &dyn Reader, changes: &[Op]) -> Result<Footprint> {
    let mut replaced = Footprint::default();
    let mut add = |key: &[u8]| -> Result<()> {
        if let Some(len) = reader.value_len(key)? {
            replaced.add(key, Usage::of_pair(key, len));
        }
        Ok(())
    };

    for op in changes {
        match op {
            Op::Put { key, .. } | Op::Delete { key } => add(key)?,
            Op::DeleteRange { range } => {
                // So many records outweigh nearly any write, and the range may have millions.
                let keys = reader.scan_keys(range, Direction::Forward);
                for key in keys.take(2 * changes.len()) {
                    add(&key?)?;
                }
            }
        }
    }
    Ok(replaced)
}

/// Returns true if each column outside the databases to which `changes` write has few records.
fn are_small_columns(reader: &dyn Reader, changes: &[Op]) -> Result<bool> {
    for op in changes {
        if let Op::Put { key, .. } = op
            && let Some(&column) = key.first().filter(|_| Database::split(key).is_none())
            && reader.usage(column)?.index_bytes > SMALL_COLUMN_BYTES
        {
            return Ok(false);
        }
    }
    Ok(true)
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
    /// The limit for which the victims are removed.
    pub cause: LimitKind,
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
    written: Size,
    /// Number of bytes that can be written before the data must be measured again; `None` if it
    /// must be measured now.
    room: Option<Size>,
    /// The steady time from which fragmentation may cause the next eviction.
    next_relief_ms: u64,
    pub(crate) is_full: bool,
    pub(crate) reserve: Reserve,
    pub(crate) is_beyond_ceiling: bool,
}

impl Evictor {
    pub(crate) fn new(
        limit: MemoryLimit,
        recency: Option<Recency>,
        pool: &Arc<MemoryPool>,
    ) -> Self {
        let keep_or_create = |scope| {
            let kept = recency.filter(|recency| recency.scope == scope);
            kept.unwrap_or_else(|| Recency::new(scope, limit.seed, pool))
        };

        Self {
            limit,
            recency: limit.policy.scope().map(keep_or_create),
            written: Size::default(),
            room: None,
            next_relief_ms: 0,
            is_full: false,
            reserve: Reserve::Spent,
            is_beyond_ceiling: false,
        }
    }

    /// Counts the growth that `ops` cause, and marks their keys as used.
    pub(crate) fn record(&mut self, ops: &[Op]) {
        self.written = self.written.plus(self.limit.size(&written(ops)));
        if self.is_full && ops.iter().any(|op| !matches!(op, Op::Put { .. })) {
            // A deletion may have made room, so measure again.
            self.room = None;
        }

        if let Some(recency) = &mut self.recency {
            recency.record(ops);
        }
    }

    pub(crate) fn must_measure(&self) -> bool {
        self.room.is_none_or(|room| self.written.exceeds(room))
            || self.recency.as_ref().is_some_and(|table| table.has_grown)
    }

    /// Measures the data if necessary, and chooses the next keys to remove. `is_fragmented` is true
    /// if fragmentation leaves too little memory even for data within the limit.
    pub(crate) fn plan(
        &mut self,
        reader: &dyn Reader,
        now: StoreTime,
        is_fragmented: bool,
    ) -> Result<Eviction> {
        let needs_relief = is_fragmented && now.steady_ms >= self.next_relief_ms;
        if !self.must_measure() && !needs_relief {
            return Ok(Eviction {
                is_full: self.is_full,
                ..Eviction::default()
            });
        }

        // If a read fails, the data must not grow.
        self.is_full = true;
        self.reserve = Reserve::Spent;
        let limit = self.limit;
        let used = limit.size(&Footprint::of_engine(reader)?);
        self.is_beyond_ceiling = used.exceeds(limit.ceiling());

        let excess = used.minus(limit.max);
        let mut goal = self.goal(excess);
        if needs_relief {
            self.next_relief_ms = now.steady_ms + RELIEF_INTERVAL_MS;
            goal.memory = goal.memory.max(STEP_BYTES);
        }
        if !limit.is_budget_chosen {
            goal.memory = 0;
        }
        if let Some(table) = self.recency.as_mut().filter(|table| table.has_grown) {
            table.trim(reader)?;
        }

        let (victims, freed) = match &mut self.recency {
            _ if goal == Size::default() => Default::default(),
            Some(recency) => choose(reader, limit, recency.oldest_first(reader), goal)?,
            None if limit.policy == Policy::VolatileTtl => {
                let entries = ExpiryEntry::all(reader, now)?;
                let keys = entries.map(|entry| Ok(entry?.engine_key()));
                choose(reader, limit, keys, goal)?
            }
            None => Default::default(),
        };

        if victims.is_empty() {
            let mut room = limit.max.minus(used);
            room.memory = room.memory.min(MAX_UNMEASURED_BYTES);
            self.room = Some(room);
            self.written = Size::default();
            self.is_full = excess != Size::default();
            self.reserve = Reserve::at(excess, limit.max);
        } else {
            // Refuse further growth until the next evictions have caught up.
            self.room = None;
            self.written = excess.zip(self.written, u64::min).minus(freed);
            self.is_full = self.written != Size::default();
        }

        Ok(Eviction {
            victims,
            is_full: self.is_full,
            cause: match goal.data {
                0 => LimitKind::Memory,
                _ => LimitKind::Data,
            },
        })
    }

    /// Returns the size that the next eviction should free, if the data has this `excess`.
    fn goal(&self, excess: Size) -> Size {
        let most = self.written.map(|written| STEP_BYTES + 2 * written);
        let least = self
            .limit
            .max
            .map(|max| STEP_BYTES.min(max / MIN_STEP_DIVISOR));
        let step = excess.zip(most, u64::min);
        step.zip(
            least,
            |step, least| if step == 0 { 0 } else { step.max(least) },
        )
    }
}

/// Takes keys from the start of `candidates` until their total size reaches `goal`, or the
/// total length of the keys alone reaches [`MAX_KEYS_BYTES`]. Returns the keys and their total
/// size.
fn choose(
    reader: &dyn Reader,
    limit: MemoryLimit,
    candidates: impl Iterator<Item = Result<Bytes>>,
    goal: Size,
) -> Result<(Vec<Bytes>, Size)> {
    let mut victims = Vec::new();
    let mut freed = Size::default();
    let mut keys_bytes = 0;

    for victim in candidates {
        let victim = victim?;
        let records = match find(reader, &victim)? {
            Some((_, key, metadata)) if goal.memory == 0 => metadata.footprint(reader, &key)?,
            Some((database, key, metadata)) => {
                let estimate = metadata.footprint(reader, &key)?;
                estimate.calibrated(reader, database)?
            }
            None => Footprint::of_record(&victim, 0),
        };
        freed = freed.plus(limit.size(&records));

        keys_bytes += victim.len();
        victims.push(victim);
        if !goal.exceeds(freed) || keys_bytes >= MAX_KEYS_BYTES {
            break;
        }
    }
    Ok((victims, freed))
}
