//! Tests of log replication (section 5.3 of the Raft paper) and of flow control.

use raft::{Appended, Input, LogId, Message};

use crate::support::Cluster;

/// Section 5.3: "If followers crash or run slowly, or if network packets are lost, the leader
/// retries AppendEntries RPCs indefinitely".
#[test]
fn disconnected_follower_catches_up() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(3);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command).unwrap();
        cluster.run(100);
    }
    cluster.isolated.clear();
    cluster.run(100);
    assert_eq!(cluster.commands(3), ["a", "b", "c"]);
}

/// Figure 7 shows six followers whose logs differ from the leader's log. The leader makes all of
/// them equal to its own log, and never changes its own entries.
#[test]
fn followers_of_figure_7_get_the_log_of_the_leader() {
    let leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    let followers: [&[u64]; 6] = [
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    let mut cluster = Cluster::new(1..=7);
    cluster.set_term_and_log(1, 7, &leader);
    for (log, server) in followers.iter().zip(2..) {
        cluster.set_term_and_log(server, 7, log);
    }
    // The servers (a), (b), (e) and (f) of Figure 7 vote for server 1. The servers (c) and (d)
    // refuse, because their logs are more up-to-date.
    cluster.elect(1);
    cluster.run(100);
    for server in 1..=7 {
        assert_eq!(cluster.log_terms(server), [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 8]);
    }
}

/// The leader sends one message at a time until it knows the last entry that both logs contain
/// (thesis, 10.2.1).
#[test]
fn leader_sends_one_message_at_a_time_until_logs_match() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.isolated = [3].into();
    cluster.elect(1);
    cluster.isolated.clear();
    cluster.propose(1, "a").unwrap();
    assert_eq!(cluster.take_between(1, 3), []);
}

/// If a follower's disk is slow, the number of unacknowledged messages to it stays limited, even if
/// the other servers commit many entries and reads.
#[test]
fn slow_follower_gets_a_limited_number_of_messages() {
    let mut cluster = Cluster::tuned([1, 2, 3], |config| {
        config.flow.max_inflight_messages = 4;
    });
    cluster.elect(1);

    // Server 3 receives all messages, but its writes never become durable.
    let mut sent = 0;
    for read in 0..100 {
        cluster.propose(1, "a").unwrap();
        cluster.input(1, Input::Read { id: read });
        for _ in 0..4 {
            cluster.persist(1);
            cluster.persist(2);
            let wire = std::mem::take(&mut cluster.wire);
            for envelope in wire {
                let has_entries = matches!(&envelope.message, Message::Append { entries, .. } if !entries.is_empty());
                sent += usize::from(has_entries && envelope.to == 3);
                cluster.deliver_envelope(envelope);
            }
        }
    }

    assert_eq!(cluster.core(1).committed(), 101);
    assert!(
        sent <= 4,
        "the follower got {sent} messages with entries before it answered"
    );
}

/// The leader sends a new commit index in a heartbeat, and not in an AppendEntries message without
/// entries.
#[test]
fn leader_sends_no_empty_append_after_a_commit() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(3);
    cluster.propose_and_settle(1, "a");
    cluster.propose(1, "b").unwrap();
    cluster.deliver(1, 2);
    cluster.persist(2);
    cluster.propose(1, "c").unwrap();
    cluster.persist(1);
    cluster.deliver(2, 1);

    let mut empty = 0;
    for _ in 0..4 {
        let wire = std::mem::take(&mut cluster.wire);
        for envelope in wire {
            let nothing =
                matches!(&envelope.message, Message::Append { entries, .. } if entries.is_empty());
            empty += usize::from(nothing);
            cluster.deliver_envelope(envelope);
        }
    }
    assert_eq!(empty, 0);
}

/// A follower has lost entries that it had acknowledged, so it refuses the entries that follow. The
/// leader sends the next message only with the next heartbeat, and not at once.
#[test]
fn leader_waits_before_retrying_a_follower_that_lost_entries() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose_and_settle(1, "a");

    let disk = &mut cluster.server(3).disk;
    disk.entries.clear();
    let disk = disk.clone();
    cluster.servers.remove(&3);
    cluster.start(3, disk);

    // If the leader retried at once, the messages would never end and `settle` would panic.
    cluster.propose_and_settle(1, "b");
    cluster.input(1, Input::Heartbeat);
    cluster.settle();
    assert_eq!(cluster.log_terms(3), [0; 0]);
}

/// The follower's replies may arrive in any order. An old refusal does not change the leader's
/// match index.
#[test]
fn old_refusals_do_not_reduce_the_match_index() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose_and_settle(1, "a");
    let outcome = Appended::Conflict {
        previous: 1,
        hint: LogId::default(),
    };
    let session = 0;
    cluster.inject_message(2, 1, 1, Message::AppendReply { session, outcome });
    let outcome = Appended::Matched(1);
    cluster.inject_message(2, 1, 1, Message::AppendReply { session, outcome });
    let matched: Vec<_> = cluster.core(1).matched().collect();
    assert_eq!(matched, [(1, 2), (2, 2), (3, 2)]);
    assert_eq!(cluster.take_sent_messages(1), []);
}

/// A leader that cannot commit accepts proposals only up to a limit in bytes, and refuses all
/// further ones.
#[test]
fn proposals_are_refused_at_the_uncommitted_bytes_limit() {
    let mut cluster = Cluster::tuned([1, 2, 3], |config| config.max_uncommitted_bytes = 100);
    cluster.elect(1);
    let mut taken = 0;
    while cluster.propose(1, "0123456789").is_ok() {
        taken += 1;
    }
    assert_eq!(taken, 3, "of 34 bytes each");
    assert_eq!(cluster.propose(1, "a"), Err(raft::Refused::Busy));
    cluster.settle();
    assert!(cluster.propose(1, "a").is_ok());
}
