//! The reader of one transaction. It saves round trips to the cluster, and remembers the keys that
//! commands have read.
//!
//! - It fetches the keys that were announced together with the first one that is needed.
//! - It fetches no key and no range twice.
//! - It can *guess* that a key does not exist, and check many guesses with one request. Scripts
//!   build the names of keys as they run, so nothing can announce them. Most of them do not exist.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{Database, keyspace};
use resp_server::prometheus::Counter;
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use storage_tikv::{CachedView, MAX_BATCH_KEYS, MAX_KEY_BYTES, View};

use super::scanned::ScannedKeys;

/// Number of keys that a scan reads ahead.
const SCAN_KEYS: usize = 64;

pub(super) struct TransactionReader<'a> {
    view: &'a View,
    values: CachedView<'a>,
    /// Time limit for counting the keys of a column.
    timeout: Duration,
    /// Counts the fetches and the scans that reach the cluster.
    reads: &'a Counter,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    scanned: ScannedKeys,
    round_trip: Duration,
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
        Self {
            view,
            values: CachedView::new(view, declared),
            timeout,
            reads,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the value of `key`, without counting the key as read.
    pub(super) fn fetch(&self, key: &Bytes) -> Result<Option<Bytes>> {
        if self.values.is_cached(key) {
            return self.values.get(key);
        }

        self.reads.inc();
        let began = Instant::now();
        let value = self.values.get(key);
        self.state().round_trip = began.elapsed();
        value
    }

    /// Returns the duration of the latest fetch that reached the cluster.
    pub(super) fn round_trip(&self) -> Duration {
        self.state().round_trip
    }

    /// Returns true if the metadata `key` may be reported as absent, and notes this guess.
    fn guess(&self, key: &Bytes) -> bool {
        match &mut self.state().guesses {
            Some(guesses) if guesses.contains(key) => true,
            Some(guesses) if guesses.len() < CachedView::BATCH_KEYS => {
                !self.values.is_cached(key) && guesses.insert(key.clone())
            }
            _ => false,
        }
    }

    /// Calls `work`, and meanwhile reports the keys whose metadata is not fetched yet as absent.
    /// Then fetches these. Returns the result of `work`, and whether all guesses were right, unless
    /// this fetch fails.
    pub(super) fn guessing<T>(&self, work: impl FnOnce() -> T) -> (T, Result<bool>) {
        self.state().guesses = Some(BTreeSet::new());
        let result = work();

        let guesses = self.state().guesses.take().unwrap_or_default();
        self.prefetch(&Vec::from_iter(guesses.iter().map(AsRef::as_ref)));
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

        let is_guessed = self.guess(&key);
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
        self.values.prefetch(keys);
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
            let keys = Vec::from_iter(keys);
            if !keys.is_empty() {
                self.prefetch(&Vec::from_iter(keys.iter().map(AsRef::as_ref)));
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
