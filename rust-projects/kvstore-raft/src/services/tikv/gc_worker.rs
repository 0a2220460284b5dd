//! Background tasks of the leader: they extend the timestamp window, and remove expired raw values
//! and the old versions that no transaction can read.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use percolator::{Collect, MvccReader, Timestamp, deletions_per_batch, garbage};
use storage::KeyRange;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::failure::Failure;
use super::resolving::finish_below;
use super::store::Store;
use super::values;
use crate::system::run_blocking;

/// Pause between two rounds of garbage collection.
const ROUND_PAUSE: Duration = Duration::from_secs(5);
/// Pause between two searches for expired raw values. Clients never see these values, so their
/// removal is not urgent.
const EXPIRY_PAUSE: Duration = Duration::from_secs(60);
/// Maximum number of bytes of unexpired raw values that this search reads per second.
const EXPIRY_BYTES_PER_SECOND: f64 = (4 << 20) as f64;
/// Pause between two checks of the timestamp window. Half of the window lasts for 1.5 s.
const WINDOW_CHECK_PAUSE: Duration = Duration::from_millis(500);
/// Pause between two pages of keys, so that garbage collection hardly slows down the clients.
const GC_PAUSE: Duration = Duration::from_millis(5);
/// Maximum number of keys in one request, and the usual number of keys that are examined at once.
const PAGE: usize = 256;
/// Maximum number of requests of one task that run at the same time.
const MAX_REQUESTS: usize = 16;

/// Extends the timestamp window before it is used up, so that requests for timestamps need not wait
/// for the log. Never returns.
pub(super) async fn renew_windows(store: Arc<Store>) {
    loop {
        sleep(WINDOW_CHECK_PAUSE).await;
        if store.leadership().leader == Some(store.node()) {
            // If this fails, the next request for a timestamp extends the window, or gets the
            // error.
            let _ = store.renew_window().await;
        }
    }
}

/// The latest pass of garbage collection over all keys. After a failure, the next round continues
/// it. Otherwise a pass that takes longer than the time between two failures would never reach the
/// last keys.
#[derive(Default)]
struct Pass {
    safe_point: Timestamp,
    /// The keys that are left; `None` if the pass is complete.
    rest: Option<KeyRange>,
}

/// Removes old versions. Never returns.
pub(super) async fn run_gc(store: Arc<Store>) {
    let mut pass = Pass::default();
    loop {
        sleep(ROUND_PAUSE).await;
        log_failure(round(&store, &mut pass).await);
    }
}

/// Removes expired raw values. Never returns.
pub(super) async fn run_expiry(store: Arc<Store>) {
    let mut rest = KeyRange::all();
    loop {
        sleep(EXPIRY_PAUSE).await;
        if store.leadership().leader == Some(store.node()) {
            log_failure(expire(&store, &mut rest).await);
        }
    }
}

/// Logs why a round of garbage collection or expiry has failed, unless leadership was lost. The
/// next round removes what is left.
fn log_failure(result: Result<(), Failure>) {
    match result {
        Ok(()) | Err(Failure::NotLeader | Failure::Unknown | Failure::Stale) => {}
        Err(why) => tracing::warn!(%why, "garbage collection failed, and is repeated later"),
    }
}

async fn round(store: &Arc<Store>, pass: &mut Pass) -> Result<(), Failure> {
    if store.leadership().leader != Some(store.node()) {
        return Ok(());
    }
    let safe_point = store.safe_points().await?.safe_point();
    if pass.rest.is_none() && pass.safe_point != safe_point {
        let rest = Some(KeyRange::all());
        *pass = Pass { safe_point, rest };
    }

    // A transaction that started exactly at the safe point may still lock keys. So its locks and
    // rollback records must stay.
    match pass.safe_point.previous() {
        Some(below) if pass.rest.is_some() => collect(store, below, &mut pass.rest).await,
        _ => Ok(()),
    }
}

/// Removes the versions in `rest` that no transaction can read, and shortens `rest` as it proceeds.
/// No transaction that started at or below `safe_point` may still lock keys.
async fn collect(
    store: &Arc<Store>,
    safe_point: Timestamp,
    rest: &mut Option<KeyRange>,
) -> Result<(), Failure> {
    finish_below(store, safe_point).await?;
    let mut limit = PAGE;
    while let Some(range) = rest.clone() {
        let epoch = store.leadership().epoch;
        let found = {
            let view = store.view(epoch).await?;
            run_blocking(|| garbage(MvccReader::new(&*view), &range, safe_point, limit))?
        };

        in_pages(store, &found.keys, |store, keys| async move {
            let request = Collect { keys, safe_point };
            while store.change_unlimited(request.clone(), epoch).await? == request.max_versions() {
                sleep(GC_PAUSE).await;
            }
            Ok(())
        })
        .await?;

        limit = next_limit(limit, found.keys.len());
        *rest = found.rest;
        sleep(GC_PAUSE).await;
    }
    Ok(())
}

/// Removes the expired raw values in `range`. Afterwards, `range` contains the keys that are left
/// after a failure, or else all keys.
async fn expire(store: &Arc<Store>, range: &mut KeyRange) -> Result<(), Failure> {
    let mut limit = PAGE;
    loop {
        let epoch = store.leadership().epoch;
        let now_ms = store.leader_now_ms().await?;
        let page = {
            let view = store.view(epoch).await?;
            run_blocking(|| values::expired(&*view, range, now_ms, limit))?
        };

        in_pages(store, &page.keys, |store, keys| async move {
            for keys in keys.chunks(deletions_per_batch(&keys)) {
                let keys = keys.to_vec();
                store
                    .change_unlimited(values::Expire { keys, now_ms }, epoch)
                    .await?;
            }
            Ok(())
        })
        .await?;

        limit = next_limit(limit, page.keys.len());
        let Some(last) = page.last else {
            *range = KeyRange::all();
            return Ok(());
        };
        range.start = Bound::Excluded(last);
        let pause = Duration::from_secs_f64(page.unexpired_bytes as f64 / EXPIRY_BYTES_PER_SECOND);
        sleep(pause.max(GC_PAUSE)).await;
    }
}

/// Returns the number of keys to examine next, after `found` of `limit` keys had garbage. With a
/// fixed number, clients could create garbage faster than it is removed.
fn next_limit(limit: usize, found: usize) -> usize {
    (4 * found).clamp(PAGE, (2 * limit).min(MAX_REQUESTS * PAGE))
}

/// Runs `remove` for all pages of `keys` at the same time.
async fn in_pages<F: Future<Output = Result<(), Failure>> + Send + 'static>(
    store: &Arc<Store>,
    keys: &[Bytes],
    remove: impl Fn(Arc<Store>, Vec<Bytes>) -> F,
) -> Result<(), Failure> {
    let pages = keys
        .chunks(PAGE)
        .map(|keys| remove(Arc::clone(store), keys.to_vec()));
    let mut tasks = JoinSet::from_iter(pages);
    while let Some(result) = tasks.join_next().await {
        match result {
            Ok(removed) => removed?,
            Err(error) if error.is_panic() => return Err(Failure::Broken(error.to_string())),
            // The tasks are cancelled when the node stops.
            Err(_) => return Err(Failure::Unknown),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use percolator::{
        Column, Commit, Intent, Lock, LockKind, Mode, Mutation, Write, WriteKind, lock_key,
        write_key,
    };
    use storage::{Batch, Direction, Engine, Reader};

    use super::*;
    use crate::services::tikv::fake::{World, prewrite};

    async fn put(world: &World, key: &Bytes) -> Timestamp {
        let start_ts = world.timestamp().await;
        // The value is too long to be stored in the commit record.
        let intent = Intent::Put(vec![b'v'; 300].into());
        let prewrite = prewrite(key.clone(), intent, start_ts, Mode::TwoPhases);
        world.store.change(prewrite, world.epoch()).await.unwrap();
        let commit = Commit {
            keys: vec![key.clone()],
            start_ts,
            commit_ts: world.timestamp().await,
            held: KeyRange::all(),
        };
        world.store.change(commit, world.epoch()).await.unwrap()
    }

    fn count(world: &World, range: &KeyRange) -> usize {
        let keys = world.node.engine.scan_keys(range, Direction::Forward);
        keys.map(Result::unwrap).count()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_removes_only_unreadable_versions() {
        let world = World::new();
        let all = KeyRange::all();
        let keys: Vec<Bytes> = (0..2 * PAGE).map(|i| format!("k{i:04}").into()).collect();
        let mut last = Timestamp::ZERO;
        for key in keys.iter().chain(&keys).chain(&keys[..1]) {
            last = put(&world, key).await;
        }

        let versions = Column::Write.range(&all);
        let values = Column::Default.range(&all);
        let before = 4 * PAGE + 1;
        let counts = |world: &World| (count(world, &versions), count(world, &values));
        assert_eq!(counts(&world), (before, before));

        let mut pass = Pass::default();
        round(&world.store, &mut pass).await.unwrap();
        assert_eq!(
            counts(&world),
            (before, before),
            "without a safe point, no version is removed"
        );

        let advance = world.store.change_safe_points(move |points| {
            points.advance(last.previous().unwrap(), 0);
        });
        advance.await.unwrap();
        round(&world.store, &mut pass).await.unwrap();
        // One version of each key is left. The first key has another one, which is newer than the
        // safe point.
        let after = 2 * PAGE + 1;
        assert_eq!(counts(&world), (after, after));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_first_resolves_locks_below_the_safe_point() {
        let world = World::new();
        let start_ts = world.timestamp().await;
        let [first, second]: [Bytes; 2] = ["first", "second"].map(Bytes::from);
        let value = || Intent::Put(Bytes::from_static(b"v"));
        let mut both = prewrite(first.clone(), value(), start_ts, Mode::TwoPhases);
        both.mutations.push(Mutation::new(second.clone(), value()));
        world.store.change(both, world.epoch()).await.unwrap();
        let commit = Commit {
            keys: vec![first.clone()],
            start_ts,
            commit_ts: world.timestamp().await,
            held: KeyRange::all(),
        };
        world.store.change(commit, world.epoch()).await.unwrap();

        // Only the commit record of the first key says whether the second key is committed. Delete
        // the first key, so that garbage collection can remove this record.
        let deleted_at = world.timestamp().await;
        let delete = prewrite(
            first.clone(),
            Intent::Delete,
            deleted_at,
            Mode::OnePhase {
                max_read_ts: Timestamp::ZERO,
            },
        );
        world.store.change(delete, world.epoch()).await.unwrap();

        // The deletion may be committed at the next timestamp, and must be below the safe point.
        world.timestamp().await;
        let safe_point = world.timestamp().await;
        let advance = world
            .store
            .change_safe_points(move |points| points.advance(safe_point, 0));
        advance.await.unwrap();
        let mut pass = Pass::default();
        round(&world.store, &mut pass).await.unwrap();

        let columns = MvccReader::new(&*world.node.engine);
        assert_eq!(columns.value(&first, Timestamp::MAX).unwrap(), None);
        assert_eq!(
            columns.value(&second, Timestamp::MAX).unwrap().unwrap(),
            "v"
        );
        assert!(columns.lock(&second).unwrap().is_none());
        assert_eq!(columns.records(&first, Timestamp::MAX).count(), 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_keeps_locks_and_rollbacks_at_the_safe_point() {
        let world = World::new();
        let start_ts = world.timestamp().await;
        let lock = |key: &'static str| {
            let intent = Intent::Put("v".into());
            let request = prewrite(key.into(), intent, start_ts, Mode::TwoPhases);
            world.store.change(request, world.epoch())
        };
        lock("locked").await.unwrap();
        let rollback = Write::new(WriteKind::Rollback, start_ts, None).encode();
        let engine = &world.node.engine;
        let record = write_key(b"rolled back", start_ts);
        engine.put(&record, &rollback).unwrap();

        let advance = world
            .store
            .change_safe_points(move |points| points.advance(start_ts, 0));
        advance.await.unwrap();
        let mut pass = Pass::default();
        round(&world.store, &mut pass).await.unwrap();

        let columns = MvccReader::new(&**engine);
        assert!(columns.lock(b"locked").unwrap().is_some());
        assert!(engine.contains(&record).unwrap());
    }

    /// Stores `batch`, and collects all garbage in it.
    async fn collect_all(batch: &Batch) -> World {
        let world = World::new();
        world.node.engine.write(batch).unwrap();
        collect(
            &world.store,
            world.timestamp().await,
            &mut Some(KeyRange::all()),
        )
        .await
        .unwrap();
        world
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "slow"]
    async fn gc_removes_more_versions_than_fit_into_a_log_entry() {
        let key = [b'k'; 8192];
        let mut batch = Batch::new();
        for ts in (1..6000).map(Timestamp) {
            let put = Write::new(WriteKind::Put, ts, Some("v".into()));
            batch.put(write_key(&key, ts.next()), put.encode());
        }
        let delete = Write::new(WriteKind::Delete, Timestamp(7000), None);
        batch.put(write_key(&key, Timestamp(7001)), delete.encode());
        let world = collect_all(&batch).await;
        // If the deletion were removed before the older values, one of them would stay.
        assert_eq!(count(&world, &Column::Write.range(&KeyRange::all())), 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn long_keys_are_removed_on_a_full_disk() {
        let world = World::new();
        let all = KeyRange::all();
        let keys = (0..100).map(|i| Bytes::from(format!("{i:08000}")));
        for key in keys.clone().chain(keys.clone()) {
            put(&world, &key).await;
        }
        let write = values::Write {
            changes: keys.map(|key| (key, Some("v".into()), Some(1))).collect(),
        };
        world.store.change(write, world.epoch()).await.unwrap();

        let headroom = &world.node.headroom_bytes;
        headroom.store(512 << 10, Relaxed);
        let collected = collect(
            &world.store,
            world.timestamp().await,
            &mut Some(KeyRange::all()),
        )
        .await;
        let expired = expire(&world.store, &mut KeyRange::all()).await;

        assert!(
            collected.is_ok() && expired.is_ok(),
            "{collected:?} {expired:?}"
        );
        assert_eq!(count(&world, &Column::Write.range(&all)), 100);
        assert_eq!(count(&world, &values::column(&all)), 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_resolves_the_locks_of_faulty_clients() {
        let lock = |start_ts, primary: &str| {
            Lock::new(
                LockKind::Lock,
                Timestamp(start_ts),
                primary.to_owned().into(),
                0,
            )
        };
        let kind = LockKind::Pessimistic;
        let min_commit_ts = Timestamp(99);
        let secondaries = Some(vec!["repeats".into(); 10_000]);
        let mut batch = Batch::new();
        let commit = Write::new(WriteKind::Lock, Timestamp(1), None);
        batch.put(write_key(b"committed", Timestamp(2)), commit.encode());

        for (key, lock) in [
            (
                "late",
                Lock {
                    min_commit_ts,
                    ..lock(1, "committed")
                },
            ),
            ("cycle 1", lock(3, "cycle 2")),
            ("cycle 2", lock(3, "cycle 1")),
            (
                "moved 1",
                Lock {
                    kind,
                    ..lock(4, "moved 2")
                },
            ),
            (
                "moved 2",
                Lock {
                    kind,
                    ..lock(4, "moved 3")
                },
            ),
            ("long primary", lock(5, &"p".repeat(70_000))),
            (
                "endless",
                Lock {
                    ttl_ms: u64::MAX,
                    ..lock(6, "endless")
                },
            ),
            (
                "repeats",
                Lock {
                    secondaries,
                    min_commit_ts,
                    ..lock(7, "repeats")
                },
            ),
        ] {
            batch.put(lock_key(key.as_bytes()), lock.encode());
        }

        let world = collect_all(&batch).await;
        assert_eq!(count(&world, &Column::Lock.range(&KeyRange::all())), 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn expired_raw_values_are_removed_in_the_background() {
        let world = World::new();
        let write = |name: &str, expires_at_ms| values::Write {
            changes: (0..PAGE + 1)
                .map(|i| {
                    (
                        format!("{name}{i:04}").into(),
                        Some(Bytes::from_static(b"v")),
                        expires_at_ms,
                    )
                })
                .collect(),
        };
        for write in [
            write("over", Some(1)),
            write("later", Some(u64::MAX)),
            write("for ever", None),
        ] {
            world.store.change(write, world.epoch()).await.unwrap();
        }

        let raw = values::column(&KeyRange::all());
        assert_eq!(count(&world, &raw), 3 * (PAGE + 1));
        expire(&world.store, &mut KeyRange::all()).await.unwrap();
        assert_eq!(count(&world, &raw), 2 * (PAGE + 1));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_resolves_the_locks_of_a_transaction_together() {
        let world = World::new();
        let start_ts = world.timestamp().await;
        let mut request = prewrite("primary".into(), Intent::Lock, start_ts, Mode::TwoPhases);
        let others = (0..1000).map(|i| Mutation::new(format!("k{i}"), Intent::Lock));
        request.mutations.extend(others);
        world.store.change(request, world.epoch()).await.unwrap();

        // Ten log entries must be enough for all 1001 locks.
        world.node.changes_left.store(10, Relaxed);
        finish_below(&world.store, start_ts).await.unwrap();
        assert_eq!(count(&world, &Column::Lock.range(&KeyRange::all())), 0);
    }

    /// A full disk refuses such records as soon as clients have used their part of the reserve.
    #[tokio::test(flavor = "multi_thread")]
    async fn gc_writes_no_rollback_record_for_a_key_without_a_lock() {
        let world = World::new();
        let asynchronous = Mode::Async {
            secondaries: vec!["missing".into()],
            max_read_ts: Timestamp::ZERO,
        };
        for (primary, mode) in [("missing", Mode::TwoPhases), ("key", asynchronous)] {
            let start_ts = world.timestamp().await;
            let mut request = prewrite("key".into(), Intent::Delete, start_ts, mode);
            request.primary = primary.into();
            world.store.change(request, world.epoch()).await.unwrap();
            finish_below(&world.store, start_ts).await.unwrap();
            let columns = MvccReader::new(&*world.node.engine);
            let fate = |key: &[u8]| columns.fate(key, start_ts).unwrap();
            assert_eq!(fate(b"key"), Some(percolator::Fate::RolledBack));
            assert_eq!(fate(b"missing"), None, "{primary}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_reaches_the_last_key_although_each_round_fails() {
        let world = World::new();
        let mut pass = Pass::default();
        let add_garbage = |key: &str, ts| {
            let record = Write::rollback(ts, true).encode();
            let engine = &world.node.engine;
            engine.put(&write_key(key.as_bytes(), ts), &record).unwrap();
        };
        add_garbage("last", Timestamp(1));

        // Each round finds new garbage before `last`, and may write only one change. A pass that
        // started from the first key each time would never reach `last`.
        for _ in 0..3 {
            world.node.changes_left.store(u64::MAX, Relaxed);
            let ts = world.timestamp().await;
            (0..2 * PAGE).for_each(|i| add_garbage(&format!("busy {i}"), ts));
            let advance = move |points: &mut percolator::SafePoints| points.advance(ts.next(), 0);
            world.store.change_safe_points(advance).await.unwrap();
            world.node.changes_left.store(1, Relaxed);
            let _ = round(&world.store, &mut pass).await;
        }

        let last = write_key(b"last", Timestamp(1));
        assert!(!world.node.engine.contains(&last).unwrap());
    }

    #[test]
    fn only_much_garbage_speeds_up_the_removal() {
        let limit_with = |percent| {
            (0..20).fold(4 * PAGE, |limit, _| {
                next_limit(limit, limit * percent / 100)
            })
        };
        assert_eq!([10, 50].map(limit_with), [PAGE, MAX_REQUESTS * PAGE]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_removes_many_pages_of_deleted_keys() {
        let delete = Write::new(WriteKind::Delete, Timestamp(1), None);
        let mut batch = Batch::new();
        for key in (0..40 * PAGE).map(usize::to_be_bytes) {
            batch.put(write_key(&key, Timestamp(2)), delete.encode());
        }
        let world = collect_all(&batch).await;
        assert_eq!(count(&world, &Column::Write.range(&KeyRange::all())), 0);
    }
}
