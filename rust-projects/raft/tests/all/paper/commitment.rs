//! Tests of the rules for committing entries (sections 5.3 and 5.4 of the Raft paper).

use raft::{Appended, LogId, Message, Refused};

use crate::support::Cluster;

/// Returns a cluster of five servers in which server 1 leads term 2. Its log has two entries of
/// term 1, and then one of term 2 that is not durable yet.
fn cluster_with_new_leader() -> Cluster {
    let mut cluster = Cluster::new([1, 2, 3, 4, 5]);
    for server in 1..=5 {
        cluster.set_term_and_log(server, 1, &[1]);
    }
    cluster.set_term_and_log(1, 1, &[1, 1]);
    cluster.wait(150);
    cluster.input(1, raft::Input::Campaign);

    // The pre-vote round.
    for other in [2, 3] {
        cluster.exchange(1, other);
    }

    // The real election, once the candidate's own vote is durable.
    cluster.persist(1);
    for other in [2, 3] {
        cluster.exchange(1, other);
    }

    cluster.wire.clear();
    assert_eq!(cluster.role(1), raft::Role::Leader);
    cluster
}

/// Tells server 1, the leader of term 2, that the log of `from` matches its own up to `index`.
fn acknowledge(cluster: &mut Cluster, from: u64, index: u64) {
    let outcome = Appended::Matched(index);
    let session = 0;
    cluster.inject_message(from, 1, 2, Message::AppendReply { session, outcome });
}

/// Figure 2, rule for leaders: "If there exists an N such that N > commitIndex, a majority of
/// matchIndex[i] >= N, and log[N].term == currentTerm: set commitIndex = N". Section 5.4.2: "Raft
/// never commits log entries from previous terms by counting replicas".
#[test]
fn entry_of_the_current_term_commits_all_entries_before_it() {
    let mut cluster = cluster_with_new_leader();
    cluster.persist(1);
    for other in [2, 3, 4, 5] {
        acknowledge(&mut cluster, other, 2);
    }
    assert_eq!(
        cluster.core(1).committed(),
        0,
        "an entry of term 1 must not be committed, even if all servers have it"
    );
    acknowledge(&mut cluster, 2, 3);
    assert_eq!(
        cluster.core(1).committed(),
        0,
        "an entry on two of five servers must not be committed"
    );
    acknowledge(&mut cluster, 3, 3);
    assert_eq!(cluster.core(1).committed(), 3);
}

/// A leader counts its own log towards a majority only as far as this log is durable.
#[test]
fn leader_counts_its_own_entries_only_after_they_are_durable() {
    let mut cluster = cluster_with_new_leader();
    acknowledge(&mut cluster, 2, 3);
    acknowledge(&mut cluster, 3, 3);
    assert_eq!(cluster.core(1).committed(), 0);
    cluster.persist(1);
    assert_eq!(cluster.core(1).committed(), 3);
}

/// Section 5.3: "The leader keeps track of the highest index it knows to be committed, and it
/// includes that index in future AppendEntries RPCs (including heartbeats)".
#[test]
fn followers_learn_the_commit_index_without_new_entries() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose_and_settle(1, "a");
    cluster.run(60);
    assert!(
        [2, 3]
            .iter()
            .all(|&server| cluster.core(server).committed() == 2)
    );
}

/// A slow follower acknowledges an entry that a majority has already committed. The leader then
/// sends the commit index at once, and not only with the next heartbeat, because clients may wait
/// for the entry on this follower.
#[test]
fn slow_follower_gets_the_commit_index_when_it_acknowledges() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose(1, "a").unwrap();
    cluster.persist(1);
    for follower in [2, 3] {
        cluster.deliver(1, follower);
        cluster.persist(follower);
    }

    // Server 2 completes the majority, while the acknowledgement of server 3 is delayed.
    cluster.deliver(2, 1);
    assert_eq!(cluster.core(1).committed(), 2);
    cluster.deliver(1, 3);
    assert_eq!(
        cluster.core(3).committed(),
        1,
        "a follower must not commit an entry that it has not acknowledged"
    );

    cluster.deliver(3, 1);
    cluster.deliver(1, 3);
    assert_eq!(cluster.core(3).committed(), 2);
}

/// An entry of a leader that has lost the majority is not committed. The next leader replaces it by
/// another entry at the same index.
#[test]
fn replaced_uncommitted_entry_is_never_applied() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(1);
    let lost: Result<LogId, Refused> = cluster.propose(1, "lost");
    cluster.settle();
    cluster.elect(2);
    cluster.propose_and_settle(2, "kept");
    cluster.isolated.clear();
    cluster.run(200);
    assert_eq!(lost, Ok(LogId::new(1, 2)));
    assert!((1..=3).all(|server| cluster.commands(server) == ["kept"]));
}

/// Not in the paper. An entry of an earlier term may be committed although this leader does not
/// know it.
#[test]
fn resigning_leader_forgets_only_its_uncommitted_entries() {
    for (acknowledging, kept) in [(&[2][..], &[1, 1][..]), (&[2, 3], &[1, 1, 2])] {
        let mut cluster = cluster_with_new_leader();
        cluster.propose(1, "large").unwrap();
        cluster.persist(1);
        for &other in acknowledging {
            acknowledge(&mut cluster, other, 3);
        }
        cluster.input(1, raft::Input::Resign);
        // Late acknowledgements must not commit the forgotten entries.
        for other in 2..=5 {
            acknowledge(&mut cluster, other, 4);
        }
        assert_eq!(cluster.role(1), raft::Role::Follower);
        assert_eq!(cluster.log_terms(1), kept);
        assert!(cluster.core(1).committed() <= cluster.core(1).last().index);
    }
}
