//! The background threads that remove expired keys, deleted collections and old versions, and that
//! poll the awaited keys.
//!
//! Each removed expiry entry leaves a deleted record that slows down scans. So a frequent sweep
//! reads only the recent expiry times, and a rare sweep finds the keys that were missed or skipped.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::clock::StoreTime;
use commands::keyspace::ExpiryList;
use executor::Request;
use resp::Reply;
use storage::{Direction, Reader, Result};

use super::transaction::{self, JobOutcome, Lane};
use super::{GC_AGE, POLL_PAUSE, Store, awaited};

/// Pause between two frequent sweeps.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);
/// Overlap of two frequent sweeps, in milliseconds. A slow transaction can commit a key after its
/// expiry.
const OVERLAP_MS: u64 = 5000;
/// Maximum number of entries that one transaction removes.
const STEP_ENTRIES: usize = 512;
/// Number of transactions that a sweep runs at the same time, to keep up with the clients.
const PARALLEL_STEPS: usize = 4;
/// Longest pause before work that has failed is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

pub(super) fn start_gc(store: &Arc<Store>) -> io::Result<()> {
    repeat(store, GC_AGE, |store| store.engine.collect_garbage(GC_AGE))
}

pub(super) fn start_polling(store: &Arc<Store>) -> io::Result<()> {
    let mut seen = Default::default();
    repeat(store, POLL_PAUSE, move |store| {
        awaited::poll(store, &mut seen)
    })
}

pub(super) fn start_expiry(store: &Arc<Store>) -> io::Result<()> {
    let mut previous = None;
    repeat(store, SWEEP_PAUSE, move |store| {
        let now = store.time_of(&store.engine.view()?);
        let since = previous.get_or_insert(now);
        let steady_ms = now.steady_ms.saturating_sub(since.steady_ms);
        let unix_ms = now.unix_ms().saturating_sub(since.unix_ms());
        sweep(store, now, steady_ms.max(unix_ms) + OVERLAP_MS)?;
        *since = now;
        Ok(())
    })?;

    repeat(store, SWEEP_PAUSE, |store| {
        // After a failure, the next round or another server continues.
        while let Some(JobOutcome::Replies(replies)) = run_alone(store, Request::reclaim()) {
            let has_more = replies == [Reply::Boolean(true)];
            if !has_more {
                break;
            }
        }
        Ok(())
    })?;

    // The rare sweep, over all expiry times.
    repeat(store, GC_AGE, |store| {
        sweep(store, store.time_of(&store.engine.view()?), u64::MAX)
    })
}

/// Executes `request` in a transaction of its own.
fn run_alone(store: &Store, request: Request) -> Option<JobOutcome> {
    // No client waits for this work, so it can wait for slow regions.
    match transaction::run(store, &[&[request]], Lane::Stalled).remove(&0)? {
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

/// Removes the keys that have expired in the `max_age_ms` milliseconds before `now`.
fn sweep(store: &Store, now: StoreTime, max_age_ms: u64) -> Result<()> {
    let view = store.engine.view()?;
    for list in ExpiryList::all() {
        let mut entries = view
            .scan_keys(&list.range(now, 0..max_age_ms), Direction::Forward)
            .peekable();
        while entries.peek().is_some() {
            let page = entries.by_ref().take(PARALLEL_STEPS * STEP_ENTRIES);
            let page = page.collect::<Result<Vec<_>>>()?;
            std::thread::scope(|scope| {
                let steps = page
                    .chunks(STEP_ENTRIES)
                    .map(|step| scope.spawn(|| remove(store, step)));
                // A panic has already printed its message.
                Vec::from_iter(steps)
                    .into_iter()
                    .try_for_each(|step| step.join().unwrap_or(Ok(())))
            })?;
        }
    }
    Ok(())
}

/// Removes `entries` and their keys. Skips the keys that other transactions are using.
fn remove(store: &Store, entries: &[Bytes]) -> Result<()> {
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
        Some(JobOutcome::Replies(replies)) if replies == [Reply::OK] => Ok(()),
        Some(JobOutcome::Replies(replies)) if entries.len() == 1 => Err(storage::Error::Backend {
            engine: storage::EngineKind::Tikv,
            message: format!("{:?}", replies[0]),
        }),
        Some(JobOutcome::Blocked(outage @ storage::Error::RangeUnavailable { .. })) => Err(outage),
        _ if entries.len() == 1 => Ok(()),
        _ => entries
            .chunks(entries.len().div_ceil(2))
            .try_for_each(|half| remove(store, half)),
    }
}
