//! The reader of one transaction. It fetches many keys with one request, and remembers the keys
//! that commands have read.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::{Database, keyspace};
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use storage_tikv::{MAX_BATCH_KEYS, MAX_KEY_BYTES, View};

use super::{FULL_BYTES, TIMEOUT};

/// Maximum number of keys that are fetched together.
const FETCH_KEYS: usize = 256;
/// Number of keys that are fetched together if their values may be large. With 64 KiB each, they
/// fill a transaction.
const FEW_KEYS: usize = 16;
/// Number of keys that are fetched together with [`Prefetch::Few`].
const FEWEST_KEYS: usize = 4;
/// Size of the fetched values, in bytes, at which the reader forgets them.
const MAX_CACHED_BYTES: usize = 16 << 20;
/// Number of requests to the cluster above which a task is long. The time limit of a long task
/// includes its time in the queue. A short task may always read for [`TIMEOUT`], so that it
/// survives an election.
const SHORT_REQUESTS: usize = 256;
/// Maximum number of requests for a task that has used up its time in the queue.
pub(super) const CHEAP_REQUESTS: usize = 16;
/// Reading this many bytes counts as one request.
const BYTES_PER_REQUEST: usize = 16 << 10;
/// Number of bytes above which the reads of a task are large.
const LARGE_READ_BYTES: usize = 4 << 20;
/// Time after which a transaction takes no further task, if it has sent more than
/// [`SHARED_REQUESTS`].
const FULL_READ_TIME: Duration = Duration::from_millis(500);
/// Number of requests that fetch the keys of a full transaction. Ending a transaction earlier would
/// only add load to a slow cluster.
const SHARED_REQUESTS: usize = 4;

/// How many of the expected keys a reader fetches together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Prefetch {
    Many,
    /// For a server that is behind with its tasks: the reader looks at the size of a few values
    /// before it fetches many.
    FewAtFirst,
    /// For a transaction that must need little memory.
    Few,
}

pub(super) struct TransactionReader<'a> {
    view: &'a View,
    prefetch: Prefetch,
    /// Waits, at most until a deadline, until a large read may continue. Returns false if it may
    /// not.
    admit_large: &'a (dyn Fn(Instant) -> bool + Sync),
    began: Instant,
    state: Mutex<State<'a>>,
}

struct State<'a> {
    cache: HashMap<Bytes, Option<Bytes>>,
    cached_bytes: usize,
    /// Keys that commands will probably read next. They are fetched together with the next key
    /// that is missing.
    expected: Box<dyn Iterator<Item = Bytes> + Send + 'a>,
    /// Number of keys for the next fetch.
    fetch_keys: usize,
    /// The metadata records that were read. Each change of a key writes its metadata, so locks on
    /// the metadata also protect the other records.
    metadata_keys: BTreeSet<Bytes>,
    requests: Requests,
    /// Size of all values that were fetched, including the forgotten ones.
    fetched_bytes: usize,
    /// Number of requests that all tasks have sent.
    sent_requests: usize,
    /// True if a request for expected keys has failed.
    has_prefetch_failed: bool,
}

impl State<'_> {
    fn count_request(&mut self) -> Result<()> {
        self.sent_requests += 1;
        self.requests.add(Instant::now())
    }
}

/// The requests to the cluster that the current task has sent.
#[derive(Default)]
struct Requests {
    count: usize,
    /// Number of requests above which the task is long.
    max_short: usize,
    /// The deadline if the task is long.
    deadline: Option<Instant>,
    short_deadline: Option<Instant>,
    /// Size of the keys and values that the task has read, without chunks.
    bytes: usize,
    /// Total length of the values with chunks whose metadata the task has read.
    chunked_bytes: usize,
    /// Time for which the task has waited for the large reads of other transactions.
    waited: Duration,
}

impl Requests {
    fn new(now: Instant, max_time: Duration) -> Self {
        Self {
            max_short: if max_time.is_zero() {
                CHEAP_REQUESTS
            } else {
                SHORT_REQUESTS
            },
            deadline: Some(now + max_time),
            short_deadline: Some(now + TIMEOUT),
            ..Self::default()
        }
    }

    fn is_long(&self) -> bool {
        self.count > self.max_short
    }

    /// Counts the bytes of a value. The metadata of a large value counts for all its chunks.
    fn add_value(&mut self, key: &[u8], value: &Bytes) {
        let chunked = keyspace::chunked_len_in(key, value);
        self.count += chunked.unwrap_or(value.len()) / BYTES_PER_REQUEST;
        self.bytes += key.len() + value.len();
        self.chunked_bytes += chunked.unwrap_or(0);
    }

    /// Counts a request at the time `now`. Fails if the task has reached its deadline.
    fn add(&mut self, now: Instant) -> Result<()> {
        self.count += 1;
        self.check(now)
    }

    /// Fails if the task has reached its deadline at the time `now`.
    fn check(&self, now: Instant) -> Result<()> {
        let deadline = if self.is_long() {
            self.deadline
        } else {
            self.short_deadline
        };
        if deadline.is_some_and(|deadline| now >= deadline) {
            return Err(Error::TooSlow);
        }
        Ok(())
    }
}

impl<'a> TransactionReader<'a> {
    /// Creates a reader that fetches the `expected` keys in advance.
    pub(super) fn new(
        view: &'a View,
        expected: impl Iterator<Item = Bytes> + Send + 'a,
        prefetch: Prefetch,
        admit_large: &'a (dyn Fn(Instant) -> bool + Sync),
    ) -> Self {
        Self {
            view,
            prefetch,
            admit_large,
            began: Instant::now(),
            state: Mutex::new(State {
                cache: HashMap::new(),
                cached_bytes: 0,
                expected: Box::new(expected),
                fetch_keys: match prefetch {
                    Prefetch::Many => FETCH_KEYS,
                    Prefetch::FewAtFirst => FEW_KEYS,
                    Prefetch::Few => FEWEST_KEYS,
                },
                metadata_keys: BTreeSet::new(),
                requests: Requests::default(),
                fetched_bytes: 0,
                sent_requests: 0,
                has_prefetch_failed: false,
            }),
        }
    }

    /// Starts a task. If it is long, its reads fail with [`Error::TooSlow`] after `max_time`.
    pub(super) fn start_task(&self, max_time: Duration) {
        lock(&self.state).requests = Requests::new(Instant::now(), max_time);
    }

    /// Returns the view for one request of the current task that this reader cannot send. Fails if
    /// the task has reached its deadline.
    pub(super) fn request(&self) -> Result<&'a View> {
        lock(&self.state).count_request()?;
        Ok(self.view)
    }

    /// Returns true if the current task has sent many requests.
    pub(super) fn is_long_task(&self) -> bool {
        lock(&self.state).requests.is_long()
    }

    /// Returns true if a request for expected keys has failed. These may belong to any task.
    pub(super) fn has_prefetch_failed(&self) -> bool {
        lock(&self.state).has_prefetch_failed
    }

    /// Returns true if the tasks have read more than the reader can keep, or for too long.
    pub(super) fn is_full(&self) -> bool {
        let max_bytes = match self.prefetch {
            Prefetch::Few => FULL_BYTES / 4,
            Prefetch::Many | Prefetch::FewAtFirst => MAX_CACHED_BYTES,
        };
        let state = lock(&self.state);
        state.fetched_bytes > max_bytes
            || (state.sent_requests > SHARED_REQUESTS && self.began.elapsed() >= FULL_READ_TIME)
    }

    /// Returns the time for which the current task has waited for the large reads of other
    /// transactions.
    pub(super) fn task_waited(&self) -> Duration {
        lock(&self.state).requests.waited
    }

    /// Waits for a permit if the task's reads are large with `more_bytes` further bytes.
    fn admit(&self, requests: &mut Requests, more_bytes: usize) -> Result<()> {
        if requests.bytes + more_bytes <= LARGE_READ_BYTES {
            return Ok(());
        }
        let began = Instant::now();
        let is_admitted = requests.deadline.is_none_or(self.admit_large);
        requests.waited += began.elapsed();
        is_admitted.then_some(()).ok_or(Error::TooSlow)
    }

    /// Counts a request for each `FETCH_KEYS` items of a scan, before it fetches them.
    fn counted<T>(
        &self,
        mut items: impl Iterator<Item = Result<T>>,
    ) -> impl Iterator<Item = Result<T>> {
        (0..).scan(false, move |has_failed, number| {
            if *has_failed {
                return None;
            }
            // Any item can need a request, because a page ends with its region.
            let checked = match number % FETCH_KEYS {
                0 => lock(&self.state).count_request(),
                _ => lock(&self.state).requests.check(Instant::now()),
            };
            *has_failed = checked.is_err();
            checked.err().map(Err).or_else(|| items.next())
        })
    }

    /// Returns the metadata keys that were read since the last call.
    pub(super) fn take_metadata_keys(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut lock(&self.state).metadata_keys)
    }
}

/// Returns the number of keys to fetch if their values are like `values`. A full transaction would
/// throw the others away.
fn keys_that_fit(values: &[Option<Bytes>]) -> usize {
    let bytes: usize = values.iter().flatten().map(Bytes::len).sum();
    (FULL_BYTES * values.len() / bytes.max(1)).clamp(FEW_KEYS, FETCH_KEYS)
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
        // An earlier fetch may have brought all values of a long task.
        state.requests.check(Instant::now())?;
        if !state.cache.contains_key(&key) {
            if state.cached_bytes > MAX_CACHED_BYTES {
                (state.cache, state.cached_bytes) = Default::default();
            }
            state.count_request()?;
            let expected = state.expected.by_ref().take(state.fetch_keys - 1);
            let keys: Vec<_> = expected.chain([key.clone()]).collect();
            let values = self
                .view
                .multi_get(&keys.iter().map(AsRef::as_ref).collect::<Vec<_>>())
                .inspect_err(|_| state.has_prefetch_failed = keys.len() > 1)?;
            if self.prefetch != Prefetch::Few {
                state.fetch_keys = keys_that_fit(&values);
            }
            for (key, value) in keys.into_iter().zip(values) {
                let bytes =
                    key.len() + value.as_ref().map_or(0, Bytes::len) + size_of::<[Bytes; 2]>();
                state.cached_bytes += bytes;
                state.fetched_bytes += bytes;
                state.cache.insert(key, value);
            }
        }
        let value = state.cache[&key].clone();
        if let Some(value) = &value {
            state.requests.add_value(&key, value);
        }
        self.admit(&mut state.requests, 0)?;
        // With more metadata records, a transaction cannot write anyway.
        if Database::of_value_key(&key).is_some() && state.metadata_keys.len() <= MAX_BATCH_KEYS {
            state.metadata_keys.insert(key);
        }
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Commands read chunks only with this method.
    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let requests = &mut lock(&self.state).requests;
        if let Err(error) = self.admit(requests, requests.chunked_bytes) {
            return Box::new(std::iter::once(Err(error)));
        }
        Box::new(self.counted(self.view.scan(range, direction)))
    }

    /// Reads a few keys ahead, and expects that the command reads their metadata.
    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let mut keys = self.counted(self.view.scan_keys(range, direction));
        let state = &self.state;
        let pages = std::iter::from_fn(move || {
            let page: Vec<_> = keys.by_ref().take(64).collect();
            let metadata_keys: Vec<_> = page
                .iter()
                .flatten()
                .filter_map(keyspace::metadata_key_of)
                .collect();
            if !metadata_keys.is_empty() {
                lock(state).expected = Box::new(metadata_keys.into_iter());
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
    fn only_a_long_task_loses_its_time_in_the_queue() {
        let early = Instant::now();
        let late = early + TIMEOUT / 2;
        let mut requests = Requests::new(early, late - early);
        assert!((0..SHORT_REQUESTS).all(|_| requests.add(late).is_ok()));
        assert!(requests.add(early).is_ok());
        assert!(matches!(requests.add(late), Err(Error::TooSlow)));
    }

    #[test]
    fn task_with_few_slow_requests_has_a_time_limit() {
        let now = Instant::now();
        let mut requests = Requests::new(now, TIMEOUT);
        assert!(requests.add(now + TIMEOUT / 2).is_ok());
        assert!(matches!(requests.add(now + TIMEOUT), Err(Error::TooSlow)));
    }

    #[test]
    fn large_values_are_fetched_in_small_groups() {
        let of_size = |bytes| keys_that_fit(&vec![Some(vec![0; bytes].into()); 16]);
        assert_eq!(
            [0, 100, 16 << 10, 64 << 10].map(of_size),
            [256, 256, 64, 16]
        );
    }

    #[test]
    fn task_without_time_cannot_read_the_chunks_of_a_large_value() {
        // The flag for chunks, then their id, the value's length, and the stored bytes.
        let numbers = [1_u64, 1 << 20, 1 << 20].map(u64::to_be_bytes);
        let metadata = [&[2], numbers.as_flattened()].concat();
        let now = Instant::now();
        let mut requests = Requests::new(now, Duration::ZERO);
        requests.add_value(&Database::default().value_key(b"large"), &metadata.into());
        assert!(matches!(requests.add(now), Err(Error::TooSlow)));
    }

    #[test]
    fn task_without_time_gets_only_a_few_requests() {
        let now = Instant::now();
        let mut requests = Requests::new(now, Duration::ZERO);
        assert!((0..CHEAP_REQUESTS).all(|_| requests.add(now).is_ok()));
        assert!(matches!(requests.add(now), Err(Error::TooSlow)));
    }
}
