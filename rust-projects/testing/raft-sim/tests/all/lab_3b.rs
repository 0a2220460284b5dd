//! Lab 3B of the course: the key-value service with log compaction and snapshots. Run it with
//! `cargo test -p raft-sim lab_3b`.

use raft_sim::lab::{AGREEMENT, Service, compacting, expect, impatient, on_seeds};
use raft_sim::{Fault, Sometimes, Stepped, request};
use redis_replica::Answer;
use resp::Reply;

/// A log is compacted when it reaches this size in bytes. The course calls this size
/// `maxraftstate`.
const MAX_RAFT_STATE: usize = 1000;

/// Maximum size of a log, as a multiple of `MAX_RAFT_STATE`. A log can exceed that size because
/// only entries that are durable in the state machine are deleted.
const SMALL_MULTIPLE: usize = 8;

fn play(seed: u64, clients: u64, faults: &[Fault]) -> Stepped {
    let mut service = Service::new(5, clients, seed, compacting(impatient(), MAX_RAFT_STATE))?;
    service.lab.leader()?;
    service.play(faults, 3)?;
    let lab = service.end()?;
    for id in lab.cluster.ids() {
        let bytes = lab.cluster.log_bytes(id);
        expect(bytes <= SMALL_MULTIPLE * MAX_RAFT_STATE, || {
            format!("the log of server {id} still has {bytes} bytes after compaction")
        })?;
    }
    lab.expect_count(Sometimes::LogCompacted, 5)
}

#[test]
fn follower_answers_reads_from_a_received_snapshot() {
    on_seeds(|seed| {
        let service = Service::new(3, 1, seed, compacting(impatient(), MAX_RAFT_STATE))?;
        let mut lab = service.lab;
        let leader = lab.leader()?;
        let away = lab.other_than(&[leader]).unwrap_or(1);
        let set =
            |number: u64| request(&["SET", &format!("key{number}"), &format!("value{number}")]);
        lab.disconnect(away);
        for number in 0..60 {
            let write = lab.cluster.write(leader, set(number))?;
            let answer = lab.cluster.wait(write, AGREEMENT)?;
            expect(matches!(answer, Some(Answer::Replies(_))), || {
                format!("{answer:?}")
            })?;
        }
        lab.pass(500)?;
        let bytes = lab.cluster.log_bytes(leader);
        expect(bytes <= SMALL_MULTIPLE * MAX_RAFT_STATE, || {
            format!("the leader's log still has {bytes} bytes after compaction")
        })?;
        lab.connect(away);
        let other = lab.other_than(&[leader, away]).unwrap_or(1);
        lab.disconnect(other);
        // Only the leader and the server `away` are connected now. A majority needs both of them,
        // so `away` must catch up.
        lab.agree(2)?;
        lab.expect_count(Sometimes::SnapshotInstalled, 1)?;
        let read = lab.cluster.read(away, request(&["GET", "key7"]))?;
        let answer = lab.cluster.wait(read, AGREEMENT)?;
        let is_there = answer == Some(Answer::Replies(vec![Reply::Bulk("value7".into())]));
        expect(is_there, || {
            format!("a read after the snapshot got the wrong answer {answer:?}")
        })?;
        lab.end().map(drop)
    });
}

#[test]
fn logs_stay_small_while_many_clients_are_served() {
    on_seeds(|seed| play(seed, 5, &[]));
}

#[test]
fn one_client_is_served_from_snapshots_after_power_failures() {
    on_seeds(|seed| play(seed, 1, &[Fault::CrashAll]));
}

#[test]
fn clients_are_served_from_snapshots_after_power_failures() {
    on_seeds(|seed| play(seed, 5, &[Fault::CrashAll]));
}

#[test]
fn logs_stay_small_over_an_unreliable_network() {
    on_seeds(|seed| play(seed, 5, &[Fault::Loss]));
}

#[test]
fn snapshots_survive_power_failures_and_message_loss() {
    on_seeds(|seed| play(seed, 5, &[Fault::CrashAll, Fault::Loss]));
}

#[test]
fn clients_are_served_from_snapshots_despite_all_faults() {
    on_seeds(|seed| play(seed, 5, &[Fault::Loss, Fault::CrashAll, Fault::Partition]));
}
