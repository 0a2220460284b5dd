//! Lab 2D of the course: log compaction and snapshots. Run it with `cargo test -p raft-sim lab_2d`.

use raft_sim::lab::{Lab, compacting, expect, on_seeds, settings};
use raft_sim::{Fault, Network, Sometimes, Stepped, Stop};

/// A log is compacted when it reaches this size in bytes.
const COMPACT_BYTES: usize = 500;

#[test]
fn logs_are_compacted_up_to_the_applied_index() {
    on_seeds(|seed| {
        let mut lab = Lab::with(3, seed, compacting(settings(), COMPACT_BYTES))?;
        for _ in 0..60 {
            lab.agree(3)?;
        }
        lab.pass(1000)?;
        for id in 1..=3 {
            let bytes = lab.cluster.log_bytes(id);
            expect(bytes <= 4 * COMPACT_BYTES, || {
                format!("the log of server {id} still has {bytes} bytes after compaction")
            })?;
        }
        lab.end()?.expect_count(Sometimes::LogCompacted, 3)
    });
}

/// Disconnects ([`Fault::Partition`]) or crashes ([`Fault::Crash`]) a server until the other
/// servers have deleted the log entries that it lacks. It then needs a snapshot. With
/// [`Fault::Loss`], the network is also unreliable.
fn miss_much(seed: u64, faults: &[Fault]) -> Stepped {
    let mut lab = Lab::with(3, seed, compacting(settings(), COMPACT_BYTES))?;
    if faults.contains(&Fault::Loss) {
        lab.cluster.network = Network::unreliable();
    }
    lab.agree(3)?;
    for round in 0..12 {
        let leader = lab.leader()?;
        let follower = lab.other_than(&[leader]).unwrap_or(1);
        // In every third round, the leader is disconnected or crashed instead of a follower.
        let victim = if round % 3 == 1 { leader } else { follower };
        if faults.contains(&Fault::Partition) {
            lab.disconnect(victim);
            lab.agree(2)?;
        }
        if faults.contains(&Fault::Crash) {
            lab.cluster.stop(victim, Stop::PowerLoss);
            lab.agree(2)?;
        }
        let commands = lab.random.between(25, 40);
        for _ in 0..commands {
            lab.agree(2)?;
        }
        lab.cluster.start(victim)?;
        lab.connect(victim);
        lab.agree(3)?;
    }
    lab.end()?.expect_count(Sometimes::SnapshotInstalled, 3)
}

#[test]
fn disconnected_server_catches_up_by_snapshot() {
    on_seeds(|seed| miss_much(seed, &[Fault::Partition]));
}

#[test]
fn disconnected_server_gets_a_snapshot_despite_message_loss() {
    on_seeds(|seed| miss_much(seed, &[Fault::Partition, Fault::Loss]));
}

#[test]
fn crashed_server_catches_up_by_snapshot() {
    on_seeds(|seed| miss_much(seed, &[Fault::Crash]));
}

#[test]
fn crashed_server_gets_a_snapshot_despite_message_loss() {
    on_seeds(|seed| miss_much(seed, &[Fault::Crash, Fault::Loss]));
}

#[test]
fn all_servers_restart_from_their_snapshots() {
    on_seeds(|seed| {
        let mut lab = Lab::with(3, seed, compacting(settings(), COMPACT_BYTES))?;
        for _ in 0..4 {
            for _ in 0..40 {
                lab.agree(3)?;
            }
            for id in 1..=3 {
                lab.cluster.stop(id, Stop::PowerLoss);
            }
            lab.cluster.start_all()?;
        }
        lab.end()?.expect_count(Sometimes::LogCompacted, 3)
    });
}
