//! Removes expired keys from the cluster.
//!
//! A *sweep* scans the expiry entries, and removes their keys in separate, short transactions. Each
//! removed entry leaves a deleted record that slows down scans. So a frequent sweep reads only the
//! recent expiry times, and a rare sweep finds the keys that were missed or skipped.

use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::keyspace::{self, ExpiryList};
use rand::seq::SliceRandom;
use storage::{Batch, Direction, Error, KeyRange, Op, Reader};
use storage_tikv::{Changes, View};
use tokio::sync::Semaphore;

use super::reader::{Prefetch, TransactionReader};
use super::{GC_AGE, MAX_LOCK_AGE, Server, ServerError, spawn_loop};

/// Pause between two frequent sweeps.
const PAUSE: Duration = Duration::from_secs(1);
/// Overlap of two frequent sweeps, in milliseconds. A slow transaction can commit a key after its
/// expiry.
const OVERLAP_MS: u64 = 5000;
/// A range of at most this many milliseconds is not divided further. If its scan times out, it is
/// skipped.
const MIN_SCAN_MS: u64 = 2000;
/// Maximum number of entries that one transaction removes.
const STEP_ENTRIES: usize = 512;
/// Size of the entries that a sweep reads before it removes them, in bytes.
const PAGE_BYTES: usize = 256 << 10;
/// Once a frequent sweep has run this long, it slows down writes.
const LONG_SWEEP: Duration = Duration::from_secs(2);
/// Maximum time for which a client waits for a sweep.
const MAX_DELAY: Duration = Duration::from_secs(2);

/// Starts the threads for the frequent and the rare sweep.
pub(super) fn start(server: &Arc<Server>) -> Result<(), ServerError> {
    let (own, mut previous) = (Arc::clone(server), None);
    spawn_loop(PAUSE, move || {
        let mut sweep = Sweep::new(&own)?;
        sweep.slows_writes_from = Some(Instant::now() + LONG_SWEEP);
        let (now, since) = (sweep.now, *previous.get_or_insert(sweep.now));
        let steady_ms = now.steady_ms.saturating_sub(since.steady_ms);
        let unix_ms = now.unix_ms().saturating_sub(since.unix_ms());
        sweep.run(steady_ms.max(unix_ms) + OVERLAP_MS)?;
        previous = Some(now);
        Ok(())
    })?;
    let own = Arc::clone(server);
    spawn_loop(GC_AGE, move || Sweep::new(&own)?.run(u64::MAX))
}

struct Sweep<'a> {
    server: &'a Server,
    /// The view for the next scan.
    view: View,
    /// The time from which the ages of the entries are measured.
    now: StoreTime,
    slows_writes_from: Option<Instant>,
}

impl<'a> Sweep<'a> {
    fn new(server: &'a Server) -> commands::Result<Self> {
        let view = server.engine.view()?;
        Ok(Self {
            server,
            now: server.time_of(&view),
            view,
            slows_writes_from: None,
        })
    }

    fn slows_writes(&self) -> bool {
        self.slows_writes_from
            .is_some_and(|from| Instant::now() >= from)
    }

    /// Removes the keys that have expired in the last `max_age_ms` milliseconds.
    fn run(mut self, max_age_ms: u64) -> commands::Result<()> {
        ExpiryList::all().try_for_each(|list| self.sweep(list, 0..max_age_ms))
    }

    /// Removes the keys of `list` with the given ages. Divides the ages if their scan must pass too
    /// many deleted records.
    fn sweep(&mut self, list: ExpiryList, ages_ms: Range<u64>) -> commands::Result<()> {
        let mut rest = list.range(self.now, ages_ms.clone());
        let is_complete = self.remove_range(&mut rest);
        if self.slows_writes() {
            self.server.backpressure.release();
        }
        if is_complete? {
            return Ok(());
        }
        // If even the read of one key fails, the cause is not a slow scan.
        self.view = self.server.engine.view()?;
        if let Bound::Included(key) | Bound::Excluded(key) = &rest.start {
            self.view.get(key)?;
        }
        let Some([older, younger]) = divide(ages_ms) else {
            tracing::warn!(
                "the search for expired keys has timed out among deleted records: check that old versions are collected (--store-gc)"
            );
            return Ok(());
        };
        self.sweep(list, older)?;
        self.sweep(list, younger)
    }

    /// Removes the entries in `range`, and moves its start past them. Returns false if a scan has
    /// timed out.
    fn remove_range(&mut self, range: &mut KeyRange) -> commands::Result<bool> {
        loop {
            let page = match self.read_page(range) {
                Err(Error::Unreachable { .. }) => return Ok(false),
                page => page?,
            };
            let Some(last) = page.last() else {
                return Ok(true);
            };
            // All servers find the same entries. In a random order, each one removes a part of
            // them.
            let mut steps = Vec::from_iter(page.chunks(STEP_ENTRIES));
            steps.shuffle(&mut rand::rng());
            steps.into_iter().try_for_each(|step| self.remove(step))?;
            range.start = Bound::Excluded(last.clone());
            self.view = self.server.engine.view()?;
        }
    }

    fn read_page(&self, range: &KeyRange) -> storage::Result<Vec<Bytes>> {
        let mut entries = self.view.scan_keys(range, Direction::Forward);
        let (mut page, mut bytes) = (Vec::new(), 0);
        while bytes < PAGE_BYTES
            && let Some(entry) = entries.next().transpose()?
        {
            bytes += entry.len();
            page.push(entry);
        }
        Ok(page)
    }

    /// Removes `entries` and their keys. Skips the keys that other transactions are using.
    fn remove(&self, entries: &[Bytes]) -> commands::Result<()> {
        match self.try_remove(entries) {
            Ok(Some(keys)) => {
                self.server.expired_keys.inc_by(keys as u64);
                if self.slows_writes() {
                    self.server.backpressure.count_removed(keys);
                }
                Ok(())
            }
            Ok(None) | Err(commands::Error::Storage(Error::TooManyKeys { .. }))
                if entries.len() > 1 =>
            {
                let mut halves = entries.chunks(entries.len().div_ceil(2));
                halves.try_for_each(|half| self.remove(half))
            }
            result => result.map(drop),
        }
    }

    /// Removes `entries` in one transaction. Returns the number of removed keys; `None` if another
    /// transaction uses one of them.
    fn try_remove(&self, entries: &[Bytes]) -> commands::Result<Option<usize>> {
        let mut is_repeated = false;
        let result = self.server.engine.transact(|view, _| {
            let view = &view.with_max_lock_age(MAX_LOCK_AGE);
            if std::mem::replace(&mut is_repeated, true) {
                return Ok((None, Changes::default()));
            }
            // Another server or a client may have removed entries since the scan.
            let values = view.multi_get(&Vec::from_iter(entries.iter().map(AsRef::as_ref)))?;
            let stored = entries
                .iter()
                .zip(values)
                .filter_map(|(entry, value)| value.map(|_| entry));
            let metadata_keys = stored.clone().filter_map(keyspace::metadata_key_of);
            let reader = TransactionReader::new(view, metadata_keys, Prefetch::Many, &|_| true);
            let (now, mut batch) = (self.server.time_of(view), Batch::new());
            let swept = keyspace::expire_entries(&reader, now, stored, &mut batch)?;
            Ok((Some(swept.keys), Changes::of(&batch, &reader)?))
        });
        match result {
            Err(commands::Error::Storage(Error::KeyLocked { .. })) => Ok(None),
            other => other,
        }
    }
}

/// Divides a range of ages into an older and a younger part; `None` if it is too short. Uses the
/// geometric mean, because most deleted records are young.
fn divide(ages_ms: Range<u64>) -> Option<[Range<u64>; 2]> {
    let product = u128::from(ages_ms.start.max(MIN_SCAN_MS / 2)) * u128::from(ages_ms.end);
    let middle = product.isqrt() as u64;
    (ages_ms.end - ages_ms.start > MIN_SCAN_MS)
        .then_some([middle..ages_ms.end, ages_ms.start..middle])
}

/// Slows down the clients that add keys with an expiry during a long sweep. Otherwise expired keys
/// could pile up without a limit.
#[derive(Default)]
pub(super) struct Backpressure {
    /// One permit for each entry that clients may add; `None` without a long sweep.
    permits: Mutex<Option<Arc<Semaphore>>>,
}

impl Backpressure {
    fn lock(&self) -> MutexGuard<'_, Option<Arc<Semaphore>>> {
        self.permits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Allows two new entries for three removed keys, so that the sweep catches up.
    fn count_removed(&self, keys: usize) {
        let initial = || Arc::new(Semaphore::new(STEP_ENTRIES));
        self.lock()
            .get_or_insert_with(initial)
            .add_permits((2 * keys).div_ceil(3));
    }

    fn release(&self) {
        if let Some(permits) = self.lock().take() {
            permits.close();
        }
    }

    /// Waits for the permits for `entries`, but at most for [`MAX_DELAY`].
    pub(super) async fn wait(&self, entries: usize) {
        let Some(permits) = (entries > 0).then(|| self.lock().clone()).flatten() else {
            return;
        };
        let acquired = tokio::time::timeout(MAX_DELAY, permits.acquire_many(entries as u32));
        if let Ok(Ok(used)) = acquired.await {
            used.forget();
        }
    }
}

/// Returns the number of expiry entries that `batch` adds, less those that it deletes.
pub(super) fn added_entries(batch: &Batch) -> usize {
    let added = batch.ops().iter().map(|op| match op {
        Op::Put { key, .. } if ExpiryList::is_entry(key) => 1,
        Op::Delete { key } if ExpiryList::is_entry(key) => -1,
        _ => 0,
    });
    added.sum::<isize>().max(0).cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_divisions_isolate_any_age() {
        for age_ms in [0, 999, 5000, 600_000, 86_400_000] {
            let part = |ages: &Range<u64>| {
                divide(ages.clone())?
                    .into_iter()
                    .find(|part| part.contains(&age_ms))
            };
            let last = std::iter::successors(Some(0..u64::MAX), part)
                .take(25)
                .last()
                .unwrap();
            assert_eq!(divide(last), None);
        }
    }

    #[tokio::test]
    async fn clients_wait_until_the_sweep_has_removed_more_than_they_add() {
        let backpressure = Backpressure::default();
        let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
        let mut waits =
            [STEP_ENTRIES + 200, 1, 0].map(|entries| Box::pin(backpressure.wait(entries)));
        let mut is_done = |client: usize| waits[client].as_mut().poll(context).is_ready();
        backpressure.count_removed(150);
        assert_eq!([0, 1, 2].map(&mut is_done), [false, false, true]);
        backpressure.count_removed(150);
        assert_eq!([0, 1].map(&mut is_done), [true, false]);
        backpressure.release();
        assert!(is_done(1));
    }
}
