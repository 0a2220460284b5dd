//! The scenarios of the course's Percolator lab. Most of them are from Hermitage (Martin Kleppmann,
//! 2014: "Hermitage: Testing transaction isolation levels") and use its names for the anomalies.
//! The other tests of Hermitage are in `hermitage.rs`.

use std::cell::Cell;
use std::rc::Rc;

use percolator::client::{AskError, ClientError, Outcome, Store};
use percolator::{Commit, Error, Intent, Mode, Mutation, Prewrite, Refusal, Timestamp};
use storage::KeyRange;

use crate::support::world::{Fate, World, assert_conflict, divisible, read};

#[test]
fn timestamps_rise_across_a_network_failure() {
    let world = World::new();
    let client = world.client();
    let first = client.begin().unwrap().start_ts();
    let second = client.begin().unwrap().start_ts();
    assert!(first < second);

    world.network(|_| Fate::DropRequest);
    let before_ms = world.now_ms();
    let error = client.begin().err().unwrap();
    assert!(matches!(error, ClientError::Unreachable), "{error}");
    assert_eq!(world.now_ms() - before_ms, 100 + 200 + 400);

    let recovers_at_ms = world.now_ms() + 250;
    world.network(move |message| {
        if message.now_ms < recovers_at_ms {
            Fate::DropReply
        } else {
            Fate::Deliver
        }
    });
    let third = client.begin().unwrap().start_ts();
    assert!(second < third);
    assert!(world.now_ms() >= recovers_at_ms);
}

/// PMP, predicate-many-preceders: a search by a condition does not see commits after the
/// transaction's start.
#[test]
fn scan_does_not_see_commits_after_the_transaction_began() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    assert!(divisible(&mut one, 30).is_empty());

    let mut two = client.begin().unwrap();
    two.set("3", "30");
    assert!(two.commit().is_committed());

    assert!(divisible(&mut one, 3).is_empty());
    assert!(one.commit().is_committed());
}

/// PMP with a write: a transaction is refused if it deletes keys that another transaction has
/// changed since its start.
#[test]
fn delete_of_a_key_changed_since_the_start_is_refused() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    for key in ["1", "2"] {
        let value: u64 = read(&mut one, key).parse().unwrap();
        one.set(key, (value + 10).to_string());
    }
    assert_eq!(divisible(&mut two, 20), ["2=20"]);
    two.delete("2");
    assert!(one.commit().is_committed());
    assert_conflict(&two.commit());
    assert_eq!(divisible(&mut client.begin().unwrap(), 1), ["1=20", "2=30"]);
}

/// P4, lost update: of two transactions that read and write the same key, only one commits.
#[test]
fn lost_update_is_refused() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    for transaction in [&mut one, &mut two] {
        assert_eq!(read(transaction, "1"), "10");
        transaction.set("1", "11");
    }
    assert!(one.commit().is_committed());
    assert_conflict(&two.commit());
}

/// G-single, read skew: a reader sees all writes of another transaction or none.
#[test]
fn reads_see_all_writes_of_another_transaction_or_none() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    assert_eq!(read(&mut one, "1"), "10");

    let mut two = client.begin().unwrap();
    assert_eq!(read(&mut two, "1"), "10");
    assert_eq!(read(&mut two, "2"), "20");
    two.set("1", "12");
    two.set("2", "18");
    assert!(two.commit().is_committed());

    assert_eq!(read(&mut one, "2"), "20");
    assert!(one.commit().is_committed());
}

/// G-single, read skew: all searches of a transaction read the same snapshot, also with different
/// conditions.
#[test]
fn all_scans_of_a_transaction_read_the_same_snapshot() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    assert_eq!(divisible(&mut one, 5), ["1=10", "2=20"]);

    let mut two = client.begin().unwrap();
    two.set("1", "12");
    assert!(two.commit().is_committed());

    assert!(divisible(&mut one, 3).is_empty());
    assert!(one.commit().is_committed());
}

/// G-single, read skew: a transaction can't delete a key whose value was changed after it started.
#[test]
fn delete_based_on_an_outdated_value_is_refused() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    assert_eq!(read(&mut one, "1"), "10");

    let mut two = client.begin().unwrap();
    two.set("1", "12");
    two.set("2", "18");
    assert!(two.commit().is_committed());

    assert_eq!(divisible(&mut one, 20), ["2=20"]);
    one.delete("2");
    assert_conflict(&one.commit());
    assert_eq!(world.committed("2").unwrap(), "18");
}

/// G2-item, write skew: each transaction writes the key that the other one only read. Snapshot
/// isolation allows this. An application that must prevent write skew also writes the keys that it
/// reads.
#[test]
fn write_skew_is_allowed() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    for transaction in [&mut one, &mut two] {
        assert_eq!(read(transaction, "1"), "10");
        assert_eq!(read(transaction, "2"), "20");
    }
    one.set("1", "11");
    two.set("2", "21");
    assert!(one.commit().is_committed());
    assert!(two.commit().is_committed());
    assert_eq!(divisible(&mut client.begin().unwrap(), 1), ["1=11", "2=21"]);
}

/// G2, write skew with conditions: each transaction adds a key that the other one's search would
/// have found. Snapshot isolation allows this.
#[test]
fn write_skew_based_on_scans_is_allowed() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    assert!(divisible(&mut one, 3).is_empty());
    assert!(divisible(&mut two, 3).is_empty());
    one.set("3", "30");
    two.set("4", "42");
    assert!(one.commit().is_committed());
    assert!(two.commit().is_committed());
    assert_eq!(divisible(&mut client.begin().unwrap(), 3), ["3=30", "4=42"]);
}

/// Commits a transaction that writes three keys. The first key is the primary.
fn three_keys(world: &World) -> Outcome {
    let client = world.client();
    let mut transaction = client.begin().unwrap();
    transaction.set("3", "30");
    transaction.set("4", "40");
    transaction.set("5", "50");
    transaction.commit()
}

fn assert_all_there(world: &World) {
    let client = world.client();
    let mut reader = client.begin().unwrap();
    assert_eq!(divisible(&mut reader, 1), ["3=30", "4=40", "5=50"]);
}

#[test]
fn next_reader_commits_secondary_keys_that_stayed_locked() {
    let world = World::new();
    world.network(|message| {
        if message.name == "commit" && !message.commits("3") {
            Fate::DropRequest
        } else {
            Fate::Deliver
        }
    });
    assert!(three_keys(&world).is_committed());
    assert_eq!(world.locks(), 2);

    world.reliable();
    assert_all_there(&world);
    assert_eq!(world.locks(), 0);
}

#[test]
fn commit_is_undetermined_if_the_primary_never_replies() {
    let world = World::new();
    world.network(|message| {
        if message.commits("3") {
            Fate::DropReply
        } else {
            Fate::Deliver
        }
    });
    let outcome = three_keys(&world);
    assert!(matches!(outcome, Outcome::Undetermined), "{outcome:?}");

    world.reliable();
    assert_all_there(&world);
}

#[test]
fn commit_is_confirmed_after_the_first_reply_was_lost() {
    let world = World::new();
    let start_ms = world.now_ms();
    world.network(move |message| {
        if message.commits("3") && message.now_ms == start_ms {
            Fate::DropReply
        } else {
            Fate::Deliver
        }
    });
    assert!(three_keys(&world).is_committed());
    assert!(world.now_ms() > start_ms, "the client did not retry");
    assert_all_there(&world);
}

#[test]
fn transaction_is_invisible_if_the_primary_commit_is_lost() {
    let world = World::new();
    world.network(|message| {
        if message.name == "commit" {
            Fate::DropRequest
        } else {
            Fate::Deliver
        }
    });
    // The store never got the requests, but the client cannot know this.
    let outcome = three_keys(&world);
    assert!(matches!(outcome, Outcome::Undetermined), "{outcome:?}");

    world.reliable();
    let client = world.client();
    assert!(divisible(&mut client.begin().unwrap(), 1).is_empty());
    assert_eq!(world.locks(), 0);
}

#[test]
fn commit_is_refused_after_its_locks_were_rolled_back() {
    let world = Rc::new(World::new());
    // Before the commit arrives, the locks expire and a reader rolls them back.
    let inner = Rc::clone(&world);
    world.network(move |message| {
        if message.commits("3") {
            inner.wait(150);
            assert_eq!(read(&mut inner.client().begin().unwrap(), "3"), "-");
        }
        Fate::Deliver
    });
    let outcome = three_keys(&world);
    let Outcome::Aborted(error) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(
        matches!(error.refusal(), Some(Refusal::LockNotFound { .. })),
        "{error}"
    );
    world.reliable();
    assert_eq!(world.locks(), 0);
    assert!(divisible(&mut world.client().begin().unwrap(), 1).is_empty());
}

#[test]
fn a_lock_blocks_writers_only_until_it_expires() {
    let world = World::new();
    let client = world.client();
    let mut dead = client.begin().unwrap();
    dead.set("3", "dead");
    world.network(|message| match message.name {
        "prewrite" => Fate::Deliver,
        _ => Fate::DropRequest,
    });
    let start_ms = world.now_ms();
    assert!(matches!(
        dead.commit(),
        Outcome::Aborted(ClientError::Unreachable)
    ));
    assert_eq!(world.locks(), 1);
    assert!(
        world.now_ms() > start_ms + 100,
        "the client stopped before the lock expired"
    );

    // The rollback requests are lost, but a later writer resolves the locks.
    world.reliable();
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
        matches!(outcome, Outcome::Aborted(ClientError::StaysLocked(_))),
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
    assert_eq!(divisible(&mut reader, 1), ["1=10", "2=20"]);
    assert_eq!(world.now_ms(), before_ms);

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
    let (inner, was_seen) = (Rc::clone(&world), Rc::clone(&seen));
    world.network(move |message| {
        if message.commits("1") && !was_seen.replace(true) {
            let client = inner.client();
            let mut reader = client.begin().unwrap();
            assert_eq!(read(&mut reader, "1"), "10");
        }
        Fate::Deliver
    });
    assert!(writer.commit().is_committed());
    assert!(seen.get());
    world.reliable();
    assert_eq!(world.committed("1").unwrap(), "11");
}
