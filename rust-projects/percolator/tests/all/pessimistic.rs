//! Tests of pessimistic transactions through the client.

use percolator::Refusal;
use percolator::client::{ClientError, Outcome};

use crate::support::world::{Fate, World, assert_conflict, read};

#[test]
fn locking_a_key_returns_its_latest_committed_value() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    two.set("1", "11");
    assert!(two.commit().is_committed());
    assert_eq!(read(&mut one, "1"), "10");
    assert_eq!(one.lock("1").unwrap().unwrap(), "11");
    one.set("1", "12");
    assert!(one.commit().is_committed());
    assert_eq!(world.committed("1").unwrap(), "12");
    assert_eq!(world.locks(), 0);
}

#[test]
fn a_locked_key_does_not_change_before_the_commit() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut other = client.begin().unwrap();
    let mut one = client.begin().unwrap();
    assert_eq!(one.lock("1").unwrap().unwrap(), "10");
    one.set("2", "21");
    assert!(one.commit().is_committed());
    // `one` read key 1 and wrote key 2, and `other` does the reverse. The lock on key 1 prevents
    // this write skew.
    assert_eq!(read(&mut other, "2"), "20");
    other.set("1", "11");
    assert_conflict(&other.commit());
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
    let Outcome::Aborted(error) = &outcome else {
        panic!("{outcome:?}");
    };
    assert!(
        matches!(
            error.refusal(),
            Some(Refusal::PessimisticLockNotFound { .. })
        ),
        "{error}"
    );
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
    world.network(|_| Fate::DropRequest);
    assert!(matches!(unlucky.rollback(), Err(ClientError::Unreachable)));
}
