//! Tests of the five rules for receivers of AppendEntries (Figure 2 of the Raft paper).

use raft::{Appended, LogId, Message, NodeId, Term};

use crate::support::{Cluster, append, entry};

const LEADER: NodeId = 1;
const FOLLOWER: NodeId = 2;
/// The follower's current term.
const TERM: Term = 3;

fn matched(index: u64) -> Message {
    let outcome = Appended::Matched(index);
    Message::AppendReply {
        session: 0,
        outcome,
    }
}

/// Returns a cluster in which the follower has three entries, with terms 1, 1 and 2.
fn cluster_with_follower() -> Cluster {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(FOLLOWER, TERM, &[1, 1, 2]);
    cluster
}

/// AppendEntries, rule 1 in Figure 2: "Reply false if term < currentTerm".
#[test]
fn refusal_of_an_outdated_append_contains_the_current_term() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(
        LEADER,
        FOLLOWER,
        TERM - 1,
        append(LogId::new(2, 3), &[2], 3),
    );
    let reply = &cluster.take_between(FOLLOWER, LEADER)[0];
    assert_eq!((reply.term, &reply.message), (3, &Message::StaleTerm));
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2]);
    assert_eq!(cluster.core(FOLLOWER).committed(), 0);
    assert_eq!(cluster.core(FOLLOWER).leader(), None);
}

/// AppendEntries, rule 2 in Figure 2: "Reply false if log doesn't contain an entry at prevLogIndex
/// whose term matches prevLogTerm".
#[test]
fn append_without_a_matching_previous_entry_is_refused() {
    for previous in [LogId::new(3, 4), LogId::new(3, 3), LogId::new(1, 3)] {
        let mut cluster = cluster_with_follower();
        cluster.inject_message(LEADER, FOLLOWER, TERM, append(previous, &[3], 9));
        let sent = cluster.take_sent_messages(FOLLOWER);
        let [Message::AppendReply { outcome, .. }] = sent[..] else {
            panic!("{sent:?}");
        };
        assert!(matches!(outcome, Appended::Conflict { .. }), "{previous:?}");
        assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2]);
        assert_eq!(cluster.core(FOLLOWER).committed(), 0);
    }
}

/// AppendEntries, rule 3 in Figure 2: "If an existing entry conflicts with a new one (same index
/// but different terms), delete the existing entry and all that follow it".
#[test]
fn conflicting_entry_and_all_following_entries_are_replaced() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(1, 1), &[3], 0));
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 3]);
    cluster.persist(FOLLOWER);
    assert_eq!(cluster.server(FOLLOWER).disk.entries.len(), 2);
    assert_eq!(cluster.take_sent_messages(FOLLOWER), [matched(2)]);
}

/// Only conflicting entries are deleted. A delayed message may contain fewer entries than the log
/// has by then.
#[test]
fn delayed_append_with_fewer_entries_deletes_nothing() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(1, 1), &[1], 0));
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(1, 1), &[], 0));
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2]);
}

/// AppendEntries, rule 4 in Figure 2: "Append any new entries not already in the log".
#[test]
fn follower_writes_only_entries_it_does_not_have() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(
        LEADER,
        FOLLOWER,
        TERM,
        append(LogId::new(1, 2), &[2, 3, 3], 0),
    );
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2, 3, 3]);
    let written = &cluster.server(FOLLOWER).unsynced[0].entries;
    let written: Vec<_> = written.iter().map(|entry| entry.id.index).collect();
    assert_eq!(written, [4, 5]);
}

/// AppendEntries, rule 5 in Figure 2: "If leaderCommit > commitIndex, set commitIndex =
/// min(leaderCommit, index of last new entry)".
///
/// The follower's entries after the last new one may differ from the leader's entries.
#[test]
fn follower_commits_only_up_to_the_last_entry_of_the_append() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(1, 1), &[1], 9));
    assert_eq!(cluster.core(FOLLOWER).committed(), 2);
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(1, 1), &[], 1));
    assert_eq!(
        cluster.core(FOLLOWER).committed(),
        2,
        "the commit index must never decrease"
    );
}

/// A heartbeat contains no entries. So the leader sends each follower a commit index only up to the
/// entries that the follower is known to hold.
#[test]
fn heartbeat_commits_only_entries_that_match_the_leaders_log() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(1, 2, &[1, 2]);
    cluster.set_term_and_log(2, 2, &[1, 2]);
    cluster.set_term_and_log(3, 1, &[1, 1, 1]);
    cluster.isolated.insert(3);
    cluster.elect(1);
    assert_eq!(cluster.core(1).committed(), 3);

    // Server 3 has an entry at the committed index, but it is not the leader's entry.
    cluster.isolated.clear();
    cluster.input(1, raft::Input::Heartbeat);
    cluster.deliver(1, 3);
    assert_eq!(cluster.core(3).committed(), 0);

    cluster.settle();
    cluster.run(100);
    assert_eq!(cluster.log_terms(3), [1, 2, 3]);
    assert_eq!(cluster.core(3).committed(), 3);
}

/// A follower must write the entries to disk before it answers. Figure 2: "Updated on stable
/// storage before responding to RPCs".
#[test]
fn follower_acknowledges_entries_only_after_they_are_durable() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(2, 3), &[3], 0));
    assert_eq!(cluster.wire, []);
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(2, 3), &[3], 0));
    assert_eq!(
        cluster.wire,
        [],
        "a duplicate message must not be answered before the entries are durable"
    );
    cluster.persist(FOLLOWER);
    assert_eq!(
        cluster.take_sent_messages(FOLLOWER),
        [matched(4), matched(4)]
    );
}

/// Section 5.5: "Raft RPCs are idempotent".
#[test]
fn duplicate_append_is_answered_and_changes_nothing() {
    let mut cluster = cluster_with_follower();
    let message = append(LogId::new(2, 3), &[3], 4);
    cluster.inject_message(LEADER, FOLLOWER, TERM, message.clone());
    cluster.persist(FOLLOWER);
    let before = (
        cluster.log_terms(FOLLOWER),
        cluster.core(FOLLOWER).committed(),
    );
    cluster.inject_message(LEADER, FOLLOWER, TERM, message);
    assert_eq!(
        (
            cluster.log_terms(FOLLOWER),
            cluster.core(FOLLOWER).committed()
        ),
        before
    );
    assert!(cluster.server(FOLLOWER).unsynced.is_empty());
    assert_eq!(
        cluster.take_sent_messages(FOLLOWER),
        [matched(4), matched(4)]
    );
}

/// A committed entry is in the log of every later leader (Leader Completeness). So a follower
/// accepts entries that follow a compacted entry.
#[test]
fn append_is_accepted_if_its_previous_entry_is_compacted() {
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, append(LogId::new(2, 3), &[], 3));
    cluster.compact(FOLLOWER, 3);
    cluster.inject_message(
        LEADER,
        FOLLOWER,
        TERM,
        append(LogId::new(1, 1), &[1, 2, 3], 3),
    );
    cluster.persist(FOLLOWER);
    assert_eq!(cluster.log_terms(FOLLOWER), [3]);
    assert_eq!(
        cluster.take_sent_messages(FOLLOWER),
        [matched(3), matched(4)]
    );
}

/// A log has no gaps, and its terms never decrease (Log Matching, Figure 3). Entries that would
/// violate this are ignored.
#[test]
fn append_with_gaps_or_decreasing_terms_is_ignored() {
    let entries_of = |entries: &[(u64, u64)]| Message::Append {
        session: 0,
        previous: LogId::new(2, 3),
        entries: entries
            .iter()
            .map(|&(term, index)| entry(term, index))
            .collect(),
        committed: 0,
    };
    for entries in [
        &[(3, 5)][..],
        &[(3, 4), (3, 6)],
        &[(3, 4), (2, 5)],
        &[(4, 4)],
        &[(3, u64::MAX)],
    ] {
        let mut cluster = cluster_with_follower();
        cluster.inject_message(LEADER, FOLLOWER, TERM, entries_of(entries));
        assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2], "{entries:?}");
    }
    let mut cluster = cluster_with_follower();
    cluster.inject_message(LEADER, FOLLOWER, TERM, entries_of(&[(3, 4), (3, 5)]));
    assert_eq!(cluster.log_terms(FOLLOWER), [1, 1, 2, 3, 3]);
}
