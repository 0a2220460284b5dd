//! Tests of membership changes (section 6 of the Raft paper; chapter 4 of Ongaro's thesis).

use std::collections::BTreeSet;

use raft::{ChangeError, Configuration, Input, LogId, Message, Refused, Role};

use crate::support::Cluster;

const IN_PROGRESS: Result<LogId, Refused> = Err(Refused::Change(ChangeError::InProgress));

fn joint(new: impl IntoIterator<Item = u64>, old: impl IntoIterator<Item = u64>) -> Configuration {
    Configuration {
        outgoing: old.into_iter().collect(),
        ..Configuration::from_voters(new)
    }
}

/// Section 6: "a server always uses the latest configuration in its log, regardless of whether the
/// entry is committed".
#[test]
fn new_configuration_takes_effect_when_appended_to_the_log() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.join(4);
    cluster.change_members(1, [1, 2, 4], []).unwrap();
    let expected = joint([1, 2, 4], [1, 2, 3]);
    assert_eq!(cluster.core(1).configuration().index, 2);
    assert_eq!(cluster.core(1).configuration().membership, &expected);
    cluster.deliver(1, 2);
    assert_eq!(cluster.core(2).configuration().index, 2);
    assert_eq!(cluster.core(2).configuration().membership, &expected);
    assert!(cluster.core(2).committed() < 2);
}

/// If the log entry with a configuration is deleted, the previous configuration is in effect again
/// (thesis, 4.1).
#[test]
fn overwritten_configuration_is_no_longer_in_effect() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(1);
    cluster.change_members(1, [1], []).unwrap();
    cluster.settle();
    cluster.elect(2);
    cluster.isolated.clear();
    cluster.run(200);
    for server in [1, 2, 3] {
        assert_eq!(
            *cluster.members(server),
            Configuration::from_voters([1, 2, 3])
        );
    }
    assert_eq!(cluster.log_terms(1), [1, 2]);
}

/// After a restart, a server uses the latest configuration in its durable log. A later
/// configuration that was not durable before the crash is lost.
#[test]
fn restart_uses_the_latest_configuration_in_the_log() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.change_members(1, [1, 2], []).unwrap();
    cluster.deliver(1, 2);
    cluster.sync(2, 1);
    cluster.crash(2);
    let expected = joint([1, 2], [1, 2, 3]);
    assert_eq!(cluster.core(2).configuration().index, 2);
    assert_eq!(cluster.core(2).configuration().membership, &expected);
    cluster.crash(1);
    let members = cluster.members(1);
    assert_eq!(
        *members,
        Configuration::from_voters([1, 2, 3]),
        "never durable"
    );
}

/// Pairs of servers that server 1 can reach while {1 2 3} is changed to {1 4 5}. The second value
/// is true if server 1 and the pair are a majority of both configurations.
const REACHABLE: [([u64; 2], bool); 4] = [
    ([2, 3], false),
    ([4, 5], false),
    ([2, 4], true),
    ([3, 5], true),
];

/// Returns a cluster in which server 1, the leader of {1 2 3}, has started the change to {1 4 5}.
/// It reaches only the servers in `reachable`.
fn cluster_in_joint_configuration(reachable: [u64; 2]) -> Cluster {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.join(4);
    cluster.join(5);
    cluster.isolated = BTreeSet::from([2, 3, 4, 5]);
    cluster
        .isolated
        .retain(|server| !reachable.contains(server));
    cluster.change_members(1, [1, 4, 5], []).unwrap();
    cluster
}

/// Section 6: "Agreement (for elections and entry commitment) requires separate majorities from
/// both the old and new configurations". This test covers entry commitment.
#[test]
fn joint_configuration_needs_both_majorities_to_commit_entries() {
    for (reachable, commits) in REACHABLE {
        let mut cluster = cluster_in_joint_configuration(reachable);
        cluster.settle();
        let committed = cluster.core(1).committed() >= 2;
        assert_eq!(committed, commits, "with {reachable:?}");
    }
}

/// During a membership change, a candidate needs a majority of the old configuration and one of the
/// new configuration.
#[test]
fn joint_configuration_needs_both_majorities_to_elect_a_leader() {
    for (reachable, elects) in REACHABLE {
        let mut cluster = cluster_in_joint_configuration(reachable);
        cluster.persist(1);
        cluster.wire.clear();
        cluster.crash(1);
        cluster.wait(150);
        cluster.input(1, Input::Campaign);
        cluster.settle();
        let elected = cluster.role(1) == Role::Leader;
        assert_eq!(elected, elects, "with {reachable:?}");
    }
}

/// Section 6: "Once C_old,new has been committed ... it is now safe for the leader to create a log
/// entry describing C_new".
#[test]
fn joint_configuration_ends_only_after_it_is_committed() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.join(4);
    cluster.change_members(1, [1, 2, 4], []).unwrap();
    cluster.persist(1);
    assert!(cluster.members(1).is_joint());
    cluster.settle();
    assert_eq!(*cluster.members(1), Configuration::from_voters([1, 2, 4]));
    assert_eq!(cluster.core(1).committed(), 3);
}

/// If the leader fails while the joint configuration is in effect, the next leader completes the
/// membership change.
#[test]
fn new_leader_completes_an_unfinished_membership_change() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.change_members(1, [2, 3], []).unwrap();
    cluster.deliver(1, 2);
    cluster.persist(2);
    cluster.isolated.insert(1);
    cluster.elect(2);
    assert_eq!(*cluster.members(2), Configuration::from_voters([2, 3]));
    assert_eq!(cluster.core(2).committed(), cluster.core(2).last().index);
}

/// A membership change appends two configurations to the log. Until both are committed, the next
/// change is refused.
#[test]
fn membership_change_is_refused_while_another_is_in_progress() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.change_members(1, [1, 2], []).unwrap();
    assert_eq!(cluster.change_members(1, [1, 3], []), IN_PROGRESS);

    // Commit the joint configuration. The final one is then appended, but not committed.
    cluster.deliver(1, 2);
    cluster.persist(1);
    cluster.persist(2);
    cluster.deliver(2, 1);
    assert!(!cluster.members(1).is_joint());
    assert_eq!(cluster.change_members(1, [1, 3], []), IN_PROGRESS);

    cluster.settle();
    assert!(cluster.change_members(1, [1, 2, 3], []).is_ok());
}

/// Section 6: "removed servers (those not in C_new) can disrupt the cluster ... servers disregard
/// RequestVote RPCs when they believe a current leader exists".
#[test]
fn server_unaware_of_its_removal_causes_no_elections() {
    let mut cluster = Cluster::with_leader([1, 2, 3, 4]);
    cluster.isolated.insert(4);
    cluster.change_members(1, [1, 2, 3], []).unwrap();
    cluster.settle();
    cluster.run(500);
    cluster.isolated.clear();
    cluster.run(3000);
    assert_eq!((cluster.role(1), cluster.term(1)), (Role::Leader, 1));
    // A request for votes without a previous pre-vote is ignored too.
    let last = LogId::new(9, 9);
    let forced = false;
    for server in [1, 2, 3] {
        cluster.inject_message(4, server, 7, Message::Vote { last, forced });
        assert_eq!(cluster.term(server), 1);
    }
}

/// Thesis, 4.2.2: "a server that is not part of its own latest configuration should still start new
/// elections". Otherwise there might be no server that can be elected.
#[test]
fn removed_server_can_campaign_until_removal_is_committed() {
    let mut cluster = Cluster::with_leader([1, 2]);
    cluster.change_members(1, [2], []).unwrap();
    cluster.settle();
    assert_eq!(cluster.members(2), &Configuration::from_voters([2]));

    // In this second cluster, the leader fails while its log is the only one that contains the last
    // entry.
    let mut cluster = Cluster::with_leader([1, 2]);
    cluster.change_members(1, [2], []).unwrap();
    cluster.deliver(1, 2);
    cluster.persist(1);
    cluster.persist(2);
    cluster.deliver(2, 1);
    cluster.persist(1);
    assert_eq!(cluster.members(1), &Configuration::from_voters([2]));

    cluster.wire.clear();
    cluster.crash(1);
    cluster.wait(150);
    cluster.input(2, Input::Campaign);
    cluster.settle();
    assert_ne!(
        cluster.role(2),
        Role::Leader,
        "a server with an outdated log must not become the leader"
    );

    // Only server 1 can win. It commits its own removal, and then server 2 takes over.
    cluster.run(2000);
    assert_eq!(cluster.role(2), Role::Leader);
    assert_eq!(cluster.members(2), &Configuration::from_voters([2]));
}

/// A server also answers candidates that are not in its configuration, because this configuration
/// may be outdated (section 6; thesis, 4.1).
#[test]
fn server_votes_for_a_candidate_outside_its_configuration() {
    let mut cluster = Cluster::new([1, 2, 3]);
    let last = LogId::new(1, 1);
    let forced = false;
    cluster.inject_message(9, 1, 1, Message::Vote { last, forced });
    cluster.persist(1);
    assert_eq!(cluster.core(1).hard_state().voted_for, Some(9));
}

/// Section 6: "new servers join the cluster as non-voting members". Such learners receive the log,
/// but have no vote.
#[test]
fn learner_receives_the_log_but_has_no_vote() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.join(4);
    cluster.change_members(1, [1, 2, 3], [4]).unwrap();
    assert!(!cluster.members(1).is_joint(), "no majority changes");
    cluster.settle();
    cluster.run(100);
    cluster.propose_and_settle(1, "a");
    cluster.run(100);
    assert_eq!(cluster.commands(4), ["a"]);

    cluster.isolated = [2, 3].into();
    cluster.propose_and_settle(1, "b");
    assert_eq!(
        cluster.commands(1),
        ["a"],
        "a learner's acknowledgement must not count towards the majority"
    );

    cluster.tick(4, 3000);
    assert_eq!(
        cluster.role(4),
        Role::Follower,
        "a learner must not start an election"
    );
}

/// A voter that is to become a learner keeps its vote in the old configuration until the membership
/// change ends.
#[test]
fn a_voter_becomes_a_learner_through_a_joint_configuration() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.change_members(1, [1, 2], [3]).unwrap();
    let members = cluster.members(1);
    assert!(members.is_joint() && members.is_voter(3));
    cluster.settle();
    let members = cluster.members(1);
    assert_eq!(members.learners, [3].into());
    assert!(!members.is_voter(3));
    cluster.propose_and_settle(1, "a");
    cluster.run(100);
    assert_eq!(cluster.commands(3), ["a"]);
}

/// If a server is removed and added again in the same term, the leader ignores the server's replies
/// from before the removal.
#[test]
fn leader_ignores_old_replies_of_a_server_that_was_added_again() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose_and_settle(1, "a");
    cluster.change_members(1, [1, 2], []).unwrap();
    cluster.settle();
    cluster.join(3);
    cluster.change_members(1, [1, 2, 3], []).unwrap();
    cluster.wire.clear();

    // Session 0 belongs to the first membership of server 3.
    let session = 0;
    let outcome = raft::Appended::Matched(2);
    cluster.inject_message(3, 1, 1, Message::AppendReply { session, outcome });
    let session = 0;
    let round = 99;
    cluster.inject_message(3, 1, 1, Message::HeartbeatReply { session, round });
    let matched: Vec<_> = cluster.core(1).matched().collect();
    assert_eq!(matched[2], (3, 0));

    cluster.run(100);
    assert_eq!(cluster.commands(3), ["a"]);
}

#[test]
fn invalid_membership_changes_are_refused() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    let refused = |error| Err(Refused::Change(error));
    assert_eq!(
        cluster.change_members(1, [], [4]),
        refused(ChangeError::NoVoters)
    );
    assert_eq!(
        cluster.change_members(1, [1, 4], [4]),
        refused(ChangeError::VoterAndLearner(4))
    );
    assert_eq!(
        cluster.change_members(1, [1, 2, 3], []),
        refused(ChangeError::Unchanged)
    );
    assert_eq!(
        cluster.change_members(2, [1], []),
        Err(Refused::NotLeader(Some(1)))
    );
    assert_eq!(
        cluster.core(1).last().index,
        1,
        "a refused change must not append a log entry"
    );
}

/// The log is compacted, and then all remaining entries are deleted. The configuration at the last
/// compacted entry must still be in effect.
#[test]
fn configuration_survives_compaction_and_truncation_of_the_log() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.change_members(1, [1, 2], []).unwrap();
    cluster.settle();
    cluster.run(100);
    assert_eq!(cluster.core(2).committed(), 3);
    cluster.compact(2, 3);

    // Server 2 appends a joint configuration, which server 3 overwrites as leader of term 2.
    cluster.change_members(1, [1, 2, 3], []).unwrap();
    cluster.deliver(1, 2);
    assert!(cluster.members(2).is_joint());
    cluster.inject_message(3, 2, 2, crate::support::append(LogId::new(1, 3), &[2], 3));
    assert_eq!(cluster.core(2).configuration().index, 3);
    assert_eq!(
        cluster.core(2).configuration().membership,
        &Configuration::from_voters([1, 2])
    );

    cluster.persist(2);
    cluster.crash(2);
    assert_eq!(cluster.core(2).configuration().index, 3);
    assert_eq!(
        cluster.core(2).configuration().membership,
        &Configuration::from_voters([1, 2])
    );
}
