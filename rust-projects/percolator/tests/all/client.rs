//! Tests of the client: lost messages, locks of other transactions, its own writes and pessimistic
//! locks. `hermitage.rs` tests the isolation of transactions.

use std::cell::Cell;
use std::rc::Rc;

use percolator::client::{AskError, ClientError, CommitOutcome, Store};
use percolator::{Commit, Error, Intent, Mode, Mutation, Prewrite, Refusal, Timestamp};
use storage::{Direction, KeyRange};

use crate::support::world::{Fate, World, read, refusal, scan_all};

#[test]
fn timestamps_rise_across_a_network_failure() {
    let world = World::new();
    let client = world.client();
    let first = client.begin().unwrap().start_ts();
    let second = client.begin().unwrap().start_ts();
    assert!(first < second);

    world.set_network_rule(|_| Fate::DropRequest);
    let before_ms = world.now_ms();
    let error = client.begin().err().unwrap();
    assert!(matches!(error, ClientError::Unreachable), "{error}");
    assert_eq!(world.now_ms() - before_ms, 100 + 200 + 400);

    let recovers_at_ms = world.now_ms() + 250;
    world.lose(Fate::DropReply, move |message| {
        message.now_ms < recovers_at_ms
    });
    let third = client.begin().unwrap().start_ts();
    assert!(second < third);
    assert!(world.now_ms() >= recovers_at_ms);
}

/// Commits a transaction that writes three keys. The first key is the primary.
fn commit_three_keys(world: &World) -> CommitOutcome {
    let client = world.client();
    let mut transaction = client.begin().unwrap();
    transaction.set("3", "30");
    transaction.set("4", "40");
    transaction.set("5", "50");
    transaction.commit()
}

fn assert_three_keys_visible(world: &World) {
    let client = world.client();
    let mut reader = client.begin().unwrap();
    assert_eq!(scan_all(&mut reader), "3=30 4=40 5=50");
}

#[test]
fn next_reader_commits_secondary_keys_that_stayed_locked() {
    let world = World::new();
    world.lose(Fate::DropRequest, |message| {
        message.name == "commit" && !message.commits("3")
    });
    assert!(commit_three_keys(&world).is_committed());
    assert_eq!(world.locks(), 2);

    world.heal_network();
    assert_three_keys_visible(&world);
    assert_eq!(world.locks(), 0);
}

#[test]
fn commit_is_undetermined_if_the_primary_never_replies() {
    let world = World::new();
    world.lose(Fate::DropReply, |message| message.commits("3"));
    let outcome = commit_three_keys(&world);
    assert!(
        matches!(outcome, CommitOutcome::Undetermined),
        "{outcome:?}"
    );

    world.heal_network();
    assert_three_keys_visible(&world);
}

#[test]
fn commit_is_confirmed_after_the_first_reply_was_lost() {
    let world = World::new();
    let start_ms = world.now_ms();
    world.lose(Fate::DropReply, move |message| {
        message.commits("3") && message.now_ms == start_ms
    });
    assert!(commit_three_keys(&world).is_committed());
    assert!(world.now_ms() > start_ms, "the client did not retry");
    assert_three_keys_visible(&world);
}

#[test]
fn transaction_is_invisible_if_the_primary_commit_is_lost() {
    let world = World::new();
    world.lose(Fate::DropRequest, |message| message.name == "commit");
    // The store never got the requests, but the client cannot know this.
    let outcome = commit_three_keys(&world);
    assert!(
        matches!(outcome, CommitOutcome::Undetermined),
        "{outcome:?}"
    );

    world.heal_network();
    let client = world.client();
    assert!(scan_all(&mut client.begin().unwrap()).is_empty());
    assert_eq!(world.locks(), 0);
}

#[test]
fn commit_is_refused_after_its_locks_were_rolled_back() {
    let world = Rc::new(World::new());
    // Before the commit arrives, the locks expire and a reader rolls them back.
    let inner = Rc::clone(&world);
    world.set_network_rule(move |message| {
        if message.commits("3") {
            inner.wait(150);
            assert_eq!(read(&mut inner.client().begin().unwrap(), "3"), "-");
        }
        Fate::Deliver
    });

    let outcome = commit_three_keys(&world);
    assert!(matches!(refusal(&outcome), Refusal::LockNotFound { .. }));
    world.heal_network();
    assert_eq!(world.locks(), 0);
    assert!(scan_all(&mut world.client().begin().unwrap()).is_empty());
}

#[test]
fn a_lock_blocks_writers_only_until_it_expires() {
    let world = World::new();
    let client = world.client();
    let mut dead = client.begin().unwrap();
    dead.set("3", "dead");
    world.lose(Fate::DropRequest, |message| message.name != "prewrite");
    let start_ms = world.now_ms();
    assert!(matches!(
        dead.commit(),
        CommitOutcome::Aborted(ClientError::Unreachable)
    ));
    assert_eq!(world.locks(), 1);
    assert!(
        world.now_ms() > start_ms + 100,
        "the client stopped before the lock expired"
    );

    // The rollback requests are lost, but a later writer resolves the locks.
    world.heal_network();
    let mut writer = client.begin().unwrap();
    writer.set("3", "new");
    let before_ms = world.now_ms();
    assert!(writer.commit().is_committed());
    assert_eq!(world.now_ms(), before_ms, "the lock had already expired");
}

/// Prewrites keys and does not commit them, like a client that stops between the two phases.
/// Returns the start timestamp.
fn prewritten(world: &World, keys: &[&'static str], ttl_ms: u64) -> Timestamp {
    let start_ts = world.timestamp().unwrap();
    let mutation = |key: &&'static str| Mutation::new(*key, Intent::Put("alive".into()));
    let request = Prewrite {
        mutations: keys.iter().map(mutation).collect(),
        primary: keys[0].into(),
        start_ts,
        ttl_ms,
        txn_size: keys.len() as u64,
        min_commit_ts: start_ts.next(),
        for_update_ts: Timestamp::ZERO,
        mode: Mode::TwoPhases,
    };
    world.ask(&request).unwrap();
    start_ts
}

/// Sends a commit of `key` and returns the commit timestamp or the refusal.
fn commit(
    world: &World,
    key: &'static str,
    start_ts: Timestamp,
    commit_ts: Timestamp,
) -> Result<Timestamp, Refusal> {
    let request = Commit {
        keys: vec![key.into()],
        start_ts,
        commit_ts,
        held: KeyRange::all(),
    };
    world.ask(&request).map_err(|error| match error {
        AskError::Decision(Error::Refused(refusal)) => refusal,
        other => panic!("{other}"),
    })
}

#[test]
fn writer_waits_until_the_lock_of_another_transaction_expires() {
    let world = World::new();
    let client = world.client();
    let alive = prewritten(&world, &["3"], 250);
    let mut writer = client.begin().unwrap();
    writer.set("3", "new");

    let before_ms = world.now_ms();
    assert!(writer.commit().is_committed());
    assert_eq!(
        world.now_ms() - before_ms,
        100 + 200,
        "waits until 250 ms are over"
    );

    let late = commit(&world, "3", alive, world.timestamp().unwrap());
    assert!(matches!(late, Err(Refusal::LockNotFound { .. })));
    assert_eq!(world.committed("3").unwrap(), "new");
}

#[test]
fn a_writer_that_gives_up_waiting_leaves_no_locks() {
    let world = World::new();
    let client = world.client();
    prewritten(&world, &["3"], 10_000);
    let mut writer = client.begin().unwrap();
    writer.set("2", "new");
    writer.set("3", "new");
    let outcome = writer.commit();
    assert!(
        matches!(outcome, CommitOutcome::Aborted(ClientError::StaysLocked(_))),
        "{outcome:?}"
    );
    assert_eq!(world.locks(), 1, "only the lock of the live transaction");
}

#[test]
fn reader_does_not_wait_for_the_lock_of_a_running_transaction() {
    let world = World::with_two_accounts();
    let client = world.client();
    let alive = prewritten(&world, &["1", "2"], 10_000);
    let below_reader = world.timestamp().unwrap();
    let mut reader = client.begin().unwrap();
    let before_ms = world.now_ms();
    assert_eq!(read(&mut reader, "2"), "20");
    assert_eq!(scan_all(&mut reader), "1=10 2=20");
    assert_eq!(world.now_ms(), before_ms);

    // The reader has raised the lock's minimum commit timestamp above its own start.
    let refused = commit(&world, "1", alive, below_reader);
    assert!(
        matches!(refused, Err(Refusal::CommitTsExpired { .. })),
        "{refused:?}"
    );
    let commit_ts = world.timestamp().unwrap();
    assert_eq!(commit(&world, "1", alive, commit_ts), Ok(commit_ts));

    assert_eq!(read(&mut reader, "1"), "10");
    let mut later = client.begin().unwrap();
    assert_eq!(read(&mut later, "2"), "alive");
}

#[test]
fn commit_is_retried_if_a_reader_has_bypassed_its_lock() {
    let world = Rc::new(World::with_two_accounts());
    let client = world.client();
    let mut writer = client.begin().unwrap();
    writer.set("1", "11");

    // A reader with a later timestamp ignores the lock, after the writer has taken its commit
    // timestamp and before the commit arrives.
    let seen = Rc::new(Cell::new(false));
    let inner = Rc::clone(&world);
    let was_seen = Rc::clone(&seen);
    world.set_network_rule(move |message| {
        if message.commits("1") && !was_seen.replace(true) {
            let client = inner.client();
            let mut reader = client.begin().unwrap();
            assert_eq!(read(&mut reader, "1"), "10");
        }
        Fate::Deliver
    });

    assert!(writer.commit().is_committed());
    assert!(seen.get());
    world.heal_network();
    assert_eq!(world.committed("1").unwrap(), "11");
}

#[test]
fn transaction_reads_its_own_writes() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    one.set("0", "5");
    one.delete("1");
    one.set("3", "30");

    assert_eq!(read(&mut one, "1"), "-");
    assert_eq!(read(&mut one, "3"), "30");
    assert_eq!(scan_all(&mut one), "0=5 2=20 3=30");

    let mut scan = |range: &KeyRange, direction, limit| {
        let pairs = one.scan(range, direction, limit).unwrap();
        let names: Vec<_> = pairs.iter().map(|(key, _)| key[0] as char).collect();
        names.iter().collect::<String>()
    };
    assert_eq!(scan(&KeyRange::all(), Direction::Forward, 2), "02");
    assert_eq!(scan(&KeyRange::all(), Direction::Reverse, 2), "32");
    assert_eq!(
        scan(&KeyRange::half_open("1", "3"), Direction::Forward, 9),
        "2"
    );
    assert_eq!(scan(&KeyRange::all(), Direction::Forward, 0), "");

    assert!(one.commit().is_committed());
    assert_eq!(scan_all(&mut client.begin().unwrap()), "0=5 2=20 3=30");
}

#[test]
fn a_read_only_transaction_commits_without_any_request() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    read(&mut one, "1");
    let request_count = world.request_count();
    let start_ts = one.start_ts();
    assert!(matches!(one.commit(), CommitOutcome::Committed(at) if at == start_ts));
    assert_eq!(world.request_count(), request_count);
}

#[test]
fn pessimistic_locks_block_writers_but_not_readers() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut holder = client.begin().unwrap();
    holder.lock("2").unwrap();
    holder.lock("1").unwrap();
    let before_ms = world.now_ms();
    assert_eq!(read(&mut client.begin().unwrap(), "1"), "10");
    assert_eq!(world.now_ms(), before_ms);

    let mut writer = client.begin().unwrap();
    writer.set("1", "11");
    assert!(writer.commit().is_committed());
    assert_eq!(world.now_ms() - before_ms, 100 + 200);

    // The writer also rolled back the lock on key 2, the primary of `holder`. So the writes of
    // `holder` to both keys are refused.
    holder.set("1", "12");
    holder.set("2", "22");
    let outcome = holder.commit();
    let refused = refusal(&outcome);
    assert!(matches!(refused, Refusal::PessimisticLockNotFound { .. }));
    assert_eq!(world.committed("1").unwrap(), "11");
    assert_eq!(world.committed("2").unwrap(), "20");
}

#[test]
fn a_deadlock_ends_when_the_locks_expire() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    one.lock("1").unwrap();
    two.lock("2").unwrap();
    // The locks of `two` expire before `one` stops retrying.
    assert_eq!(one.lock("2").unwrap().unwrap(), "20");
    two.set("2", "22");
    assert!(!two.commit().is_committed());
    one.set("2", "21");
    assert!(one.commit().is_committed());
}

#[test]
fn a_rollback_releases_all_pessimistic_locks() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    one.lock("1").unwrap();
    one.lock("2").unwrap();
    assert_eq!(world.locks(), 2);
    one.rollback().unwrap();
    assert_eq!(world.locks(), 0);
    let before_ms = world.now_ms();
    assert_eq!(client.begin().unwrap().lock("1").unwrap().unwrap(), "10");
    assert_eq!(world.now_ms(), before_ms);

    let mut unlucky = client.begin().unwrap();
    unlucky.lock("2").unwrap();
    world.set_network_rule(|_| Fate::DropRequest);
    assert!(matches!(unlucky.rollback(), Err(ClientError::Unreachable)));
}
