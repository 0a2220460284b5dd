//! Tests of the transport's hints about whether a server is running.

use std::time::Duration;

use raft::{Input, Liveness, NodeId, Role, Term};

use crate::support::Cluster;

fn observe(cluster: &mut Cluster, server: NodeId, peer: NodeId, hint: Liveness) {
    let now = cluster.now;
    cluster.server(server).core.observe(peer, now, hint);
}

/// Lets `ms` milliseconds pass, in which servers 1 and 2 exchange keep-alives but no messages.
fn exchange_keep_alives(cluster: &mut Cluster, term: Term, ms: u64) {
    for _ in 0..ms / 50 {
        cluster.wait(50);
        for (server, peer) in [(1, 2), (2, 1)] {
            let hint = Liveness::KeepAlive { term, leader: 1 };
            observe(cluster, server, peer, hint);
            cluster.input(server, Input::Tick);
        }
    }
}

#[test]
fn keep_alives_alone_keep_the_leader_only_for_a_limited_time() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    exchange_keep_alives(&mut cluster, 1, 1400);
    assert_eq!([1, 2].map(|id| cluster.core(id).leader()), [Some(1); 2]);
    exchange_keep_alives(&mut cluster, 1, 500);
    assert_eq!([1, 2].map(|id| cluster.core(id).leader()), [None; 2]);
}

#[test]
fn expected_delay_extends_the_time_for_keep_alives() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    let until = cluster.now + Duration::from_secs(3);
    for id in [1, 2] {
        cluster.server(id).core.expect_delay(until);
    }

    exchange_keep_alives(&mut cluster, 1, 4400);
    assert_eq!([1, 2].map(|id| cluster.core(id).leader()), [Some(1); 2]);
    exchange_keep_alives(&mut cluster, 1, 500);
    assert_eq!([1, 2].map(|id| cluster.core(id).leader()), [None; 2]);
}

#[test]
fn expected_delay_excuses_complete_silence_for_a_limited_time() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    let until = cluster.now + Duration::from_secs(60);
    for id in [1, 2] {
        cluster.server(id).core.expect_delay(until);
    }

    let mut leaders_after = |ms| {
        cluster.wait(ms);
        [1, 2].map(|id| {
            cluster.input(id, Input::Tick);
            cluster.core(id).leader()
        })
    };
    assert_eq!(leaders_after(1400), [Some(1); 2]);
    assert_eq!(leaders_after(500), [None; 2]);
}

#[test]
fn keep_alives_of_another_term_are_ignored() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    exchange_keep_alives(&mut cluster, 2, 350);
    assert_eq!([1, 2].map(|id| cluster.core(id).leader()), [None; 2]);
}

#[test]
fn keep_alives_do_not_confirm_a_read() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.input(1, Input::Read { id: 7 });
    exchange_keep_alives(&mut cluster, 1, 500);
    assert_eq!(cluster.read_answer(1, 7), None);
}

#[test]
fn disconnected_leader_is_replaced_before_the_timeout() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    cluster.isolated.insert(1);
    for follower in [2, 3] {
        observe(&mut cluster, follower, 1, Liveness::Disconnected);
    }
    cluster.run(70);
    assert!([2, 3].map(|id| cluster.role(id)).contains(&Role::Leader));
}

#[test]
fn one_broken_connection_does_not_replace_the_leader() {
    let mut cluster = Cluster::with_leader([1, 2, 3]);
    observe(&mut cluster, 2, 1, Liveness::Disconnected);
    cluster.tick(2, 60);
    assert_eq!(cluster.role(2), Role::PreCandidate);
    cluster.run(500);
    assert_eq!((cluster.core(2).leader(), cluster.term(2)), (Some(1), 1));
}
