//! Sampled LRU, for the eviction policies `allkeys-lru` and `volatile-lru`.
//!
//! The *LRU table* has the time of each key's last use. It identifies a key by 40 bits of its hash,
//! and so needs no copy of it. Eviction samples keys from the engine's index, looks up their times,
//! and takes the oldest eighth.
//!
//! The table exists only in memory. A key that it lacks was not used since the server started, and
//! counts as the oldest.
//!
//! Time is logical: the clock advances with the number of uses, so it suits a cache of any speed.
//! When it runs out, all times are halved, which keeps their order.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use hashlink::LinkedHashSet;
use storage::pool::{MemoryPool, Part, Reservation, block_bytes};
use storage::{Direction, KeyRange, Op, Reader};

use crate::context::cursors::starting_at;
use crate::hash::hash;
use crate::keyspace::{self, Column};
use crate::{Database, Result};

/// Average memory of the table for one key, in bytes: a [`Slot`] and its share of the empty ones.
pub(super) const KEY_BYTES: u64 = 8;
/// Number of hash tables for each database. One of them blocks the server while it grows, so each
/// has only a part of the keys.
const SHARDS: usize = 256;
/// Number of ticks of the clock during as many uses as the table has keys.
const TICKS_PER_ROUND: usize = 256;

/// A sample consists of up to this many runs of [`RUN_KEYS`] adjacent keys.
const SAMPLE_RUNS: usize = 16;
const RUN_KEYS: usize = 16;
/// Number of sampled keys for each victim.
const KEYS_PER_VICTIM: usize = 8;

/// Maximum size of the keys that [`Recency::take_reads`] returns, in bytes.
const MAX_READS_BYTES: usize = 1 << 20;

/// The keys that may be evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    AllKeys,
    ExpiringKeys,
}

impl Scope {
    /// Returns the column that has an entry for each of these keys.
    fn column(self) -> Column {
        match self {
            Self::AllKeys => Column::Metadata,
            Self::ExpiringKeys => Column::Expiry,
        }
    }
}

/// The last use of a key when it was sampled, and its entry in the column of the scope.
type Candidate = (Option<u16>, Bytes);

/// The LRU table: the keys in a scope that were used since the server started.
#[derive(Debug)]
pub(crate) struct Recency {
    pub(crate) scope: Scope,
    seed: u64,
    /// Each database has its own shards, so that FLUSHDB need not visit its keys.
    shards: BTreeMap<Database, Vec<Shard>>,
    /// Number of keys in all shards.
    len: usize,
    /// The slots of all shards.
    memory: Reservation,
    /// True if a shard has grown since the last [`Recency::trim`].
    pub(crate) has_grown: bool,
    now: u16,
    uses_until_tick: usize,
    /// The rest of the last sample, the oldest key first. A small cache evicts one key at a time,
    /// which is not worth a new sample.
    candidates: VecDeque<Candidate>,
    random_numbers: u64,
    /// `None` until the first [`Recency::take_reads`], which only a cluster calls.
    reads: Option<Reads>,
}

impl Recency {
    /// Creates an empty table that counts its memory in `pool`.
    pub(crate) fn new(scope: Scope, seed: u64, pool: &Arc<MemoryPool>) -> Self {
        Self {
            scope,
            seed,
            shards: BTreeMap::new(),
            len: 0,
            memory: pool.reserve(Part::LruTable),
            has_grown: false,
            now: 0,
            uses_until_tick: 0,
            candidates: VecDeque::new(),
            random_numbers: 0,
            reads: None,
        }
    }

    /// Records a read of `key` on this server.
    pub(crate) fn note_read(&mut self, database: Database, key: &[u8], has_expiry: bool) {
        if self.scope == Scope::AllKeys || has_expiry {
            self.touch(database, key);
            if let Some(reads) = &mut self.reads {
                reads.add(database.value_key(key));
            }
        }
    }

    /// Returns the engine keys of the metadata records that were read since the last call, in the
    /// order of their use.
    pub(crate) fn take_reads(&mut self) -> Vec<Bytes> {
        let reads = self.reads.replace(Reads::default());
        reads.map_or(Vec::new(), |reads| Vec::from_iter(reads.keys))
    }

    /// Marks the keys that `ops` write as used, and forgets those that leave the scope.
    pub(crate) fn record(&mut self, ops: &[Op]) {
        for op in ops {
            let (engine_key, stays) = match op {
                Op::Put { key, value } => (
                    key,
                    self.scope == Scope::AllKeys || keyspace::expiry_in(key, value).is_some(),
                ),
                Op::Delete { key } => (key, false),
                Op::DeleteRange { range } => {
                    self.forget_databases(range);
                    continue;
                }
            };

            match Database::of_value_key(engine_key) {
                Some((database, key)) if stays => self.touch(database, key),
                Some((database, key)) => self.change_shard(database, key, Shard::remove),
                None => {}
            }
        }
    }

    /// Makes `key` the most recently used key.
    pub(crate) fn touch(&mut self, database: Database, key: &[u8]) {
        if self.uses_until_tick == 0 {
            self.tick();
        }
        self.uses_until_tick -= 1;

        let time = self.now;
        self.change_shard(database, key, |shard, fingerprint| {
            shard.insert(Slot { fingerprint, time });
        });
    }

    fn tick(&mut self) {
        if self.now == u16::MAX {
            self.now = self.now.div_ceil(2);
            let shards = self.shards.values_mut().flatten();
            for slot in shards.flat_map(|shard| &mut shard.slots) {
                slot.time = slot.time.div_ceil(2);
            }
        }

        self.now += 1;
        self.uses_until_tick = 1 + self.len / TICKS_PER_ROUND;
    }

    /// Returns the time of the last use of the key with this entry in the scope's column.
    fn last_use(&self, entry: &Bytes) -> Option<u16> {
        let metadata_key = keyspace::metadata_key_of(entry)?;
        let (database, key) = Database::of_value_key(&metadata_key)?;

        let (shard, fingerprint) = self.locate(key);
        self.shards.get(&database)?[shard].get(fingerprint)
    }

    /// Returns the number of the shard for `key`, and its fingerprint. SipHash with a secret seed
    /// keeps a client from choosing keys that collide.
    fn locate(&self, key: &[u8]) -> (usize, u32) {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.seed);
        hasher.write(key);

        let hash = hasher.finish();
        ((hash >> 32) as usize % SHARDS, hash as u32)
    }

    /// Calls `change` with the shard and the fingerprint of `key`, and counts the memory.
    fn change_shard(
        &mut self,
        database: Database,
        key: &[u8],
        change: impl FnOnce(&mut Shard, u32),
    ) {
        let (shard, fingerprint) = self.locate(key);
        let shards = self.shards.entry(database);
        let shard = &mut shards.or_insert_with(|| vec![Shard::default(); SHARDS])[shard];

        let (old_len, old_bytes) = (shard.len, shard.bytes());
        change(shard, fingerprint);

        self.len = self.len + shard.len - old_len;
        if shard.bytes() != old_bytes {
            self.has_grown |= shard.bytes() > old_bytes;
            self.memory
                .resize(self.memory.bytes() + shard.bytes() - old_bytes);
        }
    }

    /// Forgets the databases that `range` covers. Commands delete no other keys as a range.
    fn forget_databases(&mut self, range: &KeyRange) {
        if let Some(columns) = range.whole_columns().filter(|_| !range.is_empty()) {
            self.shards
                .retain(|database, _| !columns.contains(&database.column(Column::Metadata)));
            self.recount();
        }
    }

    /// Forgets the oldest keys of each shard that has far more than its share of the keys in
    /// `reader`. Otherwise, keys that a failed script has written and read would stay forever.
    pub(crate) fn trim(&mut self, reader: &dyn Reader) -> Result<()> {
        for (database, shards) in &mut self.shards {
            let stored = reader.usage(database.column(self.scope.column()))?;
            let share = stored.keys as usize / SHARDS;

            // Chance alone practically never adds twice this margin to a shard.
            let margin = share / 16 + 32;
            for shard in shards {
                if shard.len > share + 2 * margin {
                    shard.keep_newest(share + margin);
                }
            }
        }

        self.has_grown = false;
        self.recount();
        Ok(())
    }

    fn recount(&mut self) {
        let shards = || self.shards.values().flatten();
        self.len = shards().map(|shard| shard.len).sum();
        self.memory.resize(shards().map(Shard::bytes).sum());
    }

    /// Returns [victims](super::eviction::Eviction::victims), roughly the least recently used one
    /// first.
    pub(crate) fn oldest_first<'a>(
        &'a mut self,
        reader: &'a dyn Reader,
    ) -> impl Iterator<Item = Result<Bytes>> {
        let mut seen = HashSet::new();
        std::iter::from_fn(move || self.next_victim(reader, &mut seen).transpose())
    }

    fn next_victim(
        &mut self,
        reader: &dyn Reader,
        seen: &mut HashSet<Bytes>,
    ) -> Result<Option<Bytes>> {
        loop {
            if self.candidates.is_empty() {
                self.candidates = self.oldest_of_sample(reader, seen)?.into();
            }
            let Some((last_use, key)) = self.candidates.pop_front() else {
                return Ok(None);
            };

            // The sample may be from an earlier eviction.
            if last_use == self.last_use(&key) {
                seen.insert(key.clone());
                if reader.contains(&key)? {
                    return Ok(Some(key));
                }
            }
        }
    }

    /// Samples the keys that were not `seen`, and returns the oldest ones in order.
    fn oldest_of_sample(
        &mut self,
        reader: &dyn Reader,
        seen: &HashSet<Bytes>,
    ) -> Result<Vec<Candidate>> {
        let runs = Runs::of(reader, self.scope.column())?;

        // If few keys are left, a sample might contain only new ones. Then read them all.
        let is_complete = runs.len() <= SAMPLE_RUNS + 2 * seen.len() / RUN_KEYS;
        let strata = if is_complete { runs.len() } else { SAMPLE_RUNS };

        // Neighbours often have a similar age, for example if their names contain a counter. So
        // take one run from each part of the key space (*stratified sampling*).
        let mut sample = Vec::new();
        for stratum in 0..strata {
            let start = stratum * runs.len() / strata;
            let end = (stratum + 1) * runs.len() / strata;
            sample.extend(runs.read(start + self.random_below(end - start))?);
        }

        let unseen = sample.into_iter().filter(|key| !seen.contains(key));
        let mut oldest = Vec::from_iter(unseen.map(|key| (self.last_use(&key), key)));
        oldest.sort_by_key(|&(last_use, _)| last_use);

        // A complete sample is in exact order, so only its memory limits how much of it to keep.
        let spare = if is_complete { seen.len() } else { 0 };
        oldest.truncate(oldest.len().div_ceil(KEYS_PER_VICTIM) + spare);
        Ok(oldest)
    }

    fn random_below(&mut self, limit: usize) -> usize {
        self.random_numbers += 1;
        hash(&self.random_numbers.to_le_bytes()) as usize % limit
    }
}

/// The keys in one column of all databases, divided into runs of at most [`RUN_KEYS`].
struct Runs<'a> {
    reader: &'a dyn Reader,
    column: Column,
    /// Number of runs in each database.
    counts: Vec<(Database, usize)>,
}

impl<'a> Runs<'a> {
    fn of(reader: &'a dyn Reader, column: Column) -> Result<Self> {
        let mut counts = Vec::new();
        for database in Database::all() {
            let keys = reader.usage(database.column(column))?.keys as usize;
            counts.push((database, keys.div_ceil(RUN_KEYS)));
        }

        Ok(Self {
            reader,
            column,
            counts,
        })
    }

    fn len(&self) -> usize {
        self.counts.iter().map(|(_, count)| count).sum()
    }

    /// Returns the engine keys of the run with this `number`.
    fn read(&self, mut number: usize) -> storage::Result<Vec<Bytes>> {
        for &(database, count) in &self.counts {
            if number >= count {
                number -= count;
                continue;
            }

            let range = database.range(self.column);
            let rank = number * RUN_KEYS;
            let Some(first) = self.reader.nth_key(&range, Direction::Forward, rank)? else {
                break;
            };
            let rest = starting_at(&range, &first);
            let keys = self.reader.scan_keys(&rest, Direction::Forward);
            return keys.take(RUN_KEYS).collect();
        }
        Ok(Vec::new())
    }
}

/// The latest keys that were read, up to [`MAX_READS_BYTES`].
#[derive(Debug, Default)]
struct Reads {
    keys: LinkedHashSet<Bytes>,
    bytes: usize,
}

impl Reads {
    fn add(&mut self, key: Bytes) {
        let size = |key: &Bytes| size_of::<Bytes>() + key.len();
        if !self.keys.to_back(&key) {
            self.bytes += size(&key);
            self.keys.insert(key);
        }

        while self.bytes > MAX_READS_BYTES
            && let Some(oldest) = self.keys.pop_front()
        {
            self.bytes -= size(&oldest);
        }
    }
}

/// The last use of a key, in six bytes.
#[derive(Debug, Default, Clone, Copy)]
#[repr(C, packed(2))]
struct Slot {
    fingerprint: u32,
    /// 0 if the slot is empty.
    time: u16,
}

impl Slot {
    fn is_used(&self) -> bool {
        self.time != 0
    }
}

/// A hash table with linear probing, between half and seven eighths full. A `HashMap` would take
/// up to three times the memory, because it doubles, and keeps tombstones.
#[derive(Debug, Default, Clone)]
struct Shard {
    slots: Box<[Slot]>,
    len: usize,
}

impl Shard {
    fn bytes(&self) -> u64 {
        size_of_val(&*self.slots) as u64
    }

    fn get(&self, fingerprint: u32) -> Option<u16> {
        Some(self.slots[self.find(fingerprint)?].time)
    }

    fn insert(&mut self, slot: Slot) {
        if 8 * (self.len + 1) > 7 * self.slots.len() && self.find(slot.fingerprint).is_none() {
            self.keep_newest(self.len);
        }

        let index = self.probe(slot.fingerprint);
        self.len += usize::from(!self.slots[index].is_used());
        self.slots[index] = slot;
    }

    fn remove(&mut self, fingerprint: u32) {
        let Some(mut gap) = self.find(fingerprint) else {
            return;
        };

        // A search ends at an empty slot, so move back each later slot whose search passes the gap
        // (Knuth, The Art of Computer Programming, section 6.4, algorithm R).
        let mut index = self.after(gap);
        while self.slots[index].is_used() {
            let home = self.home(self.slots[index].fingerprint);
            if index.wrapping_sub(home) >= index.wrapping_sub(gap) {
                self.slots[gap] = self.slots[index];
                gap = index;
            }
            index = self.after(index);
        }
        self.slots[gap] = Slot::default();
        self.len -= 1;

        if 2 * (self.len + 2) < self.slots.len() {
            self.keep_newest(self.len);
        }
    }

    /// Moves the newest `len` keys to the smallest block of memory that has room for one more.
    fn keep_newest(&mut self, len: usize) {
        let mut used = Vec::from_iter(self.slots.iter().copied().filter(Slot::is_used));
        if len < used.len() {
            used.sort_by_key(|slot| std::cmp::Reverse(slot.time));
            used.truncate(len);
        }

        let bytes = block_bytes((8 * (len + 1)).div_ceil(7) * size_of::<Slot>());
        self.slots = vec![Slot::default(); bytes / size_of::<Slot>()].into();
        self.len = len;
        for slot in used {
            self.slots[self.probe(slot.fingerprint)] = slot;
        }
    }

    fn find(&self, fingerprint: u32) -> Option<usize> {
        let index = (self.len > 0).then(|| self.probe(fingerprint))?;
        self.slots[index].is_used().then_some(index)
    }

    /// Returns the index of the slot with `fingerprint`, or of the empty slot where it belongs.
    fn probe(&self, fingerprint: u32) -> usize {
        let mut index = self.home(fingerprint);
        while self.slots[index].is_used() && self.slots[index].fingerprint != fingerprint {
            index = self.after(index);
        }
        index
    }

    /// Returns the index at which the search for `fingerprint` begins.
    fn home(&self, fingerprint: u32) -> usize {
        ((u64::from(fingerprint) * self.slots.len() as u64) >> 32) as usize
    }

    fn after(&self, index: usize) -> usize {
        if index + 1 == self.slots.len() {
            0
        } else {
            index + 1
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::MemoryEngine;

    use super::*;

    fn table_with(databases: &[Database], keys: u32) -> Recency {
        let mut table = Recency::new(Scope::AllKeys, 0, &Arc::default());
        for &database in databases {
            (0..keys).for_each(|key| table.touch(database, &key.to_le_bytes()));
        }
        table
    }

    fn last_use(table: &Recency, database: Database, key: u32) -> Option<u16> {
        table.last_use(&database.value_key(&key.to_le_bytes()))
    }

    #[test]
    fn shard_agrees_with_a_map_while_it_grows_and_shrinks() {
        let mut shard = Shard::default();
        let mut model = BTreeMap::new();
        for time in 1..=20_000u16 {
            let random = hash(&time.to_le_bytes());
            let fingerprint = hash(&[random as u8]) as u32;

            let insert_percent = [95, 50, 2][usize::from(time) / 2000 % 3];
            if (random >> 8) % 100 < insert_percent {
                shard.insert(Slot { fingerprint, time });
                model.insert(fingerprint, time);
            } else {
                assert_eq!(shard.get(fingerprint), model.remove(&fingerprint));
                shard.remove(fingerprint);
            }

            assert_eq!(shard.get(fingerprint), model.get(&fingerprint).copied());
            assert_eq!(shard.len, model.len());
            assert!(shard.slots.len() <= 2 * (shard.len + 2));
        }
    }

    #[test]
    fn table_takes_about_the_memory_that_the_budget_counts() {
        for keys in [30_000, 33_000, 36_000, 39_000] {
            let bytes = table_with(&[Database::default()], keys).memory.bytes();
            let percent = 100 * bytes / (u64::from(keys) * KEY_BYTES);
            assert!((90..=105).contains(&percent), "{keys}: {percent}");
        }
    }

    #[test]
    fn order_survives_when_the_clock_runs_out() {
        let database = Database::default();
        let mut table = table_with(&[], 0);
        for key in 0..5u32 {
            (0..40_000).for_each(|_| table.touch(database, &key.to_le_bytes()));
        }

        let times = [9, 0, 1, 2, 3, 4].map(|key| last_use(&table, database, key));
        assert!(times.is_sorted_by(|older, newer| older < newer));
    }

    #[test]
    fn flush_forgets_only_its_own_database() {
        let databases = Vec::from_iter(Database::all().take(2));
        let mut table = table_with(&databases, 1000);
        let range = databases[1].range(Column::Metadata);
        table.record(&[Op::DeleteRange { range }]);

        assert!((0..1000).all(|key| last_use(&table, databases[0], key).is_some()));
        let alone = table_with(&databases[..1], 1000);
        assert_eq!(table.memory.bytes(), alone.memory.bytes());
    }

    #[test]
    fn trim_forgets_the_oldest_keys_if_they_are_not_stored() {
        let database = Database::default();
        let mut table = table_with(&[database], 50_000);
        table.trim(&MemoryEngine::new()).unwrap();

        assert!(table.memory.bytes() <= 64 << 10);
        assert!((49_000..50_000).all(|key| last_use(&table, database, key).is_some()));
    }
}
