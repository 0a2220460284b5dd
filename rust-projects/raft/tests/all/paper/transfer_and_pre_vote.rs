//! Tests of four additions from Ongaro's thesis: leadership transfer (3.10), leaders that step down
//! (6.2), pre-vote (9.6), and servers that ignore candidates while they hear from a leader (4.2.3).

use raft::{Input, LogId, Message, Refused, Role};

use crate::support::Cluster;

fn transfer(cluster: &mut Cluster, to: u64) -> Result<LogId, Refused> {
    cluster.input(1, Input::Transfer(to)).unwrap()
}

/// Thesis, 3.10: "The prior leader stops accepting new client requests"; "if leadership transfer
/// does not complete after about an election timeout ... the prior leader aborts the transfer and
/// resumes accepting client requests".
#[test]
fn leadership_transfer_blocks_proposals_until_it_times_out() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(3);
    transfer(&mut cluster, 3).unwrap();
    let refused = Err(Refused::Transferring(3));
    assert_eq!(cluster.propose(1, "a"), refused);
    assert_eq!(cluster.change_members(1, [1, 2], []), refused);
    cluster.run(140);
    assert_eq!(cluster.propose(1, "a"), refused);
    cluster.run(20);
    assert!(cluster.propose(1, "a").is_ok());
}

/// Leadership cannot be transferred to a learner, to a server outside of the cluster, or to the
/// leader itself.
#[test]
fn leadership_is_transferred_only_to_voters() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.join(4);
    cluster.change_members(1, [1, 2, 3], [4]).unwrap();
    cluster.settle();
    for other in [1, 4, 9] {
        assert_eq!(
            transfer(&mut cluster, other),
            Err(Refused::NotAVoter(other))
        );
    }
    cluster.inject_message(1, 4, 1, Message::TimeoutNow);
    assert_eq!(cluster.role(4), Role::Follower);
}

/// A delayed `TimeoutNow` of an earlier term has no effect.
#[test]
fn leadership_transfer_from_an_earlier_term_is_ignored() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.elect(2);
    cluster.inject_message(1, 3, 1, Message::TimeoutNow);
    assert_eq!((cluster.role(3), cluster.term(3)), (Role::Follower, 2));
}

/// Thesis, 9.6: a server answers a pre-vote by the same rules as a request for its vote. But the
/// answer does not change its state, and it can say yes to several candidates.
#[test]
fn pre_vote_is_granted_by_the_same_rules_as_a_vote() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(1, 3, &[1, 1, 2]);
    let state = cluster.core(1).hard_state();
    for (term, last, granted) in [
        (4, LogId::new(2, 3), true),
        (4, LogId::new(2, 2), false),
        (3, LogId::new(9, 9), false),
    ] {
        for from in [2, 3] {
            cluster.inject_message(from, 1, term, Message::PreVote { last });
            assert_eq!(
                cluster.take_sent_messages(1),
                [Message::PreVoteReply { granted }]
            );
        }
    }
    assert_eq!(cluster.core(1).hard_state(), state);
    assert!(cluster.server(1).unsynced.is_empty());
}

/// Thesis, 4.2.3: "if a server receives a RequestVote request within the minimum election timeout
/// of hearing from a current leader, it does not update its term or grant its vote".
#[test]
fn server_in_contact_with_a_leader_refuses_to_vote() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    let last = LogId::new(9, 9);
    let vote = |forced| Message::Vote { last, forced };

    // One millisecond before the minimum election timeout ends.
    cluster.wait(149);
    for server in [1, 2] {
        cluster.inject_message(3, server, 5, Message::PreVote { last });
        cluster.inject_message(3, server, 5, vote(false));
        assert_eq!(cluster.term(server), 1);
        let to_3 = cluster.take_between(server, 3).into_iter();
        let mut sent = to_3.map(|envelope| envelope.message);
        assert!(sent.all(|message| matches!(message, Message::Heartbeat { .. })));
    }

    // A leadership transfer forces the election.
    cluster.inject_message(3, 1, 5, vote(true));
    assert_eq!(
        cluster.term(1),
        5,
        "a server must accept an election that the leader requested"
    );

    cluster.wire.clear();
    cluster.wait(1);
    cluster.inject_message(3, 2, 5, Message::PreVote { last });
    assert_eq!(
        cluster.take_sent_messages(2),
        [Message::PreVoteReply { granted: true }],
        "a server must grant a pre-vote if it has not heard from the leader for too long"
    );
}

/// A candidate ignores answers to a pre-vote of an earlier term.
#[test]
fn pre_votes_of_an_earlier_term_are_ignored() {
    let mut cluster = Cluster::new([1, 2, 3]);
    cluster.set_term_and_log(1, 5, &[1]);
    cluster.input(1, Input::Campaign);

    // A granted pre-vote carries the term of the coming election, which is 6.
    cluster.inject_message(2, 1, 5, Message::PreVoteReply { granted: true });
    assert_eq!(cluster.role(1), Role::PreCandidate);
    cluster.inject_message(2, 1, 6, Message::PreVoteReply { granted: true });
    assert_eq!((cluster.role(1), cluster.term(1)), (Role::Candidate, 6));
}

/// The servers have different terms and logs, as in etcd issues 8243 and 8501 and in openraft issue
/// 1796. They still elect a leader.
#[test]
fn servers_with_different_terms_and_logs_elect_a_leader() {
    for (terms, logs) in [
        ([5, 5, 1], [&[1, 5][..], &[1, 5], &[1]]),
        ([7, 5, 7], [&[1], &[1, 5], &[1]]),
        ([9, 2, 1], [&[1], &[1, 1, 1], &[1, 1]]),
    ] {
        for away in [1, 2, 3] {
            let mut cluster = Cluster::new([1, 2, 3]);
            for ((server, term), log) in (1..).zip(terms).zip(logs) {
                cluster.set_term_and_log(server, term, log);
            }
            cluster.isolated.insert(away);
            cluster.run(3000);
            let leads = |server| server != away && cluster.role(server) == Role::Leader;
            assert!(
                (1..=3).any(leads),
                "no leader was elected without server {away}; the servers had the terms {terms:?}"
            );
        }
    }
}
