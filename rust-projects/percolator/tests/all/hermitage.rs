//! The anomalies of weak isolation levels, each as a schedule of transactions. The cases and their
//! names follow Martin Kleppmann, "Hermitage: Testing transaction isolation levels", 2014.
//!
//! At first, key 1 has the value 10, and key 2 the value 20. A row of a schedule has the name of a
//! transaction and its next steps. A transaction begins in its first row.
//!
//! | step | meaning |
//! |---|---|
//! | `begin` | does nothing but begin the transaction |
//! | `get 1=10`, `lock 1=10` | reads or locks key 1, and expects the value 10 |
//! | `scan 1=10 2=20` | reads all keys, and expects exactly these pairs |
//! | `set 1=11`, `delete 1` | changes key 1 |
//! | `commit`, `conflict` | commits, and expects success or a write conflict |

use std::collections::BTreeMap;

use percolator::client::CommitOutcome;
use percolator::{ConflictReason, Refusal};

use crate::support::world::{World, read, refusal, scan_all};

/// Runs a schedule. Also checks that no row leaves a lock.
fn play(schedule: &[&'static str]) {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut running = BTreeMap::new();

    for row in schedule {
        println!("{row}");
        let (name, steps) = row.split_once(": ").unwrap();
        running
            .entry(name)
            .or_insert_with(|| client.begin().unwrap());

        for step in steps.split(", ") {
            let transaction = running.get_mut(name).unwrap();
            let (verb, argument) = step.split_once(' ').unwrap_or((step, ""));
            let (key, value) = argument.split_once('=').unwrap_or((argument, ""));
            match verb {
                "begin" => {}
                "get" => assert_eq!(read(transaction, key), value),
                "lock" => assert_eq!(transaction.lock(key).unwrap().unwrap(), value),
                "scan" => assert_eq!(scan_all(transaction), argument),
                "set" => transaction.set(key, value),
                "delete" => transaction.delete(key),
                "commit" => assert!(running.remove(name).unwrap().commit().is_committed()),
                "conflict" => assert_conflict(&running.remove(name).unwrap().commit()),
                _ => panic!("unknown step `{step}`"),
            }
        }
        assert_eq!(world.locks(), 0);
    }
}

/// Checks that a transaction was refused because another transaction committed one of its keys.
fn assert_conflict(outcome: &CommitOutcome) {
    let Refusal::WriteConflict { reason, .. } = refusal(outcome) else {
        panic!("{outcome:?}");
    };
    assert_eq!(*reason, ConflictReason::Optimistic);
}

/// G0, dirty write: the writes of two transactions do not mix.
#[test]
fn g0_write_cycles_do_not_happen() {
    play(&[
        "a: set 1=11",
        "b: set 1=12",
        "a: set 2=21, commit",
        "c: scan 1=11 2=21",
        "b: set 2=22, conflict",
        "d: scan 1=11 2=21",
    ]);
}

/// G1a, aborted read: no transaction reads the writes of an aborted transaction.
#[test]
fn g1a_aborted_writes_are_never_read() {
    play(&[
        "a: set 1=101, set 2=201",
        "b: get 1=10",
        "c: set 2=21, commit",
        // The first key is prewritten before the second key is refused.
        "a: conflict",
        "b: get 1=10",
        "d: get 1=10",
    ]);
}

/// G1b, intermediate read: no transaction reads a value that was overwritten before the commit.
#[test]
fn g1b_intermediate_writes_are_never_read() {
    play(&[
        "a: set 1=101",
        "b: get 1=10",
        "a: set 1=11, commit",
        "b: get 1=10",
        "c: get 1=11",
    ]);
}

/// G1c, circular information flow: two concurrent transactions don't see each other's writes.
#[test]
fn g1c_concurrent_transactions_do_not_see_each_other() {
    play(&[
        "a: set 1=11",
        "b: set 2=22",
        "a: get 2=20",
        "b: get 1=10",
        "a: commit",
        "b: commit",
    ]);
}

/// OTV, observed transaction vanishes: a transaction that sees one write of another transaction
/// sees all of its writes.
#[test]
fn otv_an_observed_transaction_does_not_vanish() {
    play(&[
        "a: set 1=11, set 2=19",
        "b: set 1=12",
        "a: commit",
        "c: get 1=11",
        "b: set 2=18, conflict",
        "c: get 2=19, get 1=11",
    ]);
}

/// PMP, predicate-many-preceders: a search by a condition does not see commits after the
/// transaction's start.
#[test]
fn scan_does_not_see_commits_after_the_transaction_began() {
    play(&[
        "a: scan 1=10 2=20",
        "b: set 3=30, commit",
        "a: scan 1=10 2=20, commit",
    ]);
}

/// PMP with a write: a transaction is refused if it deletes keys that another transaction has
/// changed since its start.
#[test]
fn delete_of_a_key_changed_since_the_start_is_refused() {
    play(&[
        "a: get 1=10, set 1=20, get 2=20, set 2=30",
        "b: scan 1=10 2=20, delete 2",
        "a: commit",
        "b: conflict",
        "c: scan 1=20 2=30",
    ]);
}

/// P4, lost update: of two transactions that read and write the same key, only one commits.
#[test]
fn lost_update_is_refused() {
    play(&[
        "a: get 1=10, set 1=11",
        "b: get 1=10, set 1=11",
        "a: commit",
        "b: conflict",
    ]);
}

/// G-single, read skew: a reader sees all writes of another transaction or none.
#[test]
fn reads_see_all_writes_of_another_transaction_or_none() {
    play(&[
        "a: get 1=10",
        "b: get 1=10, get 2=20, set 1=12, set 2=18, commit",
        "a: get 2=20, commit",
    ]);
}

/// G-single, read skew: all searches of a transaction read the same snapshot.
#[test]
fn all_scans_of_a_transaction_read_the_same_snapshot() {
    play(&[
        "a: scan 1=10 2=20",
        "b: set 1=12, commit",
        "a: scan 1=10 2=20, commit",
    ]);
}

/// G-single, read skew: a transaction can't delete a key whose value was changed after it started.
#[test]
fn delete_based_on_an_outdated_value_is_refused() {
    play(&[
        "a: get 1=10",
        "b: set 1=12, set 2=18, commit",
        "a: scan 1=10 2=20, delete 2, conflict",
        "c: get 2=18",
    ]);
}

/// G2-item, write skew: each transaction writes the key that the other one only read. Snapshot
/// isolation allows this. An application that must prevent write skew also writes the keys that it
/// reads.
#[test]
fn write_skew_is_allowed() {
    play(&[
        "a: get 1=10, get 2=20, set 1=11",
        "b: get 1=10, get 2=20, set 2=21",
        "a: commit",
        "b: commit",
        "c: scan 1=11 2=21",
    ]);
}

/// G2, write skew with conditions: each transaction adds a key that the other one's search would
/// have found. Snapshot isolation allows this.
#[test]
fn write_skew_based_on_scans_is_allowed() {
    play(&[
        "a: scan 1=10 2=20, set 3=30",
        "b: scan 1=10 2=20, set 4=42",
        "a: commit",
        "b: commit",
        "c: scan 1=10 2=20 3=30 4=42",
    ]);
}

#[test]
fn locking_a_key_returns_its_latest_committed_value() {
    play(&[
        "a: begin",
        "b: set 1=11, commit",
        "a: get 1=10, lock 1=11, set 1=12, commit",
        "c: get 1=12",
    ]);
}

#[test]
fn a_locked_key_does_not_change_before_the_commit() {
    play(&[
        "a: begin",
        "b: lock 1=10, set 2=21, commit",
        // `b` read key 1 and wrote key 2, and `a` does the reverse. The lock prevents this write
        // skew.
        "a: get 2=20, set 1=11, conflict",
    ]);
}
