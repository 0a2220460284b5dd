//! The admission control for the work of requests: a budget for each one, and a few threads for
//! those that read much.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use percolator::{Column, LockInfo};
use storage::{Direction, Entries, Error, KeyRange, Keys, Reader};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::failure::Failure;
use crate::system::run_blocking;

/// Maximum number of long reads that run at the same time. Each needs a thread.
pub(crate) const LONG_READ_THREADS: usize = 8;
/// Maximum number of long reads that wait or run. Each keeps a snapshot, and the engine has room
/// for only about twice as many versions of a key.
const MAX_OPEN_READS: usize = 8192;
/// Only the part of a key beyond this length counts towards a budget. So a scan can skip millions
/// of deleted keys of an ordinary length.
const SHORT_KEY_BYTES: usize = 256;

/// The limits on the reads of one request.
#[derive(Clone, Copy)]
struct Budget {
    bytes: usize,
    /// Each record counts as at least this number of bytes.
    record_bytes: usize,
    time: Duration,
}

/// The budget on an async thread: 256 records.
const INLINE_BUDGET: Budget = Budget {
    bytes: 4 << 20,
    record_bytes: 16 << 10,
    time: Duration::from_millis(5),
};
/// The budget of a client's request. It may also wait for a thread for this time.
const CLIENT_BUDGET: Budget = Budget {
    bytes: 256 << 20,
    record_bytes: 32,
    time: Duration::from_secs(10),
};

/// The origin of some work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Client,
    /// Garbage collection, expiry and the decision about a transaction. They must succeed on a full
    /// disk, and even if a key has very many versions, so they have no budget. Such a request must
    /// have few keys, each only once, and must not keep the values that it reads.
    Internal,
}

/// The queue for the threads that run long reads.
pub(super) struct Readers {
    /// A permit is never held across an `await`, so waiting for one cannot cause a deadlock.
    pub(super) threads: Semaphore,
    /// Each read that waits or runs has a clone.
    open: Arc<()>,
}

impl Readers {
    pub(super) fn new() -> Self {
        Self {
            threads: Semaphore::new(LONG_READ_THREADS),
            open: ().into(),
        }
    }

    /// Runs `work` on this thread. If it exceeds [`INLINE_BUDGET`], starts it again as blocking
    /// work, so that it does not hold up other tasks. The number of records is not known in
    /// advance: a scan for ten pairs may pass thousands of deleted ones.
    ///
    /// # Errors
    /// Those of `work`; [`Failure::ReplyTooLong`] above the budget; [`Failure::Busy`] if the queue
    /// is too long.
    pub(super) async fn run<T>(
        &self,
        class: Class,
        view: &(dyn Reader + Send + Sync),
        work: impl Fn(&dyn Reader) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if let Some(done) = run_within(INLINE_BUDGET, view, &work) {
            return done;
        }

        let open = Arc::clone(&self.open);
        if Arc::strong_count(&open) > MAX_OPEN_READS {
            return Err(Failure::Busy);
        }

        if class == Class::Internal {
            let _permit = self.threads.acquire().await;
            return run_blocking(|| work(view));
        }
        let permit = timeout(CLIENT_BUDGET.time, self.threads.acquire()).await;
        let _permit = permit.map_err(|_| Failure::Busy)?;
        run_blocking(|| run_within(CLIENT_BUDGET, view, work)).unwrap_or(Err(Failure::ReplyTooLong))
    }
}

/// Runs a request to completion, even if the caller is cancelled.
pub(super) async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    match tokio::spawn(work).await {
        Ok(done) => done,
        Err(error) => Err(Failure::Broken(error.to_string())),
    }
}

/// Runs `work`. Stops it and returns `None` if it exceeds `budget`.
fn run_within<T>(budget: Budget, view: &dyn Reader, work: impl Fn(&dyn Reader) -> T) -> Option<T> {
    let meter = &Meter {
        budget,
        began: Instant::now(),
        bytes: AtomicUsize::new(0),
        is_exceeded: AtomicBool::new(false),
    };
    let done = work(&Metered { view, meter });
    (!meter.is_exceeded.load(Relaxed)).then_some(done)
}

struct Meter {
    budget: Budget,
    began: Instant,
    bytes: AtomicUsize,
    is_exceeded: AtomicBool,
}

type Records<'a, T> = Box<dyn Iterator<Item = storage::Result<T>> + Send + 'a>;

impl Meter {
    fn check(&self) -> storage::Result<()> {
        if self.bytes.load(Relaxed) > self.budget.bytes || self.began.elapsed() > self.budget.time {
            self.is_exceeded.store(true, Relaxed);
            return Err(Error::TooSlow);
        }
        Ok(())
    }

    fn count(&self, bytes: usize) -> storage::Result<()> {
        self.bytes
            .fetch_add(bytes.max(self.budget.record_bytes), Relaxed);
        self.check()
    }

    /// Counts the records of a scan. `bytes` returns the size of a record.
    fn count_all<'a, T: Send + 'a>(
        &'a self,
        records: Records<'a, T>,
        bytes: fn(&T) -> usize,
    ) -> Records<'a, T> {
        // A scan that finds nothing takes time too: it may skip many deleted keys.
        if let Err(error) = self.check() {
            return Box::new(std::iter::once(Err(error)));
        }
        let count = move |record| self.count(bytes(&record)).map(|()| record);
        Box::new(records.map(move |record| record.and_then(count)))
    }
}

/// A reader that fails above a budget.
struct Metered<'a> {
    view: &'a dyn Reader,
    meter: &'a Meter,
}

impl Reader for Metered<'_> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        let value = self.view.get(key)?;
        self.meter.count(value.as_ref().map_or(0, Bytes::len))?;
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        self.meter
            .count_all(self.view.scan(range, direction), |(key, value)| {
                if key.first() == Some(&Column::Lock.byte()) {
                    // The request may keep a description of each lock.
                    size_of::<LockInfo>() + key.len() + value.len()
                } else {
                    key.len().saturating_sub(SHORT_KEY_BYTES) + value.len()
                }
            })
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let keys = self.view.scan_keys(range, direction);
        self.meter
            .count_all(keys, |key| key.len().saturating_sub(SHORT_KEY_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use storage::MemoryEngine;
    use test_support::DEADLINE;

    use super::*;

    #[test]
    fn only_short_reads_run_inline() {
        let budget = Budget {
            time: DEADLINE,
            ..INLINE_BUDGET
        };
        let fits = |count| {
            let read = |view: &dyn Reader| view.multi_get(&vec![&b"k"[..]; count]);
            run_within(budget, &MemoryEngine::new(), read).is_some()
        };
        assert_eq!([256, 257].map(fits), [true, false]);
    }

    #[test]
    fn scans_that_find_nothing_stop_at_the_time_limit() {
        let began = Instant::now();
        let scans = |view: &dyn Reader| {
            let is_empty = || {
                view.scan(&KeyRange::all(), Direction::Forward)
                    .next()
                    .is_none()
            };
            while is_empty() && began.elapsed() < DEADLINE {}
        };
        assert_eq!(run_within(INLINE_BUDGET, &MemoryEngine::new(), scans), None);
    }
}
