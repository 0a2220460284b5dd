//! The reader of one transaction. It saves round trips to the cluster, and remembers the keys that
//! commands have read.
//!
//! - It fetches the keys that were announced together with the first one that is needed.
//! - It fetches no key and no range twice.
//! - It can *guess* that a key does not exist, and check many guesses with one request. Scripts
//!   build the names of keys as they run, so nothing can announce them. Most of them do not exist.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{Database, keyspace};
use resp_server::prometheus::Counter;
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use storage_tikv::{MAX_BATCH_KEYS, MAX_KEY_BYTES, View};

use super::scanned::ScannedKeys;

/// Maximum number of keys that are fetched together.
const FETCH_KEYS: usize = 256;
/// Number of keys that a scan reads ahead.
const SCAN_KEYS: usize = 64;
/// Size of the fetched values, in bytes, at which the reader forgets them.
pub(super) const MAX_CACHED_BYTES: usize = 8 << 20;

pub(super) struct TransactionReader<'a> {
    view: &'a View,
    /// Time limit for counting the keys of a column.
    timeout: Duration,
    /// Counts the fetches and the scans that reach the cluster.
    reads: &'a Counter,
    state: Mutex<State<'a>>,
}

struct State<'a> {
    cache: HashMap<Bytes, Option<Bytes>>,
    cached_bytes: usize,
    scanned: ScannedKeys,
    /// Keys that the current command will probably read next.
    announced: VecDeque<Bytes>,
    /// The keys that the requests name.
    declared: Box<dyn Iterator<Item = Bytes> + Send + 'a>,
    /// The metadata keys that were reported as absent without a fetch; `None` if guessing is off.
    guesses: Option<BTreeSet<Bytes>>,
    /// The metadata records that were read. Each change of a key writes its metadata, so locks on
    /// the metadata also protect the other records.
    metadata_keys: BTreeSet<Bytes>,
}

impl<'a> TransactionReader<'a> {
    /// Creates a reader that fetches the `declared` keys in advance.
    pub(super) fn new(
        view: &'a View,
        declared: impl Iterator<Item = Bytes> + Send + 'a,
        timeout: Duration,
        reads: &'a Counter,
    ) -> Self {
        let state = State {
            cache: HashMap::new(),
            cached_bytes: 0,
            scanned: ScannedKeys::default(),
            announced: VecDeque::new(),
            declared: Box::new(declared),
            guesses: None,
            metadata_keys: BTreeSet::new(),
        };
        Self {
            view,
            timeout,
            reads,
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, State<'a>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the value of `key`, without counting the key as read.
    pub(super) fn fetch(&self, key: &Bytes) -> Result<Option<Bytes>> {
        let state = &mut *self.state();
        if !state.cache.contains_key(key) {
            if state.cached_bytes > MAX_CACHED_BYTES {
                state.cache = HashMap::new();
                state.cached_bytes = 0;
            }

            let announced = std::iter::from_fn(|| state.announced.pop_front());
            let expected = announced.chain(&mut state.declared);
            let unknown = expected.filter(|key| !state.cache.contains_key(key));
            let keys = BTreeSet::from_iter(unknown.take(FETCH_KEYS - 1).chain([key.clone()]));

            self.reads.inc();
            let values = self
                .view
                .multi_get(&Vec::from_iter(keys.iter().map(AsRef::as_ref)))?;
            for (key, value) in keys.into_iter().zip(values) {
                state.cached_bytes +=
                    key.len() + value.as_ref().map_or(0, Bytes::len) + size_of::<[Bytes; 2]>();
                state.cache.insert(key, value);
            }
        }
        Ok(state.cache[key].clone())
    }

    /// Calls `work`, and meanwhile reports the keys whose metadata is not fetched yet as absent.
    /// Then fetches these. Returns the result of `work`, and whether all guesses were right, unless
    /// this fetch fails.
    pub(super) fn guessing<T>(&self, work: impl FnOnce() -> T) -> (T, Result<bool>) {
        self.state().guesses = Some(BTreeSet::new());
        let result = work();

        let guesses = self.state().guesses.take().unwrap_or_default();
        self.state().announced = guesses.iter().cloned().collect();
        let were_right = guesses
            .iter()
            .try_fold(true, |so_far, key| Ok(self.fetch(key)?.is_none() && so_far));
        (result, were_right)
    }

    /// Returns the metadata keys that were read since the last call.
    pub(super) fn take_metadata_keys(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut self.state().metadata_keys)
    }

    /// Fetches the keys of `range`, in pages.
    fn fetch_keys(
        &self,
        range: KeyRange,
        direction: Direction,
    ) -> impl Iterator<Item = Vec<Result<Bytes>>> + Send + use<'_, 'a> {
        let mut keys = self.view.scan_keys(&range, direction);
        let mut unread = Some(range).filter(|range| !range.is_empty());

        std::iter::from_fn(move || {
            let page = Vec::from_iter(keys.by_ref().take(SCAN_KEYS));
            if let Some(range) = unread.take() {
                self.reads.inc();
                if let Ok(first) = Result::<Vec<_>>::from_iter(page.iter().cloned()) {
                    self.state()
                        .scanned
                        .add(&range, direction, &first, SCAN_KEYS);
                }
            }
            (!page.is_empty()).then_some(page)
        })
    }
}

impl State<'_> {
    /// Returns true if the metadata `key` may be reported as absent, and notes this guess.
    fn guess(&mut self, key: &Bytes) -> bool {
        match &mut self.guesses {
            Some(guesses) if guesses.contains(key) => true,
            Some(guesses) if guesses.len() < FETCH_KEYS && !self.cache.contains_key(key) => {
                guesses.insert(key.clone())
            }
            _ => false,
        }
    }
}

impl Reader for TransactionReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // Such a key cannot exist, and keeping it would take memory.
        if key.len() > MAX_KEY_BYTES {
            return Ok(None);
        }

        let key = Bytes::copy_from_slice(key);
        if Database::of_value_key(&key).is_none() {
            return self.fetch(&key);
        }

        let is_guessed = self.state().guess(&key);
        let value = if is_guessed { None } else { self.fetch(&key)? };

        let read = &mut self.state().metadata_keys;
        // With more metadata records, a transaction cannot write anyway.
        if read.len() <= MAX_BATCH_KEYS {
            read.insert(key);
        }
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        let possible = keys.iter().filter(|key| key.len() <= MAX_KEY_BYTES);
        self.state().announced = possible.map(|key| Bytes::copy_from_slice(key)).collect();
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.reads.inc();
        self.view.scan(range, direction)
    }

    /// Reads a few keys ahead, and expects that the command reads their metadata.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let (known, rest) = self.state().scanned.start_of(range, direction);
        let known = Vec::from_iter(known.into_iter().map(Ok));
        let pages = std::iter::once(known).chain(self.fetch_keys(rest, direction));

        let announce = |page: &Vec<Result<Bytes>>| {
            let keys = page.iter().flatten().filter_map(keyspace::metadata_key_of);
            let keys = VecDeque::from_iter(keys);
            if !keys.is_empty() {
                self.state().announced = keys;
            }
        };
        Box::new(pages.inspect(announce).flatten())
    }

    /// Counts the keys, but not the size of their values.
    fn usage(&self, column: u8) -> Result<Usage> {
        let deadline = Instant::now() + self.timeout;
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
