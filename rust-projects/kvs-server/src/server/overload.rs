//! Limits the time for which the slow requests of many connections delay the other clients.
//!
//! A request that has waited for more than [`MAX_WAIT`] is *late*. The server executes a late request only if it is cheap, and otherwise replies
//! BUSY. This also applies to closed connections, because the server cannot know whether their requests are still wanted.
//!
//! A request that waits in the kernel or in the scheduler has no known arrival time. So after a slow burst, the server lets all connections read
//! their requests and enter a [`Queue`] before it executes the next burst.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use commands::keyspace;
use resp_server::coarse_time;
use storage::{Direction, EngineKind, Entries, Error, KeyRange, Keys, Reader, Result, Usage};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Waiting time after which a request is late.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(5);
/// Duration from which a burst is slow.
pub(super) const SLOW_BURST: Duration = Duration::from_millis(2);
/// Number of bytes that a late request may read, in addition to [`LATE_READ_FACTOR`] times its own size.
pub(super) const LATE_READ_BYTES: usize = 256 << 10;
const LATE_READ_FACTOR: usize = 16;

/// The connections that wait to execute a burst. Connections use the queue only shortly after a slow burst.
pub(super) struct Queue {
    turn: Semaphore,
    /// The [`coarse_time`] until which connections must enter the queue, in microseconds.
    used_until_us: AtomicU64,
}

impl Queue {
    pub(super) fn new() -> Self {
        Self {
            turn: Semaphore::new(1),
            used_until_us: AtomicU64::new(0),
        }
    }

    /// Returns true if a request that arrives at the [`coarse_time`] `now` must call [`Queue::wait`].
    pub(super) fn is_used(&self, now: Duration) -> bool {
        (now.as_micros() as u64) < self.used_until_us.load(Ordering::Relaxed)
    }

    /// Waits for the turn of this connection.
    pub(super) async fn wait(&self) -> Option<SemaphorePermit<'_>> {
        self.turn.acquire().await.ok()
    }

    /// Lets the other connections enter the queue after a slow burst that took `duration`. `turn` is the result of [`Queue::wait`], if any.
    pub(super) async fn admit_others(&self, turn: Option<SemaphorePermit<'_>>, duration: Duration) {
        let until_us = (coarse_time() + duration).as_micros() as u64;
        self.used_until_us.fetch_max(until_us, Ordering::Relaxed);
        let _turn = turn.or_else(|| self.turn.try_acquire().ok());
        tokio::task::yield_now().await;
    }
}

/// A reader for a late request. It fails once the request has read too much, so the request changes nothing.
pub(super) struct Limited<'a> {
    reader: &'a dyn Reader,
    limit: Limit<'a>,
}

#[derive(Clone, Copy)]
struct Limit<'a> {
    /// The counter to which the reader adds the bytes that it reads.
    read_bytes: &'a AtomicUsize,
    max_bytes: usize,
}

impl<'a> Limited<'a> {
    pub(super) fn new(
        reader: &'a dyn Reader,
        read_bytes: &'a AtomicUsize,
        request_bytes: usize,
    ) -> Self {
        let allowed = LATE_READ_BYTES + LATE_READ_FACTOR * request_bytes;
        let max_bytes = read_bytes.load(Ordering::Relaxed) + allowed;
        let limit = Limit {
            read_bytes,
            max_bytes,
        };
        Self { reader, limit }
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.limit.is_exceeded()
    }
}

impl Limit<'_> {
    fn is_exceeded(self) -> bool {
        self.read_bytes.load(Ordering::Relaxed) > self.max_bytes
    }

    fn check<T>(self, result: Result<T>) -> Result<T> {
        match self.is_exceeded() {
            // The client gets BUSY instead of this error.
            true => Err(Error::Backend {
                engine: EngineKind::Kvs,
                message: "a late request reads too much data".into(),
            }),
            false => result,
        }
    }
}

impl Reader for Limited<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.reader.get(key)?;
        // Count the whole length of a large value, because its gaps take time although they are not read.
        if let Some(len) = (value.as_ref()).and_then(|value| keyspace::chunked_len_in(key, value)) {
            self.limit.read_bytes.fetch_add(len, Ordering::Relaxed);
        }
        self.limit.check(Ok(value))
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let entries = self.reader.scan(range, direction);
        let limit = self.limit;
        Box::new(entries.map(move |entry| limit.check(entry)))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let keys = self.reader.scan_keys(range, direction);
        let limit = self.limit;
        Box::new(keys.map(move |key| limit.check(key)))
    }

    fn usage(&self, column: u8) -> Result<Usage> {
        self.reader.usage(column)
    }
}
