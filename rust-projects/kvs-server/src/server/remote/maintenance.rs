//! The background threads that remove expired keys, deleted collections and old versions, and that
//! poll the awaited keys.
//!
//! Each removed expiry entry and garbage record leaves a tombstone that slows down scans. So the
//! frequent work reads only the recent expiry times, and the garbage of this server. Rare scans
//! find what was skipped, or left behind by a dead server.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::keyspace::{self, ExpiryList};
use executor::Request;
use parking_lot::Mutex;
use resp::Reply;
use storage::{Batch, Direction, Reader, Result};
use storage_tikv::Changes;

use super::transaction::{self, JobOutcome, Lane, Pipeline};
use super::{GC_AGE, POLL_PAUSE, Store, awaited};

/// Pause between two frequent sweeps.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);
/// Delay of a second sweep over the same times. A slow transaction can commit a key after its
/// expiry. Further sweeps would only pass the tombstones again.
const SECOND_SWEEP: Duration = Duration::from_secs(5);
/// Maximum number of entries that one transaction removes.
const STEP_ENTRIES: usize = 512;
/// Number of transactions that a sweep runs at the same time, to keep up with the clients.
const PARALLEL_STEPS: usize = 4;
/// Longest pause before work that has failed is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Maximum number of deleted collections that one transaction reclaims.
const STEP_COLLECTIONS: usize = 64;

/// The engine keys of the garbage records that this server will reclaim.
#[derive(Default)]
pub(super) struct Garbage {
    keys: Mutex<BTreeSet<Bytes>>,
}

impl Garbage {
    fn next_step(&self) -> Vec<Bytes> {
        let keys = self.keys.lock();
        keys.iter().take(STEP_COLLECTIONS).cloned().collect()
    }

    pub(super) fn add<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        for key in keys {
            self.keys.lock().insert(key.clone());
        }
    }
}

pub(super) fn start_gc(store: &Arc<Store>) -> io::Result<()> {
    repeat(store, GC_AGE, |store| store.engine.collect_garbage(GC_AGE))
}

pub(super) fn start_polling(store: &Arc<Store>) -> io::Result<()> {
    repeat(store, SWEEP_PAUSE, |store| {
        let age = store.engine.safe_point_age()?;
        store.metrics.set_safe_point_age(age);
        store.clients.copy_gate().load(&store.engine);
        Ok(())
    })?;

    let mut seen = Default::default();
    repeat(store, POLL_PAUSE, move |store| {
        awaited::poll(store, &mut seen)
    })
}

pub(super) fn start_expiry(store: &Arc<Store>) -> io::Result<()> {
    for min_age in [Duration::ZERO, SECOND_SWEEP] {
        let min_age_ms = min_age.as_millis() as u64;
        let mut previous = None;
        repeat(store, min_age.max(SWEEP_PAUSE), move |store| {
            let now = store.time_of(&store.engine.view()?);
            let since = previous.get_or_insert(now);
            sweep(store, now, min_age_ms..ms_between(*since, now, min_age))?;
            *since = now;
            Ok(())
        })?;
    }

    // The rare sweep goes back to the last one that has skipped nothing.
    let mut complete = None;
    repeat(store, GC_AGE, move |store| {
        let now = store.time_of(&store.engine.view()?);
        let max_age_ms = complete.map_or(u64::MAX, |since| ms_between(since, now, GC_AGE));
        if sweep(store, now, 0..max_age_ms)? {
            complete = Some(now);
        }
        Ok(())
    })?;

    repeat(store, SWEEP_PAUSE, reclaim)?;
    repeat(store, GC_AGE, |store| {
        let keys = store
            .engine
            .scan_keys(&keyspace::garbage_range(), Direction::Forward);
        store.garbage.add(keys.collect::<Result<Vec<_>>>()?.iter());
        Ok(())
    })
}

/// Returns the milliseconds from `since` to `now` on the clock that has advanced more, plus
/// `overlap`.
fn ms_between(since: StoreTime, now: StoreTime, overlap: Duration) -> u64 {
    let steady_ms = now.steady_ms.saturating_sub(since.steady_ms);
    let unix_ms = now.unix_ms().saturating_sub(since.unix_ms());
    steady_ms.max(unix_ms) + overlap.as_millis() as u64
}

/// Deletes the records of the collections in [`Store::garbage`].
fn reclaim(store: &Store) -> Result<()> {
    loop {
        let keys = store.garbage.next_step();
        if keys.is_empty() {
            return Ok(());
        }

        let has_more = store.engine.transact(&[], |view| {
            let mut batch = Batch::new();
            let has_more = keyspace::reclaim_listed(&keys, view, &mut batch)?;
            Ok::<_, storage::Error>((has_more, Changes::of(&batch, view)?))
        })?;
        if !has_more {
            store.garbage.keys.lock().retain(|key| !keys.contains(key));
        }
    }
}

/// Executes `request` in a transaction of its own.
fn run_alone(store: &Store, request: Request) -> Option<JobOutcome> {
    let job = Pipeline {
        requests: &[request],
        first_seed: 0,
    };

    // No client waits for this work, so it can wait for slow regions.
    match transaction::run(store, &[job], Lane::Stalled).remove(&0)? {
        JobOutcome::Published(replies, delivery) => {
            drop(delivery.blocking_recv());
            Some(JobOutcome::Replies(replies))
        }
        outcome => Some(outcome),
    }
}

/// Starts a thread that repeats `work` after each `pause`, until the process ends.
fn repeat(
    store: &Arc<Store>,
    pause: Duration,
    mut work: impl FnMut(&Store) -> Result<()> + Send + 'static,
) -> io::Result<()> {
    let store = Arc::clone(store);
    let mut has_failed = false;
    let body = move || loop {
        let result = work(&store);
        if let Err(error) = &result
            && !has_failed
        {
            tracing::warn!(%error, "background work on the cluster has failed, and will be repeated");
        }
        has_failed = result.is_err();
        std::thread::sleep(if has_failed {
            pause.min(RETRY_PAUSE)
        } else {
            pause
        });
    };
    std::thread::Builder::new().spawn(body).map(drop)
}

/// Removes the keys that have expired `ages_ms` milliseconds before `now`. Returns false if it has
/// skipped some.
fn sweep(store: &Store, now: StoreTime, ages_ms: Range<u64>) -> Result<bool> {
    let mut is_complete = true;
    let view = store.engine.view()?;
    for list in ExpiryList::all() {
        let mut entries = view
            .scan_keys(&list.range(now, ages_ms.clone()), Direction::Forward)
            .peekable();
        while entries.peek().is_some() {
            let page = entries.by_ref().take(PARALLEL_STEPS * STEP_ENTRIES);
            let page = page.collect::<Result<Vec<_>>>()?;
            std::thread::scope(|scope| -> Result<()> {
                let steps = page
                    .chunks(STEP_ENTRIES)
                    .map(|step| scope.spawn(|| remove(store, step)));
                for step in Vec::from_iter(steps) {
                    // A panic has already printed its message.
                    is_complete &= step.join().unwrap_or(Ok(false))?;
                }
                Ok(())
            })?;
        }
    }
    Ok(is_complete)
}

/// Removes `entries` and their keys. Skips the keys that other transactions are using, and
/// then returns false.
fn remove(store: &Store, entries: &[Bytes]) -> Result<bool> {
    // Another server or a client may have removed entries since the scan.
    let values = store
        .engine
        .multi_get(&Vec::from_iter(entries.iter().map(AsRef::as_ref)))?;
    let stored = entries
        .iter()
        .zip(values)
        .filter_map(|(entry, value)| value.map(|_| entry.clone()));
    let request = Request::expire_entries(stored.collect());

    match run_alone(store, request) {
        Some(JobOutcome::Replies(replies)) if replies == [Reply::OK] => Ok(true),
        Some(JobOutcome::Replies(replies)) if entries.len() == 1 => Err(storage::Error::Backend {
            engine: storage::EngineKind::Tikv,
            message: format!("{:?}", replies[0]),
        }),
        Some(JobOutcome::Blocked(outage @ storage::Error::RangeUnavailable { .. })) => Err(outage),
        _ if entries.len() == 1 => Ok(false),
        _ => {
            let (first, second) = entries.split_at(entries.len() / 2);
            Ok(remove(store, first)? & remove(store, second)?)
        }
    }
}
