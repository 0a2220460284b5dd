//! The state that a server keeps in memory for the commands of all connections.

use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use resp::Reply;
use storage::pool::{MemoryPool, Part, Pressure};
use storage::{Direction, Op, Reader};

use crate::clock::StoreTime;
use crate::context::cursors::Cursors;
use crate::context::eviction::{Eviction, Evictor, Growth, MemoryLimit, Reserve};
use crate::context::messages::Message;
use crate::context::random;
use crate::context::recency::Recency;
use crate::hash::hash;
use crate::keyspace::{Column, KEY_OVERHEAD_BYTES, Metadata};
use crate::{Context, Database, KeyspaceEvents, Result};

/// Size of the filter for keys with extra records, in bytes. With one million such keys, its false
/// positive rate is 6 %.
const FILTER_BYTES: usize = 2 << 20;

/// The state that a server keeps in memory for the commands of all connections. It is not
/// replicated, and it does not affect the changes that a command makes.
///
/// The default value works with any data, but then SET always reads the old value. Servers use
/// [`LocalState::load`].
#[derive(Debug, Default)]
pub struct LocalState {
    pub(crate) cursors: Mutex<Cursors>,
    /// A Bloom filter with one hash function. It contains all keys that have an expiry entry or
    /// chunks, and is allocated for the first such key. Deleted keys stay in it until the next
    /// [`LocalState::load`]. A false positive only makes SET read the old metadata.
    filter: OnceLock<Mutex<Vec<u8>>>,
    /// True if the filter was built from the stored data.
    is_loaded: bool,
    random_numbers: AtomicU64,
    memory: Arc<MemoryPool>,
    /// `None` if the server has no memory limit.
    evictor: Mutex<Option<Evictor>>,
    // Copies of the evictor's state, which each command reads without taking its lock.
    is_full: AtomicBool,
    needs_eviction: AtomicBool,
    has_recency: AtomicBool,
    host: OnceLock<Arc<dyn Host>>,
    keyspace_events: AtomicU16,
}

/// The server that executes the commands. It knows the clients and the process.
pub trait Host: Send + Sync {
    /// Returns the number of subscribers that would get `message`.
    fn receivers(&self, message: &Message) -> i64;

    /// Executes COMMAND, INFO, LASTSAVE, LOLWUT or PUBSUB for a script. `args` begin with the name.
    ///
    /// # Errors
    /// Reading the data of `context` failed.
    fn execute(&self, args: &[Bytes], context: &Context<'_>) -> Result<Reply>;
}

impl std::fmt::Debug for dyn Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Host")
    }
}

impl LocalState {
    /// Creates the state for the data in `reader`. Reads the keys that have an expiry or chunks,
    /// but not their values.
    ///
    /// # Errors
    /// Reading failed.
    pub fn load(reader: &dyn Reader) -> Result<Self> {
        crate::keyspace::check_format(reader)?;

        let state = Self {
            is_loaded: true,
            ..Self::default()
        };
        for database in Database::all() {
            for column in [Column::Expiry, Column::Large] {
                for engine_key in reader.scan_keys(&database.range(column), Direction::Forward) {
                    state.record_put(&engine_key?);
                }
            }
        }
        Ok(state)
    }

    /// Lets requests and the LRU table take their memory from `pool`, instead of without limit.
    #[must_use]
    pub fn within(self, pool: &Arc<MemoryPool>) -> Self {
        Self {
            memory: Arc::clone(pool),
            ..self
        }
    }

    /// Returns the pool from which requests take their memory.
    #[inline]
    pub fn memory(&self) -> &Arc<MemoryPool> {
        &self.memory
    }

    /// Returns true if this server has the data itself, and false if other servers may share it.
    pub(crate) fn owns_data(&self) -> bool {
        self.is_loaded
    }

    /// Connects the commands to their server, unless this was done before. Without a host, PUBLISH
    /// replies 0, and scripts cannot call INFO.
    pub fn set_host(&self, host: &Arc<impl Host + 'static>) {
        self.host.get_or_init(|| Arc::clone(host) as Arc<dyn Host>);
    }

    pub(crate) fn host(&self) -> Option<&dyn Host> {
        self.host.get().map(Arc::as_ref)
    }

    /// Chooses the keyspace notifications that commands publish from now on.
    #[inline]
    pub fn set_keyspace_events(&self, events: KeyspaceEvents) {
        if self.keyspace_events() != events {
            self.keyspace_events.store(events.0, Ordering::Relaxed);
        }
    }

    #[inline]
    pub(crate) fn keyspace_events(&self) -> KeyspaceEvents {
        KeyspaceEvents(self.keyspace_events.load(Ordering::Relaxed))
    }

    /// Records changes of the data. The server must call it before the next command, for all
    /// changes that were computed with another `LocalState`. With a memory limit, the server
    /// must record all changes.
    pub fn record(&self, ops: &[Op]) {
        if ops.is_empty() {
            return;
        }

        self.with_evictor(|evictor| evictor.record(ops));
        for op in ops {
            if let Op::Put { key, .. } = op {
                self.record_put(key);
            }
        }
    }

    /// Sets or removes the memory limit. Takes almost no time if the limit stays the same.
    #[inline]
    pub fn limit_memory(&self, limit: Option<MemoryLimit>) {
        let mut evictor = self.evictor.lock();
        if evictor.as_ref().map(|evictor| evictor.limit) != limit {
            let recency = evictor.take().and_then(|old| old.recency);
            *evictor = limit.map(|limit| Evictor::new(limit, recency, &self.memory));
            self.publish(evictor.as_ref());
        }
    }

    pub(crate) fn limit(&self) -> Option<MemoryLimit> {
        self.evictor.lock().as_ref().map(|evictor| evictor.limit)
    }

    /// Returns true if the last eviction has left the data above a limit, or if the index has
    /// exhausted its memory.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed) || self.is_exhausted()
    }

    /// Returns true if the index may not grow at all.
    #[inline]
    pub fn is_exhausted(&self) -> bool {
        self.memory.pressure() == Pressure::Exhausted && self.limit().is_some()
    }

    /// Returns how much the workers of a queue may still add while the store [is
    /// full](Self::is_full).
    pub fn reserve(&self) -> Reserve {
        let reserve = self.with_evictor(|evictor| evictor.reserve);
        reserve
            .filter(|_| !self.is_exhausted())
            .unwrap_or(Reserve::Spent)
    }

    /// Returns what `changes` add to the data in `reader`, if that takes it beyond the
    /// [ceiling](super::eviction) that holds for exempt commands.
    ///
    /// # Errors
    /// Reading failed.
    #[cold]
    pub fn growth_beyond_ceiling(
        &self,
        reader: &dyn Reader,
        changes: &[Op],
    ) -> Result<Option<Growth>> {
        let Some(limit) = self.limit() else {
            return Ok(None);
        };
        limit.growth_beyond_ceiling(reader, changes, self.is_full(), self.is_exhausted())
    }

    /// Returns true if the data was beyond the ceiling when it was last measured.
    #[inline]
    pub(crate) fn is_beyond_ceiling(&self) -> bool {
        self.is_full() && self.with_evictor(|evictor| evictor.is_beyond_ceiling) == Some(true)
    }

    /// Returns false if [`LocalState::plan_eviction`] would have nothing to do.
    #[inline]
    pub fn needs_eviction(&self) -> bool {
        self.needs_eviction.load(Ordering::Relaxed) || self.is_fragmented()
    }

    /// Returns true if fragmentation is about to exhaust the memory.
    #[inline]
    fn is_fragmented(&self) -> bool {
        self.memory.used(Part::Fragmentation) > 0 && self.memory.pressure() >= Pressure::Over(50)
    }

    /// Forgets the size of the data. Call it if recorded changes may have been discarded.
    pub fn restart_eviction(&self) {
        self.with_evictor(|evictor| {
            *evictor = Evictor::new(evictor.limit, evictor.recency.take(), &self.memory);
        });
    }

    #[inline]
    fn with_evictor<T>(&self, work: impl FnOnce(&mut Evictor) -> T) -> Option<T> {
        let mut evictor = self.evictor.lock();
        let result = evictor.as_mut().map(work);
        self.publish(evictor.as_ref());
        result
    }

    /// Updates the copies of the evictor's state. The caller holds its lock.
    #[inline]
    fn publish(&self, evictor: Option<&Evictor>) {
        let is_full = evictor.is_some_and(|evictor| evictor.is_full);
        let must_measure = evictor.is_some_and(Evictor::must_measure);
        let has_recency = evictor.is_some_and(|evictor| evictor.recency.is_some());

        self.is_full.store(is_full, Ordering::Relaxed);
        self.needs_eviction.store(must_measure, Ordering::Relaxed);
        self.has_recency.store(has_recency, Ordering::Relaxed);
    }

    /// Chooses the next keys to remove because of the memory limit. Reads nothing if the data is
    /// certainly within the limit.
    ///
    /// # Errors
    /// Reading failed, or a value has an unknown format.
    pub fn plan_eviction(&self, reader: &dyn Reader, now: StoreTime) -> Result<Eviction> {
        self.with_evictor(|evictor| evictor.plan(reader, now, self.is_fragmented()))
            .unwrap_or_else(|| Ok(Eviction::default()))
    }

    /// Returns the engine keys of the metadata records that commands have read since the last call,
    /// if the eviction policy needs them. At most 1 MiB.
    pub fn take_reads(&self) -> Vec<Bytes> {
        self.with_recency(Recency::take_reads).unwrap_or_default()
    }

    /// Marks keys as recently used. `engine_keys` is the result of [`LocalState::take_reads`] on
    /// another replica.
    ///
    /// # Errors
    /// Reading failed.
    pub fn record_reads(&self, reader: &dyn Reader, engine_keys: &[Bytes]) -> Result<()> {
        for engine_key in engine_keys {
            if let Some((database, key)) = Database::of_value_key(engine_key)
                && reader.contains(engine_key)?
            {
                self.with_recency(|recency| recency.touch(database, key));
            }
        }
        Ok(())
    }

    pub(crate) fn note_read(&self, database: Database, key: &[u8], metadata: &Metadata) {
        let has_expiry = metadata.expires_at_ms.is_some();
        self.with_recency(|recency| recency.note_read(database, key, has_expiry));
    }

    fn with_recency<T>(&self, work: impl FnOnce(&mut Recency) -> T) -> Option<T> {
        if !self.has_recency.load(Ordering::Relaxed) {
            return None;
        }
        self.with_evictor(|evictor| evictor.recency.as_mut().map(work))?
    }

    fn record_put(&self, engine_key: &[u8]) {
        let key = match Database::split(engine_key) {
            Some((_, Column::Expiry, _)) => engine_key.get(KEY_OVERHEAD_BYTES..),
            Some((_, Column::Large, key)) => Some(key),
            _ => None,
        };
        if let Some(key) = key {
            self.note_extra_record(key);
        }
    }

    pub(crate) fn note_extra_record(&self, key: &[u8]) {
        if self.is_loaded {
            let filter = self
                .filter
                .get_or_init(|| Mutex::new(vec![0; FILTER_BYTES]));
            let (index, bit) = filter_bit(key);
            filter.lock()[index] |= bit;
        }
    }

    /// Returns false if `key` certainly has neither an expiry entry nor chunks, in any database.
    pub(crate) fn may_have_extra_records(&self, key: &[u8]) -> bool {
        let Some(filter) = self.filter.get() else {
            return !self.is_loaded;
        };
        let (index, bit) = filter_bit(key);
        filter.lock()[index] & bit != 0
    }

    /// Returns a pseudo-random number that depends on `seed` and on the number of earlier calls.
    pub(crate) fn random(&self, seed: u64) -> u64 {
        random::next(seed, &self.random_numbers)
    }
}

/// Returns the index of a byte in the filter, and the mask of the bit for `key`.
fn filter_bit(key: &[u8]) -> (usize, u8) {
    let hash = hash(key) as usize;
    (hash / 8 % FILTER_BYTES, 1 << (hash % 8))
}
