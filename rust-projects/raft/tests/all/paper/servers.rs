//! Tests of "State" and "Rules for Servers" in Figure 2 of the Raft paper.

use raft::{Input, LogId, Message, Role};

use crate::support::{Cluster, append};

/// Figure 2, rule for all servers: "If commitIndex > lastApplied: increment lastApplied, apply
/// log[lastApplied] to state machine".
#[test]
fn committed_entries_are_applied_once_and_in_order() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command).unwrap();
    }
    cluster.settle();
    cluster.run(200);
    for server in [1, 2, 3] {
        assert_eq!(cluster.commands(server), ["a", "b", "c"]);
    }
}

/// Figure 2, rule for all servers: "If RPC request or response contains term T > currentTerm: set
/// currentTerm = T, convert to follower".
#[test]
fn leader_steps_down_for_a_later_term() {
    let requests_and_responses = [
        append(LogId::new(1, 1), &[], 0),
        Message::Vote {
            last: LogId::new(0, 0),
            forced: true,
        },
        Message::VoteReply { granted: false },
        Message::HeartbeatReply {
            session: 0,
            round: 1,
        },
        Message::StaleTerm,
        Message::PreVoteReply { granted: false },
    ];
    for message in requests_and_responses {
        let mut cluster = Cluster::with_leader([1, 2, 3]);
        cluster.inject_message(2, 1, 5, message.clone());
        assert_eq!(cluster.role(1), Role::Follower, "{message:?}");
        assert_eq!(cluster.term(1), 5, "{message:?}");
    }
}

/// Figure 2, rule for followers: "Respond to RPCs from candidates and leaders". A follower sends no
/// other messages.
#[test]
fn follower_sends_nothing_before_its_election_timeout() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.tick(1, 149);
    assert_eq!(cluster.wire, []);
    assert_eq!(cluster.role(1), Role::Follower);
}

/// Figure 2, rule for followers: "If election timeout elapses without receiving AppendEntries RPC
/// from current leader or granting vote to candidate: convert to candidate".
#[test]
fn follower_without_a_leader_starts_an_election() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.tick(1, 300);
    cluster.settle();
    assert_eq!(cluster.role(1), Role::Leader);
    assert_eq!(cluster.term(1), 1);
}

/// A message from the leader restarts a follower's election timeout.
#[test]
fn heartbeats_prevent_an_election() {
    let mut cluster = Cluster::new([1, 2, 3]);
    for _ in 0..20 {
        cluster.wait(100);
        cluster.inject_message(1, 2, 1, append(LogId::default(), &[], 0));
        cluster.input(2, Input::Tick);
        assert_eq!(cluster.role(2), Role::Follower);
    }
}

/// A follower restarts its election timeout when it votes for a candidate, but not when it refuses
/// to vote.
#[test]
fn only_a_granted_vote_restarts_the_election_timeout() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(1, 1, &[1]);
    let before = cluster.core(1).deadline();
    cluster.wait(140);
    let forced = false;
    let last = LogId::new(0, 0);
    cluster.inject_message(2, 1, 2, Message::Vote { last, forced });
    assert_eq!(cluster.core(1).deadline(), before);
    let last = LogId::new(1, 1);
    cluster.inject_message(3, 1, 2, Message::Vote { last, forced });
    assert!(cluster.core(1).deadline() > before);
}

/// Figure 2, rule for candidates: "If AppendEntries RPC received from new leader: convert to
/// follower".
#[test]
fn candidate_follows_the_leader_of_its_term() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.input(1, Input::Campaign);
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    assert_eq!(cluster.role(1), Role::Candidate);
    cluster.inject_message(3, 1, 1, append(LogId::default(), &[1], 0));
    assert_eq!(cluster.role(1), Role::Follower);
    assert_eq!(cluster.core(1).leader(), Some(3));
    assert_eq!(cluster.log_terms(1), [1]);
}

/// Figure 2, rule for candidates: "If election timeout elapses: start new election".
#[test]
fn candidate_without_a_majority_retries_in_a_later_term() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.input(1, Input::Campaign);
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    cluster.persist(1);
    cluster.wire.clear();
    cluster.tick(1, 300);
    cluster.settle();
    assert_eq!(cluster.role(1), Role::Leader);
    assert_eq!(cluster.term(1), 2);
}

/// Figure 2, rule for leaders: "Upon election: send initial empty AppendEntries RPCs (heartbeat) to
/// each server; repeat during idle periods to prevent election timeouts". Here the first message is
/// not empty: it contains the leader's no-op entry.
#[test]
fn new_leader_sends_heartbeats_at_once_and_then_regularly() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    assert!([2, 3].map(|server| cluster.core(server).leader()) == [Some(1); 2]);
    cluster.tick(1, 50);
    let to: Vec<_> = cluster.wire.iter().map(|envelope| envelope.to).collect();
    assert_eq!(to, [2, 3]);
    cluster.run(2000);
    assert_eq!((cluster.role(1), cluster.term(1)), (Role::Leader, 1));
}

/// A follower refuses commands from clients, and returns the number of the leader (section 8).
#[test]
fn a_follower_refuses_a_command_and_names_the_leader() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    assert_eq!(
        cluster.propose(2, "a"),
        Err(raft::Refused::NotLeader(Some(1)))
    );
}

/// Figure 2, persistent state: "currentTerm, votedFor, log[]" survive a crash. So a restarted
/// server does not vote a second time in the same term.
#[test]
fn server_remembers_its_term_its_vote_and_its_log_after_a_crash() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose_and_settle(1, "a");
    let before = (cluster.core(2).hard_state(), cluster.log_terms(2));
    cluster.crash(2);
    assert_eq!((cluster.core(2).hard_state(), cluster.log_terms(2)), before);
    let last = LogId::new(9, 9);
    let forced = false;
    cluster.inject_message(3, 2, 1, Message::Vote { last, forced });
    cluster.persist(2);
    assert_eq!(
        cluster.take_sent_messages(2),
        [Message::VoteReply { granted: false }]
    );
}
