//! The limits on one request, and the reader that counts its work.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::{Error, RequestMemory, Result, SMALLER_STEPS, ScriptLimits, TooLarge, keyspace};
use storage::{Direction, Entries, KeyRange, Keys, Limits, Reader, Usage};

use crate::Request;

/// Maximum memory of a script in a short read, in bytes. It includes the garbage of earlier
/// scripts.
const SHORT_SCRIPT_BYTES: usize = 16 << 20;
/// Minimum length in bytes of a value that an error about memory names as its cause.
const LARGE_VALUE_BYTES: usize = 1 << 20;
/// Number of bytes added to each record that is read, because even a small record takes time.
const RECORD_BYTES: usize = 256;

/// The limits on one request. Above a limit, it fails and changes nothing.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Limits on the length of a key, of a value, and of all changed keys and values together.
    pub limits: Limits,
    /// Maximum memory of the reply, in bytes.
    pub reply_bytes: usize,
    /// Number of copies that the backend makes of the changes, on their way to the disk.
    pub write_copies: usize,
    /// Maximum number of bytes to read. Each record counts as its size plus 256 bytes.
    pub read_bytes: usize,
    /// Time after which the request may read no further record.
    pub read_time: Option<Duration>,
    /// The limits on scripts, and on the time of a transaction.
    pub scripts: ScriptLimits,
    /// The end of the message of each [`Error::OverBudget`]. It names the options for the limits.
    pub advice: &'static str,
    /// Returns the time since a fixed moment. A simulator passes a constant.
    pub clock: fn() -> Duration,
}

impl Default for Budget {
    /// Returns the default limits of the engines, and no limit on replies and reads.
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            reply_bytes: usize::MAX,
            write_copies: 1,
            read_bytes: usize::MAX,
            read_time: None,
            scripts: ScriptLimits::default(),
            advice: "",
            clock: crate::coarse_time,
        }
    }
}

impl Budget {
    /// Maximum number of bytes that a short read reads, and that it returns.
    pub const SHORT_BYTES: usize = 1 << 20;
    /// Maximum size of a reply while the clients use too much memory. A larger one must wait.
    pub const SMALL_REPLY_BYTES: usize = 16 << 10;
    /// Maximum time of a short read whose work is not proportional to its bytes.
    pub const SHORT_TIME: Duration = Duration::from_millis(5);

    /// Returns the budget of a server whose clients may use `memory_bytes` together. A reply may
    /// take half of that, because the server needs a copy of it. One more MiB is added, so that a
    /// value of this size fits together with its key.
    pub fn within(memory_bytes: usize, engine: Limits) -> Self {
        Self {
            limits: Limits {
                batch_bytes: engine.batch_bytes.min(memory_bytes),
                ..engine
            },
            reply_bytes: memory_bytes / 2 + (1 << 20),
            advice: " (--max-client-memory-mib raises this limit, for changes up to about 1 GiB)",
            ..Self::default()
        }
    }

    /// Returns the part of this budget that `read` may use while other clients wait for it. If it
    /// [exceeds](Error::exceeds_budget) this part, it is a long read.
    #[inline]
    #[must_use]
    pub fn shortened(&self, read: &Request) -> Self {
        Self {
            reply_bytes: self.reply_bytes.min(Self::SHORT_BYTES),
            read_bytes: Self::SHORT_BYTES,
            read_time: read.can_be_slow().then_some(Self::SHORT_TIME),
            scripts: ScriptLimits {
                time: self.scripts.time.min(Self::SHORT_TIME),
                memory_bytes: self.scripts.memory_bytes.min(SHORT_SCRIPT_BYTES),
                ..self.scripts
            },
            ..*self
        }
    }

    #[inline]
    pub(crate) fn check_size(&self, reply_bytes: usize, written_bytes: usize) -> Result<()> {
        if reply_bytes > self.reply_bytes {
            Err(exceeded(format_args!(
                "the request would return more than {} bytes",
                self.reply_bytes
            )))
        } else if written_bytes > self.limits.batch_bytes {
            Err(exceeded(format_args!(
                "{} more than {} bytes",
                TooLarge::Changes,
                self.limits.batch_bytes
            )))
        } else {
            Ok(())
        }
    }

    pub(crate) fn check_transaction_time(&self, began: Duration) -> Result<()> {
        if (self.clock)().saturating_sub(began) > self.scripts.time {
            return Err(Error::Timeout(self.scripts.time));
        }
        Ok(())
    }
}

#[cold]
fn exceeded(problem: std::fmt::Arguments<'_>) -> Error {
    Error::OverBudget(format!(
        "{problem}; nothing was done, ask for less at a time"
    ))
}

/// Returns the length of the argument that makes up most of `request`, if it is large.
fn large_value_len(request: &Request) -> Option<usize> {
    let args = request.calls().iter().flat_map(|call| &call.args);
    let len = args.map(Bytes::len).max()?;
    (len >= LARGE_VALUE_BYTES && len > request.memory_bytes() / 2).then_some(len)
}

/// Counts the reads of one request.
pub(crate) struct Meter<'a> {
    budget: &'a Budget,
    memory: &'a RequestMemory<'a>,
    /// The memory that was free when the request needed more, in bytes.
    lacked_memory: OnceLock<u64>,
    deadline: Option<Duration>,
    /// Atomic only because scans are `Send`. A request runs on one thread.
    read_bytes: AtomicUsize,
}

impl Meter<'_> {
    pub(crate) fn read_bytes(&self) -> usize {
        self.read_bytes.load(Relaxed)
    }

    #[inline(always)]
    fn count(&self, bytes: usize) -> storage::Result<()> {
        let total = self.read_bytes() + RECORD_BYTES + bytes;
        self.read_bytes.store(total, Relaxed);

        let is_late = self.deadline.is_some_and(|at| (self.budget.clock)() > at);
        if total > self.budget.read_bytes || is_late {
            return Err(storage::Error::TooSlow);
        }

        self.memory.check().map_err(|error| self.note(&error))
    }

    /// Turns a failed check of the memory into the error of a read.
    #[cold]
    fn note(&self, error: &Error) -> storage::Error {
        if let Error::TooLittleMemory(free_bytes) = *error {
            let _ = self.lacked_memory.set(free_bytes);
        }
        storage::Error::TooSlow
    }

    /// Adds the budget's advice to an error of `request` about its limits.
    pub(crate) fn explain(&self, error: Error, request: &Request) -> Error {
        let advice = self.budget.advice;
        match self.name_limit(error) {
            // The script usually belongs to a framework, so its user cannot change its commands.
            Error::OverBudget(text) if request.has_script() => {
                Error::OverBudget(format!("{text}{advice}. {SMALLER_STEPS}"))
            }
            Error::OverBudget(text) => Error::OverBudget(text + advice),
            // Batches do not help with a single value.
            Error::TooLittleMemory(free_bytes) if let Some(len) = large_value_len(request) => {
                Error::OverBudget(format!(
                    "a value of {len} bytes and its copies need more than the {} MiB of memory that are free; nothing was done, raise --max-memory, delete keys or split the value",
                    free_bytes >> 20
                ))
            }
            other => other,
        }
    }

    /// Names the limit if `error` comes from this meter. A reader can only return storage errors.
    fn name_limit(&self, error: Error) -> Error {
        if !matches!(error, Error::Storage(storage::Error::TooSlow)) {
            error
        } else if let Some(&free_bytes) = self.lacked_memory.get() {
            Error::TooLittleMemory(free_bytes)
        } else if self.read_bytes() > self.budget.read_bytes {
            exceeded(format_args!(
                "the request would read more than {} bytes",
                self.budget.read_bytes
            ))
        } else if let Some(time) = self.budget.read_time {
            exceeded(format_args!(
                "the request would read for more than {time:.0?}"
            ))
        } else {
            error
        }
    }
}

/// A reader that fails once a request has used up its budget.
pub(crate) struct Metered<'a> {
    reader: &'a dyn Reader,
    now: StoreTime,
    pub(crate) meter: Meter<'a>,
    /// See [`crate::Effects::expired_from_ms`].
    pub(crate) expired_from_ms: AtomicU64,
}

impl<'a> Metered<'a> {
    #[inline]
    pub(crate) fn new(
        reader: &'a dyn Reader,
        now: StoreTime,
        budget: &'a Budget,
        memory: &'a RequestMemory<'a>,
    ) -> Self {
        let meter = Meter {
            budget,
            memory,
            lacked_memory: OnceLock::new(),
            deadline: budget
                .read_time
                .map(|time| (budget.clock)().saturating_add(time)),
            read_bytes: AtomicUsize::new(0),
        };
        Self {
            reader,
            now,
            meter,
            expired_from_ms: AtomicU64::new(0),
        }
    }

    /// Counts the read of a record.
    #[inline]
    fn count(&self, key: &[u8], value: Option<&Bytes>) -> storage::Result<()> {
        note_expiry(&self.expired_from_ms, self.now, key, value);
        self.meter.count(value.map_or(0, Bytes::len))
    }

    /// Counts a read that passes `keys` keys without returning them.
    fn count_skipped(&self, keys: usize) -> storage::Result<()> {
        let scanned = if self.counts_fast() { 0 } else { keys };
        self.meter.count(scanned * RECORD_BYTES)
    }
}

/// If a record is an expired key, raises `expired_from_ms` to the time at which it expired.
#[inline]
fn note_expiry(expired_from_ms: &AtomicU64, now: StoreTime, key: &[u8], value: Option<&Bytes>) {
    let expiry = value.and_then(|value| keyspace::expiry_in(key, value));
    if let Some(at) = expiry.filter(|&at| now.has_passed(at)) {
        // The remaining time is negative here. A key still exists during the millisecond of its
        // expiry, so it counts as expired one millisecond later.
        let from_ms = now
            .steady_ms
            .saturating_add_signed(now.remaining_ms(at) + 1);
        expired_from_ms.fetch_max(from_ms, Relaxed);
    }
}

impl Reader for Metered<'_> {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        #[cfg(debug_assertions)]
        assert_ne!(crate::TEST_PANIC_KEY.get(), Some(&key));

        let value = self.reader.get(key)?;
        self.count(key, value.as_ref())?;
        Ok(value)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> storage::Result<Vec<Option<Bytes>>> {
        let values = self.reader.multi_get(keys)?;
        for (key, value) in keys.iter().zip(&values) {
            self.count(key, value.as_ref())?;
        }
        Ok(values)
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        self.reader.prefetch(keys);
    }

    fn contains(&self, key: &[u8]) -> storage::Result<bool> {
        self.meter.count(0)?;
        self.reader.contains(key)
    }

    fn value_len(&self, key: &[u8]) -> storage::Result<Option<usize>> {
        self.meter.count(0)?;
        self.reader.value_len(key)
    }

    fn scan(&self, range: &KeyRange, direction: Direction) -> Entries<'_> {
        let (meter, expired_from_ms, now) = (&self.meter, &self.expired_from_ms, self.now);
        Box::new(self.reader.scan(range, direction).map(move |entry| {
            let (key, value) = entry?;
            note_expiry(expired_from_ms, now, &key, Some(&value));
            meter.count(key.len() + value.len())?;
            Ok((key, value))
        }))
    }

    fn scan_keys(&self, range: &KeyRange, direction: Direction) -> Keys<'_> {
        let meter = &self.meter;
        Box::new(self.reader.scan_keys(range, direction).map(move |key| {
            let key = key?;
            meter.count(key.len())?;
            Ok(key)
        }))
    }

    fn value_lens(&self, range: &KeyRange) -> storage::Result<Vec<(Bytes, usize)>> {
        // The keys are loaded all at once, so reserve their memory first. On a remote store,
        // counting them would take as long as loading them.
        let memory = self.meter.memory;
        if memory.has_local_index() {
            let keys = self.reader.count_keys(range)? as usize;
            let reserved = memory.check_with(keys * RECORD_BYTES);
            reserved.map_err(|error| self.meter.note(&error))?;
        }

        let lens = self.reader.value_lens(range)?;
        for (key, _) in &lens {
            self.meter.count(key.len())?;
        }
        Ok(lens)
    }

    fn nth_key(
        &self,
        range: &KeyRange,
        direction: Direction,
        skipped: usize,
    ) -> storage::Result<Option<Bytes>> {
        self.count_skipped(skipped)?;
        self.reader.nth_key(range, direction, skipped)
    }

    fn count_keys(&self, range: &KeyRange) -> storage::Result<u64> {
        let keys = self.reader.count_keys(range)?;
        self.count_skipped(keys as usize)?;
        Ok(keys)
    }

    fn counts_fast(&self) -> bool {
        self.reader.counts_fast()
    }

    fn usage(&self, column: u8) -> storage::Result<Usage> {
        self.meter.count(0)?;
        self.reader.usage(column)
    }
}
