//! Tests of leader election (sections 5.1, 5.2 and 5.4.1 of the Raft paper).
//!
//! An election has two rounds here. In the pre-vote round (Ongaro's thesis, 9.6), a server asks
//! whether the others would vote for it. Only if a majority would does it raise its term, become a
//! candidate and request real votes.

use raft::{Input, LogId, Message, NodeId, Role, Term};

use crate::support::{Cluster, append};

const CANDIDATE: NodeId = 1;
/// The term of a new cluster's first election.
const TERM: Term = 1;
/// The core's limit on the number of terms by which one message advances its receiver.
const MAX_TERM_STEP: Term = 1 << 20;

/// Delivers the vote of `voter` to the candidate.
fn grant_vote(cluster: &mut Cluster, voter: NodeId) {
    cluster.inject_message(voter, CANDIDATE, TERM, Message::VoteReply { granted: true });
}

/// Returns a cluster of five servers in which [`CANDIDATE`] campaigns in [`TERM`]. Its vote for
/// itself is durable.
fn cluster_with_candidate() -> Cluster {
    let mut cluster = Cluster::new([1, 2, 3, 4, 5]);

    // The pre-vote round: with servers 2 and 3, a majority would vote for the candidate.
    cluster.input(CANDIDATE, Input::Campaign);
    for other in [2, 3] {
        cluster.deliver(CANDIDATE, other);
        cluster.deliver(other, CANDIDATE);
    }

    // Drop the requests for real votes, so that each test can make up the replies.
    cluster.persist(CANDIDATE);
    cluster.wire.clear();
    assert_eq!(cluster.role(CANDIDATE), Role::Candidate);
    cluster
}

/// Section 5.2: "When servers start up, they begin as followers".
#[test]
fn former_leader_restarts_as_a_follower() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.crash(1);
    assert_eq!((cluster.role(1), cluster.term(1)), (Role::Follower, 1));
    assert_eq!(cluster.core(1).leader(), None);
}

/// Section 5.2: a candidate needs a majority of votes "for the same term". Delayed votes from an
/// earlier election do not count.
#[test]
fn vote_replies_of_an_earlier_term_are_ignored() {
    let mut cluster = cluster_with_candidate();
    for other in [2, 3, 4, 5] {
        cluster.inject_message(
            other,
            CANDIDATE,
            TERM - 1,
            Message::VoteReply { granted: true },
        );
    }
    assert_eq!(cluster.role(CANDIDATE), Role::Candidate);
}

/// Section 5.2: "A candidate wins an election if it receives votes from a majority of the servers
/// in the full cluster for the same term".
#[test]
fn majority_elects_a_leader_and_duplicate_votes_count_once() {
    let mut cluster = cluster_with_candidate();
    grant_vote(&mut cluster, 2);
    grant_vote(&mut cluster, 2);
    assert_eq!(cluster.role(CANDIDATE), Role::Candidate);
    grant_vote(&mut cluster, 3);
    assert_eq!(cluster.role(CANDIDATE), Role::Leader);
}

/// A candidate's vote for itself counts only once it is durable, like any other vote.
#[test]
fn candidate_counts_its_own_vote_only_after_it_is_durable() {
    let mut cluster = Cluster::new([1]);
    cluster.input(1, Input::Campaign);
    assert_eq!(cluster.role(1), Role::Candidate);
    cluster.persist(1);
    assert_eq!(cluster.role(1), Role::Leader);
}

/// A candidate that a majority has refused cannot win (section 5.2). It becomes a follower until
/// its next election timeout.
#[test]
fn candidate_refused_by_a_majority_gives_up() {
    let mut cluster = cluster_with_candidate();
    let granted = false;
    for other in [2, 3, 4] {
        assert_eq!(cluster.role(CANDIDATE), Role::Candidate);
        cluster.inject_message(other, CANDIDATE, TERM, Message::VoteReply { granted });
    }
    assert_eq!(cluster.role(CANDIDATE), Role::Follower);
}

/// Section 5.2: "If the term in the RPC is smaller than the candidate's current term, then the
/// candidate rejects the RPC and continues in candidate state".
#[test]
fn candidate_ignores_the_leader_of_an_earlier_term() {
    let mut cluster = cluster_with_candidate();
    let old_leader = 2;
    cluster.inject_message(
        old_leader,
        CANDIDATE,
        TERM - 1,
        append(LogId::default(), &[], 0),
    );
    assert_eq!(cluster.role(CANDIDATE), Role::Candidate);
    assert_eq!(cluster.take_sent_messages(CANDIDATE), [Message::StaleTerm]);
}

/// Section 5.2: "Raft uses randomized election timeouts". Each timeout is random, between
/// `election_timeout` and `election_timeout` plus `election_spread`.
#[test]
fn election_timeouts_are_randomised() {
    let cluster = Cluster::new(1..=20);
    let deadlines: std::collections::BTreeSet<_> = (1..=20)
        .map(|server| cluster.core(server).deadline().unwrap().as_millis())
        .collect();
    assert!(deadlines.iter().all(|ms| (150..300).contains(ms)));
    assert!(deadlines.len() > 10, "{deadlines:?}");
}

/// Split votes (section 5.2): two candidates get the same number of votes, so neither wins. A later
/// election has a winner.
#[test]
fn split_vote_is_followed_by_a_successful_election() {
    let mut cluster = Cluster::new([1, 2]);
    cluster.input(1, Input::Campaign);
    cluster.input(2, Input::Campaign);

    // Each server grants the other's pre-vote, and then votes for itself.
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    cluster.deliver(1, 2);
    assert_eq!(
        (cluster.role(1), cluster.role(2)),
        (Role::Candidate, Role::Candidate)
    );

    cluster.settle();
    assert!(cluster.role(1) != Role::Leader && cluster.role(2) != Role::Leader);

    // The random timeouts break the tie.
    cluster.run(3000);
    let leaders = [1, 2].map(|server| cluster.role(server) == Role::Leader);
    assert_eq!(leaders.iter().filter(|&&leads| leads).count(), 1);
}

/// Election Safety (section 5.2 and Figure 3): a term has only one leader. So a server ignores
/// messages from a second leader of the same term.
#[test]
fn second_leader_of_a_term_is_ignored() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    let second_leader = 2;
    let follower = 3;
    cluster.inject_message(
        second_leader,
        follower,
        TERM,
        append(LogId::new(1, 1), &[1], 0),
    );
    assert_eq!(cluster.log_terms(follower), [1]);
    assert_eq!(cluster.core(follower).leader(), Some(1));
}

/// Section 5.4.1: "a candidate must contact a majority of the cluster in order to be elected, which
/// means that every committed entry must be present in at least one of those servers" (Leader
/// Completeness).
#[test]
fn server_that_lacks_a_committed_entry_cannot_be_elected() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(3);
    cluster.propose_and_settle(1, "a");

    // Only server 2 has the entry now. Server 3 must lose, however often it campaigns.
    cluster.isolated = [1].into();
    while cluster.role(2) != Role::Leader {
        cluster.wait(50);
        cluster.input(3, Input::Campaign);
        cluster.settle();
        assert_ne!(cluster.role(3), Role::Leader);
    }
    assert_eq!(cluster.commands(3), ["a"]);
}

/// A message with a very high term must not raise the server's term that far: in the highest
/// possible term no election can start.
#[test]
fn one_message_raises_the_term_only_by_a_limited_amount() {
    let messages = [
        Message::StaleTerm,
        Message::PreVoteReply { granted: false },
        append(LogId::new(1, 1), &[], 0),
    ];
    for message in messages {
        let mut cluster = Cluster::with_leader([1, 2, 3]);
        cluster.inject_message(2, 1, Term::MAX, message);
        assert_eq!(cluster.term(1), 1 + MAX_TERM_STEP);
        assert_eq!(cluster.core(1).leader(), None);
        cluster.run(3000);
        assert!([1, 2, 3].iter().any(|&id| cluster.role(id) == Role::Leader));
    }
}

#[test]
fn servers_with_very_different_terms_elect_a_leader() {
    let mut cluster = Cluster::new([1, 2, 3]);
    for (server, steps) in [(1, 0), (2, 5), (3, 11)] {
        cluster.set_term_and_log(server, steps * MAX_TERM_STEP, &[]);
    }
    cluster.run(10_000);
    assert!([1, 2, 3].iter().any(|&id| cluster.role(id) == Role::Leader));
    assert_eq!(cluster.term(1), cluster.term(3));
}

/// A server starts with the highest possible term on its disk.
#[test]
fn server_in_the_largest_possible_term_starts_no_election() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(1, Term::MAX, &[1]);
    cluster.tick(1, 1000);
    cluster.input(1, Input::Campaign);
    cluster.inject_message(2, 1, Term::MAX, Message::TimeoutNow);
    assert_eq!(
        (cluster.role(1), cluster.term(1)),
        (Role::Follower, Term::MAX)
    );
    cluster.isolated.insert(1);
    cluster.elect(2);
}
