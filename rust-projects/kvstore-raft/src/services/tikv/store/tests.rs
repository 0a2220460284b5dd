//! Tests of the store with a fake node.

use std::future::poll_fn;
use std::task::Poll;

use percolator::{
    Acquire, BatchGet, Commit, Get, Intent, Mode, MvccReader, Prewrite, ReadAt, Release,
};
use storage::{Engine, KeyRange};
use tokio::sync::mpsc;

use super::*;
use crate::services::tikv::fake::{self, World};
use crate::services::tikv::locking::NewerCommit;
use crate::services::tikv::work::LONG_READ_THREADS;

const HOUR_MS: u64 = 3_600_000;

fn key() -> Bytes {
    Bytes::from_static(b"k")
}

fn prewrite(start_ts: Timestamp, mode: Mode) -> Prewrite {
    fake::prewrite(key(), Intent::Put(Bytes::from_static(b"v")), start_ts, mode)
}

impl World {
    async fn prewrite(&self, start_ts: Timestamp) -> Result<(), Failure> {
        let prewrite = prewrite(start_ts, Mode::TwoPhases);
        self.store.change(prewrite, self.epoch()).await.map(drop)
    }

    async fn commit(&self, start_ts: Timestamp, commit_ts: Timestamp) -> Result<(), Failure> {
        let commit = Commit {
            keys: vec![key()],
            start_ts,
            commit_ts,
            held: KeyRange::all(),
        };
        self.store.change(commit, self.epoch()).await.map(drop)
    }

    async fn get(&self, ts: Timestamp) -> Result<Option<Bytes>, Failure> {
        let get = Get {
            key: key(),
            at: ReadAt::new(ts),
        };
        self.store.read_at(get, ts, self.epoch()).await
    }

    fn leadership_checks(&self) -> u64 {
        self.node.leadership_checks.load(Ordering::Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_at_an_issued_timestamp_needs_no_leadership_check() {
    let world = World::new();
    let start = world.timestamp().await;
    world.prewrite(start).await.unwrap();
    let commit = world.timestamp().await;
    world.commit(start, commit).await.unwrap();
    let own = world.timestamp().await;

    let before = world.leadership_checks();
    assert_eq!(world.get(own).await.unwrap().unwrap(), "v");
    assert_eq!(world.get(start).await.unwrap(), None);
    assert_eq!(world.leadership_checks(), before);

    assert_eq!(world.get(Timestamp::MAX).await.unwrap().unwrap(), "v");
    assert_eq!(
        world.leadership_checks(),
        before + 1,
        "a read of the newest version must confirm the leadership"
    );

    // A leader that does not know yet that it was replaced has all commits below its own
    // timestamps, but may lack newer commits.
    world.node.leads.store(false, Ordering::Relaxed);
    assert_eq!(world.get(own).await.unwrap().unwrap(), "v");
    let newest = world.get(Timestamp::MAX).await;
    assert!(matches!(newest, Err(Failure::NotLeader)), "{newest:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn read_at_a_timestamp_that_was_never_issued_is_refused() {
    let world = World::new();
    let now = world.timestamp().await;
    let ahead = Timestamp::new(now.physical_ms() + HOUR_MS, now.logical());
    let read = world.get(ahead).await;
    assert!(matches!(read, Err(Failure::TimestampNotIssued(ts)) if ts == ahead));
    assert!(world.get(now).await.unwrap().is_none());

    // The refused read must not raise `max_read_ts`, or later commits would lie in the future.
    let mut prewrite = prewrite(
        now,
        Mode::OnePhase {
            max_read_ts: Timestamp::ZERO,
        },
    );
    world.store.state().in_flight.begin(1, &mut prewrite);
    assert!(matches!(prewrite.mode, Mode::OnePhase { max_read_ts } if max_read_ts == now));
}

#[tokio::test(flavor = "multi_thread")]
async fn former_leader_answers_a_commit_with_a_not_leader_error() {
    let world = World::new();
    let start = world.timestamp().await;
    let refused = world.commit(start, Timestamp(start.0 + 1)).await;
    assert!(matches!(refused, Err(Failure::Refused(_))), "{refused:?}");
    world.node.leads.store(false, Ordering::Relaxed);
    let deposed = world.commit(start, Timestamp(start.0 + 1)).await;
    assert!(matches!(deposed, Err(Failure::NotLeader)), "{deposed:?}");
    let unknown = world.prewrite(start).await;
    assert!(matches!(unknown, Err(Failure::Unknown)), "{unknown:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn write_fails_as_busy_if_the_request_queue_stays_full() {
    let world = World::new();
    let start = world.timestamp().await;
    world.prewrite(start).await.unwrap();

    let permits = (world.inbox.permit(1).await, world.inbox.permit(1).await);
    let began = Instant::now();
    let (crowded, waited) = tokio::join!(
        world.commit(start, Timestamp(start.0 + 1)),
        // `permits` uses up the quota, so no other request gets a part of it.
        async { tokio::time::timeout(REQUEST_TIMEOUT / 2, world.inbox.permit(1)).await }
    );
    assert!(matches!(crowded, Err(Failure::Busy)), "{crowded:?}");
    assert!(began.elapsed() >= REQUEST_TIMEOUT && waited.is_err());

    drop(permits);
    world.commit(start, Timestamp(start.0 + 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn read_waits_for_a_commit_in_progress() {
    let world = World::new();
    let start = world.timestamp().await;
    let max_read_ts = Timestamp::ZERO;
    let mut request = prewrite(start, Mode::OnePhase { max_read_ts });

    // Stop a one-phase commit after it is announced, before it writes.
    let held = world.store.latch(request.keys_to_latch()).await.unwrap();
    let announced = request.announce(held.ticket, &mut world.store.state().in_flight);
    announced.unwrap();

    let later = world.timestamp().await;
    let mut read = std::pin::pin!(world.get(later));
    let is_pending = poll_fn(|context| Poll::Ready(read.as_mut().poll(context).is_pending()));
    assert!(is_pending.await);

    // Finish the commit by hand. The waiting read must see its value.
    let effects = request
        .execute(MvccReader::new(&*world.node.engine))
        .unwrap();
    world.node.engine.write(&effects.changes).unwrap();
    drop(held);
    assert_eq!(read.await.unwrap().unwrap(), "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_below_the_safe_point_cannot_lock_keys() {
    let world = World::new();
    let start = world.timestamp().await;
    let now = world.timestamp().await;
    let advance = world
        .store
        .change_safe_points(move |points| points.advance(now, 0));
    assert_eq!(advance.await.unwrap(), now);

    let late = world.prewrite(start).await;
    assert!(
        matches!(&late, Err(Failure::Refused(Refusal::BelowSafePoint { .. }))),
        "{late:?}"
    );
    world.prewrite(now).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_waiters_are_served_in_order_of_start_timestamp() {
    let world = World::new();
    let mut starts = Vec::new();
    for _ in 0..6 {
        starts.push(world.timestamp().await);
    }
    let epoch = world.epoch();
    let acquire = |start_ts| Acquire {
        accepts_up_to: Timestamp::ZERO,
        keys: vec![key()],
        must_be_new: false,
        only_if_exists: false,
        primary: key(),
        start_ts,
        for_update_ts: start_ts,
        ttl_ms: 60_000,
        min_commit_ts: Timestamp::ZERO,
    };
    let release = |start_ts| Release {
        keys: vec![key()],
        start_ts,
        for_update_ts: start_ts,
    };

    // The oldest transaction takes the lock. The others join the queue out of order.
    let deadline = Instant::now() + test_support::DEADLINE;
    let newer_commit = NewerCommit::Conflicts;
    let first = world
        .store
        .acquire(acquire(starts[0]), newer_commit, epoch, deadline);
    first.await.unwrap();
    let (sender, mut granted) = mpsc::unbounded_channel();
    for (waiting, at) in [4, 1, 5, 3, 2].into_iter().enumerate() {
        let store = Arc::clone(&world.store);
        let sender = sender.clone();
        let start_ts = starts[at];
        let acquire = acquire(start_ts);
        tokio::spawn(async move {
            let locked = store.acquire(acquire, newer_commit, epoch, deadline).await;
            locked.unwrap();
            sender.send(start_ts).unwrap();
        });
        while world.store.state().waiters.len() <= waiting {
            tokio::task::yield_now().await;
        }
    }

    // If a waiting request is cancelled, the next one takes its place.
    let mut gone = Box::pin(world.store.acquire(
        acquire(starts[0].next()),
        newer_commit,
        epoch,
        deadline,
    ));
    while world.store.state().waiters.len() <= 5 {
        let once = poll_fn(|context| Poll::Ready(gone.as_mut().poll(context).is_pending()));
        assert!(once.await);
        tokio::task::yield_now().await;
    }
    drop(gone);

    for (holder, next) in starts.iter().zip(&starts[1..]) {
        let release = world.store.change(release(*holder), epoch);
        release.await.unwrap();
        assert_eq!(granted.recv().await, Some(*next));
    }
}

#[tokio::test]
async fn memory_for_the_values_that_requests_read_is_limited() {
    let world = World::new();
    let store = &world.store;
    let epoch = world.epoch();
    let value = Intent::Put(vec![0; 512 << 10].into());
    let max_read_ts = Timestamp::ZERO;
    let mode = Mode::OnePhase { max_read_ts };
    let put = fake::prewrite(key(), value, world.timestamp().await, mode);
    store.change(put, epoch).await.unwrap();

    let read = async |times| {
        let keys = vec![key(); times];
        let ts = world.timestamp().await;
        let at = ReadAt::new(ts);
        let pairs = store.read_at(BatchGet { keys, at }, ts, epoch);
        pairs.await.map(|pairs| pairs.len())
    };
    assert!(matches!(read(600).await, Err(Failure::ReplyTooLong)));
    assert_eq!(read(500).await.unwrap(), 500);
}

#[tokio::test]
async fn cancelled_write_leaves_the_queue_for_its_latches() {
    let world = World::new();
    let start = world.timestamp().await;
    let held = world.store.latch([key()].into()).await.unwrap();
    let mut write = Box::pin(world.prewrite(start));
    while world.store.state().latch_waiters.is_empty() {
        assert!(poll_fn(|context| Poll::Ready(write.as_mut().poll(context).is_pending())).await);
        tokio::task::yield_now().await;
    }
    drop((write, held));
    assert!(world.store.state().latches.is_idle());
}

#[tokio::test]
async fn deletion_of_a_range_waits_for_changes_in_progress() {
    let world = World::new();
    let store = &world.store;
    let epoch = world.epoch();
    let request = prewrite(world.timestamp().await, Mode::TwoPhases);
    let (held, term, effects) = store.execute(request, epoch, Class::Client).await.unwrap();

    // `try_read` fails as soon as the deletion waits for the write lock.
    let mut delete = Box::pin(store.delete_ranges(None, percolator::destroy(&KeyRange::all())));
    while store.deleting.try_read().is_ok() {
        assert!(poll_fn(|context| Poll::Ready(delete.as_mut().poll(context).is_pending())).await);
        tokio::task::yield_now().await;
    }

    store.finish(held, term, epoch, effects).await.unwrap();
    delete.await.unwrap();
    assert_eq!(
        MvccReader::new(&*world.node.engine).lock(&key()).unwrap(),
        None
    );
}

#[tokio::test]
async fn changes_pass_a_deletion_that_waits_for_a_slow_change() {
    let world = World::new();
    let _slow = world.store.deleting.read().await;
    let store = Arc::clone(&world.store);
    let ranges = percolator::destroy(&KeyRange::all());
    tokio::spawn(async move { store.delete_ranges(None, ranges).await });
    while world.store.deleting.try_read().is_ok() {
        tokio::task::yield_now().await;
    }

    let write = world.prewrite(world.timestamp().await);
    timeout(test_support::DEADLINE, write)
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn repeated_prewrite_keeps_the_two_phase_commit_mode() {
    let world = World::new();
    let start = world.timestamp().await;
    let mut first = prewrite(start, Mode::TwoPhases);
    first.min_commit_ts = start.next();
    world.store.change(first, world.epoch()).await.unwrap();

    let secondaries = vec![];
    let max_read_ts = Timestamp::ZERO;
    for mode in [
        Mode::OnePhase { max_read_ts },
        Mode::Async {
            secondaries,
            max_read_ts,
        },
    ] {
        let done = world.store.change(prewrite(start, mode), world.epoch());
        assert_eq!(done.await.unwrap(), percolator::Prewritten::default());
    }
    world.commit(start, world.timestamp().await).await.unwrap();
}

#[tokio::test]
async fn secondary_of_a_committed_primary_is_not_rolled_back() {
    let world = World::new();
    let store = &world.store;
    let epoch = world.epoch();
    let start_ts = world.timestamp().await;
    let mut both = prewrite(start_ts, Mode::TwoPhases);
    both.mutations
        .push(percolator::Mutation::new("second", Intent::Delete));
    store.change(both, epoch).await.unwrap();
    world.commit(start_ts, start_ts.next()).await.unwrap();

    // Only the primary is committed. Neither kind of rollback may remove the other lock.
    let keys = vec![Bytes::from("second")];
    let commit_ts = None;
    let resolve = percolator::Resolve {
        keys: keys.clone(),
        start_ts,
        commit_ts,
    };
    for refused in [
        store.change(resolve, epoch).await,
        store
            .change(percolator::Rollback { keys, start_ts }, epoch)
            .await,
    ] {
        assert!(matches!(
            refused,
            Err(Failure::Refused(Refusal::Committed { .. }))
        ));
    }
}

#[tokio::test]
async fn read_does_not_miss_a_commit_whose_outcome_is_unknown() {
    let world = World::new();
    let start = world.timestamp().await;
    let max_read_ts = Timestamp::ZERO;
    let request = prewrite(start, Mode::OnePhase { max_read_ts });
    let store = &world.store;
    let epoch = world.epoch();
    let (held, term, effects) = store.execute(request, epoch, Class::Client).await.unwrap();
    let later = world.timestamp().await;

    // The next leader may still apply the commit, so the read must not report an absent key.
    world.node.leads.store(false, Ordering::Relaxed);
    let commit = store.finish(held, term, epoch, effects);
    let (read, committed) = tokio::join!(biased; world.get(later), commit);
    assert!(matches!(committed, Err(Failure::Unknown)));
    assert!(read.is_err(), "{read:?}");
}

#[tokio::test]
async fn long_read_waits_while_too_many_others_run() {
    let world = World::new();
    let store = &world.store;
    let ts = world.timestamp().await;
    let all = store
        .readers
        .threads
        .acquire_many(LONG_READ_THREADS as u32)
        .await;

    let keys = vec![key(); 1000];
    let at = ReadAt::new(ts);
    let mut long = std::pin::pin!(store.read_at(BatchGet { keys, at }, ts, world.epoch()));
    assert!(poll_fn(|context| Poll::Ready(long.as_mut().poll(context).is_pending())).await);

    drop(all);
    assert!(long.await.unwrap().is_empty());
}

#[tokio::test]
async fn garbage_collection_finds_a_lock_that_is_not_applied_yet() {
    let world = World::new();
    let store = &world.store;
    let epoch = world.epoch();
    let start = world.timestamp().await;
    let request = prewrite(start, Mode::TwoPhases);
    let (held, term, effects) = store.execute(request, epoch, Class::Client).await.unwrap();

    let gc = crate::services::tikv::resolving::finish_below(store, start);
    let (finished, applied) = tokio::join!(biased; gc, async {
        // Without the wait, garbage collection would take its snapshot during these round trips.
        world.timestamp().await;
        world.timestamp().await;
        store.finish(held, term, epoch, effects).await
    });

    assert!(finished.is_ok() && applied.is_ok());
    let lock = MvccReader::new(&*world.node.engine).lock(&key());
    assert_eq!(lock.unwrap(), None);
}

#[tokio::test]
async fn only_the_end_of_a_transaction_passes_the_disk_alarm() {
    let world = World::new();
    let store = &world.store;
    let epoch = world.epoch();
    let start = world.timestamp().await;
    let rollback_passes = async || {
        let rollback = percolator::Rollback {
            keys: vec![key()],
            start_ts: start,
        };
        store
            .execute(rollback, epoch, Class::Client)
            .await
            .unwrap()
            .0
            .frees_space
    };
    assert!(!rollback_passes().await, "there is no lock to remove");

    let request = prewrite(start, Mode::TwoPhases);
    let (held, term, effects) = store.execute(request, epoch, Class::Client).await.unwrap();
    assert!(!held.frees_space);
    store.finish(held, term, epoch, effects).await.unwrap();
    assert!(rollback_passes().await);
}
