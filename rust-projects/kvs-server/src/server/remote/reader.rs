//! The reader of one transaction. It fetches many keys with one request, and remembers the keys
//! that commands have read.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{Database, keyspace};
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use storage_tikv::{MAX_BATCH_KEYS, MAX_KEY_BYTES, View};

/// Maximum number of keys that are fetched together.
const FETCH_KEYS: usize = 256;
/// Size of the fetched values, in bytes, at which the reader forgets them.
pub(super) const MAX_CACHED_BYTES: usize = 8 << 20;

pub(super) struct TransactionReader<'a> {
    view: &'a View,
    /// Time limit for counting the keys of a column.
    timeout: Duration,
    state: Mutex<State<'a>>,
}

struct State<'a> {
    cache: HashMap<Bytes, Option<Bytes>>,
    cached_bytes: usize,
    /// Keys that commands will probably read next. They are fetched together with the next key
    /// that is missing.
    expected: Box<dyn Iterator<Item = Bytes> + Send + 'a>,
    /// The metadata records that were read. Each change of a key writes its metadata, so locks on
    /// the metadata also protect the other records.
    metadata_keys: BTreeSet<Bytes>,
}

impl<'a> TransactionReader<'a> {
    /// Creates a reader that fetches the `expected` keys in advance.
    pub(super) fn new(
        view: &'a View,
        expected: impl Iterator<Item = Bytes> + Send + 'a,
        timeout: Duration,
    ) -> Self {
        let state = State {
            cache: HashMap::new(),
            cached_bytes: 0,
            expected: Box::new(expected),
            metadata_keys: BTreeSet::new(),
        };
        Self {
            view,
            timeout,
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

            let expected = state.expected.by_ref().take(FETCH_KEYS - 1);
            let keys: Vec<_> = expected.chain([key.clone()]).collect();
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

    /// Returns the metadata keys that were read since the last call.
    pub(super) fn take_metadata_keys(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut self.state().metadata_keys)
    }
}

impl Reader for TransactionReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // Such a key cannot exist, and keeping it would take memory.
        if key.len() > MAX_KEY_BYTES {
            return Ok(None);
        }

        let key = Bytes::copy_from_slice(key);
        let value = self.fetch(&key)?;
        let read = &mut self.state().metadata_keys;
        // With more metadata records, a transaction cannot write anyway.
        if Database::of_value_key(&key).is_some() && read.len() <= MAX_BATCH_KEYS {
            read.insert(key);
        }
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        let possible = keys.iter().filter(|key| key.len() <= MAX_KEY_BYTES);
        let keys = Vec::from_iter(possible.map(|key| Bytes::copy_from_slice(key)));
        self.state().expected = Box::new(keys.into_iter());
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.view.scan(range, direction)
    }

    /// Reads a few keys ahead, and expects that the command reads their metadata.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let mut keys = self.view.scan_keys(range, direction);
        let pages = std::iter::from_fn(move || {
            let page: Vec<_> = keys.by_ref().take(64).collect();
            let metadata_keys =
                Vec::from_iter(page.iter().flatten().filter_map(keyspace::metadata_key_of));
            if !metadata_keys.is_empty() {
                self.state().expected = Box::new(metadata_keys.into_iter());
            }
            (!page.is_empty()).then_some(page)
        });
        Box::new(pages.flatten())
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
