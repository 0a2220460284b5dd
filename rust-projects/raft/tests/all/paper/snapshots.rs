//! Tests of log compaction and InstallSnapshot (section 7 of the Raft paper), without the state
//! machine's data.

use raft::{Appended, Configuration, Input, LogId, Message, NodeId, SnapshotMeta, Term};

use crate::support::{Cluster, append};

const LEADER: NodeId = 1;
const FOLLOWER: NodeId = 2;
/// The follower's current term.
const TERM: Term = 3;

fn snapshot(term: u64, index: u64) -> Message {
    Message::InstallSnapshot {
        session: 0,
        snapshot: SnapshotMeta {
            id: 7,
            last: LogId::new(term, index),
            configuration: Configuration::from_voters([1, 2]),
        },
    }
}

/// Returns a cluster in which the follower has four entries, with terms 1, 1, 2 and 2. Only the
/// first entry is committed.
fn cluster_with_follower() -> Cluster {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(FOLLOWER, TERM, &[1, 1, 2, 2]);
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(1, 1), &[], 1));
    cluster.take_sent_messages(FOLLOWER);
    cluster
}

fn acknowledged_index(cluster: &mut Cluster) -> u64 {
    cluster.persist(FOLLOWER);
    match cluster.take_sent_messages(FOLLOWER)[..] {
        [
            Message::AppendReply {
                outcome: Appended::Matched(index),
                ..
            },
        ] => index,
        ref other => panic!("{other:?}"),
    }
}

/// InstallSnapshot, rule 1 in Figure 13: "Reply immediately if term < currentTerm".
#[test]
fn snapshot_of_an_earlier_term_is_refused() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM - 1, snapshot(2, 9));
    assert_eq!(cluster.take_sent_messages(FOLLOWER), [Message::StaleTerm]);
    assert!(cluster.server(FOLLOWER).installed.is_empty());
}

/// InstallSnapshot, rule 6 in Figure 13: "If existing log entry has same index and term as
/// snapshot's last included entry, retain log entries following it and reply".
#[test]
fn snapshot_within_the_log_keeps_the_following_entries() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(2, 3));
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2, 2]);
    assert_eq!(cluster.core(FOLLOWER).committed(), 3);
    assert_eq!(
        cluster.core(FOLLOWER).applied(),
        3,
        "the follower must apply the entries in its log"
    );
    assert!(cluster.server(FOLLOWER).installed.is_empty());
    assert_eq!(
        acknowledged_index(&mut cluster),
        3,
        "the follower must not acknowledge the entries after the snapshot"
    );
}

/// InstallSnapshot, rules 7 and 8 in Figure 13: "Discard the entire log; reset state machine using
/// snapshot contents (and load snapshot's cluster configuration)". In this test, the snapshot ends
/// after the last entry of the log.
#[test]
fn snapshot_beyond_the_log_replaces_log_and_state_machine() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(3, 9));
    assert_eq!(cluster.log_terms(FOLLOWER), [0; 0]);
    assert_eq!(cluster.core(FOLLOWER).last(), LogId::new(3, 9));
    assert_eq!(cluster.core(FOLLOWER).configuration().index, 9);
    assert_eq!(
        cluster.core(FOLLOWER).configuration().membership,
        &Configuration::from_voters([1, 2])
    );
    assert_eq!(cluster.server(FOLLOWER).installed.len(), 1);
    assert_eq!(
        cluster.wire,
        [],
        "the follower must not answer before its write is durable"
    );
    assert_eq!(acknowledged_index(&mut cluster), 9);

    // Replication continues after the snapshot.
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(3, 9), &[3], 10));
    assert_eq!(acknowledged_index(&mut cluster), 10);
    let applied = &cluster.server(FOLLOWER).applied;
    assert_eq!(applied.last().unwrap().id, LogId::new(3, 10));

    cluster.crash(FOLLOWER);
    assert_eq!(cluster.core(FOLLOWER).compacted(), LogId::new(3, 9));
    assert_eq!(cluster.log_terms(FOLLOWER), [3]);
}

/// The log has an entry at the index where the snapshot ends, but with another term. So this entry
/// and the uncommitted entries before it came from a former leader.
#[test]
fn snapshot_that_conflicts_with_the_log_replaces_the_log() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(3, 3));
    assert_eq!(cluster.log_terms(FOLLOWER), [0; 0]);
    assert_eq!(acknowledged_index(&mut cluster), 3);
    assert_eq!(cluster.server(FOLLOWER).disk.compacted, LogId::new(3, 3));
    assert!(cluster.server(FOLLOWER).disk.entries.is_empty());
}

/// The server installed a snapshot in the state machine, and then crashed before the log was
/// replaced. The old log entries may contradict the snapshot, so they must be deleted.
#[test]
fn restart_discards_a_log_that_conflicts_with_the_snapshot() {
    for (term, index) in [(3, 3), (3, 9)] {
        let mut cluster = cluster_with_follower();
        cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(term, index));
        cluster.crash(FOLLOWER);
        assert_eq!(cluster.core(FOLLOWER).compacted(), LogId::new(term, index));
        assert_eq!(cluster.log_terms(FOLLOWER), [0; 0]);
        assert_eq!(cluster.core(FOLLOWER).committed(), index);
        assert_eq!(
            cluster.members(FOLLOWER),
            &Configuration::from_voters([1, 2])
        );
        cluster.inject_message(
            LEADER,
            FOLLOWER,
            TERM,
            append(LogId::new(term, index), &[3], index),
        );
        assert_eq!(acknowledged_index(&mut cluster), index + 1);
    }
}

#[test]
fn restart_raises_the_term_to_that_of_the_snapshot() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM + 2, snapshot(4, 9));
    for _ in 0..2 {
        cluster.crash(FOLLOWER);
        assert_eq!(cluster.core(FOLLOWER).hard_state().term, 4);
    }
}

/// After a usual crash, the log contains the last applied entry and later ones. The restart then
/// keeps all entries.
#[test]
fn restart_keeps_a_log_that_contains_the_last_applied_entry() {
    let mut cluster = cluster_with_follower();
    cluster.crash(FOLLOWER);
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2, 2]);
    assert_eq!(cluster.core(FOLLOWER).committed(), 1);
}

/// A snapshot that ends before the commit index is not installed, because the follower already has
/// its entries.
#[test]
fn snapshot_older_than_the_commit_index_is_ignored() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(2, 3));
    cluster.take_sent_messages(FOLLOWER);
    for (term, index) in [(1, 1), (1, 2), (2, 3)] {
        cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(term, index));
        assert_eq!(acknowledged_index(&mut cluster), 3);
    }
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2, 2]);
    assert!(cluster.server(FOLLOWER).installed.is_empty());
}

/// A write of log entries is still in progress when a snapshot replaces these entries. The
/// completion of this earlier write does not mean that the snapshot's write is durable.
#[test]
fn snapshot_is_acknowledged_only_after_its_own_write_completes() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(2, 4), &[3, 3], 0));
    cluster.inject_message(LEADER, FOLLOWER, TERM, snapshot(3, 9));
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(3, 9), &[3], 10));

    // Complete only the first of the three writes.
    cluster.sync(FOLLOWER, 1);
    cluster.report_synced(FOLLOWER);
    let sent = cluster.take_sent_messages(FOLLOWER);
    let outcome = Appended::Matched(6);
    assert_eq!(
        sent,
        [Message::AppendReply {
            session: 0,
            outcome
        }]
    );
    assert_eq!(cluster.core(FOLLOWER).applied(), 9, "10 is not durable");
}

/// Section 7: "Although servers normally take snapshots independently, the leader must occasionally
/// send snapshots to followers that lag behind": "when the leader has already discarded the next
/// log entry that it needs to send".
#[test]
fn follower_that_needs_compacted_entries_gets_a_snapshot() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(3);
    cluster.propose_and_settle(1, "a");
    cluster.compact(1, 2);
    cluster.isolated.clear();
    cluster.run(60);
    assert!(cluster.server(1).snapshot_wanted);
    cluster.snapshot(1);
    cluster.propose_and_settle(1, "b");
    cluster.run(100);
    assert_eq!(cluster.server(3).installed.len(), 1);
    assert_eq!(cluster.commands(3), ["b"]);
    assert_eq!(cluster.core(3).committed(), 3);
}

/// If a snapshot is lost on the network, the leader sends it again. Until then it sends no other
/// entries to this follower.
#[test]
fn lost_snapshot_is_sent_again() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(3);
    cluster.propose_and_settle(1, "a");
    cluster.snapshot(1);
    cluster.compact(1, 2);
    cluster.isolated.clear();

    // Run until the leader sends the snapshot, and drop that message.
    let is_snapshot =
        |envelope: &raft::Envelope| matches!(envelope.message, Message::InstallSnapshot { .. });
    cluster.input(1, Input::Heartbeat);
    while cluster.take(is_snapshot).is_empty() {
        cluster.exchange(1, 3);
    }
    cluster.propose(1, "b").unwrap();
    assert_eq!(cluster.take_between(1, 3), []);

    let to = 3;
    let delivered = false;
    cluster.input(1, Input::SnapshotSent { to, delivered });
    cluster.run(200);
    assert_eq!(cluster.core(3).committed(), 3);
    assert_eq!(cluster.server(3).installed.len(), 1);
}

/// Entries that the state machine has not applied are not deleted, because no snapshot contains
/// them.
#[test]
fn compaction_stops_at_the_applied_index() {
    let mut cluster = cluster_with_follower();
    cluster.compact(FOLLOWER, 4);
    assert_eq!(cluster.core(FOLLOWER).compacted(), LogId::new(1, 1));
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 2, 2]);
    assert_eq!(
        cluster.core(FOLLOWER).term_at(1),
        Some(1),
        "the term of the last compacted entry must still be known"
    );
}
