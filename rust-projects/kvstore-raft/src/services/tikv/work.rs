//! Functions that complete a request after its client has disconnected, that keep long reads from
//! blocking other tasks, and that limit the memory of requests.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use percolator::{Column, LockInfo};
use storage::{Direction, EngineKind, Entries, Error, KeyRange, Keys, Reader};
use tokio::sync::Semaphore;

use super::store::{Failure, Store};
use crate::system::run_blocking;
use crate::transport::connections::{client_has_gone, long_read_of_connection};

/// Maximum number of records that a request may read on an async thread. A longer read is started
/// again as blocking work.
const INLINE_READ_LIMIT: usize = 256;
/// Maximum time for which a request may read on an async thread.
const INLINE_READ_TIME: Duration = Duration::from_millis(5);
/// Maximum time for which a request may read.
const MAX_TIME: Duration = Duration::from_secs(10);
/// For the limit [`INLINE_READ_LIMIT`], a value counts as `1 + length / RECORD_BYTES` records.
const RECORD_BYTES: usize = 64 << 10;
/// Maximum size of the values that the running requests have read, and of their changes and
/// latches. A request may keep all of them in memory.
const MAX_BYTES: usize = 256 << 20;
/// Size in bytes up to which requests may together use twice [`MAX_BYTES`], so that large requests
/// do not delay them.
const MEDIUM_BYTES: usize = 1 << 20;
/// A request may always use this number of bytes, no matter how much the other requests use.
const MIN_BYTES: usize = 16 << 10;
/// Each record counts as at least this number of bytes, so that the limit on bytes also limits the
/// time of a request.
const MIN_RECORD_BYTES: usize = 32;
/// Only the part of a key beyond this length counts towards the read limit. So a scan can skip
/// millions of deleted keys of an ordinary length.
const SHORT_KEY_BYTES: usize = 256;

/// Runs a request to completion, even if the caller is cancelled.
pub(super) async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    match tokio::spawn(work).await {
        Ok(done) => done,
        Err(error) => Err(Failure::Broken(error.to_string())),
    }
}

/// Runs `work` on this thread with a limit of 256 records and 5 ms. If it needs more, starts it
/// again with [`run_blocking`], so that a long scan does not hold up other tasks. The number of
/// records is not known in advance: a scan for ten pairs may pass thousands of deleted ones. A long
/// read first waits for one of `permits`. Fails if the client disconnects meanwhile.
pub(super) async fn look<T, E: From<Error>>(
    permits: &Semaphore,
    view: &(dyn Reader + Send + Sync),
    work: impl Fn(&dyn Reader) -> Result<T, E>,
) -> Result<T, E> {
    if let Some(done) = read_inline(view, INLINE_READ_TIME, &work) {
        return done;
    }
    let _permit = permits.acquire().await;
    let deadline = &Deadline::after(Duration::MAX);
    let view = LimitedReader {
        view,
        may_read: |_| true,
        deadline,
    };
    let done = run_blocking(|| work(&view));
    allowed(!deadline.was_missed(), done)?
}

/// Runs `work`. Stops it and returns `None` if it reads more than [`INLINE_READ_LIMIT`] records, or
/// for longer than `max_time`.
fn read_inline<T, E>(
    view: &dyn Reader,
    max_time: Duration,
    work: impl Fn(&dyn Reader) -> Result<T, E>,
) -> Option<Result<T, E>> {
    let (records, deadline) = (AtomicUsize::new(0), &Deadline::after(max_time));
    let may_read = |bytes| add(&records, 1 + bytes / RECORD_BYTES) <= INLINE_READ_LIMIT;
    let done = work(&LimitedReader {
        view,
        may_read,
        deadline,
    });
    (records.into_inner() <= INLINE_READ_LIMIT && !deadline.was_missed()).then_some(done)
}

/// One request's share of the memory budget of all requests. Dropping it releases the share.
pub(super) struct Memory {
    all_bytes: Arc<AtomicUsize>,
    own_bytes: AtomicUsize,
}

impl Memory {
    /// Adds `bytes` to the memory that this request uses.
    ///
    /// # Errors
    /// [`Failure::ReplyTooLong`] if the request uses too much, [`Failure::Busy`] if all requests
    /// together do.
    pub(super) fn add(&self, bytes: usize) -> Result<(), Failure> {
        let (own, all) = (add(&self.own_bytes, bytes), add(&self.all_bytes, bytes));
        if own > MAX_BYTES {
            Err(Failure::ReplyTooLong)
        } else if (own > MEDIUM_BYTES && all > MAX_BYTES)
            || (own > MIN_BYTES && all > 2 * MAX_BYTES)
        {
            Err(Failure::Busy)
        } else {
            Ok(())
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let own_bytes = *self.own_bytes.get_mut();
        self.all_bytes.fetch_sub(own_bytes, Ordering::Relaxed);
    }
}

/// Runs `work` as [`look`] does, and limits the bytes that it reads and its time. A long read first
/// waits for one of `permits`.
///
/// # Errors
/// Errors of [`Memory::add`] and of `work`; [`Failure::ReplyTooLong`] after reading for
/// [`MAX_TIME`]; [`Failure::Busy`] after waiting for [`MAX_TIME`] behind the reads of other
/// connections.
pub(super) async fn look_in_turn<T>(
    store: &Store,
    permits: &Semaphore,
    view: &(dyn Reader + Send + Sync),
    work: impl Fn(&dyn Reader) -> Result<T, Failure>,
) -> Result<(T, Memory), Failure> {
    let work = |view: &dyn Reader| limited(view, &store.used_bytes, MAX_TIME, &work);
    if let Some(done) = read_inline(view, INLINE_READ_TIME, work) {
        return done;
    }
    let _open = store.open_reads.try_acquire().map_err(|_| Failure::Busy)?;
    let _own = long_read_of_connection().await;
    let permit = tokio::time::timeout(MAX_TIME, permits.acquire()).await;
    let _permit = permit.map_err(|_| Failure::Busy)?;
    run_blocking(|| work(view))
}

/// Runs `work`, and stops it if it reads too much or for longer than `max_time`. `all_bytes` counts
/// the memory of all running requests.
fn limited<T>(
    view: &dyn Reader,
    all_bytes: &Arc<AtomicUsize>,
    max_time: Duration,
    work: impl Fn(&dyn Reader) -> Result<T, Failure>,
) -> Result<(T, Memory), Failure> {
    let memory = Memory {
        all_bytes: Arc::clone(all_bytes),
        own_bytes: AtomicUsize::new(0),
    };
    let (refusal, deadline) = (OnceLock::new(), &Deadline::after(max_time));
    let may_read = |bytes: usize| {
        let added = memory.add(bytes.max(MIN_RECORD_BYTES));
        added.map_err(|why| refusal.get_or_init(|| why)).is_ok()
    };
    let done = work(&LimitedReader {
        view,
        may_read,
        deadline,
    });
    match refusal.into_inner() {
        Some(why) => Err(why),
        None if deadline.was_missed() => Err(Failure::ReplyTooLong),
        None => Ok((done?, memory)),
    }
}

/// Adds `more` to a counter, and returns the sum.
fn add(counter: &AtomicUsize, more: usize) -> usize {
    counter.fetch_add(more, Ordering::Relaxed) + more
}

/// The time at which reading must stop. Reading stops earlier if the client disconnects.
struct Deadline {
    at: Option<Instant>,
    was_missed: AtomicBool,
}

impl Deadline {
    fn after(time: Duration) -> Self {
        Self {
            at: Instant::now().checked_add(time),
            was_missed: AtomicBool::new(false),
        }
    }

    /// Returns true if there is time for another read.
    fn allows(&self) -> bool {
        let is_missed = self.at.is_some_and(|at| Instant::now() >= at) || client_has_gone();
        self.was_missed.store(is_missed, Ordering::Relaxed);
        !is_missed
    }

    /// Returns true if a read was refused.
    fn was_missed(&self) -> bool {
        self.was_missed.load(Ordering::Relaxed)
    }
}

/// A reader that calls `may_read` with the length of each value and of each long key. It fails if
/// the result is false, or after the deadline.
struct LimitedReader<'a, F> {
    view: &'a dyn Reader,
    may_read: F,
    deadline: &'a Deadline,
}

impl<F: Fn(usize) -> bool + Sync> LimitedReader<'_, F> {
    /// Applies the limits to the records of a scan. `bytes` returns the size of a record.
    fn limit<'s, T: Send + 's>(
        &'s self,
        records: Records<'s, T>,
        bytes: fn(&T) -> usize,
    ) -> Records<'s, T> {
        let (may_read, deadline) = (&self.may_read, self.deadline);
        // A scan that finds nothing takes time too: it may skip many deleted keys.
        if !deadline.allows() {
            return Box::new(std::iter::once(Err(too_much())));
        }
        let check = move |record| allowed(may_read(bytes(&record)) && deadline.allows(), record);
        Box::new(records.map(move |record| record.and_then(check)))
    }
}

type Records<'a, T> = Box<dyn Iterator<Item = storage::Result<T>> + Send + 'a>;

/// Returns `record` if `is_allowed` is true, and an error otherwise.
fn allowed<T>(is_allowed: bool, record: T) -> storage::Result<T> {
    is_allowed.then_some(record).ok_or_else(too_much)
}

/// Returns the error of a refused read. No client sees it: the client has gone, or the function
/// that has set the limit replaces it.
fn too_much() -> Error {
    Error::Backend {
        engine: EngineKind::Kvs,
        message: "the request reads too much".into(),
    }
}

impl<F: Fn(usize) -> bool + Sync> Reader for LimitedReader<'_, F> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        let value = self.view.get(key)?;
        let bytes = value.as_ref().map_or(0, Bytes::len);
        allowed((self.may_read)(bytes) && self.deadline.allows(), value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.limit(self.view.scan(range, direction), |(key, value)| {
            match key.first() == Some(&Column::Lock.byte()) {
                // The request may keep a description of each lock.
                true => size_of::<LockInfo>() + key.len() + value.len(),
                false => key.len().saturating_sub(SHORT_KEY_BYTES) + value.len(),
            }
        })
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        self.limit(self.view.scan_keys(range, direction), |key| {
            key.len().saturating_sub(SHORT_KEY_BYTES)
        })
    }

    fn approximate_size(&self, range: &KeyRange) -> storage::Result<u64> {
        self.view.approximate_size(range)
    }
}

#[cfg(test)]
mod tests {
    use storage::{Batch, Engine, MemoryEngine};
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn only_long_reads_run_as_blocking_work() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        for key in 0..1000_u32 {
            batch.put(key.to_be_bytes().to_vec(), b"v".to_vec());
        }
        engine.write(&batch).unwrap();
        let count = |most: usize| {
            move |view: &dyn Reader| {
                let entries = view.scan(&KeyRange::all(), Direction::Forward);
                let keys = entries.take(most).collect::<storage::Result<Vec<_>>>()?;
                Ok::<_, Error>(keys.len())
            }
        };
        let short = read_inline(&engine, test_support::DEADLINE, count(INLINE_READ_LIMIT));
        assert_eq!(short.unwrap().unwrap(), INLINE_READ_LIMIT);
        assert!(
            read_inline(
                &engine,
                test_support::DEADLINE,
                count(INLINE_READ_LIMIT + 1)
            )
            .is_none()
        );
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let permits = Semaphore::new(0);
            let mut all = std::pin::pin!(look(&permits, &engine, count(usize::MAX)));
            let at_once = tokio::time::timeout(Duration::ZERO, &mut all);
            assert!(at_once.await.is_err(), "a long read needs a place");
            permits.add_permits(1);
            assert_eq!(all.await.unwrap(), 1000);
        });
    }

    #[test]
    fn scanned_locks_count_with_their_descriptions() {
        use percolator::{Lock, LockKind, MvccReader, Timestamp, lock_key, scan_locks};

        let (engine, used_bytes) = (MemoryEngine::new(), Arc::default());
        let lock = Lock::new(LockKind::Pessimistic, Timestamp(1), "p".into(), 0);
        engine.put(&lock_key(&[b'k'; 200]), &lock.encode()).unwrap();
        let scan = |view: &dyn Reader| {
            let all = KeyRange::all();
            Ok(scan_locks(MvccReader::new(view), &all, Timestamp::MAX, 10)?)
        };
        let _kept = limited(&engine, &used_bytes, test_support::DEADLINE, scan).unwrap();
        assert!(used_bytes.load(Ordering::Relaxed) > size_of::<LockInfo>() + 200);
    }

    #[test]
    fn scans_that_find_nothing_stop_at_the_time_limit() {
        let (engine, max_time) = (MemoryEngine::new(), Duration::from_millis(1));
        let scans = |view: &dyn Reader| {
            let start = Instant::now();
            while start.elapsed() < test_support::DEADLINE {
                let mut entries = view.scan(&KeyRange::all(), Direction::Forward);
                entries.next().transpose()?;
            }
            Ok::<_, Failure>(())
        };
        assert!(read_inline(&engine, max_time, scans).is_none());
        let stopped = limited(&engine, &Arc::default(), max_time, scans);
        assert!(matches!(stopped, Err(Failure::ReplyTooLong)));
    }

    #[tokio::test]
    async fn long_read_stops_when_its_client_has_gone() {
        let engine = MemoryEngine::new();
        let request = async |disconnect: &dyn Fn()| {
            look(&Semaphore::new(1), &engine, |view| {
                for _ in 0..1000 {
                    view.get(b"k")?;
                }
                disconnect();
                view.get(b"k")
            })
            .await
        };
        let read = crate::transport::connections::tests::as_client(request).await;
        assert!(matches!(read, Some(Err(_))), "{read:?}");
    }
}
