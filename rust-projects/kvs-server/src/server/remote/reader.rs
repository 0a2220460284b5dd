//! The reader of one transaction. It fetches many keys with one request, and remembers the keys that commands have read.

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
const MAX_CACHED_BYTES: usize = 16 << 20;
/// Number of requests to the cluster above which a task is long. Only long tasks have a time limit: the others must survive an election.
const SHORT_REQUESTS: usize = 256;

pub(super) struct TransactionReader<'a> {
    view: &'a View,
    state: Mutex<State<'a>>,
}

struct State<'a> {
    cache: HashMap<Bytes, Option<Bytes>>,
    cached_bytes: usize,
    /// Keys that commands will probably read next. They are fetched together with the next key that is missing.
    expected: Box<dyn Iterator<Item = Bytes> + Send + 'a>,
    /// The heads that were read. Each change of a key writes its head, so locks on the heads also protect the other records.
    heads: BTreeSet<Bytes>,
    requests: Requests,
}

/// The requests to the cluster that the current task has sent.
#[derive(Default)]
struct Requests {
    count: usize,
    deadline: Option<Instant>,
}

impl Requests {
    /// Counts a request at the time `now`. Fails if a long task has reached its deadline.
    fn add(&mut self, now: Instant) -> Result<()> {
        self.count += 1;
        if self.count > SHORT_REQUESTS && self.deadline.is_some_and(|deadline| now >= deadline) {
            return Err(Error::TooSlow);
        }
        Ok(())
    }
}

impl<'a> TransactionReader<'a> {
    pub(super) fn new(view: &'a View, expected: impl Iterator<Item = Bytes> + Send + 'a) -> Self {
        Self {
            view,
            state: Mutex::new(State {
                cache: HashMap::new(),
                cached_bytes: 0,
                expected: Box::new(expected),
                heads: BTreeSet::new(),
                requests: Requests::default(),
            }),
        }
    }

    /// Starts a task. If it is long, its reads fail with [`Error::TooSlow`] after `max_time`.
    pub(super) fn start_task(&self, max_time: Duration) {
        lock(&self.state).requests = Requests {
            count: 0,
            deadline: Some(Instant::now() + max_time),
        };
    }

    /// Returns true if the current task has sent many requests.
    pub(super) fn is_long_task(&self) -> bool {
        lock(&self.state).requests.count > SHORT_REQUESTS
    }

    /// Counts a request for each `FETCH_KEYS` items of a scan.
    fn counted<T>(
        &self,
        items: impl Iterator<Item = Result<T>>,
    ) -> impl Iterator<Item = Result<T>> {
        items.enumerate().map(|(number, item)| {
            if number % FETCH_KEYS == 0 {
                lock(&self.state).requests.add(Instant::now())?;
            }
            item
        })
    }

    /// Returns the heads that were read since the last call.
    pub(super) fn take_heads(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut lock(&self.state).heads)
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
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
            state.requests.add(Instant::now())?;
            let expected = state.expected.by_ref().take(FETCH_KEYS - 1);
            let keys: Vec<_> = expected.chain([key.clone()]).collect();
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
        Box::new(self.counted(self.view.scan(range, direction)))
    }

    /// Reads a few keys ahead, and expects that the command reads their heads.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let mut keys = self.counted(self.view.scan_keys(range, direction));
        let state = &self.state;
        let pages = std::iter::from_fn(move || {
            let page: Vec<_> = keys.by_ref().take(64).collect();
            let heads: Vec<_> = page
                .iter()
                .flatten()
                .filter_map(keyspace::head_key_of)
                .collect();
            if !heads.is_empty() {
                lock(state).expected = Box::new(heads.into_iter());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_task_fails_at_its_deadline() {
        let early = Instant::now();
        let late = early + Duration::from_secs(5);
        let mut requests = Requests {
            count: 0,
            deadline: Some(late),
        };
        assert!((0..SHORT_REQUESTS).all(|_| requests.add(late).is_ok()));
        assert!(requests.add(early).is_ok());
        assert!(matches!(requests.add(late), Err(Error::TooSlow)));
    }
}
