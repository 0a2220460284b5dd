//! Lab 3A of the course: a key-value service on top of Raft, which executes each request exactly
//! once. Run it with `cargo test -p raft-sim lab_3a`.
//!
//! Some clients share keys, and their operations must be linearizable. Others append to a key of
//! their own, whose value must contain each acknowledged append once. `raft_sim::lab::Service` runs
//! both kinds of clients.

use raft_sim::lab::{AGREEMENT, ELECTION, Service, expect, impatient, on_seeds};
use raft_sim::{Fault, Sometimes, Stepped, request};
use redis_replica::Answer;
use resp::Reply;

/// Runs a service on five servers, with `clients` clients of each kind and these faults. Checks
/// that the clients are served and that the faults have happened.
fn play(seed: u64, clients: u64, faults: &[Fault]) -> Stepped {
    let mut service = Service::new(5, clients, seed, impatient())?;
    service.lab.leader()?;
    service.play(faults, 3)?;
    let served = service.served();
    let lab = service.end()?;
    expect(served >= 5 * clients, || {
        format!("only {served} requests were served")
    })?;
    let events = [
        (Fault::Loss, Sometimes::MessageLost),
        (Fault::Partition, Sometimes::MessageBlocked),
        (Fault::CrashAll, Sometimes::PowerLost),
    ];
    for (fault, event) in events {
        lab.expect_count(event, u64::from(faults.contains(&fault)))?;
    }
    Ok(())
}

#[test]
fn one_client_gets_correct_answers() {
    on_seeds(|seed| play(seed, 1, &[]));
}

#[test]
fn many_clients_get_correct_answers() {
    on_seeds(|seed| play(seed, 5, &[]));
}

#[test]
fn many_clients_are_served_over_an_unreliable_network() {
    on_seeds(|seed| play(seed, 5, &[Fault::Loss]));
}

#[test]
fn only_the_majority_side_of_a_partition_answers_clients() {
    on_seeds(|seed| {
        let service = Service::new(5, 1, seed, impatient())?;
        let mut lab = service.lab;
        let leader = lab.leader()?;
        let friend = lab.other_than(&[leader]).unwrap_or(1);
        let many: Vec<_> = lab
            .on()
            .into_iter()
            .filter(|id| ![leader, friend].contains(id))
            .collect();
        lab.cluster.partition(&[&[leader, friend], &many]);
        let set = |value: &str| request(&["SET", "key", value]);
        let lost = lab.cluster.write(leader, set("minority"))?;
        let answer = lab.cluster.wait(lost, ELECTION)?;
        expect(!matches!(answer, Some(Answer::Replies(_))), || {
            format!("a leader without a majority answered a write with {answer:?}")
        })?;
        let kept = lab.cluster.write(many[0], set("majority"))?;
        let answer = lab.cluster.wait(kept, AGREEMENT)?;
        expect(matches!(answer, Some(Answer::Replies(_))), || {
            format!("the majority did not execute a write: {answer:?}")
        })?;
        let read = lab.cluster.read(leader, request(&["GET", "key"]))?;
        let answer = lab.cluster.wait(read, AGREEMENT)?;
        expect(!matches!(answer, Some(Answer::Replies(_))), || {
            format!("a leader without a majority answered a read with {answer:?}")
        })?;
        lab.cluster.network.unblock_all();
        let reader = lab.leader()?;
        let read = lab.cluster.read(reader, request(&["GET", "key"]))?;
        let answer = lab.cluster.wait(read, AGREEMENT)?;
        let is_majority = answer == Some(Answer::Replies(vec![Reply::Bulk("majority".into())]));
        expect(is_majority, || {
            format!("a read after the partition got the wrong answer {answer:?}")
        })?;
        lab.end().map(drop)
    });
}

#[test]
fn one_client_is_served_despite_network_partitions() {
    on_seeds(|seed| play(seed, 1, &[Fault::Partition]));
}

#[test]
fn many_clients_are_served_despite_network_partitions() {
    on_seeds(|seed| play(seed, 5, &[Fault::Partition]));
}

#[test]
fn one_client_is_served_despite_power_failures() {
    on_seeds(|seed| play(seed, 1, &[Fault::CrashAll]));
}

#[test]
fn many_clients_are_served_despite_power_failures() {
    on_seeds(|seed| play(seed, 5, &[Fault::CrashAll]));
}

#[test]
fn clients_are_served_despite_power_failures_and_message_loss() {
    on_seeds(|seed| play(seed, 5, &[Fault::CrashAll, Fault::Loss]));
}

#[test]
fn clients_are_served_despite_power_failures_and_partitions() {
    on_seeds(|seed| play(seed, 5, &[Fault::CrashAll, Fault::Partition]));
}

#[test]
fn many_clients_are_served_despite_all_faults() {
    on_seeds(|seed| play(seed, 5, &[Fault::Loss, Fault::CrashAll, Fault::Partition]));
}
