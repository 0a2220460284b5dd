//! The reader of one transaction. It fetches many keys with one request, and remembers the keys that commands have read.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use commands::{Database, keyspace};
use storage::{Direction, EngineKind, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use storage_tikv::{MAX_BATCH_KEYS, MAX_KEY_BYTES, View};

/// Maximum number of keys that are fetched together.
const FETCH_KEYS: usize = 256;
/// Size of the fetched values, in bytes, at which the reader forgets them.
const MAX_CACHED_BYTES: usize = 16 << 20;
/// Maximum number of keys in one scan, so that KEYS and DBSIZE end in time.
const MAX_SCANNED_KEYS: usize = 1_000_000;

pub(super) struct TransactionReader<'a> {
    view: &'a View,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    cache: HashMap<Bytes, Option<Bytes>>,
    cached_bytes: usize,
    /// Keys that commands will probably read next. They are fetched together with the next key that is missing.
    expected: VecDeque<Bytes>,
    /// The heads that were read. Each change of a key writes its head, so locks on the heads also protect the other records.
    heads: BTreeSet<Bytes>,
}

impl<'a> TransactionReader<'a> {
    pub(super) fn new(view: &'a View, expected: impl IntoIterator<Item = Bytes>) -> Self {
        let expected = expected.into_iter().collect();
        Self {
            view,
            state: Mutex::new(State {
                expected,
                ..State::default()
            }),
        }
    }

    /// Returns the heads that were read since the last call.
    pub(super) fn take_heads(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut lock(&self.state).heads)
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Reader for TransactionReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        // Such a key cannot exist, and keeping it would take memory.
        if key.len() > MAX_KEY_BYTES {
            return Ok(None);
        }
        let (state, key) = (&mut *lock(&self.state), Bytes::copy_from_slice(key));
        if !state.cache.contains_key(&key) {
            if state.cached_bytes > MAX_CACHED_BYTES {
                (state.cache, state.cached_bytes) = Default::default();
            }
            let count = state.expected.len().min(FETCH_KEYS - 1);
            let keys: Vec<_> = state.expected.drain(..count).chain([key.clone()]).collect();
            let values = self
                .view
                .multi_get(&keys.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
            for (key, value) in keys.into_iter().zip(values) {
                state.cached_bytes +=
                    key.len() + value.as_ref().map_or(0, Bytes::len) + size_of::<[Bytes; 2]>();
                state.cache.insert(key, value);
            }
        }
        let value = state.cache[&key].clone();
        // With more heads, a transaction cannot write anyway.
        if Database::of_value_key(&key).is_some() && state.heads.len() <= MAX_BATCH_KEYS {
            state.heads.insert(key);
        }
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.view.scan(range, direction)
    }

    /// Reads a few keys ahead, and expects that the command reads their heads.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let too_many = || Error::Backend {
            engine: EngineKind::Tikv,
            message: format!("the command reads more than {MAX_SCANNED_KEYS} keys: use SCAN"),
        };
        let keys = self.view.scan_keys(range, direction).enumerate();
        let mut keys = keys.map(move |(count, key)| {
            if count < MAX_SCANNED_KEYS {
                key
            } else {
                Err(too_many())
            }
        });
        let state = &self.state;
        let pages = std::iter::from_fn(move || {
            let page: Vec<_> = keys.by_ref().take(64).collect();
            let heads: VecDeque<_> = page
                .iter()
                .flatten()
                .filter_map(keyspace::head_key_of)
                .collect();
            if !heads.is_empty() {
                lock(state).expected = heads;
            }
            (!page.is_empty()).then_some(page)
        });
        Box::new(pages.flatten())
    }

    /// Counts the keys, but not the size of their values.
    fn usage(&self, column: u8) -> Result<Usage> {
        let keys = self.scan_keys(&KeyRange::prefix(&[column]), Direction::Forward);
        Usage::of(Box::new(keys.map(|key| Ok((key?, Bytes::new())))))
    }
}
