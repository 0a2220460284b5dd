//! Tests of changes that a client computes from the leader's state. They are applied only if the
//! leader's term and the region's epoch have not changed.

use raft::{NodeId, Refused};
use redis_replica::Answer;
use replica::{Changes, Client, ConfirmedLeader, Event};
use storage::Batch;

use crate::support::Cluster;

const FIRST: Client = 1001;
const SECOND: Client = 1002;

fn lead(cluster: &mut Cluster) -> ConfirmedLeader {
    match cluster.ask(Event::ConfirmLeadership) {
        Answer::Leads(lead) => lead,
        other => panic!("{other:?}"),
    }
}

fn changes(cluster: &Cluster, lead: &ConfirmedLeader, key: &'static str) -> Changes {
    let mut batch = Batch::new();
    batch.put(key, "v");
    Changes {
        term: lead.term,
        epoch: cluster.servers[&cluster.leader()].machine().epoch(),
        batch,
        frees_space: false,
    }
}

fn has_key(cluster: &Cluster, node: NodeId, key: &str) -> bool {
    let engine = cluster.servers[&node].machine().engine();
    engine.latest().get(key.as_bytes()).unwrap().is_some()
}

#[test]
fn changes_computed_on_the_leader_are_applied_on_all_servers() {
    let mut cluster = Cluster::new(|_| {});
    let lead = lead(&mut cluster);
    let changes = changes(&cluster, &lead, "wa");
    let answer = cluster.ask(|client| Event::Changes(vec![(client, changes)]));
    assert!(matches!(answer, Answer::Done(_)), "{answer:?}");
    for node in 1..=3 {
        assert!(has_key(&cluster, node, "wa"), "on {node}");
    }
}

/// A transaction must not commit changes that it computed from the state of an earlier leader.
#[test]
fn changes_computed_in_an_earlier_term_are_refused() {
    let mut cluster = Cluster::new(|_| {});
    let old = cluster.leader();
    let old_lead = lead(&mut cluster);
    let changes = changes(&cluster, &old_lead, "wa");

    cluster.cut_off.insert(old);
    cluster.advance_ms(3000);
    let new = cluster.leader();
    cluster.cut_off.clear();
    cluster.advance_ms(3000);

    for node in [new, old] {
        cluster.step(node, Event::Changes(vec![(FIRST, changes.clone())]));
        let answer = cluster
            .answer(FIRST)
            .expect("the server refuses the changes at once");
        assert!(
            matches!(answer, Answer::Refused(Refused::NotLeader(_))),
            "{answer:?}"
        );
    }

    // The leader of a third term must refuse the changes as well.
    cluster.cut_off.insert(new);
    cluster.advance_ms(3000);
    let third = cluster.leader();
    cluster.step(third, Event::Changes(vec![(FIRST, changes)]));
    assert!(matches!(cluster.answer(FIRST), Some(Answer::Refused(_))));
    cluster.advance_ms(1000);
    assert!((1..=3).all(|node| !has_key(&cluster, node, "wa")));
}

#[test]
fn leader_change_makes_the_outcome_of_pending_changes_unknown() {
    let mut cluster = Cluster::new(|_| {});
    let old = cluster.leader();
    let lead = lead(&mut cluster);
    let changes = changes(&cluster, &lead, "wa");

    cluster.cut_off.insert(old);
    cluster.step(old, Event::Changes(vec![(FIRST, changes)]));
    assert_eq!(cluster.answer(FIRST), None);
    cluster.advance_ms(3000);
    assert_eq!(cluster.answer(FIRST), Some(Answer::Unknown));

    cluster.cut_off.clear();
    cluster.advance_ms(3000);
    assert!((1..=3).all(|node| !has_key(&cluster, node, "wa")));
}

#[test]
fn changes_for_an_outdated_region_epoch_are_not_applied() {
    let mut cluster = Cluster::new(|_| {});
    let node = cluster.leader();
    let lead = lead(&mut cluster);
    let current = changes(&cluster, &lead, "wa");
    let mut late = changes(&cluster, &lead, "wb");
    late.epoch.configuration -= 1;
    cluster.step(node, Event::Changes(vec![(FIRST, current), (SECOND, late)]));
    cluster.advance_ms(100);
    assert!(matches!(cluster.answer(FIRST), Some(Answer::Done(_))));
    assert_eq!(cluster.answer(SECOND), Some(Answer::Stale));
    for node in 1..=3 {
        assert!(has_key(&cluster, node, "wa") && !has_key(&cluster, node, "wb"));
    }
}

#[test]
fn leader_is_confirmed_only_if_it_reaches_a_majority() {
    let mut cluster = Cluster::new(|_| {});
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.step(follower, Event::ConfirmLeadership(FIRST));
    assert_eq!(
        cluster.answer(FIRST),
        Some(Answer::Refused(Refused::NotLeader(Some(leader))))
    );

    cluster.cut_off.insert(leader);
    cluster.step(leader, Event::ConfirmLeadership(SECOND));
    assert_eq!(
        cluster.answer(SECOND),
        None,
        "the leader must not answer before a majority has confirmed it"
    );
    cluster.advance_ms(3000);
    assert!(matches!(cluster.answer(SECOND), Some(Answer::Refused(_))));
}

#[test]
fn new_leader_has_all_acknowledged_changes() {
    let mut cluster = Cluster::new(|_| {});
    let old = cluster.leader();
    let old_lead = lead(&mut cluster);
    let changes = changes(&cluster, &old_lead, "wa");
    let answer = cluster.ask(|client| Event::Changes(vec![(client, changes)]));
    assert!(matches!(answer, Answer::Done(_)));
    cluster.cut_off.insert(old);
    cluster.advance_ms(3000);
    let lead = lead(&mut cluster);
    assert!(lead.term > old_lead.term);
    assert!(lead.engine.latest().get(b"wa").unwrap().is_some());
}
