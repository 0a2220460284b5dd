//! Tests of linearizable reads, and of the first entry of a term (section 8 of the Raft paper;
//! section 6.4 of Ongaro's thesis).

use raft::{Input, Message, Payload, Role};

use crate::support::Cluster;

/// Section 8: "each leader commit[s] a blank no-op entry into the log at the start of its term".
#[test]
fn first_entry_of_every_leader_is_a_noop() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.elect(2);
    for server in [1, 2, 3] {
        let entries = cluster.core(server).entries();
        let payloads: Vec<_> = entries.map(|entry| entry.payload.clone()).collect();
        assert_eq!(payloads, [Payload::Noop, Payload::Noop]);
    }
}

/// Section 8: "a leader must have the latest information on which entries are committed". So a new
/// leader answers reads only after it has committed an entry of its own term (compare etcd issue
/// 7331).
#[test]
fn read_waits_until_an_entry_of_the_new_term_is_committed() {
    let mut cluster = Cluster::new([1, 2, 3]);
    for server in [1, 2, 3] {
        cluster.set_term_and_log(server, 1, &[1]);
    }

    cluster.input(1, Input::Campaign);
    while cluster.role(1) != Role::Leader {
        cluster.persist(1);
        cluster.exchange(1, 2);
    }

    // Deliver only heartbeats: a majority confirms the leader, but its no-op stays uncommitted.
    cluster.input(1, Input::Read { id: 1 });
    cluster.input(1, Input::Heartbeat);
    let is_heartbeat = |message: &Message| matches!(message, Message::Heartbeat { .. });
    for envelope in cluster.take_between(1, 2) {
        if is_heartbeat(&envelope.message) {
            cluster.deliver_envelope(envelope);
        }
    }
    cluster.deliver(2, 1);
    assert_eq!(cluster.read_answer(1, 1), None);

    cluster.settle();
    assert_eq!(cluster.read_answer(1, 1), Some(Some(2)));
}

/// A read returns the commit index from the time when it began. So it sees all writes that were
/// acknowledged before.
#[test]
fn read_sees_everything_committed_before_it_began() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.propose_and_settle(1, "a");
    for server in [1, 2, 3] {
        cluster.input(server, Input::Read { id: server });
        cluster.settle();
        assert_eq!(
            cluster.read_answer(server, server),
            Some(Some(2)),
            "server {server}"
        );
    }
}

/// A read fails if a new leader is elected before the old leader has confirmed the read. The client
/// can then repeat the read.
#[test]
fn a_read_fails_when_leadership_is_lost() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(1);
    cluster.input(1, Input::Read { id: 1 });
    cluster.input(1, Input::Read { id: 2 });
    cluster.elect(2);
    cluster.propose_and_settle(2, "a");
    cluster.isolated.clear();
    cluster.run(100);
    assert_eq!(cluster.read_answer(1, 1), Some(None));
    assert_eq!(cluster.read_answer(1, 2), Some(None));
}

/// A follower has asked the leader for a read index. If it then loses contact with this leader, the
/// read fails.
#[test]
fn follower_read_fails_when_contact_with_the_leader_is_lost() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(1);
    cluster.input(3, Input::Read { id: 1 });
    assert_eq!(cluster.read_answer(3, 1), None);
    cluster.tick(3, 400);
    assert_eq!(cluster.read_answer(3, 1), Some(None));
    cluster.input(3, Input::Read { id: 2 });
    assert_eq!(
        cluster.read_answer(3, 2),
        Some(None),
        "without a known leader, a read must fail at once"
    );
}

/// A leader that is not a voter must not count itself in the majority that confirms a read.
#[test]
fn non_voting_leader_does_not_confirm_its_own_reads() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.change_members(1, [2, 3], []).unwrap();
    while cluster.members(1).is_joint() {
        for server in [1, 2, 3] {
            cluster.persist(server);
        }
        for other in [2, 3] {
            cluster.exchange(1, other);
        }
    }
    assert_eq!(cluster.role(1), Role::Leader);

    // Server 1 leads until its removal is committed. A majority now needs both other servers.
    cluster.wire.clear();
    cluster.input(1, Input::Read { id: 1 });
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    assert_eq!(cluster.read_answer(1, 1), None, "one of two");
    cluster.deliver(1, 3);
    cluster.deliver(3, 1);
    assert_eq!(cluster.read_answer(1, 1), Some(Some(2)));
}
