//! Tests of the two rules for receivers of RequestVote (Figure 2 of the Raft paper).

use raft::{LogId, Message, NodeId, Term};

use crate::support::Cluster;

const VOTER: NodeId = 1;
const CANDIDATE: NodeId = 2;
const RIVAL: NodeId = 3;
/// The voter's term before the first request.
const TERM: Term = 3;

/// Requests the vote of [`VOTER`] for candidate `from` in `term`. `last` is the last entry of the
/// candidate's log. Returns whether [`VOTER`] votes for the candidate.
fn request_vote(cluster: &mut Cluster, from: u64, term: Term, last: LogId) -> bool {
    let forced = false;
    cluster.inject_message(from, VOTER, term, Message::Vote { last, forced });
    cluster.persist(VOTER);
    match cluster.take_sent_messages(VOTER)[..] {
        [Message::VoteReply { granted }] => granted,
        ref other => panic!("{other:?}"),
    }
}

fn cluster_with_voter() -> Cluster {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(VOTER, TERM, &[1, 1, 2]);
    cluster
}

/// RequestVote, rule 1 in Figure 2: "Reply false if term < currentTerm".
#[test]
fn vote_request_of_an_earlier_term_is_refused() {
    let mut cluster = cluster_with_voter();
    let last = LogId::new(2, 3);
    let forced = false;
    cluster.inject_message(CANDIDATE, VOTER, TERM - 1, Message::Vote { last, forced });
    let reply = &cluster.take_between(VOTER, CANDIDATE)[0];
    assert_eq!(reply.term, 3);
    assert_eq!(reply.message, Message::VoteReply { granted: false });
}

/// RequestVote, rule 2 in Figure 2: "If votedFor is null or candidateId ... grant vote".
#[test]
fn server_votes_for_one_candidate_per_term() {
    let mut cluster = cluster_with_voter();
    let last = LogId::new(2, 3);
    assert!(request_vote(&mut cluster, CANDIDATE, TERM + 1, last));
    assert!(!request_vote(&mut cluster, RIVAL, TERM + 1, last));
    assert!(
        request_vote(&mut cluster, CANDIDATE, TERM + 1, last),
        "a repeated request of the same candidate must get the vote again"
    );
    assert!(
        request_vote(&mut cluster, RIVAL, TERM + 2, last),
        "in a new term, the server must have a new vote"
    );
}

/// RequestVote, rule 2 in Figure 2: "... and candidate's log is at least as up-to-date as
/// receiver's log". The log whose last entry has the later term is more up-to-date; if the terms
/// are equal, the longer log (section 5.4.1).
#[test]
fn vote_requires_an_up_to_date_log() {
    let cases = [
        (LogId::new(1, 9), false, "longer log, earlier last term"),
        (LogId::new(2, 2), false, "shorter log, same last term"),
        (LogId::new(2, 3), true, "equal"),
        (LogId::new(2, 4), true, "longer log, same last term"),
        (LogId::new(3, 1), true, "shorter log, later last term"),
    ];
    for (last, granted, what) in cases {
        assert_eq!(
            request_vote(&mut cluster_with_voter(), CANDIDATE, TERM + 1, last),
            granted,
            "{what}"
        );
    }
}

/// A candidate sends its request twice. Both replies must wait until the vote is durable.
#[test]
fn reply_to_a_repeated_vote_request_waits_for_the_disk() {
    let mut cluster = cluster_with_voter();
    let last = LogId::new(2, 3);
    let forced = false;
    for _ in 0..2 {
        cluster.inject_message(CANDIDATE, VOTER, TERM + 1, Message::Vote { last, forced });
    }
    assert_eq!(cluster.wire, []);
}
