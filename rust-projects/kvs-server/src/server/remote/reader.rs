//! The reader of one transaction. It saves round trips to the cluster, and remembers the keys that
//! commands have read.
//!
//! - It fetches the keys that were announced together with the first one that is needed.
//! - It fetches no key and no range twice.
//! - It can *guess* that a key or a member does not exist, and check many guesses with one request.
//!   Scripts build these names as they run, so nothing can announce them. Most do not exist.
//! - It reads the ends of a sorted set without passing their [tombstones](commands::remote).

use std::collections::{BTreeMap, BTreeSet};
use std::iter::{from_fn, once};
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::remote::{self, ExactScan, Segment};
use commands::{Database, keyspace};
use parking_lot::Mutex;
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use storage_tikv::{CachedView, MAX_BATCH_BYTES, MAX_BATCH_KEYS, MAX_KEY_BYTES, View};

use super::Store;
use super::scanned::{ScannedKeys, half_open};

/// Number of keys that a scan reads ahead.
const SCAN_KEYS: usize = 64;
/// Memory of the unverified guesses, in bytes, at which the first pass is interrupted. A script may
/// be searching for a key that exists, and would never find one.
const FIRST_GUESSED_BYTES: usize = 512 << 10;
/// Each such interruption quadruples the limit, up to this many bytes.
const MAX_GUESSED_BYTES: usize = 8 << 20;
/// Number of times that a request may read the same guessed key in the first pass. One that keeps
/// asking may be in a loop that waits for the key to change.
const FIRST_REREADS: u32 = 16;
/// It may also just read many fields of each key, so this limit grows in the same way.
const MAX_REREADS: u32 = 1024;
/// Memory of a guess, apart from its key.
const GUESS_BYTES: usize = 96;

/// The keys of a scan, in the groups in which they are fetched.
type Pages<'a> = Box<dyn Iterator<Item = Vec<Result<Bytes>>> + Send + 'a>;

/// The keys that may be reported as absent without a fetch.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Guessing {
    #[default]
    Nothing,
    /// The members of hashes, sets and sorted sets.
    Members,
    /// Also the metadata of keys.
    MembersAndKeys,
}

pub(super) struct TransactionReader<'a> {
    store: &'a Store,
    view: &'a View,
    values: CachedView<'a>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    scanned: ScannedKeys,
    /// The score indexes of the large sorted sets that were read, by their first keys.
    indexes: BTreeMap<Bytes, ScoreIndex>,
    /// The key prefixes of the collections whose members are too long to fetch them on suspicion.
    long_collections: BTreeSet<Bytes>,
    round_trip: Duration,
    guessing: Guessing,
    /// The number of the running request.
    request: usize,
    /// The keys that were reported as absent without a fetch, each with the first request that has
    /// relied on this.
    guesses: BTreeMap<Bytes, usize>,
    guessed_bytes: usize,
    max_guessed_bytes: usize,
    /// How often the running request has read each key after it was guessed.
    rereads: BTreeMap<Bytes, u32>,
    max_rereads: u32,
    has_interrupted: bool,
    /// The metadata records that were read. Each change of a key writes its metadata, so locks on
    /// the metadata also protect the other records.
    metadata_keys: BTreeSet<Bytes>,
    metadata_key_bytes: usize,
}

impl State {
    /// Notes that the running request relies on the absence of `key`. Returns false if the guesses
    /// should be verified first.
    fn add_guess(&mut self, key: &Bytes) -> bool {
        if self.guesses.contains_key(key) {
            let rereads = self.rereads.entry(key.clone()).or_default();
            *rereads += 1;
            let is_allowed = *rereads <= self.max_rereads;
            if !is_allowed {
                self.max_rereads = (4 * self.max_rereads).min(MAX_REREADS);
            }
            return is_allowed;
        }

        if self.guessed_bytes >= self.max_guessed_bytes {
            self.max_guessed_bytes = (4 * self.max_guessed_bytes).min(MAX_GUESSED_BYTES);
            return false;
        }

        self.guesses.insert(key.clone(), self.request);
        self.guessed_bytes += GUESS_BYTES + key.len();
        true
    }

    fn is_in_long_collection(&self, key: &Bytes) -> bool {
        let mut prefixes = self.long_collections.range::<Bytes, _>(..=key);
        prefixes.next_back().is_some_and(|it| key.starts_with(it))
    }
}

struct ScoreIndex {
    /// The first engine key after the index.
    end: Bytes,
    metadata_key: Bytes,
}

impl<'a> TransactionReader<'a> {
    /// Creates a reader that fetches the `declared` keys in advance.
    pub(super) fn new(
        store: &'a Store,
        view: &'a View,
        declared: impl Iterator<Item = Bytes> + Send + 'a,
    ) -> Self {
        Self {
            store,
            view,
            values: CachedView::new(view, declared),
            state: Mutex::new(State {
                max_guessed_bytes: FIRST_GUESSED_BYTES,
                max_rereads: FIRST_REREADS,
                ..State::default()
            }),
        }
    }

    /// Returns the value of `key`, without counting the key as read.
    pub(super) fn fetch(&self, key: &Bytes) -> Result<Option<Bytes>> {
        let value = self.fetch_value(key)?;
        if let Some(record) = &value {
            self.learn_layout(key, record);
        }
        Ok(value)
    }

    fn fetch_value(&self, key: &Bytes) -> Result<Option<Bytes>> {
        if self.values.is_cached(key) {
            return self.values.get(key);
        }

        if let Some(next) = remote::next_read(key) {
            self.values.expect(next);
        }

        self.store.metrics.reads.inc();
        let began = Instant::now();
        let value = self.values.get(key);
        self.state.lock().round_trip = began.elapsed();
        value
    }

    /// Returns the duration of the latest fetch that reached the cluster.
    pub(super) fn round_trip(&self) -> Duration {
        self.state.lock().round_trip
    }

    /// Sets what may be guessed from now on, and the number of the request that relies on it.
    pub(super) fn guess_for(&self, request: usize, guessing: Guessing) {
        let state = &mut self.state.lock();
        state.request = request;
        state.guessing = guessing;
        state.rereads.clear();
    }

    /// Returns true if a read has failed only to stop the running request, which must run again
    /// after [`Self::take_guesses`].
    pub(super) fn has_interrupted(&self) -> bool {
        self.state.lock().has_interrupted
    }

    /// Returns true if a pass has been interrupted for the number of its guesses.
    pub(super) fn has_guessed_many(&self) -> bool {
        self.state.lock().max_guessed_bytes > FIRST_GUESSED_BYTES
    }

    /// Returns true if `key` may be reported as absent, and notes this guess. Fails to interrupt
    /// the request.
    fn guess(&self, key: &Bytes, is_metadata: bool) -> Result<bool> {
        let state = &mut *self.state.lock();
        let is_allowed = match state.guessing {
            Guessing::Nothing => false,
            Guessing::MembersAndKeys if is_metadata => true,
            _ => remote::is_member(key) && !state.is_in_long_collection(key),
        };

        // A key must not appear in the middle of a request, although another fetch has brought it.
        let is_unknown = || state.guesses.contains_key(key) || !self.values.is_cached(key);
        if !is_allowed || !is_unknown() {
            return Ok(false);
        }

        if state.has_interrupted || !state.add_guess(key) {
            state.has_interrupted = true;
            return Err(Error::TooSlow);
        }
        Ok(true)
    }

    /// Stops guessing. Returns the guessed keys, each with the first request that has relied on it,
    /// and announces their reads.
    pub(super) fn take_guesses(&self) -> BTreeMap<Bytes, usize> {
        let mut state = self.state.lock();
        state.guessing = Guessing::Nothing;
        state.guessed_bytes = 0;
        state.has_interrupted = false;
        let guesses = std::mem::take(&mut state.guesses);
        drop(state);

        self.prefetch(&Vec::from_iter(guesses.keys().map(AsRef::as_ref)));
        guesses
    }

    /// Returns the metadata keys that were read since the last call.
    pub(super) fn take_metadata_keys(&self) -> BTreeSet<Bytes> {
        let state = &mut self.state.lock();
        state.metadata_key_bytes = 0;
        std::mem::take(&mut state.metadata_keys)
    }

    /// Prepares the reads of a large collection, if `record` is the metadata of one.
    fn learn_layout(&self, metadata_key: &Bytes, record: &Bytes) {
        if let Some(prefix) = remote::long_records(metadata_key, record) {
            self.state.lock().long_collections.insert(prefix);
        }

        let Some(keys) = remote::entry_records(metadata_key, record) else {
            return;
        };
        keys.into_iter().for_each(|key| self.values.expect(key));

        if let Some(Range { start, end }) = remote::score_index(metadata_key, record) {
            let metadata_key = metadata_key.clone();
            let index = ScoreIndex { end, metadata_key };
            self.state.lock().indexes.insert(start, index);
        }
    }

    /// Returns the keys of `range`, and fetches those that are not known yet.
    fn pages(&self, range: &KeyRange, direction: Direction) -> Pages<'_> {
        let (known, rest) = self.state.lock().scanned.start_of(range, direction);
        let known = Vec::from_iter(known.into_iter().map(Ok));
        Box::new(once(known).chain(self.fetch_keys(rest, direction)))
    }

    /// Returns `range` and the metadata key of a sorted set, if it lies within that set's index.
    fn within_index(&self, range: &KeyRange) -> Option<(Range<Bytes>, Bytes)> {
        let keys = half_open(range)?;
        let state = self.state.lock();
        let (_, index) = state
            .indexes
            .range::<Bytes, _>(..=&keys.start)
            .next_back()?;
        (keys.end <= index.end).then(|| (keys, index.metadata_key.clone()))
    }

    /// Works like [`Self::pages`] for keys of a score index, one segment after the other.
    fn index_pages(
        &self,
        mut rest: Range<Bytes>,
        metadata_key: Bytes,
        direction: Direction,
    ) -> Pages<'_> {
        let next_segment = move |rest: &mut Range<Bytes>| {
            // The keys of the segment are remembered beyond this pass, so it must not be a guess.
            let guessing = std::mem::take(&mut self.state.lock().guessing);
            let local = &self.store.local;
            let segment = remote::index_segment(self, local, &metadata_key, rest, direction);
            self.state.lock().guessing = guessing;
            let segment = segment?;

            let start = (&rest.start).max(&segment.keys.start).clone();
            let end = (&rest.end).min(&segment.keys.end).clone();
            match direction {
                Direction::Forward => rest.start = end.clone(),
                Direction::Reverse => rest.end = start.clone(),
            }
            self.segment_pages(segment, &KeyRange::half_open(start, end), direction)
        };

        let segments = from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            Some(next_segment(&mut rest).unwrap_or_else(|error| {
                rest = Range::default();
                Box::new(once(vec![Err(error)]))
            }))
        });
        Box::new(segments.flatten())
    }

    /// Works like [`Self::pages`] for a `part` of a segment.
    fn segment_pages(
        &self,
        segment: Segment,
        part: &KeyRange,
        direction: Direction,
    ) -> Result<Pages<'_>> {
        let is_known = || self.state.lock().scanned.knows(part);
        let Some(ExactScan {
            direction: scanned,
            limit,
        }) = segment.exact_scan.filter(|_| !is_known())
        else {
            return Ok(self.pages(part, direction));
        };

        self.store.metrics.reads.inc();
        let bucket = KeyRange::half_open(segment.keys.start, segment.keys.end);
        let mut keys = self.view.first_keys(&bucket, scanned, limit)?;
        self.state
            .lock()
            .scanned
            .add(&bucket, scanned, &keys, usize::MAX);

        keys.retain(|key| part.contains(key));
        if scanned != direction {
            keys.reverse();
        }
        Ok(Box::new(once(keys.into_iter().map(Ok).collect())))
    }

    /// Fetches the keys of `range`, in pages.
    fn fetch_keys(
        &self,
        range: KeyRange,
        direction: Direction,
    ) -> impl Iterator<Item = Vec<Result<Bytes>>> + Send + use<'_, 'a> {
        let mut keys = self.view.scan_keys(&range, direction);
        let mut unread = Some(range).filter(|range| !range.is_empty());

        from_fn(move || {
            let page = Vec::from_iter(keys.by_ref().take(SCAN_KEYS));
            if let Some(range) = unread.take() {
                self.store.metrics.reads.inc();
                if let Ok(first) = Result::<Vec<_>>::from_iter(page.iter().cloned()) {
                    self.state
                        .lock()
                        .scanned
                        .add(&range, direction, &first, SCAN_KEYS);
                }
            }
            (!page.is_empty()).then_some(page)
        })
    }
}

impl Reader for TransactionReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // Such a key cannot exist, and keeping it would take memory.
        if key.len() > MAX_KEY_BYTES {
            return Ok(None);
        }

        let key = Bytes::copy_from_slice(key);
        let is_metadata = Database::of_value_key(&key).is_some();
        let is_guessed = self.guess(&key, is_metadata)?;
        let value = if is_guessed { None } else { self.fetch(&key)? };
        if !is_metadata {
            return Ok(value);
        }

        // With more metadata records, a transaction cannot write anyway.
        let state = &mut self.state.lock();
        let has_room = state.metadata_keys.len() <= MAX_BATCH_KEYS
            && state.metadata_key_bytes <= MAX_BATCH_BYTES;
        if has_room && state.metadata_keys.insert(key.clone()) {
            state.metadata_key_bytes += key.len();
        }
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        self.values.prefetch(keys);
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.store.metrics.reads.inc();
        self.view.scan(range, direction)
    }

    /// Reads a few keys ahead, and expects that the command reads their metadata.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        if let Some((keys, metadata_key)) = self.within_index(range) {
            return Box::new(self.index_pages(keys, metadata_key, direction).flatten());
        }

        let announce = |page: &Vec<Result<Bytes>>| {
            let keys = page.iter().flatten().filter_map(keyspace::metadata_key_of);
            let keys = Vec::from_iter(keys);
            if !keys.is_empty() {
                self.prefetch(&Vec::from_iter(keys.iter().map(AsRef::as_ref)));
            }
        };
        Box::new(self.pages(range, direction).inspect(announce).flatten())
    }

    /// Counts the keys, but not the size of their values.
    fn usage(&self, column: u8) -> Result<Usage> {
        let deadline = Instant::now() + self.store.timeout;
        let pairs = self.view.walk(
            &KeyRange::prefix(&[column]),
            Direction::Forward,
            storage_tikv::Fetch::KeysOnly,
        );
        Usage::of(Box::new(pairs.map(move |pair| {
            if Instant::now() < deadline {
                pair
            } else {
                Err(Error::TooSlow)
            }
        })))
    }
}
