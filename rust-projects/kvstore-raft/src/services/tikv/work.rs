//! Functions that complete a request after its client has disconnected, that keep long reads from blocking other tasks, and that
//! limit the memory of requests.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use storage::{Direction, EngineKind, Entries, Error, KeyRange, Keys, Reader};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::store::Failure;

/// Maximum number of records that a request may read on an async thread. A longer read is started again as blocking work.
const GLANCE: usize = 256;
/// For the limit [`GLANCE`], a value counts as `1 + length / RECORD_BYTES` records.
const RECORD_BYTES: usize = 64 << 10;
/// Maximum size of the values that the running requests have read, and of their changes. A request may keep all of them in memory.
const MAX_BYTES: usize = 256 << 20;
/// A request may always use this number of bytes, no matter how much the other requests use.
const MIN_BYTES: usize = 1 << 20;
/// Each record counts as at least this number of bytes, so that the limit on bytes also limits the time of a request.
const MIN_RECORD_BYTES: usize = 32;
/// Only the part of a key beyond this length counts towards the read limit. So a scan can skip millions of deleted keys of an ordinary
/// length.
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

/// Runs work that may read any number of records. Other tasks continue meanwhile, such as those that send heartbeats to the peers.
pub(super) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(work),
        // A runtime with a single thread is used only by tests.
        _ => work(),
    }
}

/// Runs `work` on this thread with a limit of 256 records. If it needs more, starts it again with [`run_blocking`], so that a long scan
/// does not hold up other tasks. The number of records is not known in advance: a scan for ten pairs may pass thousands of deleted ones.
pub(super) fn look<T, E>(
    view: &dyn Reader,
    work: impl Fn(&dyn Reader) -> Result<T, E>,
) -> Result<T, E> {
    let records = AtomicUsize::new(0);
    let may_read = |bytes| add(&records, 1 + bytes / RECORD_BYTES) <= GLANCE;
    let done = work(&LimitedReader { view, may_read });
    if records.into_inner() <= GLANCE {
        return done;
    }
    drop(done);
    run_blocking(|| work(view))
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
    /// [`Failure::ReplyTooLong`] if the request uses too much, [`Failure::Busy`] if all requests together do.
    pub(super) fn add(&self, bytes: usize) -> Result<(), Failure> {
        let (own, all) = (add(&self.own_bytes, bytes), add(&self.all_bytes, bytes));
        if own > MAX_BYTES {
            Err(Failure::ReplyTooLong)
        } else if own > MIN_BYTES && all > MAX_BYTES {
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

/// Runs `work` as [`look`] does, and limits the bytes that it reads. `all_bytes` counts the memory of all running requests.
///
/// # Errors
/// Errors of [`Memory::add`] and of `work`.
pub(super) fn look_limited<T>(
    view: &dyn Reader,
    all_bytes: &Arc<AtomicUsize>,
    work: impl Fn(&dyn Reader) -> Result<T, Failure>,
) -> Result<(T, Memory), Failure> {
    look(view, |view| {
        let memory = Memory {
            all_bytes: Arc::clone(all_bytes),
            own_bytes: AtomicUsize::new(0),
        };
        let refusal = OnceLock::new();
        let may_read = |bytes: usize| {
            let added = memory.add(bytes.max(MIN_RECORD_BYTES));
            added.map_err(|why| refusal.get_or_init(|| why)).is_ok()
        };
        let done = work(&LimitedReader { view, may_read });
        refusal
            .into_inner()
            .map_or(done, Err)
            .map(|done| (done, memory))
    })
}

/// Adds `more` to a counter, and returns the sum.
fn add(counter: &AtomicUsize, more: usize) -> usize {
    counter.fetch_add(more, Ordering::Relaxed) + more
}

/// A reader that calls `may_read` with the length of each value and of each long key, and fails if the result is false.
struct LimitedReader<'a, F> {
    view: &'a dyn Reader,
    may_read: F,
}

/// Returns `record` if `is_allowed` is true, and an error otherwise.
fn allowed<T>(is_allowed: bool, record: T) -> storage::Result<T> {
    // No client sees this error: the function that has set the limit replaces it.
    is_allowed.then_some(record).ok_or_else(|| Error::Backend {
        engine: EngineKind::Kvs,
        message: "the request reads too much".into(),
    })
}

impl<F: Fn(usize) -> bool + Sync> Reader for LimitedReader<'_, F> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        let value = self.view.get(key)?;
        allowed((self.may_read)(value.as_ref().map_or(0, Bytes::len)), value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let (entries, may_read) = (self.view.scan(range, direction), &self.may_read);
        let bytes =
            |(key, value): &(Bytes, Bytes)| key.len().saturating_sub(SHORT_KEY_BYTES) + value.len();
        Box::new(
            entries
                .map(move |entry| entry.and_then(|entry| allowed(may_read(bytes(&entry)), entry))),
        )
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let (keys, may_read) = (self.view.scan_keys(range, direction), &self.may_read);
        let bytes = |key: &Bytes| key.len().saturating_sub(SHORT_KEY_BYTES);
        Box::new(keys.map(move |key| key.and_then(|key| allowed(may_read(bytes(&key)), key))))
    }

    fn approximate_size(&self, range: &KeyRange) -> storage::Result<u64> {
        self.view.approximate_size(range)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::mpsc;
    use std::time::Duration;

    use storage::{Batch, Engine, MemoryEngine};
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn blocking_work_does_not_stop_other_tasks() {
        let runtime = Builder::new_multi_thread().worker_threads(1).build();
        let (sender, receiver) = mpsc::channel();
        let work = async move {
            tokio::spawn(async move { sender.send("it went on") });
            run_blocking(|| receiver.recv_timeout(Duration::from_secs(30)))
        };
        let runtime = runtime.unwrap();
        let told = runtime.block_on(runtime.spawn(work)).unwrap();
        assert_eq!(told, Ok("it went on"));
    }

    #[test]
    fn only_long_reads_run_as_blocking_work() {
        let engine = MemoryEngine::new();
        let mut batch = Batch::new();
        for key in 0..1000_u32 {
            batch.put(key.to_be_bytes().to_vec(), b"v".to_vec());
        }
        engine.write(&batch).unwrap();
        let runtime = Builder::new_current_thread().build().unwrap();
        let count = |most: usize| {
            let times = Cell::new(0);
            let counted = look(&engine, |view| {
                times.set(times.get() + 1);
                let entries = view.scan(&KeyRange::all(), Direction::Forward);
                let keys = entries.take(most).collect::<storage::Result<Vec<_>>>()?;
                Ok::<_, Error>(keys.len())
            });
            (counted.unwrap(), times.get())
        };
        runtime.block_on(async {
            assert_eq!(count(GLANCE), (GLANCE, 1));
            assert_eq!(count(GLANCE + 1), (GLANCE + 1, 2));
            assert_eq!(count(usize::MAX), (1000, 2));
        });
    }
}
