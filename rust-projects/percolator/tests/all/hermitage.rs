//! Hermitage's tests of transaction isolation (Martin Kleppmann, 2014) for the anomalies of weak
//! isolation levels. The anomalies PMP, P4, G-single, G2-item and G2 are tested in `lab.rs`.

use percolator::client::Outcome;
use storage::{Direction, KeyRange};

use crate::support::world::{World, assert_conflict, divisible, read};

/// G0, dirty write: the writes of two transactions do not mix.
#[test]
fn g0_write_cycles_do_not_happen() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    one.set("1", "11");
    two.set("1", "12");
    one.set("2", "21");
    assert!(one.commit().is_committed());
    assert_eq!(divisible(&mut client.begin().unwrap(), 1), ["1=11", "2=21"]);
    two.set("2", "22");
    assert_conflict(&two.commit());
    assert_eq!(divisible(&mut client.begin().unwrap(), 1), ["1=11", "2=21"]);
}

/// G1a, aborted read: no transaction reads the writes of an aborted transaction.
#[test]
fn g1a_aborted_writes_are_never_read() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    let mut three = client.begin().unwrap();
    three.set("2", "21");
    one.set("1", "101");
    one.set("2", "201");
    assert_eq!(read(&mut two, "1"), "10");
    assert!(three.commit().is_committed());
    // The first key of transaction `one` is prewritten before the second key is refused.
    assert_conflict(&one.commit());
    assert_eq!(read(&mut two, "1"), "10");
    assert_eq!(read(&mut client.begin().unwrap(), "1"), "10");
    assert_eq!(world.locks(), 0);
}

/// G1b, intermediate read: no transaction reads a value that was overwritten before the commit.
#[test]
fn g1b_intermediate_writes_are_never_read() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    one.set("1", "101");
    assert_eq!(read(&mut two, "1"), "10");
    one.set("1", "11");
    assert!(one.commit().is_committed());
    assert_eq!(read(&mut two, "1"), "10");
    assert_eq!(read(&mut client.begin().unwrap(), "1"), "11");
}

/// G1c, circular information flow: two concurrent transactions don't see each other's writes.
#[test]
fn g1c_concurrent_transactions_do_not_see_each_other() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    one.set("1", "11");
    two.set("2", "22");
    assert_eq!(read(&mut one, "2"), "20");
    assert_eq!(read(&mut two, "1"), "10");
    assert!(one.commit().is_committed());
    assert!(two.commit().is_committed());
}

/// OTV, observed transaction vanishes: a transaction that sees one write of another transaction
/// sees all of its writes.
#[test]
fn otv_an_observed_transaction_does_not_vanish() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    let mut two = client.begin().unwrap();
    one.set("1", "11");
    one.set("2", "19");
    two.set("1", "12");
    assert!(one.commit().is_committed());
    let mut three = client.begin().unwrap();
    assert_eq!(read(&mut three, "1"), "11");
    two.set("2", "18");
    assert_conflict(&two.commit());
    assert_eq!(read(&mut three, "2"), "19");
    assert_eq!(read(&mut three, "1"), "11");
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
    assert_eq!(divisible(&mut one, 1), ["0=5", "2=20", "3=30"]);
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
    assert_eq!(
        divisible(&mut client.begin().unwrap(), 1),
        ["0=5", "2=20", "3=30"]
    );
}

#[test]
fn a_read_only_transaction_commits_without_any_request() {
    let world = World::with_two_accounts();
    let client = world.client();
    let mut one = client.begin().unwrap();
    read(&mut one, "1");
    let asked = world.asked();
    let start_ts = one.start_ts();
    assert!(matches!(one.commit(), Outcome::Committed(at) if at == start_ts));
    assert_eq!(world.asked(), asked);
}
